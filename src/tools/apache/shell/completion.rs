//! Tab completion for command names and znode paths.

use std::sync::Arc;
use std::time::Duration;

use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use zkd_client::{Client, SessionState, Watch};
use zkd_core::wire::text::is_harmful;
use zkd_io::terminal::safe_text::Safe;

use super::commands;

/// How long the server may take to list the children of a znode. The terminal does nothing else meanwhile.
const LIST_TIME_MAX: Duration = Duration::from_secs(2);
/// How many names are shown at most.
const CANDIDATES_MAX: usize = 1000;

/// Completes words of the command line.
#[derive(Default)]
pub(super) struct ShellCompleter {
    /// The session that lists znodes.
    pub(super) client: Option<Arc<Client>>,
}

/// The word before the cursor, as far as it is typed.
#[derive(PartialEq, Eq, Debug)]
struct TypedWord<'a> {
    /// Where it begins in the line, with its quote.
    start: usize,
    /// The quote at its start.
    quote: Option<char>,
    text: &'a str,
    is_first: bool,
}

impl ShellCompleter {
    fn children(&self, path: &str) -> Vec<String> {
        let Some(client) = &self.client else { return Vec::new() };
        if !matches!(client.state(), SessionState::Connected | SessionState::ConnectedReadOnly) {
            return Vec::new();
        }
        let children = client.get_children(path, Watch::No).wait_at_most(LIST_TIME_MAX);
        let mut names = children.and_then(Result::ok).map(|(names, _)| names).unwrap_or_default();
        names.sort_unstable();
        names
    }

    /// The paths that begin with `typed`, and the names to show for them.
    fn paths(&self, typed: &str) -> Vec<(String, String)> {
        let (parent, begun) = typed.rsplit_once('/').unwrap_or_default();
        let mut names = self.children(if parent.is_empty() { "/" } else { parent });
        names.retain(|name| name.starts_with(begun));
        if names.len() == 1 && names[0] == begun {
            // The path is complete, so only its descendants can match.
            let is_parent = !self.children(typed).is_empty();
            return if is_parent { vec![(format!("{typed}/"), begun.to_owned())] } else { Vec::new() };
        }
        if names.len() > CANDIDATES_MAX {
            // Keep the last name, because it determines the common prefix of all candidates.
            names.drain(CANDIDATES_MAX - 1..names.len() - 1);
        }
        names.into_iter().map(|name| (format!("{parent}/{name}"), name)).collect()
    }
}

/// The word that ends at the end of `line`. Words are those of [`super::line::split`].
fn last_word(line: &str) -> TypedWord<'_> {
    let is_blank = |c: char| matches!(c, ' ' | '\t');
    let (mut at, mut is_first) = (0, true);
    loop {
        at += line[at..].len() - line[at..].trim_start_matches(is_blank).len();
        let rest = &line[at..];
        let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\''));
        let length = match quote {
            Some(quote) => rest[1..].find(quote).map(|end| end + 2),
            None => rest.find(is_blank),
        };
        let Some(length) = length else {
            return TypedWord { start: at, quote, text: &rest[quote.map_or(0, char::len_utf8)..], is_first };
        };
        if quote.is_some() && length == rest.len() {
            // An earlier Tab may have closed the quote, and this one goes on to the children.
            return TypedWord { start: at, quote, text: &rest[1..length - 1], is_first };
        }
        at += length;
        is_first = false;
    }
}

/// The text to insert for a path. It is quoted if the user typed a quote or the path contains spaces, and has no control
/// characters. The quote is closed only after a whole path that is the only candidate.
fn typed_form(whole: &str, quote: Option<char>, is_only: bool) -> String {
    let path = whole.split(is_harmful).next().unwrap_or_default();
    let is_complete = is_only && path == whole && !path.ends_with('/');
    match quote.or_else(|| path.contains(char::is_whitespace).then_some('"')) {
        Some(quote) if is_complete => format!("{quote}{path}{quote}"),
        Some(quote) => format!("{quote}{path}"),
        None => path.to_owned(),
    }
}

impl Completer for ShellCompleter {
    type Candidate = Pair;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let word = last_word(&line[..at]);
        if word.is_first && !word.text.starts_with('/') {
            let names = commands::names().into_iter().filter(|name| name.starts_with(word.text));
            let pairs = names.map(|name| Pair { display: name.to_owned(), replacement: format!("{name} ") });
            return Ok((word.start, pairs.collect()));
        }
        let typed = if word.text.is_empty() { "/" } else { word.text };
        if !typed.starts_with('/') {
            return Ok((word.start, Vec::new()));
        }
        let paths = self.paths(typed);
        let is_only = paths.len() == 1;
        let pair = |(path, name): (String, String)| Pair {
            display: Safe(&name).to_string(),
            replacement: typed_form(&path, word.quote, is_only),
        };
        Ok((word.start, paths.into_iter().map(pair).collect()))
    }
}

impl Hinter for ShellCompleter {
    type Hint = String;
}

impl Highlighter for ShellCompleter {}
impl Validator for ShellCompleter {}
impl Helper for ShellCompleter {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_begins_after_a_blank_or_with_a_quote() {
        let word = |start, quote, text, is_first| TypedWord { start, quote, text, is_first };
        for (line, expected) in [
            ("", word(0, None, "", true)),
            ("  l", word(2, None, "l", true)),
            ("ls ", word(3, None, "", false)),
            ("ls -s /a'b", word(6, None, "/a'b", false)),
            ("get '/a b", word(4, Some('\''), "/a b", false)),
            ("set \"/a b\" /é", word(11, None, "/é", false)),
            ("set \"/a b\"", word(4, Some('"'), "/a b", false)),
            ("set \"/a b\" ", word(11, None, "", false)),
        ] {
            assert_eq!(last_word(line), expected, "{line:?}");
        }
    }

    #[test]
    fn completed_paths_have_quotes_and_no_control_characters() {
        assert_eq!([typed_form("/a b", None, false), typed_form("/a", Some('\''), false)], ["\"/a b", "'/a"]);
        assert_eq!([typed_form("/a b", None, true), typed_form("/a b/", None, true)], ["\"/a b\"", "\"/a b/"]);
        assert_eq!(typed_form("/a\u{1b}[2J", None, true), "/a");
    }

    #[test]
    fn commands_are_completed_without_a_session() {
        let history = rustyline::history::MemHistory::new();
        let complete = |line: &str| {
            let (start, found) = ShellCompleter::default()
                .complete(line, line.len(), &Context::new(&history))
                .expect("no terminal is needed");
            (start, found.into_iter().map(|pair| pair.replacement).collect::<Vec<_>>())
        };
        assert_eq!(complete(" getE"), (1, vec!["getEphemerals ".to_owned()]));
        assert_eq!(complete("re").1, ["reconfig ", "redo ", "removewatches "]);
        assert_eq!(complete("ls /").1, Vec::<String>::new());
    }
}
