//! One grammar for all commands that talk to servers: any address, TLS, logins and JSON.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Output;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;
use std::{fs, thread};

use serde_json::Value;
use zkd_core::database::auth::digest_id;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::OPEN_ACL;

use crate::support::{
    ADMIN_SERVER, EPHEMERAL, Ensemble, LOCALHOST_ADMIN_SERVER, Server, admin_address, command, eventually, succeed, zkd,
};

const SHORT_LOAD: &str = "--connections 2 --count 5 --znodes 2 --warmup 0";

fn tls_file(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls").join(name).display().to_string()
}

/// The path of a file next to a server's configuration.
fn beside(server: &Server, name: &str) -> String {
    server.config_file().with_file_name(name).display().to_string()
}

/// Runs a command line whose words have no spaces.
fn run(line: &str, variables: &[(&str, &str)]) -> Output {
    command(&line.split(' ').collect::<Vec<_>>()).envs(variables.iter().copied()).output().expect("zkd runs")
}

#[track_caller]
fn printed(output: Output) -> String {
    assert!(output.status.success(), "{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[track_caller]
fn json(output: Output) -> Value {
    serde_json::from_str(&printed(output)).expect("JSON")
}

#[track_caller]
fn refused(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(words), "{}: {said}", output.status);
}

#[test]
fn the_version_names_the_commit() {
    let printed = succeed(&["--version"]);
    let commit = printed
        .strip_prefix(concat!("zkd ", env!("CARGO_PKG_VERSION"), " ("))
        .and_then(|rest| rest.strip_suffix(")\n"));
    let is_in_git = Path::new(env!("CARGO_MANIFEST_DIR")).join(".git").exists();
    let is_hash = |commit: &str| commit.len() == 7 && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
    assert!(commit.is_some_and(|commit| is_hash(commit) || !is_in_git), "{printed}");
}

#[test]
fn all_commands_have_the_same_options_and_hide_earlier_spellings() {
    /// The help of a command that has no subcommands, or that runs without one.
    fn leaves(words: &[&str], all: &mut Vec<(String, String)>) {
        let help = succeed(&[words, &["-h"]].concat());
        match help.split_once("\nCommands:\n").filter(|_| words != ["backup"]) {
            None => all.push((words.join(" "), help)),
            Some((_, list)) => {
                let lines = list.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
                let names = lines.filter_map(|line| line.split_whitespace().next());
                names.filter(|name| *name != "help").for_each(|name| leaves(&[words, &[name]].concat(), all));
            }
        }
    }
    let mut helps = Vec::new();
    let commands = "status probe top backup export import bench member leader session rebalance reload trace";
    commands.split(' ').for_each(|name| leaves(&[name], &mut helps));
    for (name, help) in helps {
        let options: Vec<_> =
            help.lines().flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-'))).collect();
        for option in "--server --tls --cacert --cert --key --auth --auth-file --timeout --json --config".split(' ') {
            assert!(options.contains(&option), "zkd {name} lacks {option}");
        }
    }
}

#[test]
fn each_kind_of_address_works_with_tls_only() {
    let (ca, own) = (tls_file("ca.pem"), tls_file("server.pem"));
    let stores = |prefix| format!("{prefix}.keyStore.location={own}\n{prefix}.trustStore.location={ca}\n");
    let settings = format!(
        "{LOCALHOST_ADMIN_SERVER}admin.forceHttps=true\nadmin.needClientAuth=true\nadmin.rateLimiterIntervalInMS=0\n\
         admin.operators=x509:O=zkd,CN=server\n{}{}",
        stores("ssl"),
        stores("ssl.quorum")
    );
    let mut server = Server::new(&settings);
    // The certificate is for 127.0.0.1.
    let ports = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let [client, admin] = ports.map(|port| port.local_addr().expect("bound"));
    let ports = format!("secureClientPort={}\nadmin.serverPort={}\n", client.port(), admin.port());
    let text = format!("dataDir={}\nsecureClientPortAddress=127.0.0.1\n{settings}{ports}", server.data_dir().display());
    fs::write(server.config_file(), text).expect("written");
    server.launch();
    let tls = [("ZKD_CACERT", &*ca), ("ZKD_CERT", &*own)];
    printed(run(&format!("status --wait 60s --server {client}"), &tls));
    let (file, backups) = (beside(&server, "a.jsonl"), beside(&server, "backups"));
    fs::write(&file, "{\"path\":\"/\",\"data\":\"hello\"}\n").expect("written");

    let places = [client.to_string(), admin.to_string(), format!("https://{admin}"), beside(&server, "zoo.cfg")];
    for (number, place) in places.iter().enumerate() {
        // A zoo.cfg names the certificates itself.
        let tls = if place.ends_with(".cfg") { &[][..] } else { &tls };
        let run = |line: &str| run(&format!("{line} --json --server {place}"), tls);
        assert_eq!(json(run(&format!("import {file} --to /{number}")))["written"], 1, "{place}");
        assert!(printed(run(&format!("export /{number}"))).contains("\"hello\""), "{place}");
        assert_eq!(json(run(&format!("bench {SHORT_LOAD}")))["ops"], 5, "{place}");
        assert_eq!(json(run(&format!("backup {backups}")))["has_log"], true, "{place}");
        assert_eq!(json(run("top"))["ensemble"]["members"][0]["role"], "standalone", "{place}");
    }
    refused(&run(&format!("backup {backups} --server https://{admin} --cacert {ca}"), &[]), "certificate");
    refused(&run(&format!("top --server {client}"), &[]), "--cacert");
    refused(&run(&format!("export {client} --timeout 500ms"), &[]), "--cacert");
    refused(&run(&format!("bench --server {client}"), &[]), "--cacert");
}

#[test]
fn a_certificate_names_an_operator_even_if_clients_have_no_tls() {
    let (ca, own) = (tls_file("ca.pem"), tls_file("server.pem"));
    for (operator, is_named) in [("O=zkd,CN=server", true), ("O=zkd,CN=another", false)] {
        let server = Server::standalone(&format!(
            "{LOCALHOST_ADMIN_SERVER}admin.forceHttps=true\nadmin.needClientAuth=true\nadmin.operators=x509:{operator}\n\
             ssl.quorum.keyStore.location={own}\nssl.quorum.trustStore.location={ca}\n"
        ));
        let backup = format!("backup {} --server https://{}", beside(&server, "backups"), admin_address(&server));
        let result = run(&backup, &[("ZKD_CACERT", &*ca), ("ZKD_CERT", &*own)]);
        if is_named {
            printed(result);
        } else {
            refused(&result, "admin.operators=x509:O=zkd,CN=server");
        }
    }
}

#[test]
fn logins_have_both_syntaxes_and_the_earlier_variable_of_backup() {
    let (ca, own) = (tls_file("ca.pem"), tls_file("server.pem"));
    let server = Server::standalone(&format!(
        "{LOCALHOST_ADMIN_SERVER}admin.rateLimiterIntervalInMS=0\nadmin.portUnification=true\nadmin.needClientAuth=false\n\
         ssl.quorum.keyStore.location={own}\nadmin.operators=digest:{}\n",
        digest_id(b"ann:secret")
    ));
    let (address, admin) = (server.client_address().to_string(), admin_address(&server).to_string());
    succeed(&["cli", "-server", &address, "setAcl", "/", &format!("digest:{}:cdrwa", digest_id(b"ann:secret"))]);
    let (backups, file) = (beside(&server, "backups"), beside(&server, "login"));
    let backup = format!("backup {backups} --server {admin}");
    refused(&run(&format!("{backup} --auth digest:bob:other"), &[]), "Not authorized");
    refused(&run(&backup, &[("ZKD_BACKUP_AUTH", "digest:ann:wrong")]), "Not authenticated");
    printed(run(&format!("{backup} --auth ip"), &[]));
    printed(run(&backup, &[]));
    refused(&run(&format!("bench --server {address} {SHORT_LOAD}"), &[]), "NoAuth");
    for login in ["digest ann:secret", "digest:ann:secret"] {
        fs::write(&file, format!("{login}\n")).expect("written");
        succeed(&["backup", &backups, "--server", &format!("https://{admin}"), "--cacert", &ca, "--auth", login]);
        printed(run(&format!("{backup} --auth-file {file}"), &[("ZKD_BACKUP_AUTH", "digest ann:wrong")]));
        printed(run(&backup, &[("ZKD_BACKUP_AUTH", login), ("ZKD_AUTH", "digest:bob:other")]));
        succeed(&["export", &address, "--auth", login]);
        let bench = format!("bench --server {address} {SHORT_LOAD} --session-timeout 9s --seconds 1m");
        printed(run(&bench, &[("ZKD_AUTH", login)]));
    }
}

#[test]
fn export_tells_its_source_from_its_path() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/app", "").expect("created");
    client.create("/app/a", "inside").expect("created");
    let (address, directory) = (server.client_address().to_string(), server.data_dir().display().to_string());
    let header = |line: &str, variables: &[(&str, &str)]| {
        let text = printed(run(line, variables));
        assert!(text.contains("inside"), "{line}: {text}");
        let header: Value = serde_json::from_str(text.lines().next().expect("a header")).expect("JSON");
        ["source", "path"].map(|field| header[field].as_str().expect("text").to_owned())
    };
    let named = [("ZKD_SERVER", &*address)];
    assert_eq!(header(&format!("export --server {address} /app/"), &[]), [&address, "/app"]);
    assert_eq!(header(&format!("export --server {address}/app /a"), &[]), [&format!("{address}/app"), "/a"]);
    assert_eq!(header("export /", &named), [&address, "/"]);
    assert_eq!(header(&format!("export {directory}"), &named), [&directory, "/"]);
    for line in ["export".to_owned(), "import".to_owned(), format!("export {directory} /app --server {address}")] {
        let output = run(&line, &[]);
        refused(&output, "--server");
        assert_eq!(output.status.code(), Some(2), "{line}");
    }
}

