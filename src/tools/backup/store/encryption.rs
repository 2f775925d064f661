//! Encrypts and decrypts the files of a backup in the format of [age](https://age-encryption.org).
//!
//! Writing needs only public keys, which age calls recipients. The manifest is not encrypted: it names the recipients, and its
//! checksums are those of the encrypted files. So backups can be listed, continued and checked without a private key.

// The crate deprecates the keys that `age-keygen` makes by default, in favour of post-quantum ones. zkd accepts both.
#![expect(deprecated)]

use std::fmt;
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::sync::Arc;

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, pq, x25519};

/// The end of the name of an encrypted file.
pub(super) const AGE_SUFFIX: &str = ".age";
/// The start of every private key of age.
pub const PRIVATE_KEY_PREFIX: &str = "AGE-SECRET-KEY-";
/// More recipients are refused. Each one makes every file longer.
pub(super) const RECIPIENTS_MAX: usize = 64;
/// A longer header is refused, in bytes. A post-quantum recipient needs 1,600.
const HEADER_BYTES_MAX: u64 = 256 << 10;
const POST_QUANTUM_PREFIX: &str = "age1pq1";

/// The public keys to which files are encrypted. Without any, they are not encrypted.
#[derive(Clone, Default)]
pub struct AgeRecipients {
    /// Sorted, so that their order on the command line does not matter.
    names: Vec<String>,
    keys: Vec<Arc<dyn age::Recipient + Send + Sync>>,
}

/// The private keys with which files are decrypted.
#[derive(Clone, Default)]
pub struct AgeIdentities {
    /// Their public keys.
    names: Vec<String>,
    keys: Vec<Arc<dyn age::Identity + Send + Sync>>,
}

/// Why a key cannot be used. No message repeats the key: it may be a private one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AgeKeyError {
    /// A private key was given for encrypting.
    #[error(
        "this is a private key, which the machine that backs up does not need; `age-keygen -y FILE` prints its public key"
    )]
    Private,
    /// A public key was given for decrypting.
    #[error(
        "this is a public key, which cannot decrypt; expected the file that age-keygen wrote, with AGE-SECRET-KEY-1..."
    )]
    Public,
    /// A kind of key that only the program `age` supports.
    #[error("SSH keys and age plugins are not supported; create a key with age-keygen")]
    Unsupported,
    /// It is not a public key.
    #[error("invalid public key: expected age1... as age-keygen prints it; check for missing or mistyped characters")]
    InvalidRecipient,
    /// It is not a private key.
    #[error(
        "invalid private key: expected AGE-SECRET-KEY-1... as age-keygen writes it; check for missing or mistyped characters"
    )]
    InvalidIdentity,
    /// age refuses this, because the classic key would defeat the other one.
    #[error("post-quantum keys (age1pq1...) cannot be combined with classic ones")]
    Mixed,
    /// There are too many.
    #[error("a backup can have at most {RECIPIENTS_MAX} recipients")]
    TooMany,
}

impl AgeRecipients {
    /// Adds a public key.
    ///
    /// # Errors
    /// See [`AgeKeyError`].
    pub fn add(&mut self, text: &str) -> Result<(), AgeKeyError> {
        let name = text.to_ascii_lowercase();
        let key: Arc<dyn age::Recipient + Send + Sync> = if let Ok(key) = name.parse::<x25519::Recipient>() {
            Arc::new(key)
        } else if let Ok(key) = name.parse::<pq::Recipient>() {
            Arc::new(key)
        } else if text.to_ascii_uppercase().contains(PRIVATE_KEY_PREFIX) {
            return Err(AgeKeyError::Private);
        } else {
            return Err(if is_unsupported(&name) { AgeKeyError::Unsupported } else { AgeKeyError::InvalidRecipient });
        };
        let Err(place) = self.names.binary_search(&name) else { return Ok(()) };
        let is_post_quantum = name.starts_with(POST_QUANTUM_PREFIX);
        if self.names.iter().any(|other| other.starts_with(POST_QUANTUM_PREFIX) != is_post_quantum) {
            return Err(AgeKeyError::Mixed);
        }
        if self.names.len() == RECIPIENTS_MAX {
            return Err(AgeKeyError::TooMany);
        }
        self.names.insert(place, name);
        self.keys.push(key);
        Ok(())
    }

    /// The keys as a manifest lists them.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// What the names of the files end in, after `.gz`.
    pub(super) const fn suffix(&self) -> &'static str {
        if self.names.is_empty() { "" } else { AGE_SUFFIX }
    }

    /// Begins an encrypted file. Returns `None` if there are no recipients.
    pub(super) fn encrypt<W: Write>(&self, out: W) -> io::Result<Option<StreamWriter<W>>> {
        if self.keys.is_empty() {
            return Ok(None);
        }
        let encryptor = Encryptor::with_recipients(self.keys.iter().map(|key| &**key as &dyn age::Recipient));
        encryptor.map_err(|error| io::Error::other(format!("cannot encrypt: {error:?}")))?.wrap_output(out).map(Some)
    }
}

