//! The route `backup_completed`, with which `zkd backup` reports its progress, and what the server remembers of it.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use zkd_client::admin_api::{Acknowledged, ReportBackup};
use zkd_core::database::storage::last_backup::{BackupEnd, BackupPlace, LAST_BACKUP_FILE};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::VERSION_DIR;
use zkd_core::time::{Millis, WallTime};
use zkd_io::disk::{Directory, RealDisk, write_file};

use super::{ActionCall, ApiError, ApiResult};
use crate::admin::workers::ADMIN_WORK;

/// A backup that seems to end further in the future than this was recorded before the clock was set back.
const AHEAD_MAX: Millis = Millis(60_000);
/// How many locations are remembered.
const PLACES_MAX: usize = 32;

/// The most recent backup that was reported to this server, and the locations of all.
#[derive(Debug, Default)]
pub struct BackupRecord {
    end: Mutex<Option<BackupEnd>>,
    /// The most recently used one first.
    places: Mutex<Vec<BackupPlace>>,
    /// Tells the data directory from a copy of it.
    pub(in crate::admin) directory_id: Option<u64>,
    /// Held while the file is written.
    writing: Mutex<()>,
    /// Where the file is. Without it, the record is only in memory.
    dir: Option<Directory>,
}

impl BackupRecord {
    /// Reads the record of an earlier run from the directory of the snapshots.
    #[must_use]
    pub fn load(disk: &RealDisk) -> Self {
        let dir = Some(disk.dir(Dir::Snapshots).clone());
        Self {
            end: Mutex::new(BackupEnd::read(disk)),
            places: Mutex::new(BackupPlace::read_all(disk)),
            directory_id: disk.identity(Dir::DataRoot, VERSION_DIR).ok(),
            writing: Mutex::default(),
            dir,
        }
    }

    pub(in crate::admin) fn places(&self) -> Vec<BackupPlace> {
        self.places.lock().clone()
    }

    fn remember(&self, place: BackupPlace) {
        let mut places = self.places.lock();
        places.retain(|known| known.id != place.id);
        places.insert(0, place);
        places.truncate(PLACES_MAX);
    }

    /// Returns `None` if no backup is known.
    pub(in crate::admin) fn end(&self, wall: WallTime) -> Option<BackupEnd> {
        self.end.lock().filter(|end| end.time() <= wall + AHEAD_MAX)
    }

    fn save(&self) -> io::Result<()> {
        // Threads must not pile up behind a stalled disk.
        let _writing = self.writing.try_lock().ok_or_else(|| io::Error::other("it is still being written"))?;
        let (Some(end), Some(dir)) = (*self.end.lock(), &self.dir) else { return Ok(()) };
        write_file(dir, LAST_BACKUP_FILE, end.text(&self.places()).as_bytes())
    }
}

/// The caller gives an age and not a time, so the clocks of the two hosts need not agree.
pub(in super::super) async fn run(
    call: &ActionCall,
    ReportBackup { zxid, age_ms, max_age_ms, location }: ReportBackup,
) -> ApiResult<Acknowledged> {
    let (record, wall) = (Arc::clone(&call.view.backup), call.view.clock.now().wall);
    let time = wall - Millis(age_ms);
    if time <= WallTime::UNIX_EPOCH {
        return Err(ApiError::invalid(format!("age_ms={age_ms}: that is before 1970")));
    }
    if let Some(text) = location {
        let invalid = || ApiError::invalid(format!("location={text:?}: zkd backup does not name a location so"));
        record.remember(BackupPlace::parse(&text).ok_or_else(invalid)?);
    }
    // Several locations can be in use. The age of a report is uncertain by the time that it has travelled.
    let is_later = |known: BackupEnd| known.time() > time && known.zxid >= zxid;
    let message = if record.end(wall).is_some_and(is_later) {
        "A more recent backup is already known.".to_owned()
    } else {
        *record.end.lock() = Some(BackupEnd { time_ms: time.unix_millis(), zxid, max_age: max_age_ms.map(Millis) });
        format!("Recorded a backup up to transaction {zxid}.")
    };
    let saved = ADMIN_WORK.run(move || record.save()).await.flatten();
    saved.map_err(|error| {
        ApiError::failed(format!("the backup is known only until a restart: cannot write {LAST_BACKUP_FILE}: {error}"))
    })?;
    Ok(Acknowledged { message })
}
