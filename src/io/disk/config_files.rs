//! Configuration files in the file system.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};
use zeroize::Zeroizing;
use zkd_core::config::{ConfigFiles, UNMARKED_UTF16, decode, is_unmarked_utf16};

use super::replace_file;

/// The largest file with settings, bytes. A larger one is a file of another kind.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The text of a file with settings, in whichever encoding it was saved.
pub fn read_text(file: &Path) -> anyhow::Result<String> {
    Ok(decode(&Zeroizing::new(RealConfigFiles::read_bytes(file)?)))
}

/// The configuration files of a real server.
#[derive(Debug)]
pub struct RealConfigFiles;

impl RealConfigFiles {
    /// The content of a file with settings, as it is.
    pub fn read_bytes(file: &Path) -> anyhow::Result<Vec<u8>> {
        let name = file.display();
        let mut bytes = Vec::new();
        let read = File::open(file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let count = read.with_context(|| format!("read {name}"))?;
        ensure!(
            count as u64 <= FILE_BYTES_MAX,
            "{name} is larger than 4 MiB, which is too large for a file with settings"
        );
        ensure!(!is_unmarked_utf16(&bytes), "{name} is {UNMARKED_UTF16}");
        Ok(bytes)
    }

    fn write_bytes(file: &Path, like: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        replace_file(file, like, bytes).with_context(|| format!("write {}", file.display()))
    }
}

impl ConfigFiles for RealConfigFiles {
    type Error = anyhow::Error;

    fn is_file(&self, file: &Path) -> bool {
        file.is_file()
    }

    fn read(&self, file: &Path) -> anyhow::Result<String> {
        read_text(file)
    }

    fn replace(&self, file: &Path, like: &Path, text: &str) -> anyhow::Result<()> {
        Self::write_bytes(file, like, text.as_bytes())
    }

    fn copy(&self, from: &Path, to: &Path) -> anyhow::Result<()> {
        Self::write_bytes(to, from, &Self::read_bytes(from)?)
    }

    fn remove(&self, file: &Path) -> anyhow::Result<()> {
        fs::remove_file(file).with_context(|| format!("remove {}", file.display()))
    }

    fn full_name(&self, file: &Path) -> anyhow::Result<String> {
        let path = fs::canonicalize(file).with_context(|| format!("find {}", file.display()))?;
        let name = path.to_str().with_context(|| format!("{} is not valid UTF-8", path.display()))?;
        Ok(name.to_owned())
    }
}