/// Forwards connections to a server, and reports the first byte of each.
fn relay(server: &Server) -> (SocketAddr, Receiver<u8>) {
    let (listener, to) = (TcpListener::bind("127.0.0.1:0").expect("a free port"), server.client_address());
    let (address, (sender, first_bytes)) = (listener.local_addr().expect("bound"), channel());
    thread::spawn(move || {
        for mut client in listener.incoming().map_while(Result::ok) {
            let (mut first, mut server) = ([0], TcpStream::connect(to)?);
            client.read_exact(&mut first)?;
            sender.send(first[0]).map_err(io::Error::other)?;
            server.write_all(&first)?;
            for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
                thread::spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write)));
            }
        }
        io::Result::Ok(())
    });
    (address, first_bytes)
}

#[test]
fn a_client_port_gets_sessions_and_nothing_else() {
    let server = Server::standalone(ADMIN_SERVER);
    let (address, first_bytes) = relay(&server);
    printed(run(&format!("bench idle --connections 3 --seconds 0s --server {address}"), &[]));
    printed(run(&format!("export {address}"), &[]));
    // A session begins with the length of a short frame, and any other request with a letter.
    assert_eq!(first_bytes.try_iter().collect::<Vec<_>>(), [0; 4]);
    let began = Instant::now();
    let waited = json(run(
        &format!("bench wait --root /zookeeper --seconds 90s --json --server {}", admin_address(&server)),
        &[],
    ));
    assert!(waited["waited_ms"].is_number() && began.elapsed().as_secs() < 90, "an admin port is recognised at once");
}

