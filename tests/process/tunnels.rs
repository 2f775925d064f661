//! A command that reaches a server through a tunnel sends no login and no action to whoever else has the server's other ports.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use zkd_core::wire::ids::Sid;

use crate::support::site::said;
use crate::support::{ADMIN_SERVER, Ensemble, Server, admin_address, eventually, succeed, unused_address, zkd};

/// Passes connections on to `to`. `rewrite` changes what comes back.
fn forward(listener: TcpListener, to: SocketAddr, rewrite: impl Fn(Vec<u8>) -> Vec<u8> + Clone + Send + 'static) {
    thread::spawn(move || {
        for mut near in listener.incoming().flatten() {
            let Ok(mut far) = TcpStream::connect(to) else { continue };
            let (mut from, mut onward) = (near.try_clone().expect("a socket"), far.try_clone().expect("a socket"));
            thread::spawn(move || io::copy(&mut from, &mut onward).and_then(|_| onward.shutdown(Shutdown::Write)));
            let rewrite = rewrite.clone();
            thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length @ 1..) = far.read(&mut buffer) {
                    let _closed = near.write_all(&rewrite(buffer[..length].to_vec()));
                }
                near.shutdown(Shutdown::Both)
            });
        }
    });
}

/// A tunnel to `to` that stands for another network: the address `theirs` in a response becomes `ours`, where it leads from here.
fn tunnel(to: SocketAddr, theirs: String, ours: String) -> String {
    let listener = TcpListener::bind((unused_address(), 0)).expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    forward(listener, to, move |bytes| match String::from_utf8(bytes) {
        Ok(text) => {
            let mut rewritten = text.replace(&theirs, &ours);
            if let Some((head, body)) = rewritten.split_once("\r\n\r\n") {
                let head = head.replace("content-length:", "x-length:");
                rewritten = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            }
            rewritten.into_bytes()
        }
        Err(binary) => binary.into_bytes(),
    });
    address
}

const LOGIN: [&str; 4] = ["--auth", "digest:super:two words", "--timeout", "20s"];
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:598wB2h6sSpJ0oRkQjocry1C+LQ=\n";

#[test]
fn a_derived_port_is_used_only_if_the_same_server_has_it() {
    let [production, other] = [(); 2].map(|()| Server::standalone(&format!("{ADMIN_SERVER}{SUPER}")));
    let (client, admin) = (SocketAddr::from(production.client_address()), admin_address(&production));
    let directory = tempfile::tempdir().expect("a directory");
    let backups = directory.path().display().to_string();
    let misleading = tunnel(client, admin.to_string(), admin_address(&other).to_string());
    for words in [&["backup", &backups][..], &["session", "list"], &["reload"], &["console"]] {
        let output = zkd(&[words, &["--server", &misleading], &LOGIN].concat());
        assert!(!output.status.success() && said(&output).contains("nothing was sent"), "{words:?}: {}", said(&output));
    }
    let misleading = format!("http://{}", tunnel(admin, client.to_string(), other.client_address().to_string()));
    let output = zkd(&[&["export", "/", "--server", &misleading][..], &LOGIN].concat());
    assert!(!output.status.success() && said(&output).contains("nothing was sent"), "{}", said(&output));

    let faithful = tunnel(client, admin.to_string(), admin.to_string());
    succeed(&[&["backup", &backups, "--server", &faithful][..], &LOGIN].concat());
}

#[test]
fn another_web_server_gets_no_password() {
    let production = Server::standalone(&format!("{ADMIN_SERVER}{SUPER}"));
    let web = TcpListener::bind((unused_address(), 0)).expect("a port");
    let ours = web.local_addr().expect("bound").to_string();
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || {
        for mut socket in web.incoming().flatten() {
            let mut request = [0; 4096];
            let length = socket.read(&mut request).expect("a request");
            sender.send(String::from_utf8_lossy(&request[..length]).to_lowercase()).expect("the test runs");
            socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").expect("sent");
        }
    });
    let misleading = tunnel(production.client_address().into(), admin_address(&production).to_string(), ours);
    assert!(!zkd(&[&["session", "list", "--server", &misleading][..], &LOGIN].concat()).status.success());
    let requests: Vec<_> = requests.try_iter().collect();
    assert!(!requests.is_empty() && !requests.concat().contains("authorization"), "{requests:?}");
}

#[test]
fn a_member_of_another_ensemble_at_a_members_address_is_left_alone() {
    let [production, other] = [(); 2].map(|()| Ensemble::start(3, &format!("{ADMIN_SERVER}{SUPER}")));
    let (named, meant, stranger) = (&production[Sid(1)], &production[Sid(2)], &other[Sid(2)]);
    eventually("server 1 knows the ports of server 2", || {
        named.four_letter_word("info").ok()?.contains(&admin_address(meant).to_string()).then_some(())
    });
    let misleading = tunnel(
        named.client_address().into(),
        meant.client_address().to_string(),
        stranger.client_address().to_string(),
    );
    let output = zkd(&[&["member", "drain", "2", "--server", &misleading][..], &LOGIN].concat());
    assert!(!output.status.success() && said(&output).contains("another ensemble"), "{}", said(&output));
    assert!(stranger.four_letter_word("info").unwrap().contains("\"draining\":false"));
    assert!(!zkd(&["status", "--timeout", "20s", &misleading]).status.success());
}
