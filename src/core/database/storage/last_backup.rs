//! The file `lastBackup`: how far `zkd backup` has reported its location to be complete, and which locations have backups.
//!
//! It is next to the snapshots. Apache servers ignore it.

use std::fmt;

use super::disk::{Dir, Disk, read_if_exists};
use crate::time::{Millis, WallTime};
use crate::wire::ids::Zxid;

/// The name of the file.
pub const LAST_BACKUP_FILE: &str = "lastBackup";

/// The end of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupEnd {
    /// The backup has every txn up to this time, by this server's clock, in ms since the Unix epoch.
    pub time_ms: i64,
    /// Its last txn.
    pub zxid: Zxid,
    /// For a continuous backup: the age that it does not reach while it works.
    pub max_age: Option<Millis>,
}

impl BackupEnd {
    /// The backup has every txn up to this time, by this server's clock.
    #[must_use]
    pub const fn time(self) -> WallTime {
        WallTime::from_unix_millis(self.time_ms)
    }

    /// Whether a continuous backup should have reported again by now.
    #[must_use]
    pub fn is_overdue(self, wall: WallTime) -> bool {
        self.max_age.is_some_and(|max_age| wall.since(self.time()) > max_age)
    }

    /// Returns `None` if the file is missing, damaged or unreadable.
    #[must_use]
    pub fn read(disk: &dyn Disk) -> Option<Self> {
        Self::parse(&read_text(disk)?)
    }

    fn parse(text: &str) -> Option<Self> {
        let value = |key| values(text, key).next();
        let time_ms = value("time=")?.parse().ok().filter(|time_ms| *time_ms > 0)?;
        let max_age = value("maxAge=").and_then(|ms| ms.parse().ok()).map(Millis);
        Some(Self { time_ms, zxid: value("zxid=")?.parse().ok()?, max_age })
    }

    /// The content of the file.
    #[must_use]
    pub fn text(self, places: &[BackupPlace]) -> String {
        // The optional lines come first, so that a truncated file is not taken for one without them.
        let mut text = String::new();
        for place in places {
            text += &format!("location={place}\n");
        }
        if let Some(Millis(ms)) = self.max_age {
            text += &format!("maxAge={ms}\n");
        }
        text + &format!("time={}\nzxid={}\n", self.time_ms, self.zxid)
    }
}

/// A location that has had backups of this server. If it is empty later, its volume may not be mounted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupPlace {
    /// A hash of its address.
    pub id: u64,
    /// The inode number of the directory above it. Zero for a bucket.
    pub parent: u64,
    /// Whether its newest backup is encrypted.
    pub is_encrypted: bool,
}

impl BackupPlace {
    /// The locations in the file, the most recently used one first.
    #[must_use]
    pub fn read_all(disk: &dyn Disk) -> Vec<Self> {
        let text = read_text(disk).unwrap_or_default();
        values(&text, "location=").filter_map(Self::parse).collect()
    }

    /// Reads what `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, rest) = text.split_once('-')?;
        let (parent, encryption) = rest.split_once('-')?;
        let is_encrypted = match encryption {
            "encrypted" => true,
            "plain" => false,
            _ => return None,
        };
        Some(Self { id: u64::from_str_radix(id, 16).ok()?, parent: parent.parse().ok()?, is_encrypted })
    }
}

impl fmt::Display for BackupPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encryption = if self.is_encrypted { "encrypted" } else { "plain" };
        write!(f, "{:016x}-{}-{encryption}", self.id, self.parent)
    }
}

fn read_text(disk: &dyn Disk) -> Option<String> {
    let Ok(Some(bytes)) = read_if_exists(disk, Dir::Snapshots, LAST_BACKUP_FILE) else { return None };
    String::from_utf8(bytes).ok()
}

/// The rest of each line that begins with `key`. A line without its end may have lost digits, so it is left out.
fn values<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    text.split_inclusive('\n').filter_map(move |line| line.strip_prefix(key)?.strip_suffix('\n'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_file_is_read() {
        let end = BackupEnd { time_ms: 1_798_000_000_000, zxid: Zxid::new(2, 0x17), max_age: Some(Millis(123_000)) };
        let place = BackupPlace { id: 0xab, parent: 2, is_encrypted: true };
        let text = end.text(&[place]);
        assert_eq!(values(&text, "location=").map(BackupPlace::parse).collect::<Vec<_>>(), [Some(place)]);
        assert_eq!(BackupEnd::parse(&text), Some(end));
        for length in 0..text.len() {
            assert_eq!(BackupEnd::parse(&text[..length]), None, "{length}");
        }
        assert_eq!(BackupEnd::parse("time=-1\nzxid=0x1\n"), None);
        assert_eq!(BackupEnd::parse("time=1\nzxid=0x1\n").map(|end| end.max_age), Some(None));
    }
}