#[test]
fn a_backup_fails_over_to_members_that_it_has_found() {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    let leader = ensemble.leader();
    let named: Sid = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let (address, backups) = (ensemble[named].client_address().to_string(), beside(&ensemble[leader], "backups"));
    succeed(&["status", "--wait", "60s", &address]);
    let mut backup = command(&["backup", &backups, "--server", &address, "--continuous", "--log-every", "20ms"]);
    let mut backup = KilledAtEnd(backup.stderr(std::process::Stdio::null()).spawn().expect("zkd starts"));
    let has = |path: &str| zkd(&["export", &backups, path]).status.success().then_some(());
    let mut client = ensemble[leader].connect();
    client.create("/before", "").expect("created");
    eventually("the backup has begun", || has("/before"));
    ensemble[named].kill();
    client.create("/after", "").expect("created");
    eventually("the backup continues", || has("/after"));
    assert!(backup.0.try_wait().expect("a child").is_none());
}

struct KilledAtEnd(std::process::Child);

impl Drop for KilledAtEnd {
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

#[test]
fn a_misspelt_command_or_log_level_is_refused_with_the_right_words() {
    for (arguments, hint) in [(&["staus"][..], "`zkd status`"), (&["--log-level", "verbose", "zoo.cfg"], "debug")] {
        let output = zkd(arguments);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(hint), "{said}");
    }
}

#[test]
fn the_shell_and_the_commands_use_the_server_and_chroot_of_the_environment() {
    let server = Server::standalone(ADMIN_SERVER);
    let mut client = server.connect();
    client.create("/app", "").unwrap();
    client.create_with("/app/owner", "value", EPHEMERAL, OPEN_ACL).unwrap();
    let run = |arguments| {
        let output = command(arguments).env("ZKD_SERVER", format!("{}/app", server.client_address())).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(run(&["cli", "-quiet", "get", "/owner"][..]), "value\n");
    assert!(run(&["session", "show", "/owner", "--timeout", "20s"]).contains("/app/owner"));
}

#[test]
fn checks_work_beside_jvm_flags_that_are_meant_for_zkcli() {
    let server = Server::standalone(ADMIN_SERVER);
    let address = server.client_address().to_string();
    let missing_store = "-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=/missing.jks";
    for flags in ["-Djava.security.auth.login.config=/missing.conf", missing_store] {
        for arguments in [&["probe", "ready"][..], &["status"]] {
            let mut check = command(arguments);
            let output =
                check.args(["--timeout", "20s", "--server", &address]).env("CLIENT_JVMFLAGS", flags).output().unwrap();
            assert!(output.status.success(), "{arguments:?} {flags}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
}
