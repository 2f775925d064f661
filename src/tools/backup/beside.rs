//! A single run of `zkd backup` in a directory that another one has locked, usually with `--continuous`.

use std::time::{Duration, Instant};

use anyhow::bail;

use super::compare::{HistoryMatch, compare};
use super::servers::Servers;
use crate::backup::store::{AgeRecipients, Backup, BackupWriter, Location, Timeline, WriteError};

/// How long the other process may take to catch up.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// How long these servers may take to get a txn that the other process has copied.
const LAG_MAX: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

/// Who brings the location up to date.
pub(super) enum WriterTurn {
    /// This process has the lock.
    Own(Box<BackupWriter>),
    /// The other process has copied everything that these servers had when the wait began.
    Done(Box<Backup>),
}

/// Waits until the lock is free, or until its holder has done the work.
pub(super) fn open_or_wait(
    address: &str,
    recipients: Option<&AgeRecipients>,
    servers: &Servers,
) -> anyhow::Result<WriterTurn> {
    let mut asked = None;
    let began = Instant::now();
    let mut complete_since = None;
    loop {
        let in_use = match BackupWriter::open_for(address, recipients) {
            Err(error @ WriteError::InUse(_)) => error,
            opened => return Ok(WriterTurn::Own(Box::new(opened?))),
        };
        let asked = *asked.get_or_insert_with(|| {
            // Any response shows the servers' clock, by which the other process may record its progress.
            let _responds = servers.urls().iter().any(|url| servers.sends_log(url).is_ok());
            servers.clocks().earliest()
        });
        let backups = Location::open(address)?.catalog()?.backups;
        if let Some(latest) = Timeline(&backups).latest()
            && latest.complete_until() >= asked
            && !servers.clocks().is_in_future(latest.complete_until())
        {
            if recipients.is_some_and(|recipients| latest.manifest().recipients != recipients.names()) {
                bail!("{in_use}; it does not encrypt as this command asks, so restart it with these options");
            }
            let mut reasons = Vec::new();
            for url in servers.urls() {
                match compare(servers, url, latest) {
                    Ok(HistoryMatch::Same) => return Ok(WriterTurn::Done(Box::new(latest.clone()))),
                    Ok(_) => reasons.push(format!("{} does not have its last transaction", Servers::name(url))),
                    Err(error) => reasons.push(error.to_string()),
                }
            }
            let lag = complete_since.get_or_insert_with(Instant::now).elapsed();
            if lag > LAG_MAX {
                bail!("{in_use}; it may back up another ensemble: {}", reasons.join("; "));
            }
        }
        if began.elapsed() > WAIT_MAX {
            bail!("{in_use}; it has not brought the backup up to date within {} s", WAIT_MAX.as_secs());
        }
        servers.pause(PAUSE)?;
    }
}
