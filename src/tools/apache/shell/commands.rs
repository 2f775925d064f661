//! The table of commands: their usage texts, options and numbers of arguments.

use zkd_io::terminal::print_error_line;

use super::command_error::CommandError;
use super::print::print_line;
use super::{Shell, quota, read, session, write};
use crate::apache::commons_cli::{CommandOption, OptionGroup, ParsedCommand, flag, parse, value};

/// A command that needs a session.
struct ShellCommand {
    name: &'static str,
    usage: &'static str,
    options: &'static [CommandOption],
    group: OptionGroup,
    /// Whether the arguments are complete and valid. If not, the usage text is printed.
    fits: fn(&ParsedCommand) -> bool,
    run: fn(&mut Shell, &ParsedCommand) -> Result<(), CommandError>,
}

/// Commands that need no session, with their usage texts.
const OWN: [(&str, &str); 5] =
    [("connect", "host:port"), ("history", ""), ("printwatches", "on|off"), ("quit", ""), ("redo", "cmdno")];

/// The limits of setquota. Each call sets one of them.
const LIMITS: [CommandOption; 4] = [limit("n"), limit("b"), limit("N"), limit("B")];
const NO_LIMITS: [CommandOption; 4] = [flag("n"), flag("b"), flag("N"), flag("B")];

const fn limit(name: &'static str) -> CommandOption {
    let about = match name.as_bytes() {
        b"n" => "num soft quota",
        b"b" => "bytes soft quota",
        b"N" => "num hard quota",
        _ => "bytes hard quota",
    };
    CommandOption { about, ..value(name) }
}

const fn command(
    name: &'static str,
    usage: &'static str,
    options: &'static [CommandOption],
    fits: fn(&ParsedCommand) -> bool,
    run: fn(&mut Shell, &ParsedCommand) -> Result<(), CommandError>,
) -> ShellCommand {
    ShellCommand { name, usage, options, group: OptionGroup::Any, fits, run }
}

fn any(_: &ParsedCommand) -> bool {
    true
}

fn one(words: &ParsedCommand) -> bool {
    words.words.len() >= 2
}

/// For a deletion: a further word may be the rest of a path that lacks its quotes.
fn exactly_one(words: &ParsedCommand) -> bool {
    words.words.len() == 2
}

/// Also accepts the deprecated `delete path version`.
fn fits_delete(words: &ParsedCommand) -> bool {
    exactly_one(words) || matches!(&*words.words, [_, _, version] if version.parse::<i32>().is_ok())
}

fn two(words: &ParsedCommand) -> bool {
    words.words.len() >= 3
}

const RECONFIG_USAGE: &str = "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | \
                              [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]";
const ADD_WATCH_USAGE: &str =
    "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is PERSISTENT_RECURSIVE";

static COMMANDS: [ShellCommand; 23] = [
    command("addWatch", ADD_WATCH_USAGE, &[value("m")], fits_add_watch, session::add_watch),
    command("addauth", "scheme auth", &[], one, session::add_auth),
    command("close", "", &[], any, session::close),
    command("config", "[-c] [-w] [-s]", &[flag("s"), flag("w"), flag("c")], any, read::config),
    command(
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        &[flag("e"), flag("s"), flag("c"), value("t")],
        one,
        write::create,
    ),
    command("delete", "[-v version] path", &[value("v")], fits_delete, write::delete),
    command("deleteall", "path [-b batch size]", &[value("b")], exactly_one, write::delete_all),
    ShellCommand {
        group: OptionGroup::AtMostOne,
        ..command("delquota", "[-n|-b|-N|-B] path", &NO_LIMITS, exactly_one, quota::delete)
    },
    command("get", "[-s] [-w] [-b] [-x] path", &[flag("s"), flag("w"), flag("b"), flag("x")], one, read::get),
    command("getAcl", "[-s] path", &[flag("s")], one, read::get_acl),
    command("getAllChildrenNumber", "path", &[], one, read::count),
    command("getEphemerals", "path", &[], any, read::ephemerals),
    command("listquota", "path", &[], one, quota::list),
    command("ls", "[-s] [-w] [-R] path", &[flag("?"), flag("s"), flag("w"), flag("R")], one, read::ls),
    command(
        "reconfig",
        RECONFIG_USAGE,
        &[flag("s"), value("v"), value("file"), value("members"), value("add"), value("remove")],
        write::reconfig_is_complete,
        write::reconfig,
    ),
    command(
        "removewatches",
        "path [-c|-d|-a] [-l]",
        &[flag("c"), flag("d"), flag("p"), flag("r"), flag("a"), flag("l")],
        one,
        session::remove_watches,
    ),
    command("set", "path data [-s] [-v version] [-b]", &[flag("s"), value("v"), flag("b")], two, write::set),
    command("setAcl", "[-s] [-v version] [-R] path acl", &[flag("s"), value("v"), flag("R")], two, write::set_acl),
    ShellCommand {
        group: OptionGroup::ExactlyOne,
        ..command("setquota", "-n|-b|-N|-B val path", &LIMITS, one, quota::set)
    },
    command("stat", "[-w] path", &[flag("w")], one, read::stat),
    command("sync", "path", &[], one, session::sync),
    command("version", "", &[], |words| words.words.len() == 1, session::version),
    command("whoami", "", &[], any, session::who_am_i),
];

