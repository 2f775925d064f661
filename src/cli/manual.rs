//! `zkd manual`: generates man pages and shell completions from the clap definitions, for packages.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::Cli;

#[derive(Debug, Args)]
pub(super) struct ManualArgs {
    /// The output directory. The subdirectories man and completions are created in it.
    directory: PathBuf,
}

const SHELLS: [Shell; 3] = [Shell::Bash, Shell::Fish, Shell::Zsh];

pub(super) fn run(args: &ManualArgs) -> anyhow::Result<()> {
    let (man, completions) = (args.directory.join("man"), args.directory.join("completions"));
    for directory in [&man, &completions] {
        fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    }
    let mut command = Cli::command();
    for shell in SHELLS {
        clap_complete::generate_to(shell, &mut command, "zkd", &completions)
            .with_context(|| format!("write into {}", completions.display()))?;
    }
    // A fresh command, because generating the completions added `help` subcommands to the first.
    clap_mangen::generate_to(Cli::command(), &man).with_context(|| format!("write into {}", man.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subcommand_has_a_page_and_is_completed() {
        let directory = tempfile::tempdir().expect("a directory");
        run(&ManualArgs { directory: directory.path().to_owned() }).expect("written");
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).expect(name);
        let bash = read("completions/zkd.bash");
        let mut count = 0;
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            assert!(read(&format!("man/zkd-{name}.1")).contains(name), "{name}");
            assert!(bash.contains(&format!("zkd,{name})")), "{name}");
            count += 1;
        }
        assert!(count >= 8, "{count}");
        assert!(read("man/zkd.1").contains("zkd\\-status(1)"));
        assert!(!directory.path().join("man/zkd-manual.1").exists(), "hidden commands have no page");
        assert!(!directory.path().join("man/zkd-help.1").exists());
        assert!(read("completions/_zkd").contains("#compdef zkd") && read("completions/zkd.fish").contains("complete"));
    }
}
