//! Reports over HTTP: the commands of the admin server (ops-surface.md 3), and metrics for Prometheus.

mod actions;
mod audit;
mod backup_routes;
mod backups;
mod connection_slots;
mod console;
mod content;
mod downloads;
mod host_socket;
mod port;
mod probes;
mod rights;
mod routes;
mod server;
mod shed;
mod strangers;
mod unsent_responses;

use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use backups::{BackupCommandError, BackupService, StoredSnapshot, StoredTxns, TakenSnapshot};
pub use console::ConsoleLogins;
pub use content::FilePart;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
pub use server::AdminServer;
pub(super) use strangers::{hears_strangers, is_open_to_network, rights_of_stranger};
use zkd_io::security::tls::TlsMode;

use self::content::Content;
use self::port::{Caller, HttpHandler, HttpPort, not_allowed, not_found, reply};
use super::path_reader::PathReader;
use super::prometheus::scrape;
use super::view::ServerView;

/// The server cannot listen on an HTTP port.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for HTTP on {address}: {source}")]
pub struct HttpError {
    /// The configured address, `host:port`.
    pub address: String,
    /// The system's error.
    #[source]
    pub source: io::Error,
}

const METRICS_PATH: &str = "/metrics";
/// The idle timeout of the metrics port, as in Apache.
const METRICS_IDLE: Duration = Duration::from_secs(30);

/// The port from which Prometheus reads metrics.
#[derive(Debug)]
pub struct MetricsServer {
    port: HttpPort,
}

impl MetricsServer {
    /// Opens the port at `address`, `host:port`. `tls_mode` says whether it accepts HTTP, HTTPS or both.
    ///
    /// # Errors
    /// If the port cannot be opened.
    pub fn open(address: String, tls_mode: TlsMode) -> Result<Self, HttpError> {
        match HttpPort::open(&address, tls_mode, METRICS_IDLE) {
            Ok(port) => Ok(Self { port }),
            Err(source) => Err(HttpError { address, source }),
        }
    }

    /// Starts to answer requests, with the data of `view`.
    ///
    /// # Errors
    /// The system cannot start a thread.
    pub fn serve(self, view: ServerView) -> io::Result<()> {
        let address = self.port.address()?;
        self.port.serve("metrics-http", Arc::new(MetricsService { view }))?;
        tracing::info!(%address, "serving metrics for Prometheus at /metrics");
        Ok(())
    }
}

struct MetricsService {
    view: ServerView,
}

impl HttpHandler for MetricsService {
    fn unsent_bytes_max(&self) -> usize {
        self.view.unsent_bytes_max()
    }

    async fn answer(&self, request: Request<Incoming>, _: Caller) -> Response<Content> {
        if request.method() == Method::TRACE {
            return reply(StatusCode::FORBIDDEN, None, "");
        }
        if request.uri().path() != METRICS_PATH {
            return not_found();
        }
        metrics(&self.view, &PathReader::Operator, &request)
    }
}

/// Responds to a scrape, on the metrics port or on the admin port.
fn metrics(view: &ServerView, reader: &PathReader, request: &Request<Incoming>) -> Response<Content> {
    const KIND: &str = "text/plain; version=0.0.4; charset=utf-8";
    if ![Method::GET, Method::HEAD, Method::POST].contains(request.method()) {
        return not_allowed("GET, HEAD, POST");
    }
    let query = request.uri().query().unwrap_or_default();
    let wanted = form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "name[]");
    let wanted: Vec<_> = wanted.map(|(_, name)| name.into_owned()).collect();
    reply(StatusCode::OK, Some(KIND), scrape(view, reader, &wanted))
}
