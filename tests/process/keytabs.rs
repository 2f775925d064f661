//! Keytabs of Kerberos, without a KDC: what a server needs to start, and what it does when a keytab changes.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use zkd_core::wire::proto::{ErrorCode, OpCode};

use crate::support::{Server, binary, eventually};

const PRINCIPAL: &str = "zookeeper/host.example.com@EXAMPLE.COM";

/// A keytab with one key for AES-256 of `service/host@REALM`.
fn keytab(principal: &str, key: u8) -> Vec<u8> {
    let (name, realm) = principal.split_once('@').expect("a realm");
    let text = |text: &str| [&length(text.len())[..], text.as_bytes()].concat();
    let components: Vec<u8> = name.split('/').flat_map(text).collect();
    let (name_type, time, version, key_type) = ([0, 0, 0, 1], [0; 4], [2], [0, 18]);
    let entry = [
        &length(name.split('/').count())[..],
        &text(realm),
        &components,
        &name_type,
        &time,
        &version,
        &key_type,
        &length(32),
        &[key; 32],
    ]
    .concat();
    [&[5, 2, 0, 0][..], &length(entry.len()), &entry].concat()
}

fn length(bytes: usize) -> [u8; 2] {
    u16::try_from(bytes).expect("short").to_be_bytes()
}

/// Settings for clients with Kerberos. The login file names the keytab `zk.keytab` in the same directory.
fn settings(directory: &Path, options: &str) -> String {
    let (login, keytab) = (directory.join("jaas.conf"), directory.join("zk.keytab"));
    let module = "com.sun.security.auth.module.Krb5LoginModule";
    let options = options.replace("KEYTAB", &keytab.display().to_string());
    fs::write(&login, format!("Server {{\n  {module} required\n  {options};\n}};\n")).expect("written");
    format!("java.security.auth.login.config={}\n", login.display())
}

fn good_settings(directory: &Path) -> String {
    settings(directory, &format!("useKeyTab=true storeKey=true keyTab=\"KEYTAB\" principal=\"{PRINCIPAL}\""))
}

#[test]
fn a_changed_keytab_is_used_without_a_restart() {
    let directory = TempDir::new().expect("a directory");
    let file = directory.path().join("zk.keytab");
    fs::write(&file, keytab(PRINCIPAL, 1)).expect("written");
    let mut server = Server::standalone(&good_settings(directory.path()));
    let logs = |text: &str| eventually(text, || server.log().contains(text).then_some(()));
    fs::write(&file, keytab("zookeeper/other.example.com@EXAMPLE.COM", 2)).expect("written");
    logs("The old keys stay in use until it is corrected");
    fs::write(&file, keytab(PRINCIPAL, 3)).expect("written");
    logs("the keytab has changed, and its keys are in use");
    assert!(server.stop().success());
}

#[test]
fn a_client_with_a_password_is_told_apart() {
    let directory = TempDir::new().expect("a directory");
    fs::write(directory.path().join("zk.keytab"), keytab(PRINCIPAL, 1)).expect("written");
    let server = Server::standalone(&good_settings(directory.path()));
    let empty_token = 0_i32.to_be_bytes();
    assert_eq!(server.connect().request(OpCode::SASL, &empty_token), Err(ErrorCode::AUTH_FAILED));
    assert!(server.log().contains("no Kerberos ticket"), "{}", server.log());
}

#[test]
fn a_server_does_not_start_without_its_key() {
    let directory = TempDir::new().expect("a directory");
    let directory = directory.path();
    let place = format!("{}:2: ", directory.join("jaas.conf").display());
    let refuses = |settings: &str, reason: &str| {
        let mut server = Server::new(settings);
        server.launch();
        assert!(!server.wait_until_ended().success());
        let expected = format!("{place}{reason}");
        assert!(server.log().contains(&expected), "expected {expected}, the log has:\n{}", server.log());
    };
    refuses(&good_settings(directory), "cannot read the keytab");
    fs::write(directory.join("zk.keytab"), keytab("zookeeper/other@EXAMPLE.COM", 1)).expect("written");
    let keytab = directory.join("zk.keytab").display().to_string();
    refuses(
        &good_settings(directory),
        &format!("the keytab {keytab} has no key for {PRINCIPAL} (it has keys for zookeeper/other@"),
    );
    refuses(&settings(directory, "useKeyTab=true keyTab=\"KEYTAB\""), "there is no principal; add principal=");
    refuses(&settings(directory, "principal=\"zookeeper/h@R\""), "there is no keytab");
}

