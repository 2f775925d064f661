//! What a server says at its start is true, and the command that it offers works when it is pasted into a shell.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::support::hosts::resolve_host_names;
use crate::support::site::{Site, said};
use crate::support::{ADMIN_SERVER, Ensemble, Server, admin_address, binary, eventually, on_terminal};

const TARGET: &str = "zkd::server::greeting";

/// Waits for the line of the greeting that begins with `start`, and returns the rest of it.
#[track_caller]
fn line(log: impl Fn() -> String, start: &str) -> String {
    let start = format!("INFO {TARGET}: {start}");
    eventually(&start, || Some(log().split_once(&start)?.1.split_once('\n')?.0.to_owned()))
}

#[track_caller]
fn row(server: &Server, label: &str) -> String {
    line(|| server.log(), &format!("{label}: "))
}

/// Runs a line in a shell that has none of the server's environment, until it prints `expected`.
#[track_caller]
fn paste(line: &str, expected: &str) {
    let mut shell = Command::new("/bin/sh");
    // The timeout is for busy machines.
    shell.args(["-c", line]).env_clear().env("ZKD_TIMEOUT", "20s").current_dir("/");
    shell.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    resolve_host_names(&mut shell);
    eventually(&format!("`{line}` prints {expected:?}"), || {
        let output = shell.output().expect("a shell");
        assert!(!matches!(output.status.code(), Some(2 | 126 | 127)), "{line}: {}", said(&output));
        said(&output).contains(expected).then_some(())
    });
}

#[track_caller]
fn assert_is_console(url: &str) {
    let address = url.strip_prefix("http://").and_then(|rest| rest.strip_suffix('/')).expect("a URL");
    let mut stream = TcpStream::connect(address).expect("connected");
    write!(stream, "GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("console.css"), "{response}");
}

/// Launches a standalone server whose zoo.cfg has only these lines. Its `dataDir` is relative.
fn launch_with_only(lines: &str) -> Server {
    let mut server = Server::new("");
    server.install("zoo.cfg", &format!("dataDir=data\n{lines}"));
    server.launch();
    server
}

#[test]
fn a_standalone_server_names_the_ports_that_it_got() {
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    for host in ["0.0.0.0", "127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
        let server = launch_with_only(&format!(
            "clientPortAddress={host}\nclientPort=0\nadmin.serverAddress={host}\nadmin.serverPort=0"
        ));
        let headline = line(|| server.log(), concat!("zkd ", env!("CARGO_PKG_VERSION")));
        assert!(headline.ends_with(" has started as a standalone server."), "{headline}");
        assert_eq!(Path::new(&row(&server, "Data")), server.data_dir().canonicalize().expect("it exists"));
        assert_is_console(&row(&server, "Console"));
        paste(&row(&server, "Try"), "  standalone  ");
        assert!(!server.log().contains("token="), "a log gets no link that logs in");
    }
}

#[test]
fn the_command_needs_no_login_and_no_whitelist() {
    let server =
        Server::standalone("enforce.auth.enabled=true\nenforce.auth.schemes=digest\n4lw.commands.whitelist=ruok\n");
    paste(&row(&server, "Try"), "  standalone  ");
}

#[test]
fn the_command_is_zkd_only_if_the_shell_finds_this_binary() {
    let mut server = Server::new("");
    symlink(binary(), server.config_file().with_file_name("zkd")).expect("a link");
    server.set_variable("PATH", server.config_file().parent().expect("a directory"));
    server.set_variable("ZKD_IMAGE", "default");
    // Otherwise the server would search this machine's disks for its data.
    fs::create_dir_all(server.data_dir().join("version-2")).expect("created");
    server.launch();
    assert_eq!(row(&server, "Try"), format!("zkd status {}", server.client_address()));
    assert!(row(&server, "Note").contains("inside the container"));

    let mut server = Server::new("");
    server.install("zkd", "another release");
    server.set_variable("PATH", server.config_file().parent().expect("a directory"));
    server.launch();
    assert!(!row(&server, "Try").starts_with("zkd "));
}

#[test]
fn a_console_that_is_off_has_no_url() {
    for (lines, reason) in [
        (String::new(), "admin.enableServer=false"),
        (format!("{ADMIN_SERVER}admin.console=off"), "admin.console=off"),
        (format!("{ADMIN_SERVER}admin.commandURL=/"), "admin.commandURL=/ takes its URL"),
    ] {
        assert_eq!(row(&Server::standalone(&lines), "Console"), format!("off ({reason})"));
    }
}

#[test]
fn a_member_greets_without_a_quorum_and_without_its_admin_port() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("bound").port();
    let mut ensemble =
        Ensemble::new(3, &format!("{ADMIN_SERVER}admin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n"));
    let member = &mut ensemble[Sid(2)];
    member.launch();
    assert!(line(|| member.log(), "zkd ").ends_with("as server 2, configured as a voter."));
    assert_eq!(row(member, "Console"), "off (the admin server could not open its port)");
    paste(&row(member, "Try"), "  looking  ");
}

