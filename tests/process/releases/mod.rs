//! The promises to earlier releases (CONTRIBUTING.md, "Promises"): what 0.6.0 offered is still there, and the files that any release
//! wrote open whole. `scripts/record-release` has recorded each release in `tests/data/releases`.

mod init;
mod killed;
mod shared_settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use regex_lite::Regex;
use serde_json::Value;
use zkd_core::config::{Config, SettingEffect};

use crate::support::{ADMIN_SERVER, Ensemble, Server, TIMEOUT, admin_address, command, succeed, zkd};

const PROMETHEUS: &str = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
                          metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort=0\n";
/// Lines of the shell that are not the response to a command.
const SHELL_GREETING: [&str; 5] = ["Connecting to", "Welcome to", "JLine support", "WATCHER::", "WatchedEvent"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The directories of the releases that have this file or directory; at least one.
fn releases_with(name: &str) -> Vec<PathBuf> {
    let releases = entries(&root().join("tests/data/releases"));
    let found: Vec<_> = releases.filter(|release| release.join(name).exists()).collect();
    assert!(!found.is_empty(), "no release has {name}");
    found
}

/// This file or directory of each release that has it.
fn recordings_of(name: &str) -> Vec<PathBuf> {
    releases_with(name).iter().map(|release| release.join(name)).collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path())
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    entries(directory).flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn copy_directory(from: &Path, to: &Path) {
    for file in files_below(from) {
        let copy = to.join(file.strip_prefix(from).expect("below it"));
        fs::create_dir_all(copy.parent().expect("a parent")).expect("a new directory");
        fs::copy(file, copy).expect("copied");
    }
}

fn text_of(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// The lines of this recorded file for which `holds`, which gets their columns, is false.
fn broken_promises(file: &str, mut holds: impl FnMut(&[&str]) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for directory in releases_with(file) {
        let release = directory.file_name().and_then(|name| name.to_str()).expect("a name");
        let text = fs::read_to_string(directory.join(file)).expect("a recording");
        assert!(!text.is_empty(), "{file} of {release} is empty");
        for line in text.lines() {
            if !holds(&line.split('\t').collect::<Vec<_>>()) {
                broken.push(format!("{release}: {}", line.replace('\t', " ")));
            }
        }
    }
    broken
}

#[track_caller]
fn assert_none(broken: &[String]) {
    assert!(broken.is_empty(), "these promises of releases are broken:\n{}", broken.join("\n"));
}

/// What `-h` says about a command; nothing if there is no such command.
fn help(command: &str) -> String {
    let output = zkd(&command.split(' ').skip(1).chain(["-h"]).collect::<Vec<_>>());
    // Long descriptions continue on lines of their own.
    let continuation = Regex::new(r"\n {7,}").expect("a pattern");
    let text = continuation.replace_all(&String::from_utf8(output.stdout).expect("text"), " ").into_owned();
    // An unknown subcommand may be taken for an argument of its parent.
    if text.contains(&format!("Usage: {command}")) { text } else { String::new() }
}

/// The line about a flag, or about the positional argument with this number.
fn help_line<'a>(help: &'a str, flag: &str) -> Option<&'a str> {
    if let Ok(position) = flag.parse::<usize>() {
        return help.split_once("\nArguments:\n")?.1.lines().take_while(|line| !line.is_empty()).nth(position - 1);
    }
    let has_flag = |line: &&str| {
        let mut flags = line.split_whitespace().take_while(|word| word.starts_with('-'));
        flags.any(|word| word.trim_end_matches([',', '.']) == flag)
    };
    help.lines().find(has_flag)
}

#[test]
fn commands_keep_their_flags_and_defaults() {
    let shell = zkd(&["cli", "--help"]);
    let shell = String::from_utf8([shell.stdout, shell.stderr].concat()).expect("text");
    let mut helps = BTreeMap::new();
    assert_none(&broken_promises("commands.txt", |fact| {
        if let ["shell", name, options @ ..] = fact {
            return shell.lines().any(|line| {
                let words: Vec<_> = line.trim().split([' ', '[', ']', '|']).collect();
                words[0] == *name && options.iter().all(|option| words.contains(option))
            });
        }
        let help = helps.entry(fact[1].to_owned()).or_insert_with(|| help(fact[1]));
        let note = |flag, title| Some(help_line(help, flag)?.split_once(title)?.1.split_once(']')?.0);
        match fact {
            // Its help is that of the shell.
            ["command", "zkd cli"] => shell.contains("-server"),
            ["command", _] => !help.is_empty(),
            ["flag", _, flag] => help_line(help, flag).is_some(),
            ["default", _, flag, value] => note(flag, "[default: ") == Some(value),
            ["value", _, flag, value] => {
                note(flag, "[possible values: ").is_some_and(|values| values.split(", ").any(|found| found == *value))
            }
            _ => panic!("unknown line {fact:?}"),
        }
    }));
}

