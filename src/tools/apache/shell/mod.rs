//! `zkd cli`, also under the name zkCli.sh: does what Apache's command line client does (ops-surface.md 4).
//!
//! It runs one command from its arguments, or one per line of standard input. Programs parse the output, so the text, the choice
//! between standard output and standard error, and the exit status match Apache's. docs/reference/compatibility.md lists the
//! differences.

#![allow(rustdoc::broken_intra_doc_links, reason = "the help text has brackets")]

mod command_error;
mod commands;
mod completion;
mod editor;
mod line;
pub(crate) mod print;
mod quota;
mod read;
mod session;
mod settings;
mod tree;
mod write;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, BufRead, IsTerminal};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use command_error::CommandError;
pub use commands::names as command_names;
use editor::{CommandEditor, UserInput};
use print::{EventPrinter, print_line};
use settings::{CalledAs, ShellOptions};
use zkd_client::{Client, EventKind, KeeperState, SessionState, WatchedEvent};
use zkd_io::terminal::{print_error_line, print_text};

use crate::common::client_args::flags_of_environment;

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub struct ShellArgs {
    /// The options of zkCli.sh, then a command. Without a command, commands are read from standard input. Options: -server
    /// HOST:PORT[,...][/CHROOT], -timeout MS, -r (also use read-only servers), -waitforconnection, -client-configuration FILE,
    /// -quiet (print only results). Without -server, ZKD_SERVER applies.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub words: Vec<OsString>,
}

/// A running shell.
struct Shell {
    settings: ShellOptions,
    /// The connect string as the user typed it.
    host: String,
    client: Option<Arc<Client>>,
    events: EventPrinter,
    style: OutputStyle,
    history: BTreeMap<usize, String>,
    count: usize,
    /// The exit code of the last command.
    exit_code: u8,
}

/// What the shell says about its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OutputStyle {
    /// All that Apache's shell says.
    Apache,
    /// Only what is unexpected. This is for a person who has given one command, and looks for its result.
    Brief,
}

impl OutputStyle {
    fn shows(self, event: &WatchedEvent) -> bool {
        let is_success = matches!(event.state, KeeperState::SyncConnected | KeeperState::SaslAuthenticated);
        self == Self::Apache || event.kind != EventKind::None || !is_success
    }
}

/// Whether the shell continues after a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Continue,
    Quit,
}

/// How long the first prompt on a terminal waits for a connection.
const FIRST_PROMPT_WAIT: Duration = Duration::from_millis(500);
/// How many earlier commands `history` prints.
const HISTORY: usize = 10;
const NOT_UTF8: &str = "is not UTF-8; convert it with iconv, or store any bytes with `zkd put`";

/// Runs `zkd cli`.
pub fn run(words: &[OsString]) -> ExitCode {
    match as_text(words) {
        Ok(words) => run_shell(&words, flags_of_environment(), CalledAs::ZkdCli),
        Err(error) => refuse(&error),
    }
}

/// Runs zkCli.sh. `take_flags` removes the script's own arguments, and returns the system properties from its JVM flags.
pub(crate) fn run_as_script(
    words: &[OsString],
    take_flags: impl FnOnce(&mut Vec<String>) -> Vec<(String, String)>,
) -> ExitCode {
    match as_text(words) {
        Ok(mut words) => {
            let flags = take_flags(&mut words);
            run_shell(&words, flags, CalledAs::ApachesScript)
        }
        Err(error) => refuse(&error),
    }
}

fn as_text(words: &[OsString]) -> Result<Vec<String>, CommandError> {
    let text = |word: &OsString| word.to_str().map(str::to_owned);
    let words: Option<_> = words.iter().map(text).collect();
    words.ok_or_else(|| CommandError::Configuration(format!("zkd: an argument {NOT_UTF8}")))
}

