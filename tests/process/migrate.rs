//! `zkd migrate check` on data directories of Apache servers: it says what zkd would find at its start, and changes
//! nothing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use zkd::apache::migrate::{CheckArgs, MigrationReport, check, fix};
use zkd::config::{Config, Key, SettingEffect, SettingOrigin};

/// The names, times and content of all files in a directory.
fn state(dir: &Path) -> BTreeMap<PathBuf, (i64, i64, Vec<u8>)> {
    let mut state = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).expect("a directory").flatten() {
            let (path, data) = (entry.path(), entry.metadata().expect("there"));
            let bytes = if data.is_dir() { Vec::new() } else { fs::read(&path).expect("readable") };
            state.insert(path.clone(), (data.mtime(), data.mtime_nsec(), bytes));
            if data.is_dir() {
                dirs.push(path);
            }
        }
    }
    state
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a new directory");
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to)
        } else {
            fs::copy(entry.path(), to).map(drop).expect("copied")
        }
    }
}

fn check_with(root: &Path, lines: &str, overrides: &[(&str, &str)]) -> MigrationReport {
    let config = root.join("zoo.cfg");
    let text = format!("dataDir={}\nclientPort=2181\n{lines}", root.join("data").display());
    fs::write(&config, text).expect("written");
    let overrides = overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    check(&CheckArgs { config, overrides, json: false }).expect("a report")
}

fn sample(name: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a directory");
    copy(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vectors/storage").join(name).join("data"),
        &root.path().join("data"),
    );
    root
}

const ENSEMBLE: &str = "initLimit=10\nsyncLimit=5\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

#[test]
fn migrate_check_predicts_for_every_apache_directory_whether_zkd_starts_and_changes_nothing() {
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vectors/storage");
    let (mut ready, mut refused, mut compared) = (0, 0, 0);
    for entry in fs::read_dir(&vectors).expect("the vectors").flatten().filter(|entry| entry.path().is_dir()) {
        let name = entry.file_name().into_string().expect("a plain name");
        let root = sample(&name);
        let expected = fs::read_to_string(entry.path().join("expected.json")).expect("what to expect");
        let expected: serde_json::Value = serde_json::from_str(&expected).expect("JSON");
        let refuses = expected["expect"].as_str().is_some_and(|text| text.starts_with("refuses"));
        let lines = if root.path().join("data/myid").exists() { ENSEMBLE } else { "" };
        let before = state(&root.path().join("data"));
        let report = check_with(root.path(), lines, &[("extendedTypesEnabled", "true")]);
        assert_eq!(state(&root.path().join("data")), before, "{name} was changed");
        assert_eq!(report.ready, !refuses, "{name}: {:?}", report.problems);
        if let Some(data) = &report.data {
            let znodes = expected["tree"].as_object().filter(|tree| tree.contains_key("/")).map(serde_json::Map::len);
            assert!(znodes.is_none_or(|znodes| data.znodes == znodes + 1), "{name}: {data:?}");
            assert_eq!(data.digests_wrong, 0, "{name}");
            compared += data.digests_compared;
        }
        if report.ready { ready += 1 } else { refused += 1 }
    }
    assert_eq!(ready + refused, 36);
    assert!(refused >= 4 && compared > 1000, "{refused} {compared}");
}

#[test]
fn migrate_check_reports_a_torn_log_and_does_not_repair_it() {
    let root = sample("393-torn-cut");
    let before = state(&root.path().join("data"));
    let report = check_with(root.path(), ENSEMBLE, &[]);
    assert_eq!(state(&root.path().join("data")), before);
    let data = report.data.expect("it loads");
    assert!(data.changes_at_start > 0 && report.notes.iter().any(|note| note.contains("never acknowledged")));
}

