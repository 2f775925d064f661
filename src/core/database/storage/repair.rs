//! What the peer and the files know of self-repair: a member whose database is damaged starts without it, and later exchanges it for a leader's
//! (rules R1 to R6 of docs/internals/replication.md).
//!
//! While [`REPAIR_MARKER`] exists, the other files may be in any state, and no server takes them for a database.

use std::fmt::Write as _;
use std::io;

use super::consent::Loss;
use super::disk::{Dir, Disk, read_if_exists, write_text};
use super::epochs::Epochs;
use super::recovery::RecoveryError;
use super::remains::Remains;
use super::txn_log::{LogError, LogFault};
use crate::time::{Millis, WallTime};
use crate::wire::ids::{Epoch, Zxid};

/// The file that exists from the first change that a repair makes until the member has joined a leader's epoch.
pub const REPAIR_MARKER: &str = "repairInProgress";
/// The file with the times of recent repairs.
const HISTORY_FILE: &str = "repairHistory";

const DAY: Millis = Millis(24 * 60 * 60 * 1000);
/// At most this many repairs begin within this time.
const REPAIRS_MAX: [(usize, Millis); 2] = [(5, Millis(2 * 60 * 1000)), (30, DAY)];
/// At most this many trees are replaced in a day. A tree that differs again and again shows a bug or defective memory.
const DIGEST_REPAIRS_MAX: usize = 2;

/// Why a member needs a leader's database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairCause {
    /// Its files are damaged.
    Files,
    /// The digest of its tree differs from that of a quorum.
    Digest,
}

impl RepairCause {
    const fn name(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Digest => "digest",
        }
    }
}

/// When recent repairs began, and why.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RepairHistory(Vec<(WallTime, RepairCause)>);

impl RepairHistory {
    /// Reads the file. Lines that cannot be parsed are ignored.
    ///
    /// # Errors
    /// Disk errors.
    pub fn load(disk: &dyn Disk) -> io::Result<Self> {
        let bytes = read_if_exists(disk, Dir::Snapshots, HISTORY_FILE)?.unwrap_or_default();
        let entry = |line: &str| {
            let (at, name) = line.split_once(' ')?;
            let cause = [RepairCause::Files, RepairCause::Digest].into_iter().find(|cause| cause.name() == name)?;
            Some((WallTime::from_unix_millis(at.parse().ok()?), cause))
        };
        Ok(Self(String::from_utf8_lossy(&bytes).lines().filter_map(entry).collect()))
    }

    pub(crate) fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut text = String::new();
        for (at, cause) in &self.0 {
            let _always_fits = writeln!(text, "{at} {}", cause.name());
        }
        write_text(disk, HISTORY_FILE, &text)
    }

    /// The repairs that began less than `span` from `wall`. Later ones count too, because the clock may have been set back.
    fn within(&self, span: Millis, wall: WallTime) -> impl Iterator<Item = (WallTime, RepairCause)> {
        self.0.iter().copied().filter(move |(at, _)| at.abs_diff(wall) < span)
    }

    /// How many repairs began in the 24 hours before `wall`.
    #[must_use]
    pub fn in_last_day(&self, wall: WallTime) -> usize {
        self.within(DAY, wall).count()
    }

    /// R6: whether another repair may begin.
    #[must_use]
    pub fn allows(&self, cause: RepairCause, wall: WallTime) -> bool {
        let digest_repairs = self.within(DAY, wall).filter(|(_, earlier)| *earlier == RepairCause::Digest).count();
        if cause == RepairCause::Digest && digest_repairs >= DIGEST_REPAIRS_MAX {
            return false;
        }
        REPAIRS_MAX.iter().all(|(most, span)| self.within(*span, wall).count() < *most)
    }

    /// Adds a repair, and forgets those that no limit concerns any more.
    pub fn note(&mut self, cause: RepairCause, wall: WallTime) {
        self.0 = self.within(DAY, wall).chain([(wall, cause)]).collect();
    }
}

/// The damage with which a member has started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    /// What is wrong, for the operator.
    pub reason: String,
    /// `None` if the disk has reported an error, so that nothing tells which txns are lost.
    pub cause: Option<DamageCause>,
    /// The epochs with which the member starts. It must not read or write the epoch files for that.
    pub epochs: Epochs,
    /// What the files still show.
    pub remains: Remains,
}

/// What a server would have to do without, in order to go on with its own files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DamageCause {
    /// The log from this place on.
    Log {
        /// The name of the file.
        file: String,
        /// The place in it, bytes.
        offset: u64,
    },
    /// All after this txn, because a snapshot is damaged that stood for a gap in the log.
    After(Zxid),
    /// The snapshot that the log continues, and so everything.
    Snapshots,
    /// The epoch files.
    Epochs,
    /// What an earlier process has removed when it began a repair. That is in the [`RepairHistory`] already.
    UnfinishedRepair,
}

impl DamageCause {
    /// `None` if giving up data would not help.
    #[must_use]
    pub fn of(error: &RecoveryError) -> Option<Self> {
        match error {
            RecoveryError::Log(LogError { fault: LogFault::Io(_), .. }) => None,
            RecoveryError::Log(LogError { file, offset, .. }) | RecoveryError::Apply { file, offset, .. } => {
                Some(Self::Log { file: file.clone(), offset: *offset })
            }
            RecoveryError::LostWithSnapshot { last_found, .. } => Some(Self::After(*last_found)),
            RecoveryError::LogWithoutSnapshot { .. } | RecoveryError::NoGoodSnapshot { .. } => Some(Self::Snapshots),
            RecoveryError::RepairUnfinished => Some(Self::UnfinishedRepair),
            RecoveryError::Io(_)
            | RecoveryError::Missing(_)
            | RecoveryError::NoDatabase
            | RecoveryError::NoRoom { .. } => None,
        }
    }
}

/// A tree has failed its digests at a start (rule R8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Suspicion {
    /// The txn with which the mismatch begins.
    pub since: Zxid,
    /// Whether zkd has written those digests. Apache's can be false.
    pub is_certain: bool,
}

impl Suspicion {
    /// What an operator accepts with this tree.
    #[must_use]
    pub fn loss(self) -> Loss {
        Loss(format!("what the tree lacks that has failed its digests since {}", self.since))
    }
}

/// A change of files during a repair, in the order in which they come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairStep {
    /// A leader was found. Writes the marker, the history, and this accepted epoch.
    Begin(RepairHistory, Epoch),
    /// The leader's database has arrived. Moves all snapshots and logs out of the way.
    SetAside,
    /// The leader's history and epoch are on disk. Removes the marker, and that of a suspect tree.
    Finish,
    /// No repair: the leader's database that has arrived is suspect, so the files that it has replaced are kept.
    KeepReplaced,
    /// No repair: the txns after this one are about to be given up, and may be the only copy, so they are kept.
    KeepTxnsAfter(Zxid),
}
