//! The one way in which an operator accepts a loss of data: by writing its name into the file `initialize`.
//!
//! The name is a hash of the loss, of the server's ID, and of how many losses this server has accepted before. So a name that is left
//! in place, or given to all members, accepts nothing else. Without a name, the file has only Apache's meaning: the database is new.

use std::io::{self, ErrorKind};

use tracing::warn;

use super::disk::{Dir, Disk, read_if_exists, write_text};
use crate::shell_word::quoted;
use crate::wire::ids::{Sid, Zxid};

/// The file that the operator writes.
pub const INITIALIZE_FILE: &str = "initialize";
/// The file with one line for each loss that was accepted with these data.
pub const ACCEPTED_FILE: &str = "acceptedLosses";
/// zkServer-initialize.sh puts the file into dataDir, and the Apache server looks for it in dataLogDir.
const DIRS: [Dir; 2] = [Dir::DataRoot, Dir::LogRoot];
/// Begins the name of a loss.
const NAME_PREFIX: &str = "loss-";

/// What a server would go on without, in words. They must be the same after a restart, and differ for any other loss.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss(pub String);

impl Loss {
    /// All data of a member whose history ends with `last`, and has diverged from the other members'.
    #[must_use]
    pub fn of_history(last: Zxid) -> Self {
        Self(format!("this server's own history, up to {last}"))
    }
}

/// What the operator had written into `initialize` when the server started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Consent {
    /// The printable characters in the file; `None` if there is no file.
    text: Option<String>,
    /// The file's path in `dataDir`, for messages.
    path: String,
    server: Option<Sid>,
    accepted_before: usize,
}

impl Consent {
    /// Reads the file. `path` is its path in `dataDir`, and `server` is the ID of a member.
    ///
    /// # Errors
    /// Disk errors.
    pub fn read(disk: &dyn Disk, path: String, server: Option<Sid>) -> io::Result<Self> {
        let mut text: Option<String> = None;
        for dir in DIRS {
            let bytes = match disk.size(dir, INITIALIZE_FILE) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                // An empty file works even if only root may read it.
                Ok(0) => Vec::new(),
                _ => read_if_exists(disk, dir, INITIALIZE_FILE)?.unwrap_or_default(),
            };
            let printable = bytes.into_iter().filter(u8::is_ascii_graphic).map(char::from);
            text.get_or_insert_default().extend(printable);
        }
        Ok(Self { text, path, server, accepted_before: accepted_losses(disk)?.lines().count() })
    }

    /// Whether the file has Apache's meaning: the server may begin with an empty database.
    #[must_use]
    pub fn declares_new_database(&self) -> bool {
        self.text.as_ref().is_some_and(|text| !text.contains(NAME_PREFIX))
    }

    /// The name with which the operator can accept this loss.
    #[must_use]
    pub fn name_of(&self, loss: &Loss) -> String {
        let server = self.server.map_or(-1, |sid| sid.0);
        let identity = format!("{server} {} {}", self.accepted_before, loss.0);
        format!("{NAME_PREFIX}{:08x}", crc32fast::hash(identity.as_bytes()))
    }

    /// Whether the operator has accepted this loss.
    #[must_use]
    pub fn accepts(&self, loss: &Loss) -> bool {
        self.text.as_ref().is_some_and(|text| text.contains(&self.name_of(loss)))
    }

    /// The command that accepts this loss.
    #[must_use]
    pub fn command_for(&self, loss: &Loss) -> String {
        format!("echo {} > {}", self.name_of(loss), quoted(&self.path))
    }

    /// The sentence with which every refusal ends.
    #[must_use]
    pub fn step_for(&self, loss: &Loss) -> String {
        format!("To accept the loss instead, run `{}` and restart this server", self.command_for(loss))
    }

    /// Uses the consent up, if it [accepts](Self::accepts) this loss. The result must be [recorded](AcceptedLoss::record) before
    /// anything is given up.
    pub fn spend(&mut self, loss: &Loss) -> Option<AcceptedLoss> {
        if !self.accepts(loss) {
            return None;
        }
        let name = self.name_of(loss);
        warn!(name, loss = loss.0, "an operator has accepted a loss of data, and this server goes on");
        self.text = None;
        self.accepted_before += 1;
        Some(AcceptedLoss { line: format!("{name} {}\n", loss.0.replace(char::is_control, " ")) })
    }
}

