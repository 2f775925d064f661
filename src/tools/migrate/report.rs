//! The report of `zkd migrate check`: text for users, JSON for scripts.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use zkd_io::terminal::INVOCATION_ERROR;
use zkd_io::terminal::safe_text::Safe;

/// The result of a check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct MigrationReport {
    /// Whether zkd can replace the Apache server now.
    pub ready: bool,
    /// The configuration file.
    pub config: String,
    /// The keys of the file, by their effect in zkd.
    pub keys: KeysByEffect,
    /// Where Apache's options were found.
    pub sources: Vec<String>,
    /// ZooKeeper's properties among those options, as KEY=VALUE without secrets.
    pub flags: Vec<String>,
    /// The lines that the file needs so that zkd has Apache's settings, without secrets.
    pub lines_to_add: Vec<String>,
    /// What `--fix` has changed.
    pub fixed: Vec<String>,
    /// What a rollback to Apache needs, and what Apache would not enforce.
    pub rollback: Vec<String>,
    /// The server's id and the size of its ensemble; `None` if the configuration cannot be used.
    pub server: Option<String>,
    /// The content of the data directories; `None` when they cannot be read.
    pub data: Option<Data>,
    /// Settings that must be the same on all servers, both Apache and zkd.
    pub same_everywhere: BTreeMap<&'static str, String>,
    /// What a migration would change, and the operator may accept.
    pub warnings: Vec<String>,
    /// Differences and settings that users should know.
    pub notes: Vec<String>,
    /// Problems that must be solved before a migration.
    pub problems: Vec<String>,
    /// The next steps, as lines for a shell.
    pub next: Vec<String>,
    /// The steps of a rollback to Apache, as lines for a shell.
    pub back: Vec<String>,
    /// The release of the Apache server, if it is known.
    pub apache_release: Option<String>,
    /// Whether the only problem is that there are no data, as for a new server.
    #[serde(skip)]
    pub(super) lacks_data: bool,
    /// Whether shared settings in the data would replace values that Apache has.
    #[serde(skip)]
    pub(super) has_other_shared_values: bool,
    /// The keys and values that `--fix` adds so that the admin port stays as it is.
    #[serde(skip)]
    pub(super) additions: Vec<(&'static str, &'static str)>,
    /// Whether one of the `additions` solves a problem.
    #[serde(skip)]
    pub(super) fix_solves_problem: bool,
    #[serde(skip)]
    pub(super) detail: Detail,
}

/// How much of a report its text has. The verdict, the problems, the warnings and the commands are always there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Detail {
    /// Nothing else.
    Migration,
    /// Also what a rollback needs.
    Rollback,
    #[default]
    All,
}

/// The keys of a configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct KeysByEffect {
    /// Keys with the same effect as in Apache.
    pub understood: Vec<String>,
    /// Keys that have no effect or a limited one, each with the reason.
    pub ignored: Vec<String>,
    /// Keys that prevent zkd from starting, each with the reason.
    pub refused: Vec<String>,
}

/// A database on disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Data {
    /// `dataDir`.
    pub data_dir: String,
    /// `dataLogDir`.
    pub data_log_dir: String,
    /// Number of snapshots.
    pub snapshots: usize,
    /// Number of log files.
    pub logs: usize,
    /// The snapshot that was loaded; `None` for a new database.
    pub loaded_snapshot: Option<String>,
    /// Txns that were replayed from the logs after the snapshot.
    pub replayed_txns: u64,
    /// Zxid of the last txn.
    pub last_zxid: String,
    /// The content of `acceptedEpoch`; `None` without that file.
    pub accepted_epoch: Option<i32>,
    /// The content of `currentEpoch`; `None` without that file.
    pub current_epoch: Option<i32>,
    /// Znodes, as `srvr` counts them.
    pub znodes: usize,
    /// The size of the tree, as the data limit counts it.
    pub data_bytes: u64,
    /// The data limit with the memory that this command has; `None` if it is off.
    pub data_max_bytes: Option<u64>,
    /// Ephemeral znodes.
    pub ephemerals: usize,
    /// Sessions.
    pub sessions: usize,
    /// The digest of the tree; `None` with `digest.enabled=false`.
    pub digest: Option<String>,
    /// Stored digests, of snapshots and txns, that were compared with the digest of the tree.
    pub digests_compared: u64,
    /// Stored digests that differ from the digest of the tree.
    pub digests_wrong: u64,
    /// Files that zkd would truncate, write or remove when it starts: repairs after a crash.
    pub changes_at_start: usize,
}

