//! One parser for each kind of value that settings, options and the admin server's parameters have in common.
//!
//! A parser refuses a text by saying what it expected. A text that an earlier release accepted must still start a server, so it gets
//! a [`Remark`] instead: a warning in a file, and the reason for a refusal in a command.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use super::{ClientIdentity, Compression, Config, DigestAlgorithm, DynamicConfig, Secret, Setting};
use crate::wire::path::{self, PathError};

/// Why a value is invalid: what was expected instead.
#[derive(Debug)]
pub(super) struct Expected(pub(super) String);

pub(super) type ValueResult<T> = Result<T, Expected>;

pub(super) fn expected<T>(what: &str) -> ValueResult<T> {
    Err(Expected(what.to_owned()))
}

/// What there is to say about a valid value. The texts contain no secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Remark {
    /// It cannot match or work. The text says why, and shows the right form.
    Unusable(String),
    /// It has another reading, which the text names.
    Ambiguous(String),
    /// Older servers understand it only in this form.
    Respelt(String),
    /// The value has no effect, like `false` for `forceSync`. The text names the key.
    Ineffective(String),
    /// zkd ignores a part of it, or the key. The text names the key.
    Ignored(String),
}

/// The server's other settings on which the meaning of a value depends, as far as they are known.
#[derive(Clone, Copy, Debug, Default)]
pub struct ValueContext {
    pub(super) client_identity: Option<ClientIdentity>,
    pub(super) digest_algorithm: Option<DigestAlgorithm>,
}

impl ValueContext {
    /// The context of a server with these settings.
    #[must_use]
    pub const fn of(config: &Config) -> Self {
        Self {
            client_identity: Some(config.tls.client.client_identity),
            digest_algorithm: Some(config.digest_algorithm),
        }
    }

    /// The context of a member that reports these settings for comparison.
    #[must_use]
    pub fn reported(settings: &BTreeMap<String, String>) -> Self {
        let config = Config::valid_part("", "", &Vec::from_iter(settings.clone()));
        Self {
            client_identity: (!settings.is_empty()).then_some(config.tls.client.client_identity),
            digest_algorithm: None,
        }
    }
}

/// The value of a setting while it is parsed.
pub(super) struct ValueText<'a> {
    pub(super) text: &'a str,
    pub(super) setting: &'a Setting,
    pub(super) context: ValueContext,
    /// The value as `zkd config` stores and prints it. Every release must read it as this one reads `text`.
    pub(super) normal: Secret,
    pub(super) remarks: Vec<Remark>,
}

impl<'a> ValueText<'a> {
    pub(super) fn new(setting: &'a Setting, context: ValueContext) -> Self {
        Self { text: &setting.value, setting, context, normal: Secret(setting.value.clone()), remarks: Vec::new() }
    }

    /// Sets the normal form.
    pub(super) fn means(&mut self, normal: impl ToString) {
        self.normal = Secret(normal.to_string());
    }

    pub(super) fn unusable(&mut self, why: impl Into<String>) {
        self.remarks.push(Remark::Unusable(why.into()));
    }

    pub(super) fn ignored(&mut self, what: &str) {
        self.remarks.push(Remark::Ignored(format!("{}: {what}", self.setting.key)));
    }
}

pub(super) const I32_MAX: i64 = i32::MAX as i64;

/// Parses a whole number. Like Java, it accepts hexadecimal numbers such as `0x9fffff`, which are common for `jute.maxbuffer`.
pub(super) fn number<T: TryFrom<i64>>(value: &mut ValueText<'_>, range: RangeInclusive<i64>) -> ValueResult<T> {
    let parsed: Option<i64> = match ["0x", "0X", "#"].into_iter().find_map(|start| value.text.strip_prefix(start)) {
        // Java refuses a sign after the prefix.
        Some(digits) if digits.starts_with('+') => None,
        Some(digits) => u32::from_str_radix(digits, 16).ok().map(i64::from),
        None => value.text.parse().ok(),
    };
    let form = || Expected(format!("a whole number from {} to {}", range.start(), range.end()));
    let Some(number) = parsed.filter(|number| range.contains(number)) else { return Err(form()) };
    value.means(number);
    T::try_from(number).map_err(|_| form())
}

pub(super) fn integer<T: TryFrom<i64>>(value: &mut ValueText<'_>) -> ValueResult<T> {
    number(value, i32::MIN.into()..=I32_MAX)
}

pub(super) fn natural<T: TryFrom<i64>>(value: &mut ValueText<'_>) -> ValueResult<T> {
    number(value, 0..=I32_MAX)
}

pub(super) fn positive<T: TryFrom<i64>>(value: &mut ValueText<'_>) -> ValueResult<T> {
    number(value, 1..=I32_MAX)
}

pub(super) fn port(value: &mut ValueText<'_>) -> ValueResult<u16> {
    number(value, 0..=65_535)
}

