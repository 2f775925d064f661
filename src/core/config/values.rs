//! Values that settings, options and the admin server's parameters have in common.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use super::keys::list;

/// What [`log_filter`] accepts, for messages.
pub const LOG_FILTERS: &str =
    "error, warn, info, debug or trace, optionally with levels for modules, as in info,zkd::net=debug";

/// Parses a duration with a unit, such as `500ms`, `30min`, `1h 30m` or `2 weeks`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    text.trim().parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

/// Parses a level, or a list with levels for modules, into a filter for the log. The log's own parser would take a misspelt level
/// for the name of a module, and log nothing.
#[must_use]
pub fn log_filter(text: &str) -> Option<String> {
    let level = |text: &str| {
        let level = text.trim().to_ascii_lowercase().replace("warning", "warn");
        let is_name = ["off", "error", "warn", "info", "debug", "trace"].contains(&&*level);
        (is_name || matches!(level.parse::<u8>(), Ok(0..=5))).then_some(level)
    };
    let is_module =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-:".contains(c));
    let directive = |part: &String| match part.split_once('=') {
        Some((module, value)) => is_module(module.trim()).then_some(format!("{}={}", module.trim(), level(value)?)),
        // All levels of this module.
        None if is_module(part) && (part.contains("::") || ["zkd", "audit"].contains(&&**part)) => Some(part.clone()),
        None => level(part),
    };
    let directives = list(text).iter().map(directive).collect::<Option<Vec<_>>>()?;
    (!directives.is_empty()).then(|| directives.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_misspelt_level_is_not_taken_for_a_module() {
        assert_eq!(log_filter("WARNING, zkd::net = Debug,zkd::disk").as_deref(), Some("warn,zkd::net=debug,zkd::disk"));
        for text in ["", "verbose", "info,debgu", "zkd=loud", "=info", "info debug"] {
            assert_eq!(log_filter(text), None, "{text}");
        }
    }

    #[test]
    fn settings_take_the_units_that_options_take() {
        let config = Config::parse("z", "dataDir=/d\nscrubInterval=1h 30min\nlargeRequestMaxBytes=100M", &[]).unwrap();
        assert_eq!((config.scrub_interval_ms, config.large_request_bytes_max), (5_400_000, 100 << 20));
    }
}
