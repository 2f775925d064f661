//! Returns the free blocks of partly used pages to the system.
//!
//! mimalloc returns only whole pages, so one long-lived buffer keeps up to 512 KiB of freed neighbours in memory. This module allocates
//! those neighbours, discards their content, and frees them again. It changes only blocks that it owns: if it is wrong about mimalloc's
//! pages, it merely gains nothing.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::ops::{Range, RangeInclusive};
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use rustix::param::page_size;

/// A smaller block hardly contains a page of the system. A larger one has a page of the allocator to itself.
const BLOCK_BYTES: RangeInclusive<usize> = 12 << 10..=80 << 10;
/// mimalloc has 12 sizes in that range.
const SIZES_MAX: usize = 16;
const PAGE_BYTES_MAX: usize = 512 << 10;
/// About this much is examined for each size, and discarded in one call, because the thread's clients wait meanwhile.
const WORK_BYTES: usize = 8 << 20;
const GAIN_BYTES_MIN: usize = 128 << 10;
const MADV_DONTNEED: c_int = 4;

/// `mincore` would tell the same, but systemd's `SystemCallFilter=@system-service` forbids it.
static PAGE_MAP: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/pagemap").ok());

/// The first fields of `mi_heap_area_t`, which describes a page.
#[repr(C)]
struct PageArea {
    address: usize,
    reserved_bytes: usize,
    committed_bytes: usize,
    used_blocks: usize,
}

type PageVisitor = extern "C" fn(*const c_void, &PageArea, *const c_void, usize, &mut Census) -> bool;

// SAFETY: these are the signatures in mimalloc.h and sys/mman.h.
#[expect(unsafe_code, reason = "the allocator has no safe way to call these")]
unsafe extern "C" {
    safe fn mi_theap_get_default() -> *const c_void;
    fn mi_theap_visit_blocks(heap: *const c_void, each_block: bool, visitor: PageVisitor, census: &mut Census) -> bool;
    safe fn mi_malloc(bytes: usize) -> *mut u8;
    fn mi_free(block: *mut u8);
    fn madvise(address: *mut u8, bytes: usize, advice: c_int) -> c_int;
}

/// The sum of a thread's pages for one size.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct SizeClass {
    block_bytes: usize,
    used_blocks: usize,
    free_blocks: usize,
    resident_bytes: usize,
}

impl SizeClass {
    /// The start of a free block stays in memory, because it links to the next.
    fn gain_bytes(&self) -> usize {
        self.resident_bytes.saturating_sub(self.used_blocks * self.block_bytes + self.free_blocks * page_size())
    }
}

type Census = [SizeClass; SIZES_MAX];

/// Must not allocate, which would change the list of pages.
extern "C" fn count(_: *const c_void, page: &PageArea, _: *const c_void, bytes: usize, census: &mut Census) -> bool {
    if BLOCK_BYTES.contains(&bytes)
        && let Some(class) = census.iter_mut().find(|class| [0, bytes].contains(&class.block_bytes))
        && (class.used_blocks + class.free_blocks) * bytes < WORK_BYTES
    {
        class.block_bytes = bytes;
        class.used_blocks += page.used_blocks;
        class.free_blocks += (page.reserved_bytes / bytes).saturating_sub(page.used_blocks);
        class.resident_bytes += resident_bytes(page.address..page.address + page.reserved_bytes);
    }
    true
}

/// The part of a range that consists of whole pages of the system.
fn whole_pages(range: Range<usize>) -> Range<usize> {
    range.start.next_multiple_of(page_size())..range.end - range.end % page_size()
}

/// Zero if the system does not tell.
fn resident_bytes(range: Range<usize>) -> usize {
    const PRESENT: u64 = 1 << 63;
    let (range, mut entries) = (whole_pages(range), [[0; 8]; PAGE_BYTES_MAX >> 12]);
    let (Some(map), Some(entries)) = (&*PAGE_MAP, entries.get_mut(..range.len() / page_size())) else { return 0 };
    let _ = map.read_at(entries.as_flattened_mut(), (range.start / page_size() * 8) as u64);
    entries.iter().filter(|entry| u64::from_ne_bytes(**entry) & PRESENT != 0).count() * page_size()
}

