//! Runs whole ensembles in one thread from one seed. The servers are the production core; their machines, disks,
//! networks, clocks and clients are simulated.
//!
//! A run begins with faults of all kinds; the invariants (one file each) are checked after every step. Then an arbitrary quorum
//! works and the other servers do not: it must find a leader in time. At last all servers return, and must have every
//! acknowledged write. Each seed also has a second run, in which an operator moves, copies and edits two ensembles (`moves`).
//! `cargo test` runs a fixed set of seeds; `scripts/simulate` runs campaigns and replays single seeds.
#![allow(clippy::print_stdout, clippy::print_stderr, missing_docs, reason = "a program that prints its progress")]

mod apache;
mod back_pressure;
mod bit_rot;
mod campaign;
mod client;
mod client_port;
mod disk_faults;
mod distance;
mod election;
mod environment;
mod faults;
mod foreign_directory;
mod hung_disk;
mod idle_epochs;
mod invariants;
mod lag;
mod locks;
mod migration;
mod model;
mod moves;
mod network;
mod older_peers;
mod operations;
mod operator;
mod oracle;
mod outage;
mod plan;
mod program;
mod quorum;
mod recovery;
mod rejoining;
mod requests;
mod schedule;
mod search;
mod server;
mod settings;
mod slowness;
#[path = "../support/mod.rs"]
mod support;
mod survival;
mod trace;
mod world;
mod wrong_tree;

use std::process::ExitCode;

use campaign::{Campaign, Options};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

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
    if let Some(bound) = options.search {
        return campaign::run_search(bound, &options);
    }
    match options.seed {
        Some(seed) => campaign::replay(seed, &options),
        None => Campaign::new(options).run(),
    }
}