/// Commands with the deprecated form `path [watch]`, each with the usage that the warning recommends instead.
const DEPRECATED_WATCHES: [(&str, &str); 3] =
    [("get", "get [-s] [-w] path"), ("ls", "ls [-w] path"), ("stat", "stat [-w] path")];

/// Commands that ignore their arguments.
const WITHOUT_ARGUMENTS: [&str; 2] = ["close", "whoami"];

fn fits_add_watch(words: &ParsedCommand) -> bool {
    words.words.len() == 2 && session::watch_mode(words).is_some()
}

/// Whether a command has this name.
pub(super) fn is_known(name: &str) -> bool {
    OWN.iter().any(|(own, _)| *own == name) || COMMANDS.iter().any(|command| command.name == name)
}

/// Whether a command has failed if there is no session.
pub(super) fn needs_session(name: &str) -> bool {
    name != "close" && COMMANDS.iter().any(|command| command.name == name)
}

/// The names of all commands, in order.
pub fn names() -> Vec<&'static str> {
    let mut names: Vec<_> = COMMANDS.iter().map(|command| command.name).chain(OWN.map(|(name, _)| name)).collect();
    names.sort_unstable();
    names
}

/// The usage text of the shell, with all commands.
pub(super) fn usage() -> String {
    let all = COMMANDS.iter().map(|command| (command.name, command.usage)).chain(OWN);
    let mut lines: Vec<_> = all.map(|(name, usage)| format!("\t{name} {usage}")).collect();
    lines.sort_unstable();
    format!("ZooKeeper -server host:port -client-configuration properties-file cmd args\n{}", lines.join("\n"))
}

/// Runs a command that needs a session. The caller handles the other commands, which are ignored here.
pub(super) fn run(shell: &mut Shell, words: &[String]) -> Result<(), CommandError> {
    let name = words.first().map_or("", String::as_str);
    let Some(command) = COMMANDS.iter().find(|command| command.name == name) else { return Ok(()) };
    let mut parsed = if WITHOUT_ARGUMENTS.contains(&name) {
        ParsedCommand::without_options(words)
    } else {
        parse(command.options, command.group, words)?
    };
    if parsed.has("?") {
        print_line("usage: ls [options] path\n -?   help\n -R   recurse\n -s   stat\n -w   watch");
    }
    if parsed.words.len() > 2
        && let Some((name, instead)) = DEPRECATED_WATCHES.iter().find(|(deprecated, _)| *deprecated == name)
    {
        let mut words = words.to_vec();
        words[2] = "-w".to_owned();
        print_error_line(format!("'{name} path [watch]' has been deprecated. Please use '{instead}' instead."));
        parsed = parse(command.options, command.group, &words)?;
    }
    if !(command.fits)(&parsed) {
        return Err(CommandError::Text(command.help()));
    }
    (command.run)(shell, &parsed)
}

impl ShellCommand {
    /// The usage text of a command. Only `get` and `set` also describe their options.
    fn help(&self) -> String {
        let options = match self.name {
            "get" => {
                " -b   Output data in base64 format\n \
                 -s   Print znode stats additionally\n \
                 -w   Watch for changes on the znode\n \
                 -x   Output data in hexdump format\n"
            }
            "set" => {
                " -b         Supply data in base64 format\n \
                 -s         Print znode stats additionally\n \
                 -v <arg>   Set with an expected version\n"
            }
            _ => return format!("{} {}", self.name, self.usage),
        };
        format!("{} {}\n{options}", self.name, self.usage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usage_text_lists_all_commands_in_order() {
        let usage = usage();
        let names: Vec<_> = usage.lines().skip(1).filter_map(|line| line.trim().split(' ').next()).collect();
        assert_eq!(names.len(), COMMANDS.len() + OWN.len());
        assert!(names.is_sorted(), "{names:?}");
        assert!(usage.contains("\n\tclose \n\tconfig [-c] [-w] [-s]\n\tconnect host:port\n"), "{usage}");
        assert!(names.iter().all(|name| is_known(name)) && !is_known("help"));
    }
}
