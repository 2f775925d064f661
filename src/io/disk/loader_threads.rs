//! Loads the znodes of a large snapshot on several threads, from a file or from a leader.
//!
//! | thread | work |
//! | --- | --- |
//! | the caller's | reads the bytes, verifies their checksums, and cuts them into batches of whole records |
//! | `tree-parser`, one for each core | parses a batch, copies the name and data of each znode, and computes its digest |
//! | `tree-builder` | finds the parent of each znode, and adds the znode to the tree and its indexes |
//!
//! The parsers get the batches in turn, and the builder takes their results in the same order. Each queue holds [`QUEUED_MAX`]
//! batches. If the threads cannot be started, the caller does all the work.

use std::io;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use zkd_core::database::pipeline::{SameThreadLoader, ZnodeLoader, parse_znodes};
use zkd_core::database::tree::{ParsedZnodes, TreeBuilder};

/// Records are collected until a batch has this many bytes. A smaller snapshot needs no threads.
const BATCH_BYTES: usize = 128 << 10;
const QUEUED_MAX: usize = 4;
/// More parsers would only wait for the builder.
const PARSERS_MAX: usize = 4;

/// A [`ZnodeLoader`] with threads.
#[derive(Debug)]
pub struct LoaderThreads {
    parsers: usize,
    /// The next batch.
    records: Vec<u8>,
    /// While they run, they have the content of the [`TreeBuilder`].
    running: Option<RunningThreads>,
}

impl LoaderThreads {
    /// A loader for the cores of this machine.
    #[must_use]
    pub fn boxed() -> Box<dyn ZnodeLoader> {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Self::with_parsers(cores.min(PARSERS_MAX))
    }

    pub(super) fn with_parsers(parsers: usize) -> Box<dyn ZnodeLoader> {
        Box::new(Self { parsers, records: Vec::new(), running: None })
    }

    fn pass_on(&mut self, tree: &mut TreeBuilder) -> Result<(), String> {
        let records = std::mem::take(&mut self.records);
        let Some(running) = &mut self.running else { return SameThreadLoader.add(tree, &records) };
        // The threads end early only if a znode does not fit.
        if running.send(records) { Ok(()) } else { self.join(tree) }
    }

    /// Waits until the threads have added all their znodes, and takes the tree back.
    fn join(&mut self, tree: &mut TreeBuilder) -> Result<(), String> {
        if let Some(running) = self.running.take() {
            *tree = running.join()?;
        }
        Ok(())
    }
}

impl ZnodeLoader for LoaderThreads {
    fn add(&mut self, tree: &mut TreeBuilder, records: &[u8]) -> Result<(), String> {
        self.records.extend_from_slice(records);
        if self.records.len() < BATCH_BYTES {
            return Ok(());
        }
        if self.running.is_none() && self.parsers > 0 {
            match RunningThreads::start(tree, self.parsers) {
                Ok(running) => self.running = Some(running),
                Err(error) => {
                    tracing::warn!(%error, "cannot start threads to load the snapshot; loading will take longer");
                    self.parsers = 0;
                }
            }
        }
        self.pass_on(tree)
    }

    fn end(&mut self, tree: &mut TreeBuilder) -> Result<(), String> {
        self.pass_on(tree)?;
        self.join(tree)?;
        SameThreadLoader.end(tree)
    }
}

impl Drop for LoaderThreads {
    /// The tree of a damaged snapshot is freed before the next one is loaded.
    fn drop(&mut self) {
        drop(self.running.take().map(RunningThreads::join));
    }
}

#[derive(Debug)]
struct RunningThreads {
    parsers: Vec<(SyncSender<Vec<u8>>, JoinHandle<()>)>,
    sent: usize,
    builder: JoinHandle<Result<TreeBuilder, String>>,
}

impl RunningThreads {
    /// Starts the threads and moves `tree` to them. If the system refuses a thread, `tree` stays as it is.
    fn start(tree: &mut TreeBuilder, count: usize) -> io::Result<Self> {
        let options = tree.options();
        let (mut parsers, mut results) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let (batches, queue) = sync_channel::<Vec<u8>>(QUEUED_MAX);
            let (parsed, result) = sync_channel(QUEUED_MAX);
            let work = move || {
                let _until_refused =
                    queue.iter().try_for_each(|records| parsed.send(parse_znodes(options, &records)).ok());
            };
            parsers.push((batches, thread::Builder::new().name("tree-parser".to_owned()).spawn(work)?));
            results.push(result);
        }
        let (give, take) = sync_channel(1);
        let work = move || build(take.recv().map_err(|error| error.to_string())?, &results);
        let builder = thread::Builder::new().name("tree-builder".to_owned()).spawn(work)?;
        let sent = give.send(std::mem::replace(tree, TreeBuilder::new(options)));
        assert!(sent.is_ok(), "the thread waits for the tree");
        Ok(Self { parsers, sent: 0, builder })
    }

    /// Returns false if the threads have ended.
    fn send(&mut self, records: Vec<u8>) -> bool {
        let (batches, _) = &self.parsers[self.sent % self.parsers.len()];
        self.sent += 1;
        batches.send(records).is_ok()
    }

    fn join(self) -> Result<TreeBuilder, String> {
        // All queues are closed before the first thread is awaited.
        let threads: Vec<_> = self.parsers.into_iter().map(|(_, thread)| thread).collect();
        threads.into_iter().for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        self.builder.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// Takes the results of the parsers in turn, until the next one has no more.
fn build(mut tree: TreeBuilder, results: &[Receiver<Result<ParsedZnodes, String>>]) -> Result<TreeBuilder, String> {
    for znodes in results.iter().cycle().map_while(|result| result.recv().ok()) {
        tree.insert(znodes?).map_err(|error| error.to_string())?;
    }
    Ok(tree)
}