/// 0 and negative numbers are `None`.
pub(super) fn limit<T: TryFrom<i64>>(value: &mut ValueText<'_>) -> ValueResult<Option<T>> {
    let number: i64 = integer(value)?;
    Ok(if number > 0 { T::try_from(number).ok() } else { None })
}

pub(super) fn unless_negative<T: TryFrom<i64>>(value: &mut ValueText<'_>) -> ValueResult<Option<T>> {
    let number: i64 = integer(value)?;
    Ok(if number >= 0 { T::try_from(number).ok() } else { None })
}

/// As in Apache, a smaller number means `least`.
pub(super) fn at_least<T: TryFrom<i64> + From<u16> + Ord + ToString>(
    value: &mut ValueText<'_>,
    least: u16,
) -> ValueResult<T> {
    let number = unless_negative(value)?.unwrap_or_else(|| T::from(least)).max(T::from(least));
    value.means(number.to_string());
    Ok(number)
}

/// Parses a limit and multiplies it by `unit`. 0 and negative numbers mean no limit.
pub(super) fn scaled_limit(value: &mut ValueText<'_>, unit: u64) -> ValueResult<Option<u64>> {
    let number: i64 = number(value, i64::MIN / 2048..=i64::MAX / 2048).or_else(|_| {
        expected(if unit == 1 { "a whole number" } else { "a number of KiB without a unit, such as 65536" })
    })?;
    Ok(u64::try_from(number).ok().filter(|number| *number > 0).map(|number| number * unit))
}

pub(super) fn kibibytes(value: &mut ValueText<'_>) -> ValueResult<u64> {
    scaled_limit(value, 1024).map(Option::unwrap_or_default)
}

pub(super) fn fraction(value: &mut ValueText<'_>) -> ValueResult<f64> {
    match value.text.parse::<f64>() {
        Ok(fraction) if (0.0..=1.0).contains(&fraction) => Ok(fraction),
        _ => expected("a number from 0 to 1"),
    }
}

const SIZE_UNITS: [(&str, u32); 4] = [("T", 40), ("G", 30), ("M", 20), ("K", 10)];

/// What [`parse_size`] accepts, for messages.
pub const SIZES: &str = "a size, for example 500K, 100M or 1G";

/// Parses a number of bytes, with an optional unit as Java, Docker and Kubernetes write it. All units are powers of 1024.
#[must_use]
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let shift = match unit.strip_suffix('B').unwrap_or(unit) {
        "" => 0,
        unit => SIZE_UNITS.iter().find(|(name, _)| *name == unit.strip_suffix('I').unwrap_or(unit))?.1,
    };
    let bytes = match number.trim().parse::<u64>() {
        Ok(whole) => whole.checked_mul(1 << shift)?,
        Err(_) => {
            let bytes = number.trim().parse::<f64>().ok()? * (1u64 << shift) as f64;
            // A fraction needs a unit.
            if shift > 0 && bytes >= 1.0 { bytes as u64 } else { return None }
        }
    };
    (bytes <= i64::MAX.unsigned_abs()).then_some(bytes)
}

/// A size in the units of [`parse_size`], rounded to two decimals.
#[must_use]
pub fn rounded_size(bytes: u64) -> String {
    let (unit, shift) = SIZE_UNITS.into_iter().find(|(_, shift)| bytes >> shift > 0).unwrap_or((" B", 0));
    let number = format!("{:.2}", bytes as f64 / (1u64 << shift) as f64);
    let shortened = number.trim_end_matches('0').trim_end_matches('.');
    format!("{shortened}{unit}")
}

/// A size as a person would have typed it: the shortest text that [`parse_size`] reads as exactly this size.
#[must_use]
pub fn exact_size(bytes: u64) -> String {
    let whole = SIZE_UNITS.iter().map(|(unit, shift)| format!("{}{unit}", bytes >> shift));
    let texts = whole.chain([rounded_size(bytes), bytes.to_string()]);
    texts.filter(|text| parse_size(text) == Some(bytes)).min_by_key(String::len).unwrap_or_else(|| bytes.to_string())
}

/// The normal form of a size is the one that was typed.
fn size<T: TryFrom<i64>>(value: &mut ValueText<'_>, range: RangeInclusive<i64>) -> ValueResult<T> {
    let bytes: Option<i64> = match parse_size(value.text) {
        Some(bytes) => bytes.try_into().ok(),
        // A negative or hexadecimal number.
        None => number(value, range.clone()).ok(),
    };
    let most = if *range.end() == I32_MAX { ", but less than 2G" } else { "" };
    let bytes = bytes.filter(|bytes| range.contains(bytes)).and_then(|bytes| T::try_from(bytes).ok());
    bytes.ok_or_else(|| Expected(format!("{SIZES}{most}")))
}

