//! `zkd top` for a whole ensemble, in a pipe and on a terminal, and what clients' text can do to a terminal.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{Mode, OFlags, open};
use rustix::process::Signal;
use rustix::termios::{Winsize, tcsetwinsize};
use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::support::{ADMIN_SERVER, Client, Ensemble, Server, admin_address, binary, eventually, succeed, zkd};

/// Shell commands in a terminal of 80 x 24, which util-linux's `script` provides.
struct Terminal {
    process: Child,
    output: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    /// Prints the terminal's name and settings, runs the commands, and prints their exit status and the settings again.
    fn run(commands: &str) -> Self {
        let script = format!("stty rows 24 cols 80; tty; stty -g; {commands}; echo status $?; stty -g; echo end");
        let mut process = Command::new("script")
            .args(["--quiet", "--flush", "--command", &script, "/dev/null"])
            .env_clear()
            .envs([("TERM", "xterm"), ("SHELL", "/bin/sh"), ("PATH", "/usr/bin:/bin")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script is installed");
        let (mut source, output) = (process.stdout.take().expect("a pipe"), Arc::new(Mutex::new(Vec::new())));
        let sink = Arc::clone(&output);
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = source.read(&mut bytes) {
                sink.lock().expect("no panic").extend_from_slice(&bytes[..count]);
            }
        });
        Self { process, output }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.output.lock().expect("no panic")).into_owned()
    }

    /// Waits for a screen of this many rows that shows all of these texts, and returns its lines.
    #[track_caller]
    fn screen(&self, rows: usize, texts: &[&str]) -> Vec<String> {
        eventually(&format!("the screen shows {texts:?}"), || {
            let text = self.text().replace("\x1b[1m", "").replace("\x1b[m", "");
            assert!(!text.contains("\nend"), "the command has ended: {text}");
            let screen = text.rsplit("\x1b[1;1H").next()?;
            let lines = screen.split("\x1b[2K").skip(1).map(|line| line.split('\x1b').next().unwrap_or_default());
            let lines: Vec<_> = lines.map(str::to_owned).collect();
            (lines.len() == rows && texts.iter().all(|text| screen.contains(text))).then_some(lines)
        })
    }

    /// Sets both sizes at once. `stty` sets one after the other, and the program may draw a screen in between.
    fn resize(&self, rows: u16, columns: u16) {
        let text = self.text();
        let name = text.lines().next().expect("the terminal's name");
        let terminal = open(name, OFlags::RDONLY | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()).expect("opened");
        tcsetwinsize(terminal, Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 }).expect("resized");
    }

    fn press(&mut self, keys: &str) {
        self.process.stdin.as_mut().expect("a pipe").write_all(keys.as_bytes()).expect("typed");
    }

    /// Waits for the end, and checks that the terminal has its earlier settings.
    #[track_caller]
    fn finish(&self) -> String {
        let text = eventually("the command ends", || Some(self.text()).filter(|text| text.ends_with("\nend\r\n")));
        assert_eq!(text.lines().nth(1), text.lines().rev().nth(1), "the settings of the terminal");
        text
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _ended = self.process.wait();
    }
}

/// Calls `check` while a client reads a path as fast as it can, with short pauses.
fn while_hammering<T: Send>(client: &mut Client, path: &str, check: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let check = scope.spawn(check);
        while !check.is_finished() {
            client.get(path).expect("read");
            thread::sleep(Duration::from_millis(2));
        }
        check.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[test]
fn one_member_leads_to_the_clients_of_all() {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    let admin = admin_address(&ensemble[Sid(1)]).to_string();
    succeed(&["status", "--wait", "60s", &admin]);
    let mut client = ensemble[Sid(3)].connect();
    client.create("/hot", "data").expect("created");
    let json =
        while_hammering(&mut client, "/hot", || succeed(&["top", "--json", "--server", &format!("http://{admin}")]));
    let top: Value = serde_json::from_str(&json).expect("JSON");
    let all = &top["ensemble"];
    assert_eq!(all["clients"][0]["member"], 3, "{top}");
    assert!(all["members"][2]["requests"].as_u64() > Some(0), "the first call measures rates as well: {top}");
    assert!(
        top["clients"].as_array().expect("a list").iter().all(|row| row["session"] != all["clients"][0]["session"])
    );
    assert_eq!((&top["command"], &top["error"]), (&"top".into(), &Value::Null), "the named server's own response");
    let largest = all["largest"].as_array().expect("a list");
    assert_eq!(largest.iter().filter(|row| row["path"] == "/hot").count(), 1, "replicated data are listed once");

    let one = succeed(&["top", "--server", &admin, "--member", "2"]);
    assert!(one.lines().nth(1).is_some_and(|line| line.starts_with("2 ")) && !one.contains("\n3 "), "{one}");
    let unknown = zkd(&["top", "--server", &admin, "--member", "7"]);
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("the members are 1, 2, 3"));

    ensemble[Sid(2)].kill();
    let text = succeed(&["top", "--once", "--server", &ensemble[Sid(1)].client_address().to_string()]);
    assert!(text.contains("Not included: Server 2: connection refused"), "{text}");
}