#[test]
fn files_are_found_by_all_names_that_java_accepts() {
    let root = TempDir::new().expect("a directory");
    let directory = root.path().join("a b");
    fs::create_dir(&directory).expect("created");
    let (root, spaced) = (root.path().display(), directory.display());
    fs::write(directory.join("zk.keytab"), keytab(&PRINCIPAL.to_uppercase(), 1)).expect("written");
    let krb5 = format!("[libdefaults]\ndefault_keytab_name = FILE:/missing ANY:FILE:{root}/default.keytab\n");
    fs::write(directory.join("krb5.conf"), krb5).expect("written");
    fs::write(format!("{root}/default.keytab"), keytab(PRINCIPAL, 1)).expect("written");
    for (jaas, options) in [
        (format!("=file://{root}/a%20b/jaas.conf"), format!("keyTab=\"file:KEYTAB\" principal=\"{PRINCIPAL}\"")),
        (
            "${user.home}/a b/jaas.conf".to_owned(),
            "keyTab=\"${user.home}${/}a b/${kind}.keytab\" principal=*".to_owned(),
        ),
        ("~/a b/jaas.conf".to_owned(), format!("principal=\"{PRINCIPAL}\"")),
    ] {
        settings(&directory, &format!("useKeyTab=true {options}"));
        let lines =
            format!("java.security.auth.login.config={jaas}\njava.security.krb5.conf=FILE:{spaced}/krb5.conf\n");
        let mut server = Server::new(&lines);
        server.set_variable("SERVER_JVMFLAGS", format!("-Duser.home={root} -Dkind=zk"));
        server.start();
        assert_eq!(server.connect().request(OpCode::SASL, &0_i32.to_be_bytes()), Err(ErrorCode::AUTH_FAILED), "{jaas}");
    }
}

#[test]
fn migrate_check_reports_the_problems_of_all_sections() {
    let directory = TempDir::new().expect("a directory");
    let write = |name: &str, content: &[u8]| {
        let file = directory.path().join(name);
        fs::write(&file, content).expect("written");
        file.display().to_string()
    };
    let own = "zkquorum/a@EXAMPLE.COM";
    let good = format!("keyTab=\"{}\" principal=\"{own}\"", write("zk.keytab", &keytab(own, 1)));
    write("myid", b"1");
    fs::create_dir(directory.path().join("version-2")).expect("created");
    let check = |lines: &str, krb5: &str, options: [&str; 4]| {
        let section = |(name, options)| {
            format!("{name} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true {options}; }};\n")
        };
        let jaas: String =
            ["Server", "QuorumServer", "QuorumLearner", "Client"].iter().zip(options).map(section).collect();
        let config = format!(
            "dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n\
             quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
             quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST\njava.security.auth.login.config={}\n\
             java.security.krb5.conf={}\n{lines}",
            directory.path().display(),
            write("jaas.conf", jaas.as_bytes()),
            write("krb5.conf", format!("[libdefaults]\ndns_lookup_kdc = false\n{krb5}").as_bytes()),
        );
        let mut command = Command::new(binary());
        let output =
            command.args(["migrate", "check", "--json", "--config", &write("zoo.cfg", config.as_bytes())]).output();
        serde_json::from_slice::<serde_json::Value>(&output.expect("it runs").stdout).expect("JSON")
    };
    let expect = |report: &serde_json::Value, expected: &[&str]| {
        let mut problems = report["problems"].as_array().expect("a list").clone();
        problems.retain(|problem| !problem.to_string().contains("there is no snapshot or log"));
        let is_found = |(problem, part): (&serde_json::Value, &&str)| problem.to_string().contains(part);
        assert!(problems.len() == expected.len() && problems.iter().zip(expected).all(is_found), "{problems:#?}");
    };
    let realm = "default_realm = EXAMPLE.COM\n[realms]\nEXAMPLE.COM = {\nkdc = 127.0.0.1\n}";
    let missing = "keyTab=\"/missing\" principal=\"zookeeper/a@EXAMPLE.COM\"";

    let report = check("", realm, [&good, &good, &good, missing]);
    expect(&report, &[]);
    assert!(report["notes"].to_string().contains("cannot authenticate with the section Client"), "{report}");

    let stranger = good.replace("zkquorum/a", "zkquorum/d");
    let report = check("", "permitted_enctypes = aes128-cts", [missing, &good, &stranger, &good]);
    let expected = [
        ":1: cannot read the keytab /missing",
        ":2: permitted_enctypes in krb5.conf allows none",
        "has no key for zkquorum/d@EXAMPLE.COM",
        "KDC",
        "no realm for the host b",
        "other servers refuse zkquorum/d@EXAMPLE.COM",
    ];
    expect(&report, &expected);
    assert!(report["data"].is_object(), "the data are checked all the same");

    let lines = "security.auth_to_local=RULE:x\nsecureClientPort=2281\nssl.keyStore.location=/no.key\nssl.trustStore.location=/no.ca";
    let report = check(lines, realm, ["", "principal=\"${unset}\"", missing, &good]);
    let expected =
        ["auth_to_local", ":1: there is no principal", "-Dunset=", ":3: cannot read the keytab", "/no.key", "/no.ca"];
    expect(&report, &expected);
}
