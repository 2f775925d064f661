//! Lets another thread send on the replication connections while the event loop keeps their thread busy.
//!
//! The connections run on the event loop's thread, because a switch of threads would delay every write. So one long txn silences
//! them. Their sending futures are therefore behind locks, and the other thread can poll them in place of their tasks.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::mpsc::WeakUnboundedSender;

use super::Link;
use super::sender::Outgoing;

/// The sending future of one connection, which either thread may poll.
#[derive(Default)]
pub(super) struct SharedSender(Mutex<SenderState>);

#[derive(Default)]
enum SenderState {
    /// The connection is not established yet, or its task has ended.
    #[default]
    Absent,
    /// `task` is the waker of the connection's task. Both threads poll with it, so that the task goes on afterwards.
    Sending { future: Pin<Box<dyn Future<Output = io::Result<()>> + Send>>, task: Waker },
    /// The other thread has seen the future end. The task has yet to take the result.
    Ended(io::Result<()>),
}

/// Drops the future, and with it the socket, when the connection's task ends or is aborted.
struct EndWithTask<'a>(&'a SharedSender);

impl Drop for EndWithTask<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = SenderState::Absent;
    }
}

impl SharedSender {
    /// Runs `sending` in the connection's task.
    pub(super) async fn run(&self, sending: impl Future<Output = io::Result<()>> + Send + 'static) -> io::Result<()> {
        *self.0.lock() = SenderState::Sending { future: Box::pin(sending), task: Waker::noop().clone() };
        let _end = EndWithTask(self);
        poll_fn(|context| {
            let mut state = self.0.lock();
            if let SenderState::Sending { task, .. } = &mut *state {
                task.clone_from(context.waker());
            }
            state.advance();
            match &mut *state {
                SenderState::Sending { .. } | SenderState::Absent => Poll::Pending,
                SenderState::Ended(result) => Poll::Ready(std::mem::replace(result, Ok(()))),
            }
        })
        .await
    }
}

impl SenderState {
    /// Sends as much of the queue as the socket takes now.
    fn advance(&mut self) {
        if let Self::Sending { future, task } = self
            && let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(task))
        {
            task.wake_by_ref();
            *self = Self::Ended(result);
        }
    }
}

/// A connection whose peer is serving. Such a connection sends no snapshot, which would wait for the database's lock.
struct ServingLink {
    sign_of_life: Vec<u8>,
    queue: WeakUnboundedSender<Outgoing>,
    unsent: Arc<AtomicUsize>,
    sender: Weak<SharedSender>,
}

/// Sends a packet that changes nothing on every serving connection, from any thread.
#[derive(Clone, Default)]
pub struct SignsOfLife(Arc<Mutex<Vec<ServingLink>>>);

impl SignsOfLife {
    /// Adds a connection, until it is closed.
    pub(super) fn add(&self, link: &Link, sign_of_life: Vec<u8>) {
        let mut links = self.0.lock();
        links.retain(|known| known.queue.strong_count() > 0);
        links.push(ServingLink {
            sign_of_life,
            queue: link.queue.downgrade(),
            unsent: Arc::clone(&link.unsent),
            sender: Arc::downgrade(&link.sender),
        });
    }

    /// Sends the packets, each after whatever its connection has queued. It never waits for a socket.
    pub fn send(&self) {
        for link in &*self.0.lock() {
            let (Some(queue), Some(sender)) = (link.queue.upgrade(), link.sender.upgrade()) else { continue };
            link.unsent.fetch_add(link.sign_of_life.len(), Relaxed);
            let _closed = queue.send(Outgoing::Bytes(link.sign_of_life.clone(), Instant::now()));
            sender.0.lock().advance();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    /// The test's thread is the event loop's, and is busy whenever it is not in `block_on`.
    #[test]
    fn signs_of_life_follow_the_queue_while_the_task_cannot_run() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (queue, mut outgoing) = unbounded_channel();
        let (socket, received) = channel();
        let sending = async move {
            while let Some(Outgoing::Bytes(bytes, _)) = outgoing.recv().await {
                socket.send(bytes).unwrap();
            }
            Err(io::ErrorKind::BrokenPipe.into())
        };
        let sender = Arc::<SharedSender>::default();
        let task_sender = Arc::clone(&sender);
        let task = runtime.spawn(async move { task_sender.run(sending).await });
        let link = Link {
            socket: None,
            queue,
            unsent: Arc::default(),
            learner: None,
            known: Arc::default(),
            sender,
            task: task.abort_handle(),
        };
        let signs_of_life = SignsOfLife::default();
        signs_of_life.add(&link, b"ping".to_vec());
        runtime.block_on(tokio::task::yield_now());
        let send_from_another_thread = || std::thread::scope(|scope| drop(scope.spawn(|| signs_of_life.send())));

        link.send(b"commit".to_vec());
        send_from_another_thread();
        assert_eq!(received.try_iter().collect::<Vec<_>>(), [&b"commit"[..], b"ping"]);

        // An error that the other thread meets still ends the task.
        assert!(link.queue.send(Outgoing::End).is_ok());
        send_from_another_thread();
        assert_eq!(runtime.block_on(task).unwrap().unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
