//! The routes that download and restore the database.

use std::sync::Arc;
use std::sync::atomic::Ordering::Release;
use std::thread;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use tokio::sync::oneshot;
use tokio::time::timeout;
use zkd_core::metrics::Counter;
use zkd_core::time::Millis;
use zkd_io::disk::{BackgroundPace, BackgroundSpeed};

use super::super::api_error::{ApiError, ApiResult};
use super::super::json::{Fields, field};
use super::backups::{BackupCommandError, RatePermit, RequestBodyReader, TakenSnapshot};
use super::content::{Content, FilePart};
use super::downloads::{self, set_header};
use super::port::parameter;
use super::routes::{AdminRoute, HttpCall, HttpResult};
use super::server::{Admin, document, error};

/// If a restore fails early, the server still reads the rest of the request body for this time: a client that is sending does not
/// read the response.
const DRAIN_MAX: Duration = Duration::from_secs(10);

fn check_enabled(route: &AdminRoute, is_enabled: bool, setting: &str) -> ApiResult<()> {
    let why = || format!("{} is disabled; set admin.{setting}.enabled=true to enable it", route.primary());
    if is_enabled { Ok(()) } else { Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why())) }
}

fn check_last_zxid(admin: &Admin, route: &AdminRoute) -> ApiResult<()> {
    let why = || format!("{} needs serializeLastProcessedZxid.enabled=true", route.primary());
    if admin.snapshot_last_zxid { Ok(()) } else { Err(ApiError::failed(why())) }
}

fn too_soon(admin: &Admin, route: &AdminRoute, counter: Counter, wait: Millis) -> HttpResult {
    admin.view.metrics.count(counter, 1);
    let (name, seconds, ms) = (route.primary(), wait.0.div_ceil(1000), admin.config.interval_ms);
    let why = format!(
        "another {name} is running or has completed recently; try again in {seconds} s (admin.rateLimiterIntervalInMS={ms})"
    );
    let mut response = error(StatusCode::TOO_MANY_REQUESTS, name, &why);
    response.headers_mut().insert(RETRY_AFTER, seconds.into());
    Ok(response)
}

pub(super) async fn snapshot(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    check_enabled(route, admin.config.snapshot, "snapshot").and_then(|()| check_last_zxid(admin, route))?;
    let permit = match admin.snapshots.permit(admin.view.clock.now()) {
        Ok(permit) => permit,
        Err(wait) => return too_soon(admin, route, Counter::snapshot_rate_limited_count, wait),
    };
    let is_streamed = parameter(&request, "streaming").is_none_or(|text| text.eq_ignore_ascii_case("true"));
    let backups = Arc::clone(&admin.backups);
    let is_slow = parameter(&request, "slowly").is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let speed = if is_slow { BackgroundSpeed::SlowWrites } else { BackgroundSpeed::Normal };
    let TakenSnapshot { file, bytes, zxid } = match run(permit, move || backups.take(speed)).await {
        Ok(taken) => taken,
        Err(failure) => return failed(admin, route, Counter::snapshot_error_count, &failure),
    };
    tracing::info!(to = %visitor.from, %zxid, bytes, is_streamed, "took a snapshot for the admin server");
    let mut response = if is_streamed {
        let part = FilePart { file: Arc::new(file), start: 0, end: bytes };
        let mut response = Response::new(Content::files(None, vec![part], pace(admin, speed)));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        response
    } else {
        document(StatusCode::OK, route, Fields::new())
    };
    set_header(&mut response, "last_zxid", &zxid.to_string());
    set_header(&mut response, "snapshot_size", &bytes.to_string());
    Ok(response)
}

pub(super) async fn restore(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    check_enabled(route, admin.config.restore, "restore").and_then(|()| check_last_zxid(admin, route))?;
    let permit = match admin.restores.permit(admin.view.clock.now()) {
        Ok(permit) => permit,
        Err(wait) => return too_soon(admin, route, Counter::restore_rate_limited_count, wait),
    };
    tracing::info!(from = %visitor.from, "received a snapshot restore request, which will replace the database");
    let (reader, chunks, is_whole) = RequestBodyReader::new();
    let backups = Arc::clone(&admin.backups);
    let restored = tokio::spawn(run(permit, move || backups.restore(Box::new(reader))));
    let mut body = request.into_body();
    let ended = loop {
        match timeout(Duration::from_millis(admin.config.idle_ms), body.frame()).await {
            Ok(None) => break true,
            Ok(Some(Ok(frame))) => {
                // Trailers are ignored. The send fails if the restore has already failed.
                if let Ok(chunk) = frame.into_data()
                    && chunks.send(chunk).await.is_err()
                {
                    let rest = async { while let Some(Ok(_)) = body.frame().await {} };
                    let _endless = timeout(DRAIN_MAX, rest).await;
                    break false;
                }
            }
            Ok(Some(Err(_))) | Err(_) => break false,
        }
    };
    is_whole.store(ended, Release);
    drop(chunks);
    match restored.await.unwrap_or_else(|error| Err(BackupCommandError::Failed(error.to_string()))) {
        Ok(zxid) => Ok(document(StatusCode::OK, route, vec![field("last_zxid", zxid.0)])),
        Err(failure) => failed(admin, route, Counter::restore_error_count, &failure),
    }
}

pub(super) async fn txn_log(call: HttpCall<'_>) -> HttpResult {
    check_enabled(call.route, call.admin.config.snapshot, "snapshot")?;
    let found = downloads::txn_log(&call.admin.backups, &call.request, |speed| pace(call.admin, speed)).await;
    found.map_err(|failure| nothing_to_download(&call, &failure))
}

pub(super) async fn snapshot_file(call: HttpCall<'_>) -> HttpResult {
    check_enabled(call.route, call.admin.config.snapshot, "snapshot")?;
    let found = downloads::snapshot_file(&call.admin.backups, &call.request, |speed| pace(call.admin, speed)).await;
    found.map_err(|failure| nothing_to_download(&call, &failure))
}

fn nothing_to_download(call: &HttpCall<'_>, failure: &BackupCommandError) -> ApiError {
    tracing::info!(to = %call.visitor.from, command = call.route.primary(), %failure, "nothing to download");
    ApiError::new(failure.status(), failure.to_string())
}

fn pace(admin: &Admin, speed: BackgroundSpeed) -> BackgroundPace {
    BackgroundPace::new(&admin.view.pulse, speed, Instant::now())
}

fn failed(admin: &Admin, route: &AdminRoute, counter: Counter, failure: &BackupCommandError) -> HttpResult {
    admin.view.metrics.count(counter, 1);
    tracing::warn!(command = route.primary(), %failure, "a command of the admin server failed");
    Ok(error(failure.status(), route.primary(), &failure.to_string()))
}

/// Runs a snapshot or restore in a dedicated thread. The threads for downloads have a low priority: if other programs kept one of
/// them from running while it holds the lock of the database, all clients would wait.
async fn run<T: Send + 'static>(
    permit: RatePermit,
    act: impl FnOnce() -> Result<T, BackupCommandError> + Send + 'static,
) -> Result<T, BackupCommandError> {
    let (sender, done) = oneshot::channel();
    let work = move || drop(sender.send(permit.run(act)));
    match thread::Builder::new().name("backup".to_owned()).spawn(work) {
        Ok(_detached) => done.await.unwrap_or_else(|error| Err(BackupCommandError::Failed(error.to_string()))),
        Err(error) => Err(BackupCommandError::Failed(format!("cannot start a thread: {error}"))),
    }
}
