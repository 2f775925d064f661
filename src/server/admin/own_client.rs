//! A ZooKeeper session of the server with itself. It works without a plaintext client port.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use zkd_client::{Chroot, Client, ClientError, ConnectString, LocalServer, Options};
use zkd_core::wire::proto::ErrorCode;
use zkd_io::net::{Connections, OwnRights};

use super::view::ServerView;

/// The timeout of the session, and of each request.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct ThisServer {
    connections: Arc<Connections>,
    rights: OwnRights,
}

impl LocalServer for ThisServer {
    fn connect(&self) -> io::Result<UnixStream> {
        self.connections.own.connect(self.rights.clone())
    }
}

/// Starts a session on this server. This does not block, but the methods of the client do.
///
/// # Errors
/// `CONNECTION_LOSS` when the process is out of threads or file descriptors.
pub(super) fn own_client(view: &ServerView, rights: OwnRights) -> Result<Client, ClientError> {
    let name = ConnectString { servers: vec![("localhost".to_owned(), 0)], chroot: Chroot::default() };
    let options = Options {
        session_timeout: TIMEOUT,
        request_timeout: Some(TIMEOUT),
        local_server: Some(Arc::new(ThisServer { connections: Arc::clone(&view.connections), rights })),
        ..Options::new(name)
    };
    Client::start(options, |_| {}).map_err(|_| ClientError::Code { code: ErrorCode::CONNECTION_LOSS, path: None })
}
