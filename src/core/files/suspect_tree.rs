//! Remembers that a start has loaded a tree that contradicts the digests in its files (rule R8 of docs/internals/replication.md).
//!
//! The next snapshot, and the txns that this server computes, agree with whatever tree it has. So no later start could tell.

use std::io::{self, ErrorKind};

use crate::database::storage::disk::{Dir, Disk, read_if_exists, write_text};
use crate::database::storage::repair::Suspicion;

/// The file that exists while the tree is suspect. To remove it accepts nothing: cleanup jobs do that too.
pub const MISMATCH_FILE: &str = "digestMismatch";

const MISMATCH_TEXT: &str = "A start has loaded a tree that does not match the digests in the snapshot or the log.\n";
/// Begins the line with [`Suspicion::since`].
const SINCE: &str = "since=";
/// The line for [`Suspicion::is_certain`].
const CERTAIN: &str = "writtenBy=zkd";

/// Whether a start would find the tree suspect, without changing a file. `fails_digests` is what loading it has shown.
///
/// # Errors
/// Disk errors.
pub fn is_suspect(disk: &dyn Disk, fails_digests: bool) -> io::Result<bool> {
    Ok(fails_digests || read(disk)?.is_some())
}

/// The file of 0.6.0 has neither line.
pub(super) fn read(disk: &dyn Disk) -> io::Result<Option<Suspicion>> {
    let Some(bytes) = read_if_exists(disk, Dir::Snapshots, MISMATCH_FILE)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let since = text.lines().find_map(|line| line.strip_prefix(SINCE)?.parse().ok()).unwrap_or_default();
    Ok(Some(Suspicion { since, is_certain: text.lines().any(|line| line == CERTAIN) }))
}

/// Makes the file say whether the tree is suspect. A running server calls this every second.
///
/// # Errors
/// Disk errors.
pub fn record(disk: &dyn Disk, suspicion: Option<Suspicion>) -> io::Result<()> {
    if read(disk)? == suspicion {
        return Ok(());
    }
    if let Some(Suspicion { since, is_certain }) = suspicion {
        let writer = if is_certain { CERTAIN } else { "writtenBy=unknown" };
        return write_text(disk, MISMATCH_FILE, &format!("{MISMATCH_TEXT}{SINCE}{since}\n{writer}\n"));
    }
    match disk.remove(Dir::Snapshots, MISMATCH_FILE) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(Dir::Snapshots),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;
    use crate::wire::ids::Zxid;

    #[test]
    fn the_file_keeps_the_suspicion() {
        let disk = MemoryDisk::new();
        for is_certain in [true, false] {
            let suspicion = Some(Suspicion { since: Zxid::new(3, 7), is_certain });
            record(&disk, suspicion).unwrap();
            assert_eq!(read(&disk).unwrap(), suspicion);
        }
        record(&disk, None).unwrap();
        assert!(!is_suspect(&disk, false).unwrap() && is_suspect(&disk, true).unwrap());
    }

    #[test]
    fn the_file_of_the_last_release_withholds_no_tree() {
        let disk = MemoryDisk::new();
        disk.put(
            Dir::Snapshots,
            MISMATCH_FILE,
            format!("{MISMATCH_TEXT}To go on with that tree, create the file acceptTree.\n"),
        );
        assert_eq!(read(&disk).unwrap(), Some(Suspicion { since: Zxid::ZERO, is_certain: false }));
    }
}
