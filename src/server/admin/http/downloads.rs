//! `txn_log` and `snapshot_file`: downloads of what is already on this server's disk, for backups.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{ACCEPT_RANGES, CONTENT_RANGE, CONTENT_TYPE, HeaderName, HeaderValue, RANGE};
use hyper::{Request, Response, StatusCode};
use tokio::time::{Instant, timeout_at};
use zkd_core::database::storage::txn_log::put_header;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{BackgroundPace, BackgroundSpeed};

use super::backups::{BackupCommandError, BackupService, StoredSnapshot, StoredTxns};
use super::content::{Content, FilePart};
use super::port::{parameter, reply};
use crate::admin::workers::ADMIN_WORK;

/// The longest that a request may wait for the next txn.
const WAIT_MAX_SECONDS: u64 = 60;
/// A backup that is at least this many bytes behind is sent the log faster than the log grows.
const BEHIND_BYTES: u64 = 8 << 20;

/// Answers `txn_log?after=ZXID&wait=SECONDS`.
pub(super) async fn txn_log<B>(
    backups: &Arc<dyn BackupService>,
    request: &Request<B>,
    pace: impl FnOnce(BackgroundSpeed) -> BackgroundPace,
) -> Result<Response<Content>, BackupCommandError> {
    let after = zxid(request, "after")?
        .ok_or_else(|| invalid("after is missing: txn_log?after=0x… returns the transactions after this zxid"))?;
    let wait = parameter(request, "wait").map_or(Ok(0), |text| text.parse::<u64>());
    let wait = wait.map_err(|_| invalid("wait must be a number of seconds"))?.min(WAIT_MAX_SECONDS);
    let deadline = Instant::now() + Duration::from_secs(wait);
    let mut may_wait = wait > 0;
    loop {
        let history = backups.history_changed();
        let changed = history.notified();
        tokio::pin!(changed);
        // From here on, no change is missed.
        changed.as_mut().enable();
        let found = run(backups, move |backups| backups.txns_after(after)).await?;
        match found {
            Some(txns) => return Ok(txns_response(txns, pace)),
            None if may_wait => may_wait = timeout_at(deadline, changed).await.is_ok(),
            None => {
                let mut response = reply(StatusCode::NO_CONTENT, None, "");
                set_header(&mut response, "last_zxid", &after.to_string());
                return Ok(response);
            }
        }
    }
}

fn txns_response(txns: StoredTxns, pace: impl FnOnce(BackgroundSpeed) -> BackgroundPace) -> Response<Content> {
    let mut head = BytesMut::new();
    put_header(&mut head);
    let bytes: u64 = txns.records.iter().map(|part| part.end - part.start).sum();
    let pace = pace(if bytes < BEHIND_BYTES { BackgroundSpeed::SlowReads } else { BackgroundSpeed::CatchingUp });
    let mut response = Response::new(Content::files(Some(head.freeze()), txns.records, pace));
    response.headers_mut().insert(CONTENT_TYPE, OCTETS);
    set_header(&mut response, "first_zxid", &txns.first.to_string());
    set_header(&mut response, "last_zxid", &txns.last.to_string());
    response
}

/// Answers `snapshot_file?zxid=ZXID`.
pub(super) async fn snapshot_file<B>(
    backups: &Arc<dyn BackupService>,
    request: &Request<B>,
    pace: impl FnOnce(BackgroundSpeed) -> BackgroundPace,
) -> Result<Response<Content>, BackupCommandError> {
    let zxid = zxid(request, "zxid")?;
    let StoredSnapshot { name, file, bytes, zxid } = run(backups, move |backups| backups.stored_snapshot(zxid)).await?;
    let start = request.headers().get(RANGE).and_then(range_start);
    let mut response = match start {
        Some(start) if start >= bytes => reply(StatusCode::RANGE_NOT_SATISFIABLE, None, ""),
        start => {
            let part = FilePart { file: Arc::new(file), start: start.unwrap_or(0), end: bytes };
            let mut response =
                Response::new(Content::files(None::<Bytes>, vec![part], pace(BackgroundSpeed::SlowReads)));
            response.headers_mut().insert(CONTENT_TYPE, OCTETS);
            response
        }
    };
    if let Some(start) = start {
        let range = if start < bytes {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            format!("bytes {start}-{}/{bytes}", bytes - 1)
        } else {
            format!("bytes */{bytes}")
        };
        set_header(&mut response, CONTENT_RANGE.as_str(), &range);
    }
    response.headers_mut().insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    set_header(&mut response, "last_zxid", &zxid.to_string());
    set_header(&mut response, "snapshot_size", &bytes.to_string());
    set_header(&mut response, "snapshot_name", &name);
    Ok(response)
}

const OCTETS: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// The first byte of a range `bytes=N-`. Other ranges are ignored, as HTTP allows: the response has the whole file then.
fn range_start(header: &HeaderValue) -> Option<u64> {
    let start = header.to_str().ok()?.trim().strip_prefix("bytes=")?.strip_suffix('-')?;
    if start.bytes().all(|digit| digit.is_ascii_digit()) { start.parse().ok() } else { None }
}

/// Reads a parameter like `after=0x100000003`.
fn zxid<B>(request: &Request<B>, name: &str) -> Result<Option<Zxid>, BackupCommandError> {
    let Some(text) = parameter(request, name) else { return Ok(None) };
    let zxid = text.parse().map_err(|error| invalid(&format!("{name} is {text:?}: {error}")))?;
    Ok(Some(zxid))
}

fn invalid(why: &str) -> BackupCommandError {
    BackupCommandError::InvalidRequest(why.to_owned())
}

pub(super) fn set_header(response: &mut Response<Content>, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(HeaderName::from_static(name), value);
    }
}

/// Runs work on files in a thread that may block.
async fn run<T: Send + 'static>(
    backups: &Arc<dyn BackupService>,
    act: impl FnOnce(&dyn BackupService) -> Result<T, BackupCommandError> + Send + 'static,
) -> Result<T, BackupCommandError> {
    let backups = Arc::clone(backups);
    let done = ADMIN_WORK.run(move || act(&*backups)).await;
    done.unwrap_or_else(|error| Err(BackupCommandError::Failed(error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ranges_up_to_the_end_are_accepted() {
        let start = |text| range_start(&HeaderValue::from_static(text));
        assert_eq!([start("bytes=0-"), start("bytes=17-")], [Some(0), Some(17)]);
        for other in ["bytes=1-5", "bytes=-5", "bytes=1-,7-", "bytes=+1-", "items=1-", "bytes=-", ""] {
            assert_eq!(start(other), None, "{other}");
        }
    }

    #[test]
    fn a_zxid_is_hexadecimal() {
        let read = |query: &str| {
            let request = Request::builder().uri(format!("/commands/txn_log?{query}")).body(()).expect("a request");
            zxid(&request, "after").map_err(|error| error.status())
        };
        assert_eq!(read("after=0x100000003"), Ok(Some(Zxid::new(1, 3))));
        assert_eq!(read("wait=3"), Ok(None));
        for text in ["after=", "after=5", "after=0x", "after=0x-1", "after=0xg", "after=0xffffffffffffffff"] {
            assert_eq!(read(text), Err(StatusCode::BAD_REQUEST), "{text}");
        }
    }
}
