//! `zkd reload`: through the admin servers of an ensemble, and by process id as `systemctl reload` does it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};

use serde_json::{Value, json};
use zkd_core::config::{SaslCredentials, Secret};
use zkd_core::database::auth::digest_id;
use zkd_core::database::auth::sasl::{NonceGenerator, SaslService, respond_to_challenge};
use zkd_core::wire::ids::Sid;
use zkd_core::wire::jute::{JuteWrite, buffer};
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, OpCode, READ_ACL};

use crate::support::{
    ADMIN_SERVER, Client, EPHEMERAL, Ensemble, PERSISTENT, Server, command, eventually, succeed, zkd,
};

const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";

fn pid(server: &Server) -> String {
    server.pid().as_raw_nonzero().to_string()
}

/// Starts a standalone server, and waits until it can be reloaded.
fn start(lines: &str) -> Server {
    let server = Server::standalone(lines);
    wait_for_socket(&pid(&server));
    server
}

fn wait_for_socket(pid: &str) {
    eventually("the start is complete", || zkd(&["reload", "--pid", pid, "--dry-run"]).status.success().then_some(()));
}

/// Runs `zkd reload`. Returns whether it has succeeded, and the results of the members.
fn reload(arguments: &[&str]) -> (bool, Vec<Value>) {
    let output = command(&["reload", "--json"]).args(arguments).output().expect("zkd runs");
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.success(), result["members"].as_array().expect("members").clone())
}

fn keys(changes: &Value) -> Vec<&str> {
    changes.as_array().expect("changes").iter().filter_map(|change| change["key"].as_str()).collect()
}

fn append(file: &Path, lines: &str) {
    fs::write(file, fs::read_to_string(file).expect("a file") + lines).expect("written");
}

fn watch(client: &mut Client, path: &str) -> Result<(), ErrorCode> {
    let mut body = Vec::new();
    body.ustring(path);
    body.boolean(true);
    client.request(OpCode::GET_DATA, &body).map(drop)
}

#[test]
fn log_filters_name_the_modules_of_a_server_without_their_folders() {
    const MEMORY_LIMIT: &str = "INFO zkd::server::node::memory_watch: memory limit";
    const FILES_COMPLETE: &str = "INFO zkd::server::node::file_watch: the files are complete again";
    let mut server = Server::new("");
    server.set_variable("RUST_LOG", "error,zkd::server::node::memory_watch=info");
    server.start();
    wait_for_socket(&pid(&server));
    eventually("the filter of the start applies", || server.log().contains(MEMORY_LIMIT).then_some(()));
    assert!(!server.log().contains("database loaded"), "{}", server.log());

    append(&server.config_file(), "logLevel=error,zkd::server::node::file_watch=info\n");
    let (has_succeeded, _) = reload(&["--pid", &pid(&server)]);
    assert!(has_succeeded);
    fs::remove_file(server.data_dir().join("version-2/snapshot.0")).expect("the first snapshot");
    eventually("the reloaded filter applies", || server.log().contains(FILES_COMPLETE).then_some(()));
}

#[test]
fn limits_apply_at_once_and_other_changes_wait_for_a_restart() {
    let server = start("audit.enable=true\ntickTime=2000\n");
    let mut client = server.connect();
    let by_pid = ["reload", "--pid", &pid(&server)];
    server.configure(
        "audit.enable=true\ntickTime=1000\nmaxClientCnxns=70\nmaxWatchesPerSession=1\n4lw.commands.whitelist=conf\n\
         rateLimit.all=requests=1 for ip:*\nrateLimitMode=report\nlogLevel=warn\n",
    );
    assert!(succeed(&[&by_pid[..], &["--dry-run"]].concat()).contains("6 changes to apply; 1 change needs a restart"));
    assert_eq!(server.four_letter_word("ruok").expect("answered"), "imok");

    let said = succeed(&by_pid);
    assert!(
        said.contains("maxClientCnxns: (not set) -> 70") && said.contains("restart  tickTime: 2000 -> 1000"),
        "{said}"
    );
    assert!(server.four_letter_word("conf").expect("answered").contains("tickTime=2000\nmaxClientCnxns=70\n"));
    assert!(server.four_letter_word("ruok").expect("answered").contains("not in the whitelist"));
    assert_eq!([watch(&mut client, "/"), watch(&mut client, "/zookeeper")], [Ok(()), Err(ErrorCode::BAD_ARGUMENTS)]);
    client.auth("digest", "ann:password").expect("logged in");
    // On a busy machine, a few requests may keep within the limit.
    let log = eventually("the rate limit is reported", || {
        client.get("/").expect("only reported");
        Some(server.log()).filter(|log| log.contains("exceeds its rateLimit"))
    });
    assert!(!log.contains("a client has logged in"), "{log}");
    assert!(log.contains("\toperation=reload\tresult=success"), "{log}");

    server.configure("audit.enable=true\ntickTime=1000\nmaxCnxns=1\n");
    let (_, results) = reload(&by_pid[1..]);
    assert_eq!(results[0]["needs_restart"], json!([{ "key": "tickTime", "old": "2000", "new": "1000" }]));
    assert_eq!(Client::connect(server.client_address()).err(), Some(ErrorCode::CONNECTION_LOSS));
    assert_eq!(watch(&mut client, "/zookeeper"), Ok(()));
    client.auth("digest", "bob:password").expect("logged in");
    assert!(server.log().contains("a client has logged in"));
}

