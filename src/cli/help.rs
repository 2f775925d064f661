//! The layout of `zkd --help`: examples first, and then the commands, grouped by task.

use clap::Command;

/// Commands for one kind of task.
pub(super) struct CommandGroup {
    /// It begins with "Commands", by which `scripts/record-release` finds the lists.
    pub(super) title: &'static str,
    pub(super) commands: &'static [&'static str],
}

pub(super) const GROUPS: [CommandGroup; 7] = [
    CommandGroup {
        title: "Commands to set up and run servers",
        commands: &["init", "migrate", "server", "container", "completion"],
    },
    CommandGroup {
        title: "Commands to read and write znodes",
        commands: &["get", "put", "ls", "rm", "cli", "export", "import"],
    },
    CommandGroup {
        title: "Commands to monitor and measure",
        commands: &["status", "console", "top", "trace", "session", "probe", "bench"],
    },
    CommandGroup {
        title: "Commands to change a running ensemble",
        commands: &["member", "leader", "rebalance", "config", "reload"],
    },
    CommandGroup { title: "Commands to control access", commands: &["cert", "app", "access"] },
    CommandGroup { title: "Commands to back up and recover", commands: &["backup", "restore", "recover"] },
    CommandGroup { title: "Commands to inspect data files", commands: &["log", "snapshot"] },
];

pub(super) const EXAMPLES: &str = "\
Examples:
  zkd                             # run a standalone server
  zkd status localhost:2181       # show its health
  zkd put /greeting hello         # write a znode";

/// Help texts are wrapped at this column, or at the edge of a narrower terminal.
pub(super) const WIDTH_MAX: usize = 100;

/// Gives `zkd` its layout. Clap has no groups of subcommands, so the template has them as text.
pub(super) fn with_layout(zkd: Command) -> Command {
    let header = *zkd.get_styles().get_header();
    let heading = |title: &str| format!("{header}{title}:{header:#}");
    let mut template = String::from("{about-with-newline}\n");
    template += &EXAMPLES.replacen("Examples:", &heading("Examples"), 1);
    template += "\n\n{usage-heading} {usage}\n";
    let mut entries = entries(&zkd).into_iter();
    for group in &GROUPS {
        template += &format!("\n{}\n", heading(group.title));
        template.extend(entries.by_ref().take(group.commands.len()));
    }
    template +=
        "\n`zkd COMMAND --help` explains a command. Without one, zkd runs a server, and takes these arguments.\n";
    template += &format!("\n{}\n{{positionals}}\n", heading("Arguments"));
    template += &format!("\n{}\n{{options}}{{after-help}}", heading("Options"));
    zkd.help_template(template)
}

/// The lines about each command, in the order of the groups. Clap renders them as one list, so that all groups are aligned.
fn entries(zkd: &Command) -> Vec<String> {
    let mut list = Command::new("zkd").max_term_width(WIDTH_MAX).disable_help_subcommand(true);
    for name in GROUPS.iter().flat_map(|group| group.commands) {
        let about = zkd.find_subcommand(name).and_then(Command::get_about).cloned();
        list = list.subcommand(Command::new(*name).about(about.unwrap_or_default()));
    }
    // Clap trims the beginning of a help text, so the list must not be there.
    let rendered = list.help_template("Commands:\n{subcommands}").render_help().ansi().to_string();
    let mut entries: Vec<String> = Vec::new();
    for line in rendered.split_inclusive('\n').skip(1) {
        let is_continuation = line.starts_with("   ") || line.trim().is_empty();
        match entries.last_mut() {
            Some(entry) if is_continuation => entry.push_str(line),
            Some(_) | None => entries.push(line.to_owned()),
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::super::Cli;
    use super::*;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let zkd = Cli::command();
        let visible = zkd.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|group| group.commands).copied().collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn each_command_is_listed_below_the_title_of_its_group() {
        let help = with_layout(Cli::command()).render_help().to_string();
        for group in &GROUPS {
            assert!(group.title.starts_with("Commands"));
            let (_, below) = help.split_once(&format!("\n{}:\n", group.title)).expect(group.title);
            let lines = below.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
            let listed: Vec<_> = lines.filter_map(|line| line.split_whitespace().next()).collect();
            assert_eq!(listed, group.commands, "{help}");
        }
    }

    #[test]
    fn the_help_begins_with_three_valid_examples() {
        let help = with_layout(Cli::command()).render_long_help().to_string();
        assert_eq!(help.split("\n\n").nth(1), Some(EXAMPLES));
        let examples: Vec<_> = EXAMPLES.lines().skip(1).collect();
        assert_eq!(examples.len(), 3);
        for example in examples {
            let words = example.split_whitespace().take_while(|word| *word != "#");
            assert!(Cli::try_parse_from(words).is_ok(), "{example}");
        }
    }
}
