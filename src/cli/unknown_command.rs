//! Names the command that was meant by a word that zkd does not have, such as `create`, `start`, `ruok` or `staus`. It runs nothing.
//!
//! Without this, the word would be taken for a server's configuration file or client port.

use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, CommandFactory};
use zkd_core::config::FOUR_LETTER_WORDS;
use zkd_core::shell_word::quoted;
use zkd_io::terminal::safe_text::Safe;
use zkd_tools::apache::{script, shell};

use super::Cli;

/// Names from Apache ZooKeeper and other programs, in lower case, each with the command that does the same.
const OTHER_NAMES: [(&str, &str); 11] = [
    ("version", "zkd --version"),
    ("-version", "zkd --version"),
    ("help", "zkd --help"),
    ("shell", "zkd cli"),
    ("zkcli", "zkd cli"),
    ("zkcli.sh", "zkd cli"),
    ("zkserver", "zkd server"),
    ("zkserver.sh", "zkd server"),
    ("del", "zkd rm"),
    // zkCli.sh had these two until Apache 3.5.
    ("rmr", "zkd cli deleteall"),
    ("ls2", "zkd cli ls -s"),
];

/// Options for which the most similar name would be the wrong advice, each with the right one.
const OTHER_OPTIONS: [(&str, &str); 2] =
    [("--admin", "--server http://HOST:PORT"), ("--timeout-ms", "--session-timeout DURATION")];

/// Commands of zkCli.sh that make sense only within its shell.
const ONLY_IN_SHELL: [&str; 7] = ["addauth", "close", "connect", "history", "printwatches", "quit", "redo"];

/// A word in the place of a command.
pub(super) struct TypedWord<'a> {
    pub(super) word: &'a str,
    /// The rest of the command line. It is empty if options precede the word, because the command that was meant may not take them.
    pub(super) arguments: &'a [String],
    /// Whether a server would take the word for its configuration file. Otherwise it would take it for its client port.
    pub(super) may_be_file: bool,
}

/// The error message for an unknown option; `None` if the parser's own is as good.
pub(super) fn explain_option(error: &clap::Error) -> Option<String> {
    let typed = error.get(ContextKind::InvalidArg)?.to_string();
    let (_, meant) = OTHER_OPTIONS.iter().find(|(option, _)| *option == typed)?;
    (error.kind() == ErrorKind::UnknownArgument).then(|| format!("there is no option {typed}; did you mean `{meant}`?"))
}

/// The error message for a word; `None` if a server can use the word, or has a better message.
pub(super) fn explain(typed: &TypedWord<'_>) -> Option<String> {
    let word = typed.word;
    let path = Path::new(word);
    // A pipe is a file too. A directory is not: Apache's installation has `conf`, which is also a four-letter word.
    let is_file = path.exists() && !path.is_dir();
    if typed.may_be_file && is_file {
        return None;
    }
    if word == "-server" {
        return Some("-server is an option of zkCli.sh; did you mean `zkd cli -server`?".to_owned());
    }
    let zkd = Cli::command();
    if zkd.find_subcommand(word).is_some() {
        return Some(format!("a command must come before its options; did you mean `zkd {word}`?"));
    }
    // `stat` is also a command of zkCli.sh, where it needs a path.
    let is_stat_of_znode = word == "stat" && typed.arguments.iter().any(|argument| argument.starts_with('/'));
    if FOUR_LETTER_WORDS.contains(&word) && !is_stat_of_znode {
        return Some(explain_four_letter_word(word));
    }
    let missing = if typed.may_be_file { "command or file" } else { "command" };
    let missing = format!("there is no {missing} {word:?}");
    let meant = meant_commands(&zkd, typed);
    if !meant.is_empty() {
        return Some(format!("{missing}; {}", suggestion(&meant)));
    }
    if is_file && !may_be_port(word) {
        return Some(format!("{word:?} is taken for a zoo.cfg, so no further argument may follow it"));
    }
    let is_unknown = is_name(word) && !path.exists();
    is_unknown.then(|| format!("{missing}; `zkd --help` lists the commands"))
}

pub(super) fn suggestion(commands: &[String]) -> String {
    let mut text = String::from("did you mean ");
    for (index, command) in commands.iter().enumerate() {
        let separator = match index {
            0 => "",
            _ if index + 1 == commands.len() => " or ",
            _ => ", ",
        };
        text += &format!("{separator}`{}`", Safe(command));
    }
    text.push('?');
    // `zkd server start` needs a zoo.cfg, which a new user does not have.
    if commands.iter().any(|command| command == "zkd server start") {
        text += " Without a command, `zkd` runs a server in the foreground.";
    }
    if commands.iter().any(|command| command == "zkd server stop") {
        text += " That is only for a server from `zkd server start`; stop any other with Ctrl-C or SIGTERM.";
    }
    text
}

/// Ports have several spellings, as in Java, but none begins like a name or a path.
fn may_be_port(word: &str) -> bool {
    !word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '.' || c == '/')
}

/// Whether a word looks like a command, and not like a port, a path or an option.
fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphabetic()) && !word.contains(['.', '/'])
}

fn explain_four_letter_word(word: &str) -> String {
    let text = format!("{word} is a four-letter word; send it to a client port with `echo {word} | nc localhost 2181`");
    let similar = match word {
        "ruok" => "zkd probe live",
        "info" | "isro" | "mntr" | "srvr" | "stat" => "zkd status",
        "cons" | "dump" => "zkd session list",
        "conf" => "zkd config list",
        _ => return text,
    };
    format!("{text}, or use `{similar}`")
}

