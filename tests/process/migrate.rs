//! `zkd migrate check` on data directories of Apache servers: it says what zkd would find at its start, and changes
//! nothing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use zkd_tools::migrate::{CheckArgs, MigrationReport, check};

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
    check(&CheckArgs { config: Some(config), overrides, no_jvm_options: true, ..CheckArgs::default() })
        .expect("a report")
}

pub(crate) fn sample(name: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a directory");
    copy(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/vectors/storage").join(name).join("data"),
        &root.path().join("data"),
    );
    root
}

const ENSEMBLE: &str = "initLimit=10\nsyncLimit=5\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

#[test]
fn a_member_with_a_revoked_certificate_is_a_problem() {
    let root = tempfile::tempdir().expect("a directory");
    let authority = crate::support::Authority::new();
    fs::create_dir(root.path().join("data")).expect("a directory");
    for (name, text) in
        [("data/myid", "1"), ("ca.pem", &authority.certificate()), ("own.pem", &authority.issue("a", &[]))]
    {
        fs::write(root.path().join(name), text).expect("written");
    }
    let stores = root.path().display();
    let is_named = |revoked: &str| {
        let lines = format!(
            "{ENSEMBLE}sslQuorum=true\nssl.quorum.keyStore.location={stores}/own.pem\n\
             ssl.quorum.trustStore.location={stores}/ca.pem\nrevokedClient.old={revoked}\n"
        );
        check_with(root.path(), &lines, &[]).problems.iter().any(|problem| problem.contains("revokedClient.old"))
    };
    assert!(is_named("2100-01-01T00:00:00Z for x509:CN=a"));
    assert!(!is_named("2100-01-01T00:00:00Z for x509:CN=b"));
    assert!(!is_named("1971-01-01T00:00:00Z for x509:CN=a"));
}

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
fn migrate_check_reports_a_members_data_under_a_standalone_configuration() {
    let is_reported = |data_dir: &Path, lines: &str| {
        let report = check_with(data_dir.parent().expect("a parent"), lines, &[]);
        report.problems.iter().any(|problem| problem.contains("server.N entries are missing"))
    };
    let root = sample("393-torn-cut");
    let data = root.path().join("data");
    assert!(is_reported(&data, "") && !is_reported(&data, ENSEMBLE));
    // A restore gives a standalone server an epoch too.
    for epoch in ["0", "131072"] {
        fs::write(data.join("version-2/currentEpoch"), epoch).expect("written");
        assert!(!is_reported(&data, ""), "{epoch}");
    }

    let mut only_voter = crate::support::Ensemble::start(1, "standaloneEnabled=false\n");
    let server = &mut only_voter[zkd_core::wire::ids::Sid(1)];
    server.connect().create("/a", "").expect("created");
    assert!(server.stop().success());
    fs::remove_dir_all(&data).expect("removed");
    copy(&server.data_dir(), &data);
    assert!(data.join("version-2/currentEpoch").exists() && !is_reported(&data, ""));
}

#[test]
fn migrate_check_finds_the_upgrade_steps_in_files_and_settings() {
    let root = tempfile::tempdir().expect("a directory");
    let (data, mut server) = (root.path().join("data"), crate::support::Server::standalone(""));
    server.connect().create("/a", "").expect("created");
    assert!(server.stop().success());
    copy(&server.data_dir(), &data);
    copy(&data.join("version-2"), &data.join("version-2.saved.1"));
    let report = check_with(root.path(), "", &[]);
    assert!(report.ready, "a saved database without later transactions is harmless: {report:?}");

    fs::write(data.join("version-2.saved.1/snapshot.ffff"), "").expect("written");
    fs::write(data.join("version-2/acceptTree"), "").expect("written");
    let report = check_with(root.path(), "logLevel=info,zkd::zab=debug\npeerTimeoutMs=5000\n", &[]);
    for (list, text) in [
        (&report.problems, "version-2.saved.1 has later transactions"),
        (&report.warnings, "acceptTree is ignored"),
        (&report.warnings, "names the module zkd::zab"),
        (&report.notes, "peerTimeoutMs is above its default"),
    ] {
        assert!(list.iter().any(|finding| finding.contains(text)), "{text}: {report:?}");
    }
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
    let ready = check_with(
        root.path(),
        "tickTime=2000\nnio.numWorkerThreads=4\njute.maxbuffer=2000000\n",
        &[("jute.maxbuffer", "2000000")],
    );
    assert!(ready.ready, "{:?}", ready.problems);
    assert_eq!(ready.keys.understood, ["dataDir", "clientPort", "tickTime", "jute.maxbuffer"]);
    assert!(ready.keys.ignored[0].contains("nio.numWorkerThreads has no effect in zkd"));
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
    assert!(report.to_string().contains(": valid, but there are no data to take over\n"), "{report}");
    assert!(check_with(root.path(), "tickTime=soon", &[]).to_string().contains(": NOT READY\n"));
    assert!(!root.path().join("data").exists());
}

#[test]
fn migrate_check_warns_of_what_ends_with_the_jvm() {
    for (file, text, expected) in [
        ("java.env", "JVMFLAGS='-Xmx1g -javaagent:jolokia.jar=password=hush'", Some("-javaagent:jolokia.jar: ")),
        ("zookeeper-env.sh", "export JMXPORT=9999", Some("the JMX port 9999 ")),
        ("environment", "JAVA_OPTS=\"-Dcom.sun.management.jmxremote.port=9010\"\r\n", Some("the JMX port 9010 ")),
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
    fs::write(root.path().join("data/version-2/lastLoggedZxid"), "zxid=0xffffff\nepoch=0\n").expect("written");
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
