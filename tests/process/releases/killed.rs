//! The data directory of a killed server, with its `flushedZxid`, and an encrypted backup of that server.

use std::fs;
use std::path::{Path, PathBuf};

use zkd_core::database::storage::{Dir, Disk};
use zkd_io::disk::{Directories, RealDisk};

use super::{assert_has_recorded_znodes, copy_directory, entries, recordings_of, text_of};
use crate::support::{Server, succeed, zkd};

const FLUSHED: &str = "killed/1/version-2/flushedZxid";

#[test]
fn data_of_a_killed_server_open_whole() {
    for recording in recordings_of("killed") {
        let mut server = Server::new("");
        copy_directory(&recording.join("1"), &server.data_dir());
        server.start();
        assert_has_recorded_znodes(&server, &recording);
    }
}

/// A server that has lost its newest log. Only the recorded `flushedZxid` shows that.
fn without_newest_log(flushed: &Path) -> (Server, PathBuf) {
    let server = Server::new("");
    let database = server.data_dir().join("version-2");
    copy_directory(flushed.parent().expect("a directory"), &database);
    let first_zxid = |log: &PathBuf| u64::from_str_radix(log.file_name()?.to_str()?.strip_prefix("log.")?, 16).ok();
    let newest_log = entries(&database).max_by_key(first_zxid).expect("a log");
    for file in [newest_log, database.join("lastLoggedZxid"), database.join("committedZxid")] {
        if file.exists() {
            fs::remove_file(file).expect("removed");
        }
    }
    (server, database.join("flushedZxid"))
}

/// The file names its own inode, and a server disregards it in a copy. This replaces that field, and the checksum after it.
fn make_original(server: &Server, flushed: &Path) {
    let directories = Directories { data_dir: server.data_dir(), data_log_dir: server.data_dir(), autocreate: false };
    let identity = RealDisk::open(&directories).expect("opened").identity(Dir::Logs, "flushedZxid").expect("exists");
    let recorded = fs::read_to_string(flushed).expect("read");
    let checksum = |fields: &str| {
        let mut crc = flate2::Crc::new();
        crc.update(fields.as_bytes());
        format!("{:08x}", crc.sum())
    };
    let (old_fields, old_checksum) = recorded.lines().next().and_then(|line| line.rsplit_once(' ')).expect("fields");
    assert_eq!(checksum(old_fields), old_checksum);
    let new_fields = format!("{} {identity:020}", old_fields.rsplit_once(' ').expect("an identity").0);
    let new = recorded.replace(old_fields, &new_fields).replace(old_checksum, &checksum(&new_fields));
    fs::write(flushed, new).expect("written in place");
}

#[test]
fn flushed_zxid_shows_that_a_log_is_lost() {
    for recorded in recordings_of(FLUSHED) {
        let text = fs::read_to_string(&recorded).expect("read");
        let last_zxid = u64::from_str_radix(&text[2..18], 16).expect("a zxid");

        let (mut server, flushed) = without_newest_log(&recorded);
        make_original(&server, &flushed);
        let log = server.refused_start();
        assert!(log.contains(&format!("{last_zxid:#x}")), "{}: {log}", recorded.display());

        // Nothing but that file has prevented the start.
        let (mut server, flushed) = without_newest_log(&recorded);
        fs::remove_file(flushed).expect("removed");
        server.start();
    }
}

#[test]
fn encrypted_backups_can_be_verified_and_restored() {
    for recording in recordings_of("killed") {
        let mut server = Server::new("");
        let (backup, data_dir) = (server.config_file().with_file_name("backup"), server.data_dir());
        copy_directory(&recording.join("encrypted-backup"), &backup);
        let restore = ["restore", text_of(&backup), "--data-dir", text_of(&data_dir)];
        assert!(!zkd(&restore).status.success(), "{}: restored without the key", recording.display());

        let identity = recording.join("age-identity.txt");
        succeed(&["backup", "verify", text_of(&backup), "--identity", text_of(&identity)]);
        succeed(&[&restore[..], &["--identity", text_of(&identity)]].concat());
        server.start();
        assert_has_recorded_znodes(&server, &recording);
    }
}
