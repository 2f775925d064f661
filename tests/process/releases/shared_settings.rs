//! The znodes with the shared settings, and the file `sharedSettings`. The expected values are those that `record_shared_settings`
//! in `scripts/record-release` has set.

use std::fs;
use std::path::Path;

use zkd_core::database::auth::digest_id;
use zkd_core::wire::proto::ErrorCode;

use super::{copy_directory, recordings_of, text_of};
use crate::support::site::said;
use crate::support::{ADMIN_SERVER, Client, Server, eventually, succeed, zkd};

const FILE: &str = "version-2/sharedSettings";

fn new_server() -> Server {
    let password = digest_id(b"super:in-file");
    Server::new(&format!("{ADMIN_SERVER}sharedSettings=true\nDigestAuthenticationProvider.superDigest={password}\n"))
}

/// A server refuses new sessions while it applies shared settings: at its start, and again when it has stored kept protections.
fn connect(server: &Server) -> Client {
    eventually("a session", || Client::connect(server.client_address()).ok())
}

/// The result of a read with this login. `NO_NODE` shows that no rule has refused it.
fn read_as(server: &Server, login: &str, path: &str) -> Result<(), ErrorCode> {
    let mut client = connect(server);
    client.auth("digest", login)?;
    client.get(path).map(drop)
}

/// The last password, the rules of two applications, and the lock-out of the removed one are in effect.
#[track_caller]
fn assert_has_last_protections(server: &Server, recording: &Path) {
    let is_refused = |login, path| read_as(server, login, path) == Err(ErrorCode::NO_AUTH);
    for (login, path, expected) in [
        ("stranger:secret", "/orders", true),
        ("stranger:secret", "/billing", true),
        ("orders:secret", "/orders", false),
        ("orders:secret", "/billing", true),
        ("billing:secret", "/billing", false),
        ("super:in-file", "/orders", true),
        ("super:before-backup", "/orders", true),
        ("super:after-backup", "/orders", false),
    ] {
        assert_eq!(is_refused(login, path), expected, "{}: is {login} refused at {path}?", recording.display());
    }
    let removed_login = connect(server).auth("digest", "retired:secret");
    assert_eq!(removed_login, Err(ErrorCode::AUTH_FAILED), "{}", recording.display());
    assert_lists(server, "enforceQuota true shared", recording);
}

#[track_caller]
fn assert_lists(server: &Server, row: &str, recording: &Path) {
    let address = server.client_address().to_string();
    let list = || zkd(&["config", "list", "--server", &address, "--auth", "digest:super:after-backup"]);
    let output = eventually("the settings are listed", || Some(list()).filter(|output| output.status.success()));
    let text = said(&output).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains(row), "{}: no `{row}` in {text}", recording.display());
}

#[test]
fn settings_apply_with_and_without_the_file() {
    for recording in recordings_of("shared-settings/stopped") {
        for keeps_file in [true, false] {
            let mut server = new_server();
            copy_directory(&recording, &server.data_dir());
            let file = server.data_dir().join(FILE);
            if !keeps_file && file.exists() {
                fs::remove_file(file).expect("removed");
            }
            server.start();
            assert_has_last_protections(&server, &recording);
            assert_lists(&server, "maxCnxns 88 shared", &recording);
        }
    }
}

/// The restored database has no shared settings, and the target has nothing but the file.
#[test]
fn a_restore_keeps_the_protections_in_the_file() {
    let source = tempfile::tempdir().expect("a directory");
    copy_directory(&recordings_of("standalone/1")[0], source.path());
    for recorded in recordings_of(&format!("shared-settings/stopped/{FILE}")) {
        let mut server = new_server();
        fs::create_dir(server.data_dir().join("version-2")).expect("a new directory");
        fs::copy(&recorded, server.data_dir().join(FILE)).expect("copied");
        succeed(&["restore", text_of(source.path()), "--config", text_of(&server.config_file()), "--force"]);
        server.start();
        assert_has_last_protections(&server, &recorded);
    }
}

/// The database has the settings from before the backup. Only the file has the later protections.
#[test]
fn protections_that_a_restore_has_kept_apply() {
    for recording in recordings_of("shared-settings/restored") {
        let mut server = new_server();
        copy_directory(&recording, &server.data_dir());
        // The first start stores them in the database.
        for _ in 0..2 {
            server.start();
            assert_has_last_protections(&server, &recording);
            assert_lists(&server, "maxCnxns 77 shared", &recording);
            server.stop();
        }
    }
}
