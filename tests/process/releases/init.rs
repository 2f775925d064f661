//! The directory `ca` of `zkd init`, with `ensemble.toml`. The expected values are those that `record_init` in
//! `scripts/record-release` has set.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::{copy_directory, recordings_of, text_of};
use crate::support::site::said;
use crate::support::zkd;

const INVENTORY: &str = "ca/ensemble.toml";

fn copy_of(recording: &Path) -> TempDir {
    let root = tempfile::tempdir().expect("a directory");
    copy_directory(&recording.join("ca"), &root.path().join("ca"));
    root
}

#[track_caller]
fn cert(root: &TempDir, words: &[&str]) -> String {
    let output = zkd(&[&["cert", "--dir", text_of(root.path())], words].concat());
    assert!(output.status.success(), "zkd cert {words:?}: {}", said(&output));
    String::from_utf8(output.stdout).expect("text")
}

fn read(file: PathBuf) -> String {
    fs::read_to_string(file).expect("read")
}

#[test]
fn the_same_certificates_are_listed() {
    for recording in recordings_of("init") {
        let list = cert(&copy_of(&recording), &["list"]);
        let recorded = read(recording.join("certificates.txt"));
        for (name, serial) in recorded.lines().map(|line| line.split_once('\t').expect("two columns")) {
            let is_listed = list.lines().any(|row| row.starts_with(name) && row.contains(serial));
            assert!(is_listed, "{}: no {name} {serial} in {list}", recording.display());
        }
        // Both CAs, two servers, and the clients admin, backup and orders. The client `retired` is revoked.
        assert_eq!(recorded.lines().count(), 7, "{}", recording.display());
        assert!(!list.contains("retired"), "{}: {list}", recording.display());
    }
}

#[test]
fn a_new_server_gets_the_recorded_settings_and_no_field_is_lost() {
    for recording in recordings_of("init") {
        let root = copy_of(&recording);
        cert(&root, &["server", "127.90.76.3", "--offline"]);
        let (before, after) = (read(recording.join(INVENTORY)), read(root.path().join(INVENTORY)));
        let mut remaining = after.lines();
        for line in before.lines() {
            assert!(remaining.any(|other| other == line), "{}: `{line}` is lost:\n{after}", recording.display());
        }

        let config = read(root.path().join("3/zoo.cfg"));
        assert!(config.contains("\nmaxClientCnxns=77\n") && config.contains("\nserver.1=127.90.76.1:"), "{config}");
        // Only the running member had this setting. 0.2.0 did not ask it.
        assert_eq!(config.contains("\nmaxCnxns=88\n"), before.contains("[running]"), "{config}");
    }
}

#[test]
fn the_recorded_cas_sign_renewed_certificates() {
    for recording in recordings_of("init") {
        let root = copy_of(&recording);
        cert(&root, &["renew"]);
        for (holder, ca) in [
            ("1/server.pem", "server-ca.pem"),
            ("clients/backup/client.pem", "server-ca.pem"),
            ("clients/orders/client.pem", "client-ca.pem"),
        ] {
            let mut verify = Command::new("openssl");
            verify.args(["verify", "-CAfile"]).arg(recording.join("ca").join(ca)).arg(root.path().join(holder));
            let output = verify.output().expect("openssl runs");
            assert!(output.status.success(), "{}: {holder}: {}", recording.display(), said(&output));
        }
        assert!(!root.path().join("clients/retired").exists(), "{}: a revoked client is renewed", recording.display());
    }
}
