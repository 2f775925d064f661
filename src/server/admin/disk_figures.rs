//! What reports show of the data directories. One thread measures them, so that a disk that hangs holds up no report.

use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use zkd_core::metrics::Warning;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::DiskSpace;

/// How long a report waits for a new listing, counted from the beginning of the measurement that is under way.
const ANSWER_WAIT: Duration = Duration::from_millis(500);
/// A disk that has not answered for this long is reported.
const HANG_MIN: Duration = Duration::from_secs(5);

/// The space of the two volumes. `None` where a file system does not report it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Spaces {
    /// That of `dataDir`.
    pub snapshots: Option<DiskSpace>,
    /// That of `dataLogDir`.
    pub logs: Option<DiskSpace>,
}

/// What the two directories contain.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listing {
    /// The length of all files in `dataDir/version-2`.
    pub snapshot_dir_bytes: u64,
    /// The length of all files in `dataLogDir/version-2`.
    pub log_dir_bytes: u64,
    /// The snapshot with the highest zxid.
    pub newest_snapshot: Option<ListedSnapshot>,
    /// The first txn of the oldest log.
    pub first_logged: Option<Zxid>,
}

/// A snapshot in a [`Listing`].
#[derive(Clone, Copy, Debug)]
pub struct ListedSnapshot {
    /// The zxid in its name.
    pub zxid: Zxid,
    /// When it was written, in seconds since 1970.
    pub written_seconds: i64,
}

/// The result of one measurement.
#[derive(Debug, Default)]
pub struct Measurement {
    /// The space.
    pub spaces: Spaces,
    /// `None` if the directories were not listed this time.
    pub listing: Option<Listing>,
    /// Why the next start would not find this server's files.
    pub displacement: Option<String>,
}

/// The last known figures.
#[derive(Debug, Default)]
pub struct DiskFigures {
    state: Mutex<FigureState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct FigureState {
    spaces: Spaces,
    listing: Listing,
    displacement: Option<String>,
    /// How many listings were asked for.
    asked: u64,
    /// How many of them the measurement that is under way answers.
    taken: u64,
    answered: u64,
    /// When the measurement that is under way began.
    began: Option<Instant>,
    /// The call that has not returned yet.
    call: Option<DiskCall>,
}

#[derive(Debug)]
struct DiskCall {
    directory: String,
    since: Instant,
}

impl DiskFigures {
    /// The space at the last measurement.
    pub(super) fn spaces(&self) -> Spaces {
        self.state.lock().spaces
    }

    /// A new listing if the disks answer at once, and else the last one.
    pub(super) fn listing(&self) -> Listing {
        self.refresh();
        self.state.lock().listing
    }

    /// Asks for a new measurement, and waits for it for a moment. Once a disk hangs, this does not wait at all.
    pub(crate) fn refresh(&self) {
        let mut state = self.state.lock();
        state.asked += 1;
        let request = state.asked;
        let deadline = state.began.unwrap_or_else(Instant::now) + ANSWER_WAIT;
        self.changed.notify_all();
        self.changed.wait_while_until(&mut state, |state| state.answered < request, deadline);
    }

    /// Why the next start would not find this server's files.
    pub(crate) fn displacement(&self) -> Option<String> {
        self.state.lock().displacement.clone()
    }

    /// What `zkd status` says about the disks.
    pub(super) fn warnings(&self) -> Vec<Warning> {
        let state = self.state.lock();
        let hanging = state.call.as_ref().filter(|call| call.since.elapsed() >= HANG_MIN);
        let hang = hanging.map(|call| Warning::DiskHangs { directory: call.directory.clone() });
        let displaced = state.displacement.clone().map(|reason| Warning::Displaced { reason });
        hang.into_iter().chain(displaced).collect()
    }

    /// Begins a measurement after `pause`, or when a report asks for one. Returns whether one has.
    pub(crate) fn begin_after(&self, pause: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| state.asked == state.answered, pause);
        state.began = Some(Instant::now());
        state.taken = state.asked;
        state.asked > state.answered
    }

    /// Notes that the measurement is about to ask the disk of `directory`.
    pub(crate) fn note_call(&self, directory: &str) {
        self.state.lock().call = Some(DiskCall { directory: directory.to_owned(), since: Instant::now() });
    }

    /// Ends the measurement.
    pub(crate) fn publish(&self, Measurement { spaces, listing, displacement }: Measurement) {
        let mut state = self.state.lock();
        state.spaces = spaces;
        state.listing = listing.unwrap_or(state.listing);
        state.displacement = displacement;
        state.answered = state.taken;
        state.began = None;
        state.call = None;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_log_bytes(log_dir_bytes: u64) -> Measurement {
        Measurement { listing: Some(Listing { log_dir_bytes, ..Listing::default() }), ..Measurement::default() }
    }

    #[test]
    fn a_report_gets_the_last_listing_while_a_disk_hangs_and_the_disk_is_named() {
        let figures = DiskFigures::default();
        figures.publish(with_log_bytes(7));
        assert!(!figures.begin_after(Duration::ZERO));
        figures.note_call("/data/version-2");
        assert_eq!(figures.warnings(), [], "a slow disk is not one that hangs");

        let long_ago = Instant::now() - HANG_MIN;
        figures.state.lock().began = Some(long_ago);
        figures.state.lock().call.as_mut().expect("a call").since = long_ago;
        assert_eq!(figures.listing().log_dir_bytes, 7);
        assert_eq!(figures.warnings(), [Warning::DiskHangs { directory: "/data/version-2".to_owned() }]);

        figures.publish(Measurement::default());
        assert_eq!(figures.warnings(), []);
        assert!(figures.begin_after(Duration::MAX), "that measurement began before the report asked");
    }
}
