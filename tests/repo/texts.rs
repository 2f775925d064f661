//! Reads the code and the documents of the repository.

use std::fs;
use std::path::PathBuf;

use crate::root;

/// The files and directories to check, relative to the root. Recorded traffic and data is not included.
const PLACES: [&str; 9] =
    ["src", "tests", "scripts", "examples", "fuzz/fuzz_targets", "conf", "docs", "Dockerfile", ""];
const TEXTS: [&str; 9] = ["rs", "md", "txt", "py", "pml", "toml", "cfg", "service", ""];

pub(crate) struct Text {
    /// Relative to the root.
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

impl Text {
    pub(crate) fn is_markdown(&self) -> bool {
        self.path.extension().is_some_and(|extension| extension == "md")
    }
}

pub(crate) fn texts() -> Vec<Text> {
    let mut texts = Vec::new();
    let mut places: Vec<PathBuf> = PLACES.iter().map(|place| root().join(place)).collect();
    while let Some(place) = places.pop() {
        let is_root = place == root().join("");
        if place.is_file() {
            let extension = place.extension().map_or("", |extension| extension.to_str().unwrap());
            if TEXTS.contains(&extension)
                && let Ok(text) = fs::read_to_string(&place)
            {
                texts.push(Text { path: place.strip_prefix(root()).unwrap().to_owned(), text });
            }
            continue;
        }
        let entries = fs::read_dir(&place).unwrap().map(|entry| entry.unwrap().path());
        places.extend(entries.filter(|entry| !is_root || entry.is_file()));
    }
    assert!(texts.len() > 200, "only {} files were found", texts.len());
    texts
}
