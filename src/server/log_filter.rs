//! The names that modules have in the log, and the filters that choose among them.
//!
//! Operators' filters and alerts contain these names, so a module keeps its name when it moves. That takes a row in [`ALIASES`].

use std::borrow::Cow;

use tracing::subscriber::Interest;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Filter};

/// The path of a module in the source, and what the log calls it. That also applies to all modules in it.
#[rustfmt::skip]
const ALIASES: &[(&str, &str)] = &[
    ("zkd_core", "zkd"),
    ("zkd_core::files", "zkd::server::node"),
    ("zkd_core::files::load", "zkd::database::storage::repair"),
    ("zkd_core::files::purge", "zkd::operations::purge"),
    ("zkd_core::replication::peer::learner_clients", "zkd::replication::peer::clients"),
    ("zkd_core::replication::peer::state", "zkd::replication::peer::core"),
    ("zkd_core::replication::peer::state::connections", "zkd::replication::peer::core::clients"),

    ("zkd_io", "zkd"),

    ("zkd_client", "zkd::client"),

    ("zkd_server", "zkd::server"),
    ("zkd_server::node::backup", "zkd::server::node"),
    ("zkd_server::node::config", "zkd::server::node"),
    ("zkd_server::node::files", "zkd::server::node"),
    ("zkd_server::node::integrity", "zkd::server::node"),
    ("zkd_server::node::memory", "zkd::server::node"),
    ("zkd_server::node::ports", "zkd::server::node"),

    ("zkd_tools", "zkd::tools"),
    ("zkd_tools::apache", "zkd::apache"),
    ("zkd_tools::migrate", "zkd::apache::migrate"),
];

/// What follows `module` in `path`, if `path` is that module or lies in it.
pub(crate) fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(module)?;
    (rest.is_empty() || rest.starts_with("::")).then_some(rest)
}

/// What the log calls the target of an event, which is usually the path of a module. The row with the longest match applies.
pub(crate) fn name_in_log(target: &str) -> Cow<'_, str> {
    let matches = ALIASES.iter().filter_map(|(module, name)| Some((name, below(target, module)?)));
    match matches.min_by_key(|(_, rest)| rest.len()) {
        Some((name, rest)) => Cow::Owned(format!("{name}{rest}")),
        None => Cow::Borrowed(target),
    }
}

/// Lets an event pass if its level is enabled for its name in the log.
#[derive(Debug)]
pub(crate) struct LogFilter(Targets);

impl LogFilter {
    /// `directives` is a list that [`zkd_core::config::log_filter`] accepts. Of two for the same name, the later one applies.
    pub(crate) fn new(directives: &str) -> Self {
        let mut targets = Targets::new();
        for directive in directives.split(',') {
            if let Ok(level) = directive.parse::<LevelFilter>() {
                targets = targets.with_default(level);
                continue;
            }
            let (name, level) = directive.split_once('=').unwrap_or((directive, "trace"));
            targets = targets.with_target(name, level.parse().unwrap_or(LevelFilter::OFF));
        }
        Self(targets)
    }

    fn passes(&self, target: &str, level: Level) -> bool {
        self.0.would_enable(&name_in_log(target), &level)
    }
}

impl<S> Filter<S> for LogFilter {
    fn enabled(&self, event: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        self.passes(event.target(), *event.level())
    }

    fn callsite_enabled(&self, event: &'static Metadata<'static>) -> Interest {
        if self.passes(event.target(), *event.level()) { Interest::always() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Filter::<S>::max_level_hint(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const LOG_FILES: &str = "zkd_server::node::files::log_files";

    #[test]
    fn modules_have_the_names_of_0_6_0() {
        for (module, name) in [
            ("zkd_core::replication::peer::state::connections", "zkd::replication::peer::core::clients"),
            (LOG_FILES, "zkd::server::node::log_files"),
        ] {
            assert_eq!(name_in_log(module), name);
        }
    }

    #[test]
    fn a_filter_names_a_module_or_one_around_it() {
        for name in ["zkd", "zkd::server::node", "zkd::server::node::log_files"] {
            let filter = LogFilter::new(&format!("warn,{name}=debug"));
            assert!(filter.passes(LOG_FILES, Level::DEBUG), "{name}");
            assert!(!filter.passes(LOG_FILES, Level::TRACE), "{name}");
            assert!(!filter.passes("rustls::server", Level::INFO), "{name}");
        }
    }

    #[test]
    fn the_longest_name_applies_and_then_the_last() {
        let filter = LogFilter::new("zkd::server::node::log_files=2,zkd::server=off,zkd::server,error,info");
        assert!(!filter.passes(LOG_FILES, Level::INFO));
        assert!(filter.passes(LOG_FILES, Level::WARN));
        assert!(filter.passes("zkd_server::reload", Level::TRACE));
        assert!(filter.passes("zkd_io::net", Level::INFO));
        assert!(!LogFilter::new("zkd::net=debug").passes(LOG_FILES, Level::ERROR));
    }

    /// Fails when a module with a row moves again.
    #[test]
    fn each_row_names_a_module() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (module, _) in ALIASES {
            let path = crates.join(module.trim_start_matches("zkd_").replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{module}");
        }
    }
}
