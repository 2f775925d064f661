//! The file `ensembleRecord`, which only zkd writes: the epochs of a server's history, and the configurations of its last leader.
//!
//! Without `reconfigEnabled` an operator changes the static configuration on one server at a time. With only its new
//! configuration, a server could be elected while the others, by the old one, still follow another leader. So it also requires
//! a quorum of the configurations in this file (docs/internals/replication.md).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::io;

use super::{Ensemble, EpochHistory, EpochStart};
use crate::database::storage::disk::read_if_exists;
use crate::database::storage::{Dir, Disk};
use crate::wire::ids::{Epoch, Sid, Zxid};

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EnsembleRecord {
    /// The epochs of this server's history.
    pub epochs: EpochHistory,
    /// The epoch with which `epochs` ended, before this server dropped it for a leader that lacks it. `None` once the list has
    /// reached it again. Without this, a crash during the synchronisation would leave what looks like the work of Apache.
    pub dropped_epoch: Option<Epoch>,
    /// The configurations of which the last leader required a quorum: one, or several while the static configuration changes.
    /// With `reconfigEnabled`, the last one is the committed one.
    pub configurations: Vec<Ensemble>,
    /// The members that may be serving without leases (rule C7); `None` if the last leader has not said that.
    pub unleased: Option<BTreeSet<Sid>>,
    /// Whether the tree came from a leader's snapshot, and no comparison has confirmed it since (rule R9).
    pub is_tree_copied: bool,
    /// The voters that have had data, each with a committed txn that it had, or zero (rule L1). `None` in the record of an earlier
    /// release.
    pub voters_with_data: Option<BTreeMap<Sid, Zxid>>,
}

impl EnsembleRecord {
    /// The file's name, in the snapshot directory. Apache servers ignore it.
    pub const FILE: &'static str = "ensembleRecord";

    /// The newest epoch that zkd has recorded with these data.
    #[must_use]
    pub fn newest_epoch(&self) -> Option<Epoch> {
        self.epochs.last_epoch().max(self.dropped_epoch)
    }

    /// Whether Apache has joined the epoch `current` with these data. zkd records each epoch before it joins it.
    #[must_use]
    pub fn is_outdated(&self, current: Epoch) -> bool {
        self.newest_epoch().is_some_and(|newest| newest < current)
    }

    /// Reads the file's text.
    ///
    /// # Errors
    /// The invalid line, or what is wrong with the members.
    pub fn parse(text: &str) -> Result<Self, String> {
        // Earlier releases write no checksum, and take it for a comment.
        if let Some((checksum, rest)) = text.strip_prefix(CHECKSUM).and_then(|text| text.split_once('\n'))
            && u32::from_str_radix(checksum, 16) != Ok(crc32fast::hash(rest.as_bytes()))
        {
            return Err("it does not match its checksum".to_owned());
        }
        let unleased = text.lines().find_map(|line| line.strip_prefix(UNLEASED)).and_then(parse_sids);
        let dropped_epoch = text.lines().find_map(|line| line.strip_prefix(DROPPED)?.trim().parse().ok());
        let is_tree_copied = text.lines().any(|line| line.trim() == COPIED);
        let voters_with_data = text.lines().find_map(|line| line.strip_prefix(HAD_DATA)).and_then(parse_voters);
        let mut record = Self { dropped_epoch, unleased, is_tree_copied, voters_with_data, ..Self::default() };
        let lines: Vec<_> =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let mut sections = lines.split(|line| *line == MEMBERS);
        for line in sections.next().unwrap_or_default() {
            let start = epoch(line).ok_or_else(|| format!("{line:?} is not a valid epoch entry"))?;
            record.epochs.begin(start);
        }
        for start in text.lines().filter_map(|line| epoch(line.strip_prefix(BEFORE_FORK)?)) {
            record.epochs.add_before_fork(start);
        }
        for members in sections {
            if !members.iter().any(|line| line.starts_with("version=")) {
                return Err("a configuration in it is incomplete".to_owned());
            }
            let configuration = Ensemble::parse(&members.join("\n")).map_err(|error| error.to_string())?;
            record.configurations.push(configuration);
        }
        if record == Self::default() && !text.trim_start().starts_with('#') {
            return Err("it is empty".to_owned());
        }
        Ok(record)
    }

    /// Reads the file; an empty record if there is none.
    ///
    /// # Errors
    /// The outer one if the disk fails, the inner one if the text is invalid.
    pub fn load(disk: &dyn Disk) -> io::Result<Result<Self, String>> {
        match read_if_exists(disk, Dir::Snapshots, Self::FILE)? {
            Some(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes))),
            None => Ok(Ok(Self::default())),
        }
    }

    /// Writes the file. It is synced when this returns.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.replace(Dir::Snapshots, Self::FILE, &mut |out| write!(out, "{self}")).map(drop)
    }
}

/// Begins the first line, which has the CRC-32 of all other lines.
const CHECKSUM: &str = "# CRC-32 ";
/// Begins the line with [`EnsembleRecord::unleased`], which earlier releases take for a comment.
const UNLEASED: &str = "# members without leases:";
/// Begins the line with [`EnsembleRecord::dropped_epoch`], which earlier releases take for a comment.
const DROPPED: &str = "# dropped epoch:";
/// Begins a line with one of [`EpochHistory::before_forks`], which earlier releases take for a comment.
const BEFORE_FORK: &str = "# before the fork:";
/// The line for [`EnsembleRecord::is_tree_copied`], which earlier releases take for a comment.
const COPIED: &str = "# the tree is an unconfirmed copy";
/// Begins the line with [`EnsembleRecord::voters_with_data`], which earlier releases take for a comment.
const HAD_DATA: &str = "# voters that have had data:";
/// The line before each configuration.
const MEMBERS: &str = "members";