#[test]
fn keys_keep_an_effect_and_variables_are_still_named() {
    let read = |file: &PathBuf| fs::read_to_string(file).unwrap_or_default();
    let without_tests = |text: String| text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned();
    let files = files_below(&root().join("src"));
    let sources: String =
        files.iter().filter(|file| !file.ends_with("tests.rs")).map(read).map(without_tests).collect();
    assert_none(&broken_promises("settings.txt", |fact| match fact {
        ["key", key, value] => {
            let effects = Config::setting_effects("zoo.cfg", &format!("{key}={value}")).expect("valid syntax");
            // The recorded value need not be a valid one.
            !matches!(&effects[0].1, SettingEffect::Limited(why) if !why.contains(": expected "))
        }
        // What each variable does is tested with its command. This notices that one is removed or renamed.
        // The records also have ZOOKEEPER, which is the prefix of Confluent's variables.
        ["variable", name] => sources.contains(&format!("\"{name}\"")) || sources.contains(&format!("\"{name}_\"")),
        _ => panic!("unknown line {fact:?}"),
    }));
}

/// Adds the paths of all fields, such as `/members/role`. The elements of a list have the path of the list.
fn add_json_fields(value: &Value, path: &str, fields: &mut BTreeSet<String>) {
    for (name, inner) in value.as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        add_json_fields(inner, &path, fields);
        fields.insert(path);
    }
    value.as_array().into_iter().flatten().for_each(|inner| add_json_fields(inner, path, fields));
}

#[test]
fn reports_keep_their_fields() {
    let server = Server::standalone(ADMIN_SERVER);
    let (config, address) = (server.config_file(), server.client_address().to_string());
    let fields_of = |command: &str| {
        let place = |word| match word {
            "CONFIG" => text_of(&config),
            "ADDRESS" => &address,
            word => word,
        };
        let output = zkd(&command.split(' ').map(place).collect::<Vec<_>>());
        let mut fields = BTreeSet::new();
        for value in serde_json::Deserializer::from_slice(&output.stdout).into_iter() {
            add_json_fields(&value.expect("JSON"), "", &mut fields);
        }
        fields
    };
    // The lines are sorted, so `bench` has written transactions before `log` shows them.
    let mut reports = BTreeMap::new();
    assert_none(&broken_promises("reports.txt", |fact| {
        reports.entry(fact[0].to_owned()).or_insert_with(|| fields_of(fact[0])).contains(fact[1])
    }));
}

