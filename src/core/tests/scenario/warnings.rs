//! Collects the warnings that servers log, for a scenario's output, and replaces the wording in `wording.toml` by its name.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

thread_local! {
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The name and the pattern of each message.
static WORDINGS: LazyLock<Vec<(String, Regex)>> = LazyLock::new(|| {
    let table: toml::Table = include_str!("wording.toml").parse().expect("a valid table");
    let compile = |(name, wording): (String, toml::Value)| {
        let pattern = regex_lite::escape(wording.as_str().expect("a text"));
        let pattern = pattern.replace(r"\{\}", r"(\w+)").replace(r"\{\.\.\}", "(.+?)");
        // Without the punctuation, a longer wording would still match.
        (name, Regex::new(&format!("(^|[:.] |> ){pattern}($|[:,.]| at | [A-Z<])")).expect("a pattern"))
    };
    table.into_iter().map(compile).collect()
});

/// Replaces each known wording in a message by `<Name values>`.
pub(crate) fn named(message: &str) -> String {
    WORDINGS.iter().fold(message.to_owned(), |message, (name, pattern)| {
        let replace = |found: &Captures<'_>| {
            let values: String = (2..found.len() - 1).map(|at| format!(" {}", &found[at])).collect();
            format!("{}<{name}{values}>{}", &found[1], &found[found.len() - 1])
        };
        pattern.replace_all(&message, replace).into_owned()
    })
}

/// The names that do not occur in this output, because their messages were reworded or removed.
pub(crate) fn unused_names(output: &str) -> Vec<&'static String> {
    let is_used = |name: &str| output.contains(&format!("<{name}>")) || output.contains(&format!("<{name} "));
    WORDINGS.iter().map(|(name, _)| name).filter(|name| !is_used(name)).collect()
}

/// Runs a function and collects its warnings.
pub(crate) fn collect<T>(run: impl FnOnce() -> T) -> T {
    // A scenario that has panicked may have left some.
    take();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(LevelFilter::WARN).with(Collector), run)
}

/// The warnings since the last call.
pub(crate) fn take() -> Vec<String> {
    WARNINGS.take()
}

struct Collector;

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = String::new();
        let mut reason = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => message = format!("{value:?}"),
            "reason" => reason = format!(": {}", format!("{value:?}").trim_matches('"')),
            _ => {}
        });
        WARNINGS.with_borrow_mut(|warnings| warnings.push(named(&(message + &reason))));
    }
}