/// Reads IDs that are separated by spaces. `None` if one of them is invalid.
fn parse_sids(text: &str) -> Option<BTreeSet<Sid>> {
    text.split_whitespace().map(|sid| sid.parse().ok().map(Sid)).collect()
}

/// Reads words like `2=0x100000005`. `None` if one of them is invalid.
fn parse_voters(text: &str) -> Option<BTreeMap<Sid, Zxid>> {
    let voter = |word: &str| {
        let (sid, zxid) = word.split_once('=')?;
        Some((Sid(sid.parse().ok()?), zxid.parse().ok()?))
    };
    text.split_whitespace().map(voter).collect()
}

/// Reads a line like `epoch 5 after 400000123 mark 1f`.
fn epoch(line: &str) -> Option<EpochStart> {
    let words: Vec<_> = line.split_whitespace().collect();
    let ["epoch", epoch, "after", after, "mark", mark] = words[..] else { return None };
    let after = i64::from_str_radix(after, 16).ok()?;
    Some(EpochStart { epoch: epoch.parse().ok()?, after: Zxid(after), mark: u64::from_str_radix(mark, 16).ok()? })
}

/// The file's text.
impl fmt::Display for EnsembleRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        let f = &mut text;
        writeln!(f, "# The epochs of this server's history, and the members that a quorum needs a majority of.")?;
        writeln!(f, "# Written by zkd; Apache ZooKeeper ignores this file.")?;
        if let Some(sids) = &self.unleased {
            f.push_str(UNLEASED);
            for sid in sids {
                write!(f, " {}", sid.0)?;
            }
            f.push('\n');
        }
        if let Some(voters) = &self.voters_with_data {
            f.push_str(HAD_DATA);
            for (sid, zxid) in voters {
                write!(f, " {}={zxid}", sid.0)?;
            }
            f.push('\n');
        }
        if let Some(epoch) = self.dropped_epoch {
            writeln!(f, "{DROPPED} {epoch}")?;
        }
        if self.is_tree_copied {
            writeln!(f, "{COPIED}")?;
        }
        for EpochStart { epoch, after, mark } in self.epochs.starts() {
            writeln!(f, "epoch {epoch} after {:x} mark {mark:x}", after.0)?;
        }
        for EpochStart { epoch, after, mark } in self.epochs.before_forks() {
            writeln!(f, "{BEFORE_FORK} epoch {epoch} after {:x} mark {mark:x}", after.0)?;
        }
        for members in &self.configurations {
            writeln!(f, "{MEMBERS}\n{}", members.text())?;
        }
        f.push('\n');
        write!(out, "{CHECKSUM}{:08x}\n{text}", crc32fast::hash(text.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_record_is_read_back() {
        let members = |text: &str| Ensemble::parse(text).expect("members");
        let mut record = EnsembleRecord {
            configurations: vec![members("server.1=a:1:2"), members("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2")],
            dropped_epoch: Some(3),
            is_tree_copied: true,
            unleased: Some([Sid(2), Sid(3)].into()),
            ..EnsembleRecord::default()
        };
        record.epochs.begin(EpochStart { epoch: 1, after: Zxid::ZERO, mark: u64::MAX });
        record.epochs.begin(EpochStart { epoch: 2, after: Zxid::new(1, 17), mark: 0 });
        record.epochs.fork(Zxid::new(2, 3), &mut fastrand::Rng::with_seed(1));
        assert_eq!(EnsembleRecord::parse(&record.to_string()), Ok(record));
        assert_eq!(EnsembleRecord::parse(&EnsembleRecord::default().to_string()), Ok(EnsembleRecord::default()));
    }

    #[test]
    fn a_record_is_outdated_only_by_an_epoch_that_it_has_never_had() {
        let mut record = EnsembleRecord::default();
        record.epochs.begin(EpochStart { epoch: 2, after: Zxid::ZERO, mark: 7 });
        assert!(!record.is_outdated(2));
        assert!(record.is_outdated(3));

        record.dropped_epoch = Some(3);
        assert!(!record.is_outdated(3));
        assert!(record.is_outdated(4));
    }

    #[test]
    fn no_flipped_bit_yields_another_record() {
        let mut record = EnsembleRecord::default();
        record.epochs.begin(EpochStart { epoch: 2, after: Zxid::new(1, 17), mark: 0x1234 });
        let text = record.to_string();
        for (at, bit) in (0..text.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1 << bit;
            assert!(
                EnsembleRecord::parse(&String::from_utf8_lossy(&bytes)).ok().is_none_or(|read| read == record),
                "byte {at}, bit {bit}"
            );
        }
        let (_, without_checksum) = text.split_once('\n').expect("several lines");
        assert_eq!(EnsembleRecord::parse(without_checksum), Ok(record));
    }

    #[test]
    fn an_invalid_line_is_named() {
        assert_eq!(
            EnsembleRecord::parse("epoch 1 after"),
            Err("\"epoch 1 after\" is not a valid epoch entry".to_owned())
        );
        assert!(EnsembleRecord::parse("members\nversion=0").is_err(), "nobody votes");
        assert!(EnsembleRecord::parse("members\nserver.1=a:1:2").is_err(), "the rest of the servers is missing");
        assert_eq!(EnsembleRecord::parse(""), Err("it is empty".to_owned()));
    }
}
