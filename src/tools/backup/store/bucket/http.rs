//! The HTTP client for buckets. The library limits the duration of a whole request, which ends every long transfer. This client
//! ends a request only if it makes no progress.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::{Body, Frame, SizeHint};
use jiff::SignedDuration;
use object_store::client::{
    DnsFuture, DnsResolver, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig};
use tokio::time::{Sleep, sleep, timeout};
use zkd_io::sockets::resolve::locate;
use zkd_io::terminal::interrupt::is_stopping;

use super::invalid;

/// The environment variable for the timeout.
const TIMEOUT_VARIABLE: &str = "ZKD_BACKUP_STORAGE_TIMEOUT";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
/// The progress of an upload cannot be seen. So it gets the timeout once more for every this many bytes.
const UPLOAD_BYTES_PER_TIMEOUT: f64 = (2 << 20) as f64;
/// A failed request is repeated for this multiple of the timeout.
const RETRY_TIMEOUTS: u32 = 3;
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How many connections may fail before the first response. The address is then more likely wrong than the service down.
const FIRST_CONNECTS_MAX: u32 = 10;

/// Makes the clients for a bucket and for the services that provide its credentials.
#[derive(Debug)]
pub(super) struct StorageConnector {
    timeout: Duration,
    certificates: Vec<Certificate>,
}

impl StorageConnector {
    pub(super) fn from_environment() -> io::Result<Self> {
        let timeout = match std::env::var(TIMEOUT_VARIABLE).ok().filter(|text| !text.is_empty()) {
            None => TIMEOUT_DEFAULT,
            Some(text) => match text.trim().parse::<SignedDuration>() {
                Ok(timeout) if timeout.is_positive() => timeout.unsigned_abs().min(TIMEOUT_MAX),
                _ => {
                    let why = format!("{TIMEOUT_VARIABLE}: invalid duration {text:?}: expected for example 30s or 5m");
                    return Err(invalid(why));
                }
            },
        };
        Ok(Self { timeout, certificates: Vec::new() })
    }

    /// Trusts these CA certificates in addition to the system's.
    pub(super) fn trusting(self, certificates: Vec<Certificate>) -> Self {
        Self { certificates, ..self }
    }

    pub(super) fn retry_config(&self) -> RetryConfig {
        RetryConfig {
            retry_timeout: self.timeout * RETRY_TIMEOUTS,
            // Only the time counts. The library's ten attempts are used up within seconds.
            max_retries: u32::MAX as usize,
            backoff: BackoffConfig { max_backoff: PAUSE_MAX, ..BackoffConfig::default() },
        }
    }
}

impl HttpConnector for StorageConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = options.clone().with_timeout_disabled().with_dns_resolver(Arc::new(StorageResolver));
        let options = self.certificates.iter().cloned().fold(options, ClientOptions::with_root_certificate);
        let client = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(StorageClient {
            client,
            timeout: self.timeout,
            has_responded: AtomicBool::new(false),
            failed_connects: AtomicU32::new(0),
        }))
    }
}

/// Makes the library for buckets use zkd's cache of names.
#[derive(Debug)]
struct StorageResolver;

impl DnsResolver for StorageResolver {
    /// Shuffles the addresses to spread the load, as the library does by default.
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move {
            let mut found: Vec<_> = locate(&host, 0).await?.iter().map(|address| address.ip()).collect();
            fastrand::shuffle(&mut found);
            Ok(found)
        })
    }
}

#[derive(Debug)]
struct StorageClient {
    client: HttpClient,
    timeout: Duration,
    has_responded: AtomicBool,
    failed_connects: AtomicU32,
}

impl StorageClient {
    /// Keeps the library from trying again if the service has never been reached, or if the command is to stop.
    fn limit_attempts(&self, error: HttpError) -> HttpError {
        let is_unreachable = !self.has_responded.load(Ordering::Relaxed)
            && self.failed_connects.fetch_add(1, Ordering::Relaxed) >= FIRST_CONNECTS_MAX;
        if is_unreachable || is_stopping() { HttpError::new(HttpErrorKind::Unknown, error) } else { error }
    }
}

impl HttpService for StorageClient {
    fn call<'a, 'future>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'future>>
    where
        'a: 'future,
    {
        let limit = self.timeout.mul_f64(1.0 + request.body().content_length() as f64 / UPLOAD_BYTES_PER_TIMEOUT);
        Box::pin(async move {
            let response = timeout(limit, self.client.execute(request)).await.map_err(|_| timed_out(limit))?;
            let response = response.map_err(|error| self.limit_attempts(error))?;
            self.has_responded.store(true, Ordering::Relaxed);
            // The library would repeat the request after any status from 500.
            let is_hopeless = response.status() == StatusCode::NOT_IMPLEMENTED;
            let is_abandoned = response.status().is_server_error() && is_stopping();
            if is_hopeless || is_abandoned {
                return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(response.status().to_string())));
            }
            Ok(response.map(|body| HttpResponseBody::new(TimedBody { body, timeout: self.timeout, waiting: None })))
        })
    }
}

/// The body of a response. It fails if a reader waits too long for the next bytes.
struct TimedBody {
    body: HttpResponseBody,
    timeout: Duration,
    waiting: Option<Pin<Box<Sleep>>>,
}

impl Body for TimedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let Self { body, timeout, waiting } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(context) {
            *waiting = None;
            return Poll::Ready(frame);
        }
        ready!(waiting.get_or_insert_with(|| Box::pin(sleep(*timeout))).as_mut().poll(context));
        Poll::Ready(Some(Err(timed_out(*timeout))))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn timed_out(after: Duration) -> HttpError {
    let message = format!("no response for {:.1} s; on a slow link, raise {TIMEOUT_VARIABLE}", after.as_secs_f64());
    HttpError::new(HttpErrorKind::Timeout, io::Error::other(message))
}
