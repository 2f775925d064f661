//! Returns the allocator's free memory to the system.
//!
//! mimalloc keeps pages of up to 512 KiB for each thread and block size. Only that thread can free them, and by itself it does so
//! only while it allocates a lot. Without these functions, a thread would keep the memory of its last burst of work.

use std::cell::Cell;
use std::ffi::{c_int, c_long};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::Notify;

#[cfg(target_os = "linux")]
use super::free_blocks;

/// mimalloc's `mi_option_page_commit_on_demand`: with 1, only the used part of a page counts towards `RLIMIT_DATA`.
#[cfg(target_os = "linux")]
pub(crate) const PAGE_COMMIT_ON_DEMAND: c_int = 40;

// SAFETY: these are the signatures in mimalloc.h. `mi_collect` frees only pages in which no block is in use, and `mi_option_get`
// checks the number of the option.
#[expect(unsafe_code, reason = "the allocator has no safe way to call these")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    pub(crate) safe fn mi_option_get(option: c_int) -> c_long;
}

static REQUEST: Notify = Notify::const_new();
static REQUESTS: AtomicUsize = AtomicUsize::new(0);

/// [`free_blocks`] takes all blocks of a page for a moment, after which the whole page would count towards `RLIMIT_DATA`.
#[cfg(target_os = "linux")]
fn may_fill_pages() -> bool {
    mi_option_get(PAGE_COMMIT_ON_DEMAND) == 0
}

fn collect(force: bool) {
    mi_collect(force);
    #[cfg(target_os = "linux")]
    if may_fill_pages() {
        free_blocks::discard_own();
    }
}

/// For a thread that has finished rare work: frees all its empty pages, and returns all free memory now.
pub fn free_now() {
    collect(true);
}

/// For the thread of a runtime: at each [`request`], frees its empty pages, and returns the memory that has been free for long enough.
/// The last page of a size outlasts up to 16 of these rounds, so a busy thread does not get new ones all the time.
pub async fn free_on_request() {
    loop {
        REQUEST.notified().await;
        collect(false);
    }
}

/// The same for a thread without a runtime, between two pieces of work.
pub(crate) fn free_if_requested() {
    thread_local!(static SERVED: Cell<usize> = const { Cell::new(0) });
    let requests = REQUESTS.load(Relaxed);
    if SERVED.replace(requests) != requests {
        collect(false);
    }
}

/// Asks all threads that run [`free_on_request`] or [`free_if_requested`].
pub(crate) fn request() {
    REQUESTS.fetch_add(1, Relaxed);
    REQUEST.notify_waiters();
}
