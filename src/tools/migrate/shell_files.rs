//! The variables that a script gets from the files that it sources. The check runs as root, so it never runs them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use zkd_io::disk::read_text;

use crate::apache::script::assignments;

#[derive(Debug, Default)]
pub(super) struct ShellVariables {
    pub(super) variables: BTreeMap<String, String>,
    /// The files that exist.
    pub(super) sources: Vec<String>,
    /// Why a shell may end up with other values.
    pub(super) unreadable: Vec<String>,
}

impl ShellVariables {
    /// Adds the assignments of those `files` that exist to `variables`.
    pub(super) fn read(files: impl IntoIterator<Item = PathBuf>, variables: BTreeMap<String, String>) -> Self {
        let mut shell = Self { variables, ..Self::default() };
        for file in files.into_iter().filter(|file| file.is_file()) {
            let name = file.display().to_string();
            match read_text(&file) {
                Ok(text) => shell.assign(&name, &text),
                Err(error) => shell.unreadable.push(format!("cannot {error:#}")),
            }
            shell.sources.push(name);
        }
        shell
    }

    fn assign(&mut self, file: &str, text: &str) {
        if let Err(line) = assignments::read(text, &mut self.variables, &|_| None) {
            self.unreadable.push(format!("line {line} of {file} needs a shell"));
        } else if text.contains('\r') {
            // A shell keeps a carriage return as a part of the value.
            self.unreadable.push(format!("{file} has Windows line ends"));
        }
    }
}