/// A word that means something, though not as a command of zkd.
struct KnownWord {
    word: String,
    command: String,
}

/// The commands whose names are the most similar to the word.
fn meant_commands(zkd: &Command, typed: &TypedWord<'_>) -> Vec<String> {
    let word = typed.word.to_lowercase();
    let mut meant = Vec::new();
    let mut least = usize::MAX;
    for known in known_words(zkd, typed.arguments) {
        let distance = strsim::osa_distance(&word, &known.word.to_lowercase());
        // A missing file such as `server.1` is no misspelling, and neither is a port.
        let distance_max = if is_name(&word) { known.word.len() / 3 } else { 0 };
        if distance > distance_max || distance > least {
            continue;
        }
        if distance < least {
            least = distance;
            meant.clear();
        }
        if !meant.contains(&known.command) {
            meant.push(known.command);
        }
    }
    meant
}

/// All known words. One that has several meanings keeps the first: zkd's, then Apache's, then that within a command of zkd.
fn known_words(zkd: &Command, arguments: &[String]) -> Vec<KnownWord> {
    let arguments: String = arguments.iter().map(|argument| format!(" {}", quoted(argument))).collect();
    let tools = || zkd.get_subcommands().filter(|tool| !tool.is_hide_set());
    let mut known: Vec<KnownWord> = Vec::new();
    let mut add = |word: &str, command: String| {
        if known.iter().all(|earlier| earlier.word != word) {
            known.push(KnownWord { word: word.to_owned(), command });
        }
    };
    for tool in tools() {
        add(tool.get_name(), format!("zkd {}", tool.get_name()));
    }
    for (word, command) in OTHER_NAMES {
        add(word, command.to_owned());
    }
    for action in script::server::ACTIONS {
        add(action, format!("zkd server {action}{arguments}"));
    }
    for name in shell::command_names() {
        let command = if ONLY_IN_SHELL.contains(&name) { String::new() } else { format!(" {name}{arguments}") };
        add(name, format!("zkd cli{command}"));
    }
    // Several tools may have the same subcommand, such as `list`, and then all are named.
    let taken: Vec<_> = known.iter().map(|known| known.word.clone()).collect();
    for tool in tools() {
        for word in tool.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name) {
            if taken.iter().all(|taken| taken != word) {
                known.push(KnownWord { word: word.to_owned(), command: format!("zkd {} {word}", tool.get_name()) });
            }
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use clap::error::ErrorKind::{InvalidSubcommand, InvalidValue, UnknownArgument};

    use super::*;

    fn said(line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let typed = TypedWord { word: &words[0], arguments: &words[1..], may_be_file: words.len() == 1 };
        explain(&typed).unwrap_or_default()
    }

    #[test]
    fn the_command_that_was_meant_is_named() {
        for (line, meant) in [
            ("delete /a", "`zkd cli delete /a`?"),
            ("getacl /a", "`zkd cli getAcl /a`?"),
            ("craete /a it's", r"`zkd cli create /a 'it'\''s'`?"),
            ("set /a ", "`zkd cli set /a ''`?"),
            ("stat /a", "`zkd cli stat /a`?"),
            ("addauth digest ann:secret", "`zkd cli`?"),
            ("del /a", "`zkd rm`?"),
            ("version", "`zkd --version`?"),
            ("verison", "`zkd --version`?"),
            ("start", "`zkd server start`? Without a command, `zkd` runs a server in the foreground."),
            (
                "stop",
                "`zkd server stop`? That is only for a server from `zkd server start`; stop any other with Ctrl-C or SIGTERM.",
            ),
            ("staus", "`zkd status`?"),
            ("Status", "`zkd status`?"),
            ("stats", "`zkd status` or `zkd cli stat`?"),
            ("drain 2", "`zkd member drain`?"),
            ("zkCli.sh", "`zkd cli`?"),
            ("stat", "or use `zkd status`"),
            ("frobnicate /a", "`zkd --help` lists the commands"),
        ] {
            assert!(said(line).ends_with(meant), "{line}: {}", said(line));
        }
    }

    #[test]
    fn every_word_of_apache_leads_to_a_command_that_exists() {
        let words = shell::command_names().into_iter().chain(script::server::ACTIONS).chain(FOUR_LETTER_WORDS);
        for word in words.chain(OTHER_NAMES.map(|(word, _)| word)) {
            let text = said(word);
            let commands: Vec<_> = text.split('`').skip(1).step_by(2).collect();
            assert!(!commands.is_empty() && !text.contains("lists the commands"), "{word}: {text}");
            for command in commands.into_iter().filter(|command| command.starts_with("zkd ")) {
                let kind = Cli::try_parse_from(command.split(' ')).err().map(|error| error.kind());
                assert!(!matches!(kind, Some(UnknownArgument | InvalidSubcommand | InvalidValue)), "{command}");
            }
        }
    }

    #[test]
    fn ports_and_paths_are_left_to_the_server() {
        for line in ["2181 /data", "0x885 /data", "99999 /data", "zoo.cfg", "conf/start", "./status", "server.1", "--x"]
        {
            assert_eq!(said(line), "", "{line}");
        }
    }
}
