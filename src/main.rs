//! zkd: a coordination server that speaks Apache ZooKeeper's protocols and reads and writes its files.
//!
//! This is the one binary, with its command line. The crates in the folders beside it do the work; ARCHITECTURE.md has the map.

mod cli;

use std::process::ExitCode;

use zkd_io::memory::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    cli::main()
}
