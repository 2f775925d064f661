//! The commands that `zkd recover` prints for the other members.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use zkd_core::wire::ids::Sid;

use crate::support::{
    ADMIN_SERVER, Client, Ensemble, Server, admin_address, binary, command, eventually, succeed, zkd,
};

fn recover(server: &Server, options: &[&str]) -> Output {
    zkd(&[&["recover", "--config", server.config_file().to_str().expect("UTF-8")], options].concat())
}

fn receive(server: &Server, archive: &[u8], options: &[&str]) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, archive).expect("written");
    let mut receiver = command(&[&["recover", "--receive"], options].concat());
    receiver.arg("--config").arg(server.config_file()).stdin(file.reopen().expect("opens"));
    let output = receiver.output().expect("runs");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

fn lose_disk(server: &Server) {
    fs::remove_dir_all(server.data_dir().join("version-2")).expect("removed");
    fs::remove_file(server.data_dir().join("myid")).expect("removed");
}

fn assert_all_have(ensemble: &mut Ensemble, value: &str) {
    let all = [3, 2, 1].map(Sid);
    all.into_iter().for_each(|sid| ensemble[sid].launch());
    for sid in all {
        ensemble[sid].wait_until_serving();
        assert_eq!(ensemble[sid].connect().get("/value").expect("there").0, value, "server {}", sid.0);
    }
}

/// A folder with stand-ins for the programs in the printed commands. Its `ssh` gives the command the other host's zoo.cfg.
fn stand_ins() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a directory");
    let ssh = r#"echo "ssh $1"; exec sh -c "$(echo "$2" | sed "s|$HERE|$THERE|g")""#;
    for (name, script) in [("sudo", r#"exec "$@""#), ("systemctl", r#"echo "$*""#), ("ssh", ssh)] {
        // Another process writes the file. If this one did, a child of another test could inherit it while it is open for
        // writing, and Linux refuses to run such a file.
        let mut writer = Command::new("sh");
        writer.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$1" > "$2" && chmod 755 "$2""#, "sh", script]);
        assert!(writer.arg(folder.path().join(name)).status().expect("runs").success());
    }
    std::os::unix::fs::symlink(Path::new(binary()), folder.path().join("zkd")).expect("linked");
    folder
}

#[test]
fn one_printed_command_prepares_each_new_disk() {
    let mut ensemble = Ensemble::start(3, "");
    let [survivor, lost @ ..] = [1, 2, 3].map(Sid);
    ensemble[survivor].connect().create("/value", "kept").expect("created");
    [1, 2, 3].into_iter().for_each(|id| assert!(ensemble[Sid(id)].stop().success()));
    lost.iter().for_each(|sid| lose_disk(&ensemble[*sid]));
    let early = recover(&ensemble[survivor], &["--send"]);
    assert!(String::from_utf8_lossy(&early.stderr).contains("has no recovered database"), "{early:?}");

    let config = ensemble[survivor].config_file();
    let printed = succeed(&["recover", "--config", config.to_str().expect("UTF-8"), "--yes"]);
    let commands: Vec<_> = printed.lines().filter(|line| line.contains("--send")).collect();
    assert_eq!(commands.len(), lost.len(), "{printed}");
    let programs = stand_ins();
    let run = |line: &str, there: &Server| {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).env("PATH", format!("{}:/usr/bin:/bin", programs.path().display()));
        shell.env("HERE", &config).env("THERE", there.config_file()).output().expect("runs")
    };
    for (line, sid) in commands.iter().zip(lost) {
        let output = run(line, &ensemble[sid]);
        let said = String::from_utf8_lossy(&output.stdout);
        let beginning = format!("ssh {}\nstop zkd\nmember {} has", ensemble[sid].client_address().ip(), sid.0);
        assert!(said.starts_with(&beginning) && said.ends_with("start zkd\n"), "{output:?}");
    }
    let archive = recover(&ensemble[survivor], &["--send"]).stdout;
    assert_all_have(&mut ensemble, "kept");

    // The same commands, run again by mistake, take nothing from the ensemble.
    ensemble[lost[0]].connect().set("/value", "later").expect("written");
    let again = run(commands[0], &ensemble[lost[0]]);
    assert!(!again.status.success() && !String::from_utf8_lossy(&again.stdout).contains("stop zkd"), "{again:?}");
    assert!(String::from_utf8_lossy(&again.stderr).contains("is in use by another server process"), "{again:?}");
    let late = recover(&ensemble[survivor], &["--send"]);
    assert!(String::from_utf8_lossy(&late.stderr).contains("has already elected a leader"), "{late:?}");
    assert!(ensemble[lost[0]].stop().success());
    assert!(receive(&ensemble[lost[0]], &late.stdout, &["2"]).unwrap_err().contains("not the complete output"));
    assert!(receive(&ensemble[lost[0]], &archive, &["2"]).unwrap_err().contains("has transactions up to"));
}

