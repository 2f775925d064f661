//! Reads a log that a server may be appending to.
//!
//! A plain reader can see padding, and further on txns that were written meanwhile, which looks like damage. This one sees the file as it was
//! at one moment. A file that does not change is read as it is.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock};

use zkd_core::database::storage::txn_log::HEADER_LENGTH;

const BLOCK_BYTES: usize = 64 * 1024;

/// Where the padding began when the first reader passed the header. Readers that share it see the same txns.
pub(super) type WrittenEnd = Arc<OnceLock<u64>>;

pub(super) struct LiveLog {
    pub(super) file: File,
    pub(super) offset: u64,
    pub(super) end: WrittenEnd,
}

impl Read for LiveLog {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.offset + buffer.len() as u64 > HEADER_LENGTH as u64 {
            // The txns before an unreadable block must stay readable.
            self.end.get_or_init(|| written_end(&self.file).unwrap_or(u64::MAX));
        }
        let count = self.file.read_at(buffer, self.offset)?;
        if let Some(end) = self.end.get() {
            buffer[end.saturating_sub(self.offset).min(count as u64) as usize..count].fill(0);
        }
        self.offset += count as u64;
        Ok(count)
    }
}

/// Searches backwards: a server writes in order, so everything before a written byte is final.
fn written_end(file: &File) -> io::Result<u64> {
    let (mut block, zeros) = (vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES]);
    let mut start = file.metadata()?.len();
    while start > 0 {
        let block = &mut block[..start.min(BLOCK_BYTES as u64) as usize];
        start -= block.len() as u64;
        file.read_exact_at(block, start)?;
        if !zeros.starts_with(block)
            && let Some(last) = block.iter().rposition(|byte| *byte != 0)
        {
            return Ok(start + last as u64 + 1);
        }
    }
    Ok(0)
}
