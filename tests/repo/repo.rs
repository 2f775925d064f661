//! Checks of the repository itself: its texts, its layers and its lists. They read files, and run none of zkd's code.

mod advisories;
mod log_messages;
mod references;
mod texts;
mod tidy;

use std::path::Path;

/// The root of the repository.
fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).expect("this package is tests/repo")
}

/// Fails if there are complaints, and lists all of them under `rule`.
#[track_caller]
fn complain(rule: &str, complaints: &[String]) {
    assert!(complaints.is_empty(), "{rule}:\n  {}", complaints.join("\n  "));
}

/// Whether a path from the root lies in `src`, but not among a crate's test programs or benchmarks.
fn is_in_program(path: &Path) -> bool {
    let in_crate = path.iter().nth(2);
    path.starts_with("src") && !in_crate.is_some_and(|folder| folder == "tests" || folder == "benches")
}
