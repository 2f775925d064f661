//! Returns the allocator's empty pages to the system.
//!
//! mimalloc keeps pages of up to 4 MiB for each thread and block size. Only that thread can free them, and by itself it does so
//! only while it allocates a lot. Without these functions, a thread would keep the memory of its last burst of work.

use tokio::sync::Notify;

// SAFETY: this is the signature in mimalloc.h. The function frees only pages in which no block is in use.
#[expect(unsafe_code, reason = "the allocator has no safe way to call this")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

static REQUEST: Notify = Notify::const_new();

/// For a thread that has finished rare work: frees all its empty pages, and returns all free memory now.
pub(crate) fn free_now() {
    mi_collect(true);
}

/// For the thread of a runtime: at each [`request`], frees its empty pages, and returns the memory that has been free for long enough.
/// The last page of a size outlasts up to 16 of these rounds, so a busy thread does not get new ones all the time.
pub(crate) async fn free_on_request() {
    loop {
        REQUEST.notified().await;
        mi_collect(false);
    }
}

/// Wakes all threads that run [`free_on_request`].
pub(crate) fn request() {
    REQUEST.notify_waiters();
}
