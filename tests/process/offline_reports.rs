//! `zkd log`, `zkd snapshot` and Apache's offline tools, on the files of a server.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Output;

use zkd_core::wire::proto::OPEN_ACL;

use crate::support::{Client, EPHEMERAL, Server, command};

/// The generated secret would take the first zxid.
const WITHOUT_SECRET: &str = "sessionSecret=none\n";

fn zkd(arguments: &[&str], dir: &Path) -> Output {
    command(arguments).arg(dir).env("TZ", "UTC").output().expect("zkd runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The lines that a successful command prints, without the spaces that align them.
fn lines(arguments: &[&str], dir: &Path) -> Vec<String> {
    let output = zkd(arguments, dir);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    text(&output.stdout).lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// Writes some znodes, and returns the client whose session has an ephemeral.
fn write(server: &Server) -> Client {
    let mut client = server.connect();
    client.create("/a", "first\u{1b}[31m").expect("created");
    client.create("/a/b", "").expect("created");
    client.create("/other", "1234567890").expect("created");
    client.set("/a/b", "changed").expect("changed");
    client.delete("/a/b").expect("deleted");
    client.create_with("/a/lock", "", EPHEMERAL, OPEN_ACL).expect("created");
    client
}

#[test]
fn the_log_of_a_running_server_tells_who_changed_a_path() {
    let server = Server::standalone(WITHOUT_SECRET);
    let dir = server.data_dir();
    let client = write(&server);
    let session = client.session.to_string();
    client.close().expect("closed");
    let shown = lines(&["log", "--path", "/a", "--data"], &dir);
    // Without date and time.
    let shown: Vec<_> = shown.iter().map(|line| line.splitn(3, ' ').last().expect("columns").to_owned()).collect();
    let expected = [
        "SESSION OPERATION PATH DETAILS".to_owned(),
        format!("0x2 {session} create /a persistent, 10 bytes: \"first\\u{{1b}}[31m\""),
        format!("0x3 {session} create /a/b persistent, 0 bytes: \"\""),
        format!("0x5 {session} setData /a/b version 1, 7 bytes: \"changed\""),
        format!("0x6 {session} delete /a/b"),
        format!("0x7 {session} create /a/lock ephemeral, 0 bytes: \"\""),
        format!("0x8 {session} delete /a/lock ephemeral of a session that has ended"),
    ];
    assert_eq!(shown, expected);

    let found = zkd(&["log", "--json", "--since", "0x5", "--until", "0x6", "--session", &session], &dir);
    let found: Vec<serde_json::Value> =
        text(&found.stdout).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let found: Vec<_> = found.iter().map(|change| (change["zxid"].as_str(), change["operation"].as_str())).collect();
    assert_eq!(found, [(Some("0x5"), Some("setData")), (Some("0x6"), Some("delete"))]);
    assert_eq!(lines(&["log", "--limit", "2"], &dir).len(), 3);
    assert_eq!(lines(&["log", "--session", "1"], &dir).len(), 1);
    assert_eq!(server.connect().children("/a").expect("it still serves"), [""; 0]);
}

#[test]
fn damage_and_gaps_are_told_after_all_txns_before_them() {
    let mut server = Server::standalone(WITHOUT_SECRET);
    drop(write(&server));
    server.kill();
    let log = server.data_dir().join("version-2/log.1");
    let whole = fs::read(&log).expect("a log");
    // The second record begins after the header and the first one.
    let second = 16 + 13 + i32::from_be_bytes(whole[24..28].try_into().expect("a length")) as usize;
    let third = second + 13 + i32::from_be_bytes(whole[second + 8..second + 12].try_into().expect("a length")) as usize;
    let mut damaged = whole.clone();
    damaged[second] ^= 1;
    fs::write(&log, damaged).expect("written");
    let output = zkd(&["log"], &server.data_dir());
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).lines().count() == 2 && text(&output.stdout).contains("createSession"), "{output:?}");
    assert!(text(&output.stderr).contains(&format!("log.1:{second}")), "{output:?}");

    fs::write(&log, [&whole[..second], &whole[third..]].concat()).expect("written");
    let shown = lines(&["log"], &server.data_dir());
    assert!(shown[2].contains("between 0x1 and 0x3 are missing"), "{shown:?}");
    assert_eq!(shown.len(), 8);
}

#[test]
fn sizes_are_shown_at_any_moment_and_a_renamed_snapshot_is_named() {
    let mut server = Server::standalone(WITHOUT_SECRET);
    let client = write(&server);
    let dir = server.data_dir();
    let shown = lines(&["snapshot", "--path", "/a", "--json"], &dir);
    let shown: serde_json::Value = serde_json::from_str(&shown.concat()).expect("JSON");
    assert_eq!([&shown["znodes"], &shown["bytes"], &shown["ephemerals"], &shown["sessions"]], [2, 10, 1, 1]);
    assert_eq!((shown["zxid"].as_str(), shown["replayed_txns"].as_u64()), (Some("0x7"), Some(7)));
    let earlier = lines(&["snapshot", "--before-delete", "/a/b"], &dir);
    assert!(earlier[0].starts_with("Last txn: 0x5 of "), "{earlier:?}");
    assert!(earlier.contains(&"17 2 1 0 /a".to_owned()), "{earlier:?}");
    client.close().expect("closed");

    // The server writes no snapshot when it stops, so the only one is that of the empty database.
    server.stop();
    fs::copy(dir.join("version-2/snapshot.0"), dir.join("version-2/before-upgrade")).expect("copied");
    let output = zkd(&["snapshot"], &dir);
    assert!(output.status.success(), "{output:?}");
    let warning = "dataDir/version-2/before-upgrade is a snapshot, but servers ignore it because of its name";
    assert!(text(&output.stderr).contains(warning), "{output:?}");
    server.start();
    assert!(server.log().contains(warning));
}

#[test]
fn what_is_no_database_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    for command in ["log", "snapshot"] {
        let output = zkd(&[command], dir.path());
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).contains(&dir.path().display().to_string()), "{output:?}");
        assert_eq!(zkd(&[command, "--path", "a"], dir.path()).status.code(), Some(2));
        let file = dir.path().join("log.1");
        fs::write(&file, "ZKLG and more").expect("written");
        let output = zkd(&[command], &file);
        assert!(text(&output.stderr).contains("log.1 is a single snapshot or log file"), "{output:?}");
    }
}

