//! Tells the members how far they are backed up. A thread of its own does that, so that a slow member never delays the copy.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hyper::StatusCode;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use zkd_client::admin_api::http_client::{AdminError, AdminUrl, Connector};
use zkd_client::admin_api::{Action, ReportBackup};
use zkd_core::database::storage::last_backup::BackupPlace;
use zkd_core::wire::ids::Zxid;
use zkd_io::terminal::signals::runtime;

use crate::backup::store::{Backup, Clocks};

/// The pause between two reports. The last report of a run does not wait for it.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// How long a member may take to accept a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member is not sent again what it has refused. Each refusal is a line in its log.
const REFUSAL_HOLDS: Duration = Duration::from_secs(3600);
/// A continuous backup is overdue if it is this much older than `--log-every`. That allows for an election or a restart.
const OVERDUE_AFTER: Duration = Duration::from_secs(120);

/// What a member has refused.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refused {
    Login,
    /// 0.6.0 does not know the parameter `location`.
    Location,
}

struct Refusal {
    member: AdminUrl,
    what: Refused,
    since: Instant,
}

struct BackupNotice {
    members: Vec<AdminUrl>,
    zxid: Zxid,
    /// How old the backup was at `made_at`.
    age: Duration,
    made_at: Instant,
    place: BackupPlace,
}

/// Sends the reports. Dropping it waits for the last one.
pub(super) struct BackupNotifier(Option<(Sender<BackupNotice>, JoinHandle<()>)>);

impl BackupNotifier {
    /// Only a continuous backup has a `log_every`.
    pub(super) fn start(connector: Connector, log_every: Option<Duration>) -> io::Result<Self> {
        let max_age = log_every.map(|every| every.saturating_add(OVERDUE_AFTER));
        let max_age_ms = max_age.and_then(|age| age.as_millis().try_into().ok());
        let (sender, notices) = channel();
        let runtime = runtime()?;
        let work = move || report_all(&runtime, &connector, &notices, max_age_ms);
        let thread = thread::Builder::new().name("notifier".to_owned()).spawn(work)?;
        Ok(Self(Some((sender, thread))))
    }

    /// Reports the end of a backup, soon.
    pub(super) fn report(&self, members: &[AdminUrl], backup: &Backup, place: BackupPlace, clocks: Clocks) {
        let Some((sender, _)) = &self.0 else { return };
        let zxid = backup.last_zxid();
        let age = clocks.earliest().duration_since(backup.complete_until()).try_into().unwrap_or_default();
        let _ended = sender.send(BackupNotice { members: members.to_vec(), zxid, age, made_at: Instant::now(), place });
    }
}

impl Drop for BackupNotifier {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            let _panicked = thread.join();
        }
    }
}

fn report_all(runtime: &Runtime, connector: &Connector, notices: &Receiver<BackupNotice>, max_age_ms: Option<u64>) {
    let mut refusals: Vec<Refusal> = Vec::new();
    let mut due = Instant::now();
    while let Ok(mut notice) = notices.recv() {
        // Of the notices that arrive until the next report is due, only the last one is sent.
        while let Ok(newer) = notices.recv_timeout(due.saturating_duration_since(Instant::now())) {
            notice = newer;
        }
        refusals.retain(|refusal| refusal.since.elapsed() < REFUSAL_HOLDS);
        let has_refused =
            |url: &AdminUrl, what| refusals.iter().any(|refusal| refusal.member == *url && refusal.what == what);
        notice.members.retain(|url| !has_refused(url, Refused::Login));
        let reports = notice.members.iter().map(|url| {
            let location = (!has_refused(url, Refused::Location)).then(|| notice.place.to_string());
            let age_ms = (notice.age + notice.made_at.elapsed()).as_millis().try_into().unwrap_or(0);
            report_to(connector, url, ReportBackup { zxid: notice.zxid, age_ms, max_age_ms, location })
        });
        let outcomes = runtime.block_on(join_all(reports));
        for (member, refused) in notice.members.into_iter().zip(outcomes) {
            if let Some(what) = refused {
                refusals.push(Refusal { member, what, since: Instant::now() });
            }
        }
        due = Instant::now() + REPORT_EVERY;
    }
}

/// Reports to one member, and returns what it has refused.
async fn report_to(connector: &Connector, url: &AdminUrl, report: ReportBackup) -> Option<Refused> {
    match send(connector, url, &report).await? {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Some(Refused::Login),
        StatusCode::BAD_REQUEST if report.location.is_some() => {
            send(connector, url, &ReportBackup { location: None, ..report }).await;
            Some(Refused::Location)
        }
        _ => None,
    }
}

/// Returns the status of a refusal.
async fn send(connector: &Connector, url: &AdminUrl, report: &ReportBackup) -> Option<StatusCode> {
    let parameters = report.parameters();
    let sent = timeout(REPORT_TIMEOUT, connector.act((url, None), ReportBackup::NAME, &parameters, drop)).await;
    let Ok(Err(error)) = sent else { return None };
    tracing::debug!(member = %url, %error, "cannot report the backup to a member");
    let AdminError::Refused { status, .. } = error else { return None };
    Some(status)
}