#[test]
fn a_server_with_only_tls_for_clients_offers_what_works_without_certificates() {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls").display().to_string();
    let tls = format!(
        "secureClientPortAddress=127.0.0.1\nsecureClientPort=0\n\
         ssl.keyStore.location={stores}/server.pem\nssl.trustStore.location={stores}/ca.pem\n"
    );
    let server =
        launch_with_only(&format!("{tls}admin.serverAddress=127.0.0.1\nadmin.serverPort=0\nadmin.commandURL=/zk"));
    assert!(row(&server, "Try").ends_with(&format!(" status http://{}/zk", admin_address(&server))));
    paste(&row(&server, "Try"), "  standalone  ");

    let server = launch_with_only(&format!("{tls}admin.enableServer=false"));
    assert!(row(&server, "Note").contains("only TLS"));
    paste(&row(&server, "Try"), "--cacert");
}

#[test]
fn a_member_from_zkd_init_offers_its_own_certificates() {
    let site = Site::start("");
    let console = line(|| site.log(1), "Console: ");
    assert!(console.starts_with("https://") && console.ends_with("(needs a client certificate)"), "{console}");
    // The directory of the site has a quote and a space in its name.
    let command = line(|| site.log(1), "Try: ");
    assert!(command.ends_with("/zoo.cfg'"), "{command}");
    paste(&command, "  leader  ");
}

#[test]
fn paths_stay_text_and_json_stays_json() {
    let lines = "dataLogDir=log\\nERROR forged\\u202e\n";
    let server = Server::standalone(lines);
    assert!(row(&server, "Transaction log").ends_with("/log\\nERROR forged\\u{202e}"));

    let mut server = Server::new(lines);
    let mut zkd = Command::new(binary());
    zkd.args(["--log-format", "json"]);
    server.launch_with(zkd);
    eventually("the server greets", || server.log().contains("Try: ").then_some(()));
    server.stop();
    let events: Vec<Value> = server.log().lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let greeting = events.iter().filter(|event| event["target"] == TARGET);
    let messages: Vec<_> = greeting.filter_map(|event| event["fields"]["message"].as_str()).collect();
    assert!(messages[2].ends_with("/log\nERROR forged\u{202e}"), "{messages:?}");
}

#[test]
fn a_terminal_gets_a_paragraph_after_the_lines_that_scripts_wait_for() {
    let directory = tempfile::tempdir().expect("a directory");
    let ready = directory.path().join("ready");
    fs::create_dir(directory.path().join("tmp")).expect("a new directory");
    // A temporary server prints its address after the greeting.
    let shown = |options: &str| {
        on_terminal(&format!(
            "rm -f {ready}; mkfifo {ready}; TMPDIR={}/tmp \"$ZKD\" --temporary {options} > {ready} & read address < {ready}; kill $!; wait",
            directory.path().display(),
            ready = ready.display(),
        ))
    };
    let text = shown("");
    let (log, paragraph) = text.split_once("\n\nzkd ").expect(&text);
    for line in ["listening for clients", "binding to port", "Started AdminServer", "ZooKeeper audit is"] {
        assert!(log.contains(line), "{text}");
    }
    assert!(paragraph.contains("\n  Console:  http://127.0.0.1:") && paragraph.contains("\n  Try:      "), "{text}");
    assert!(paragraph.contains("\n  Log in:   http://127.0.0.1:") && paragraph.contains("/#/?token="), "{text}");
    assert!(!shown("--log-format json").contains("token="));
    assert!(!shown("--log-level warn").contains("has started"));
    assert!(shown("--log-format json").lines().all(|line| line.starts_with('{')));
}