#[test]
fn a_member_takes_no_damaged_or_older_database_and_no_other_id() {
    let mut ensemble = Ensemble::start(3, "");
    let [behind, ahead, lost] = [1, 2, 3].map(Sid);
    ensemble[behind].connect().create("/value", "old").expect("created");
    assert!(ensemble[behind].stop().success());
    ensemble[ahead].wait_until_serving();
    ensemble[ahead].connect().set("/value", "new").expect("written");
    [lost, ahead].into_iter().for_each(|sid| ensemble[sid].kill());
    lose_disk(&ensemble[lost]);

    assert!(recover(&ensemble[behind], &["--yes"]).status.success());
    let older = recover(&ensemble[behind], &["--send"]).stdout;
    assert!(receive(&ensemble[ahead], &older, &["2"]).unwrap_err().contains("has transactions up to"));
    assert!(recover(&ensemble[ahead], &["--yes"]).status.success());
    assert!(receive(&ensemble[ahead], &older, &["2"]).unwrap_err().contains("has transactions up to"));

    let newer = recover(&ensemble[ahead], &["--send"]).stdout;
    assert!(receive(&ensemble[behind], &newer, &["3"]).unwrap_err().contains("belongs to member 1"));
    let last_byte = newer.iter().rposition(|byte| *byte != 0).expect("content");
    for length in (0..last_byte).step_by(512).chain([last_byte]) {
        assert!(receive(&ensemble[lost], &newer[..length], &["3"]).unwrap_err().contains("nothing was changed"));
        assert!(!ensemble[lost].data_dir().join("myid").exists(), "after {length} bytes");
    }
    assert_eq!(receive(&ensemble[lost], &newer, &["3"]), Ok(()));
    assert_eq!(receive(&ensemble[lost], &older, &["3", "--yes"]), Ok(()));
    assert_eq!(receive(&ensemble[lost], &newer, &["3"]), Ok(()));
    assert_eq!(receive(&ensemble[behind], &newer, &["1"]), Ok(()));
    assert_all_have(&mut ensemble, "new");
}

/// Server 1 has stopped before the last write, which the others have. All are stopped.
fn with_one_behind(before_the_end: impl FnOnce(&Server)) -> Ensemble {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    ensemble[Sid(1)].connect().create("/value", "old").expect("created");
    assert!(ensemble[Sid(1)].stop().success());
    ensemble[Sid(2)].wait_until_serving();
    ensemble[Sid(2)].connect().set("/value", "new").expect("written");
    before_the_end(&ensemble[Sid(2)]);
    [3, 2].into_iter().for_each(|id| ensemble[Sid(id)].kill());
    ensemble
}

fn hand_out(ensemble: &Ensemble, from: i64, to: &[i64], options: &[&str]) {
    let archive = recover(&ensemble[Sid(from)], &["--send"]).stdout;
    for id in to {
        assert_eq!(receive(&ensemble[Sid(*id)], &archive, &[&[&*id.to_string()], options].concat()), Ok(()));
    }
}

#[test]
fn a_recovery_does_not_make_a_survivor_newer_than_a_backup_or_another_survivor() {
    let folder = tempfile::tempdir().expect("a directory");
    let backups = folder.path().to_str().expect("UTF-8");
    let back_up = |server: &Server| drop(succeed(&["backup", backups, "--server", &admin_address(server).to_string()]));
    let mut ensemble = with_one_behind(back_up);
    for _ in 0..2 {
        assert!(recover(&ensemble[Sid(1)], &["--yes"]).status.success());
    }
    let ahead = ensemble[Sid(2)].data_dir();
    let both = recover(&ensemble[Sid(1)], &["--data-dir", ahead.to_str().expect("UTF-8"), "--dry-run"]);
    let newest = format!("the newest database is that of {}\n", ahead.display());
    assert!(String::from_utf8_lossy(&both.stdout).contains(&newest), "{both:?}");

    let again = recover(&ensemble[Sid(1)], &["--backup", backups, "--yes"]);
    assert!(again.status.success(), "{again:?}");
    [2, 3].into_iter().for_each(|id| lose_disk(&ensemble[Sid(id)]));
    hand_out(&ensemble, 1, &[2, 3], &[]);
    assert_all_have(&mut ensemble, "new");
}

