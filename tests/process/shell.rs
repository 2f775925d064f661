//! `zkd cli` as programs use it, over pipes, and with one command on a terminal.
//! `tests/system/tools/zkcli_shell.py` compares all its commands with Apache's shell.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use zkd_core::wire::ids::Sid;

use crate::support::site::said;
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
    let apaches = format!("Connecting to {address}\n\nWATCHER::\n\n{event}\nvalue\n");
    let shell = format!("\"$ZKD\" cli -server {address}");

    assert_eq!(on_terminal(&format!("{shell} get /a")), "value\n");
    assert_eq!(on_terminal(&format!("{shell} get /b")), "Node does not exist: /b\n");

    let piped = succeed(&["cli", "-server", &address, "get", "/a"]);
    assert_eq!(piped, apaches);
    let piped_on_terminal = on_terminal(&format!("{shell} get /a | cat"));
    assert_eq!(piped_on_terminal, apaches);
    let script = server.config_file().with_file_name("zkCli.sh");
    symlink(binary(), &script).expect("a link");
    let of_script = on_terminal(&format!("{} -server {address} get /a", script.display()));
    assert_eq!(of_script, apaches);

    let watched = on_terminal(&format!("printf 'get -w /a\\nset /a new\\n' | {shell}"));
    assert!(watched.contains(event) && watched.contains("type:NodeDataChanged path:/a"), "{watched}");

    server.stop();
    let failed = on_terminal(&format!("{shell} get /a"));
    assert!(failed.contains("ConnectionLoss") && failed.contains(&format!("cannot connect to {address}")), "{failed}");
}

#[test]
fn the_result_of_one_command_is_the_last_line_also_on_a_busy_host() {
    let server = Server::standalone("");
    let address = server.client_address().to_string();
    // The shells compete for the processors, which delays the threads that print their events.
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..5 {
                    let output = succeed(&["cli", "-server", &address, "ls", "/"]);
                    assert_eq!(output.lines().last(), Some("[zookeeper]"), "{output}");
                }
            });
        }
    });
}

#[test]
fn unclear_input_is_refused_before_anything_is_changed() {
    let server = Server::standalone("");
    let mut client = server.connect();
    for path in ["/jobs", "/jobs old", "/other"] {
        client.create(path, "text").expect("created");
    }
    let address = server.client_address().to_string();
    let script = server.config_file().with_file_name("zkCli.sh");
    symlink(binary(), &script).expect("a link");
    let run = |program: &mut Command, words: &[&[u8]], input: &[u8]| {
        program.args(words.iter().map(|word| OsStr::from_bytes(word))).env("ZKD_SERVER", &address);
        let mut shell =
            program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("zkd runs");
        shell.stdin.take().expect("a pipe").write_all(input).expect("the shell reads");
        let output = shell.wait_with_output().expect("a child");
        (output.status.code(), said(&output))
    };
    let cases: [(&[&[u8]], &[u8], _, _); 8] = [
        (&[b"--sever=other:2181", b"deleteall", b"/jobs"], b"", 2, "no option --sever"),
        (&[b"-sother:2181", b"deleteall", b"/jobs"], b"", 2, "no option -sother"),
        (&[b"-server"], b"", 2, "no argument found"),
        (&[b"set", b"/jobs", b"Gr\xfc\xdfe"], b"", 2, "is not UTF-8"),
        (&[], b"set /jobs Gr\xfc\xdfe\ndelete /jobs\n", 1, "is not UTF-8"),
        (&[], b"deleteall \"/jobs old\n", 1, "is not closed"),
        (&[], b"deleteall /jobs old\n", 1, "deleteall path"),
        (&[], b"delete /jobs old\n", 1, "delete [-v version] path"),
    ];
    for (words, input, status, reason) in cases {
        let (code, said) = run(&mut command(&["cli"]), words, input);
        assert!(code == Some(status) && said.contains(reason), "{reason}: {code:?}: {said}");
        assert_eq!(client.get("/jobs").expect("kept").0, "text");
    }

    let (code, said) = run(&mut Command::new(&script), &[b"-verbose", b"delete", b"/other", b"0"], b"");
    assert!(code == Some(0) && said.contains("warning: the shell has no option -verbose"), "{code:?}: {said}");
    assert_eq!(run(&mut command(&["cli"]), &[], "\u{feff}deleteall \"/jobs old\"\r\n".as_bytes()).0, Some(0));
    assert_eq!(
        client.children("/").map(|mut names| names.extract_if(.., |name| name != "zookeeper").collect()),
        Ok(vec!["jobs".to_owned()])
    );
}

#[test]
fn a_command_that_has_done_only_a_part_fails() {
    let server = Server::standalone("");
    let address = server.client_address().to_string();
    let run = |line: &str| zkd(&[&["cli", "-server", &address], &*line.split(' ').collect::<Vec<_>>()].concat());
    for line in ["create /a", "create /a/kept x world:anyone:cr", "create /a/kept/child", "create /a/z"] {
        assert!(run(line).status.success(), "{line}");
    }
    for (line, text) in
        [("deleteall /a", "Failed to delete some"), ("setAcl -R /a world:anyone:ra", "NoAuth for /a/kept")]
    {
        let output = run(line);
        assert!(output.status.code() == Some(1) && said(&output).contains(text), "{line}: {}", said(&output));
    }
    assert!(said(&run("getAcl /a/z")).contains(": ra\n"), "a refusal does not stop setAcl");
}