pub(super) fn size_or_off(value: &mut ValueText<'_>) -> ValueResult<Option<usize>> {
    size(value, i64::MIN..=i64::MAX).map(|bytes: i64| usize::try_from(bytes).ok().filter(|bytes| *bytes > 0))
}

/// Parses a size that all clients share. A small number without a unit was most likely meant with one.
pub(super) fn total_size<T: TryFrom<i64>>(value: &mut ValueText<'_>, most: i64) -> ValueResult<T> {
    if let Ok(bytes @ 1..) = value.text.parse::<u16>() {
        value.unusable(format!(
            "{bytes} bytes is too small for a limit that all clients share; add a unit, as in {bytes}M, or write \
             {bytes}B"
        ));
    }
    size(value, 1..=most)
}

/// Parses `jute.maxbuffer`, which has no unit in Apache.
pub(super) fn request_size(value: &mut ValueText<'_>) -> ValueResult<usize> {
    let bytes = positive(value)?;
    if bytes < 256 {
        value.unusable(format!("{bytes} bytes are too few for a request; for {bytes} MiB, write {}", bytes << 20));
    }
    Ok(bytes)
}

/// Parses a duration with a unit, such as `500ms`, `30min`, `1h 30m` or `2 weeks`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    text.trim().parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

/// Parses a duration with a unit, or a number of hours. 0 and negative numbers mean never.
pub(super) fn interval(value: &mut ValueText<'_>) -> ValueResult<Option<Duration>> {
    const HOUR_MS: i64 = 3_600_000;
    const UNITS_MS: [(&str, i64); 5] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", HOUR_MS), ("d", 24 * HOUR_MS)];
    let text = value.text.to_ascii_lowercase();
    let with_unit = || {
        let (number, unit_ms) = UNITS_MS.iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, ms)))?;
        Some(i64::from(number.parse::<i32>().ok()?) * unit_ms)
    };
    let hours = integer(value).ok().map(|hours: i64| hours * HOUR_MS);
    // Apache's forms come first: there, `M` means minutes, and the number may be negative.
    match hours.or_else(with_unit).or_else(|| parse_duration(value.text)?.as_millis().try_into().ok()) {
        Some(ms) => Ok((ms > 0).then(|| Duration::from_millis(ms.unsigned_abs()))),
        None => expected("a number of hours, or one with a unit: 500ms, 30s, 10m, 5h or 1d"),
    }
}

/// Parses one of several names, in any letter case. The first name of each result is its normal form.
pub(super) fn choice<T: Copy + PartialEq>(value: &mut ValueText<'_>, names: &[(&str, T)]) -> ValueResult<T> {
    let normal = |result: T| names.iter().find(|(_, other)| *other == result).map_or("", |(name, _)| *name);
    if let Some((_, result)) = names.iter().find(|(name, _)| name.eq_ignore_ascii_case(value.text)) {
        value.means(normal(*result));
        return Ok(*result);
    }
    let usual = names.iter().filter(|(name, result)| *name == normal(*result));
    let mut usual: Vec<_> = usual.map(|(name, _)| if name.is_empty() { "nothing" } else { name }).collect();
    let last = usual.pop().unwrap_or_default();
    expected(&format!("{} or {last}", usual.join(", ")))
}

/// For system properties, Apache silently reads every other value as false, even `yes`; zkd refuses it.
pub(super) fn flag(value: &mut ValueText<'_>) -> ValueResult<bool> {
    choice(value, &[("true", true), ("false", false)])
}

/// Parses `yes` or `no`. Apache compares the value with exactly one `word`, and every other value means the opposite. These words
/// switch off durability or access control, so zkd does not accept similar values for them, either.
pub(super) fn exactly(value: &mut ValueText<'_>, word: &str) -> ValueResult<bool> {
    if !["yes", "no"].contains(&value.text) {
        let text =
            format!("{}={} has no effect: the only value with an effect is {word}", value.setting.key, value.text);
        value.remarks.push(Remark::Ineffective(text));
    }
    let is_yes = if word == "yes" { value.text == word } else { value.text != word };
    value.means(if is_yes { "yes" } else { "no" });
    Ok(is_yes)
}

/// For a key that has no alternatives in zkd.
pub(super) fn only(value: &mut ValueText<'_>, valid: &[&str], form: &str) -> ValueResult<()> {
    if valid.contains(&value.text) { Ok(()) } else { expected(form) }
}

pub(super) fn audit_class(value: &mut ValueText<'_>) -> ValueResult<()> {
    const LOGGER: &str = "org.apache.zookeeper.audit.Slf4jAuditLogger";
    only(value, &["", LOGGER], &format!("{LOGGER} or nothing; zkd cannot run other Java classes"))
}

pub(super) fn compression(value: &mut ValueText<'_>) -> ValueResult<Compression> {
    use Compression::{Gz, Plain, Snappy};
    choice(value, &[("gz", Gz), ("snappy", Snappy), ("", Plain)])
}

