//! `zkd backup` in a directory whose files are deleted, truncated or moved. tests/system/storage/backup_bucket.py does the
//! same in a bucket.
#![expect(deprecated, reason = "age-keygen makes classic keys by default")]

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;
use zkd_tools::backup::store::{Backup, Location};

use crate::backup::{Continuous, files_in, text, with_admin};
use crate::support::{Client, Server, eventually, succeed, zkd};

/// A server, and a location for its backups.
struct Site {
    client: Client,
    _server: Server,
    admin: String,
    directory: TempDir,
    location: PathBuf,
}

impl Site {
    fn new() -> Self {
        let (server, admin) = with_admin();
        let mut client = server.connect();
        client.create("/a", "").expect("created");
        let directory = tempfile::tempdir().expect("a directory");
        let location = directory.path().join("backups");
        Self { client, _server: server, admin, directory, location }
    }

    /// Returns the zxid.
    fn write(&mut self) -> i64 {
        self.client.set("/a", "changed").expect("written").mzxid
    }

    /// Returns the warnings.
    #[track_caller]
    fn back_up(&self, options: &[&str]) -> String {
        let output = zkd(&[&["backup", text(&self.location), "--server", &self.admin], options].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    fn backups(&self) -> Vec<Backup> {
        Location::open(text(&self.location))
            .and_then(|location| location.catalog())
            .map(|catalog| catalog.backups)
            .unwrap_or_default()
    }

    fn folder(&self, backup: &Backup) -> PathBuf {
        self.location.join(backup.name())
    }

    fn snapshot(&self, backup: &Backup) -> PathBuf {
        self.folder(backup).join(&backup.manifest().snapshot().name)
    }

    #[track_caller]
    fn verify(&self, backup: &Backup) {
        let without_key: &[&str] = if backup.manifest().recipients.is_empty() { &[] } else { &["--checksums-only"] };
        succeed(&[&["backup", "verify", text(&self.location), backup.name()], without_key].concat());
    }

    /// Writes, and returns the newest backup once it has that txn.
    fn write_and_wait(&mut self) -> Backup {
        let zxid = self.write();
        eventually("the backup has the write", || {
            self.backups().into_iter().next().filter(|newest| newest.last_zxid().0 >= zxid)
        })
    }

    fn wait_for_warning(&self, warning: &str) {
        let log = self.location.with_extension("log");
        eventually(warning, || fs::read_to_string(&log).ok().filter(|log| log.contains(warning)));
    }
}

#[test]
fn a_damaged_backup_is_neither_continued_nor_removed() {
    let key = age::x25519::Identity::generate().to_public().to_string();
    for encryption in [&[][..], &["--recipient", &key]] {
        let mut site = Site::new();
        site.back_up(encryption);
        for is_idle in [true, false] {
            site.write();
            site.back_up(&[]);
            let damaged = site.backups().remove(0);
            if is_idle {
                fs::write(site.snapshot(&damaged), "short").expect("written");
            } else {
                fs::remove_file(site.snapshot(&damaged)).expect("removed");
                site.write();
            }
            let before = files_in(&site.folder(&damaged));
            let said = site.back_up(&["--snapshot-every", "24h", "--keep", "1"]);
            assert!(said.contains("is damaged") && said.contains("it is left as it is"), "{said}");
            assert!(files_in(&site.folder(&damaged)) == before);
            let newest = site.backups().remove(0);
            assert_ne!(newest.name(), damaged.name());
            assert_eq!(newest.manifest().recipients, damaged.manifest().recipients);
            site.verify(&newest);
        }
        assert_eq!(site.backups().len(), 3, "one is kept, and two are damaged");
    }
}

#[test]
fn a_damaged_backup_does_not_count_for_retention() {
    let mut site = Site::new();
    for _ in 0..4 {
        site.write();
        site.back_up(&[]);
    }
    let mut backups = site.backups();
    let log = &backups[1].manifest().log()[0];
    fs::remove_file(site.folder(&backups[1]).join(&log.name)).expect("removed");
    site.back_up(&["--snapshot-every", "24h", "--keep", "2"]);
    backups.pop();
    let names = |backups: &[Backup]| backups.iter().map(|backup| backup.name().to_owned()).collect::<Vec<_>>();
    assert_eq!(names(&site.backups()), names(&backups));
}

#[test]
fn a_damaged_backup_still_keeps_another_ensemble_out() {
    let site = Site::new();
    site.back_up(&[]);
    fs::remove_file(site.snapshot(&site.backups()[0])).expect("removed");
    let other = Site::new();
    let refused = zkd(&["backup", text(&site.location), "--server", &other.admin]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("nothing was changed"), "{refused:?}");
}

#[test]
fn a_file_that_cannot_be_examined_is_not_taken_for_damage() {
    let mut site = Site::new();
    site.back_up(&[]);
    site.write();
    site.back_up(&[]);
    let before = site.backups();
    let snapshot = site.snapshot(&before[0]);
    let aside = site.directory.path().join("aside");
    fs::rename(&snapshot, &aside).expect("moved");
    // Unlike missing permissions, a loop of links is an error for root too.
    std::os::unix::fs::symlink(&snapshot, &snapshot).expect("linked");
    let failed = zkd(&["backup", text(&site.location), "--server", &site.admin, "--keep", "1"]);
    let said = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success() && !said.contains("damaged"), "{said}");
    assert_eq!(site.backups(), before);

    fs::rename(&aside, &snapshot).expect("moved back");
    site.write();
    site.back_up(&["--snapshot-every", "24h"]);
    assert_eq!(site.backups()[0].name(), before[0].name());
}

#[test]
fn a_continuous_backup_begins_anew_after_its_files_are_deleted_or_moved() {
    let mut site = Site::new();
    let _running = Continuous::with_options(&site.admin, &site.location, &[]);
    let damaged = site.write_and_wait();
    fs::remove_file(site.snapshot(&damaged)).expect("removed");
    site.wait_for_warning("is damaged: the file is missing");
    let second = site.write_and_wait();
    assert_ne!(second.name(), damaged.name());
    site.verify(&second);

    for backup in [&damaged, &second] {
        fs::rename(site.folder(backup), site.directory.path().join(backup.name())).expect("moved");
    }
    site.wait_for_warning("the current backup is gone");
    let third = site.write_and_wait();
    site.verify(&third);
    assert_eq!(site.backups().len(), 1);
}

#[test]
fn a_continuous_backup_writes_nothing_to_an_empty_mount_point() {
    let mut site = Site::new();
    let _running = Continuous::with_options(&site.admin, &site.location, &[]);
    let before = site.write_and_wait();
    let volume = site.directory.path().join("volume");
    fs::rename(&site.location, &volume).expect("moved");
    fs::create_dir(&site.location).expect("created");
    site.write();
    site.wait_for_warning("was unmounted, moved or deleted");
    assert!(files_in(&site.location).is_empty());

    // Mounted again, it has the same backup in what seems to be another directory.
    fs::rename(volume.join(before.name()), site.folder(&before)).expect("moved");
    let after = site.write_and_wait();
    assert_eq!(after.name(), before.name());
    site.verify(&after);
}

#[test]
fn a_restore_from_a_damaged_backup_names_a_remedy_that_works() {
    let mut site = Site::new();
    site.back_up(&[]);
    site.write();
    site.back_up(&[]);
    site.write();
    site.back_up(&["--snapshot-every", "24h"]);
    let [damaged, older] = &site.backups()[..] else { panic!("two backups") };
    let end = damaged.last_time().to_string();
    let target = site.directory.path().join("restored");

    for part in damaged.manifest().files() {
        let file = site.folder(damaged).join(&part.name);
        let bytes = fs::read(&file).expect("read");
        fs::write(&file, "short").expect("written");
        for point in [&[][..], &["--time", &end]] {
            let refused = zkd(&[&["restore", text(&site.location), "--data-dir", text(&target)], point].concat());
            let said = String::from_utf8_lossy(&refused.stderr);
            assert_eq!(refused.status.code(), Some(1), "{said}");
            let error = said.lines().last().expect("an error");
            assert_eq!(error.matches("is damaged").count(), 1, "{said}");
            assert!(error.contains("give LOCATION/BACKUP as the source"), "{said}");
        }
        fs::write(&file, bytes).expect("written");
    }

    fs::remove_file(site.snapshot(damaged)).expect("removed");
    let restored = succeed(&["restore", text(&site.folder(older)), "--data-dir", text(&target)]);
    assert!(restored.contains(&older.last_zxid().to_string()), "{restored}");
}

#[test]
fn a_backup_without_a_manifest_is_named_and_never_removed() {
    let mut site = Site::new();
    site.back_up(&[]);
    site.write();
    site.back_up(&[]);
    site.write();
    site.back_up(&["--snapshot-every", "24h"]);
    let [damaged, older] = &site.backups()[..] else { panic!("two backups") };
    fs::remove_file(site.folder(damaged).join("manifest.json")).expect("removed");
    let before = files_in(&site.folder(damaged));
    let (location, target) = (site.location.clone(), site.directory.path().join("restored"));
    let restore = ["restore", text(&location), "--data-dir", text(&target)];
    let complains = |command: &[&str], status| {
        let output = zkd(command);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(status), "{command:?}: {said}");
        assert_eq!(said.matches(&format!("{} has no manifest.json", damaged.name())).count(), 1, "{command:?}: {said}");
        said
    };

    complains(&["backup", "list", text(&location)], 0);
    complains(&["backup", "verify", text(&location)], 1);
    site.verify(older);
    let said = complains(&restore, 1);
    assert!(said.contains(&format!("give {} as the source", text(&site.folder(older)))), "{said}");
    let refused = zkd(&["restore", text(&site.folder(damaged)), "--data-dir", text(&target)]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("gunzip"), "{refused:?}");

    // Although no snapshot is due, a new backup begins, so that a restore works again.
    let last = site.write();
    complains(&["backup", text(&location), "--server", &site.admin, "--snapshot-every", "24h", "--keep", "1"], 0);
    assert!(files_in(&site.folder(damaged)) == before);
    let [newest] = &site.backups()[..] else { panic!("one backup") };
    assert_eq!(newest.last_zxid().0, last);
    complains(&restore, 0);
}
