//! The allocator's heap under `RLIMIT_DATA` (`ulimit -d`), which counts all writable memory, even if it was returned to the system.
//!
//! mimalloc's own arenas stay writable once they were used. Without an arena, it maps each page at a new address, and never frees
//! the 32 KiB that it needs to find that page. So it gets one region in which only the pages in use are writable.

use std::ffi::{c_int, c_void};
use std::ptr::null_mut;

use nix::libc::{
    MADV_DONTNEED, MAP_ANONYMOUS, MAP_FAILED, MAP_NORESERVE, MAP_PRIVATE, PROT_NONE, PROT_READ, PROT_WRITE, madvise,
    mmap, mprotect,
};

/// mimalloc uses a region from the first multiple of this on, and needs as much again.
const ALIGNMENT_BYTES: u64 = 256 << 20;
const ANY_NUMA_NODE: c_int = -1;

type Commit = unsafe extern "C" fn(bool, *mut c_void, usize, *mut bool, *mut c_void) -> bool;

// SAFETY: this is the signature in mimalloc.h.
#[expect(unsafe_code, reason = "the allocator has no safe way to take a region")]
unsafe extern "C" {
    fn mi_manage_memory(
        start: *mut c_void,
        bytes: usize,
        is_committed: bool,
        is_pinned: bool,
        is_zero: bool,
        numa_node: c_int,
        is_exclusive: bool,
        commit: Commit,
        argument: *mut c_void,
        arena: *mut *mut c_void,
    ) -> bool;
}

/// Makes a range writable and returns whether it is. Or gives it up, and returns that it must be committed before its next use.
///
/// # Safety
/// The range is a part of the region, and holds no block if it is given up. `is_zero` is null or writable.
#[expect(unsafe_code, reason = "it changes mappings")]
unsafe extern "C" fn commit(
    is_wanted: bool,
    start: *mut c_void,
    bytes: usize,
    is_zero: *mut bool,
    _: *mut c_void,
) -> bool {
    // SAFETY: the caller guarantees it.
    unsafe {
        if !is_zero.is_null() {
            is_zero.write(false);
        }
        if is_wanted {
            return mprotect(start, bytes, PROT_READ | PROT_WRITE) == 0;
        }
        // If either fails, the range only counts for longer than it has to.
        madvise(start, bytes, MADV_DONTNEED);
        mprotect(start, bytes, PROT_NONE);
        true
    }
}

/// Gives the allocator a region for a limit of `limit_bytes`. If that fails, it goes on mapping its pages one by one.
#[expect(unsafe_code, reason = "it maps memory")]
pub(super) fn reserve(limit_bytes: u64) {
    // The unused parts of pages take addresses too.
    let Ok(bytes) = usize::try_from(2 * (limit_bytes + ALIGNMENT_BYTES)) else { return };
    // SAFETY: the mapping is new, is never unmapped, and nothing but the allocator uses it.
    unsafe {
        let start = mmap(null_mut(), bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if start != MAP_FAILED {
            mi_manage_memory(start, bytes, false, false, true, ANY_NUMA_NODE, false, commit, null_mut(), null_mut());
        }
    }
}
