//! The users who are logged in at the console. Passwords stay in this server's memory: the browser has only a cookie.

use std::collections::HashMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use parking_lot::Mutex;
use zkd_client::Client;
use zkd_client::admin_api::http_client::Credentials;
use zkd_core::database::auth::{AuthConfig, Identity};
use zkd_core::wire::proto::Auth;
use zkd_io::net::OwnRights;
use zkd_io::security::secret_bytes;

use super::super::super::own_client::own_client;
use super::super::super::view::ServerView;
use super::{ApiError, ApiResult, Visitor};
use crate::admin::workers::ADMIN_WORK;

/// A user is logged out after this time without a request.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
const LOGINS_MAX: usize = 32;

/// One login.
pub(in super::super) struct ConsoleLogin {
    id: String,
    /// Requests that change data need this CSRF token in addition to the cookie.
    pub(super) token: String,
    /// The name of the user.
    pub(super) user: String,
    pub(super) credentials: Credentials,
    /// The client session with the user's login. It is opened when it is needed, so users can log in without a quorum.
    client: Mutex<Option<(OwnRights, Arc<Client>)>>,
}

impl Visitor {
    pub(super) fn console_login(&self) -> ApiResult<&Arc<ConsoleLogin>> {
        self.login
            .as_ref()
            .map(|(login, _)| login)
            .ok_or_else(|| ApiError::new(StatusCode::UNAUTHORIZED, "Log in first."))
    }

    /// Runs client calls, which block, on another thread.
    pub(super) async fn with_client<T: Send + 'static>(
        &self,
        view: &ServerView,
        act: impl FnOnce(&Client) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        if !view.role_status.read().serves {
            let text = "This server is not serving clients at the moment, so it cannot read or change data.";
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
        let (login, view) = (Arc::clone(self.console_login()?), view.clone());
        let rights = OwnRights::Client(self.ip, self.certificate_id.clone());
        let done = ADMIN_WORK.run(move || act(&*login.client(&view, rights)?)).await;
        done.unwrap_or_else(|error| Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())))
    }
}

impl ConsoleLogin {
    pub(in super::super) fn new(user: String, credentials: Credentials) -> io::Result<Self> {
        Ok(Self { id: secret()?, token: secret()?, user, credentials, client: Mutex::new(None) })
    }

    fn client(&self, view: &ServerView, rights: OwnRights) -> ApiResult<Arc<Client>> {
        let mut known = self.client.lock();
        if let Some((_, client)) = known.as_ref().filter(|(had, client)| *had == rights && client.state().is_alive()) {
            return Ok(Arc::clone(client));
        }
        let client = own_client(view, rights.clone())?;
        client.authenticate("digest", Some(self.credentials.data.as_bytes()));
        Ok(Arc::clone(&known.insert((rights, Arc::new(client))).1))
    }
}

/// The identities that `name:password` proves. `None` if the scheme `digest` is disabled.
pub(super) fn digest_identities(auth: &AuthConfig, credentials: &str) -> Option<Vec<Identity>> {
    let packet = Auth { scheme: Some("digest".into()), auth: Some(credentials.as_bytes()) };
    auth.authenticate(&packet, Ipv4Addr::UNSPECIFIED.into(), &[])
}

#[derive(Default)]
pub(super) struct Logins {
    by_id: Mutex<HashMap<String, (Instant, Arc<ConsoleLogin>)>>,
}

impl Logins {
    /// Adds a login. Returns its id for the cookie.
    ///
    /// # Errors
    /// When the system cannot provide random numbers.
    pub(super) fn add(&self, user: String, credentials: Credentials) -> io::Result<String> {
        let login = ConsoleLogin::new(user, credentials)?;
        let id = login.id.clone();
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, (used, _)| used.elapsed() < IDLE_MAX);
        if by_id.len() == LOGINS_MAX
            && let Some(oldest) = by_id.iter().min_by_key(|(_, (used, _))| *used).map(|(id, _)| id.clone())
        {
            by_id.remove(&oldest);
        }
        by_id.insert(id.clone(), (Instant::now(), Arc::new(login)));
        Ok(id)
    }

    pub(super) fn find(&self, id: &str) -> Option<Arc<ConsoleLogin>> {
        let mut by_id = self.by_id.lock();
        let (used, login) = by_id.get_mut(id)?;
        if used.elapsed() >= IDLE_MAX {
            by_id.remove(id);
            return None;
        }
        *used = Instant::now();
        Some(Arc::clone(login))
    }

    pub(super) fn remove(&self, login: &ConsoleLogin) {
        self.by_id.lock().remove(&login.id);
    }
}

/// Returns 128 random bits in hexadecimal.
fn secret() -> io::Result<String> {
    secret_bytes::<16>().map(hex::encode)
}
