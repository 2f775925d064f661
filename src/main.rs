//! The `zkd` binary: the server and its tools.

use std::process::ExitCode;

use zkd::server::node::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    zkd::cli::main()
}
