//! `zkd status TARGET`: a table of all members and a summary of the ensemble's health.

use std::path::Path;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::client::overview::{Configured, Endpoint, KnownMember, Level, Member, Overview, collect};
use crate::config::{Config, ServerRole};
use crate::terminal::{CLEAR, align};

/// The pause between two attempts of `--wait`.
const WAIT_STEP: Duration = Duration::from_millis(500);
/// The pause between two refreshes of `--watch`.
const WATCH_STEP: Duration = Duration::from_secs(2);

/// The options for the output.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Display {
    pub(super) json: bool,
    pub(super) watch: bool,
    /// The longest time to wait for a healthy ensemble.
    pub(super) wait: Option<Duration>,
}

/// The servers to ask.
#[derive(Clone, Debug, Default)]
pub(super) struct Targets {
    endpoints: Vec<Endpoint>,
    configured: Configured,
}

impl Targets {
    /// Parses addresses and reads configuration files.
    pub(super) fn read(targets: &[String], load: impl Fn(&Path) -> anyhow::Result<Config>) -> anyhow::Result<Self> {
        let mut read = Self::default();
        for target in targets {
            let file = Path::new(target);
            if file.is_file() {
                read.add_config(&load(file)?);
            } else {
                let endpoint = Endpoint::parse(target);
                read.endpoints.push(
                    endpoint.ok_or_else(|| anyhow::anyhow!("{target} is neither a file nor an address (HOST:PORT)"))?,
                );
            }
        }
        Ok(read)
    }

    fn add_config(&mut self, config: &Config) {
        let host = config.client_host.as_deref();
        self.endpoints.extend(config.client_port.map(|port| Endpoint::on_this_machine(host, port)));
        let known = |server: &crate::config::ServerSpec| KnownMember {
            id: server.id,
            host: server.addresses.first().map(|address| address.host.clone()).unwrap_or_default(),
            client_address: server.client.as_ref().map(|client| format!("{}:{}", client.host, client.port)),
            voter: server.role == ServerRole::Participant,
        };
        self.configured = Configured {
            members: config.members.servers.values().map(known).collect(),
            own_id: config.my_id.map(|id| id.0),
        };
    }

    fn ask(&self) -> anyhow::Result<Overview> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(runtime.block_on(collect(self.endpoints.clone(), self.configured.clone())))
    }
}

/// Asks the servers and prints the result. The exit status depends on the verdict.
pub(super) fn run(targets: &Targets, display: Display) -> anyhow::Result<ExitCode> {
    let began = Instant::now();
    loop {
        let overview = targets.ask()?;
        let is_healthy = overview.verdict.level == Level::Healthy;
        if display.wait.is_some_and(|wait| !is_healthy && began.elapsed() < wait) {
            sleep(WAIT_STEP);
            continue;
        }
        let text = if display.json { serde_json::to_string_pretty(&overview)? + "\n" } else { table(&overview) };
        crate::terminal::print_text(&if display.watch && !display.json { format!("{CLEAR}{text}") } else { text });
        if !display.watch {
            return Ok(ExitCode::from(exit_code(overview.verdict.level)));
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
    }
}

pub(super) fn table(overview: &Overview) -> String {
    let head =
        ["SERVER", "ADDRESS", "ROLE", "BEHIND", "CLIENTS", "LATENCY", "DISK FREE", "VERSION", "UP"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(head).chain(overview.members.iter().map(row)).map(Vec::from).collect();
    align(&rows) + "\n" + &overview.verdict.text + "\n"
}

fn row(member: &Member) -> [String; 9] {
    let none = || "-".to_owned();
    let id = member.id.map_or_else(none, |id| id.to_string());
    let Some(info) = &member.info else {
        let role = "no answer".to_owned();
        return [id, member.address.clone(), role, none(), none(), none(), none(), none(), none()];
    };
    let known = info.uptime_seconds > 0 || info.disk_total_bytes.is_some();
    [
        id,
        member.address.clone(),
        info.role.clone(),
        member.behind.map_or_else(none, |behind| behind.to_string()),
        info.clients.to_string(),
        format!("{:.1} ms", info.latency_ms),
        info.disk_free_bytes.map_or_else(none, bytes),
        if info.version.is_empty() { none() } else { info.version.clone() },
        if known { duration(info.uptime_seconds) } else { none() },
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

fn duration(seconds: u64) -> String {
    match (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::overview::{MemberInfo, Verdict};

    #[test]
    fn members_are_shown_in_columns_above_the_verdict() {
        let info = MemberInfo {
            role: "leader".into(),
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
SERVER  ADDRESS             ROLE       BEHIND  CLIENTS  LATENCY  DISK FREE  VERSION    UP
1       zoo1:2181           leader     0       12       0.4 ms   81 GB      zkd 0.1.0  1 d 1 h
12      zoo12.example:2181  no answer  -       -        -        -          -          -

Writable, but one more failure would lose the quorum.
";
        assert_eq!(table(&Overview { verdict, members }), expected);
    }
}