#[test]
fn migrate_check_lists_understood_ignored_and_refused_settings() {
    let root = sample("393-standalone");
    let ready = check_with(root.path(), "tickTime=2000\nnio.numWorkerThreads=4\njute.maxbuffer=2000000\n", &[]);
    assert!(ready.ready, "{:?}", ready.problems);
    assert_eq!(ready.keys.understood, ["dataDir", "clientPort", "tickTime", "jute.maxbuffer"]);
    assert!(ready.keys.ignored[0].contains("nio.numWorkerThreads has no effect in zkd"));
    assert!(ready.warnings.iter().any(|text| text.starts_with("Apache reads jute.maxbuffer only as -Djute.maxbuffer")));
    assert_eq!(ready.same_everywhere["DigestAuthenticationProvider.superDigest"], "none");
    assert_eq!(ready.same_everywhere["jute.maxbuffer"], "2000000");
    assert_eq!(ready.server.as_deref(), Some("standalone"));
    let refused = check_with(root.path(), "ssl.trustStore.type=BCFKS\n", &[]);
    assert!(!refused.ready && refused.keys.refused.len() == 1 && refused.problems[0].contains("BCFKS"));
    let without_store = "secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location=/nowhere.jks\n";
    let unusable = check_with(root.path(), without_store, &[]);
    assert!(unusable.problems.iter().any(|problem| problem.contains("/nowhere.jks: cannot be read")));
    let json = serde_json::to_value(&ready).expect("JSON");
    assert_eq!(json["data"]["snapshots"], ready.data.expect("it loads").snapshots);
}

#[test]
fn migrate_check_reports_ttl_znodes_without_extended_types() {
    let root = sample("393-alltxns");
    assert!(check_with(root.path(), ENSEMBLE, &[("extendedTypesEnabled", "true")]).ready);
    let report = check_with(root.path(), ENSEMBLE, &[]);
    assert!(report.problems[0].contains("extendedTypesEnabled"), "{:?}", report.problems);
}

#[test]
fn migrate_check_reports_a_missing_data_directory_and_does_not_create_it() {
    let root = tempfile::tempdir().expect("a directory");
    let report = check_with(root.path(), "", &[]);
    assert!(!report.ready && report.problems[0].contains("there is no directory"), "{:?}", report.problems);
    assert!(!root.path().join("data").exists());
}

#[test]
fn migrate_check_warns_of_what_ends_with_the_jvm() {
    for (file, text, expected) in [
        ("java.env", "JVMFLAGS='-Xmx1g -javaagent:jolokia.jar=password=hush'", Some("-javaagent:jolokia.jar: ")),
        ("zookeeper-env.sh", "export JMXPORT=9999", Some("the JMX port 9999 ")),
        ("environment", "JAVA_OPTS=\"-Dcom.sun.management.jmxremote.port=9010\"\r\n", Some("the JMX port 9010 ")),
        ("logback.xml", "", Some("logback.xml will have no effect")),
        ("environment", "#JMXPORT=1\nJMXPORT=\"\"\nJAVA_OPTS=-Xmx1g", None),
    ] {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join(file), text).expect("written");
        let report = check_with(root.path(), "", &[]);
        assert_eq!(report.warnings.len(), expected.iter().len(), "{report}");
        let shown = report.to_string();
        assert!(shown.contains(expected.unwrap_or_default()) && !shown.contains("hush"), "{shown}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn migrate_check_reads_the_command_line_of_the_server_with_its_configuration() {
    use std::io::Read;
    use std::process::{Command, Stdio};

    let [own, other] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let words = [
        "-javaagent:exporter.jar",
        "-Dzookeeper.superUser=a b",
        "org.apache.zookeeper.server.quorum.QuorumPeerMain",
        "zoo.cfg",
    ];
    fs::write(own.path().join("java.env"), "JVMFLAGS=-Dzookeeper.skipACL=yes").expect("written");
    let mut command = Command::new("sh");
    command
        .args(["-c", "echo; read line", "java"])
        .args(words)
        .current_dir(&own)
        .env("JAVA_TOOL_OPTIONS", "-Djute.maxbuffer=5000");
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("started");
    server.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it runs");
    fs::create_dir(own.path().join("data")).expect("created");
    let reports = [&own, &other].map(|root| check_with(root.path(), "", &[]));
    let copy = other.path().join("copy.cfg");
    fs::copy(own.path().join("zoo.cfg"), &copy).expect("copied");
    let copied = check(&CheckArgs { config: copy, overrides: Vec::new(), json: false }).expect("a report");
    let [own, other] = reports;
    server.wait().expect("it ends with its input");
    assert_eq!(own.lines_to_add, ["jute.maxbuffer=5000", "superUser=a b"], "the server has not read java.env");
    assert!(
        own.warnings[0].contains("-Dzookeeper.skipACL") && own.warnings[1].starts_with("-javaagent:exporter.jar: "),
        "{own}"
    );
    assert_eq!(copied.lines_to_add, own.lines_to_add, "a copy of the file has the same dataDir");
    assert!(other.warnings.is_empty() && other.lines_to_add.is_empty(), "{other}");
}

#[test]
#[cfg(target_os = "linux")]
fn migrate_check_suggests_no_migration_where_zkd_runs() {
    let root = tempfile::tempdir().expect("a directory");
    let directory = root.path().join("data/version-2");
    fs::create_dir_all(&directory).expect("created");
    let stops_apache = || check_with(root.path(), "", &[]).next.concat().contains("systemctl stop zookeeper");
    assert!(stops_apache());
    let lock = fs::File::open(directory).expect("opened");
    lock.lock().expect("locked");
    assert!(!stops_apache());
}

/// For each key, one of these is valid and not its default.
const VALUES: [&str; 24] = [
    "true",
    "false",
    "yes",
    "no",
    "1777",
    "0.5",
    "gz",
    "SHA-256",
    "want",
    "TLSv1.2",
    "JKS",
    "/path",
    "/commands2",
    "host",
    "mntr",
    "CN=admin",
    "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
    "TLS_AES_128_GCM_SHA256",
    "RULE:[1:$1]",
    "77",
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "org.apache.zookeeper.audit.Slf4jAuditLogger",
    "digest",
    "x509",
];

/// The value that the key has with this text in zoo.cfg, and where that value is from.
fn value_in(text: &str, name: &str) -> Option<(String, SettingOrigin)> {
    Config::valid_part("zoo.cfg", text, &[]).value(name)
}

/// A value that takes effect for this key, and is not its default.
fn changed_value(name: &str) -> Option<&'static str> {
    let default = value_in("", name).map(|(value, _)| value);
    VALUES.into_iter().find(|value| {
        let line = format!("{name}={value}");
        let Some((new, SettingOrigin::File)) = value_in(&line, name) else { return false };
        let (_, effect) = &Config::setting_effects("zoo.cfg", &line).expect("a line")[0];
        *effect == SettingEffect::Full && Some(new) != default
    })
}

