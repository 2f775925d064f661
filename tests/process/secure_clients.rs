//! The tools of the command line with TLS and SASL, as a user sets them up: with one file for all of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, IsCa, KeyPair, SanType};
use tempfile::TempDir;

use crate::support::{Ensemble, LOCALHOST_ADMIN_SERVER, Server, admin_address, command, eventually};

const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

/// A server that takes TLS and plaintext at its client port, and knows the user bob.
struct Place {
    directory: TempDir,
    server: Server,
}

impl Place {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let jaas = directory.path().join("server.jaas");
        fs::write(&jaas, format!("Server {{ {MODULE} user_bob=\"secret\"; }};")).expect("written");
        let server = Server::standalone(&format!(
            "client.portUnification=true\nssl.clientAuth=want\nssl.keyStore.location={}\nssl.trustStore.location={}\n\
             authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
             java.security.auth.login.config={}\n",
            test_file("server.pem").display(),
            test_file("ca.pem").display(),
            jaas.display(),
        ));
        Self { directory, server }
    }

    fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        fs::write(&path, text).expect("written");
        path.display().to_string()
    }

    fn address(&self) -> String {
        self.server.client_address().to_string()
    }

    /// A file with settings for TLS, and these lines.
    fn tls_file(&self, lines: &str) -> String {
        let trust_store = test_file("ca.pem");
        let tls =
            format!("zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location={}\n", trust_store.display());
        self.file("client.cfg", &(tls + lines))
    }

    /// Runs a command of the shell with this file.
    fn shell(&self, configuration: &str, words: &[&str]) -> Output {
        let address = self.address();
        let mut arguments = vec!["cli", "-client-configuration", configuration, "-server", &address];
        arguments.extend(words);
        command(&arguments).output().expect("zkd runs")
    }
}

/// Keys and certificates for `localhost`, and the authority that has signed them.
fn test_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls").join(name)
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], b"\n--\n", &output.stderr].concat()).into_owned()
}

/// The server's certificate is not for the address that it has in this test.
const ANY_HOST: &str = "zookeeper.ssl.hostnameVerification=false\n";

#[test]
fn one_file_gives_all_tools_tls_and_a_login() {
    let place = Place::new();
    let own = test_file("server.pem");
    let jaas = place.file("jaas", &format!("Client {{ {MODULE} username=bob password=secret; }};"));
    let lines = format!(
        "{ANY_HOST}zookeeper.ssl.keyStore.location={}\njava.security.auth.login.config={jaas}\n",
        own.display()
    );
    let file = place.tls_file(&lines);
    let identities = place.shell(&file, &["whoami"]);
    let identities = String::from_utf8(identities.stdout).expect("text");
    assert!(identities.contains("sasl: bob\n") && identities.contains("x509: O=zkd,CN=server"), "{identities}");
    let created = place.shell(&file, &["create", "/bobs", "his", "sasl:bob:cdrwa"]);
    assert!(created.status.success(), "{}", said(&created));

    let run = |arguments: &[&str]| {
        let output = command(arguments).args(["--client-configuration", &file]).output().expect("zkd runs");
        assert!(output.status.success(), "{}", said(&output));
        String::from_utf8(output.stdout).expect("text")
    };
    let export = run(&["export", &place.address(), "/bobs"]);
    assert!(export.contains("his"), "{export}");
    let copy = place.file("copy", &export);
    run(&["import", &copy, "--server", &place.address(), "--to", "/copy"]);
    run(&["bench", "load", "--server", &place.address(), "--connections", "2", "--count", "50", "--znodes", "5"]);

    let anonymous = place.shell(&place.file("none.cfg", ""), &["get", "/copy"]);
    assert!(said(&anonymous).contains("Insufficient permission : /copy"), "{}", said(&anonymous));
}

#[test]
fn the_flags_of_a_jvm_count_as_well() {
    let place = Place::new();
    let flags = format!(
        "-Xmx256m -Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location={} -Dzookeeper.{}",
        test_file("ca.pem").display(),
        ANY_HOST.trim_end().trim_start_matches("zookeeper."),
    );
    let address = place.address();
    let mut shell = command(&["cli", "-server", &address, "getAcl", "/"]);
    let output = shell.env("CLIENT_JVMFLAGS", &flags).output().expect("zkd runs");
    assert!(said(&output).contains("'world,'anyone"), "{}", said(&output));
    let output = command(&["export", &address, "/"]).env("JVMFLAGS", flags).output().expect("zkd runs");
    assert!(output.status.success(), "{}", said(&output));
}