#[test]
fn the_screen_fits_the_terminal_and_q_works_while_a_member_hangs() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let leader = ensemble.leader();
    let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let mut client = ensemble[leader].connect();
    for number in 0..8 {
        client.create(&format!("/{number}{}", "-long".repeat(30)), "data").expect("created");
    }
    client.create("/hot", "").expect("created");
    // The member that is named is the one that will hang.
    let mut terminal = Terminal::run(&format!("'{}' top --server {}", binary(), admin_address(&ensemble[follower])));
    while_hammering(&mut client, "/hot", || {
        let lines = terminal.screen(24, &["Busiest clients", "127.0.0.1:", "/hot", " s old", "leader"]);
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{lines:#?}");
        terminal.press("5");
        terminal.screen(24, &["Busiest clients", "Largest znodes", "…"]);
        terminal.resize(5, 50);
        let lines = terminal.screen(5, &["Busiest clients", "127.0.0.1:"]);
        assert!(lines.iter().all(|line| line.chars().count() <= 50), "{lines:#?}");
        ensemble[follower].signal(Signal::STOP);
        terminal.screen(5, &[&format!("Not included: Server {}.", follower.0), "127.0.0.1:"]);
    });
    let pressed = Instant::now();
    terminal.press("q");
    let text = terminal.finish();
    assert!(pressed.elapsed() < Duration::from_secs(10), "a request to the frozen member takes 20 s");
    assert!(text.contains("\x1b[?25h\x1b[?1049lstatus 0"), "the cursor and the earlier screen are back");
}

#[test]
fn ctrl_c_and_errors_restore_the_terminal() {
    let mut server = Server::standalone(ADMIN_SERVER);
    let command = format!("'{}' top --server http://{}", binary(), admin_address(&server));
    let mut terminal = Terminal::run(&command);
    terminal.screen(24, &["standalone"]);
    terminal.press("\x03");
    assert!(terminal.finish().contains("\x1b[?1049lstatus 130"));
    server.kill();
    let text = Terminal::run(&command).finish();
    assert!(text.contains("\x1b[?1049lzkd: cannot query any admin server") && text.contains("status 1"), "{text}");
}

#[test]
fn text_from_clients_cannot_hide_or_reorder_anything() {
    let (path, data) = ("/日本\u{202e}\u{200b}\u{3164}", "\x1b[2J\u{9b}\u{e0041}");
    let server = Server::standalone(ADMIN_SERVER);
    server.connect().create(path, data).expect("created");
    let (address, directory) = (server.client_address().to_string(), server.data_dir().display().to_string());
    let is_safe = |text: &str| {
        text.contains("日本")
            && !text.contains(|c| "\u{202e}\u{200b}\u{3164}".contains(c) || "\x1b\u{9b}\u{e0041}".contains(c))
    };
    for arguments in [
        &["top", "--server", &address][..],
        &["top", "--server", &address, "--json"],
        &["log", &directory, "--data"],
        &["log", &directory, "--data", "--json"],
        &["snapshot", &directory],
        &["export", &address],
    ] {
        let text = succeed(arguments);
        assert!(is_safe(&text), "{arguments:?}: {text:?}");
    }
    let missing = zkd(&["export", &address, &format!("{path}/missing")]);
    assert!(is_safe(&String::from_utf8_lossy(&missing.stderr)), "{missing:?}");

    let toolkit = server.config_file().with_file_name("zkTxnLogToolkit.sh");
    std::os::unix::fs::symlink(binary(), &toolkit).expect("a link");
    for command in [
        format!("'{}' cli -server {address} ls /", binary()),
        format!("'{}' '{directory}/version-2/log.1'", toolkit.display()),
    ] {
        let shown = Terminal::run(&command).finish();
        assert!(is_safe(&shown), "{command}: {shown:?}");
        let piped = Terminal::run(&format!("{command} | cat")).finish();
        assert!(piped.contains(&path[1..]), "programs get Apache's bytes from {command}: {piped:?}");
    }
}
