//! Tells the members how far they are backed up. A thread of its own does that, so that a slow member never delays the copy.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hyper::StatusCode;
use jiff::Timestamp;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::client::admin::{AdminError, AdminUrl, Connector};
use crate::client::api::{Action, ReportBackup};
use crate::terminal::signals::runtime;
use crate::tools::backup::store::Backup;
use crate::wire::ids::Zxid;

/// The pause between two reports. The last report of a run does not wait for it.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// How long a member may take to accept a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member that has refused the login is left out. Each refusal is a warning in its log.
const REFUSAL_HOLDS: Duration = Duration::from_secs(3600);

struct BackupNotice {
    members: Vec<AdminUrl>,
    zxid: Zxid,
    complete_until: Timestamp,
}

/// Sends the reports. Dropping it waits for the last one.
pub(super) struct BackupNotifier(Option<(Sender<BackupNotice>, JoinHandle<()>)>);

impl BackupNotifier {
    pub(super) fn start(connector: Connector) -> io::Result<Self> {
        let ((sender, notices), runtime) = (channel(), runtime()?);
        let work = move || report_all(&runtime, &connector, &notices);
        let thread = thread::Builder::new().name("notifier".to_owned()).spawn(work)?;
        Ok(Self(Some((sender, thread))))
    }

    /// Reports the end of a backup, soon.
    pub(super) fn report(&self, members: &[AdminUrl], backup: &Backup) {
        let Some((sender, _)) = &self.0 else { return };
        let (zxid, complete_until) = (backup.last_zxid(), backup.complete_until());
        let _ended = sender.send(BackupNotice { members: members.to_vec(), zxid, complete_until });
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

fn report_all(runtime: &Runtime, connector: &Connector, notices: &Receiver<BackupNotice>) {
    let mut refusals: Vec<(AdminUrl, Instant)> = Vec::new();
    let mut due = Instant::now();
    while let Ok(mut notice) = notices.recv() {
        while let Ok(newer) = notices.recv_timeout(due.saturating_duration_since(Instant::now())) {
            notice = newer;
        }
        refusals.retain(|(_, since)| since.elapsed() < REFUSAL_HOLDS);
        notice.members.retain(|url| refusals.iter().all(|(refusing, _)| refusing != url));
        let refused = runtime.block_on(join_all(notice.members.iter().map(|url| is_refused(connector, url, &notice))));
        let refusing = notice.members.into_iter().zip(refused).filter(|(_, refused)| *refused);
        refusals.extend(refusing.map(|(url, _)| (url, Instant::now())));
        due = Instant::now() + REPORT_EVERY;
    }
}

/// Reports to one member, and returns whether it has refused the login.
async fn is_refused(connector: &Connector, url: &AdminUrl, notice: &BackupNotice) -> bool {
    let age_ms = Timestamp::now().duration_since(notice.complete_until).as_millis().try_into().unwrap_or(0);
    let parameters = ReportBackup { zxid: notice.zxid, age_ms }.parameters();
    let sent = timeout(REPORT_TIMEOUT, connector.act((url, None), ReportBackup::NAME, &parameters, drop)).await;
    let Ok(Err(error)) = sent else { return false };
    tracing::debug!(member = %url, %error, "cannot report the backup to a member");
    matches!(error, AdminError::Refused { status: StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, .. })
}