impl MigrationReport {
    pub(super) const fn exit_status(&self) -> u8 {
        if self.ready { 0 } else { INVOCATION_ERROR }
    }
}

impl fmt::Display for MigrationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match (self.ready, self.lacks_data) {
            (true, _) => "ready: zkd can take over",
            (false, true) => "valid, but there are no data to take over",
            (false, false) => "NOT READY",
        };
        writeln!(f, "{}: {verdict}", Safe(&self.config))?;
        self.write_server(f)?;
        list(f, "fixed", &self.fixed)?;
        list(f, "problems", &self.problems)?;
        if self.detail == Detail::All {
            list(f, "lines to add to the file, which --fix does", &self.lines_to_add)?;
        }
        list(f, "warnings", &self.warnings)?;
        if self.detail == Detail::All {
            self.write_details(f)?;
        }
        if self.detail != Detail::Migration {
            list(f, "before a rollback to Apache", &self.rollback)?;
        }
        list(f, "next", &self.next)?;
        list(f, "to roll back", &self.back)
    }
}

impl MigrationReport {
    fn write_server(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(server) = &self.server else { return Ok(()) };
        write!(f, "server: {server}")?;
        if self.detail != Detail::All {
            if let Some(release) = &self.apache_release {
                write!(f, "; Apache {release}")?;
            }
            if let Some(data) = &self.data {
                write!(f, "; {} znodes", data.znodes)?;
            }
            write!(f, "; --verbose has details")?;
        }
        writeln!(f)
    }

    fn write_details(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(release) = &self.apache_release {
            writeln!(f, "Apache's release: {release}")?;
        }
        writeln!(
            f,
            "keys: {} understood, {} ignored, {} refused",
            self.keys.understood.len(),
            self.keys.ignored.len(),
            self.keys.refused.len()
        )?;
        for key in self.keys.refused.iter().chain(&self.keys.ignored) {
            writeln!(f, "  {}", Safe(key))?;
        }
        list(f, "Apache's options are from", &self.sources)?;
        list(f, "Apache's settings from -D options", &self.flags)?;
        if let Some(data) = &self.data {
            write!(f, "{data}")?;
        }
        if !self.same_everywhere.is_empty() {
            writeln!(f, "must be the same on all servers:")?;
            for (key, value) in &self.same_everywhere {
                writeln!(f, "  {key}={}", Safe(value))?;
            }
        }
        list(f, "notes", &self.notes)
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epoch = |epoch: Option<i32>| epoch.map_or_else(|| "none".to_owned(), |epoch| epoch.to_string());
        writeln!(
            f,
            "data: {} snapshots in {}, {} logs in {}",
            self.snapshots,
            Safe(&self.data_dir),
            self.logs,
            Safe(&self.data_log_dir)
        )?;
        let from = self.loaded_snapshot.as_deref().unwrap_or("an empty tree");
        writeln!(f, "  loaded {from} and {} txns up to {}", self.replayed_txns, self.last_zxid)?;
        writeln!(f, "  epochs: accepted {}, current {}", epoch(self.accepted_epoch), epoch(self.current_epoch))?;
        writeln!(f, "  {} znodes, {} ephemerals, {} sessions", self.znodes, self.ephemerals, self.sessions)?;
        let digest = self.digest.as_deref().unwrap_or("off");
        writeln!(f, "  digest {digest}: {} stored ones compared, {} differ", self.digests_compared, self.digests_wrong)
    }
}

pub(super) fn list(f: &mut fmt::Formatter<'_>, title: &str, lines: &[String]) -> fmt::Result {
    if lines.is_empty() {
        return Ok(());
    }
    writeln!(f, "{title}:")?;
    for text in lines {
        writeln!(f, "  {}", Safe(text))?;
    }
    Ok(())
}