#[test]
fn a_survivor_that_has_served_since_its_recovery_hides_no_newer_data() {
    let folder = tempfile::tempdir().expect("a directory");
    let backups = folder.path().to_str().expect("UTF-8");
    let back_up = |server: &Server| drop(succeed(&["backup", backups, "--server", &admin_address(server).to_string()]));
    let mut ensemble = with_one_behind(back_up);
    let dry_run = |server: &Server, option: &str, place: &str| {
        let output = recover(server, &[option, place, "--dry-run"]);
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        (output.status.success(), said.contains("and has served since"))
    };
    let serve_from = |ensemble: &mut Ensemble, id| {
        assert!(recover(&ensemble[Sid(id)], &["--yes"]).status.success());
        lose_disk(&ensemble[Sid(3)]);
        hand_out(ensemble, id, &[3], &[]);
        [id, 3].into_iter().for_each(|id| ensemble[Sid(id)].launch());
        ensemble[Sid(id)].wait_until_serving();
        ensemble[Sid(id)].connect().create("/since", "").expect("created");
        [id, 3].into_iter().for_each(|id| assert!(ensemble[Sid(id)].stop().success()));
    };
    serve_from(&mut ensemble, 1);
    let ahead = ensemble[Sid(2)].data_dir();
    assert_eq!(dry_run(&ensemble[Sid(1)], "--backup", backups), (false, true));
    assert_eq!(dry_run(&ensemble[Sid(1)], "--data-dir", ahead.to_str().expect("UTF-8")), (true, true));

    // A recovery that has left out nothing is not in conflict with an earlier backup.
    serve_from(&mut ensemble, 2);
    assert_eq!(dry_run(&ensemble[Sid(2)], "--backup", backups), (true, false));
}

#[test]
fn an_abandoned_recovery_does_not_replace_a_newer_one() {
    let mut ensemble = with_one_behind(|_| ());
    lose_disk(&ensemble[Sid(3)]);
    let first = [1, 3].map(Sid);
    assert!(recover(&ensemble[Sid(1)], &["--yes"]).status.success());
    hand_out(&ensemble, 1, &[3], &[]);
    first.into_iter().for_each(|sid| ensemble[sid].launch());
    first.into_iter().for_each(|sid| ensemble[sid].wait_until_serving());

    assert!(recover(&ensemble[Sid(2)], &["--yes"]).status.success());
    let newer = recover(&ensemble[Sid(2)], &["--send"]).stdout;
    ensemble[Sid(2)].launch();
    eventually("server 2 refuses the leader", || ensemble[Sid(2)].log().contains("diverged histories").then_some(()));
    [1, 2, 3].into_iter().for_each(|id| ensemble[Sid(id)].kill());

    assert!(receive(&ensemble[Sid(1)], &newer, &["1"]).unwrap_err().contains("has served since a recovery"));
    hand_out(&ensemble, 2, &[1, 3], &["--yes"]);
    assert_all_have(&mut ensemble, "new");
}

#[test]
fn the_data_of_another_ensemble_are_replaced_only_on_request() {
    let (mut ensemble, mut other) = (with_one_behind(|_| ()), Ensemble::start(3, ""));
    [1, 2, 3].into_iter().for_each(|id| other[Sid(id)].kill());
    assert!(recover(&ensemble[Sid(2)], &["--yes"]).status.success());
    let archive = recover(&ensemble[Sid(2)], &["--send"]).stdout;
    assert!(receive(&other[Sid(1)], &archive, &["1"]).unwrap_err().contains("has the data of another ensemble"));
    assert_eq!(receive(&other[Sid(1)], &archive, &["1", "--yes"]), Ok(()));
    hand_out(&ensemble, 2, &[1, 3], &[]);
    assert_all_have(&mut ensemble, "new");
}

#[test]
fn the_member_whose_copy_is_the_newest_gets_a_command_too() {
    let mut ensemble = Ensemble::start(3, "");
    assert!(ensemble[Sid(1)].stop().success());
    eventually("a write", || Client::connect(ensemble[Sid(2)].client_address()).ok()?.set("/", "newer").ok());
    [2, 3].into_iter().for_each(|id| assert!(ensemble[Sid(id)].stop().success()));
    let copy = ensemble[Sid(2)].data_dir().display().to_string();
    let printed = String::from_utf8(recover(&ensemble[Sid(1)], &["--data-dir", &copy, "--yes"]).stdout).expect("text");
    assert!(printed.contains(&format!("the newest database is that of {copy}")), "{printed}");
    let has_command = |id| printed.contains(&format!("{} --receive {id}", ensemble[Sid(1)].config_file().display()));
    assert_eq!([1, 2, 3].map(has_command), [false, true, true], "{printed}");
}

#[test]
fn a_start_waits_for_a_predecessor_that_is_still_exiting() {
    let mut server = Server::standalone("");
    server.kill();
    let predecessor = fs::File::open(server.data_dir().join("version-2")).expect("opens");
    predecessor.lock().expect("locks");
    server.launch();
    eventually("the server waits", || server.log().contains("waiting for another process").then_some(()));
    drop(predecessor);
    server.wait_until_serving();
}
