//! `zkd config`: settings for the whole ensemble.

use std::fs;

use zkd_core::database::auth::digest_id;
use zkd_core::database::pipeline::Database;
use zkd_core::database::tree::{SettingsZnode, Tree, TreeOptions};
use zkd_core::files::new_database::NewDatabase;
use zkd_core::wire::ids::{SessionId, Sid, Zxid};
use zkd_core::wire::proto::{AclBytes, ErrorCode, OPEN_ACL, OpCode, READ_ACL};
use zkd_core::wire::txn::{CreateKind, CreateTxn, SetAclTxn, Txn, TxnHeader};
use zkd_io::disk::{Directories, RealDisk};

use crate::support::site::said;
use crate::support::{
    ADMIN_SERVER, Client, Ensemble, PERSISTENT, Server, admin_address, ask_admin, command, eventually, zkd,
};

fn lines() -> String {
    format!("{ADMIN_SERVER}sharedSettings=true\nDigestAuthenticationProvider.superDigest={}\n", digest_id(b"super:old"))
}

/// Runs a command as the superuser, and returns what it prints, with single spaces.
fn run(server: &Server, password: &str, line: &str) -> Result<String, String> {
    let line = format!("{line} --server {} --auth digest:super:{password} --timeout 20s", server.client_address());
    let output = command(&line.split(' ').collect::<Vec<_>>()).output().expect("zkd runs");
    let text = said(&output).split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// The same as the server's own user, without a login.
fn run_on_host(server: &Server, line: &str) -> Result<String, String> {
    let output =
        zkd(&format!("{line} --server {} --timeout 20s", server.client_address()).split(' ').collect::<Vec<_>>());
    if output.status.success() { Ok(said(&output)) } else { Err(said(&output)) }
}

/// Starts a server on data in which 0.3.0 has stored these settings, and perhaps let the superuser open their ACL.
pub(crate) fn with_stored(text: &str, is_opened: bool) -> Server {
    let (mut tree, seal) = (Tree::new(TreeOptions::default()), AclBytes::encode_list(&[SettingsZnode::ACL]));
    let mut apply = |op, txn| {
        tree.apply(
            &TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(1), time_ms: 1, op },
            &txn,
            &mut (),
            &mut Vec::new(),
        );
    };
    for (path, text) in [(SettingsZnode::PARENT, ""), (SettingsZnode::PATH, text)] {
        let (data, acl) = (Some(text.as_bytes()), AclBytes::from_valid_bytes(&seal));
        apply(
            OpCode::CREATE,
            Txn::Create(CreateTxn { path: path.into(), data, acl, kind: CreateKind::Persistent, parent_cversion: 1 }),
        );
    }
    if is_opened {
        apply(OpCode::SET_ACL, Txn::SetAcl(SetAclTxn { path: SettingsZnode::PATH.into(), acl: OPEN_ACL, version: 1 }));
    }
    let (mut server, mut database) =
        (Server::new(&lines()), Database::new(tree, [].into(), Zxid(1), Default::default()));
    let directories = Directories { data_dir: server.data_dir(), data_log_dir: server.data_dir(), autocreate: true };
    let (disk, new) =
        (RealDisk::open(&directories).unwrap(), NewDatabase { zxid: Zxid::new(1 << 17, 0), ..Default::default() });
    new.write(&disk, &mut database, &mut |_| Ok(())).unwrap().finish("before").unwrap();
    drop(disk);
    server.launch();
    eventually("it answers", || server.mode());
    server
}

fn reload_with(server: &Server, more: &str) -> String {
    fs::write(server.config_file(), fs::read_to_string(server.config_file()).expect("read") + more).expect("written");
    let reload = || zkd(&["reload", "--pid", &server.pid().as_raw_nonzero().to_string()]);
    said(&eventually("a reload", || Some(reload()).filter(|output| output.status.success())))
}

