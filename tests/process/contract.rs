//! The contract for scripts (docs/reference/scripting.md): each command that changes something is run dry, for real, and once more.

use std::fs::{self, File};
use std::process::{Command, Output, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::OPEN_ACL;

use crate::support::site::{Site, copy_files, said};
use crate::support::{
    ADMIN_SERVER, EPHEMERAL, Ensemble, Server, admin_address, binary, command, eventually, succeed, zkd,
};

/// The one JSON object that a command has printed.
#[track_caller]
fn object(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", said(output)))
}

/// Runs commands with further options.
struct Script<F>(F);

impl<F: Fn(&str) -> Command> Script<F> {
    #[track_caller]
    fn expect(&self, line: &str, options: &[&str], changed: bool) -> Value {
        let output = self.0(line).args(options).arg("--json").output().expect("zkd runs");
        assert!(output.status.success(), "{line} {options:?}: {}", said(&output));
        let result = object(&output);
        let says_so = result["message"].as_str().is_some_and(|message| message.contains("Nothing to change"));
        assert!(result["changed"] == changed && says_so != changed, "{line} {options:?}: {result:#}");
        assert!(result["error"].is_null(), "{line} {options:?}: {result:#}");
        result
    }

    /// For a command that asks for something new each time.
    #[track_caller]
    fn change(&self, line: &str) -> Value {
        // If the dry run changed the state, the real run would have nothing to do.
        self.expect(line, &["--dry-run"], true);
        self.expect(line, &[], true)
    }

    #[track_caller]
    fn keep(&self, line: &str) {
        self.expect(line, &["--dry-run"], false);
        self.expect(line, &[], false);
    }

    #[track_caller]
    fn change_once(&self, line: &str) -> Value {
        let result = self.change(line);
        self.keep(line);
        result
    }

    #[track_caller]
    fn fail(&self, line: &str, status: i32, reason: &str) {
        let output = self.0(line).arg("--json").output().expect("zkd runs");
        let has_reason = object(&output)["error"].as_str().is_some_and(|error| error.contains(reason));
        assert!(output.status.code() == Some(status) && has_reason, "{line}: {}: {}", output.status, said(&output));
    }
}

fn words(line: &str) -> Command {
    command(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn commands_that_write_the_directory_of_an_ensemble() {
    let directory = tempfile::tempdir().expect("a directory");
    let script = Script(|line: &str| {
        let mut zkd = words(line);
        zkd.current_dir(directory.path());
        zkd
    });
    let read = |name: &str| fs::read(directory.path().join("zkd-ensemble").join(name)).expect(name);
    script.expect("init zk1 zk2 zk3", &["--dry-run"], true);
    assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 0);
    let written = script.change("init zk1 zk2 zk3");
    assert_eq!(written["servers"][2]["entry"], "server.3=zk3:2888:3888");
    let key = read("zk1/server.pem");
    script.keep("init zk1 zk2 zk3");
    for other in
        ["zk1 zk2", "zk1 zk2 zk3 --plain-clients", "zk1 zk2 zk3 --setting snapCount=5", "zk1 zk2 zk3 --alt-name zk"]
    {
        script.fail(&format!("init {other}"), 1, "other hosts or options");
    }

    script.change_once("cert client orders");
    script.fail("cert client orders --superuser", 1, "is for other options");
    script.change_once("cert server 4=zk4 --offline --alt-name 10.0.0.4");
    script.fail("cert server 4=zk4 --offline --observer", 1, "already belongs");
    script.fail("cert server 4=zk4 --offline --alt-name 10.0.0.5", 1, "already belongs");
    script.keep("init zk1 zk2 zk3");
    script.change_once("cert forget 4");
    script.expect("cert renew zk1", &["--dry-run"], true);
    assert_eq!(read("zk1/server.pem"), key);
    script.change("cert renew zk1");
    assert_ne!(read("zk1/server.pem"), key);

    script.fail("cert client x --dir missing", 1, "does not exist");
    script.fail("cert client x --dry-rum", 2, "--dry-rum");
}

#[test]
#[ignore = "slow"]
fn commands_that_change_a_running_ensemble() {
    let mut site = Site::start("");
    let script = Script(|line: &str| site.command_as("admin", line));
    script.change_once("config set maxClientCnxns=100");
    script.change_once("config unset maxClientCnxns");
    fs::write(site.path("new.auth"), "digest:super:another\n").expect("written");
    script.change_once("config password --from new.auth");
    script.keep("config adopt");
    script.fail("config set tickTime=1", 1, "tickTime");

    script.change_once("app add kafka --path /kafka --max-znodes 100");
    let session = site.connect("kafka");
    let id = eventually("the application has a session", || {
        let sessions = object(&site.run_as("admin", "session list --user kafka --json"));
        sessions["sessions"][0]["id"].as_str().map(str::to_owned)
    });
    script.change_once(&format!("session close {id}"));
    drop(session);
    script.change_once("app remove kafka");
    script.change("cert client orders");
    script.change("cert revoke orders");
    script.change("cert renew orders");
    script.change_once("cert revoke orders --older");

    script.keep("reload");
    let config = site.path("installed/1/zoo.cfg");
    fs::write(&config, fs::read_to_string(&config).expect("a file") + "maxCnxns=777\n").expect("written");
    script.change_once("reload");
    script.keep("rebalance");
    let leader = object(&site.run_as("admin", "member list --json"))["leader"].as_i64().expect("a leader");
    script.change_once(&format!("leader move {}", leader % 3 + 1));
    site.wait_until_healthy();
    script.change_once(&format!("member drain {leader}"));
    script.change_once(&format!("member resume {leader}"));
    script.change("backup backups");
    script.change("cert reinstall 2");

    let written = script.change_once(&format!("cert server 4={}", site.host(4).name()));
    copy_files(written["message"].as_str().expect("a message"));
    site.launch(4);
    let script = Script(|line: &str| site.command_as("admin", line));
    script.change_once(&format!("member add {}", written["servers"][0]["entry"].as_str().expect("an entry")));
    site.wait_until_healthy();
    let removed = script.change("member remove 4");
    site.stop(4, Signal::TERM);
    let script = Script(|line: &str| site.command_as("admin", line));
    let repeated = script.expect("member remove 4", &[], false);
    assert_eq!((&repeated["entries"], &repeated["outcome"]), (&removed["entries"], &"unchanged".into()));
    script.fail("member remove 4 --if-version 0x1", 1, "has the version");
}

#[test]
fn commands_that_change_znodes() {
    let server = Server::standalone("");
    let directory = tempfile::tempdir().expect("a directory");
    let script = Script(|line: &str| {
        let mut zkd = words(line);
        zkd.current_dir(directory.path()).env("ZKD_SERVER", server.client_address().to_string());
        zkd
    });
    script.change_once("put /a/b one --parents");
    script.change_once("put /a/b two");
    script.change_once("rm /a/b");
    for (name, lines) in [
        ("tree", "{\"path\":\"/\"}\n{\"path\":\"/x\"}\n"),
        ("version", "{\"path\":\"/\",\"version\":7}\n"),
        ("acl", "{\"path\":\"/\",\"acl\":[\"world:anyone:cdra\"]}\n"),
    ] {
        fs::write(directory.path().join(name), lines).expect("written");
    }
    script.change_once("import tree --to /a/tree");
    script.change_once("import version --to /a/tree");
    script.change_once("import version --to /a/tree --delete");
    script.fail("import acl --to /a/tree --dry-run", 1, "differ");
    script.change_once("import acl --to /a/tree --on-conflict replace");
    script.change_once("rm -r /a");
    script.fail("get /a", 1, "/a does not exist");
}

#[test]
fn a_restore_is_repeated_only_if_the_target_has_something_else() {
    let backup_of = |value: &str| {
        let server = Server::standalone(ADMIN_SERVER);
        let mut client = server.connect();
        client.create("/app", value).expect("created");
        client.create_with("/app/lock", "", EPHEMERAL, OPEN_ACL).expect("created");
        let location = tempfile::tempdir().expect("a directory");
        let config = server.config_file();
        succeed(&["backup", location.path().to_str().expect("UTF-8"), "--server", config.to_str().expect("UTF-8")]);
        location
    };
    let (first, twin) = (backup_of("first"), backup_of("twin"));
    let mut target = Server::new("");
    let config = target.config_file();
    let restore =
        |source: &tempfile::TempDir| format!("restore {} --config {}", source.path().display(), config.display());
    let script = Script(words);
    script.change_once(&restore(&first));
    script.keep(&format!("{} --force", restore(&first)));
    // The same zxids with other data.
    script.fail(&restore(&twin), 1, "has a database");
    script.change_once(&format!("{} --force", restore(&twin)));

    target.start();
    target.connect().set("/app", "newer").expect("written");
    assert!(target.stop().success());
    script.fail(&restore(&twin), 1, "has a database");
    script.change_once(&format!("{} --force", restore(&twin)));
    target.start();
    assert_eq!(target.connect().get("/app").expect("restored").0, "twin");
}

#[test]
fn a_recovery_is_repeated_only_for_other_members() {
    let mut ensemble = Ensemble::start(3, "");
    let [survivor, second, third] = [1, 2, 3].map(Sid);
    ensemble[survivor].connect().create("/value", "kept").expect("created");
    [survivor, second, third].into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
    fs::remove_dir_all(ensemble[second].data_dir().join("version-2")).expect("removed");
    let recover = |sid: Sid| format!("recover --config {}", ensemble[sid].config_file().display());
    let script = Script(words);
    script.fail(&recover(survivor), 1, "add --yes");
    let recovered = script.change_once(&format!("{} --yes", recover(survivor)));
    assert_eq!(recovered["entries"].as_array().map(Vec::len), Some(3));

    let archive = tempfile::NamedTempFile::new().expect("a file");
    let sent = words(&format!("{} --send", recover(survivor))).stdout(archive.reopen().expect("opens")).status();
    assert!(sent.expect("zkd runs").success());
    let receiver = Script(|line: &str| {
        let mut zkd = words(line);
        zkd.stdin(archive.reopen().expect("opens"));
        zkd
    });
    for changed in [true, false] {
        receiver.expect(&format!("{} --receive 2", recover(second)), &[], changed);
    }
    let entry = recovered["entries"][0].as_str().expect("an entry");
    script.change_once(&format!("{} --yes --member {entry}", recover(survivor)));
}

#[test]
fn a_dry_run_of_a_backup_needs_the_rights_and_creates_nothing() {
    let server = Server::standalone(ADMIN_SERVER);
    let directory = tempfile::tempdir().expect("a directory");
    let line = format!("backup {}/new --dry-run --server", directory.path().display());
    let script = Script(words);
    script.expect(&format!("{line} {}", server.config_file().display()), &[], true);
    script.fail(&format!("{line} http://{} --auth digest:super:wrong", admin_address(&server)), 1, "no server would");
    assert!(!directory.path().join("new").exists());
}

#[test]
#[cfg(target_os = "linux")]
fn output_that_cannot_be_written_fails_the_command() {
    let server = Server::standalone(ADMIN_SERVER);
    server.connect().create("/a", "value").expect("created");
    let (config, data) = (server.config_file(), server.data_dir());
    let (config, data) = (config.display(), data.display());
    let address = server.client_address();
    for line in [
        format!("cli -quiet -server {address} get /a"),
        format!("get /a -s {address}"),
        format!("ls -R -s {address}"),
        format!("export {address}"),
        format!("session list -s {config}"),
        format!("config list --json -s {config}"),
        format!("log {data}"),
        "completion bash".to_owned(),
        "--version".to_owned(),
    ] {
        assert!(zkd(&line.split(' ').collect::<Vec<_>>()).status.success(), "{line}");
        let full = File::options().write(true).open("/dev/full").expect("a device");
        let output = words(&line).stdout(full).output().expect("zkd runs");
        assert!(
            output.status.code() == Some(1) && said(&output).contains("No space left"),
            "{line}: {}",
            said(&output)
        );

        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let output = words(&line).stdout(writer).output().expect("zkd runs");
        assert!(output.status.success(), "a reader like `head` is no failure: {line}: {}", said(&output));
    }

    let full = || File::options().write(true).open("/dev/full").expect("a device");
    let toolkit = server.config_file().with_file_name("zkTxnLogToolkit.sh");
    std::os::unix::fs::symlink(binary(), &toolkit).expect("a link");
    let dump = Command::new(toolkit).arg(format!("{data}/version-2/log.1")).stdout(full()).output().expect("zkd runs");
    assert!(dump.status.code() == Some(1) && said(&dump).contains("No space left"), "{}", said(&dump));
    let mut trace =
        words(&format!("trace /a -s {config}")).stdout(full()).stderr(Stdio::null()).spawn().expect("zkd runs");
    let mut client = server.connect();
    let status = eventually("the trace has an event to print", || {
        client.get("/a").expect("read");
        trace.try_wait().expect("a child")
    });
    assert_eq!(status.code(), Some(1));
}
