//! Tunes the allocators, and returns free memory to the system.

use std::ffi::{c_int, c_long};
use std::hint::black_box;

// Links mimalloc's functions below.
use mimalloc as _;

/// mimalloc's `mi_option_purge_delay`, and its default: how long free memory is kept, ms.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: c_long = 1000;
/// With less memory than this, a server cannot afford to keep what a second of large writes has freed.
const SMALL_MEMORY_BYTES: u64 = 1 << 30;
const SHORT_DELAY_MS: c_long = 10;
/// mimalloc's `mi_option_arena_reserve`, in KiB: how much address space it reserves at once.
const ARENA_RESERVE: c_int = 23;
/// The default of that option.
pub(super) const DEFAULT_ARENA_BYTES: u64 = 1 << 30;

// SAFETY: these are the signatures in mimalloc.h and malloc.h. Each function checks the number of the option, and reads or stores
// one integer.
#[expect(unsafe_code, reason = "the allocators have no safe way to set an option")]
unsafe extern "C" {
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_option_set(option: c_int, value: c_long);
    #[cfg(target_env = "gnu")]
    safe fn mallopt(option: c_int, value: c_int) -> c_int;
}

/// Rust's runtime allocates before `main`, and would get an arena of the default size.
// SAFETY: the section holds pointers to C functions. This one makes a system call and stores an integer, and needs no runtime.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "there is no safe way to run before the first allocation")]
#[unsafe(link_section = ".init_array")]
#[used]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn postpone_arenas() {
        if super::address_space::limit().is_some() {
            set_arena_bytes(0);
        }
    }
    postpone_arenas
};

/// Sets how much address space the allocator reserves at once. With 0 it maps only what it needs, which is slower.
pub(super) fn set_arena_bytes(bytes: u64) {
    mi_option_set(ARENA_RESERVE, c_long::try_from(bytes >> 10).unwrap_or(c_long::MAX));
}

/// Keeps glibc's allocator, which only C code uses, from reserving 64 MiB of address space for each thread.
pub(super) fn share_one_malloc_arena() {
    #[cfg(target_env = "gnu")]
    {
        const M_ARENA_MAX: c_int = -8;
        mallopt(M_ARENA_MAX, 1);
    }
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
    let mut block = Vec::<u8>::new();
    let _if_there_is_room = block.try_reserve_exact(BLOCK_BYTES);
    drop(black_box(block));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_the_size_of_an_arena() {
        assert_eq!(u64::try_from(mi_option_get(ARENA_RESERVE)), Ok(DEFAULT_ARENA_BYTES >> 10));
    }

    /// Fails if a new version of mimalloc numbers its options differently.
    #[test]
    fn the_option_is_the_purge_delay() {
        fit_allocator_to(SMALL_MEMORY_BYTES);
        assert_eq!(mi_option_get(PURGE_DELAY), DEFAULT_DELAY_MS);
        fit_allocator_to(128 << 20);
        assert_eq!(mi_option_get(PURGE_DELAY), SHORT_DELAY_MS);
    }
}
