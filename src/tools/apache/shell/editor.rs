//! Reads commands from a terminal: with line editing, the commands of this session as history, and completion.
//!
//! As in Apache's shell, the history is only in memory: lines may contain passwords.

use std::sync::Arc;

use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter};
use zkd_client::Client;

use super::completion::ShellCompleter;

/// The terminal and its history.
pub(super) struct CommandEditor(Editor<ShellCompleter, MemHistory>);

/// What the user has entered.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum UserInput {
    /// A command, or an empty line.
    Line(String),
    /// Ctrl-D, or the terminal is closed.
    End,
}

const HISTORY_LINES_MAX: usize = 1000;

impl CommandEditor {
    /// # Errors
    /// If the terminal cannot be used.
    pub(super) fn new() -> rustyline::Result<Self> {
        let config = Config::builder()
            .max_history_size(HISTORY_LINES_MAX)?
            .completion_type(CompletionType::List)
            .completion_show_all_if_ambiguous(true)
            // Several commands that are pasted together must not become one.
            .bracketed_paste(false)
            .build();
        let history = MemHistory::with_config(&config);
        let mut editor = Editor::with_history(config, history)?;
        editor.set_helper(Some(ShellCompleter::default()));
        Ok(Self(editor))
    }

    /// A function that prints text above the line that is being edited. `None` if the terminal cannot do that.
    pub(super) fn printer(&mut self) -> Option<Box<dyn FnMut(String) + Send>> {
        let mut printer = self.0.create_external_printer().ok()?;
        Some(Box::new(move |text| {
            let _gone = printer.print(text);
        }))
    }

    /// Reads one line. Paths are completed with the znodes that `client` sees. Ctrl-C discards the line and begins a new one.
    pub(super) fn read(&mut self, prompt: &str, client: Option<&Arc<Client>>) -> UserInput {
        if let Some(completer) = self.0.helper_mut() {
            completer.client = client.cloned();
        }
        loop {
            match self.0.readline(prompt) {
                Ok(line) => {
                    // Adding to an in-memory history fails only if memory runs out.
                    let _added = self.0.add_history_entry(line.as_str());
                    return UserInput::Line(line);
                }
                Err(ReadlineError::Interrupted) => {}
                Err(_) => return UserInput::End,
            }
        }
    }
}