#[test]
fn a_setting_applies_on_all_members_when_the_command_ends() {
    let mut ensemble = Ensemble::start(3, &lines());
    let first = &ensemble[Sid(1)];
    let mut client = ensemble[Sid(2)].connect();
    client.create("/app", "").expect("created");
    assert!(
        zkd(&["cli", "-server", &first.client_address().to_string(), "setquota", "-N", "1", "/app"]).status.success()
    );
    run(first, "old", "config set zookeeper.enforceQuota true --dry-run").unwrap();
    client.create("/app/a", "").expect("no limit yet");
    run(first, "old", "config set zookeeper.enforceQuota true").unwrap();
    assert_eq!(client.create("/app/b", ""), Err(ErrorCode::QUOTA_EXCEEDED));

    assert!(reload_with(first, "enforceQuota=TRUE\n").contains("the shared setting takes precedence"));
    let list = run(first, "old", "config list").unwrap();
    assert!(
        list.contains("enforceQuota true shared 1,2,3") && list.contains("Digest (hidden) zoo.cfg 1,2,3"),
        "{list}"
    );
    reload_with(first, "enforceQuota=false\n");
    run(first, "old", "config unset enforceQuota").unwrap();
    client.create("/app/b", "").expect("no limit again");

    ensemble[Sid(3)].stop();
    let set = |more| eventually("a leader", || run(&ensemble[Sid(1)], "old", more).ok());
    assert!(run(&ensemble[Sid(1)], "old", "config set maxCnxns=77").unwrap_err().contains("Server 3 does not answer"));
    set("config set maxCnxns=77 --force");
    ensemble[Sid(3)].start();
    let list = || run(&ensemble[Sid(3)], "old", "config list").ok();
    eventually("it inherits the value", || list().filter(|list| list.contains("maxCnxns 77 shared 1,2,3")));

    // A member without a leader cannot know whether a password is retired.
    [1, 2].into_iter().for_each(|id| ensemble[Sid(id)].kill());
    eventually("no leader", || ensemble[Sid(3)].mode().is_none().then_some(()));
    assert!(run(&ensemble[Sid(3)], "old", "config password --force").unwrap_err().contains("has no leader"));
}

#[test]
fn applications_can_neither_plant_nor_read_nor_remove_settings() {
    let mut server = Server::standalone(&(lines() + "enforceQuota=true\n"));
    let mut client = server.connect();
    let planted = format!("DigestAuthenticationProvider.superDigest={}\n", digest_id(b"super:mine"));
    let acl = AclBytes::encode_list(&[SettingsZnode::ACL]);
    client.create(SettingsZnode::PARENT, "").expect("as in Apache");
    let sealed = client.create_with(SettingsZnode::PATH, &planted, PERSISTENT, AclBytes::from_valid_bytes(&acl));
    assert_eq!(sealed, Err(ErrorCode::INVALID_ACL));
    client.create_with(SettingsZnode::PATH, &planted, PERSISTENT, READ_ACL).expect("as in Apache");
    for name in ["", "/settings", "/settings/zookeeper_limits", "/settings/zookeeper_stats"] {
        let limits = "count=-1,bytes=-1=;byteHardLimit=0;countHardLimit=0";
        client.create(&format!("/zookeeper/quota/zookeeper{name}"), limits).expect("as in Apache");
    }
    server.stop();
    server.start();
    run(&server, "mine", "config list").unwrap_err();
    run(&server, "old", "config set maxCnxns=77").unwrap();
    run(&server, "mine", "config list").unwrap_err();

    let mut client = server.connect();
    assert_eq!(client.get(SettingsZnode::PATH).map(drop), Err(ErrorCode::NO_AUTH));
    assert_eq!(client.set(SettingsZnode::PATH, &planted).map(drop), Err(ErrorCode::NO_AUTH));
    assert_eq!(client.delete(SettingsZnode::PATH), Err(ErrorCode::NO_AUTH));
    assert_eq!(client.children("/zookeeper").unwrap(), ["config", "quota"]);
    client.auth("digest", "super:old").expect("the superuser");
    assert_eq!(client.get(SettingsZnode::PATH).unwrap().0, "maxCnxns=77\n");
    assert_eq!(client.children("/zookeeper").unwrap(), ["config", "quota"]);
    assert_eq!(client.set(SettingsZnode::PATH, &planted).map(drop), Err(ErrorCode::NO_AUTH));
    assert_eq!(client.delete(SettingsZnode::PATH), Err(ErrorCode::NO_AUTH));
}

#[test]
fn an_operator_who_is_locked_out_overrides_the_password_on_the_host() {
    let mut server = Server::standalone(&lines());
    let hash = digest_id(b"super:forgotten");
    run(&server, "old", "config set audit.enable=true").unwrap();
    run(&server, "old", &format!("config set superDigets={hash}")).unwrap_err();
    run(&server, "old", &format!("config set superDigest={hash}")).unwrap();
    server.stop();
    assert!(server.log().contains("key=superDigest") && !server.log().contains(&hash[6..14]));
    server.start();
    run(&server, "old", "config list").unwrap_err();

    reload_with(&server, "sharedSettings.ignore=superDigest\n");
    assert!(run(&server, "old", "config password").unwrap_err().contains("sharedSettings.ignore"));
    let text = run(&server, "old", "config password --force").unwrap();
    let password = text.split(' ').find_map(|word| word.strip_prefix("digest:super:")).expect("a login");
    reload_with(&server, "sharedSettings.ignore=\n");
    run(&server, "old", "config list").unwrap_err();
    // Nor do these lock the operator out.
    for (key, value) in [("maxCnxns", 1), ("dataMaxBytes", 65_536), ("globalOutstandingLimit", 1)] {
        run(&server, password, &format!("config set {key}={value}")).unwrap();
        eventually(key, || run(&server, password, &format!("config unset {key}")).ok());
    }
    server.stop();
    assert!(!server.log().contains(password));
}

