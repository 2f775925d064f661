//! Connections of the server to itself, for the web console and for admin actions. Each is a socket pair: it needs no client
//! port and no certificate, and no other process can open one.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;

use tokio::sync::mpsc;
use zkd_core::database::auth::{AuthConfig, Identity};

use super::accepted::IncomingConnection;

/// What a connection of the server to itself may do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnRights {
    /// What a client at this address may do, with the id of its certificate, before it authenticates.
    Client(IpAddr, Option<String>),
    /// What the superuser may do, for root or the server's own user at the console.
    Owner,
    /// Everything, for an action that is already authorised. No limit for clients applies.
    Super {
        /// Who has asked for the action, for the audit log.
        user: String,
    },
}

impl OwnRights {
    /// The client address of the connection. [`is_own_connection`](super::is_own_connection) recognises its port.
    pub(super) fn address(&self) -> SocketAddr {
        SocketAddr::new(if let Self::Client(ip, _) = self { *ip } else { Ipv4Addr::LOCALHOST.into() }, 0)
    }

    /// The identities that the connection has in addition to its address.
    pub(super) fn identities(&self, auth: &AuthConfig) -> Vec<Identity> {
        match self {
            Self::Client(_, id) => id.iter().flat_map(|id| auth.certificate_identities(id)).collect(),
            Self::Owner => auth.owner_identities(),
            Self::Super { user } => auth.action_identities(user),
        }
    }
}

/// Opens connections of the server to itself.
#[derive(Debug, Default)]
pub struct OwnConnections {
    /// The queue of a thread that serves clients, once there is one.
    queue: OnceLock<mpsc::Sender<IncomingConnection>>,
}

impl OwnConnections {
    pub(super) fn serve_by(&self, queue: &mpsc::Sender<IncomingConnection>) {
        self.queue.get_or_init(|| queue.clone());
    }

    /// Returns the client's end of a new connection, in non-blocking mode.
    ///
    /// # Errors
    /// When the server does not take connections now, or the process has no file descriptor left.
    pub fn connect(&self, rights: OwnRights) -> io::Result<UnixStream> {
        let (client, socket) = UnixStream::pair()?;
        client.set_nonblocking(true)?;
        socket.set_nonblocking(true)?;
        let queue = self.queue.get().ok_or(io::ErrorKind::ConnectionRefused)?;
        queue.try_send(IncomingConnection::Own { socket, rights }).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_is_admitted_and_audited_under_its_users_name() {
        let auth = AuthConfig { enforced_schemes: vec!["sasl".into()], ..AuthConfig::default() };
        let identities = OwnRights::Super { user: "ann".to_owned() }.identities(&auth);
        assert!(auth.admits(&identities));
        assert_eq!(auth.users(&identities), "ann");
        assert!(!auth.admits(&OwnRights::Client(Ipv4Addr::LOCALHOST.into(), None).identities(&auth)));
    }
}
