//! setquota, listquota and delquota. Quotas are znodes below `/zookeeper/quota`, which the client creates and changes.

use std::collections::BTreeMap;
use std::fmt;

use zkd_client::{Client, ClientError, CreateMode, Watch, validate};
use zkd_core::database::tree::{QUOTA_LIMITS, QUOTA_STATS};
use zkd_core::wire::path::QUOTA_ROOT;
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::print_error_line;

use super::command_error::CommandError;
use super::print::print_line;
use super::{Shell, tree};
use crate::apache::commons_cli::ParsedCommand;

const COUNT: &str = "count";
const BYTES: &str = "bytes";
/// The options of setquota, and the limits that they set.
const LIMIT_OPTIONS: [(&str, &str); 4] = [("n", COUNT), ("b", BYTES), ("N", "countHardLimit"), ("B", "byteHardLimit")];

/// The content of a quota's znode: limits, or the usage that the server has counted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Track(BTreeMap<String, i64>);

impl Track {
    fn parse(data: Option<&[u8]>) -> Result<Self, CommandError> {
        let text = String::from_utf8_lossy(data.unwrap_or_default());
        let mut track = Self::default();
        for pair in text.split([',', ';']).filter(|pair| !pair.is_empty()) {
            let mut parts = pair.split('=');
            let key = parts.next().unwrap_or_default();
            let value = parts.next().unwrap_or_default();
            let value = if value.is_empty() { Ok(-1) } else { value.parse() };
            track.0.insert(
                key.to_owned(),
                value.map_err(|_| CommandError::Text(format!("For input string: \"{pair}\"")))?,
            );
        }
        Ok(track)
    }

    /// Reads the znode at `path`.
    fn read(client: &Client, path: &str) -> Result<Self, CommandError> {
        let data = client.get_data(path, Watch::No).wait()?.0;
        Self::parse(data.as_deref())
    }

    /// The value of a key; -1 if it is not set.
    fn get(&self, key: &str) -> i64 {
        self.0.get(key).copied().unwrap_or(-1)
    }
}

/// First the two keys that all versions know, then an equals sign, at which old versions stop reading, then the other keys.
impl fmt::Display for Track {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.get(COUNT), self.get(BYTES))?;
        let mut rest = self.0.iter().filter(|(key, _)| ![COUNT, BYTES].contains(&key.as_str())).peekable();
        if rest.peek().is_some() {
            f.write_str("=")?;
        }
        rest.try_for_each(|(key, value)| write!(f, ";{key}={value}"))
    }
}

fn limits_of(path: &str) -> String {
    format!("{QUOTA_ROOT}{path}/{QUOTA_LIMITS}")
}

fn stats_of(path: &str) -> String {
    format!("{QUOTA_ROOT}{path}/{QUOTA_STATS}")
}

/// setquota.
pub(super) fn set(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let path = command.word(1);
    if path.starts_with(QUOTA_ROOT) {
        print_error_line(format!("cannot set a quota under the path: {QUOTA_ROOT}"));
        return Ok(());
    }
    let mut wanted = Track(LIMIT_OPTIONS.iter().map(|(_, key)| ((*key).to_owned(), -1)).collect());
    for (option, key) in LIMIT_OPTIONS {
        let Some(text) = command.value(option) else { continue };
        let counts = option.eq_ignore_ascii_case("n");
        let number: Option<i64> = if counts { text.parse::<i32>().ok().map(i64::from) } else { text.parse().ok() };
        match number {
            None => print_error_line("NumberFormatException happens when parsing the option value"),
            Some(number) if counts && number <= 0 => print_error_line("the num quota must be greater than zero"),
            Some(number) if number < 0 => print_error_line("the bytes quota must be greater than or equal to zero"),
            Some(number) => {
                wanted.0.insert(key.to_owned(), number);
                continue;
            }
        }
        return Ok(());
    }
    let client = shell.client()?;
    if client.exists(path, Watch::No).wait()?.is_none() {
        return Err(CommandError::Text(format!("{path} does not exist.")));
    }
    refuse_below(client, path)?;
    refuse_above(client, path)?;
    write(client, path, &wanted)
}

/// Fails if a znode below `path` has a quota: quotas cannot be nested.
fn refuse_below(client: &Client, path: &str) -> Result<(), CommandError> {
    let own = format!("{QUOTA_ROOT}{path}");
    let visited = tree::visit(client, &own, Watch::No, |at| {
        let children = match client.get_children(at, Watch::No).wait() {
            Err(error) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            other => other?.0,
        };
        if at != own && children.iter().any(|child| child == QUOTA_LIMITS) {
            let quota = at.strip_prefix(QUOTA_ROOT).unwrap_or(at);
            return Err(CommandError::Text(format!("{path} has a child {quota} which has a quota")));
        }
        Ok(())
    });
    match visited {
        Err(error) if error.is(ErrorCode::NO_NODE) => Ok(()),
        other => other,
    }
}

/// Fails if a znode above `path` has a quota.
fn refuse_above(client: &Client, path: &str) -> Result<(), CommandError> {
    let mut parents: Vec<_> = zkd_core::wire::path::ancestors(path).filter(|parent| *parent != "/").collect();
    parents.reverse();
    for parent in parents {
        let children = match client.get_children(&format!("{QUOTA_ROOT}{parent}"), Watch::No).wait() {
            Err(error) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            other => other?.0,
        };
        if children.iter().any(|child| child == QUOTA_LIMITS) {
            return Err(CommandError::Text(format!("{path} has a parent {parent} which has a quota")));
        }
    }
    Ok(())
}

