//! Lets an operator accept a loss that a container has found, in the same way as one that the server has found.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use zkd_core::database::storage::consent::{ACCEPTED_FILE, Consent, INITIALIZE_FILE, Loss, was_accepted};
use zkd_core::database::storage::{Dir, MemoryDisk};
use zkd_core::wire::ids::Sid;
use zkd_io::disk::{RealDisk, VERSION_DIR};
use zkd_io::terminal::safe_text::Safe;
use zkd_server::process::keep_files_private;

use super::directories::Directories;
use super::environment::Environment;
use super::user;
use crate::common::load::ACCEPT_LOSS_VARIABLE as VARIABLE;

/// The losses that an operator has accepted for one server.
pub(super) struct AcceptedLosses<'a> {
    pub(super) environment: &'a Environment,
    pub(super) own: &'a Directories,
    pub(super) server: Option<Sid>,
}

impl AcceptedLosses<'_> {
    /// Writes the name in [`VARIABLE`] into `initialize`. Nothing can be copied into a pod whose container exits at once.
    pub(super) fn write_name_from_variable(&self) -> anyhow::Result<()> {
        let name = std::env::var_os(VARIABLE).unwrap_or_default().to_string_lossy().into_owned();
        if name.is_empty() {
            return Ok(());
        }
        // With any other content, the file would declare a new database.
        ensure!(is_name(&name), "{VARIABLE} is {}, expected the name of a loss, such as loss-5d1e07a3", Safe(&name));
        let file = self.own.data.join(INITIALIZE_FILE);
        // The name may be meant for another server, so a full disk must not stop this one.
        if let Err(error) = replace(&file, &format!("{name}\n")) {
            super::warn(&format!(
                "{VARIABLE} has no effect: cannot {}: {error}",
                user::cannot_write(self.environment, &file)
            ));
        }
        Ok(())
    }

    /// Fails with `refusal` and the step that accepts the loss, unless the operator has taken that step, now or at an earlier start.
    pub(super) fn require(&self, loss: &Loss, refusal: &str) -> anyhow::Result<()> {
        let files = self.copy_files()?;
        if was_accepted(&files, loss)? {
            return Ok(());
        }
        let path = self.own.data.join(INITIALIZE_FILE).display().to_string();
        let mut consent = Consent::read(&files, path, self.server)?;
        let Some(accepted) = consent.spend(loss) else { bail!("{refusal}. {}", consent.step_for(loss)) };
        keep_files_private();
        let record = || {
            let (data_dir, data_log_dir) = (self.own.data.clone(), self.log_dir().to_owned());
            let disk = RealDisk::open(&zkd_io::disk::Directories { data_dir, data_log_dir, autocreate: true })?;
            anyhow::Ok(accepted.record(&disk)?)
        };
        record()
            .with_context(|| user::cannot_write(self.environment, &self.own.data.join(VERSION_DIR).join(ACCEPTED_FILE)))
    }

    /// The files that a [`Consent`] reads. Opening the real disk would create `version-2`, which says that a server has run here.
    fn copy_files(&self) -> anyhow::Result<MemoryDisk> {
        let (copy, database) = (MemoryDisk::new(), self.own.data.join(VERSION_DIR));
        for (dir, path, name) in [
            (Dir::DataRoot, self.own.data.as_path(), INITIALIZE_FILE),
            (Dir::LogRoot, self.log_dir(), INITIALIZE_FILE),
            (Dir::Snapshots, database.as_path(), ACCEPTED_FILE),
        ] {
            let file = path.join(name);
            match fs::read(&file) {
                Ok(bytes) => copy.put(dir, name, bytes),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error).with_context(|| format!("read {}", file.display())),
            }
        }
        Ok(copy)
    }

    fn log_dir(&self) -> &Path {
        self.own.log.as_deref().unwrap_or(&self.own.data)
    }
}

fn is_name(text: &str) -> bool {
    let is_hash = |hash: &str| hash.len() == 8 && hash.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    text.strip_prefix("loss-").is_some_and(is_hash)
}

/// Never leaves an empty file, which would declare a new database.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(file.parent().unwrap_or(file))?;
    let unfinished = file.with_file_name(format!(".{INITIALIZE_FILE}.new"));
    let mut out = File::create(&unfinished)?;
    out.write_all(text.as_bytes())?;
    out.sync_all()?;
    fs::rename(unfinished, file)
}
