//! The allocator: its options, its large blocks, and returning free memory to the system.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_long};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;
use zkd_core::config::{HostResources, ThreadPlan};

use super::spare_blocks::SpareBlocks;
use crate::memory::free_pages::{self, mi_option_get};

/// mimalloc's `mi_option_purge_delay`, and its default: how long free memory is kept, ms.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: c_long = 1000;
/// With little memory, a server cannot afford to keep what a second of large writes has freed.
const SHORT_DELAY_MS: c_long = 10;
/// mimalloc's `mi_option_arena_purge_mult`: the factor on that delay.
const PURGE_DELAY_FACTOR: c_int = 24;
/// mimalloc's `mi_option_arena_purge_min_size`, in KiB. On a host with huge pages it would return only whole free ranges of 2 MiB.
const PURGE_KIB_MIN: c_int = 44;
/// mimalloc's `mi_option_arena_reserve`, in KiB: how much address space it reserves at once.
const ARENA_RESERVE: c_int = 23;
/// The default of that option.
pub(crate) const DEFAULT_ARENA_BYTES: u64 = 1 << 30;
/// mimalloc gives each larger block a page of its own, and keeps that for a while after the block is freed.
const MEDIUM_BYTES_MAX: usize = 80 << 10;

/// Whether the C library maps large blocks instead of mimalloc ([`ThreadPlan::maps_large_blocks`]). It never becomes false again.
static MAPS_LARGE_BLOCKS: AtomicBool = AtomicBool::new(false);
static SPARE: SpareBlocks = SpareBlocks::new();

// SAFETY: these are the signatures in mimalloc.h and malloc.h. The functions for options check the number of the option,
// and store one integer. `mi_is_in_heap_region` looks up any address in a table, and does not dereference it.
#[expect(unsafe_code, reason = "the allocators have no safe way to set an option")]
unsafe extern "C" {
    safe fn mi_option_set(option: c_int, value: c_long);
    safe fn mi_is_in_heap_region(address: *const u8) -> bool;
    #[cfg(target_env = "gnu")]
    safe fn mallopt(option: c_int, value: c_int) -> c_int;
}

/// mimalloc, except that the C library maps large blocks one by one if memory is scarce.
#[derive(Debug)]
pub struct Allocator;

#[inline]
fn is_mapped(bytes: usize) -> bool {
    bytes > MEDIUM_BYTES_MAX && MAPS_LARGE_BLOCKS.load(Relaxed)
}

/// Whether `block` belongs to the C library. Its size alone does not tell: mimalloc still has the large blocks that were allocated
/// before the server knew its memory limit.
#[inline]
fn is_of_system(block: *mut u8, layout: Layout) -> bool {
    is_mapped(layout.size()) && !mi_is_in_heap_region(block)
}

/// Resizes a spare block if there is one. Its pages are present, which saves most of the cost of a new mapping.
///
/// # Safety
/// As for [`GlobalAlloc::alloc`].
#[expect(unsafe_code, reason = "it allocates")]
#[inline(never)]
unsafe fn map(layout: Layout) -> *mut u8 {
    // SAFETY: a spare block is from `System`, with the layout that it is kept with. It has the alignment of `layout`.
    unsafe {
        let Some((block, old)) = SPARE.take(layout) else { return System.alloc(layout) };
        let resized = System.realloc(block, old, layout.size());
        if resized.is_null() {
            System.dealloc(block, old);
        }
        resized
    }
}

/// # Safety
/// As for [`GlobalAlloc::dealloc`] of `System`.
#[expect(unsafe_code, reason = "it frees")]
#[inline(never)]
unsafe fn unmap(block: *mut u8, layout: Layout) {
    if !SPARE.keep(block, layout) {
        unsafe { System.dealloc(block, layout) }
    }
}

// SAFETY: each call goes to one of two allocators, and a block goes back to the one that it came from. A block of the
// system is large, and was allocated after `MAPS_LARGE_BLOCKS` was set, which whoever has received the block therefore sees.
#[expect(unsafe_code, reason = "the trait is unsafe")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { if is_mapped(layout.size()) { map(layout) } else { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { if is_mapped(layout.size()) { System.alloc_zeroed(layout) } else { MiMalloc.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { if is_of_system(block, layout) { unmap(block, layout) } else { MiMalloc.dealloc(block, layout) } }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        match (is_of_system(block, layout), is_mapped(bytes)) {
            (false, false) => unsafe { MiMalloc.realloc(block, layout, bytes) },
            (true, true) => unsafe { System.realloc(block, layout, bytes) },
            // SAFETY: the caller guarantees that `bytes` and the alignment are a valid layout. Both blocks have the copied length.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, layout.size().min(bytes));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