#[test]
fn an_invalid_file_changes_nothing() {
    let server = start("");
    for (line, cause) in [("maxCnxns=many", "expected a whole number"), ("logLevel=debgu", "expected error, warn")] {
        server.configure(&format!("maxClientCnxns=70\n{line}\n"));
        let (has_succeeded, results) = reload(&["--pid", &pid(&server)]);
        let number = fs::read_to_string(server.config_file()).expect("reads").lines().count();
        let expected = format!("{}:{number}: {line}: {cause}", server.config_file().display());
        assert!(
            !has_succeeded && results[0]["error"].as_str().is_some_and(|error| error.starts_with(&expected)),
            "{results:?}"
        );
        assert!(server.four_letter_word("conf").expect("answered").contains("maxClientCnxns=60\n"));
    }
    let no_server = zkd(&["reload", "--pid", &std::process::id().to_string()]);
    assert!(
        !no_server.status.success() && String::from_utf8_lossy(&no_server.stderr).contains("not a running zkd server")
    );
}

fn log_in_with_sasl(server: &Server, user: &str, password: &str) -> Result<(), ErrorCode> {
    let mut client = server.connect();
    let mut send = |token: &[u8]| {
        let mut body = Vec::new();
        body.buffer(Some(token));
        client.request(OpCode::SASL, &body)
    };
    let response = send(b"")?;
    let challenge = buffer(&response).expect("a token").1.expect("a challenge");
    let credentials = SaslCredentials { user: user.to_owned(), password: Secret(password.to_owned()) };
    let nonce = NonceGenerator::new([1; 32]).nonce(1);
    send(&respond_to_challenge(SaslService::CLIENTS, &credentials, challenge, &nonce).expect("valid").0).map(drop)
}

#[test]
fn new_passwords_apply_to_new_logins_and_are_never_shown() {
    let mut server = Server::new("");
    let jaas = server.config_file().with_file_name("jaas.conf");
    let digest = |password: &str| digest_id(format!("super:{password}").as_bytes());
    let configure = |server: &Server, password: &str| {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        fs::write(&jaas, format!("Server {{ {module} user_bob=\"{password}\" user_ann=\"same\"; }};"))
            .expect("written");
        server.configure(&format!(
            "{SUPER_DIGEST}={}\njava.security.auth.login.config={}\n",
            digest(password),
            jaas.display()
        ));
    };
    let as_super = |server: &Server, password: &str| {
        let mut client = server.connect();
        client.auth("digest", &format!("super:{password}")).expect("any password is an identity");
        client
    };
    configure(&server, "hunter1");
    server.start();
    wait_for_socket(&pid(&server));
    let mut earlier = as_super(&server, "hunter1");
    earlier.create_with("/guarded", "", PERSISTENT, READ_ACL).expect("created");

    configure(&server, "hunter2");
    let said = succeed(&["reload", "--pid", &pid(&server)]);
    assert!(
        said.contains("2 changes applied")
            && said.contains("JAAS user bob: changed")
            && said.contains("have lost their rights"),
        "{said}"
    );
    let errors = [as_super(&server, "hunter1"), as_super(&server, "hunter2"), earlier]
        .map(|mut client| client.set("/guarded", "").err());
    assert_eq!(errors, [Some(ErrorCode::NO_AUTH), None, Some(ErrorCode::CONNECTION_LOSS)]);
    assert_eq!(
        ["hunter1", "hunter2"].map(|password| log_in_with_sasl(&server, "bob", password)),
        [Err(ErrorCode::AUTH_FAILED), Ok(())]
    );
    let shown = said + &server.log();
    assert!(
        ["hunter".to_owned(), digest("hunter1"), digest("hunter2")].iter().all(|secret| !shown.contains(secret)),
        "{shown}"
    );
}