fn write(client: &Client, path: &str, wanted: &Track) -> Result<(), CommandError> {
    let create = |path: &str, data: Option<&[u8]>| client.create(path, data, CreateMode::Persistent).wait();
    let full = format!("{QUOTA_ROOT}{path}");
    let mut above: Vec<_> = zkd_core::wire::path::ancestors(&full).filter(|parent| *parent != "/").collect();
    above.reverse();
    above.push(&full);
    for path in above {
        if client.exists(path, Watch::No).wait()?.is_none() {
            match create(path, None) {
                Err(error) if !error.is(ErrorCode::NODE_EXISTS) => return Err(error.into()),
                _ => {}
            }
        }
    }
    let limits_path = limits_of(path);
    let stats_path = stats_of(path);
    if client.exists(&limits_path, Watch::No).wait()?.is_none() {
        create(&limits_path, Some(wanted.to_string().as_bytes()))?;
        let nothing = Track([(COUNT.to_owned(), 0), (BYTES.to_owned(), 0)].into());
        create(&stats_path, Some(nothing.to_string().as_bytes()))?;
        let limits = Track::read(client, &limits_path)?;
        // The server has counted the usage by now.
        let stats = Track::read(client, &stats_path)?;
        warn(&limits, &stats);
        return Ok(());
    }
    let mut limits = Track::read(client, &limits_path)?;
    for (key, value) in &wanted.0 {
        // A limit that the command does not name is -1 here, and keeps its stored value.
        if *value > -1 {
            limits.0.insert(key.clone(), *value);
        }
    }
    let stats = Track::read(client, &stats_path)?;
    warn(&limits, &stats);
    client.set_data(&limits_path, Some(limits.to_string().as_bytes()), -1).wait()?;
    Ok(())
}

/// Warns if the usage already exceeds a limit. The quota is set anyway.
fn warn(limits: &Track, stats: &Track) {
    for (word, soft, hard) in [(COUNT, COUNT, "countHardLimit"), (BYTES, BYTES, "byteHardLimit")] {
        let used = stats.get(word);
        if [soft, hard].iter().any(|limit| limits.get(limit) > -1 && limits.get(limit) < used) {
            print_line(format!("[Warning]: the {word} quota you create is less than the existing {word}:{used}"));
        }
    }
}

/// listquota.
pub(super) fn list(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let path = command.word(1);
    print_error_line(format!("absolute path is {}", limits_of(path)));
    let client = shell.client()?;
    let both = || {
        let limits = Track::read(client, &limits_of(path))?;
        let stats = Track::read(client, &stats_of(path))?;
        Ok((limits, stats))
    };
    match both() {
        Ok((limits, stats)) => {
            print_line(format!("Output quota for {path} {limits}"));
            print_line(format!("Output stat for {path} {stats}"));
            Ok(())
        }
        Err(error) => no_quota(path, error),
    }
}

fn no_quota(path: &str, error: CommandError) -> Result<(), CommandError> {
    if !error.is(ErrorCode::NO_NODE) {
        return Err(error);
    }
    print_error_line(format!("quota for {path} does not exist."));
    Ok(())
}

/// delquota.
pub(super) fn delete(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let path = command.word(1);
    let client = shell.client()?;
    remove(client, path, command).or_else(|error| no_quota(path, error))
}

fn remove(client: &Client, path: &str, command: &ParsedCommand) -> Result<(), CommandError> {
    let limits = limits_of(path);
    validate(&limits).map_err(ClientError::from)?;
    if client.exists(&limits, Watch::No).wait()?.is_none() {
        print_line(format!("Quota does not exist for {path}"));
        return Ok(());
    }
    let mut now = Track::read(client, &limits)?;
    let chosen: Vec<_> = LIMIT_OPTIONS.iter().filter(|(option, _)| command.has(option)).collect();
    if !chosen.is_empty() {
        now.0.extend(chosen.iter().map(|(_, key)| ((*key).to_owned(), -1)));
        client.set_data(&limits, Some(now.to_string().as_bytes()), -1).wait()?;
        return Ok(());
    }
    let full = format!("{QUOTA_ROOT}{path}");
    for child in client.get_children(&full, Watch::No).wait()?.0 {
        client.delete(&format!("{full}/{child}"), -1).wait()?;
    }
    // Then the empty parents, which exist only for this quota.
    let mut at = full.as_str();
    while at != QUOTA_ROOT && client.get_children(at, Watch::No).wait()?.0.is_empty() {
        client.delete(at, -1).wait()?;
        at = zkd_core::wire::path::split(at).map_or(QUOTA_ROOT, |(parent, _)| parent);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_have_the_form_that_all_versions_can_read() {
        let text = "count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=3";
        let track = Track::parse(Some(text.as_bytes())).expect("understood");
        assert_eq!(track.to_string(), text);
        assert_eq!((track.get("countHardLimit"), track.get("other")), (3, -1));
        assert_eq!(Track::parse(Some(b"count=2,bytes=")).expect("understood").to_string(), "count=2,bytes=-1");
        assert!(Track::parse(Some(b"count=x")).is_err());
        assert_eq!(Track::parse(None).expect("understood").to_string(), "count=-1,bytes=-1");
    }
}
