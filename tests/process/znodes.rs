//! `zkd get`, `put`, `ls` and `rm`, and the walk and the deletion of subtrees that they share with the shell.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use zkd_client::tree::{delete_all, list_tree};
use zkd_client::{Client, CreateMode, Options};
use zkd_core::wire::proto::ErrorCode;

use crate::support::site::said;
use crate::support::{Server, command};

fn on(server: &Server, line: &str) -> Command {
    let mut zkd = command(&line.split(' ').collect::<Vec<_>>());
    zkd.env("ZKD_SERVER", server.client_address().to_string());
    zkd
}

fn run(server: &Server, line: &str) -> Output {
    on(server, line).output().expect("zkd runs")
}

#[track_caller]
fn printed(server: &Server, line: &str) -> Vec<u8> {
    let output = run(server, line);
    assert!(output.status.success(), "{line}: {}", said(&output));
    output.stdout
}

#[track_caller]
fn text(server: &Server, line: &str) -> String {
    String::from_utf8(printed(server, line)).expect("text")
}

#[track_caller]
fn object(server: &Server, line: &str) -> Value {
    serde_json::from_slice(&printed(server, &format!("{line} --json"))).expect("JSON")
}

#[track_caller]
fn refuse(server: &Server, line: &str, reason: &str) {
    let output = run(server, line);
    assert!(output.status.code() == Some(1) && said(&output).contains(reason), "{line}: {}", said(&output));
}

fn client(server: &Server) -> Client {
    Client::start(Options::new(server.client_address().to_string().parse().expect("valid")), drop).expect("a thread")
}

fn create_all(client: &Client, paths: &[String], mode: impl Fn(&str) -> CreateMode) {
    let sent: Vec<_> = paths.iter().map(|path| client.create(path, None, mode(path))).collect();
    sent.into_iter().for_each(|created| drop(created.wait().expect("created")));
}

#[test]
fn any_bytes_come_back_as_they_were_put() {
    let server = Server::standalone("");
    let binary: Vec<_> = (0..=255).chain(*b"\n").collect();
    let mut put = on(&server, "put /blob").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("zkd runs");
    put.stdin.take().expect("a pipe").write_all(&binary).expect("written");
    assert!(put.wait().expect("a child").success());
    assert_eq!(printed(&server, "get /blob"), binary);
    assert_eq!(printed(&server, "cli -quiet get /blob"), [&binary[..], b"\n"].concat());

    let latin1 = OsStr::from_bytes(b"Gr\xfc\xdfe");
    assert!(on(&server, "put /blob").arg(latin1).output().expect("zkd runs").status.success());
    assert_eq!(printed(&server, "get /blob"), latin1.as_bytes());
    assert_eq!(object(&server, "get /blob")["data_base64"], "R3L832U=");
    for (value, stored) in [("", ""), ("-5", "-5"), ("-- --json", "--json"), ("größe", "größe")] {
        printed(&server, &format!("put /text {value}"));
        assert_eq!(
            (text(&server, "get /text"), &object(&server, "get /text/")["data"]),
            (stored.to_owned(), &json!(stored))
        );
    }
    assert_eq!(run(&server, "put /text --dry-rum").status.code(), Some(2));
    refuse(&server, "get /none", "/none does not exist");
}

#[test]
fn a_write_happens_only_with_its_parent_and_its_version() {
    let server = Server::standalone("");
    refuse(&server, "put /a/b/counter 0", "--parents");
    refuse(&server, "put /a/b/counter 0 --parents --if-version 0", "does not exist");
    assert_eq!(text(&server, "ls"), "zookeeper\n");
    assert_eq!(object(&server, "put /a/b/counter 0 --parents")["created"], true);
    assert_eq!(object(&server, "put /a/b/counter 1 --if-version 0")["version"], 1);
    // A second client has read the same version, and its increment must not be lost.
    refuse(&server, "put /a/b/counter 1 --if-version 0", "has version 1, not 0");
    refuse(&server, "put /a/b/counter 2 --if-version -1", "has version 1, not -1");
    printed(&server, "put /a/b/counter 1");
    assert_eq!(object(&server, "get /a/b/counter")["version"], 1);

    refuse(&server, "rm /a/b/counter --if-version 0", "has version 1, not 0");
    refuse(&server, "rm -r /a --if-version 3", "has version 0, not 3");
    refuse(&server, "rm /a", "has children");
    refuse(&server, "rm -r /", "the root cannot be deleted");
    refuse(&server, "rm -r /zookeeper", "belongs to the server");
    refuse(&server, "put /zookeeper/config x", "belongs to the server");
    for line in ["rm -r /a/", "put /a/ x"] {
        let output = run(&server, line);
        assert_eq!(output.status.code(), Some(2), "an empty variable in /a/$NAME must not mean /a");
    }
    assert_eq!(object(&server, "rm -r /a --dry-run")["deleted"], 3);
    assert_eq!(text(&server, "ls -R /a"), "/a/b\n/a/b/counter\n");
    assert_eq!(object(&server, "rm -r /a --if-version 0")["deleted"], 3);
    refuse(&server, "ls -R /a", "/a does not exist");
}

