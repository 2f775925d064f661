//! `zkd status TARGET`: a table of all members and a summary of the ensemble's health.

use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use zkd_client::admin_api::overview::{Absence, LastBackup, Level, Member, Overview, collect};
use zkd_io::terminal::safe_text::{Safe, json_document};
use zkd_io::terminal::{print_screen, print_text};

use crate::common::remote::Remote;
use crate::common::table::align;

/// How long the command waits for the voters' first tests of each other, without `--wait`.
const LINK_TESTS_WAIT: Duration = Duration::from_secs(3);
/// The pause between two attempts of `--wait`.
const WAIT_STEP: Duration = Duration::from_millis(500);
/// The pause between two refreshes of `--watch`.
const WATCH_STEP: Duration = Duration::from_secs(2);

/// The options for the output.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Display {
    pub(super) watch: bool,
    /// The longest time to wait for a healthy ensemble.
    pub(super) wait: Option<Duration>,
    /// Whether the wait and the exit status disregard warnings about clients.
    pub(super) only_members: bool,
}

/// The output of `--json`.
#[derive(serde::Serialize)]
struct StatusDocument<'a> {
    #[serde(flatten)]
    overview: &'a Overview,
    ensemble_id: Option<&'a str>,
    backup: Option<&'a LastBackup>,
}

/// Asks the servers and prints the result. The exit status depends on the verdict.
pub(super) fn run(remote: &Remote, display: Display) -> anyhow::Result<ExitCode> {
    let (began, mut targets) = (Instant::now(), remote.targets.clone());
    loop {
        let mut overview = remote.block_on(collect(&remote.connector, &targets));
        targets.remember(&overview);
        let level = if display.only_members { overview.level_of_members() } else { overview.verdict.level };
        let is_healthy = level == Level::Healthy;
        // A member that has just started is tested within a few round trips.
        let usual_wait = if overview.awaits_link_tests() { LINK_TESTS_WAIT } else { Duration::ZERO };
        if !is_healthy && began.elapsed() < display.wait.unwrap_or(usual_wait) {
            sleep(WAIT_STEP);
            continue;
        }
        // Without credentials there is nothing to learn, and a firewall at the admin port would cost time.
        if remote.connector.login.is_some() || remote.connector.requires_tls {
            let sentences = remote.block_on(overview.differing_secrets(&remote.connector));
            overview.verdict.text.extend(sentences.iter().flat_map(|sentence| [" ", sentence]));
        }
        match (remote.json, display.watch) {
            (true, _) => print_text(&json_document(&StatusDocument {
                overview: &overview,
                ensemble_id: overview.ensemble_id(),
                backup: overview.last_backup(),
            })?),
            (false, true) => print_screen(&table(&overview)),
            (false, false) => print_text(&table(&overview)),
        }
        if !display.watch {
            return Ok(ExitCode::from(exit_code(level)));
        }
        sleep(WATCH_STEP);
    }
}

pub(super) const fn exit_code(level: Level) -> u8 {
    match level {
        Level::Healthy => 0,
        Level::Failed => 1,
        Level::Degraded => 3,
        Level::AtRisk => 4,
        Level::Unknown => 5,
        Level::SplitBrain => 6,
    }
}

pub(super) fn table(overview: &Overview) -> String {
    // A new column comes last, because scripts read the others by their positions.
    let head = ["SERVER", "ADDRESS", "ROLE", "BEHIND", "CLIENTS", "LATENCY", "DISK FREE", "VERSION", "UP", "LAG"];
    let head = head.map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(overview.members.iter().map(row)).map(Vec::from).collect();
    let backup = overview.last_backup().map_or_else(String::new, |backup| {
        format!("Last backup: {} ago, up to transaction {}.\n", duration(backup.age_seconds), Safe(&backup.zxid))
    });
    let id = overview.ensemble_id().map_or_else(String::new, |id| format!("Ensemble ID: {}.\n", Safe(id)));
    format!("{}\n{id}{backup}{}\n", align(&rows), Safe(&overview.verdict.text))
}

fn row(member: &Member) -> [String; 10] {
    let none = || "-".to_owned();
    let id = member.id.map_or_else(none, |id| id.to_string());
    let Some(info) = &member.info else {
        let role = match member.absence {
            Absence::Down | Absence::Silent => "no answer",
            Absence::NotAsked | Absence::BadCertificate => "unknown",
            Absence::WrongId => "wrong myid",
        };
        return [id, member.address.clone(), role.to_owned(), none(), none(), none(), none(), none(), none(), none()];
    };
    let known = info.uptime_seconds > 0 || info.disk_total_bytes.is_some();
    [
        id,
        member.address.clone(),
        if member.is_foreign && member.serves() {
            format!("foreign {}", info.role.name())
        } else {
            info.role.name().to_owned()
        },
        member.behind.map_or_else(none, |behind| behind.to_string()),
        info.clients.to_string(),
        format!("{:.1} ms", info.latency_ms),
        info.disk_free_bytes.map_or_else(none, bytes),
        if info.version.is_empty() { none() } else { info.version.clone() },
        if known { duration(info.uptime_seconds) } else { none() },
        info.lag_ms.map_or_else(none, |ms| format!("{:.1} s", ms as f64 / 1000.0)),
    ]
}

/// A size in units of 1000 bytes.
fn bytes(count: u64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB"];
    let mut value = count as f64;
    let mut unit = 0;
    while value >= 1000.0 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = usize::from(value < 10.0 && unit > 0);
    format!("{value:.digits$} {}", units[unit])
}

pub(super) fn duration(seconds: u64) -> String {
    match (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use zkd_client::admin_api::overview::{MemberInfo, Verdict};

    use super::*;

    #[test]
    fn members_are_shown_in_columns_above_the_verdict() {
        let info = MemberInfo {
            role: zkd_core::replication::peer::Mode::Leader,
            lag_ms: Some(0),
            clients: 12,
            latency_ms: 0.44,
            disk_free_bytes: Some(81_000_000_000),
            version: "zkd 0.1.0".into(),
            uptime_seconds: 90_000,
            ..MemberInfo::default()
        };
        let member = |id, address: &str, info| Member {
            id: Some(id),
            address: address.into(),
            behind: Some(0),
            info,
            ..Member::default()
        };
        let members = vec![member(1, "zoo1:2181", Some(info)), member(12, "zoo12.example:2181", None)];
        let verdict =
            Verdict { level: Level::AtRisk, text: "Writable, but one more failure would lose the quorum.".into() };
        let expected = "\
SERVER  ADDRESS             ROLE       BEHIND  CLIENTS  LATENCY  DISK FREE  VERSION    UP       LAG
1       zoo1:2181           leader     0       12       0.4 ms   81 GB      zkd 0.1.0  1 d 1 h  0.0 s
12      zoo12.example:2181  no answer  -       -        -        -          -          -        -

Writable, but one more failure would lose the quorum.
";
        assert_eq!(table(&Overview { verdict, members, known: Vec::new() }), expected);
    }
}