/// Each check reads all processes and services of the host, so one check has to cover all properties.
#[test]
fn every_system_property_makes_the_check_fail_until_the_file_is_fixed() {
    let mut options = String::new();
    let mut settings = Vec::new();
    for key in Key::all() {
        let Some(property) = key.property() else { continue };
        let name = key.name().replace(".N", ".1");
        let Some(value) = changed_value(&name) else {
            let ignored =
                ["authProvider", "allowReverseDnsLookup", "supplier.class", "sslProvider", "canonicalizeHostNames"];
            assert!(ignored.iter().any(|end| name.ends_with(end)), "none of VALUES has an effect on {name}");
            continue;
        };
        options += &format!(" -D{}={value}", property.replace(".N", ".1"));
        settings.push((name, value));
    }
    let root = tempfile::tempdir().expect("a directory");
    fs::create_dir_all(root.path().join("data/version-2")).expect("created");
    fs::write(root.path().join("java.env"), format!("JVMFLAGS='{options}'")).expect("written");

    let report = check_with(root.path(), "", &[]);
    assert!(!report.ready && report.lines_to_add.len() == settings.len(), "{report}");
    for line in &report.lines_to_add {
        let problem = format!("Apache runs with {line},");
        assert!(report.problems.iter().any(|text| text.starts_with(&problem)), "{line}: {report}");
    }

    let args = CheckArgs { config: root.path().join("zoo.cfg"), overrides: Vec::new(), json: false };
    let before = fs::read_to_string(&args.config).expect("there");
    let fixed = fix(&args).expect("writable");
    assert!(fixed.lines_to_add.is_empty() && !fixed.problems.concat().contains("Apache runs with"), "{fixed}");
    assert_eq!(fs::read_to_string(root.path().join("zoo.cfg.before-zkd")).expect("a copy"), before);
    let after = Config::valid_part("zoo.cfg", &fs::read_to_string(&args.config).expect("there"), &[]);
    for (name, value) in settings {
        assert_eq!(after.value(&name), value_in(&format!("{name}={value}"), &name), "{name}");
    }
}

