//! `zkd cli` as programs use it, over pipes, and with one command on a terminal.
//! `tests/system/tools/zkcli_shell.py` compares all its commands with Apache's shell.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::process::Stdio;

use zkd_core::wire::ids::Sid;

use crate::support::{Ensemble, Server, binary, command, eventually, on_terminal, succeed, zkd};

#[test]
fn with_r_it_reads_from_a_server_without_a_quorum() {
    let mut ensemble = Ensemble::new(3, "readonlymode.enabled=true\n");
    let (alone, other) = (Sid(1), Sid(2));
    ensemble[alone].launch();
    eventually("the server is read-only", || {
        let answer = ensemble[alone].four_letter_word("isro").ok()?;
        (answer == "ro").then_some(())
    });
    let address = ensemble[alone].client_address().to_string();
    let run = |words: &[&str]| {
        let output = zkd(&[&["cli", "-server", &address], words].concat());
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code(), said)
    };
    let (code, said) = run(&["-r", "ls", "/"]);
    assert!(code == Some(0) && said.contains("[zookeeper]"), "{code:?}: {said}");
    let (code, said) = run(&["-r", "create", "/a"]);
    assert!(code == Some(1) && said.contains("Not a read-only call: /a"), "{code:?}: {said}");
    let (code, said) = run(&["ls", "/"]);
    assert!(code == Some(1) && said.contains("ConnectionLoss"), "without -r: {code:?}: {said}");

    // The shell changes to a server that takes writes as soon as there is one.
    let servers = format!("{address},{}", ensemble[other].client_address());
    let mut shell = command(&["cli", "-r", "-server", &servers]);
    let shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut shell = shell.spawn().expect("zkd runs");
    let mut lines = BufReader::new(shell.stdout.take().expect("a pipe")).lines().map(|line| line.expect("text"));
    let mut wait_for =
        |text: &str| assert!(lines.any(|line| line.contains(text)), "the shell has ended without {text}");
    wait_for("state:ConnectedReadOnly");
    ensemble[other].launch();
    wait_for("state:SyncConnected");
    shell.stdin.take().expect("a pipe").write_all(b"create /a written\nget /a\nquit\n").expect("the shell reads");
    wait_for("written");
    assert!(shell.wait().expect("a child").success());
}

#[test]
fn only_one_command_of_zkd_cli_on_a_terminal_omits_the_connection() {
    let mut server = Server::standalone("");
    server.connect().create("/a", "value").expect("created");
    let address = server.client_address().to_string();
    let event = "WatchedEvent state:SyncConnected type:None path:null zxid: -1";
    let apaches = format!("Connecting to {address}\n\nWATCHER::\n\n{event}\n");
    let is_apaches = |text: &str| text.replacen("value\n", "", 1) == apaches && text.contains("value\n");
    let shell = format!("\"$ZKD\" cli -server {address}");

    assert_eq!(on_terminal(&format!("{shell} get /a")), "value\n");
    assert_eq!(on_terminal(&format!("{shell} get /b")), "Node does not exist: /b\n");

    let piped = succeed(&["cli", "-server", &address, "get", "/a"]);
    assert!(is_apaches(&piped), "{piped}");
    let piped_on_terminal = on_terminal(&format!("{shell} get /a | cat"));
    assert!(is_apaches(&piped_on_terminal), "{piped_on_terminal}");
    let script = server.config_file().with_file_name("zkCli.sh");
    symlink(binary(), &script).expect("a link");
    let of_script = on_terminal(&format!("{} -server {address} get /a", script.display()));
    assert!(is_apaches(&of_script), "{of_script}");

    let watched = on_terminal(&format!("printf 'get -w /a\\nset /a new\\n' | {shell}"));
    assert!(watched.contains(event) && watched.contains("type:NodeDataChanged path:/a"), "{watched}");

    server.stop();
    let failed = on_terminal(&format!("{shell} get /a"));
    assert!(failed.contains("ConnectionLoss") && failed.contains(&format!("cannot connect to {address}")), "{failed}");
}
