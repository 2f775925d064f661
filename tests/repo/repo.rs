//! Checks of the repository itself: its texts, its layers and its lists. They read files, and run none of zkd's code.

mod advisories;
mod log_messages;
mod references;
mod texts;
mod tidy;

use std::path::Path;

/// The root of the repository.
fn root() -> &'static Path {
    let core = Path::new(env!("CARGO_MANIFEST_DIR"));
    core.ancestors().nth(2).expect("the core is in src/core")
}

/// Fails if there are complaints, and lists all of them under `rule`.
#[track_caller]
fn complain(rule: &str, complaints: &[String]) {
    assert!(complaints.is_empty(), "{rule}:\n  {}", complaints.join("\n  "));
}