#[test]
fn damaged_settings_admit_nobody_until_the_host_repairs_them() {
    let rule = "appRule.a=path=/a enforce for sasl:a\n";
    for (text, is_opened) in [(rule, true), ("overwritten", false)] {
        let server = with_stored(text, is_opened);
        let is_confined = || {
            Client::connect(server.client_address()).ok().map(|mut client| client.get("/a") == Err(ErrorCode::NO_AUTH))
        };
        assert!(run_on_host(&server, "status --json").unwrap_err().contains("Repair them with `zkd config password`"));
        assert_eq!(is_confined(), is_opened.then_some(true));
        let check = zkd(&["migrate", "check", "--json", "--config", server.config_file().to_str().unwrap()]);
        let check: serde_json::Value = serde_json::from_slice(&check.stdout).expect("JSON");
        assert!(check[if is_opened { "notes" } else { "problems" }].to_string().contains("Repair them"), "{check}");
        assert_eq!(ask_admin(admin_address(&server), "GET", "config_list", "", b"").status, 401);
        run(&server, "old", "config list").unwrap_err();
        assert!(run_on_host(&server, "config set maxCnxns=9").unwrap_err().contains("damaged"));
        assert!(run_on_host(&server, "config password").unwrap().contains("repaired"));
        assert_eq!(is_confined(), Some(is_opened));
        run(&server, "old", "config list").unwrap_err();
    }
}

#[test]
fn no_limit_for_clients_applies_to_an_action() {
    let limits = "largeRequestThreshold=1\nlargeRequestMaxBytes=1B\ndataMaxBytes=65536\nrateLimit.all=requests=1 for ip:*\nconnection_throttle_tokens=1\nconnection_throttle_fill_time=3600000\n";
    let server = with_stored(&format!("{limits}superUser={}\n", "x".repeat(256 << 10)), false);
    assert!(run_on_host(&server, "config set maxCnxns=9").unwrap_err().contains("bytes in total"));
    let revocation = [
        "config",
        "set",
        "revokedClient.a",
        "2026-01-01T00:00:00Z for x509:CN=a",
        "--server",
        &server.client_address().to_string(),
    ];
    let output = zkd(&revocation);
    assert!(output.status.success(), "{}", said(&output));
    run_on_host(&server, "config set dataMaxBytes=100M").unwrap();
}

#[test]
fn a_script_gets_one_value_or_none() {
    let mut ensemble = Ensemble::start(3, &(lines() + "dataMaxBytes=100M\n"));
    let get = |server: &Server, line: &str| {
        let line =
            format!("config get {line} --server {} --auth digest:super:old --timeout 20s", server.client_address());
        let output = zkd(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.success(), !output.stdout.is_empty(), "{output:?}");
        if output.status.success() { Ok(String::from_utf8(output.stdout).expect("text")) } else { Err(said(&output)) }
    };
    let first = &ensemble[Sid(1)];
    assert_eq!(get(first, "dataMaxBytes").unwrap(), "100M\n");
    assert_eq!(get(first, "zookeeper.enforceQuota").unwrap(), "false\n");
    run(first, "old", "config set enforceQuota TRUE").unwrap();
    assert_eq!(get(first, "enforceQuota").unwrap(), "true\n");
    reload_with(first, "maxCnxns=77\nsnapCount=5\n");
    assert_eq!(get(first, "maxCnxns --member 1").unwrap(), "77\n");
    for (key, reason) in [
        ("maxCnxns", "0 on servers 2, 3; 77 on server 1"),
        ("snapCount", "is not set (default: 100000"),
        ("superDigest", "is a secret"),
        ("maxCnxn", "did you mean maxCnxns"),
        ("server.1", "zkd member list"),
    ] {
        let refusal = get(first, key).unwrap_err();
        assert!(refusal.contains(reason) && !refusal.contains(&digest_id(b"super:old")[6..]), "{refusal}");
    }
    ensemble[Sid(3)].stop();
    assert_eq!(eventually("a leader", || get(&ensemble[Sid(1)], "dataMaxBytes").ok()), "100M\n");
}

