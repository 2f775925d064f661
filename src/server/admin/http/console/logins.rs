//! The users who are logged in at the console. Each has a client session, which keeps the login for reconnections.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::client::Client;
use crate::security::secret_bytes;

/// A user is logged out after this time without a request.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
const LOGINS_MAX: usize = 32;

/// One login.
pub(super) struct ConsoleLogin {
    id: String,
    /// Requests that change data need this CSRF token in addition to the cookie.
    pub(super) token: String,
    /// The name of the user.
    pub(super) user: String,
    /// The client session with the user's login.
    pub(super) client: Client,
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
    pub(super) fn add(&self, user: String, client: Client) -> io::Result<String> {
        let login = ConsoleLogin { id: secret()?, token: secret()?, user, client };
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
