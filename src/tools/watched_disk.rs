//! A disk wrapper that shows read progress and stops reading when a signal arrives.

use std::io;

use crate::database::storage::Disk;
use crate::disk::ReportingDisk;
use crate::terminal::interrupt::Interrupt;
use crate::terminal::progress::{Progress, Unit};

pub(super) fn watch_disk<'d>(disk: &'d dyn Disk, action: &str, interrupt: &Interrupt) -> ReportingDisk<'d> {
    let (mut progress, interrupt) = (Progress::start(action, Unit::Bytes, None), interrupt.clone());
    ReportingDisk::new(disk, move |bytes| {
        progress.add(bytes as u64);
        interrupt.check().map_err(io::Error::other)
    })
}