/// A loss that an operator has accepted, and that is not on record yet.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct AcceptedLoss {
    line: String,
}

impl AcceptedLoss {
    /// Adds it to `acceptedLosses`, which makes its name worthless, and removes `initialize`.
    ///
    /// # Errors
    /// Disk errors.
    pub fn record(&self, disk: &dyn Disk) -> io::Result<()> {
        write_text(disk, ACCEPTED_FILE, &(accepted_losses(disk)? + &self.line))?;
        let _may_be_mounted_read_only = remove_initialize_file(disk);
        Ok(())
    }
}

/// Whether an operator has accepted this loss with these data before. That matters only for a loss which every start finds again.
///
/// # Errors
/// Disk errors.
pub fn was_accepted(disk: &dyn Disk, loss: &Loss) -> io::Result<bool> {
    let words = loss.0.replace(char::is_control, " ");
    Ok(accepted_losses(disk)?.lines().any(|line| line.split_once(' ').is_some_and(|(_name, rest)| rest == words)))
}

fn accepted_losses(disk: &dyn Disk) -> io::Result<String> {
    let bytes = read_if_exists(disk, Dir::Snapshots, ACCEPTED_FILE)?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).lines().flat_map(|line| [line, "\n"]).collect())
}

/// Removes the file `initialize`, if there is one.
///
/// # Errors
/// Disk errors.
pub(crate) fn remove_initialize_file(disk: &dyn Disk) -> io::Result<()> {
    for dir in DIRS {
        match disk.remove(dir, INITIALIZE_FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(()) => disk.sync_dir(dir)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;

    fn read(disk: &MemoryDisk, server: i64) -> Consent {
        Consent::read(disk, "/my data/initialize".to_owned(), Some(Sid(server))).unwrap()
    }

    #[test]
    fn a_name_accepts_one_loss_on_one_server_once() {
        let disk = MemoryDisk::new();
        let loss = Loss("txns 5 to 9".to_owned());
        let name = read(&disk, 1).name_of(&loss);
        assert_eq!(read(&disk, 1).command_for(&loss), format!("echo {name} > '/my data/initialize'"));

        disk.put(Dir::DataRoot, INITIALIZE_FILE, name.clone());
        assert!(!read(&disk, 1).declares_new_database());
        assert!(!read(&disk, 1).accepts(&Loss("txns 5 to 10".to_owned())));
        assert!(!read(&disk, 2).accepts(&loss));
        read(&disk, 1).spend(&loss).unwrap().record(&disk).unwrap();
        assert_eq!(disk.get(Dir::DataRoot, INITIALIZE_FILE), None);

        disk.put(Dir::DataRoot, INITIALIZE_FILE, name);
        assert!(!read(&disk, 1).accepts(&loss) && !read(&disk, 1).declares_new_database());
    }

    #[test]
    fn the_name_works_as_editors_save_it() {
        let disk = MemoryDisk::new();
        let loss = Loss("txns 5 to 9".to_owned());
        let text = format!("\u{feff} {} \r\n", read(&disk, 1).name_of(&loss));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.into_bytes(), utf16] {
            disk.put(Dir::LogRoot, INITIALIZE_FILE, bytes);
            assert!(read(&disk, 1).accepts(&loss));
        }
    }

    #[test]
    fn a_file_without_a_name_accepts_no_loss() {
        let disk = MemoryDisk::new();
        assert!(!read(&disk, 1).declares_new_database());
        for text in ["", "\n", "1"] {
            disk.put(Dir::DataRoot, INITIALIZE_FILE, text);
            assert!(read(&disk, 1).declares_new_database() && !read(&disk, 1).accepts(&Loss(String::new())));
        }
    }
}
