//! Keytabs of Kerberos, without a KDC: what a server needs to start, and what it does when a keytab changes.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use zkd::wire::proto::{ErrorCode, OpCode};

use crate::support::{Server, eventually};

const PRINCIPAL: &str = "zookeeper/host.example.com@EXAMPLE.COM";

/// A keytab with one key for AES-256 of `service/host@REALM`.
fn keytab(principal: &str, key: u8) -> Vec<u8> {
    let (name, realm) = principal.split_once('@').expect("a realm");
    let text = |text: &str| [&length(text.len())[..], text.as_bytes()].concat();
    let components: Vec<u8> = name.split('/').flat_map(text).collect();
    let (name_type, time, version, key_type) = ([0, 0, 0, 1], [0; 4], [2], [0, 18]);
    let entry = [
        &length(name.split('/').count())[..],
        &text(realm),
        &components,
        &name_type,
        &time,
        &version,
        &key_type,
        &length(32),
        &[key; 32],
    ]
    .concat();
    [&[5, 2, 0, 0][..], &length(entry.len()), &entry].concat()
}

fn length(bytes: usize) -> [u8; 2] {
    u16::try_from(bytes).expect("short").to_be_bytes()
}

/// Settings for clients with Kerberos. The login file names the keytab `zk.keytab` in the same directory.
fn settings(directory: &Path, options: &str) -> String {
    let (login, keytab) = (directory.join("jaas.conf"), directory.join("zk.keytab"));
    let module = "com.sun.security.auth.module.Krb5LoginModule";
    let options = options.replace("KEYTAB", &keytab.display().to_string());
    fs::write(&login, format!("Server {{\n  {module} required\n  {options};\n}};\n")).expect("written");
    format!("java.security.auth.login.config={}\n", login.display())
}

fn good_settings(directory: &Path) -> String {
    settings(directory, &format!("useKeyTab=true storeKey=true keyTab=\"KEYTAB\" principal=\"{PRINCIPAL}\""))
}

#[test]
fn a_changed_keytab_is_used_without_a_restart() {
    let directory = TempDir::new().expect("a directory");
    let file = directory.path().join("zk.keytab");
    fs::write(&file, keytab(PRINCIPAL, 1)).expect("written");
    let mut server = Server::standalone(&good_settings(directory.path()));
    let logs = |text: &str| eventually(text, || server.log().contains(text).then_some(()));
    fs::write(&file, keytab("zookeeper/other.example.com@EXAMPLE.COM", 2)).expect("written");
    logs("The old keys stay in use until it is corrected");
    fs::write(&file, keytab(PRINCIPAL, 3)).expect("written");
    logs("the keytab has changed, and its keys are in use");
    assert!(server.stop().success());
}

#[test]
fn a_client_with_a_password_is_told_apart() {
    let directory = TempDir::new().expect("a directory");
    fs::write(directory.path().join("zk.keytab"), keytab(PRINCIPAL, 1)).expect("written");
    let server = Server::standalone(&good_settings(directory.path()));
    let empty_token = 0_i32.to_be_bytes();
    assert_eq!(server.connect().request(OpCode::SASL, &empty_token), Err(ErrorCode::AUTH_FAILED));
    assert!(server.log().contains("no Kerberos ticket"), "{}", server.log());
}

#[test]
fn a_server_does_not_start_without_its_key() {
    let directory = TempDir::new().expect("a directory");
    let directory = directory.path();
    let place = format!("{}:2: ", directory.join("jaas.conf").display());
    let refuses = |settings: &str, reason: &str| {
        let mut server = Server::new(settings);
        server.launch();
        assert!(!server.wait_until_ended().success());
        let expected = format!("{place}{reason}");
        assert!(server.log().contains(&expected), "expected {expected}, the log has:\n{}", server.log());
    };
    refuses(&good_settings(directory), "cannot read the keytab");
    fs::write(directory.join("zk.keytab"), keytab("zookeeper/other@EXAMPLE.COM", 1)).expect("written");
    let keytab = directory.join("zk.keytab").display().to_string();
    refuses(
        &good_settings(directory),
        &format!("the keytab {keytab} has no key for {PRINCIPAL} (it has keys for zookeeper/other@"),
    );
    refuses(&settings(directory, "useKeyTab=true keyTab=\"KEYTAB\""), "there is no principal; add principal=");
    refuses(&settings(directory, "principal=\"zookeeper/h@R\""), "there is no keytab");
}