#[test]
fn a_value_that_the_server_would_refuse_fails_the_dry_run_and_creates_no_parents() {
    let server = Server::standalone("jute.maxbuffer=4096\n");
    for options in ["--parents --dry-run", "--parents"] {
        refuse(&server, &format!("put /a/b {} {options}", "x".repeat(5000)), "jute.maxbuffer");
    }
    assert_eq!(text(&server, "ls"), "zookeeper\n");
    assert_eq!(object(&server, &format!("put /a/b {} --parents", "x".repeat(4000)))["created"], true);
}

#[test]
fn acls_and_chroots_apply() {
    let server = Server::standalone("");
    for line in [
        "/app",
        "/app/open",
        "/app/drop x world:anyone:w",
        "/app/secret x digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=:cdrwa",
    ] {
        printed(&server, &format!("cli create {line}"));
    }
    printed(&server, "put /app/secret/key v --auth digest:bob:secret");
    refuse(&server, "get /app/secret", "--auth");
    assert_eq!(object(&server, "put /app/drop new")["changed"], true);
    printed(&server, "rm /app/drop");
    refuse(&server, "ls -R /app", "cannot list the children of /app/secret");
    printed(&server, "put /app/tail/last x --parents");
    let listed = run(&server, "ls -R /app").stdout;
    assert!(listed.ends_with(b"/app/tail/last\n"), "the list goes on after a refusal");
    printed(&server, "rm -r /app/tail");
    refuse(&server, "rm -r /app", "nothing was changed");
    assert_eq!(object(&server, "ls /app")["children"], json!(["open", "secret"]));

    let chroot = format!("--server {}/app --auth digest:bob:secret", server.client_address());
    assert_eq!(object(&server, &format!("ls -R {chroot}"))["descendants"], json!(["/open", "/secret", "/secret/key"]));
    printed(&server, &format!("rm -r /secret {chroot}"));
    assert_eq!(text(&server, "ls /app"), "open\n");
}

#[test]
fn a_walk_has_the_order_of_apaches_shell_in_wide_and_deep_trees() {
    let server = Server::standalone("");
    let client = client(&server);
    let mut expected = vec!["/t".to_owned()];
    expected.extend((0..150).map(|parent| format!("/t/{parent:03}")));
    for parent in 0..150 {
        let count = if parent == 7 { 2500 } else { parent % 4 };
        expected.extend((0..count).map(|child| format!("/t/{parent:03}/{child:04}")));
        if count > 0 {
            expected.extend((1..5).map(|depth| format!("/t/{parent:03}/0000{}", "/d".repeat(depth))));
        }
    }
    create_all(&client, &expected, |_| CreateMode::Persistent);
    assert_eq!(list_tree(&client, "/t").as_ref(), Ok(&expected));
    assert_eq!(text(&server, "cli -quiet ls -R /t").lines().collect::<Vec<_>>(), expected);
    printed(&server, "cli setAcl -R /t world:anyone:cdra");
    refuse(&server, &format!("put {} x", expected.last().expect("a path")), "ACLs do not allow");
    printed(&server, "cli deleteall /t");
    assert_eq!(text(&server, "ls"), "zookeeper\n");
}

#[test]
fn a_deletion_overcomes_missing_znodes_and_short_requests_but_not_a_new_child() {
    let server = Server::standalone("jute.maxbuffer=4096\n");
    let client = client(&server);
    let mut paths = vec!["/t".to_owned(), "/t/q".to_owned()];
    paths.extend((0..400).map(|number| format!("/t/q/{number}")));
    for batch in [7, 1000] {
        create_all(&client, &paths, |_| CreateMode::Persistent);
        for gone in ["/t/q/5", "/t/q/390"] {
            client.delete(gone, -1).wait().expect("deleted");
        }
        delete_all(&client, &paths, batch, || true).expect("deleted");
        assert!(list_tree(&client, "/t").is_err_and(|error| error.is(ErrorCode::NO_NODE)));
    }

    create_all(&client, &paths, |_| CreateMode::Persistent);
    let mut turns = 0..3;
    let stopped = delete_all(&client, &paths, 10, || turns.next().is_some()).expect_err("stopped");
    assert_eq!((stopped.deleted, stopped.cause), (30, None));
    client.create("/t/q/new", None, CreateMode::Persistent).wait().expect("created");
    let failed = delete_all(&client, &paths, 10, || true).expect_err("refused");
    assert!(failed.cause.is_some_and(|error| error.is(ErrorCode::NOT_EMPTY)));
    assert_eq!(list_tree(&client, "/t").expect("listed"), ["/t", "/t/q", "/t/q/new"]);
}

#[test]
fn the_completions_work_in_bash() {
    let script = r#"source <("$0" completion bash); COMP_WORDS=(zkd put --if); COMP_CWORD=2; _zkd zkd --if put; echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash").args(["-c", script, crate::support::binary()]).output().expect("bash runs");
    assert_eq!(said(&output), "--if-version\n");
}