/// Rust's runtime allocates before `main`, and would get an arena of the default size.
// SAFETY: the section holds pointers to C functions. This one makes system calls and stores integers, and needs no runtime.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "there is no safe way to run before the first allocation")]
#[unsafe(link_section = ".init_array")]
#[used]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn postpone_arenas() {
        let limits = super::memory_limit::mapping_limits();
        if limits.address_space.is_some() || limits.forbid_arenas() {
            set_arena_bytes(0);
        }
        if limits.forbid_arenas() {
            mi_option_set(free_pages::PAGE_COMMIT_ON_DEMAND, 1);
        }
    }
    postpone_arenas
};

/// Sets how much address space the allocator reserves at once. With 0 it maps only what it needs, which is slower.
pub(crate) fn set_arena_bytes(bytes: u64) {
    mi_option_set(ARENA_RESERVE, c_long::try_from(bytes >> 10).unwrap_or(c_long::MAX));
}

/// Keeps glibc's allocator from reserving 64 MiB of address space for each thread.
pub(crate) fn share_one_malloc_arena() {
    #[cfg(target_env = "gnu")]
    {
        const M_ARENA_MAX: c_int = -8;
        mallopt(M_ARENA_MAX, 1);
    }
}

/// Makes the allocator return any free range after the delay. A server uses no huge pages, which smaller ranges would split.
pub(super) fn return_small_ranges() {
    mi_option_set(PURGE_KIB_MIN, 1);
    mi_option_set(PURGE_DELAY_FACTOR, 1);
}

/// Makes the allocator return free memory soon if the server has little, unless `MIMALLOC_PURGE_DELAY` has set another delay.
pub fn fit_allocator_to(host: &HostResources, threads: ThreadPlan) {
    return_small_ranges();
    #[cfg(target_os = "linux")]
    if let Some(limit) = host.limits.data
        && host.limits.forbid_arenas()
    {
        super::heap_region::reserve(limit);
    }
    if host.has_little_memory() && mi_option_get(PURGE_DELAY) == DEFAULT_DELAY_MS {
        mi_option_set(PURGE_DELAY, SHORT_DELAY_MS);
    }
    if threads.maps_large_blocks {
        #[cfg(target_env = "gnu")]
        {
            // Otherwise glibc raises its threshold to the size of each mapping that is freed.
            const M_MMAP_THRESHOLD: c_int = -3;
            mallopt(M_MMAP_THRESHOLD, MEDIUM_BYTES_MAX as c_int);
        }
        share_one_malloc_arena();
        SPARE.limit(usize::try_from(threads.spare_block_bytes(host)).unwrap_or(usize::MAX));
        MAPS_LARGE_BLOCKS.store(true, Relaxed);
    }
}

/// Frees the spare blocks that no request has needed since the last call, and asks the threads to free their empty pages.
#[expect(unsafe_code, reason = "it frees")]
pub fn return_free_memory() {
    // SAFETY: a spare block is from `System`, with the layout that it is kept with.
    SPARE.take_unused(|block, layout| unsafe { System.dealloc(block, layout) });
    free_pages::request();
    free_pages::free_if_requested();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_the_size_of_an_arena() {
        assert_eq!(u64::try_from(mi_option_get(ARENA_RESERVE)), Ok(DEFAULT_ARENA_BYTES >> 10));
    }

    fn fit_to(memory_bytes: u64) {
        let host = HostResources { cores: 2, memory_bytes, limits: Default::default() };
        fit_allocator_to(&host, ThreadPlan::new(None, &host));
    }

    /// Also fails if a new version of mimalloc numbers its options differently.
    #[test]
    #[expect(unsafe_code, reason = "the tests run with another global allocator")]
    fn with_little_memory_large_blocks_move_to_the_system_with_their_content() {
        let layout = |bytes| Layout::from_size_align(bytes, 8).expect("valid");
        fit_to(1 << 30);
        assert_eq!(mi_option_get(PURGE_DELAY), DEFAULT_DELAY_MS);
        let mut size = 200_000;
        // SAFETY: the block is only used within its current size.
        unsafe {
            let mut block = Allocator.alloc(layout(size));
            block.write_bytes(7, size);
            fit_to(128 << 20);
            assert_eq!((mi_option_get(PURGE_DELAY), mi_is_in_heap_region(block)), (SHORT_DELAY_MS, true));
            for next in [300_000, 5_000_000, MEDIUM_BYTES_MAX + 1, MEDIUM_BYTES_MAX, 100, 100_000] {
                block = Allocator.realloc(block, layout(size), next);
                assert_eq!(mi_is_in_heap_region(block), next <= MEDIUM_BYTES_MAX, "{next}");
                assert!(std::slice::from_raw_parts(block, size.min(next)).iter().all(|byte| *byte == 7), "{next}");
                block.write_bytes(7, next);
                size = next;
            }
            Allocator.dealloc(block, layout(size));
        }
    }
}