#[test]
fn debians_unchanged_files_and_options_for_the_jvm_are_ready() {
    let root = sample("393-standalone");
    let environment = "NAME=zookeeper\nZOO_LOG4J_PROP=INFO,ROLLINGFILE\nJMXLOCALONLY=true\nJAVA_OPTS=\"\"\n";
    fs::write(root.path().join("environment"), environment).expect("written");
    assert!(check_with(root.path(), "", &[]).ready);
    fs::write(root.path().join("java.env"), "JVMFLAGS='-Xmx4g -XX:+UseG1GC -Dzookeeper.log.dir=/var/log'")
        .expect("written");
    let report = check_with(root.path(), "", &[]);
    assert!(
        report.ready && report.warnings.is_empty() && report.notes.concat().contains("-Xmx4g -XX:+UseG1GC: "),
        "{report}"
    );
}

#[test]
fn a_fix_hides_passwords_keeps_each_old_file_and_changes_nothing_twice() {
    let root = sample("393-standalone");
    let args = CheckArgs { config: root.path().join("zoo.cfg"), overrides: Vec::new(), json: false };
    assert!(!check_with(root.path(), "zookeeper.skipACL=yes\n", &[]).ready, "Apache ignores the line");
    assert!(fix(&args).expect("writable").ready);
    fs::write(root.path().join("environment"), "JAVA_OPTS=-Dzookeeper.ssl.keyStore.password=hush").expect("written");
    let (before, after) = (check(&args).expect("a report"), fix(&args).expect("writable"));
    assert!(!before.ready && after.ready && !format!("{before:?} {after:?}").contains("hush"), "{before}{after}");
    assert!(root.path().join("zoo.cfg.before-zkd.2").is_file() && fix(&args).expect("writable").fixed.is_empty());
    let text = fs::read_to_string(&args.config).expect("there");
    assert!(text.contains("\n#zookeeper.skipACL=yes\n") && text.ends_with("\nssl.keyStore.password=hush\n"), "{text}");
}

#[test]
fn migrate_check_names_a_certificate_for_another_host_and_the_setting_that_accepts_it() {
    let (root, stores) = (sample("393-standalone"), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls"));
    fs::write(root.path().join("data/myid"), "1").expect("written");
    let problems = |host: &str, more: &str| {
        let stores = stores.display();
        let lines = format!(
            "initLimit=5\nsyncLimit=5\nserver.1={host}:1:2\nserver.2=localhost:3:4\nsslQuorum=true\n{more}\n\
             ssl.quorum.keyStore.location={stores}/localhost.pem\nssl.quorum.trustStore.location={stores}/ca.pem"
        );
        check_with(root.path(), &lines, &[]).problems.concat()
    };
    assert!(
        problems("127.0.0.9", "").contains("it is for localhost, not for 127.0.0.9; "),
        "{}",
        problems("127.0.0.9", "")
    );
    for (host, more) in [("localhost", ""), ("0.0.0.0", ""), ("127.0.0.9", "ssl.quorum.hostnameVerification=false")] {
        assert!(!problems(host, more).contains("certificate"), "{host}: {}", problems(host, more));
    }
}

#[test]
fn migrate_check_says_what_a_rollback_needs_and_loses() {
    let root = sample("393-standalone");
    let lines = "secureClientPort=2281\njute.maxbuffer=5000\nprotectQuotasAndRoot=true\nautopurge.purgeInterval=10m\n";
    let advice = check_with(root.path(), lines, &[]).rollback.join("\n");
    for expected in
        ["NettyServerCnxnFactory", "-Djute.maxbuffer=5000", "own settings: protectQuotasAndRoot", "purgeInterval"]
    {
        assert!(advice.contains(expected), "{advice}");
    }
    assert_eq!(check_with(root.path(), "", &[]).rollback, [""; 0]);
}

#[test]
fn an_unknown_key_about_tls_makes_the_check_fail_and_another_does_not() {
    let root = tempfile::tempdir().expect("a directory");
    fs::create_dir_all(root.path().join("data/version-2")).expect("created");
    let is_reported = |report: &MigrationReport, key: &str| {
        let start = format!("zkd does not know {key},");
        report.problems.iter().any(|problem| problem.starts_with(&start))
    };
    fs::write(root.path().join("java.env"), "JVMFLAGS=-Dzookeeper.sasl.mechanisms=x").expect("written");
    let report = check_with(root.path(), "ssl.peer.trustStore.location=/ca.pem\naccessLog=true\n", &[]);
    assert!(!report.ready && is_reported(&report, "ssl.peer.trustStore.location"), "{report}");
    assert!(is_reported(&report, "-Dzookeeper.sasl.mechanisms") && !is_reported(&report, "accessLog"), "{report}");
}
