//! Where a request with a login goes: to the server's host socket if that admits the caller, and otherwise to its port.
//!
//! An address that was derived from another can lead anywhere: behind a tunnel, `localhost:8080` is a port of this machine. So a
//! login is sent there only after the expected server has answered.

use std::io;

use hyper::StatusCode;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use zkd_io::sockets::local_peer::{listens_at, root_or_own_user};

use super::{AdminError, AdminUrl, Connector, HostSocket, failure};
use crate::admin_api::overview::{MemberInfo, NoResponse, Route, addresses_of, ask};

/// The server that has announced an admin port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedServer {
    /// The name of its host socket, which each process draws at random.
    pub process: Option<String>,
    /// The identity of its ensemble.
    pub ensemble_id: Option<String>,
    /// Where it has answered.
    pub route: Route,
}

impl ExpectedServer {
    async fn is(&self, connector: &Connector, found: &MemberInfo) -> bool {
        if found.host_socket == self.process {
            return true;
        }
        // The server may have restarted.
        let is_same_ensemble = self.ensemble_id.is_none() || found.ensemble_id == self.ensemble_id;
        is_same_ensemble
            && ask(connector, &self.route, "").await.is_ok_and(|now| now.info.host_socket == found.host_socket)
    }
}

/// Returns the connected host socket, or `None` if the login may go to the port.
///
/// # Errors
/// If the expected server is not known to be at the port.
pub(super) async fn socket_for_login(connector: &Connector, url: &AdminUrl) -> Result<Option<UnixStream>, AdminError> {
    let may_use_socket = connector.uses_host_socket(url);
    if may_use_socket
        && let Some(known) = &url.host_socket
        && let Ok(socket) = connect_on_host(known).await
    {
        return Ok(Some(socket));
    }
    if !may_use_socket && url.expected.is_none() {
        return Ok(None);
    }
    let info = connector.get(url, "info").await.map(|info| serde_json::from_value::<MemberInfo>(info).ok());
    let info = match (info, &url.expected) {
        (Ok(Some(info)), None) => info,
        (Ok(Some(info)), Some(expected)) if expected.is(connector, &info).await => info,
        (Err(AdminError::Connection { why, .. }), _) if is_absence(&why) => {
            return Err(AdminError::Connection { url: url.clone(), why });
        }
        // The user has named an Apache server, or a proxy that passes only some commands on.
        (_, None) => return Ok(None),
        // The port may refuse the caller's certificate.
        (
            Err(error @ (AdminError::Connection { .. } | AdminError::Refused { status: StatusCode::FORBIDDEN, .. })),
            Some(_),
        ) => {
            return Err(error);
        }
        (_, Some(expected)) => {
            let route = &expected.route;
            return Err(failure(
                url,
                &format!(
                    "this is not the server that answers at {route}, so nothing was sent to it. Behind a tunnel or a published \
                 port, forward the admin port too, and name that with --server"
                ),
            ));
        }
    };
    // The socket has a new name after each start.
    match HostSocket::of(&info, url, (&url.host, url.port)) {
        Some(current) if may_use_socket => Ok(connect_on_host(&current).await.ok()),
        _ => Ok(None),
    }
}

/// Whether another request would only fail in the same way.
const fn is_absence(why: &NoResponse) -> bool {
    matches!(why, NoResponse::Refused | NoResponse::Late(_) | NoResponse::Unreachable(_))
}

impl HostSocket {
    /// The socket of the server that has sent `info` from the port `told_by`. A caller whose `url` is that of a proxy means it,
    /// and gets `None`.
    pub(crate) fn of(info: &MemberInfo, url: &AdminUrl, told_by: (&str, u16)) -> Option<Self> {
        let announced = AdminUrl::parse(info.ports.as_ref()?.admin.as_deref()?)?;
        if announced.port != url.port {
            return None;
        }
        let (host, port) = told_by;
        Some(Self { name: info.host_socket.clone()?, host: host.to_owned(), port })
    }
}

/// Where root and the server's own user reach the admin server whose `info` has this `host_socket`.
pub fn host_socket_address(name: &str) -> io::Result<std::os::unix::net::SocketAddr> {
    zkd_io::platform::abstract_address(format!("zkd/admin/{name}").as_bytes())
}

/// Fails if the server is on another host, or does not admit this user.
async fn connect_on_host(HostSocket { name, host, port }: &HostSocket) -> io::Result<UnixStream> {
    let mut socket = UnixStream::connect_addr(&host_socket_address(name)?.into()).await?;
    // Everybody learns the name, and on all other hosts it is free.
    if root_or_own_user(&socket).is_none() && !listens_at(&socket, &addresses_of(host, *port).await.unwrap_or_default())
    {
        return Err(io::Error::other("the listener is not the server"));
    }
    socket.read_u8().await?;
    Ok(socket)
}
