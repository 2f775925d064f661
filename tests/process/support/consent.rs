//! The step with which an operator accepts a loss of data.

use std::process::Command;

/// The last command in a log or a status that accepts a loss.
#[track_caller]
pub(crate) fn printed_step(said: &str) -> String {
    let step = said.rfind("`echo loss-").and_then(|at| said[at..].split('`').nth(1));
    step.unwrap_or_else(|| panic!("no step that accepts a loss in: {said}")).to_owned()
}

/// Runs a printed command in a shell, as an operator would.
#[track_caller]
pub(crate) fn run_step(step: &str) {
    assert!(Command::new("sh").args(["-c", step]).status().expect("a shell").success(), "{step}");
}
