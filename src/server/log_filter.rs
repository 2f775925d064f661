//! The names that modules have in the log, and the filters that choose among them.
//!
//! Operators' filters and alerts contain these names, so a module keeps its name when it moves. That takes a row in [`ALIASES`].

use std::borrow::Cow;

use tracing::subscriber::Interest;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Filter};

/// The names of a module, which are also the beginnings of the names of all modules in it. The row with the longest match applies.
struct Alias {
    /// Its path in the source.
    module: &'static str,
    /// What the log calls it.
    name: &'static str,
    /// What earlier releases called it. A filter may still use these.
    earlier: &'static [&'static str],
}

const fn alias(module: &'static str, name: &'static str, earlier: &'static [&'static str]) -> Alias {
    Alias { module, name, earlier }
}

#[rustfmt::skip]
const ALIASES: &[Alias] = &[
    alias("zkd_core", "zkd", &[]),
    alias("zkd_core::database::pipeline", "zkd::database::pipeline", &["zkd::pipeline"]),
    alias("zkd_core::database::pipeline::client_connection", "zkd::database::pipeline::client_connection", &["zkd::pipeline::lane"]),
    alias("zkd_core::database::pipeline::client_connection::authentication", "zkd::database::pipeline::client_connection::authentication", &["zkd::pipeline::lane::proving"]),
    alias("zkd_core::files", "zkd::server::node", &[]),
    alias("zkd_core::files::load", "zkd::database::storage::repair", &[]),
    alias("zkd_core::files::purge", "zkd::operations::purge", &[]),
    alias("zkd_core::replication::zab", "zkd::replication::zab", &["zkd::zab"]),
    alias("zkd_core::replication::peer", "zkd::replication::peer", &["zkd::peer"]),
    alias("zkd_core::replication::peer::database_loader", "zkd::replication::peer::database_loader", &["zkd::peer::restore"]),
    alias("zkd_core::replication::peer::following::serving", "zkd::replication::peer::following::serving", &["zkd::peer::following::committing"]),
    alias("zkd_core::replication::peer::leading::broadcast", "zkd::replication::peer::leading::broadcast", &["zkd::peer::leading::committing"]),
    alias("zkd_core::replication::peer::learner_clients", "zkd::replication::peer::clients", &[]),
    alias("zkd_core::replication::peer::learner_sync", "zkd::replication::peer::learner_sync", &["zkd::peer::synchronising"]),
    alias("zkd_core::replication::peer::local_sessions", "zkd::replication::peer::local_sessions", &["zkd::peer::local"]),
    alias("zkd_core::replication::peer::read_only", "zkd::replication::peer::read_only", &["zkd::peer::reading"]),
    alias("zkd_core::replication::peer::state", "zkd::replication::peer::core", &[]),
    alias("zkd_core::replication::peer::state::connections", "zkd::replication::peer::core::clients", &[]),
    alias("zkd_core::replication::peer::state::divergence", "zkd::replication::peer::core::divergence", &["zkd::peer::known_committed"]),
    alias("zkd_core::replication::peer::state::members", "zkd::replication::peer::core::members", &["zkd::peer::members"]),
    alias("zkd_core::replication::peer::state::oracle", "zkd::replication::peer::core::oracle", &["zkd::peer::oracle"]),
    alias("zkd_core::replication::peer::write_coordinator", "zkd::replication::peer::write_coordinator", &["zkd::peer::serving"]),

    alias("zkd_io", "zkd", &[]),
    alias("zkd_io::disk::direct_io", "zkd::disk::direct_io", &["zkd::disk::direct"]),
    alias("zkd_io::disk::real_disk", "zkd::disk::real_disk", &["zkd::disk::files"]),
    alias("zkd_io::disk::real_log_file", "zkd::disk::real_log_file", &["zkd::disk::log_out"]),
    alias("zkd_io::net::quorum_sasl", "zkd::net::quorum_sasl", &["zkd::net::sasl"]),
    alias("zkd_io::security::kerberos", "zkd::security::kerberos", &["zkd::net::kerberos"]),
    alias("zkd_io::security::tls", "zkd::security::tls", &["zkd::net::tls"]),
    alias("zkd_io::sockets::resolve", "zkd::sockets::resolve", &["zkd::net::resolve"]),
    alias("zkd_io::terminal::signals", "zkd::terminal::signals", &["zkd::cli::signals"]),

    alias("zkd_client", "zkd::client", &[]),

    alias("zkd_server", "zkd::server", &[]),
    alias("zkd_server::admin", "zkd::server::admin", &["zkd::admin"]),
    alias("zkd_server::node", "zkd::server::node", &["zkd::node"]),
    alias("zkd_server::node::backup", "zkd::server::node", &[]),
    alias("zkd_server::node::config", "zkd::server::node", &[]),
    alias("zkd_server::node::files", "zkd::server::node", &[]),
    alias("zkd_server::node::files::snapshot_writer", "zkd::server::node::snapshot_writer", &["zkd::node::snapshots"]),
    alias("zkd_server::node::integrity", "zkd::server::node", &[]),
    alias("zkd_server::node::memory", "zkd::server::node", &[]),
    alias("zkd_server::node::ports", "zkd::server::node", &[]),

    alias("zkd_tools", "zkd::tools", &[]),
    alias("zkd_tools::apache", "zkd::apache", &[]),
    alias("zkd_tools::backup", "zkd::tools::backup", &["zkd::cli::backup"]),
    alias("zkd_tools::backup::store", "zkd::tools::backup::store", &["zkd::backup"]),
    alias("zkd_tools::migrate", "zkd::apache::migrate", &[]),
];

