//! The protocol as readable scenarios: each file says what happens to an ensemble, and shows what its servers do. The
//! servers are the production core. They run in one thread, with simulated time and disks. Where a scenario needs
//! special behaviour of an Apache server, a scripted peer sends the packets that the scenario lists.
//!
//! A file has paragraphs: steps, a line `----`, and the expected output. `UPDATE_SCENARIOS=1 cargo test --test
//! scenario` replaces the expected output by the real one; review the diff. `SCENARIO=word` runs only the files whose
//! names contain the word. `steps.rs` lists the steps. `judge.rs` fails a scenario that loses a committed txn.
#![allow(missing_docs, clippy::print_stderr, reason = "a test")]

mod client;
mod connections;
mod damage;
mod environment;
mod initial_files;
mod judge;
mod operator;
mod packet_text;
mod scenario_text;
mod scripted_peers;
mod server;
mod show;
mod steps;
#[path = "../support/mod.rs"]
mod support;
mod warnings;
mod world;

use std::path::{Path, PathBuf};

use scenario_text::Scenario;
use world::World;

/// Runs one scenario. Returns its text with the real output.
fn run_scenario(scenario: &Scenario) -> String {
    let mut world = World::default();
    let mut text = Vec::new();
    for paragraph in &scenario.paragraphs {
        let output = warnings::collect(|| world.run_paragraph(&paragraph.steps));
        text.push(paragraph.with(&output));
    }
    text.join("\n\n") + "\n"
}

fn scenario_files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenario");
    let wanted = std::env::var("SCENARIO").unwrap_or_default();
    let entries = std::fs::read_dir(folder).expect("the folder of this test");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a file").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "txt"));
    paths.retain(|path| path.to_string_lossy().contains(&wanted));
    paths.sort();
    assert!(!paths.is_empty(), "no scenario is called {wanted:?}");
    paths
}

/// Marks the first line that differs, and shows the lines around it.
fn difference(expected: &str, found: &str) -> String {
    let at = expected.lines().zip(found.lines()).take_while(|(a, b)| a == b).count();
    let cut = |text: &str| {
        let lines = text.lines().enumerate().skip(at.saturating_sub(4)).take(14);
        lines.map(|(number, line)| format!("  {} {line}\n", if number == at { '>' } else { ' ' })).collect::<String>()
    };
    format!("from line {} on, expected:\n{}  found:\n{}", at + 1, cut(expected), cut(found))
}

#[test]
fn every_scenario_gives_the_expected_output() {
    let update = std::env::var_os("UPDATE_SCENARIOS").is_some();
    let mut failures = String::new();
    let mut results = Vec::new();
    for path in scenario_files() {
        let expected = std::fs::read_to_string(&path).expect("a scenario");
        match std::panic::catch_unwind(|| run_scenario(&Scenario::parse(&expected))) {
            Ok(found) => results.push((path, expected, found)),
            Err(_) => failures += &format!("{} does not come to its end; see above\n", path.display()),
        }
    }
    if failures.is_empty() && std::env::var_os("SCENARIO").is_none() {
        let unused = warnings::unused_names(&results.iter().map(|(_, _, found)| found.as_str()).collect::<String>());
        assert!(unused.is_empty(), "no server uses the wording of {unused:?}: update wording.toml");
    }
    for (path, expected, found) in results.iter().filter(|(_, expected, found)| expected != found) {
        if update {
            std::fs::write(path, found).expect("the scenario rewritten");
        } else {
            failures += &format!("{}, {}\n", path.display(), difference(expected, found));
        }
    }
    assert!(
        failures.is_empty(),
        "\n{failures}SCENARIO=NAME runs one file; UPDATE_SCENARIOS=1 writes down what was found"
    );
}

#[test]
fn the_judge_fails_a_lost_write_and_a_loss_that_does_not_happen() {
    let written = "servers 1:0 2:0 3:0; start 1 2; wait 1 s; A connects to 1; A create /a; kill 1 2";
    for (verdict, steps) in [
        ("[lost write]", format!("{written}; server 2; start 2 3")),
        ("[lost write]", format!("{written}; expect loss of 0x100000002; server 2; start 2 3")),
        (
            "[lost write]",
            "servers 1:0x100000003 2:0x100000002 3:0x100000003; set alone; start 2; accept the loss on 2; start 2"
                .to_owned(),
        ),
        // Two txns are committed under one zxid.
        ("[lost write]", "servers 1:0 2:0; set alone; start 1 2; A connects to 1; B connects to 2".to_owned()),
        ("[no loss]", format!("{written}; expect loss of 0x100000002-0x100000003; start 2 3")),
    ] {
        let scenario = Scenario::parse(&steps.replace("; ", "\n"));
        let panic = std::panic::catch_unwind(|| run_scenario(&scenario)).expect_err(&steps);
        let message = panic.downcast::<String>().expect("a message");
        assert!(message.starts_with(verdict), "{steps}: {message}");
    }
}
