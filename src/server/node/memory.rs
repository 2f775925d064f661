//! Returns free memory to the system.

use std::ffi::{c_int, c_long};
use std::hint::black_box;

// Links the two functions below.
use mimalloc as _;

/// mimalloc's `mi_option_purge_delay`, and its default: how long free memory is kept, ms.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: c_long = 1000;
/// With less memory than this, a server cannot afford to keep what a second of large writes has freed.
const SMALL_MEMORY_BYTES: u64 = 1 << 30;
const SHORT_DELAY_MS: c_long = 10;

// SAFETY: these are the signatures in mimalloc.h. Both functions check the number of the option, and read or store one integer.
#[expect(unsafe_code, reason = "the crate mimalloc has no safe way to set an option")]
unsafe extern "C" {
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// Makes the allocator return free memory soon if the server has little, unless `MIMALLOC_PURGE_DELAY` has set another delay.
pub(super) fn fit_allocator_to(memory_bytes: u64) {
    if memory_bytes < SMALL_MEMORY_BYTES && mi_option_get(PURGE_DELAY) == DEFAULT_DELAY_MS {
        mi_option_set(PURGE_DELAY, SHORT_DELAY_MS);
    }
}

/// A block of this size is too large for the allocator's existing blocks: it asks the system for a new one.
const BLOCK_BYTES: usize = 16 << 20;

/// The allocator returns memory that has been free for a second, but checks for it only when a large block is allocated or freed.
/// After many clients with large responses that may not happen for hours. So this function allocates and frees a large block,
/// without writing to it.
pub(super) fn return_free_memory() {
    drop(black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a new version of mimalloc numbers its options differently.
    #[test]
    fn the_option_is_the_purge_delay() {
        fit_allocator_to(SMALL_MEMORY_BYTES);
        assert_eq!(mi_option_get(PURGE_DELAY), DEFAULT_DELAY_MS);
        fit_allocator_to(128 << 20);
        assert_eq!(mi_option_get(PURGE_DELAY), SHORT_DELAY_MS);
    }
}