/// What follows `module` in `path`, if `path` is that module or lies in it.
pub(crate) fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(module)?;
    (rest.is_empty() || rest.starts_with("::")).then_some(rest)
}

/// Replaces the longest beginning of `path` that is the first part of one of `replacements` with its second part.
fn replace_beginning(path: &str, replacements: impl Iterator<Item = (&'static str, &'static str)>) -> Cow<'_, str> {
    let matches = replacements.filter_map(|(old, new)| Some((new, below(path, old)?)));
    match matches.min_by_key(|(_, rest)| rest.len()) {
        Some((new, rest)) => Cow::Owned(format!("{new}{rest}")),
        None => Cow::Borrowed(path),
    }
}

/// What the log calls the target of an event, which is usually the path of a module.
pub(crate) fn name_in_log(target: &str) -> Cow<'_, str> {
    replace_beginning(target, ALIASES.iter().map(|alias| (alias.module, alias.name)))
}

/// A name in a filter, with an earlier release's name replaced by the present one.
fn name_in_filter(written: &str) -> String {
    let earlier = ALIASES.iter().flat_map(|alias| alias.earlier.iter().map(|earlier| (*earlier, alias.name)));
    replace_beginning(written, earlier).into_owned()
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
            targets = targets.with_target(name_in_filter(name), level.parse().unwrap_or(LevelFilter::OFF));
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
    fn modules_have_the_names_of_0_5_0() {
        for (module, name) in [
            ("zkd_io::net::connection", "zkd::net::connection"),
            ("zkd_core::replication::peer::state::held", "zkd::replication::peer::core::held"),
            ("zkd_core::replication::peer::state::connections", "zkd::replication::peer::core::clients"),
            (LOG_FILES, "zkd::server::node::log_files"),
            ("zkd_server::node::autopurge::space_keeper", "zkd::server::node::autopurge::space_keeper"),
            ("zkd_tools::backup::follow", "zkd::tools::backup::follow"),
            ("zkd::cli::serve", "zkd::cli::serve"),
            ("audit", "audit"),
            ("zkd_iota", "zkd_iota"),
        ] {
            assert_eq!(name_in_log(module), name);
        }
    }

    #[test]
    fn a_filter_may_use_the_name_of_any_release() {
        for name in ["zkd", "zkd::server::node::log_files", "zkd::node", "zkd::node::log_files"] {
            let filter = LogFilter::new(&format!("warn,{name}=debug"));
            assert!(filter.passes(LOG_FILES, Level::DEBUG), "{name}");
            assert!(!filter.passes(LOG_FILES, Level::TRACE), "{name}");
            assert!(!filter.passes("rustls::server", Level::INFO), "{name}");
        }
    }

    /// In 0.1.0, TLS was a part of `net`.
    #[test]
    fn an_earlier_name_does_not_widen_a_present_one() {
        let tls = "zkd_io::security::tls::stream";
        assert!(LogFilter::new("info,zkd::net=off").passes(tls, Level::WARN));
        assert!(!LogFilter::new("info,zkd::net::tls=off").passes(tls, Level::WARN));
    }

    #[test]
    fn the_longest_name_applies_and_then_the_last() {
        let filter = LogFilter::new("zkd::node::log_files=2,zkd::server=off,zkd::server,error,info");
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
        for alias in ALIASES {
            let path = crates.join(alias.module.trim_start_matches("zkd_").replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{}", alias.module);
        }
    }
}
