//! Encrypted backups: what is stored, who can read it, and what happens after a mistake with the keys.
#![expect(deprecated, reason = "age-keygen makes classic keys by default")]

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use age::secrecy::ExposeSecret;
use flate2::read::GzDecoder;
use tempfile::TempDir;
use zkd_tools::backup::store::{Backup, Location};

use crate::support::{ADMIN_SERVER, Server, admin_address, command, eventually, succeed, zkd};

const PASSWORD: &str = "correct horse battery staple";

/// A server, and a directory for its backups and for keys.
struct Site {
    server: Server,
    admin: String,
    directory: TempDir,
    location: String,
}

/// A key pair. `file` has the private key.
struct Key {
    public: String,
    private: String,
    file: String,
}

impl Site {
    fn new() -> Self {
        let server = Server::standalone(&format!("{ADMIN_SERVER}admin.rateLimiterIntervalInMS=0\n"));
        let (admin, directory) = (admin_address(&server).to_string(), tempfile::tempdir().expect("a directory"));
        let location = format!("{}/backups", directory.path().display());
        Self { server, admin, directory, location }
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = format!("{}/{name}", self.directory.path().display());
        fs::write(&path, bytes).expect("written");
        path
    }

    fn key(&self, name: &str) -> Key {
        let key = age::x25519::Identity::generate();
        self.key_of(name, key.to_public().to_string(), key.to_string().expose_secret())
    }

    fn key_of(&self, name: &str, public: String, private: &str) -> Key {
        let file = self.write(name, format!("# created: 2026-12-20T10:15:00Z\n# public key: {public}\n{private}\n"));
        Key { public, private: private.to_owned(), file }
    }

    /// Creates a znode with the password, and runs an incremental backup.
    fn back_up(&self, path: &str, options: &[&str]) -> Output {
        self.server.connect().create(path, PASSWORD).expect("created");
        zkd(&[&["backup", &self.location, "--server", &self.admin, "--snapshot-every", "1h"], options].concat())
    }

    fn backups(&self) -> Vec<Backup> {
        Location::open(&self.location)
            .and_then(|location| location.catalog())
            .map(|catalog| catalog.backups)
            .unwrap_or_default()
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = |path: &Path| fs::read_dir(path).expect("a directory").map(|entry| entry.expect("read").path());
        entries(Path::new(&self.location)).filter(|path| path.is_dir()).flat_map(|folder| entries(&folder)).collect()
    }

    /// Whether the password can be read without a key.
    fn shows_password(&self) -> bool {
        self.files().iter().any(|path| {
            let mut bytes = fs::read(path).expect("read");
            let _not_gzip = GzDecoder::new(&bytes.clone()[..]).read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).contains(PASSWORD)
        })
    }

    fn export(&self, key_file: &str) -> String {
        succeed(&["export", &self.location, "--identity", key_file])
    }
}

/// Checks the exit status, and returns all that was printed.
#[track_caller]
fn said(output: &Output, is_success: bool) -> String {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert_eq!(output.status.success(), is_success, "{text}");
    text
}

#[test]
fn every_reader_needs_one_of_the_keys() {
    let site = Site::new();
    let (first, second, other) = (site.key("first"), site.key("second"), site.key("other"));
    let recipients = site.write("recipients", format!("\u{feff}# the team\r\n\r\nPublic key: {}\r\n", second.public));
    said(&site.back_up("/in-snapshot", &["--recipient", &first.public, "--recipients-file", &recipients]), true);
    said(&site.back_up("/in-log", &[]), true);
    assert_eq!(site.backups().len(), 1, "without the options, the backup continues with the same keys");
    assert!(!site.shows_password());
    assert_eq!(site.export(&second.file).matches(PASSWORD).count(), 2);

    let (location, target) = (site.location.as_str(), format!("{}/restored", site.directory.path().display()));
    let readers: [&[&str]; 4] = [
        &["export", location],
        &["log", location],
        &["snapshot", location],
        &["restore", location, "--data-dir", &target],
    ];
    for reader in readers {
        let without = said(&zkd(reader), false);
        assert!(without.contains("--identity") && without.contains(&first.public), "{without}");
        let wrong = said(&zkd(&[reader, &["--identity", &other.file]].concat()), false);
        assert!(wrong.contains(&other.public) && !wrong.contains("damaged"), "{wrong}");
        said(&command(reader).env("ZKD_BACKUP_IDENTITY", &first.private).output().expect("zkd runs"), true);
    }
    assert_eq!(succeed(&["export", &target]).matches(PASSWORD).count(), 2);

    let verify = |options: &[&str]| zkd(&[&["backup", "verify", location], options].concat());
    assert!(said(&verify(&[]), false).contains("--checksums-only"));
    assert!(said(&verify(&["--checksums-only"]), true).contains("not replayed"));
    assert!(!said(&verify(&["--identity", &first.file]), true).contains("not replayed"));
    assert!(!said(&verify(&["--identity", &other.file]), false).contains("damaged"));
    let log = site.files().into_iter().find(|path| path.to_string_lossy().contains("/log.")).expect("a log");
    let mut bytes = fs::read(&log).expect("read");
    *bytes.last_mut().expect("a byte") ^= 1;
    fs::write(&log, bytes).expect("written");
    assert!(said(&verify(&["--checksums-only"]), false).contains(".gz.age is damaged"));
}

