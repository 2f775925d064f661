//! What `zkd backup` must not report as a success, and the similar situations in which it must go on.
#![expect(deprecated, reason = "age-keygen makes classic keys by default")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use jiff::{SignedDuration, Timestamp};
use tempfile::TempDir;
use zkd_core::wire::ids::Sid;

use crate::backup::{Continuous, files_in, list, now, text, with_admin};
use crate::backup_history::{edit_manifest, name, refused};
use crate::members::{expect, launch_as_told};
use crate::support::{ADMIN_SERVER, Ensemble, Server, admin_address, binary, eventually, succeed};

const YEAR: SignedDuration = SignedDuration::from_hours(365 * 24);

/// A server, and a location with one backup of it.
struct Site {
    server: Server,
    admin: String,
    directory: TempDir,
    location: PathBuf,
}

impl Site {
    fn new() -> Self {
        let (server, admin) = with_admin();
        let directory = tempfile::tempdir().expect("a directory");
        let location = directory.path().join("backups");
        let site = Self { server, admin, directory, location };
        site.create("/first");
        succeed(&site.command(&[]));
        site
    }

    fn create(&self, path: &str) {
        self.server.connect().create(path, "").expect("created");
    }

    fn command<'a>(&'a self, options: &[&'a str]) -> Vec<&'a str> {
        [&["backup", text(&self.location), "--server", &self.admin], options].concat()
    }

    /// The newest first.
    fn folders(&self) -> Vec<PathBuf> {
        list(text(&self.location)).iter().map(|backup| self.location.join(name(backup))).collect()
    }

    #[track_caller]
    fn assert_restores(&self, path: &str) {
        succeed(&["export", text(&self.location), path]);
    }
}

/// Flips a bit in the stored snapshot.
fn corrupt(folder: &Path) {
    let is_snapshot = |(path, _): &(PathBuf, Vec<u8>)| path.to_string_lossy().contains("/snapshot.");
    let (path, mut bytes) = files_in(folder).into_iter().find(is_snapshot).expect("a snapshot");
    bytes[40] ^= 1;
    fs::write(path, bytes).expect("written");
}

/// A server at another address, with the files of a stopped one.
pub(crate) fn start_copy_of(original: &Server) -> (Server, String) {
    let (mut copy, admin) = with_admin();
    copy.stop();
    let [from, to] = [original, &copy].map(|server| server.data_dir().join("version-2"));
    fs::remove_dir_all(&to).and_then(|()| fs::create_dir(&to)).expect("emptied");
    for (path, bytes) in files_in(&from) {
        fs::write(to.join(path.file_name().expect("a name")), bytes).expect("copied");
    }
    copy.start();
    (copy, admin)
}

#[test]
fn a_corrupt_backup_is_replaced_by_the_next_run_of_either_kind() {
    let site = Site::new();
    corrupt(&site.folders()[0]);
    site.create("/second");
    succeed(&site.command(&["--snapshot-every", "24h"]));
    site.assert_restores("/second");

    corrupt(&site.folders()[0]);
    let _running = Continuous::with_options(&site.admin, &site.location, &[]);
    eventually("a new backup begins", || (site.folders().len() == 3).then_some(()));
    site.assert_restores("/second");
}

#[test]
fn a_corrupt_backup_does_not_count_for_retention() {
    let site = Site::new();
    site.create("/second");
    succeed(&site.command(&[]));
    let before = site.folders();
    site.create("/third");
    corrupt(&before[0]);
    succeed(&site.command(&["--keep", "2"]));
    assert_eq!(site.folders()[1..], before);
}

#[test]
fn an_empty_mount_point_is_refused_unless_the_operator_begins_anew() {
    let mut site = Site::new();
    site.server.kill();
    site.server.start();
    fs::rename(&site.location, site.directory.path().join("volume")).expect("moved");
    fs::create_dir(&site.location).expect("created");
    for options in [&[][..], &["--continuous"]] {
        assert!(refused(&site.command(options)).contains("If its volume is not mounted"));
        assert!(files_in(&site.location).is_empty());
    }
    succeed(&site.command(&["--new-ensemble"]));
    site.assert_restores("/first");
}

#[test]
fn a_location_below_an_empty_mount_point_is_refused_and_a_deleted_one_is_not() {
    let mut site = Site::new();
    let mount_point = site.directory.path().join("mnt");
    site.location = mount_point.join("zk");
    succeed(&site.command(&[]));
    fs::remove_dir_all(&site.location).expect("removed");
    succeed(&site.command(&[]));

    fs::rename(&mount_point, site.directory.path().join("volume")).expect("moved");
    fs::create_dir(&mount_point).expect("created");
    assert!(refused(&site.command(&[])).contains("If its volume is not mounted"));
}

#[test]
fn a_deleted_location_does_not_end_encryption() {
    let site = Site::new();
    let key = age::x25519::Identity::generate().to_public().to_string();
    site.create("/second");
    succeed(&site.command(&["--recipient", &key]));
    fs::remove_dir_all(&site.location).expect("removed");
    for options in [&[][..], &["--new-ensemble"]] {
        assert!(refused(&site.command(options)).contains("--no-encryption"));
    }
    succeed(&site.command(&["--new-ensemble", "--no-encryption"]));
}

#[test]
fn a_stranger_begins_no_backup_beside_unreadable_ones_but_their_own_server_does() {
    let site = Site::new();
    fs::write(site.folders()[0].join("manifest.json"), "{").expect("written");
    let (_other, admin) = with_admin();
    assert!(refused(&["backup", text(&site.location), "--server", &admin]).contains("whose backups are there"));
    succeed(&site.command(&[]));
    site.assert_restores("/first");
}

#[test]
fn a_newer_backup_with_a_lower_zxid_is_not_passed_over_without_its_manifest() {
    let site = Site::new();
    site.create("/second");
    succeed(&site.command(&[]));
    let (_other, admin) = with_admin();
    succeed(&["backup", text(&site.location), "--server", &admin, "--new-ensemble"]);
    fs::remove_file(site.folders()[0].join("manifest.json")).expect("removed");
    assert!(refused(&["export", text(&site.location)]).contains("may be the newest"));
}

#[test]
fn a_copy_of_the_data_directory_is_refused_and_another_name_of_the_server_is_not() {
    let mut site = Site::new();
    site.server.stop();
    let (copy, admin) = start_copy_of(&site.server);
    let before = files_in(&site.location);
    copy.connect().delete("/first").expect("deleted");
    for options in [&["--keep", "1"][..], &["--snapshot-every", "24h"], &["--continuous"]] {
        let said = refused(&[&["backup", text(&site.location), "--server", &admin], options].concat());
        assert!(said.contains("nothing was changed"), "{said}");
    }
    assert!(files_in(&site.location) == before);

    site.server.start();
    site.create("/second");
    let client_port = site.server.client_address().to_string();
    succeed(&["backup", text(&site.location), "--server", &client_port, "--keep", "1"]);
    assert_eq!(site.folders().len(), 1);
}

#[test]
fn an_ensemble_whose_hosts_were_all_replaced_between_two_runs_goes_on_with_its_location() {
    let lines = format!("reconfigEnabled=true\nstandaloneEnabled=false\n{ADMIN_SERVER}");
    let mut old = Ensemble::start(1, &lines);
    let directory = tempfile::tempdir().expect("a directory");
    let back_up = |server: &Server| {
        succeed(&["backup", text(directory.path()), "--server", &admin_address(server).to_string(), "--keep", "1"]);
    };
    old[Sid(1)].connect().create("/first", "").expect("created");
    back_up(&old[Sid(1)]);

    let mut new = Server::new("");
    let (at, entry) = (old[Sid(1)].client_address().to_string(), new.member_line(Sid(2)));
    let said = expect(&at, &["add", &entry, "--wait", "0"], 1, "remains an observer");
    launch_as_told(&mut new, 2, &lines, &said);
    expect(&at, &["add", &entry, "--wait", "30"], 0, "");
    expect(&at, &["remove", "1", "--force"], 0, "was removed");
    old[Sid(1)].kill();
    eventually("the new host leads", || new.mode().filter(|mode| mode == "leader"));
    new.connect().create("/second", "").expect("created");
    back_up(&new);
    assert_eq!(list(text(directory.path())).len(), 1, "retention takes it for the same ensemble");
    succeed(&["export", text(directory.path()), "/second"]);
}

#[test]
fn a_suspect_tree_is_stored_apart_and_removes_nothing() {
    let mut site = Site::new();
    site.server.stop();
    // As a start leaves it that has found a mismatch with the digests of an Apache server.
    let record = site.server.data_dir().join("version-2/digestMismatch");
    fs::write(&record, "since=0x2\n").expect("written");
    site.server.start();
    site.create("/doubted");
    let sound = site.folders().remove(0);
    let before = files_in(&sound);
    for options in [&["--snapshot-every", "24h"][..], &["--keep", "1"]] {
        assert!(refused(&site.command(options)).contains("marked as suspect"));
    }
    assert!(files_in(&sound) == before);
    assert!(refused(&["backup", "verify", text(&site.location)]).contains("suspect"));
    assert!(refused(&["export", text(&site.location)]).contains(text(&sound)));
    // A script that picks the newest folder has not accepted anything.
    let suspect = site.folders().remove(0);
    let export = ["export", text(&suspect), "/doubted"];
    let refusal = refused(&export);
    let loss = refusal.rsplit_once("ZKD_ACCEPT_LOSS=").expect("the step").1.trim();
    for (name, is_accepted) in [("loss-00000000", false), (loss, true)] {
        let output = Command::new(binary()).args(export).env("ZKD_ACCEPT_LOSS", name).output().expect("it runs");
        assert_eq!(output.status.success(), is_accepted, "{name}");
    }
    let target = site.directory.path().join("restored");
    let restore = ["restore", text(&suspect), "--data-dir", text(&target), "--dry-run"];
    let plan = Command::new(binary()).args(restore).env("ZKD_ACCEPT_LOSS", loss).output().expect("it runs");
    assert!(
        String::from_utf8_lossy(&plan.stdout).contains(&format!("ZKD_ACCEPT_LOSS={loss} zkd restore ")),
        "{plan:?}"
    );

    site.server.stop();
    fs::remove_file(&record).expect("removed");
    site.server.start();
    site.create("/cleared");
    succeed(&site.command(&["--snapshot-every", "24h", "--keep", "1"]));
    assert_eq!(site.folders().len(), 1);
    site.assert_restores("/cleared");
}

#[test]
fn a_run_with_a_clock_that_was_ahead_puts_off_no_snapshot_and_covers_no_later_time() {
    let site = Site::new();
    edit_manifest(&site.folders()[0], |manifest| {
        for field in ["created", "complete_until"] {
            manifest[field] = (Timestamp::now() + YEAR).to_string().into();
        }
    });
    assert!(refused(&["backup", "verify", text(&site.location), "--max-age", "1h"]).contains("check the clocks"));
    site.create("/second");
    assert!(succeed(&site.command(&["--snapshot-every", "24h"])).contains("znodes"));
    site.assert_restores("/second");
    assert!(!succeed(&site.command(&["--snapshot-every", "24h"])).contains("znodes"), "the new one has the right age");

    site.create("/not-copied");
    let later = now().to_string();
    assert!(refused(&["export", text(&site.location), "--time", &later]).contains("after the end of the backups"));
}
