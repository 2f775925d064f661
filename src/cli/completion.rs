//! `zkd completion`: prints the script that lets a shell complete zkd's commands and options.

use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use zkd_io::terminal::print_bytes;

use super::Cli;

#[derive(Debug, Args)]
#[command(after_help = "\
    The packages install these scripts already.\n\n\
    Examples:\n  \
    source <(zkd completion bash)\n  \
    zkd completion fish > ~/.config/fish/completions/zkd.fish")]
pub(super) struct CompletionArgs {
    /// The shell.
    shell: Shell,
}

pub(super) fn run(args: &CompletionArgs) -> ExitCode {
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "zkd", &mut script);
    print_bytes(&script);
    ExitCode::SUCCESS
}
