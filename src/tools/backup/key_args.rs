//! The options that name the keys of encrypted backups, and the files that hold them.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use zkd_core::config::decode;

use crate::backup::store::{AgeIdentities, AgeKeyError, AgeRecipients, PRIVATE_KEY_PREFIX};

/// The environment variable for `--identity`.
const IDENTITY_VARIABLE: &str = "ZKD_BACKUP_IDENTITY";
/// A longer file holds no keys, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The keys to which `zkd backup` encrypts.
#[derive(Debug, Args)]
pub(super) struct RecipientArgs {
    /// Encrypt to this public key of age (age1...). Repeat it for several keys, each of which can decrypt.
    ///
    /// Create a key with `age-keygen -o key.txt`, and keep that file on another machine. Without this option, an encrypted
    /// location stays encrypted to the same keys. Other keys start a new backup.
    #[arg(long = "recipient", value_name = "KEY")]
    recipients: Vec<String>,
    /// Encrypt to the public keys in this file, one per line.
    #[arg(long = "recipients-file", value_name = "FILE")]
    recipients_files: Vec<PathBuf>,
    /// Write unencrypted backups, even if the location has encrypted ones.
    #[arg(long, conflicts_with_all = ["recipients", "recipients_files"])]
    no_encryption: bool,
}

/// The keys with which backups are decrypted.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct IdentityArgs {
    /// Decrypt backups with the private keys in this file, as age-keygen writes it. It can be repeated.
    ///
    /// The default is the environment variable ZKD_BACKUP_IDENTITY, which holds the name of such a file or the key itself.
    #[arg(long = "identity", value_name = "FILE")]
    pub(crate) identity_files: Vec<PathBuf>,
}

impl RecipientArgs {
    /// Returns `None` if the user has not said whether to encrypt.
    pub(super) fn read(&self) -> anyhow::Result<Option<AgeRecipients>> {
        let mut recipients = AgeRecipients::default();
        for key in &self.recipients {
            let is_file = Path::new(key).is_file();
            let option = if is_file { "--recipient names a file, so use --recipients-file" } else { "--recipient" };
            recipients.add(key.trim()).context(option)?;
        }
        for path in &self.recipients_files {
            add_lines(&read_file(path)?, &path.display().to_string(), |line| recipients.add(without_label(line)))?;
        }
        let has_chosen = self.no_encryption || !recipients.names().is_empty();
        Ok(has_chosen.then_some(recipients))
    }
}

impl IdentityArgs {
    pub(crate) fn read(&self) -> anyhow::Result<AgeIdentities> {
        let mut identities = AgeIdentities::default();
        // A file that was saved with `age-keygen &> FILE` has the public key without a `#`.
        let mut add = |line: &str| if without_label(line) == line { identities.add(line) } else { Ok(()) };
        let mut files = self.identity_files.clone();
        if files.is_empty()
            && let Ok(value) = std::env::var(IDENTITY_VARIABLE)
            && !value.trim().is_empty()
        {
            if has_private_key(&value) {
                add_lines(&value, IDENTITY_VARIABLE, &mut add)?;
            } else {
                files.push(value.trim().into());
            }
        }
        for path in &files {
            add_lines(&read_file(path)?, &path.display().to_string(), &mut add)?;
        }
        if identities.is_empty()
            && let Some(path) = files.first()
        {
            bail!("{}: {}", path.display(), AgeKeyError::Public);
        }
        Ok(identities)
    }
}

fn has_private_key(text: &str) -> bool {
    text.to_ascii_uppercase().contains(PRIVATE_KEY_PREFIX)
}

/// `age-keygen` prints the public key with a label.
fn without_label(line: &str) -> &str {
    line.strip_prefix("Public key:").map_or(line, str::trim)
}

/// Calls `add` for each line that is not empty or a comment. There must be one.
fn add_lines(text: &str, source: &str, mut add: impl FnMut(&str) -> Result<(), AgeKeyError>) -> anyhow::Result<()> {
    let mut is_empty = true;
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
        let key = line.split('#').next().unwrap_or_default().trim();
        if !key.is_empty() && !key.starts_with("age-keygen: ") {
            add(key).with_context(|| format!("{source}, line {number}"))?;
            is_empty = false;
        }
    }
    ensure!(!is_empty, "{source} holds no key");
    Ok(())
}

/// Reads a file or a pipe, in UTF-8 or, as PowerShell writes it, in UTF-16.
fn read_file(path: &Path) -> anyhow::Result<String> {
    ensure!(
        !has_private_key(&path.to_string_lossy()) || path.exists(),
        "expected the name of a file, not a private key: other users can see command lines"
    );
    let name = path.display();
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .with_context(|| format!("read the key file {name}"))?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "{name} is too long for a key file");
    ensure!(
        !bytes.starts_with(b"age-encryption.org/") && !bytes.starts_with(b"-----BEGIN AGE ENCRYPTED FILE"),
        "{name} is encrypted itself; if it is a key with a passphrase, pass it as --identity <(age -d {name})"
    );
    Ok(decode(&bytes))
}
