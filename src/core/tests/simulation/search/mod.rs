//! An exhaustive search over elections, with the real `QuorumPeer`.
//!
//! An ensemble serves and acknowledges two writes. Then each server meets one fate: it keeps running, stays down, or restarts,
//! with the old or the new static configuration, and with all, some or none of its data. The search tries every combination
//! ([`setup`]) in a world where each message takes a millisecond ([`world`]), and again with every choice of up to `delays`
//! messages that are late. Each run is checked against the claims of docs/internals/replication.md ([`claims`]).

mod claims;
mod setup;
mod world;

use std::panic::{self, AssertUnwindSafe};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use self::setup::Setup;
use self::world::{Delay, World};

/// How late a late message is, ms: later than its successors, or later than the wait for a better vote.
const DELAYS_MS: [u64; 2] = [4, 300];

/// How far the search goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    /// The most servers in both configurations together.
    pub(crate) servers: usize,
    /// The most servers that restart.
    pub(crate) restarts: usize,
    /// The most messages that are late in one run.
    pub(crate) delays: usize,
}

/// Searches, and prints up to `failures_max` failures; with `trace` step by step. Returns whether there was none.
pub(crate) fn search(bound: Bound, threads: usize, failures_max: usize, trace: bool) -> bool {
    let setups = Setup::all(bound.servers, bound.restarts);
    let (next, runs, failures) = (AtomicUsize::new(0), AtomicU64::new(0), Mutex::new(0));
    let work = || {
        while let Some(setup) = setups.get(next.fetch_add(1, Relaxed)) {
            let mut delays = Vec::new();
            let result = explore(setup, &mut delays, bound.delays, &runs);
            let mut failures = failures.lock().expect("no panic");
            if *failures >= failures_max {
                return;
            }
            if let Err(failure) = result {
                if trace {
                    let _same_failure = run(setup, &delays, true);
                }
                println!("search FAILED: {failure}; {setup}; late messages {delays:?}");
                *failures += 1;
            }
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let failures = failures.into_inner().expect("no panic");
    println!(
        "{bound:?}: {} setups, {} runs, {failures} failures",
        next.into_inner().min(setups.len()),
        runs.into_inner()
    );
    failures == 0
}

/// Runs a setup with these late messages. Returns the number of its messages.
fn run(setup: &Setup, delays: &[Delay], is_traced: bool) -> Result<usize, String> {
    let mut world = World::new(setup.servers(), is_traced);
    let result = panic::catch_unwind(AssertUnwindSafe(|| claims::check(setup, &mut world, delays)));
    result.unwrap_or_else(|panic| Err(panic.downcast_ref::<String>().cloned().unwrap_or_default()))?;
    Ok(world.messages())
}

/// Runs a setup with these late messages, and with up to `more` later ones. After a failure `delays` has those of that run.
fn explore(setup: &Setup, delays: &mut Vec<Delay>, more: usize, runs: &AtomicU64) -> Result<(), String> {
    runs.fetch_add(1, Relaxed);
    let messages = run(setup, delays, false)?;
    if more == 0 {
        return Ok(());
    }
    for message in delays.last().map_or(0, |delay| delay.message + 1)..messages {
        for ms in DELAYS_MS {
            delays.push(Delay { message, ms });
            explore(setup, delays, more - 1, runs)?;
            delays.pop();
        }
    }
    Ok(())
}
