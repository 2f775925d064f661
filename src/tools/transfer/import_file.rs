//! The input file of an import. It is read in several passes instead of being held in memory, so the first pass copies input from a
//! pipe to a temporary file.

use std::env;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, anyhow, bail, ensure};
use zkd_client::validate;
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::safe_text::Safe;

use super::encoding::decoded;
use super::format::{ExportLine, ExportedZnode};
use super::identities::SessionIdentities;
use super::objects::{ObjectPlace, each_object};

/// A message about an object is cut after this many characters, because it can quote the object.
const MESSAGE_CHARS_MAX: usize = 500;

/// A file with znodes.
pub(super) struct ImportFile {
    /// For messages.
    name: String,
    file: File,
    /// Input that is not yet copied to `file`.
    pipe: Option<File>,
    /// The size and the time of the last change. If they differ later, objects have other numbers than before.
    version: (u64, Option<SystemTime>),
    interrupt: Interrupt,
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
        let kind = file.metadata()?.file_type();
        ensure!(!kind.is_dir(), "{name} is a directory; zkd export makes an export of a data directory or a backup");
        let (file, pipe) = if kind.is_file() { (file, None) } else { (temporary_file()?, Some(file)) };
        let version = version(&file)?;
        Ok(Self { name, file, pipe, version, interrupt: interrupt.clone() })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Calls `each` for every JSON object.
    ///
    /// # Errors
    /// Those of `each`. Also if the file cannot be read or has changed, or the user stops the command.
    pub(super) fn each_object(
        &mut self,
        each: impl FnMut(ObjectPlace, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.file.rewind()?;
        let pipe = self.pipe.take();
        let input = PassInput { file: &self.file, pipe: pipe.as_ref(), interrupt: &self.interrupt };
        let text = decoded(input).with_context(|| format!("cannot read {}", self.name));
        let outcome = text.and_then(|text| each_object(&self.name, text, each));
        if outcome.is_err() && pipe.is_some() {
            // Ctrl-C also ends the writer of the pipe, which is then the cause of the error.
            self.interrupt.check()?;
        }
        outcome?;
        if pipe.is_some() {
            self.version = version(&self.file)?;
        }
        ensure!(
            version(&self.file)? == self.version,
            "{} has changed while it was imported; run the import again",
            self.name
        );
        Ok(())
    }

    /// Calls `each` for every znode, with the index of its object. `auth` entries in ACLs are replaced by `identities`.
    ///
    /// # Errors
    /// As [`Self::each_object`], and the first object that is wrong.
    pub(super) fn each_znode(
        &mut self,
        identities: &SessionIdentities,
        each: impl FnMut(usize, ExportedZnode<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.each_wanted_znode(identities, |_| true, each)
    }

    /// Like [`Self::each_znode`], but objects whose index is not wanted are not even parsed.
    pub(super) fn each_wanted_znode(
        &mut self,
        identities: &SessionIdentities,
        is_wanted: impl Fn(usize) -> bool,
        mut each: impl FnMut(usize, ExportedZnode<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (name, mut count) = (self.name.clone(), 0);
        self.each_object(|place, object| {
            count += 1;
            if !is_wanted(count - 1) {
                return Ok(());
            }
            match ExportLine::parse(object).map_err(|error| fault_at(&name, place, &error.into()))? {
                ExportLine::Znode(znode) => {
                    each(count - 1, checked(znode, identities).map_err(|error| fault_at(&name, place, &error))?)
                }
                ExportLine::Header(_) | ExportLine::End { .. } => Ok(()),
            }
        })
    }
}

/// Adds the place to an error about an object, and makes what it quotes harmless.
pub(super) fn fault_at(file: &str, place: ObjectPlace, error: &anyhow::Error) -> anyhow::Error {
    let text = error.to_string();
    match text.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => anyhow!("{file}, {place}: {}…", Safe(&text[..end])),
        None => anyhow!("{file}, {place}: {}", Safe(&text)),
    }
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

/// The bytes of one pass: those of `file`, or those of `pipe`, which are then appended to `file`.
struct PassInput<'a> {
    file: &'a File,
    pipe: Option<&'a File>,
    interrupt: &'a Interrupt,
}

impl Read for PassInput<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(mut pipe) = self.pipe else { return self.file.read(out) };
        self.interrupt.check().map_err(io::Error::other)?;
        let count = pipe.read(out)?;
        self.file.write_all(&out[..count]).map_err(|error| io::Error::other(format!("{}: {error}", cannot_copy())))?;
        Ok(count)
    }
}

/// Creates a file that only this process can open. It is gone when the process ends, however that happens.
fn temporary_file() -> anyhow::Result<File> {
    let path = env::temp_dir().join(format!("zkd-import-{}-{:x}", std::process::id(), fastrand::u64(..)));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path);
    file.and_then(|file| fs::remove_file(&path).map(|()| file)).with_context(cannot_copy)
}

fn cannot_copy() -> String {
    format!("cannot copy the input to {}; set TMPDIR to a directory with more space", env::temp_dir().display())
}
