//! The name of a backup's folder.

use std::fmt;

use zkd_core::wire::ids::Zxid;

/// The zxid of the snapshot in 16 digits. If another backup has begun with the same zxid, a number follows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FolderName {
    pub(super) zxid: Zxid,
    number: u32,
}

impl FolderName {
    /// Returns `None` for a folder that is not zkd's.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (digits, number) = name.split_once('-').unwrap_or((name, "1"));
        if digits.len() != 16 {
            return None;
        }
        Some(Self { zxid: Zxid::from_digits(digits)?, number: number.parse().ok()? })
    }

    /// The name for a new backup. It comes after all `existing` ones with that zxid.
    pub(super) fn next(zxid: Zxid, existing: &[String]) -> Self {
        let same_zxid = existing.iter().filter_map(|name| Self::parse(name)).filter(|name| name.zxid == zxid);
        let highest = same_zxid.map(|name| name.number).max();
        Self { zxid, number: highest.unwrap_or(0).saturating_add(1) }
    }
}

impl fmt::Display for FolderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.zxid.0)?;
        if self.number > 1 { write!(f, "-{}", self.number) } else { Ok(()) }
    }
}
