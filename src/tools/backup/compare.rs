//! Checks whether a server has the history of a backup. No txn is added to a backup without that.

use hyper::StatusCode;
use jiff::Timestamp;
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_core::database::storage::txn_log::{LogReader, LogStep};
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::RECORD_BYTES_MAX;
use zkd_core::wire::txn::LogEntry;

use super::servers::{AskError, Servers};
use crate::backup::store::{Backup, Manifest, txn_fingerprint};

/// What a server has in place of the end of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HistoryMatch {
    /// The same txn, or the same snapshot file.
    Same,
    /// Another txn with that zxid.
    Differs,
    /// Nothing that can be compared.
    Unknown,
}

pub(super) fn compare(servers: &Servers, url: &AdminUrl, backup: &Backup) -> Result<HistoryMatch, AskError> {
    let manifest = backup.manifest();
    let has_txn = manifest.last_txn.is_some();
    if !has_txn && has_snapshot(servers, url, manifest)? {
        return Ok(HistoryMatch::Same);
    }
    Ok(match (txn_at(servers, url, manifest.log_end())?, &manifest.last_txn) {
        (Some((_, found)), Some(expected)) if found == *expected => HistoryMatch::Same,
        // Format 1 has only the time. That of a snapshot may not be the time of a txn.
        (Some((time, _)), None) if time == backup.last_time() => HistoryMatch::Same,
        (Some(_), _) if has_txn || !manifest.log().is_empty() => HistoryMatch::Differs,
        (None, _) if has_txn && has_snapshot(servers, url, manifest)? => HistoryMatch::Same,
        _ => HistoryMatch::Unknown,
    })
}

/// The time and the fingerprint of a txn, if the server has it in its log.
pub(super) fn txn_at(servers: &Servers, url: &AdminUrl, zxid: Zxid) -> Result<Option<(Timestamp, String)>, AskError> {
    if zxid <= Zxid::ZERO {
        return Ok(None);
    }
    let answer = match servers.txn_log(url, Zxid(zxid.0 - 1), 0) {
        Err(error) if matches!(error.status(), Some(StatusCode::GONE | StatusCode::CONFLICT)) => return Ok(None),
        answer => answer?,
    };
    if answer.zxid("first_zxid") != Some(zxid) {
        return Ok(None);
    }
    let broken = |why: String| AskError::Connection { url: url.clone(), why };
    let mut reader = LogReader::open(answer, "its log", RECORD_BYTES_MAX).map_err(|error| broken(error.to_string()))?;
    if reader.advance().map_err(|error| broken(error.to_string()))? != LogStep::Record {
        return Err(broken(format!("the response ends before transaction {zxid}")));
    }
    let entry = LogEntry::decode(reader.body()).map_err(|error| broken(error.to_string()))?;
    let time = Timestamp::from_millisecond(entry.header.time_ms).unwrap_or_default();
    Ok(Some((time, txn_fingerprint(&entry.header, entry.digest))))
}

/// Whether the backup ends with its snapshot, and this is the server that still has that file. The address is compared too,
/// because all new servers begin with equal files.
fn has_snapshot(servers: &Servers, url: &AdminUrl, manifest: &Manifest) -> Result<bool, AskError> {
    let is_candidate = manifest.log().is_empty() && manifest.server == Servers::name(url);
    if !is_candidate {
        return Ok(false);
    }
    let Some(source) = &manifest.snapshot_source else { return Ok(false) };
    match servers.snapshot_from(url, manifest.log_end(), source.tail_offset()) {
        Ok(rest) => {
            source.ends_with(rest).map_err(|error| AskError::Connection { url: url.clone(), why: error.to_string() })
        }
        Err(error) if matches!(error.status(), Some(StatusCode::NOT_FOUND | StatusCode::RANGE_NOT_SATISFIABLE)) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}