#[test]
fn all_members_are_checked_before_any_is_reloaded() {
    let mut ensemble = Ensemble::start(3, &format!("{ADMIN_SERVER}reconfigEnabled=true\npeerType=participant\n"));
    let address = ensemble[Sid(1)].client_address().to_string();
    let all = ["--server", &address];
    for sid in ensemble.sids() {
        let is_rewritten =
            || fs::read_to_string(ensemble[sid].config_file()).is_ok_and(|text| text.contains("dynamicConfigFile"));
        eventually("zkd rewrites zoo.cfg", || is_rewritten().then_some(()));
    }
    let results =
        eventually("the admin servers are known", || Some(reload(&all)).filter(|(has_succeeded, _)| *has_succeeded)).1;
    let is_unchanged =
        |result: &Value| ["applied", "needs_restart", "warnings"].iter().all(|list| result[list] == json!([]));
    assert!(results.len() == 3 && results.iter().all(is_unchanged), "{results:?}");

    ensemble.sids().for_each(|sid| {
        append(&ensemble[sid].config_file(), "maxEphemeralsPerSession=1\nmaxClientCnxns=70\nleaderPriority=7\n")
    });
    append(&ensemble[Sid(3)].config_file(), "maxCnxns=many\n");
    let states = |results: &[Value]| results.iter().map(|result| result["state"].clone()).collect::<Vec<_>>();
    let (has_succeeded, results) = reload(&all);
    assert_eq!((has_succeeded, json!(states(&results))), (false, json!(["checked", "checked", "refused"])));
    assert!(ensemble[Sid(1)].four_letter_word("conf").expect("answered").contains("maxClientCnxns=60\n"));

    append(&ensemble[Sid(3)].config_file(), "maxCnxns=0\n");
    let (has_succeeded, results) = reload(&all);
    assert!(has_succeeded, "{results:?}");
    assert_eq!(keys(&results[2]["applied"]), ["leaderPriority", "maxClientCnxns", "maxEphemeralsPerSession"]);
    assert!(
        ensemble[Sid(2)].four_letter_word("info").expect("answered").replace(' ', "").contains("\"leader_priority\":7")
    );
    let mut client = ensemble[Sid(1)].connect();
    let mut create = |flags, data: &str| client.create_with("/n", data, flags, OPEN_ACL).err();
    assert_eq!(create(EPHEMERAL, ""), None);
    eventually("the leader limits ephemerals", || {
        create(EPHEMERAL | 2, "").filter(|error| *error == ErrorCode::BAD_ARGUMENTS)
    });

    let follower = ensemble.sids().find(|sid| *sid != Sid(1) && *sid != ensemble.leader()).expect("a follower");
    append(&ensemble[follower].config_file(), "dataMaxBytes=64K\n");
    assert_eq!(reload(&[&all[..], &["--member", &follower.0.to_string()]].concat()).1.len(), 1);
    let large = "x".repeat(200_000);
    eventually("the leader learns the follower's limit", || {
        let created = client.create("/large", &large);
        let _deleted = client.delete("/large");
        created.err().filter(|error| *error == ErrorCode::BAD_ARGUMENTS)
    });

    ensemble[follower].kill();
    let (has_succeeded, results) = reload(&all);
    let expected: Vec<_> = ensemble.sids().map(|sid| if sid == follower { "skipped" } else { "reloaded" }).collect();
    assert_eq!((has_succeeded, json!(states(&results))), (false, json!(expected)));
}

struct Foreground(Child);

impl Drop for Foreground {
    fn drop(&mut self) {
        let _has_ended = (self.0.kill(), self.0.wait());
    }
}

#[test]
fn a_server_of_zkserver_sh_reads_java_env_again() {
    let server = Server::new("");
    let java_env = server.config_file().with_file_name("java.env");
    let set_flags = |flags: &str| fs::write(&java_env, format!("JVMFLAGS=\"$JVMFLAGS {flags}\"\n")).expect("written");
    set_flags("-Dzookeeper.maxCnxns=10 -Dzookeeper.globalOutstandingLimit=20 -Dzookeeper.largeRequestThreshold=30");
    let mut script = command(&["--config", &java_env.with_file_name("").display().to_string(), "start-foreground"]);
    script.arg0("/opt/zk/bin/zkServer.sh").env("JVMFLAGS", "-Dzookeeper.snapCount=5000").stderr(Stdio::null());
    let script = Foreground(script.spawn().expect("the script runs"));
    let pid = script.0.id().to_string();
    wait_for_socket(&pid);

    set_flags(&format!(
        "-Dzookeeper.maxCnxns=10 -Dzookeeper.globalOutstandingLimit=21 -Dzookeeper.{SUPER_DIGEST}=super:x"
    ));
    server.configure("maxCnxns=11\n");
    let (_, results) = reload(&["--pid", &pid]);
    let change = |key: &str, old: Option<&str>, new: Option<&str>| json!({ "key": key, "old": old, "new": new });
    let applied = [
        change(SUPER_DIGEST, None, Some("(hidden)")),
        change("globalOutstandingLimit", Some("20"), Some("21")),
        change("largeRequestThreshold", Some("30"), None),
        change("maxCnxns", Some("10"), Some("11")),
    ];
    assert_eq!((&results[0]["applied"], &results[0]["needs_restart"]), (&json!(applied), &json!([])), "{results:?}");

    fs::write(&java_env, "JVMFLAGS=\"\n").expect("written");
    let (has_succeeded, results) = reload(&["--pid", &pid]);
    assert!(
        !has_succeeded && results[0]["error"].as_str().is_some_and(|error| error.contains("java.env")),
        "{results:?}"
    );
}