/// Runs the command in `words`, or else those on standard input.
fn run_shell(words: &[String], flags: Vec<(String, String)>, called_as: CalledAs) -> ExitCode {
    let (settings, command) = match settings::parse(words, flags, called_as) {
        Ok(parsed) => parsed,
        Err(error) => return refuse(&error),
    };
    if settings.help {
        print_error_line(commands::usage());
        return ExitCode::SUCCESS;
    }
    // Programs drive the interactive shell through a terminal too, and wait for the event of its connection.
    let is_for_person = called_as == CalledAs::ZkdCli && !command.is_empty() && io::stdout().is_terminal();
    let style = if is_for_person { OutputStyle::Brief } else { OutputStyle::Apache };
    if !settings.quiet && style == OutputStyle::Apache {
        print_line(format!("Connecting to {}", settings.server));
    }
    let events = match EventPrinter::start() {
        Ok(events) => events,
        Err(error) => return refuse(&no_thread(&error)),
    };
    events.switch(!settings.quiet);
    let mut shell = Shell {
        host: settings.server.clone(),
        settings,
        client: None,
        events,
        style,
        history: BTreeMap::new(),
        count: 0,
        exit_code: 0,
    };
    let server = shell.host.clone();
    if let Err(error) = shell.connect(&server) {
        return refuse(&error);
    }
    if command.is_empty() {
        shell.read_commands();
    } else {
        shell.process(&command);
    }
    shell.events.flush();
    // Programs that parse the output do not expect an event for the end of the session.
    shell.events.switch(false);
    ExitCode::from(shell.exit_code)
}

fn no_thread(error: &io::Error) -> CommandError {
    CommandError::Text(format!("cannot start a thread for the session: {error}"))
}

fn refuse(error: &CommandError) -> ExitCode {
    print_error_line(error.to_string());
    ExitCode::from(error.exit_code())
}

impl Shell {
    /// The client of the current session.
    fn client(&self) -> Result<&Client, CommandError> {
        self.client.as_deref().ok_or_else(|| CommandError::text("Not connected"))
    }

    /// Closes the session and opens a new one.
    fn connect(&mut self, host: &str) -> Result<(), CommandError> {
        self.close();
        self.client = None;
        host.clone_into(&mut self.host);
        let events = self.events.clone();
        let style = self.style;
        let mut openings =
            vec![KeeperState::SyncConnected, KeeperState::ConnectedReadOnly, KeeperState::SaslAuthenticated];
        let client = Client::start(self.settings.options(host)?, move |event| {
            if style.shows(&event) {
                events.print(&event);
            }
            // Scripts take the last line for the result, so the first response waits for these events. Later ones must not
            // wait for a reader, because the session may hold locks by then.
            if openings.contains(&event.state) {
                openings.retain(|state| *state != event.state);
                events.flush();
            }
        });
        let client = self.client.insert(Arc::new(client.map_err(|error| no_thread(&error))?));
        if self.settings.wait && !client.wait_until_connected() {
            self.explain_failure();
            self.close();
            self.client = None;
            return Err(CommandError::text("KeeperErrorCode = ConnectionLoss"));
        }
        Ok(())
    }

    /// Prints the reason if the TLS or SASL settings prevent a connection. In the brief style it prints any reason, because
    /// nothing else names the server.
    fn explain_failure(&self) {
        let failure = self.client.as_ref().and_then(|client| client.connection_failure());
        if let Some(failure) = failure.filter(|failure| failure.is_lasting || self.style == OutputStyle::Brief) {
            print_error_line(format!("zkd: cannot connect to {}", failure.text));
        }
    }

    /// Ends the session, and waits until all of its events are printed.
    fn close(&self) {
        if let Some(client) = &self.client {
            client.close();
        }
        self.events.flush();
    }

    fn read_commands(&mut self) {
        let greet = |line| {
            if !self.settings.quiet {
                print_line(line)
            }
        };
        greet("Welcome to ZooKeeper!");
        // These lines are Apache's, and programs wait for them. JLine is its library for line editing.
        if io::stdin().is_terminal()
            && io::stdout().is_terminal()
            && let Ok(editor) = CommandEditor::new()
        {
            greet("JLine support is enabled");
            return self.edit_commands(editor);
        }
        greet("JLine support is disabled");
        let prompts = io::stdin().is_terminal();
        let mut input = io::stdin().lock();
        let mut line = Vec::new();
        loop {
            if prompts {
                print_text(&self.prompt());
            }
            line.clear();
            match input.read_until(b'\n', &mut line) {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => {
                    self.fail(&CommandError::Text(format!("zkd: cannot read standard input: {error}")));
                    return;
                }
            }
            let Ok(text) = str::from_utf8(&line) else {
                // Later commands may depend on this one, and their success would hide its failure.
                self.fail(&CommandError::Text(format!("zkd: stopping at a line that {NOT_UTF8}")));
                return self.close();
            };
            let text = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
            if !text.is_empty() && self.execute(text) == Next::Quit {
                return;
            }
        }
    }

