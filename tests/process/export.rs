//! `zkd export` and `zkd import` as a user runs them, with real servers.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use zkd_client::{Client, CreateMode, Options, Watch};
use zkd_core::wire::proto::{Acl, Perms};

use crate::support::{Server, command, eventually, succeed, zkd};

/// TTLs need this setting.
const EXTENDED: &str = "extendedTypesEnabled=true\n";

/// Runs a command that must fail with this code. Returns its message.
#[track_caller]
fn fail(code: i32, arguments: &[&str]) -> String {
    let output = zkd(arguments);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", text(&output.stderr));
    text(&output.stderr)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn address(server: &Server) -> String {
    server.client_address().to_string()
}

pub(crate) fn client(server: &Server) -> Client {
    let client = Client::start(Options::new(address(server).parse().expect("valid")), drop).expect("a thread");
    assert!(client.wait_until_connected());
    client
}

/// The lines of an export, without the first one, which names the source and the time.
pub(crate) fn znodes(export: &str) -> Vec<&str> {
    export.lines().skip(1).collect()
}

/// A file for an import.
pub(crate) struct ImportFile {
    directory: TempDir,
}

impl ImportFile {
    pub(crate) fn new(text: impl AsRef<[u8]>) -> Self {
        let file = Self { directory: tempfile::tempdir().expect("a directory") };
        fs::write(file.path(), text).expect("written");
        file
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("znodes.jsonl")
    }

    pub(crate) fn name(&self) -> String {
        self.path().display().to_string()
    }
}

/// Creates znodes of all kinds below `/app`.
fn fill(server: &Server) {
    let client = client(server);
    client.authenticate("digest", Some(b"bob:secret"));
    let acl =
        |scheme: &'static str, id: &'static str, perms| Acl { perms, scheme: Some(scheme.into()), id: Some(id.into()) };
    let create = |path: &str, data: Option<&[u8]>, mode| client.create(path, data, mode).wait().expect("created");
    create("/app", Some(b"the application"), CreateMode::Persistent);
    create("/app/null", None, CreateMode::Persistent);
    create("/app/empty", Some(b""), CreateMode::Persistent);
    create("/app/binary", Some(b"\x00\xff\x80"), CreateMode::Persistent);
    create("/app/\u{e9}\u{20ac}\u{4e2d} \"quoted\"", Some("\u{e9}\n".as_bytes()), CreateMode::Persistent);
    create("/app/jobs", Some(b""), CreateMode::Container);
    create("/app/jobs/1", Some(b"a"), CreateMode::PersistentWithTtl(3_600_000));
    create("/app/lock", Some(b"session"), CreateMode::Ephemeral);
    let strict = [acl("auth", "", Perms::ALL), acl("ip", "10.0.0.0/8", Perms::READ)];
    for path in ["/app/secret", "/app/secret/below", "/app/secret/below/leaf"] {
        client.create_with_acl(path, Some(b"hidden"), &strict, CreateMode::Persistent).wait().expect("created");
    }
    let read_only = [acl("world", "anyone", Perms::READ)];
    client.create_with_acl("/app/fixed", Some(b"1"), &read_only, CreateMode::Persistent).wait().expect("created");
    // Without `close`, the session and its ephemeral znode outlive this function.
}

#[test]
fn a_subtree_is_the_same_after_a_round_trip() {
    let (from, to) = (Server::standalone(EXTENDED), Server::standalone(EXTENDED));
    fill(&from);
    let data_dir = from.data_dir().display().to_string();
    let exported = succeed(&["export", &data_dir, "/app"]);
    assert!(exported.contains(r#"{"path":"/jobs/1","data":"a","ttl_ms":3600000}"#), "{exported}");
    assert!(!exported.contains("lock"), "an ephemeral znode: {exported}");

    // This import has no identity that the ACLs know.
    let file = ImportFile::new(&exported);
    succeed(&["import", &file.name(), "--server", &address(&to)]);
    let target_dir = to.data_dir().display().to_string();
    let imported = succeed(&["export", &target_dir, "/app"]);
    assert_eq!(znodes(&imported), znodes(&exported));

    // The same through servers.
    let auth = ["--auth", "digest:bob:secret"];
    let source = address(&from);
    let seen = succeed(&["export", &source, "/app", "--ephemerals", auth[0], auth[1]]);
    let visible: Vec<_> =
        znodes(&seen).into_iter().filter(|line| !line.contains("lock") && !line.contains("end_of")).collect();
    let expected: Vec<_> = znodes(&exported).into_iter().filter(|line| !line.contains("end_of")).collect();
    assert_eq!(visible, expected);
    let below_chroot = succeed(&["export", &format!("{source}/app/jobs")]);
    assert!(below_chroot.contains(r#"{"path":"/","data":"","container":true,"next_sequence":1}"#), "{below_chroot}");
    assert!(seen.contains(r#"{"path":"/lock","data":"session","ephemeral":true}"#), "{seen}");
    let copy = ImportFile::new(&seen);
    succeed(&["import", &copy.name(), "--server", &address(&to), "--to", "/copies/1", "--parents"]);
    let client = client(&to);
    let (data, stat) = client.get_data("/copies/1/lock", Watch::No).wait().expect("it exists");
    assert_eq!((data.as_deref(), stat.ephemeral_owner), (Some(&b"session"[..]), 0), "it is persistent now");
}

#[test]
fn what_a_client_may_not_read_is_not_exported_by_mistake() {
    let server = Server::standalone(EXTENDED);
    fill(&server);
    let source = address(&server);
    let message = fail(1, &["export", &source, "/app"]);
    assert!(message.contains("/app/secret") && message.contains("--auth"), "{message}");
    let exported = succeed(&["export", &source, "/app", "--skip-unreadable"]);
    assert!(exported.contains("/fixed") && !exported.contains("secret"), "{exported}");

    let partial = ImportFile::new(&exported);
    let message = fail(1, &["import", &partial.name(), "--server", &source, "--delete"]);
    assert!(message.contains("--skip-unreadable has left out"), "{message}");
    succeed(&["import", &partial.name(), "--server", &source, "--to", "/copy"]);
}

#[test]
fn conflicts_are_refused_skipped_or_replaced() {
    let server = Server::standalone("");
    let to = address(&server);
    let client = client(&server);
    for (path, data) in [("/app", "root"), ("/app/same", "1"), ("/app/other", "old"), ("/app/more", "x")] {
        client.create(path, Some(data.as_bytes()), CreateMode::Persistent).wait().expect("created");
    }
    // As an editor on Windows may save it.
    let file = ImportFile::new(
        "\u{feff}{\"path\":\"/\",\"data\":\"root\"}\r\n\r\n{\"data\":\"1\",\"path\":\"/same\"}\r\n{\"path\":\"/new\"}\r\n\
         {\"path\":\"/other\",\"data\":\"new\",\"acl\":\"world:anyone:cdrwa,ip:10.0.0.1:r\"}\r\n",
    );
    let import = |more: &[&str]| {
        let name = file.name();
        zkd(&[&["import", &name, "--server", &to, "--to", "/app"], more].concat())
    };
    let data =
        |path: &str| client.get_data(path, Watch::No).wait().ok().and_then(|(data, _)| data).map(|data| text(&data));

    let difference = import(&["--diff", "--delete"]);
    assert_eq!(difference.status.code(), Some(1));
    assert_eq!(
        text(&difference.stdout),
        "create       /app/new\n\
         change data  /app/other  \"old\" -> \"new\"\n\
         change ACL   /app/other  world:anyone:cdrwa -> ip:10.0.0.1:r,world:anyone:cdrwa\n\
         delete       /app/more\n"
    );
    let refused = import(&[]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused.stderr).contains("nothing was written, because 1 znodes differ"), "{refused:?}");
    assert!(client.exists("/app/new", Watch::No).wait().expect("an answer").is_none(), "nothing was written");

    assert!(import(&["--on-conflict", "skip"]).status.success());
    assert_eq!(data("/app/other").as_deref(), Some("old"));
    assert!(client.exists("/app/new", Watch::No).wait().expect("an answer").is_some());

    assert!(import(&["--on-conflict", "replace", "--delete"]).status.success());
    assert_eq!((data("/app/other").as_deref(), data("/app/more")), (Some("new"), None));
    let same = import(&["--diff", "--delete"]);
    assert_eq!((same.status.code(), text(&same.stdout)), (Some(0), String::new()));
}

#[test]
fn znodes_below_a_missing_parent_are_compared_in_the_order_of_the_file() {
    let server = Server::standalone("");
    let client = client(&server);
    for path in ["/app", "/app/old"] {
        client.create(path, None, CreateMode::Persistent).wait().expect("created");
    }
    // More than are read ahead, so that the import knows of the missing parent when it comes to the later ones.
    let mut paths = vec!["/new".to_owned()];
    paths.extend(
        (0..1500).flat_map(|number| [format!("/new/{number}"), format!("/old/{number}"), format!("/new/{number}/a")]),
    );
    let lines: String = paths.iter().map(|path| format!("{{\"path\":\"{path}\"}}\n")).collect();
    let file = ImportFile::new(format!("{{\"path\":\"/old\"}}\n{lines}"));
    let import = ["import", &file.name(), "--server", &address(&server), "--to", "/app"];
    let diff = [&import[..], &["--diff"]].concat();
    let expected: String = paths.iter().map(|path| format!("create       /app{path}\n")).collect();
    assert_eq!(text(&zkd(&diff).stdout), expected);
    succeed(&import);
    assert_eq!(succeed(&diff), "");
}

#[test]
fn a_wrong_file_is_refused_before_anything_is_written() {
    let server = Server::standalone("");
    let to = address(&server);
    for (lines, message) in [
        ("{\"path\":\"/\"}\n\n{\"path\":\"/a\",\"dat\":1}\n", "znodes.jsonl, line 3: unknown field `dat`"),
        ("{\"path\":\"/\"}\n{\"path\":\"a\"}\n", "line 2: Path must start with / character"),
        ("{\"path\":\"/\"}\n{\"path\":\"/a\"}\n{\"path\":\"/a\"}\n", "line 3: /a is already in line 2"),
        ("{\"path\":\"/\"}\n{\"path\":\"/a/b\"}\n{\"path\":\"/a\"}\n", "line 3: /a must come before line 2"),
        ("{\"path\":\"/\"}\n{\"path\":\"/a/b\"}\n", "line 2: neither the file nor the server has its parent /x/a"),
        ("{\"path\":\"/\",\"acl\":[\"auth::r\"]}\n", "line 1: the ACL has an entry of the scheme auth"),
        ("{\"zkd_export_format\":1,\"path\":\"/x\"}\n{\"path\":\"/\"}\n", "is not complete"),
        ("\n", "has no znodes"),
    ] {
        let file = ImportFile::new(lines);
        let refused = fail(1, &["import", &file.name(), "--server", &to, "--to", "/x"]);
        assert!(refused.contains(message), "{refused}");
    }
    assert_eq!(server.connect().children("/").expect("a list"), ["zookeeper"]);
}

/// Enough znodes that an import takes longer than a signal.
const MANY: usize = 20_000;

/// A file with many znodes. An import without an identity could neither create nor read them with their ACL.
fn many_znodes() -> ImportFile {
    let acl = r#""acl":["digest:bob:hash=:cdrwa"]"#;
    let mut lines = format!("{{\"path\":\"/\",{acl}}}\n");
    for number in 0..MANY {
        lines += &format!("{{\"path\":\"/{number}\",\"data\":\"{number}\",{acl}}}\n");
    }
    ImportFile::new(lines)
}

/// Starts an import, and waits until it has written something.
fn start_import(file: &ImportFile, server: &Server) -> Child {
    let import = command(&["import", &file.name(), "--server", &address(server), "--to", "/many"])
        .stderr(Stdio::piped())
        .spawn()
        .expect("zkd starts");
    let client = client(server);
    // Only the import may read it, so a refusal means that it exists.
    eventually("the first znodes", || client.exists("/many/99", Watch::No).wait().is_err().then_some(()));
    import
}

fn assert_complete(server: &Server) {
    let exported = succeed(&["export", &server.data_dir().display().to_string(), "/many"]);
    let znodes = znodes(&exported);
    assert_eq!(znodes.len(), MANY + 2);
    let is_final = |line: &&str| line.contains(r#""acl":["digest:bob:hash=:cdrwa"]"#);
    assert_eq!(znodes.iter().filter(|line| is_final(line)).count(), MANY + 1, "the ACLs are those of the file");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_import_continues_when_it_is_run_again() {
    let server = Server::standalone("");
    let file = many_znodes();
    let import = start_import(&file, &server);
    server.signal(Signal::STOP);
    kill_process(Pid::from_child(&import), Signal::INT).expect("a child");
    server.signal(Signal::CONT);
    let stopped = import.wait_with_output().expect("a child");
    let message = text(&stopped.stderr);
    assert_eq!(stopped.status.code(), Some(130), "{message}");
    assert!(message.contains("run it again to continue"), "{message}");

    succeed(&["import", &file.name(), "--server", &address(&server), "--to", "/many"]);
    assert_complete(&server);
}

#[test]
#[ignore = "slow"]
fn an_import_survives_a_restart_of_the_server() {
    let mut server = Server::standalone("");
    let file = many_znodes();
    let import = start_import(&file, &server);
    server.kill();
    server.start();
    let done = import.wait_with_output().expect("a child");
    assert!(done.status.success(), "{}", text(&done.stderr));
    assert_complete(&server);
}

#[test]
#[ignore = "slow"]
fn export_and_import_work_in_pipes() {
    let (from, to) = (Server::standalone(""), Server::standalone(""));
    let file = many_znodes();
    succeed(&["import", &file.name(), "--server", &address(&from), "--to", "/many"]);
    let data_dir = from.data_dir().display().to_string();
    let mut export = command(&["export", &data_dir, "/many"]).stdout(Stdio::piped()).spawn().expect("zkd starts");
    let output = export.stdout.take().expect("a pipe");
    let imported = command(&["import", "--server", &address(&to)]).stdin(output).output().expect("zkd starts");
    assert!(export.wait().expect("a child").success() && imported.status.success(), "{}", text(&imported.stderr));
    assert_complete(&to);

    // Like `zkd export … | head -1`.
    let command = &mut command(&["export", &data_dir, "/many"]);
    let mut export = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("zkd starts");
    let mut first = String::new();
    BufReader::with_capacity(64, export.stdout.take().expect("a pipe")).read_line(&mut first).expect("a line");
    assert!(first.starts_with("{\"zkd_export_format\":2,"), "{first}");
    let mut errors = String::new();
    export.stderr.take().expect("a pipe").read_to_string(&mut errors).expect("text");
    assert!(export.wait().expect("a child").success() && errors.lines().all(is_progress), "{errors}");
}

/// A slow export prints a line like `zkd: reading: 4.20 MiB` every ten seconds.
fn is_progress(line: &str) -> bool {
    let amount = line.strip_prefix("zkd: reading: ").or_else(|| line.strip_prefix("zkd: exporting: "));
    amount.is_some_and(|amount| amount.starts_with(|first: char| first.is_ascii_digit()))
}
