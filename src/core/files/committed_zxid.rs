//! The file `committedZxid`: the last txn in a server's log that it knew to be committed. It is a lower bound.

use std::io;

use crate::database::storage::disk::read_if_exists;
pub use crate::database::storage::flushed_zxid::COMMITTED_FILE;
use crate::database::storage::{Dir, Disk};
use crate::wire::ids::Zxid;

/// Returns 0 if the file names no txn, and `None` if it is damaged.
///
/// # Errors
/// If the file exists and cannot be read.
pub fn read_committed(disk: &dyn Disk) -> io::Result<Option<Zxid>> {
    let bytes = read_if_exists(disk, Dir::Snapshots, COMMITTED_FILE)?.unwrap_or_default();
    // A power cut can leave the file without its first content.
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(Some(Zxid::ZERO));
    }
    // A line without its end may have lost digits.
    Ok(String::from_utf8_lossy(&bytes).strip_suffix('\n').and_then(|line| line.trim().parse().ok()))
}

/// Writes the file in place, without a flush. Its text always has the same length.
///
/// # Errors
/// Disk errors.
pub fn write_committed(disk: &dyn Disk, committed: Zxid) -> io::Result<()> {
    disk.overwrite(Dir::Snapshots, COMMITTED_FILE, format!("0x{:016x}\n", committed.0).as_bytes())
}

/// Flushes the file and its name.
pub(super) fn flush_committed(disk: &dyn Disk) -> io::Result<()> {
    disk.sync_file(Dir::Snapshots, COMMITTED_FILE)?;
    disk.sync_dir(Dir::Snapshots)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;

    #[test]
    fn an_unwritten_file_names_no_txn_and_a_torn_one_is_damaged() {
        let disk = MemoryDisk::new();
        write_committed(&disk, Zxid::new(1, 10)).expect("writes");
        assert_eq!(disk.get(Dir::Snapshots, COMMITTED_FILE).expect("there"), b"0x000000010000000a\n");
        assert_eq!(read_committed(&disk).expect("reads"), Some(Zxid::new(1, 10)));
        for (text, expected) in
            [("", Some(Zxid::ZERO)), ("\0\0", Some(Zxid::ZERO)), ("ten\n", None), ("0x000000010", None)]
        {
            disk.put(Dir::Snapshots, COMMITTED_FILE, text);
            assert_eq!(read_committed(&disk).expect("reads"), expected, "{text:?}");
        }
    }
}
