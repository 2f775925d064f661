//! The file `lastBackup`: how far `zkd backup` has reported its location to be complete.
//!
//! It is next to the snapshots. Apache servers ignore it.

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
        let Ok(Some(bytes)) = read_if_exists(disk, Dir::Snapshots, LAST_BACKUP_FILE) else { return None };
        let text = String::from_utf8(bytes).ok()?;
        Self::parse(&text)
    }

    fn parse(text: &str) -> Option<Self> {
        // A line without its end may have lost digits.
        let value = |key: &str| text.split_inclusive('\n').find_map(|line| line.strip_prefix(key)?.strip_suffix('\n'));
        let time_ms = value("time=")?.parse().ok().filter(|time_ms| *time_ms > 0)?;
        let max_age = value("maxAge=").and_then(|ms| ms.parse().ok()).map(Millis);
        Some(Self { time_ms, zxid: value("zxid=")?.parse().ok()?, max_age })
    }

    /// The content of the file.
    #[must_use]
    pub fn text(self) -> String {
        // The optional line comes first, so that a truncated file is not taken for one without it.
        let max_age = self.max_age.map(|Millis(ms)| format!("maxAge={ms}\n")).unwrap_or_default();
        format!("{max_age}time={}\nzxid={}\n", self.time_ms, self.zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_file_is_read() {
        let end = BackupEnd { time_ms: 1_798_000_000_000, zxid: Zxid::new(2, 0x17), max_age: Some(Millis(123_000)) };
        let text = end.text();
        assert_eq!(BackupEnd::parse(&text), Some(end));
        for length in 0..text.len() {
            assert_eq!(BackupEnd::parse(&text[..length]), None, "{length}");
        }
        assert_eq!(BackupEnd::parse("time=-1\nzxid=0x1\n"), None);
        assert_eq!(BackupEnd::parse("time=1\nzxid=0x1\n").map(|end| end.max_age), Some(None));
    }
}
