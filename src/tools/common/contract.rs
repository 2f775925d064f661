//! What scripts can rely on from every command that changes something. docs/reference/scripting.md promises it to users.
//!
//! * It has `--dry-run` and `--json`. A test in `src/cli` walks over all commands.
//! * It ends with an [`Outcome`], whose JSON has `changed` and `message`.
//! * If the state already equals the request, it says "Nothing to change" and succeeds.
//! * If it fails, its JSON has `error`, and its exit status is not 0: see [`conclude`].

use std::process::ExitCode;

use clap::Args;
use serde::Serialize;
use serde_json::{Map, Value, json};
use zkd_io::terminal::safe_text::{SafeLines, json_document, json_line};
use zkd_io::terminal::{has_printed, last_error, print_error_line, print_text, unless_output_is_lost};

use super::connect_args::switch;

const NOTHING_TO_CHANGE: &str = "Nothing to change";
/// How the message of a dry run begins, unless a server words it.
pub(crate) const DRY_RUN: &str = "Dry run: nothing was changed.";

/// The options of a command that changes files. One that connects to servers gets `--json` with the connection options.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ChangeArgs {
    /// Only check the change, and print what it would write.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Print JSON [env: ZKD_JSON]
    #[arg(long)]
    json: bool,
}

impl ChangeArgs {
    /// # Errors
    /// If the environment variable is invalid.
    pub(crate) fn format(self) -> anyhow::Result<Format> {
        wants_json(self.json).map(Format::of)
    }
}

/// Whether `--json` or the environment asks for JSON.
///
/// # Errors
/// If the environment variable is invalid.
pub fn wants_json(has_option: bool) -> anyhow::Result<bool> {
    Ok(has_option || switch("ZKD_JSON")?)
}

/// How an [`Outcome`] is printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    Text,
    Json,
    /// JSON on one line, for commands whose results scripts append to a log.
    JsonLine,
}

impl Format {
    pub(crate) const fn of(wants_json: bool) -> Self {
        if wants_json { Self::Json } else { Self::Text }
    }
}

/// The result of a command that changes something.
#[derive(Debug)]
#[must_use]
pub(crate) struct Outcome {
    /// After a dry run: whether the command would change something.
    changed: bool,
    /// Whether the state equals the request now, or would after the real run.
    is_as_requested: bool,
    message: String,
    fields: Map<String, Value>,
    status: ExitCode,
}

impl Outcome {
    pub(crate) fn new(changed: bool, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { changed, is_as_requested: true, message, fields: Map::new(), status: ExitCode::SUCCESS }
    }

    /// With the message and all other fields of a server's response.
    pub(crate) fn of_response(changed: bool, response: &Value) -> Self {
        Self::new(changed, response["message"].as_str().unwrap_or_default()).with(response)
    }

    /// Adds the fields of an object to the JSON.
    pub(crate) fn with(mut self, fields: &impl Serialize) -> Self {
        if let Value::Object(fields) = json!(fields) {
            self.fields.extend(fields);
        }
        self
    }

    /// For a command that has done its part, and leaves a step to the operator, such as a restart.
    pub(crate) const fn with_steps_left(mut self) -> Self {
        self.is_as_requested = false;
        self
    }

    /// For a job that is not complete, but has a result to show. The message must say so too.
    pub(crate) fn failing(self, status: impl Into<ExitCode>, error: &str) -> Self {
        Self { status: status.into(), ..self.with_steps_left().with(&json!({ "error": error })) }
    }

    fn message(&self) -> String {
        let message = self.message.trim_end();
        if self.changed || !self.is_as_requested || message.contains(NOTHING_TO_CHANGE) {
            return message.to_owned();
        }
        let separator = if message.contains('\n') { '\n' } else { ' ' };
        format!("{NOTHING_TO_CHANGE}.{separator}{message}").trim_end().to_owned()
    }

    fn rendered(self, format: Format) -> serde_json::Result<String> {
        let (changed, message) = (self.changed, self.message());
        let object = || self.with(&json!({ "changed": changed, "message": message })).fields;
        match format {
            Format::Text if message.is_empty() => Ok(String::new()),
            Format::Text => Ok(format!("{}\n", SafeLines(&message))),
            Format::Json => json_document(&object()),
            Format::JsonLine => json_line(&object()),
        }
    }

    /// Prints it, and returns the command's exit status.
    ///
    /// # Errors
    /// None in practice: all fields are JSON already.
    pub(crate) fn print(self, format: Format) -> anyhow::Result<ExitCode> {
        let status = self.status;
        print_text(&self.rendered(format)?);
        Ok(status)
    }
}

/// What a command reports while it works. With JSON, that goes to standard error, and becomes the message of the outcome.
pub(crate) struct Narration {
    format: Format,
    said: String,
}

impl Narration {
    pub(crate) const fn new(format: Format) -> Self {
        Self { format, said: String::new() }
    }

    /// Prints whole lines.
    pub(crate) fn say(&mut self, lines: &str) {
        if self.format == Format::Text {
            print_text(lines);
        } else if !lines.is_empty() {
            print_error_line(lines.trim_end());
            self.said += lines;
        }
    }

    /// Ends with the outcome. See [`Outcome::print`].
    pub(crate) fn finish(self, outcome: Outcome) -> anyhow::Result<ExitCode> {
        Outcome { message: self.said + &outcome.message(), ..outcome }.print(self.format)
    }
}

/// Ends any command: prints its error as JSON if it has no other result, and checks that its output was written.
pub fn conclude(status: ExitCode, prints_json: bool) -> ExitCode {
    if prints_json
        && status != ExitCode::SUCCESS
        && !has_printed()
        && let Some(error) = last_error()
    {
        print_json_error(&error);
    }
    unless_output_is_lost(status)
}

/// Prints the object for a failure. It has one line, so that it can also end a stream of JSON Lines.
pub fn print_json_error(error: &str) {
    print_text(&json_line(&json!({ "error": error })).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(outcome: Outcome) -> String {
        outcome.rendered(Format::Text).expect("JSON")
    }

    #[test]
    fn nothing_to_change_is_said_once_and_only_if_the_state_is_as_requested() {
        assert_eq!(text(Outcome::new(false, "It exists.")), "Nothing to change. It exists.\n");
        assert_eq!(text(Outcome::new(false, "")), "Nothing to change.\n");
        assert_eq!(text(Outcome::new(false, "Nothing to change: it exists.\n")), "Nothing to change: it exists.\n");
        assert_eq!(text(Outcome::new(false, "Restart it.").with_steps_left()), "Restart it.\n");
        assert_eq!(text(Outcome::new(false, "It is busy.").failing(1, "busy")), "It is busy.\n");
        assert_eq!(text(Outcome::new(true, "")), "");
    }

    #[test]
    fn the_json_keeps_the_fields_of_a_response() {
        let response = json!({ "message": "Half done.", "changed": false, "moved": 3 });
        let json = Outcome::of_response(true, &response).failing(1, "stuck").rendered(Format::JsonLine).expect("JSON");
        let expected = json!({ "message": "Half done.", "changed": true, "moved": 3, "error": "stuck" });
        assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON"), expected);
    }
}