pub(super) fn text(value: &mut ValueText<'_>) -> ValueResult<String> {
    Ok(value.text.to_owned())
}

pub(super) fn password(value: &mut ValueText<'_>) -> ValueResult<Secret> {
    text(value).map(Secret)
}

pub(super) fn unless_empty<T>(
    value: &mut ValueText<'_>,
    parse: fn(&mut ValueText<'_>) -> ValueResult<T>,
) -> ValueResult<Option<T>> {
    if value.text.is_empty() { Ok(None) } else { parse(value).map(Some) }
}

pub(super) fn member(members: &mut DynamicConfig, value: &mut ValueText<'_>) -> ValueResult<()> {
    members.set(value.setting.name(), value.text).unwrap_or(Ok(())).map_err(Expected)
}

/// Splits a list as Apache does, at commas.
pub(super) fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Parses a list of names, which spaces and semicolons separate too. `spell` corrects a name.
pub(super) fn names(value: &mut ValueText<'_>, spell: fn(&str) -> String) -> Vec<String> {
    // The words of a comment must not take effect. Quotes and comments have a warning of their own.
    if value.setting.quote_or_comment().is_some() || value.text.contains('#') {
        return list(value.text);
    }
    let names = value.text.split(|c: char| c.is_whitespace() || ",;".contains(c)).filter(|name| !name.is_empty());
    let names: Vec<_> = names.map(spell).collect();
    value.means(names.join(","));
    if names != list(value.text) {
        value.remarks.push(Remark::Respelt(names.join(",")));
    }
    names
}

/// Finds the most similar of the `known` names, if only a few letters differ. Case is ignored.
pub(super) fn most_similar<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // Comparing only the first 64 characters bounds the work for a very long name.
    let folded = |text: &str| text.chars().take(64).collect::<String>().to_lowercase();
    let differences_max = (2 + typed.len() / 16).min(typed.len() / 3);
    let typed = folded(typed);
    let distances = known.into_iter().map(|name| (strsim::osa_distance(&typed, &folded(name)), name));
    distances.filter(|(distance, _)| *distance <= differences_max).min().map(|(_, name)| name)
}

fn local_path(value: &mut ValueText<'_>, kind: &str) -> ValueResult<PathBuf> {
    let is_variable = |part: &str| part.starts_with('$') || part.contains("${");
    if value.text.starts_with('~') || value.text.split('/').any(is_variable) {
        value.unusable(format!("~ and variables are not expanded in {}; write the full path", value.text));
    }
    if value.text.is_empty() { expected(kind) } else { Ok(value.text.into()) }
}

pub(super) fn directory(value: &mut ValueText<'_>) -> ValueResult<PathBuf> {
    local_path(value, "a directory")
}

pub(super) fn file(value: &mut ValueText<'_>) -> ValueResult<PathBuf> {
    local_path(value, "a file")
}

/// Parses the path of a znode, with or without a slash at the end.
///
/// # Errors
/// What is wrong with the path.
pub fn znode_path(text: &str) -> Result<String, PathError> {
    let path = text.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(text);
    path::validate(path).map(|()| path.to_owned())
}

pub(super) fn host(value: &mut ValueText<'_>) -> ValueResult<Option<String>> {
    listen_host(value.text)
}

/// Parses the address to listen on: a host name, or an IP address with an optional interface, as in `fe80::1%eth0`. `None`
/// means all addresses.
pub(super) fn listen_host(text: &str) -> ValueResult<Option<String>> {
    let consists_of = |text: &str, others: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
    };
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let is_scoped =
        |(address, interface): (&str, &str)| address.parse::<Ipv6Addr>().is_ok() && consists_of(interface, "-._@");
    match bare.parse::<IpAddr>() {
        Ok(address) => Ok((!address.is_unspecified()).then(|| address.to_string())),
        Err(_) if bare == "localhost" => Ok(Some("127.0.0.1".to_owned())),
        Err(_) if consists_of(bare, "-._") || bare.split_once('%').is_some_and(is_scoped) => Ok(Some(bare.to_owned())),
        Err(_) => expected("a host name or an address of this machine"),
    }
}

/// What [`log_filter`] accepts, for messages.
pub const LOG_FILTERS: &str =
    "error, warn, info, debug or trace, optionally with levels for modules, as in info,zkd::net=debug";

pub(super) fn log_level(value: &mut ValueText<'_>) -> ValueResult<String> {
    let Some(filter) = log_filter(value.text) else { return expected(LOG_FILTERS) };
    value.means(&filter);
    Ok(filter)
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
        assert_eq!(
            (config.scrub_interval, config.large_request_bytes_max),
            (Some(Duration::from_secs(5400)), 100 << 20)
        );
    }
}
