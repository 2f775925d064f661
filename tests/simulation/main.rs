//! Runs whole ensembles in one thread from one seed. The servers are the production core; their machines, disks,
//! networks, clocks and clients are simulated.
//!
//! Each run has two halves. In the first half there are faults of all kinds, and the invariants (one file each) are
//! checked after every step. In the second half there are none: the ensemble must recover, with every acknowledged
//! write. `cargo test` runs a fixed set of seeds; `scripts/simulate` runs campaigns and replays single seeds.
#![allow(clippy::print_stdout, clippy::print_stderr, missing_docs, reason = "a program that prints its progress")]

mod campaign;
mod client;
mod client_port;
mod election;
mod environment;
mod faults;
mod invariants;
mod model;
mod network;
mod oracle;
mod plan;
mod quorum;
mod recovery;
mod requests;
mod schedule;
mod server;
#[path = "../support/mod.rs"]
mod support;
mod trace;
mod world;

use std::process::ExitCode;

use campaign::{Campaign, Options};

fn main() -> ExitCode {
    let options = match Options::parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(reason) => {
            eprintln!("{reason}");
            return ExitCode::FAILURE;
        }
    };
    if options.list {
        return ExitCode::SUCCESS;
    }
    match options.seed {
        Some(seed) => campaign::replay(seed, options.trace),
        None => Campaign::new(options).run(),
    }
}