#[test]
fn other_keys_start_a_new_backup_and_nothing_is_unencrypted_by_accident() {
    let site = Site::new();
    let old = site.key("old");
    let new = age::pq::Identity::generate();
    let new = site.key_of("new", new.to_public().to_string(), new.to_string().expose_secret());
    said(&zkd(&["backup", &site.location, "--server", &site.admin]), true);
    said(&site.back_up("/a", &["--recipient", &old.public]), true);
    let with_old_key = site.backups()[0].last_zxid().to_string();
    said(&site.back_up("/b", &["--recipient", &new.public]), true);
    assert_eq!(site.backups().len(), 3);
    assert!(!site.shows_password(), "the unencrypted backup was continued");
    assert!(site.export(&new.file).contains("\"/b\""));
    said(&zkd(&["export", &site.location, "--identity", &old.file]), false);
    let target = format!("{}/restored", site.directory.path().display());
    succeed(&["restore", &site.location, "--zxid", &with_old_key, "--identity", &old.file, "--data-dir", &target]);

    for backup in &site.backups()[..2] {
        fs::remove_file(Path::new(&site.location).join(backup.name()).join("manifest.json")).expect("removed");
    }
    assert!(said(&site.back_up("/c", &[]), false).contains("--no-encryption"));
    assert!(!site.shows_password());
    said(&site.back_up("/d", &["--no-encryption"]), true);
    assert!(site.shows_password());
}

#[test]
fn a_continuous_backup_merges_its_parts_without_the_private_key() {
    let site = Site::new();
    let key = site.key("key");
    let options = ["--continuous", "--log-every", "1ms", "--recipient", &key.public];
    let mut follower = command(&[&["backup", &site.location, "--server", &site.admin], &options[..]].concat());
    let mut follower = follower.stderr(Stdio::null()).spawn().expect("zkd starts");
    let mut client = site.server.connect();
    client.create("/a", "").expect("created");
    for _ in 0..40 {
        let zxid = client.set("/a", PASSWORD).expect("written").mzxid;
        eventually("the txn is in the backup", || site.backups().first().filter(|b| b.last_zxid().0 >= zxid).map(drop));
    }
    follower.kill().expect("killed");
    follower.wait().expect("ended");
    let files = site.backups()[0].manifest().files().len();
    assert!(files < 15, "{files} files");
    assert!(!site.shows_password());
    assert!(site.export(&key.file).contains("\"version\":40"));
}

#[test]
fn key_files_are_read_as_people_save_them_and_never_shown() {
    let site = Site::new();
    let key = site.key("key");
    said(&site.back_up("/a", &["--recipient", &key.public]), true);
    let saved = format!("\u{feff}Public key: {}\r\n\r\n  {} # ours\r\n", key.public, key.private);
    let wide: Vec<_> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [saved.into_bytes(), wide, key.private.to_lowercase().into_bytes()] {
        assert!(site.export(&site.write("saved", bytes)).contains(PASSWORD));
    }

    let secret = &key.private[20..50];
    let refused = |arguments: &[&str], why: &str| {
        let text = said(&zkd(arguments), false);
        assert!(text.contains(why) && !text.contains(secret), "{text}");
    };
    let contents = [
        (&key.private[..60], "line 1: invalid private key"),
        (&key.public, "this is a public key"),
        ("# nothing\n", "holds no key"),
        ("-----BEGIN OPENSSH PRIVATE KEY-----\n", "SSH keys"),
        ("age-encryption.org/v1\n-> scrypt", "passphrase"),
    ];
    for (content, why) in contents {
        refused(&["export", &site.location, "--identity", &site.write("saved", content)], why);
    }
    refused(&["export", &site.location, "--identity", &key.private], "not a private key");
    let empty = site.write("empty", "");
    let options = [
        ("--recipient", key.private.as_str(), "this is a private key"),
        ("--recipient", &key.public[..61], "invalid public key"),
        ("--recipient", "", "invalid public key"),
        ("--recipient", &key.file, "--recipients-file"),
        ("--recipients-file", &key.file, "line 3: this is a private key"),
        ("--recipients-file", &empty, "holds no key"),
    ];
    for (option, value, why) in options {
        refused(&["backup", &site.location, "--server", &site.admin, option, value], why);
    }
}