#[test]
fn the_names_of_operators_can_be_read_and_their_hashes_cannot() {
    let server = Server::standalone(&lines());
    let config = |line: &str| run(&server, "old", &format!("config {line}"));
    config("set admin.operators=x509:CN=bob").unwrap();
    assert_eq!(config("get admin.operators").unwrap(), "x509:CN=bob");
    assert!(config("list").unwrap().contains("admin.operators x509:CN=bob shared"));

    let hash = &digest_id(b"ann:secret")[4..];
    config(&format!("set admin.operators=x509:CN=bob,digest:ann:{hash}")).unwrap();
    let refusal = config("get admin.operators").unwrap_err();
    let list = config("list").unwrap();
    assert!(list.contains("admin.operators x509:CN=bob,digest:ann:(hidden) shared"), "{list}");
    let json = config("list --json").unwrap();
    assert!(![refusal, list, json].concat().contains(&hash[..8]));
}

#[test]
fn a_change_shows_both_values_and_is_recorded_with_its_operator() {
    let mut server = Server::standalone(&(lines() + "audit.enable=true\nmaxCnxns=77\n"));
    let hash = &digest_id(b"ann:secret")[4..];
    let mut said = String::new();
    for (line, change) in [
        ("set maxWatchesPerSession=9 --dry-run", "maxWatchesPerSession: 0 (default) -> 9"),
        ("set maxCnxns=88", "maxCnxns: 77 (zoo.cfg) -> 88"),
        ("set maxCnxns=99", "maxCnxns: 88 -> 99"),
        ("unset maxCnxns", "maxCnxns: 99 -> 77 (zoo.cfg)"),
        ("set unreadAnswersMaxBytes=100M", "unreadAnswersMaxBytes: (not set) -> 100M"),
        ("set admin.operators=x509:CN=bob", "admin.operators: (not set) -> x509:CN=bob"),
        (&format!("set admin.operators=digest:ann:{hash}"), "admin.operators: x509:CN=bob -> digest:ann:(hidden)"),
        ("unset admin.operators", "admin.operators: digest:ann:(hidden) -> (not set)"),
    ] {
        said += &run(&server, "old", &format!("config {line}")).unwrap();
        assert!(said.ends_with(change), "{said}");
    }
    run(&server, "old", "app add orders --path /orders --identity sasl:orders --max-bytes 100M").unwrap();
    assert!(run(&server, "old", "app list").unwrap().contains("0 B of 100M"));

    let events = ask_admin(admin_address(&server), "GET", "history", "", b"").text();
    for event in ["changed the shared setting maxCnxns", "removed the shared setting maxCnxns", "setting appRule.*"] {
        assert!(events.contains(&format!("{event} at the request of super")), "{events}");
    }
    assert!(!events.contains("orders") && !events.contains("maxWatches"), "{events}");
    server.stop();
    let log = server.log();
    let is_recorded = |line: &str| line.contains("user=super") && line.contains("key=maxCnxns&old=88&new=99");
    assert!(log.lines().any(is_recorded) && log.contains("key=appRule.orders&new=path%3D%2Forders"), "{log}");
    assert!(![said, events, log].concat().contains(&hash[..8]));
}

#[test]
fn a_list_of_words_is_understood_or_refused() {
    let server = Server::standalone(&(lines() + "admin.operators=ip:127.0.0.0/8\n"));
    let answers = |word| !server.four_letter_word(word).expect("a response").contains("whitelist");
    run(&server, "old", "config set 4lw.commands.whitelist MNTR;ruok").unwrap();
    assert_eq!(["mntr", "ruok", "envi"].map(answers), [true, true, false]);
    assert!(run(&server, "old", "config set 4lw.commands.whitelist mnrt").unwrap_err().contains("did you mean mntr"));
    let form = b"key=4lw.commands.whitelist&value=mnrt";
    let answer = ask_admin(admin_address(&server), "POST", "config_set", "", form);
    assert!(answer.text().contains("did you mean mntr") && answers("mntr"));
}

#[test]
fn an_application_whose_rule_is_refused_today_can_be_locked_out() {
    let server = Server::standalone(&(lines() + "appRule.a=path=/a,/b for sasl:a\n"));
    assert!(
        run(&server, "old", "app add b --path /c,/d --identity sasl:b").unwrap_err().contains("--path /a --path /b")
    );
    run(&server, "old", "app remove a").unwrap();
    assert!(run(&server, "old", "app list").unwrap().contains("sasl:a removed"));
}

#[test]
fn the_check_before_an_upgrade_names_shared_values_that_cannot_work() {
    let mut server = with_stored("4lw.commands.whitelist=mnrt\n", false);
    eventually("a warning", || server.log().contains("did you mean mntr?").then_some(()));
    server.stop();
    let check = zkd(&["migrate", "check", "--config", server.config_file().to_str().expect("text")]);
    assert!(check.status.success() && said(&check).contains("did you mean mntr?"), "{}", said(&check));
}