impl AgeIdentities {
    /// Adds a private key.
    ///
    /// # Errors
    /// See [`AgeKeyError`].
    pub fn add(&mut self, text: &str) -> Result<(), AgeKeyError> {
        let upper = text.to_ascii_uppercase();
        let lower = text.to_ascii_lowercase();
        if let Ok(key) = upper.parse::<x25519::Identity>() {
            self.names.push(key.to_public().to_string());
            self.keys.push(Arc::new(key));
        } else if let Ok(key) = upper.parse::<pq::Identity>() {
            self.names.push(key.to_public().to_string());
            self.keys.push(Arc::new(key));
        } else if is_unsupported(&lower) {
            return Err(AgeKeyError::Unsupported);
        } else {
            return Err(if lower.starts_with("age1") { AgeKeyError::Public } else { AgeKeyError::InvalidIdentity });
        }
        Ok(())
    }

    /// Whether no key was given.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Checks that one of the keys decrypts a backup with these recipients.
    pub(super) fn check(&self, folder: &str, recipients: &[String]) -> Result<(), MissingKey> {
        if recipients.is_empty() || recipients.iter().any(|name| self.names.contains(name)) {
            return Ok(());
        }
        Err(MissingKey { backup: folder.to_owned(), recipients: recipients.to_vec(), given: self.names.clone() })
    }

    /// Decrypts a file. An error of the kind `InvalidData` means that it is damaged.
    pub(super) fn decrypt(&self, file: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
        // The crate reads a header of any length into memory. So it gets no more than the limit until the header has ended.
        let mut file = BufReader::new(file);
        let header = read_header(&mut file)?;
        let keys = self.keys.iter().map(|key| &**key as &dyn age::Identity);
        match Decryptor::new_buffered(io::Cursor::new(header).chain(file)).and_then(|file| file.decrypt(keys)) {
            Ok(plain) => Ok(Box::new(plain)),
            Err(DecryptError::Io(error)) => Err(error),
            Err(DecryptError::NoMatchingKeys) => Err(invalid_data("it is not encrypted to the keys in its manifest")),
            Err(_) => Err(invalid_data("it has no valid age header")),
        }
    }
}

/// Reads up to the end of the line with the MAC.
fn read_header(file: &mut impl io::BufRead) -> io::Result<Vec<u8>> {
    let mut header = Vec::new();
    let mut file = file.take(HEADER_BYTES_MAX);
    loop {
        let start = header.len();
        if io::BufRead::read_until(&mut file, b'\n', &mut header)? == 0 {
            return Err(invalid_data("it has no valid age header"));
        }
        if header[start..].starts_with(b"---") && header.ends_with(b"\n") {
            return Ok(header);
        }
    }
}

fn invalid_data(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// `text` is in lower case. The recipient of a plugin has its name and a second `1` after `age1`.
fn is_unsupported(text: &str) -> bool {
    let is_plugin = text.strip_prefix("age1").is_some_and(|rest| !rest.starts_with("pq1") && rest.contains('1'));
    let is_other_kind = ["ssh-", "ecdsa-", "age-plugin-", "-----begin"].iter().any(|start| text.starts_with(start));
    (is_plugin && text.len() > 62) || is_other_kind
}

/// Public keys for a message. Post-quantum keys have 2,000 characters, and are shortened.
#[must_use]
pub fn show_keys(names: &[String]) -> String {
    let short = |name: &String| match name.get(..32) {
        Some(start) if name.len() > 64 => format!("{start}..."),
        _ => name.clone(),
    };
    names.iter().map(short).collect::<Vec<_>>().join(", ")
}

/// A backup is encrypted, and none of the given keys decrypts it. This says nothing about its files.
#[derive(Debug)]
pub struct MissingKey {
    backup: String,
    recipients: Vec<String>,
    given: Vec<String>,
}

impl fmt::Display for MissingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the backup {} is encrypted to {}", self.backup, show_keys(&self.recipients))?;
        if !self.given.is_empty() {
            write!(f, ", but the given identity belongs to {}", show_keys(&self.given))?;
        }
        f.write_str("; pass its private key with --identity FILE or ZKD_BACKUP_IDENTITY")
    }
}

impl std::error::Error for MissingKey {}

impl fmt::Debug for AgeRecipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&show_keys(&self.names))
    }
}

/// Only the public keys.
impl fmt::Debug for AgeIdentities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&show_keys(&self.names))
    }
}
