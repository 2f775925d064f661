//! The thread that runs slow four-letter words, one at a time. It may block, for instance while it queries the event loop.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use super::DeferredResponse;
use crate::database::pipeline::ClientConnection;

/// Sends work to that thread, which ends when the last clone of this value is dropped.
#[derive(Clone, Debug)]
pub(super) struct WordThread {
    work: Sender<(Arc<ClientConnection>, DeferredResponse)>,
}

impl WordThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the system refuses to start a thread.
    pub(super) fn start() -> io::Result<Self> {
        let (work, waiting) = channel::<(Arc<ClientConnection>, DeferredResponse)>();
        let answer_all =
            move || waiting.iter().for_each(|(connection, compute)| send_and_close(&connection, &compute()));
        thread::Builder::new().name("words".to_owned()).spawn(answer_all)?;
        Ok(Self { work })
    }

    /// Computes a response on the thread, sends it, and closes the connection. The connection takes no more input.
    pub(super) fn answer(&self, connection: &Arc<ClientConnection>, compute: DeferredResponse) {
        connection.lock().wait_for_word_answer();
        // Cannot fail: the thread lives at least as long as this value.
        let _ended = self.work.send((Arc::clone(connection), compute));
    }
}

/// Sends the response to a four-letter word and closes the connection.
pub(super) fn send_and_close(connection: &ClientConnection, text: &str) {
    let waker = {
        let mut state = connection.lock();
        connection.statistics().received(1);
        connection.statistics().sent();
        state.send_text_and_close(text.as_bytes())
    };
    if let Some(waker) = waker {
        waker.wake();
    }
}