    /// Reads commands from a terminal until the user ends the shell.
    fn edit_commands(&mut self, mut editor: CommandEditor) {
        if let Some(client) = &self.client {
            // Wait briefly, so that the first prompt shows the session as connected.
            let _connected = client.wait_until_connected_at_most(FIRST_PROMPT_WAIT);
            self.events.flush();
        }
        if let Some(printer) = editor.printer() {
            self.events.print_with(printer);
        }
        loop {
            match editor.read(&self.prompt(), self.client.as_ref()) {
                UserInput::Line(text) if text.is_empty() => {}
                UserInput::Line(text) => {
                    // Releases of Apache after 3.9 have this second name for quit.
                    let text = if text.trim() == "exit" { "quit" } else { &text };
                    if self.execute(text) == Next::Quit {
                        return;
                    }
                }
                UserInput::End => return self.close(),
            }
        }
    }

    fn prompt(&self) -> String {
        let state = match self.client.as_ref().map_or(SessionState::Closed, |client| client.state()) {
            SessionState::Connecting => "CONNECTING",
            SessionState::Connected => "CONNECTED",
            SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
            SessionState::Closed => "CLOSED",
            SessionState::AuthFailed => "AUTH_FAILED",
        };
        format!("[zk: {}({state}) {}] ", self.host, self.count)
    }

    /// Runs one line of standard input.
    fn execute(&mut self, text: &str) -> Next {
        self.history.insert(self.count, text.to_owned());
        let next = match line::split(text) {
            Ok(words) => self.process(&words),
            Err(error) => self.fail(&error),
        };
        self.count += 1;
        next
    }

    fn process(&mut self, words: &[String]) -> Next {
        let Some(name) = words.first() else { return Next::Continue };
        if name == "quit" {
            self.close();
            return Next::Quit;
        }
        match self.command(name, words) {
            Ok(next) => {
                self.exit_code = 0;
                next
            }
            Err(error) => self.fail(&error),
        }
    }

    fn fail(&mut self, error: &CommandError) -> Next {
        self.exit_code = error.exit_code();
        if !matches!(error, CommandError::Reported) {
            print_error_line(error.to_string());
        }
        self.explain_failure();
        Next::Continue
    }

    fn command(&mut self, name: &str, words: &[String]) -> Result<Next, CommandError> {
        if !commands::is_known(name) {
            print_error_line(commands::usage());
            return Err(CommandError::UnknownCommand(name.to_owned()));
        }
        let mut next = Next::Continue;
        match (name, words.get(1)) {
            ("redo", Some(number)) => next = self.redo(number)?,
            ("history", _) => self.print_history(),
            ("printwatches", Some(word)) => self.events.switch(word == "on"),
            ("printwatches", None) => {
                print_line(format!("printwatches is {}", if self.events.is_on() { "on" } else { "off" }));
            }
            ("connect", host) => {
                let host = host.unwrap_or(&self.host).clone();
                self.connect(&host)?;
            }
            _ => {}
        }
        if !self.client.as_ref().is_some_and(|client| client.state().is_alive()) {
            print_line("Not connected");
            if commands::needs_session(name) {
                return Err(CommandError::Reported);
            }
            self.explain_failure();
            return Ok(next);
        }
        commands::run(self, words)?;
        Ok(next)
    }

    fn redo(&mut self, number: &str) -> Result<Next, CommandError> {
        let index: i64 = number.parse().map_err(|_| CommandError::Text(format!("For input string: \"{number}\"")))?;
        let earlier = usize::try_from(index).ok().filter(|index| *index < self.count);
        let Some(text) = earlier.and_then(|index| self.history.get(&index)).cloned() else {
            return Err(CommandError::text("Command index out of range"));
        };
        let words = line::split(&text)?;
        if words.first().is_some_and(|name| name == "redo") {
            return Err(CommandError::text("No redoing redos"));
        }
        self.history.insert(self.count, text);
        Ok(self.process(&words))
    }

    fn print_history(&self) {
        for (number, text) in self.history.range(self.count.saturating_sub(HISTORY)..) {
            print_line(format!("{number} - {text}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::Zxid;

    use super::*;

    #[test]
    fn the_brief_style_hides_only_that_the_session_has_begun() {
        let shows = |kind, state| OutputStyle::Brief.shows(&WatchedEvent { kind, state, path: None, zxid: Zxid::ZERO });
        assert!(!shows(EventKind::None, KeeperState::SyncConnected));
        assert!(!shows(EventKind::None, KeeperState::SaslAuthenticated));
        assert!(shows(EventKind::NodeDataChanged, KeeperState::SyncConnected));
        for state in [KeeperState::ConnectedReadOnly, KeeperState::Disconnected, KeeperState::AuthFailed] {
            assert!(shows(EventKind::None, state), "{state}");
        }
    }
}
