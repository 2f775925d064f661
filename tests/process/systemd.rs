//! What a server tells systemd, for `Type=notify` and `WatchdogSec=`. A socket of the test takes the place of systemd.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use zkd_core::wire::ids::Sid;

use crate::support::{Server, TIMEOUT};

/// Reads messages until one begins with `start`. Returns it, and those before it.
fn read_until(systemd: &UnixDatagram, start: &str) -> (String, Vec<String>) {
    let mut before = Vec::new();
    loop {
        let mut message = [0; 1000];
        let length = systemd.recv(&mut message).expect(start);
        let message = String::from_utf8_lossy(&message[..length]).into_owned();
        if message.starts_with(start) {
            return (message, before);
        }
        before.push(message);
    }
}

/// Starts a server as systemd does, with `WatchdogSec=1`.
fn launch(server: &mut Server) -> UnixDatagram {
    let name = format!("zkd-test-{}", server.client_address());
    let systemd = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("a name")).expect("a socket");
    systemd.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    server.set_variable("NOTIFY_SOCKET", format!("@{name}"));
    server.set_variable("WATCHDOG_USEC", "1000000");
    server.launch();
    systemd
}

#[test]
fn the_first_member_is_ready_before_there_is_a_quorum() {
    let mut server = Server::new("");
    let others = [2, 3].map(|id| format!("server.{id}=127.0.0.1:1:2\n")).concat();
    server.configure(&format!("initLimit=5\nsyncLimit=5\n{}{others}", server.member_line(Sid(1))));
    fs::write(server.data_dir().join("myid"), "1").expect("written");
    let systemd = launch(&mut server);
    let (ready, before) = read_until(&systemd, "READY=1");
    assert_eq!(ready.lines().nth(1).map(|status| &status[..28]), Some("STATUS=looking for a leader;"));
    assert!(before[0].starts_with("EXTEND_TIMEOUT_USEC="), "{before:?}");
    read_until(&systemd, "WATCHDOG=1");
    assert!(server.stop().success());
    read_until(&systemd, "STOPPING=1");
}

#[test]
fn a_server_that_cannot_start_is_never_ready() {
    let mut server = Server::new("");
    fs::create_dir(server.data_dir().join("version-2")).expect("a new directory");
    fs::write(server.data_dir().join("version-2/log.1"), "this is no log").expect("written");
    let systemd = launch(&mut server);
    assert!(!server.wait_until_ended().success());
    systemd.set_nonblocking(true).expect("a socket");
    let mut message = [0; 1000];
    while let Ok(length) = systemd.recv(&mut message) {
        assert!(!String::from_utf8_lossy(&message[..length]).contains("READY"));
    }
}
