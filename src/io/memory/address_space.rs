//! Divides the address space under `RLIMIT_AS` (`ulimit -v`). That limit also counts what takes no memory: the whole program, the
//! threads' stacks, and all that the allocators reserve.

use std::sync::LazyLock;

use super::allocator::{DEFAULT_ARENA_BYTES, set_arena_bytes, share_one_malloc_arena};
use super::memory_limit::mapping_limits;

const MIB: u64 = 1 << 20;
/// The stack of a thread, which is Rust's default.
const STACK_BYTES: u64 = 2 * MIB;
/// The threads of a busy server on which clients share the event loop's thread.
const THREADS: u64 = 33;
/// Assumed for the program and its libraries if the system does not tell their size.
const PROGRAM_BYTES: u64 = 64 * MIB;
/// This fraction of the limit is left for C code and for the stacks of more threads.
const SPARE_FRACTION: u64 = 16;
/// mimalloc makes no smaller arena.
const ARENA_BYTES_MIN: u64 = 64 * MIB;
/// What a thread holds in partly used pages if znodes have many sizes: mimalloc has pages for each size.
const THREAD_PAGES_BYTES: u64 = 32 * MIB;
/// The threads that allocate large blocks: the event loop, the loader and the log thread. The budget counts those for clients.
const DATA_THREADS: u64 = 3;
/// With less, the queues would have no room at all.
const USABLE_BYTES_MIN: u64 = 8 * MIB;

/// The address space for the heap, if it is limited. It is measured before the allocator has reserved any.
static HEAP_BYTES: LazyLock<Option<u64>> = LazyLock::new(|| {
    let limit = mapping_limits().address_space?;
    let program = mapped_bytes().unwrap_or(PROGRAM_BYTES);
    let stacks = THREADS * STACK_BYTES;
    let spare = limit / SPARE_FRACTION;
    Some(limit.saturating_sub(program + stacks + spare))
});

/// Makes the allocators reserve no more than their share. Call it before the first thread starts. Until then, a process
/// with a limit has no arena.
pub fn divide_address_space() {
    let Some(heap) = *HEAP_BYTES else { return };
    share_one_malloc_arena();
    if heap >= ARENA_BYTES_MIN {
        // Arenas of equal size fill the heap exactly.
        let arenas = heap.div_ceil(DEFAULT_ARENA_BYTES);
        set_arena_bytes(heap / arenas);
    }
}

/// How much memory fits into the address space, if that is limited.
pub(crate) fn usable_bytes() -> Option<u64> {
    let heap = (*HEAP_BYTES)?;
    // A small heap has too few large blocks for every thread to hold that many pages.
    let partly_used = (DATA_THREADS * THREAD_PAGES_BYTES).min(heap / 3 * 2);
    // Up to a quarter of a full page is lost, because blocks are rounded up.
    let usable = (heap - partly_used) / 4 * 3;
    Some(usable.max(USABLE_BYTES_MIN))
}

fn mapped_bytes() -> Option<u64> {
    Some(crate::platform::process_stat("self").ok()?.vsize)
}
