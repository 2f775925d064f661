//! The thread that runs slow four-letter words, one word or slice at a time. It may block, for instance while it queries the event
//! loop, but never waits for a client.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use tokio::sync::oneshot;
use zkd_core::database::pipeline::ClientConnection;

use super::{DeferredResponse, ResponseSlices};
use crate::memory::small_thread;

type WordJob = Box<dyn FnOnce() + Send>;

/// A slice that is being computed, and those after it. `None` at the end of the response.
pub(super) type NextSlice = oneshot::Receiver<Option<(Vec<u8>, ResponseSlices)>>;

/// Sends work to that thread, which ends when the last clone of this value is dropped.
#[derive(Clone, Debug)]
pub(super) struct WordThread {
    work: Sender<WordJob>,
}

impl WordThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the system refuses to start a thread.
    pub(super) fn start() -> io::Result<Self> {
        let (work, waiting) = channel::<WordJob>();
        let answer_all = move || {
            for job in waiting {
                job();
                crate::memory::free_pages::free_if_requested();
            }
        };
        small_thread("words").spawn(answer_all)?;
        Ok(Self { work })
    }

    /// Computes a response on the thread, sends it, and closes the connection. The connection takes no more input.
    pub(super) fn answer(&self, connection: &Arc<ClientConnection>, compute: DeferredResponse) {
        connection.lock().pause_for_word_answer();
        let connection = Arc::clone(connection);
        self.run(Box::new(move || send_and_close(&connection, &compute())));
    }

    /// Computes the next slice of a response on the thread.
    pub(super) fn next_slice(&self, mut slices: ResponseSlices) -> NextSlice {
        let (sender, next) = oneshot::channel();
        self.run(Box::new(move || drop(sender.send(slices.next().map(|slice| (slice, slices))))));
        next
    }

    fn run(&self, job: WordJob) {
        // Cannot fail: the thread lives at least as long as this value.
        let _ended = self.work.send(job);
    }
}

/// Sends the response to a four-letter word and closes the connection.
pub(super) fn send_and_close(connection: &ClientConnection, text: &str) {
    connection.statistics().count_word();
    connection.statistics().sent();
    connection.interrupt(|state| state.send_text_and_close(text.as_bytes()));
}
