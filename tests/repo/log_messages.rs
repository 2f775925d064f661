//! Checks that the manual explains each warning and error that the source logs.
//!
//! The manual quotes the beginning of a message, with `N` or `…` for a value. A reader searches for exactly that.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use crate::texts::texts;
use crate::{complain, is_in_program, root};

const PAGES: [&str; 2] = ["docs/reference/log-messages.md", "docs/reference/backups.md"];
/// Stands for a value, in messages and in quotes.
const VALUE: &str = "…";
/// A quote with fewer words fits too many messages, unless it is the whole message.
const QUOTE_WORDS_MIN: usize = 3;

/// A message that is only a value: another module has made its text.
struct PassedOn {
    file: &'static str,
    message: &'static str,
    /// The page that explains these texts, and words from that explanation.
    page: &'static str,
    explanation: &'static str,
}

const PASSED_ON: [PassedOn; 6] = [
    PassedOn {
        file: "src/cli/serve.rs",
        message: "{}",
        page: "docs/reference/configuration.md",
        explanation: "An **unknown key** causes a warning",
    },
    PassedOn {
        file: "src/server/process.rs",
        message: "{}",
        page: "docs/operator-guide/troubleshooting.md",
        explanation: "## A server does not start",
    },
    PassedOn {
        file: "src/core/files/start.rs",
        message: "{}",
        page: "docs/reference/log-messages.md",
        explanation: "but servers ignore it because of its name",
    },
    PassedOn {
        file: "src/core/files/start.rs",
        message: "{note}",
        page: "docs/reference/log-messages.md",
        explanation: "skipped a damaged snapshot",
    },
    PassedOn {
        file: "src/server/reload/mod.rs",
        message: "{warning}",
        page: "docs/reference/log-messages.md",
        explanation: "has changed in the file, but has no effect there",
    },
    PassedOn {
        file: "src/core/database/pipeline/audit.rs",
        message: "{line}",
        page: "docs/operator-guide/security.md",
        explanation: "## Enable the audit log",
    },
];

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// The format strings of all warnings and errors in this source.
fn logged_problems(source: &str) -> Vec<String> {
    // The table of events has a form of its own: the level, the target, and then the arguments.
    static CALL: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(?:warn!|error!|(?:WARN|ERROR) in "[^"]*"\s*)\("#));
    let code = source.split("\n#[cfg(test)]\nmod tests").next().unwrap();
    CALL.find_iter(code).map(|call| format_string(&code[call.end()..])).collect()
}

/// The first argument that is a string literal by itself, and so neither a target nor the value of a field.
fn format_string(arguments: &str) -> String {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(?s)"(?:[^"\\]|\\.)*"|[()]"#));
    static CONTINUATION: LazyLock<Regex> = LazyLock::new(|| pattern(r"\\\n\s*"));
    let mut depth = 0;
    for token in TOKEN.find_iter(arguments) {
        let before = arguments[..token.start()].trim_end();
        let begins_argument = before.is_empty() || before.ends_with(',');
        match token.as_str() {
            "(" => depth += 1,
            ")" if depth == 0 => break,
            ")" => depth -= 1,
            literal if depth == 0 && begins_argument => {
                return CONTINUATION.replace_all(&literal[1..literal.len() - 1], "").into_owned();
            }
            _ => {}
        }
    }
    panic!("a warning or error has no message: {}", arguments.lines().next().unwrap_or_default());
}

/// A message as an operator sees it: with the text of each constant that `all_code` defines, and [`VALUE`] for other values.
fn as_logged(format: &str, all_code: &str) -> String {
    static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| pattern(r"\{([^}]*)\}"));
    let replace = |placeholder: &Captures<'_>| {
        let definition = format!("const {}: &str =", &placeholder[1]);
        match all_code.split_once(&definition) {
            Some((_, literal)) => format_string(literal),
            None => VALUE.to_owned(),
        }
    };
    PLACEHOLDER.replace_all(format, replace).into_owned()
}

/// Everything that a page has between backticks.
fn quotes(page: &str) -> Vec<String> {
    let spans = page.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    spans.map(str::to_owned).collect()
}

fn is_quoted_by(message: &str, quote: &str) -> bool {
    let words: Vec<_> = quote.split(' ').map(|word| if word == "N" { VALUE } else { word }).collect();
    let quote = words.join(" ");
    let fixed_words = words.iter().filter(|word| !word.contains(VALUE)).count();
    message == quote || (message.starts_with(&quote) && fixed_words >= QUOTE_WORDS_MIN)
}

#[test]
fn the_manual_explains_each_warning_and_error() {
    let read = |page: &str| fs::read_to_string(root().join(page)).unwrap();
    let quotes = quotes(&PAGES.map(read).concat());
    let mut sources = texts();
    sources.retain(|text| is_in_program(&text.path));
    let all_code: String = sources.iter().map(|source| source.text.as_str()).collect();

    let mut count = 0;
    let mut complaints = Vec::new();
    for source in &sources {
        for format in logged_problems(&source.text) {
            count += 1;
            let message = as_logged(&format, &all_code);
            let is_explained = if message == VALUE {
                let entry =
                    PASSED_ON.iter().find(|entry| source.path == Path::new(entry.file) && format == entry.message);
                entry.is_some_and(|entry| read(entry.page).contains(entry.explanation))
            } else {
                quotes.iter().any(|quote| is_quoted_by(&message, quote))
            };
            if !is_explained {
                complaints.push(format!("{}: {message}", source.path.display()));
            }
        }
    }
    assert!(count > 150, "only {count} messages were found");
    let rule = format!(
        "messages whose first {QUOTE_WORDS_MIN} or more words docs/reference/log-messages.md does not quote \
         (one that is only {VALUE} needs an entry in PASSED_ON)"
    );
    complain(&rule, &complaints);
}