#[expect(unsafe_code, reason = "the allocator has no safe way to call this")]
fn census() -> Census {
    let mut census = Census::default();
    // The first use of these may allocate.
    let _ = (page_size(), LazyLock::force(&PAGE_MAP));
    // SAFETY: the heap is this thread's, so no other changes its list of pages.
    unsafe { mi_theap_visit_blocks(mi_theap_get_default(), false, count, &mut census) };
    census
}

/// Blocks of one size, which are discarded and freed together. Otherwise the allocator would hand out the same one again.
struct HeldBlocks {
    bytes: usize,
    blocks: Vec<*mut u8>,
}

impl HeldBlocks {
    fn new(bytes: usize) -> Self {
        Self { bytes, blocks: Vec::new() }
    }

    fn take(&mut self, count: usize) {
        self.blocks.extend((0..count).map(|_| mi_malloc(self.bytes)).filter(|block| !block.is_null()));
    }
}

impl Drop for HeldBlocks {
    #[expect(unsafe_code, reason = "it frees")]
    fn drop(&mut self) {
        for block in self.blocks.drain(..) {
            let unused = whole_pages(block.addr() + size_of::<usize>()..block.addr() + self.bytes);
            // SAFETY: the range is empty or lies within the block, which nothing else uses.
            unsafe {
                madvise(block.with_addr(unused.start), unused.len(), MADV_DONTNEED);
                mi_free(block);
            }
        }
    }
}

/// Discards the free blocks in this thread's pages, for the sizes that waste the most.
pub(super) fn discard_own() {
    let mut census = census();
    census.sort_unstable_by_key(SizeClass::gain_bytes);
    let mut gained = 0;
    for class in census.iter().rev() {
        if class.gain_bytes() < GAIN_BYTES_MIN || gained >= WORK_BYTES {
            break;
        }
        gained += class.gain_bytes();
        HeldBlocks::new(class.block_bytes).take(class.free_blocks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Threads of other tests leave pages behind, and mimalloc skips a purge while another thread is at one.
    #[test]
    fn freed_blocks_leave_the_memory_of_a_quiet_process() {
        let mut alone = std::process::Command::new(std::env::current_exe().expect("the test program"));
        let ended = alone.args(["--ignored", "free_blocks::tests::"]).output().expect("it runs");
        let report = String::from_utf8_lossy(&ended.stdout);
        assert!(report.contains("ok. 1 passed"), "{report}");
    }

    /// Also fails if a new version of mimalloc describes its pages differently.
    #[test]
    #[ignore = "the test above runs it in a process of its own"]
    #[expect(unsafe_code, reason = "the tests run with another global allocator")]
    fn freed_blocks_leave_the_memory_and_their_neighbours_keep_their_content() {
        // The kernel would fill the gaps again when it makes a huge page.
        crate::platform::disable_huge_pages().expect("allowed");
        crate::memory::allocator::return_small_ranges();
        // Larger blocks need no help: their pages are empty.
        let (own, collect): (fn(), fn()) = (discard_own, crate::memory::free_pages::free_now);
        for (bytes, count, discard) in
            [(14 << 10, 33, own), (20 << 10, 22, own), (80 << 10, 5, own), (160 << 10, 22, collect)]
        {
            let blocks: Vec<_> = (0..count).map(|_| mi_malloc(bytes)).collect();
            let kept = [blocks[1], blocks[count / 2]];
            let freed = || blocks.iter().filter(|block| !kept.contains(block));
            let resident =
                || freed().map(|block| resident_bytes(block.addr() + 8..block.addr() + bytes)).sum::<usize>();
            // SAFETY: each block is used within its size, and only until it is freed.
            unsafe {
                blocks.iter().for_each(|block| block.write_bytes(7, bytes));
                freed().for_each(|block| mi_free(*block));
                assert!(resident() > 0 || bytes < 2 * page_size(), "{bytes}");
                discard();
                assert_eq!(resident(), 0, "{bytes}");
                for block in kept {
                    assert!(std::slice::from_raw_parts(block, bytes).iter().all(|byte| *byte == 7), "{bytes}");
                    mi_free(block);
                }
            }
        }
    }
}
