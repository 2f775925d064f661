//! The files' side of self-repair: a member whose database is damaged starts without it, and later exchanges it for a leader's
//! (rules R1 to R6 of docs/internals/replication.md).
//!
//! While [`REPAIR_MARKER`] exists, the other files may be in any state, and no server takes them for a database.

use std::fmt::Write as _;
use std::io;

use tracing::warn;

use super::damage::{is_damage, mend_end_byte};
use super::disk::{Dir, Disk, read_if_exists, temporary_name};
use super::durable::Durable;
use super::epochs::{EpochError, EpochFile, Epochs, open_epochs, read_epoch};
use super::flushed_zxid::create_flushed;
use super::last_logged::{read_last_logged, remove_last_logged};
use super::log_files::list_logs;
use super::memory_disk::MemoryDisk;
use super::recovery::{DatabaseOrigin, Recovered, RecoveryError, RecoveryOptions, RecoveryTarget, has_marker, recover};
use super::remains::Remains;
use super::snapshot_files::list_snapshots;
use super::suspect_tree;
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

    fn text(&self) -> String {
        let mut text = String::new();
        for (at, cause) in &self.0 {
            let _always_fits = writeln!(text, "{at} {}", cause.name());
        }
        text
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
    /// Whether an earlier process has begun this repair, so that it is in the [`RepairHistory`] already.
    pub is_resumed: bool,
    /// The epochs with which the member starts. It must not read or write the epoch files for that.
    pub epochs: Epochs,
    /// What the files still show.
    pub remains: Remains,
}

/// As [`recover`]. But if files are damaged and `may_repair` is true, or if a repair is unfinished, a member starts with a lost
/// database. Its files stay as they are.
///
/// # Errors
/// As [`recover`].
pub fn recover_or_repair(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    may_repair: bool,
    target: &mut impl RecoveryTarget,
) -> Result<(Recovered, Option<Damage>), RecoveryError> {
    // With the marker `initialize` the operator has decided that this server goes on with what it has.
    let is_overruled = has_marker(disk)?;
    let may_repair = may_repair && options.is_ensemble_member && !is_overruled;
    let is_resumed = disk.names(Dir::Snapshots)?.iter().any(|name| name == REPAIR_MARKER);
    let reason = if is_resumed && !is_overruled {
        if !options.is_ensemble_member {
            return Err(RecoveryError::RepairUnfinished);
        }
        "an earlier repair was interrupted".to_owned()
    } else {
        match recover(disk, options, target) {
            Ok(recovered) if may_repair => match epoch_damage(disk, recovered.last_zxid)? {
                Some(reason) => reason.to_owned(),
                None => return Ok((recovered, None)),
            },
            Ok(recovered) => {
                remove_marker(disk)?;
                return Ok((recovered, None));
            }
            Err(error) => {
                let was_mended = mend_end_byte(disk, &error, options.body_bytes_max).unwrap_or(false);
                if was_mended {
                    warn!(%error, "corrected the end byte of a transaction whose checksum is right");
                    return recover_or_repair(disk, options, may_repair, target);
                }
                if !may_repair || !is_damage(disk, &error) {
                    return Err(error);
                }
                error.to_string()
            }
        }
    };
    target.reset();
    let remains = Remains::read(disk, options.body_bytes_max)?;
    let epochs = Epochs { current: -1, accepted: promised_epoch(disk, remains.last)? };
    disk.sync_dir(Dir::Snapshots)?;
    disk.sync_dir(Dir::Logs)?;
    let last_zxid = Zxid(-1);
    let origin = DatabaseOrigin::Lost;
    let recovered =
        Recovered { last_zxid, durable: Durable::after_flush(last_zxid), origin, replayed: 0, notes: Vec::new() };
    Ok((recovered, Some(Damage { reason, is_resumed, epochs, remains })))
}

/// Why [`open_epochs`] would refuse the content of the epoch files. It works on copies, so that nothing changes.
fn epoch_damage(disk: &dyn Disk, last_zxid: Zxid) -> io::Result<Option<&'static str>> {
    let copies = MemoryDisk::new();
    let current = EpochFile::Current.name();
    for name in [current, EpochFile::Accepted.name(), &temporary_name(current)] {
        if let Some(bytes) = read_if_exists(disk, Dir::Snapshots, name)? {
            copies.put(Dir::Snapshots, name, bytes);
        }
    }
    Ok(match open_epochs(&copies, last_zxid) {
        Ok(_) | Err(EpochError::Io { .. }) => None,
        Err(EpochError::NotANumber { .. }) => Some("currentEpoch or acceptedEpoch does not contain a number"),
        Err(EpochError::CurrentBehindLog { .. }) => Some("currentEpoch and acceptedEpoch are older than the log"),
        Err(EpochError::AcceptedBehindCurrent { .. }) => Some("acceptedEpoch is below currentEpoch"),
    })
}

/// The newest epoch that a server is known to have accepted. Its epoch files may be the damaged ones.
fn promised_epoch(disk: &dyn Disk, last: Zxid) -> io::Result<Epoch> {
    let mut in_file = None;
    for file in [EpochFile::Accepted, EpochFile::Current] {
        match read_epoch(disk, file) {
            Ok(Some(epoch)) => {
                // The last process may have ended between a write and its flush.
                disk.sync_file(Dir::Snapshots, file.name())?;
                in_file = Some(epoch);
                break;
            }
            Err(EpochError::Io { source, .. }) => return Err(source),
            // The file is missing or damaged.
            Ok(None) | Err(_) => {}
        }
    }
    let noted = read_last_logged(disk)?.last.and_then(|last| last.accepted_epoch());
    let recorded = in_file.max(noted).unwrap_or(0);
    Ok(recorded.max(last.epoch()))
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
}

impl RepairStep {
    /// Changes the files. `set_aside` takes one file out of its directory.
    ///
    /// # Errors
    /// Disk errors, and errors from `set_aside`.
    pub fn carry_out(&self, disk: &dyn Disk, set_aside: &mut dyn FnMut(Dir, &str) -> io::Result<()>) -> io::Result<()> {
        let write =
            |name, text: &str| disk.replace(Dir::Snapshots, name, &mut |out| out.write_all(text.as_bytes())).map(drop);
        match self {
            Self::Begin(history, accepted) => {
                write(REPAIR_MARKER, "This server is getting its database from a leader. Its files are incomplete.\n")?;
                write(HISTORY_FILE, &history.text())?;
                write(EpochFile::Accepted.name(), &accepted.to_string())
            }
            Self::SetAside => {
                remove_last_logged(disk)?;
                for file in list_logs(disk)? {
                    set_aside(Dir::Logs, &file.name)?;
                }
                for file in list_snapshots(disk)? {
                    set_aside(Dir::Snapshots, &file.name)?;
                }
                disk.sync_dir(Dir::Logs)?;
                disk.sync_dir(Dir::Snapshots)
            }
            Self::Finish => {
                create_flushed(disk)?;
                suspect_tree::record(disk, false)?;
                remove_marker(disk)
            }
        }
    }
}

fn remove_marker(disk: &dyn Disk) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, REPAIR_MARKER) {
        Ok(()) => disk.sync_dir(Dir::Snapshots),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
