//! The users who are logged in at the console, and the links that log one in. Passwords stay in this server's memory: the browser
//! has only a cookie.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use parking_lot::Mutex;
use subtle::ConstantTimeEq;
use zkd_client::Client;
use zkd_client::admin_api::CONSOLE_LINK_LIFETIME;
use zkd_client::admin_api::http_client::{Connector, Credentials};
use zkd_io::net::OwnRights;
use zkd_io::security::secret_bytes;

use super::super::super::own_client::own_client;
use super::super::super::view::ServerView;
use super::{ApiError, ApiResult, Caller, Proof, Visitor};
use crate::admin::workers::ADMIN_WORK;

/// A user is logged out after this time without a request.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
/// The limit on logins, and on unused links.
const LOGINS_MAX: usize = 32;

/// What a user has logged in with.
#[derive(Clone)]
pub(super) struct LoginCredentials {
    /// The password that the user has typed, or the one with which the link was requested.
    pub(super) password: Option<Credentials>,
    /// Who has requested the link. The user has that caller's rights, wherever the browser is.
    pub(super) issuer: Option<Proof>,
}

impl LoginCredentials {
    pub(super) fn of_link(issuer: Proof) -> Self {
        Self { password: issuer.header.as_deref().and_then(Credentials::password_in_header), issuer: Some(issuer) }
    }

    /// The user who sends a request from `browser`, with the rights that these credentials give now.
    pub(super) async fn visitor(&self, view: &ServerView, browser: &Caller) -> Visitor {
        let typed = || Proof { caller: browser.clone(), header: self.password.as_ref().map(Credentials::header) };
        let mut visitor = Visitor::new(view, self.issuer.clone().unwrap_or_else(typed)).await;
        visitor.from = browser.from;
        visitor
    }
}

/// One login.
pub(in super::super) struct ConsoleLogin {
    id: String,
    /// Requests that change data need this CSRF token in addition to the cookie.
    pub(super) token: String,
    /// The name that the server has verified.
    pub(super) user: String,
    pub(super) credentials: LoginCredentials,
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
        let rights = match self.proof.caller.host_user {
            Some(_) => OwnRights::Owner,
            None => OwnRights::Client(self.ip, self.certificate_id.clone()),
        };
        let done = ADMIN_WORK.run(move || act(&*login.client(&view, rights)?)).await;
        done.unwrap_or_else(|error| Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())))
    }
}

impl ConsoleLogin {
    fn new(user: String, credentials: LoginCredentials) -> io::Result<Self> {
        Ok(Self { id: secret()?, token: secret()?, user, credentials, client: Mutex::new(None) })
    }

    fn client(&self, view: &ServerView, rights: OwnRights) -> ApiResult<Arc<Client>> {
        let mut known = self.client.lock();
        if let Some((_, client)) = known.as_ref().filter(|(had, client)| *had == rights && client.state().is_alive()) {
            return Ok(Arc::clone(client));
        }
        let client = own_client(view, rights.clone())?;
        if let Some(password) = &self.credentials.password {
            client.authenticate("digest", Some(password.data.as_bytes()));
        }
        Ok(Arc::clone(&known.insert((rights, Arc::new(client))).1))
    }

    /// How an operator's requests reach the other members: with the password, or else as requests of this server.
    pub(super) fn connector(&self, view: &ServerView) -> Connector {
        Connector { login: self.credentials.password.clone(), ..view.peers.connector() }
    }
}

/// The logins of a server's console.
#[derive(Default)]
pub struct ConsoleLogins {
    /// With the time of the last request.
    by_id: Mutex<HashMap<String, (Instant, Arc<ConsoleLogin>)>>,
    /// The unused links, the oldest first.
    links: Mutex<Vec<Link>>,
}

struct Link {
    token: String,
    expires_at: Instant,
    issuer: Proof,
}

impl ConsoleLogins {
    /// Adds a login. Returns its id for the cookie.
    ///
    /// # Errors
    /// When the system cannot provide random numbers.
    pub(super) fn add(&self, user: String, credentials: LoginCredentials) -> io::Result<String> {
        let login = ConsoleLogin::new(user, credentials)?;
        let id = login.id.clone();
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, (used, _)| used.elapsed() < IDLE_MAX);
        if by_id.len() == LOGINS_MAX {
            // The user with most logins loses one, so that nobody can log the others out.
            let count = |user: &str| by_id.values().filter(|(_, other)| other.user == user).count();
            let surplus = by_id.values().max_by_key(|(used, other)| (count(&other.user), Reverse(*used)));
            if let Some(surplus) = surplus.map(|(_, other)| other.id.clone()) {
                by_id.remove(&surplus);
            }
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

    /// Returns the token of a new link.
    pub(super) fn add_link(&self, issuer: Proof, now: Instant) -> io::Result<String> {
        let token = secret()?;
        let mut links = self.links.lock();
        if links.len() == LOGINS_MAX {
            links.remove(0);
        }
        links.push(Link { token: token.clone(), expires_at: now + CONSOLE_LINK_LIFETIME, issuer });
        Ok(token)
    }

    /// Uses a link up. Returns who has requested it, unless it is unknown or has expired.
    pub(super) fn take_link(&self, token: &str, now: Instant) -> Option<Proof> {
        let mut links = self.links.lock();
        links.retain(|link| now < link.expires_at);
        let at = links.iter().position(|link| link.token.as_bytes().ct_eq(token.as_bytes()).into())?;
        Some(links.remove(at).issuer)
    }

    /// Returns the token of a new link for the user who runs this server.
    ///
    /// # Errors
    /// When the system cannot provide random numbers.
    pub fn link_for_own_user(&self) -> io::Result<String> {
        let caller = Caller::on_host(rustix::process::geteuid().as_raw());
        self.add_link(Proof { caller, header: Some("ip".to_owned()) }, Instant::now())
    }
}

/// Returns 128 random bits in hexadecimal.
fn secret() -> io::Result<String> {
    secret_bytes::<16>().map(hex::encode)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ConsoleLogin {
        pub(in crate::admin::http) fn example() -> Self {
            Self::new(String::new(), LoginCredentials::of_link(root())).unwrap()
        }
    }

    fn root() -> Proof {
        Proof { caller: Caller::on_host(0), header: Some("ip".to_owned()) }
    }

    #[test]
    fn a_link_works_once_and_only_for_minutes() {
        let (logins, now) = (ConsoleLogins::default(), Instant::now());
        let [used, late] = [(); 2].map(|()| logins.add_link(root(), now).unwrap());
        let after = |seconds| now + Duration::from_secs(seconds);
        assert!(logins.take_link("", now).is_none());
        assert!(logins.take_link(&used, after(299)).is_some());
        assert!(logins.take_link(&used, after(299)).is_none());
        assert!(logins.take_link(&late, after(300)).is_none());
    }

    #[test]
    fn many_logins_of_one_user_log_no_other_out() {
        let logins = ConsoleLogins::default();
        let add = |user: &str| logins.add(user.to_owned(), LoginCredentials::of_link(root())).unwrap();
        let first = add("super");
        let others: Vec<_> = (0..100).map(|_| add("app")).collect();
        assert!(logins.find(&first).is_some());
        assert_eq!(others.iter().filter(|id| logins.find(id).is_some()).count(), LOGINS_MAX - 1);
    }
}