/// The status and the body of the response to a GET without a login.
fn get(address: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout above 0");
    write!(stream, "GET {path} HTTP/1.0\r\nHost: x\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    (head[9..12].to_owned(), body.to_owned())
}

/// The promises of `servers.txt` that this server breaks. `provider` is its metrics provider, as that file names it.
fn broken_by(server: &Server, provider: &str) -> Vec<String> {
    // Metrics by namespace appear with their first sample.
    let mut client = server.connect();
    client.set("/app", "").expect("written");
    client.get("/app").expect("read");
    let role = server.mode().expect("serves");
    let word = |word: &str| server.four_letter_word(word).unwrap_or_default();
    // Metrics are read first, because some words and routes reset them.
    let learner = Regex::new(r#"(_|key=")[1-3](_|")"#).expect("valid");
    let mntr = learner.replace_all(&word("mntr"), "${1}N$2").into_owned();
    let mntr: BTreeSet<_> = mntr.lines().filter_map(|line| line.split('\t').next()).collect();
    let prometheus =
        (provider == "prometheus").then(|| get(server.logged_address("metrics for Prometheus"), "/metrics").1);
    let admin = admin_address(server);
    let broken = broken_promises("servers.txt", |fact| {
        let (roles, fact) = fact.split_last().expect("columns");
        if *roles != "all" && !roles.split(',').any(|other| other == role) {
            return true;
        }
        match (fact, &prometheus) {
            (["mntr", of, name], _) => *of != provider || mntr.contains(name),
            // The rest was recorded with Prometheus.
            (_, None) => true,
            (["prometheus", name, kind], Some(text)) => text.contains(&format!("# TYPE {name} {kind}\n")),
            (["word", "stmk"], _) => !word("stmk\0\0\0\0\0\0\0\0").is_empty(),
            (["word", name], _) => !word(name).is_empty(),
            (["line", name, label], _) => {
                word(name).lines().any(|line| line == *label || line.split([':', '=']).next() == Some(label))
            }
            (["route", path, status], _) => {
                let (found, body) = get(admin, path);
                found == *status && !body.contains("Unknown command")
            }
            (["field", path, name], _) => {
                serde_json::from_str::<Value>(&get(admin, path).1).is_ok_and(|body| body.get(name).is_some())
            }
            _ => panic!("unknown line {fact:?}"),
        }
    });
    broken.into_iter().map(|promise| format!("{role}, {promise}")).collect()
}

#[test]
fn servers_keep_their_metrics_words_and_routes() {
    for (provider, lines) in [("default", ""), ("prometheus", PROMETHEUS)] {
        let lines = format!("{ADMIN_SERVER}{lines}");
        let (standalone, ensemble) = (Server::standalone(&lines), Ensemble::start(3, &lines));
        let leader = ensemble.leader();
        let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
        standalone.connect().create("/app", "").expect("created");
        ensemble[follower].connect().create("/app", "").expect("created");
        // As before a recording: some fields exist only after a backup.
        let (admin, backup) = (admin_address(&standalone), standalone.config_file().with_file_name("backup"));
        succeed(&["backup", "--server", &admin.to_string(), text_of(&backup)]);
        let servers = [&standalone, &ensemble[leader], &ensemble[follower]];
        assert_none(&servers.map(|server| broken_by(server, provider)).concat());
    }
}

/// Repeats the commands of `reads.txt` in this directory. Returns what the shell prints now, and what it printed then.
fn read_again(server: &Server, recording: &Path) -> (Vec<String>, Vec<String>) {
    let text = fs::read_to_string(recording.join("reads.txt")).expect("a recording");
    let (commands, recorded): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.starts_with("> "));
    let commands: String = commands.iter().map(|line| format!("{}\n", &line[2..])).collect();
    let mut shell = command(&["cli", "-server", &server.client_address().to_string()]);
    let mut shell = shell.env("TZ", "UTC").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("zkd runs");
    write!(shell.stdin.take().expect("piped"), "sync /\n{commands}quit\n").expect("sent");
    let output = String::from_utf8(shell.wait_with_output().expect("ends").stdout).expect("text");
    let is_response = |line: &&str| !line.is_empty() && !SHELL_GREETING.iter().any(|start| line.starts_with(start));
    (output.lines().filter(is_response).map(str::to_owned).collect(), recorded.into_iter().map(str::to_owned).collect())
}

#[track_caller]
fn assert_has_recorded_znodes(server: &Server, recording: &Path) {
    let (now, then) = read_again(server, recording);
    assert_eq!(now, then, "{}", recording.display());
}

#[test]
fn data_of_a_standalone_server_open_whole() {
    for recording in recordings_of("standalone") {
        let mut server = Server::new("");
        copy_directory(&recording.join("1"), &server.data_dir());
        server.start();
        assert_has_recorded_znodes(&server, &recording);
        server.connect().create("/new", "data").expect("created");
        server.kill();
        server.start();
        assert_has_recorded_znodes(&server, &recording);
        assert_eq!(server.connect().get("/new").expect("kept").0, "data");
    }
}

/// The members have other addresses than in the recording, because tests cannot use fixed ports.
#[test]
fn data_of_an_ensemble_open_whole() {
    for recording in recordings_of("ensemble") {
        let mut ensemble = Ensemble::new(3, "");
        for sid in ensemble.sids() {
            copy_directory(&recording.join(sid.0.to_string()), &ensemble[sid].data_dir());
            ensemble[sid].launch();
        }
        ensemble.sids().for_each(|sid| ensemble[sid].wait_until_serving());
        for sid in ensemble.sids() {
            ensemble[sid].connect().create(&format!("/new-{}", sid.0), "").expect("created");
            assert_has_recorded_znodes(&ensemble[sid], &recording);
        }
    }
}

#[test]
fn backups_can_be_verified_and_restored() {
    for release in releases_with("backup") {
        let mut server = Server::new("");
        let backup = server.config_file().with_file_name("backup");
        copy_directory(&release.join("backup"), &backup);
        succeed(&["backup", "verify", text_of(&backup)]);
        succeed(&["restore", text_of(&backup), "--data-dir", text_of(&server.data_dir())]);
        server.start();
        assert_has_recorded_znodes(&server, &release.join("standalone"));
    }
}

#[test]
fn backups_can_be_continued() {
    for release in releases_with("backup") {
        let mut server = Server::new(ADMIN_SERVER);
        let backup = server.config_file().with_file_name("backup");
        copy_directory(&release.join("backup"), &backup);
        copy_directory(&release.join("standalone/1"), &server.data_dir());
        server.start();
        server.connect().create("/new", "data").expect("created");
        let folders = || fs::read_dir(&backup).expect("a location").count();
        let before = folders();

        let admin = admin_address(&server).to_string();
        succeed(&["backup", text_of(&backup), "--server", &admin, "--snapshot-every", "36500d"]);
        assert_eq!(folders(), before, "{}: a new backup has begun", release.display());
        succeed(&["backup", "verify", text_of(&backup)]);
        succeed(&["export", text_of(&backup), "/new"]);
    }
}

#[test]
fn exports_can_be_imported() {
    for release in releases_with("export.jsonl") {
        let server = Server::standalone("");
        succeed(&["import", "--server", &server.client_address().to_string(), text_of(&release.join("export.jsonl"))]);
        let (mut now, mut then) = read_again(&server, &release.join("standalone"));
        // An import makes new transactions, and an export has no versions of ACLs.
        let is_kept = |line: &String| !["Zxid = ", "time = ", "aclVersion = "].iter().any(|field| line.contains(field));
        now.retain(is_kept);
        then.retain(is_kept);
        assert_eq!(now, then, "{}", release.display());
    }
}