#[test]
fn the_names_of_apaches_tools_are_known() {
    let server = Server::standalone(WITHOUT_SECRET);
    drop(write(&server));
    let run = |name: &str, arguments: &[&str]| {
        let mut command = command(arguments);
        command.arg0(format!("/opt/zk/bin/{name}")).env("TZ", "UTC");
        let output = command.current_dir(server.data_dir().join("version-2")).output().expect("the tool runs");
        assert!(output.status.success(), "{name}: {output:?}");
        text(&output.stdout)
    };
    let log = run("zkTxnLogToolkit.sh", &["log.1"]);
    assert!(log.starts_with("ZooKeeper Transactional Log File with dbid 0 txnlog format version 2\n"), "{log}");
    assert!(log.ends_with("EOF reached after 7 txns.\n"), "{log}");
    assert!(
        run("zkSnapShotToolkit.sh", &["snapshot.0"]).starts_with("ZNode Details (count=5):\n----\n/\n  cZxid = 0x0000")
    );
    let arguments = ["-l", "snapshot.0", "-r", "snapshot.0", "-b", "1", "-n", "1"];
    assert!(run("zkSnapshotComparer.sh", &arguments).ends_with("Analysis for depth 2\nAll layers compared.\n"));
    let summary = run("zkSnapshotRecursiveSummaryToolkit.sh", &["snapshot.0", "/", "0"]);
    assert!(summary.starts_with(" /\n   children: 3\n   data: 0\n-- /zookeeper\n"), "{summary}");
}
