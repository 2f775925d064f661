//! The files beside zoo.cfg that hold the members of an ensemble, and how a server that starts reads them (storage.md 9).

use std::path::{Path, PathBuf};

use super::{Config, ConfigError};

/// The suffix of the file with the members that a reconfiguration proposes.
pub const PROPOSED_SUFFIX: &str = "dynamic.next";
/// The suffix of the copy of zoo.cfg that still has the `server.N` entries.
pub const ORIGINAL_SUFFIX: &str = "bak";

/// Where configuration files are kept: in the file system, or in a simulator.
pub trait ConfigFiles {
    /// Says what has failed, and names the file.
    type Error: From<ConfigError>;

    /// Whether there is such a file.
    fn is_file(&self, file: &Path) -> bool;

    /// The decoded content of a file.
    ///
    /// # Errors
    /// If it cannot be read.
    fn read(&self, file: &Path) -> Result<String, Self::Error>;

    /// Replaces a file at once and durably. It gets the permissions of `like`.
    ///
    /// # Errors
    /// If it cannot be written.
    fn replace(&self, file: &Path, like: &Path, text: &str) -> Result<(), Self::Error>;

    /// Like [`Self::replace`], with the bytes and the permissions of `from`.
    ///
    /// # Errors
    /// If one file cannot be read, or the other cannot be written.
    fn copy(&self, from: &Path, to: &Path) -> Result<(), Self::Error>;

    /// Removes a file that exists.
    ///
    /// # Errors
    /// If it cannot be removed.
    fn remove(&self, file: &Path) -> Result<(), Self::Error>;

    /// The absolute path of a file that exists, for a setting.
    ///
    /// # Errors
    /// If it cannot be found, or is not text.
    fn full_name(&self, file: &Path) -> Result<String, Self::Error>;
}

/// The path of a file beside zoo.cfg: its name with `.suffix` at the end.
#[must_use]
pub fn beside(config: &Path, suffix: &str) -> PathBuf {
    let mut name = config.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

impl Config {
    /// If these settings from `file` name a dynamic file, reads the members in it, and the proposed ones.
    ///
    /// # Errors
    /// If a file cannot be read, or is invalid.
    pub fn read_members<F: ConfigFiles>(&mut self, file: &str, files: &F) -> Result<(), F::Error> {
        let Some(dynamic) = self.dynamic_file.clone() else { return Ok(()) };
        self.merge_dynamic(&dynamic.display().to_string(), &files.read(&dynamic)?)?;
        let next = beside(file.as_ref(), PROPOSED_SUFFIX);
        if self.reconfig && files.is_file(&next) {
            self.merge_proposed(&next.display().to_string(), &files.read(&next)?)?;
        }
        Ok(())
    }

    /// If the members lack the server `id`, looks for its entry in the original of `file`. Only a reconfiguration can add such a
    /// server.
    ///
    /// # Errors
    /// If that file cannot be read, or is invalid.
    pub fn read_own_entry<F: ConfigFiles>(&mut self, file: &str, id: i64, files: &F) -> Result<(), F::Error> {
        let original = beside(file.as_ref(), ORIGINAL_SUFFIX);
        let was_rewritten = self.reconfig && self.dynamic_file.is_some();
        if was_rewritten && self.is_not_a_member(id) && files.is_file(&original) {
            self.find_own_server_entry(file, &files.read(&original)?, id)?;
        }
        Ok(())
    }
}