#[test]
fn the_shell_says_why_it_cannot_connect() {
    let place = Place::new();
    let refused = |file: &str| {
        let output = place.shell(file, &["ls", "/"]);
        assert_eq!(output.status.code(), Some(1), "{}", said(&output));
        String::from_utf8(output.stderr).expect("text")
    };
    let other_host = refused(&place.tls_file(""));
    assert!(other_host.contains("its certificate is not for 127."), "{other_host}");
    let stranger = format!("{ANY_HOST}zookeeper.ssl.trustStore.location={}\n", test_file("v1-ca.pem").display());
    let untrusted = refused(&place.tls_file(&stranger));
    assert!(untrusted.contains("not signed by any authority in zookeeper.ssl.trustStore"), "{untrusted}");

    let jaas = place.file("wrong.jaas", &format!("Client {{ {MODULE} username=bob password=guess; }};"));
    let login = place.file("login.cfg", &format!("java.security.auth.login.config={jaas}\n"));
    let wrong = refused(&login);
    assert!(wrong.contains("authentication has failed: unknown user or wrong password"), "{wrong}");
    assert!(!wrong.contains("guess"), "{wrong}");
    let arguments = ["export", &place.address(), "/", "--client-configuration", &login];
    let export = command(&arguments).output().expect("zkd runs");
    assert!(said(&export).contains("authentication has failed"), "{}", said(&export));

    let other_section = format!("java.security.auth.login.config={jaas}\nzookeeper.sasl.clientconfig=Other\n");
    let output = place.shell(&place.file("other.cfg", &other_section), &["ls", "/"]);
    assert!(output.status.success() && said(&output).contains("there is no section Other"), "{}", said(&output));
}

#[test]
fn a_uri_identifies_a_client_everywhere_and_a_refused_one_learns_why() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let mut root = CertificateParams::default();
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = CertifiedIssuer::self_signed(root, KeyPair::generate().expect("a key")).expect("signed");
    fs::write(path("ca.pem"), root.pem()).expect("written");
    let issue = |name: &str, uri: &str, until: i32| {
        let (mut wanted, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
        wanted.distinguished_name = DistinguishedName::new();
        wanted.not_after = rcgen::date_time_ymd(until, 1, 1);
        wanted.subject_alt_names.push(SanType::URI(uri.try_into().expect("ASCII")));
        let certificate = wanted.signed_by(&key, &root).expect("signed");
        fs::write(path(&format!("{name}.pem")), key.serialize_pem() + &certificate.pem()).expect("written");
        let lines = format!(
            "zookeeper.client.secure=true\n{ANY_HOST}zookeeper.ssl.trustStore.location={}\n\
             zookeeper.ssl.keyStore.location={}.pem\n",
            path("ca.pem"),
            path(name)
        );
        fs::write(path(name), lines).expect("written");
    };
    for name in ["server", "app", "other", "admin"] {
        issue(name, &format!("spiffe://example.com/{name}"), 2100);
    }
    issue("nameless", "CN=app", 2100);
    issue("expired", "spiffe://example.com/app", 2020);
    let stores = ["ssl", "ssl.quorum"].map(|prefix| {
        format!("{prefix}.keyStore.location={}\n{prefix}.trustStore.location={}\n", path("server.pem"), path("ca.pem"))
    });
    let lines = format!(
        "{LOCALHOST_ADMIN_SERVER}{}admin.forceHttps=true\nadmin.needClientAuth=true\nclient.portUnification=true\naudit.enable=true\n\
         ssl.clientIdentity=uri\nX509AuthenticationProvider.superUser=spiffe://example.com/admin\n",
        stores.concat()
    );
    let ensemble = Ensemble::start(2, &lines);
    let leader = ensemble.leader();
    let follower = &ensemble[ensemble.sids().find(|sid| *sid != leader).expect("two servers")];
    let address = follower.client_address().to_string();
    let shell = |name: &str, words: &str, expected: &str| {
        let mut shell = command(&["cli", "-client-configuration", &path(name), "-server", &address]);
        let text = said(&shell.args(words.split(' ')).output().expect("zkd runs"));
        assert!(text.contains(expected), "{name}, {words}: {text}");
        text
    };
    shell("app", "whoami", "x509: spiffe://example.com/app\n");
    shell("app", "create /a secret auth::cdrwa,x509:spiffe://example.com/other:r", "Created /a");
    shell("other", "getAcl /a", "'x509,'spiffe://example.com/app\n");
    shell("other", "set /a new", "Insufficient permission");
    shell("admin", "get /a", "secret");
    assert!(!shell("nameless", "whoami", "ip: ").contains("x509"));
    eventually("the audit log has the id", || {
        let is_entry = |line: &str| line.contains("spiffe://example.com/app") && line.contains("create");
        follower.log().lines().any(is_entry).then_some(())
    });

    shell("admin", "setAcl / x509:spiffe://example.com/app:cdrwa,world:anyone:r", "");
    let admin = format!("https://{}", admin_address(follower));
    for (name, is_operator) in [("app", false), ("admin", true), ("other", false)] {
        let mut backup = command(&["backup", "--server", &admin, "--client-configuration", &path(name)]);
        let output = backup.arg(path(&format!("backup-{name}"))).output().expect("zkd runs");
        assert_eq!(output.status.success(), is_operator, "{name}: {}", said(&output));
    }

    let refused = shell("expired", "ls /", "expired at 2020-01-01");
    assert!(!refused.contains("another server"), "{refused}");
    eventually("the server names the cause", || follower.log().contains("expired at 2020-01-01").then_some(()));
}
