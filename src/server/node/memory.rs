//! Returns free memory to the system.

use std::hint::black_box;

/// A block of this size is too large for the allocator's existing blocks: it asks the system for a new one.
const BLOCK_BYTES: usize = 16 << 20;

/// The allocator returns memory that has been free for a second, but checks for it only when a large block is allocated or freed.
/// After many clients with large responses that may not happen for hours. So this function allocates and frees a large block,
/// without writing to it.
pub(super) fn return_free_memory() {
    drop(black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}
