//! The input file of an import. It is read in several passes instead of being held in memory, so input from a pipe is first
//! copied to a temporary file.

use std::env;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, bail};

use super::format::{ExportLine, ExportedZnode};
use super::identities::SessionIdentities;
use crate::client::validate;
use crate::terminal::interrupt::Interrupt;

/// The longest line. The largest znode of a server with the default settings needs 1.4 MB.
const LINE_BYTES_MAX: u64 = 256 << 20;
/// Windows programs put these bytes at the start of a text file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A file with znodes.
pub(super) struct ImportFile {
    /// For messages.
    name: String,
    file: File,
    /// The size and the time of the last change. If they differ later, lines have other numbers than before.
    version: (u64, Option<SystemTime>),
}

impl ImportFile {
    /// Opens a file, or standard input if `path` is `None`.
    ///
    /// # Errors
    /// If it cannot be read or copied.
    pub(super) fn open(path: Option<&Path>, interrupt: &Interrupt) -> anyhow::Result<Self> {
        let (name, file) = match path.filter(|path| *path != "-") {
            Some(path) => {
                let name = path.display().to_string();
                let file = File::open(path).with_context(|| format!("cannot open {name}"))?;
                (name, file)
            }
            None if io::stdin().is_terminal() => {
                bail!("specify the file to import, or pipe it to standard input: zkd export … | zkd import …")
            }
            None => ("standard input".to_owned(), File::from(io::stdin().as_fd().try_clone_to_owned()?)),
        };
        let file = if file.metadata()?.is_file() { file } else { copy(file, &name, interrupt)? };
        let version = version(&file)?;
        Ok(Self { name, file, version })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Calls `each` for every line that is not blank, with its number and without its end.
    ///
    /// # Errors
    /// Those of `each`. Also if the file cannot be read or has changed.
    pub(super) fn each_line(&mut self, mut each: impl FnMut(usize, &[u8]) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let Self { name, file, .. } = self;
        file.rewind()?;
        let mut reader = BufReader::with_capacity(256 << 10, &*file);
        let mut line = Vec::new();
        for number in 1.. {
            line.clear();
            let length = (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
            let length = length.with_context(|| format!("cannot read {name}"))?;
            if length == 0 {
                break;
            }
            if length as u64 == LINE_BYTES_MAX {
                bail!("{name}, line {number}: it is longer than {LINE_BYTES_MAX} bytes");
            }
            let text = if number == 1 { line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line) } else { &line };
            let text = text.trim_ascii();
            if !text.is_empty() {
                each(number, text)?;
            }
        }
        if version(&self.file)? != self.version {
            bail!("{} has changed while it was imported; run the import again", self.name);
        }
        Ok(())
    }

    /// Calls `each` for every znode, with the number of its line. `auth` entries in ACLs are replaced by `identities`.
    ///
    /// # Errors
    /// As [`Self::each_line`], and the first line that is wrong.
    pub(super) fn each_znode(
        &mut self,
        identities: &SessionIdentities,
        mut each: impl FnMut(usize, ExportedZnode<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let name = self.name.clone();
        self.each_line(|number, line| match ExportLine::parse(line).with_context(|| place(&name, number))? {
            ExportLine::Znode(znode) => each(number, checked(znode, identities).with_context(|| place(&name, number))?),
            ExportLine::Header(_) | ExportLine::End => Ok(()),
        })
    }
}

/// A line, for messages.
pub(super) fn place(file: &str, line: usize) -> String {
    format!("{file}, line {line}")
}

/// Checks what the format allows and servers do not, and replaces `auth` entries.
pub(super) fn checked<'a>(
    mut znode: ExportedZnode<'a>,
    identities: &SessionIdentities,
) -> anyhow::Result<ExportedZnode<'a>> {
    validate(&znode.path)?;
    if let Some(acl) = znode.acl.take() {
        znode.acl = identities.replace_auth_entries(acl);
        if znode.acl.is_none() {
            bail!(
                "the ACL has an entry of the scheme auth, which stands for whoever imports it; add such an identity, for example with \
                 --auth digest:bob:secret"
            );
        }
    }
    Ok(znode)
}

fn version(file: &File) -> io::Result<(u64, Option<SystemTime>)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), metadata.modified().ok()))
}

/// Copies a pipe to a temporary file that only this process can open. It is gone when the process ends, however that happens.
fn copy(pipe: File, name: &str, interrupt: &Interrupt) -> anyhow::Result<File> {
    let directory = env::temp_dir();
    let context =
        || format!("cannot copy the input to {}; set TMPDIR to a directory with more space", directory.display());
    let path = directory.join(format!("zkd-import-{}-{:x}", std::process::id(), fastrand::u64(..)));
    let copy = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path).with_context(context)?;
    fs::remove_file(&path).with_context(context)?;
    let mut pipe = BufReader::with_capacity(256 << 10, pipe);
    loop {
        interrupt.check()?;
        let bytes = pipe.fill_buf().with_context(|| format!("cannot read {name}"))?;
        if bytes.is_empty() {
            return Ok(copy);
        }
        (&copy).write_all(bytes).with_context(context)?;
        let count = bytes.len();
        pipe.consume(count);
    }
}
