//! The socket at which root and the server's own user reach the admin server without TLS and without a login. The kernel says who
//! they are, which the loopback address cannot do: a proxy has that too.
//!
//! It has an abstract name (unix(7)) that is random, so nobody can take it first. `info` tells it. An admitted caller gets one
//! byte, and then speaks HTTP.

use std::io;
use std::os::unix::net;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio::time::sleep;
use zkd_client::admin_api::http_client::host_socket_address;
use zkd_io::security::tls::Stream;
use zkd_io::sockets::local_peer::root_or_own_user;

use super::connection_slots::ConnectionSlots;
use super::port::{Caller, EXHAUSTED_WAIT, HttpHandler, serve_requests};

pub(super) fn open(name: &str) -> io::Result<net::UnixListener> {
    let listener = net::UnixListener::bind_addr(&host_socket_address(name)?)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// These callers have their own slots, so that others cannot keep them out.
pub(super) async fn accept(listener: UnixListener, idle: Duration, handler: Arc<impl HttpHandler>) {
    let slots = Arc::<ConnectionSlots>::default();
    loop {
        let Ok((mut socket, _)) = listener.accept().await else {
            sleep(EXHAUSTED_WAIT).await;
            continue;
        };
        let Some(uid) = root_or_own_user(&socket) else {
            continue;
        };
        let (slot, handler, caller) = (slots.take().await, Arc::clone(&handler), Caller::on_host(uid));
        tokio::spawn(async move {
            if socket.write_u8(b'\n').await.is_ok() {
                tokio::select! {
                    () = serve_requests(Stream::Local(Box::new(socket)), caller, idle, &slot, &handler) => {}
                    () = slot.must_close() => {}
                }
            }
        });
    }
}
