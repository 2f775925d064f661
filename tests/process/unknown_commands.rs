//! A word that is no command: zkd names the one that was meant, and still takes Apache's arguments for a server.

use std::fs;
use std::path::Path;

use crate::support::command;

/// The error message of a command line that is refused.
#[track_caller]
fn refusal(directory: &Path, line: &str) -> String {
    let output = command(&line.split(' ').collect::<Vec<_>>()).current_dir(directory).output().expect("zkd runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(2) && output.stdout.is_empty(), "{line}: {}: {said}", output.status);
    said
}

#[test]
fn the_command_that_was_meant_is_named_and_not_run() {
    let directory = tempfile::tempdir().expect("a directory");
    fs::create_dir(directory.path().join("conf")).expect("a new directory");
    for (line, meant) in [
        ("set /a b", "`zkd cli set /a b`"),
        ("create -e -s /a b c", "`zkd cli create -e -s /a b c`"),
        ("-server zk1:2181 ls /", "`zkd cli -server`"),
        ("version", "`zkd --version`"),
        ("start", "`zkd server start`"),
        ("--config conf restart", "`zkd server restart`"),
        ("--config zoo.cfg status", "`zkd status`"),
        ("--server zk1 status", "`zkd status`"),
        ("ruok", "`zkd probe live`"),
        ("conf", "`echo conf | nc localhost 2181`"),
        ("membr list --json", "`zkd member`"),
        ("frobnicate /a", "`zkd --help`"),
    ] {
        let said = refusal(directory.path(), line);
        assert!(said.contains(meant) && said.lines().count() == 1, "{line}: {said}");
    }
    assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 1, "nothing was created");
}

#[test]
fn files_and_ports_still_reach_the_server() {
    let directory = tempfile::tempdir().expect("a directory");
    // The invalid setting shows that the server has read the file.
    for name in ["start", "create", "version", "ruok", "staus"] {
        fs::write(directory.path().join(name), "dataDir=data\ntickTime=soon\n").expect("written");
        for line in [name.to_owned(), format!("{name} --log-level warn"), format!("--log-level warn {name}")] {
            let said = refusal(directory.path(), &line);
            assert!(said.contains("tickTime=soon"), "{line}: {said}");
        }
    }
    assert!(refusal(directory.path(), "create /a").contains("`zkd cli create /a`"), "a file takes no second argument");
    assert!(refusal(directory.path(), "./create start").contains("no further argument"));
    fs::write(directory.path().join("2181"), "").expect("written");
    assert!(refusal(directory.path(), "2181 start soon").contains("tickTime=soon"));
    assert!(refusal(directory.path(), "zoo.cfg").contains("read zoo.cfg: No such file"));
}
