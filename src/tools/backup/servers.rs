//! Downloads snapshots and txns from an ensemble's admin servers. All calls block, and Ctrl-C interrupts them.

use std::fs;
use std::future::Future;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::{Buf, Bytes};
use reqwest::header::{AUTHORIZATION, CONTENT_RANGE, HeaderMap, HeaderValue, RANGE};
use reqwest::{Certificate, Client, Response, StatusCode};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use crate::terminal::interrupt::{Interrupt, Interrupted};
use crate::tools::admin_client::root_cause;
use crate::tools::values::zxid;
use crate::wire::ids::Zxid;

/// The path of the commands, if the address has none (`admin.commandURL`).
const COMMANDS: &str = "/commands";
/// How long a server may take to connect, or to send the next bytes.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a server may take to write a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1800);
/// How many times in a row an interrupted download is resumed without making progress.
const ATTEMPTS_MAX: u32 = 30;
/// The pause before a download is continued.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest text of an error that is read, in bytes.
const ERROR_BYTES_MAX: u64 = 64 << 10;

/// The admin servers of an ensemble.
pub(super) struct Servers {
    http: Client,
    runtime: Runtime,
    interrupt: Interrupt,
    authorization: HeaderValue,
    urls: Vec<String>,
}

/// A response without an error. Its body is read while it arrives.
pub(super) struct AdminResponse<'a> {
    servers: &'a Servers,
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    response: Response,
    piece: Bytes,
}

/// Why a server has not done what it was asked.
#[derive(Debug, thiserror::Error)]
pub(super) enum AskError {
    /// It cannot be reached, or the connection was lost.
    #[error("{url}: {why}")]
    Connection { url: String, why: String },
    /// It has answered with an error.
    #[error("{url}: {why} (HTTP status {status})")]
    Refused { url: String, status: StatusCode, why: String },
}

impl AskError {
    pub(super) const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Connection { .. } => None,
            Self::Refused { status, .. } => Some(*status),
        }
    }
}

impl Servers {
    /// # Errors
    /// If an address or the file with certificates is invalid.
    pub(super) fn new(
        addresses: &[String],
        auth: &str,
        ca: Option<&Path>,
        interrupt: Interrupt,
    ) -> anyhow::Result<Self> {
        let urls: Vec<String> = addresses.iter().map(|address| url(address)).collect::<anyhow::Result<_>>()?;
        // Proxy variables are meant for reaching a bucket. The admin server is nearby, and a proxy must not see the password.
        let mut http = Client::builder().no_proxy().connect_timeout(TIMEOUT);
        if let Some(file) = ca {
            let read = || format!("read the certificates in {}", file.display());
            let pem = fs::read(file).with_context(read)?;
            let certificates = Certificate::from_pem_bundle(&pem).with_context(read)?;
            ensure!(!certificates.is_empty(), "{} has no certificate", file.display());
            http = http.tls_certs_only(certificates);
        } else if urls.iter().all(|url| url.starts_with("http://")) {
            // Loading the system's certificates fails on a host that has none.
            http = http.tls_certs_only([]);
        }
        let mut authorization = HeaderValue::from_str(auth.trim())
            .context("the value of --auth is not valid in an HTTP header: use printable characters")?;
        authorization.set_sensitive(true);
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self { http: http.build()?, runtime, interrupt, authorization, urls })
    }

    /// The URL of each server's commands.
    pub(super) fn urls(&self) -> &[String] {
        &self.urls
    }

    /// A server as a person names it: HOST:PORT.
    pub(super) fn name(url: &str) -> &str {
        let name = url.strip_prefix("http://").unwrap_or(url);
        name.strip_suffix(COMMANDS).unwrap_or(name)
    }

    /// # Errors
    /// [`Interrupted`] if a signal has been received.
    pub(super) fn check_interrupt(&self) -> Result<(), Interrupted> {
        self.interrupt.check()
    }

    /// Sends a request, and waits at most `time_limit` for the beginning of the response.
    pub(super) fn get(&self, url: &str, time_limit: Duration) -> Result<AdminResponse<'_>, AskError> {
        self.get_from(url, 0, time_limit)
    }

    fn get_from(&self, url: &str, offset: u64, time_limit: Duration) -> Result<AdminResponse<'_>, AskError> {
        let mut request = self.http.get(url).header(AUTHORIZATION, self.authorization.clone());
        if offset > 0 {
            request = request.header(RANGE, format!("bytes={offset}-"));
        }
        let lost = |error: io::Error| AskError::Connection { url: url.to_owned(), why: error.to_string() };
        let response = self.wait(time_limit, request.send()).map_err(lost)?;
        let (status, headers) = (response.status(), response.headers().clone());
        let mut answer = AdminResponse { servers: self, status, headers, response, piece: Bytes::new() };
        if status.is_success() {
            return Ok(answer);
        }
        let why = answer.error_text().unwrap_or_else(|| "the server refused the request".to_owned());
        Err(AskError::Refused { url: url.to_owned(), status, why })
    }

    /// Whether a server can send its log: zkd can, Apache cannot.
    pub(super) fn sends_log(&self, url: &str) -> Result<bool, AskError> {
        let mut text = String::new();
        let lost = |error: io::Error| AskError::Connection { url: url.to_owned(), why: error.to_string() };
        self.get(url, TIMEOUT)?.take(ERROR_BYTES_MAX).read_to_string(&mut text).map_err(lost)?;
        Ok(text.contains("/txn_log\""))
    }

    /// Makes a server write a snapshot. Returns its zxid, or `None` if the newest one is new enough.
    pub(super) fn make_snapshot(&self, url: &str) -> Result<Option<Zxid>, AskError> {
        match self.get(&format!("{url}/snapshot?streaming=false&slowly=true"), SNAPSHOT_TIMEOUT) {
            Ok(answer) => Ok(answer.zxid("last_zxid")),
            Err(AskError::Refused { status: StatusCode::TOO_MANY_REQUESTS, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Begins to download a snapshot file that the server has on its disk: that of `zxid`, or the newest one.
    pub(super) fn snapshot_file(&self, url: &str, zxid: Option<Zxid>) -> Result<Download<'_>, AskError> {
        let query = zxid.map(|zxid| format!("?zxid={zxid}")).unwrap_or_default();
        let answer = self.get(&format!("{url}/snapshot_file{query}"), TIMEOUT)?;
        self.download(url, answer, true)
    }

    /// Makes a server write a snapshot, and begins to download it. This is all that Apache servers can do.
    pub(super) fn stream_snapshot(&self, url: &str) -> Result<Download<'_>, AskError> {
        let answer = self.get(&format!("{url}/snapshot"), SNAPSHOT_TIMEOUT)?;
        self.download(url, answer, false)
    }

    fn download<'a>(
        &'a self,
        url: &str,
        mut answer: AdminResponse<'a>,
        resumes: bool,
    ) -> Result<Download<'a>, AskError> {
        let size = answer.headers.get("snapshot_size").and_then(|value| value.to_str().ok()?.parse().ok());
        let (Some(zxid), Some(size)) = (answer.zxid("last_zxid"), size) else {
            // Apache reports some errors with the status 200.
            let why = answer.error_text().unwrap_or_else(|| "the response is not a snapshot".to_owned());
            return Err(AskError::Connection { url: url.to_owned(), why });
        };
        let url = resumes.then(|| format!("{url}/snapshot_file?zxid={zxid}"));
        Ok(Download { servers: self, answer, url, zxid, size, read: 0, attempts: 0 })
    }

    /// Waits, and ends early if a signal comes.
    pub(super) fn pause(&self, duration: Duration) -> Result<(), Interrupted> {
        let mut interrupt = self.interrupt.clone();
        self.runtime.block_on(async {
            tokio::select! {
                () = interrupt.wait() => {}
                () = sleep(duration) => {}
            }
        });
        self.interrupt.check()
    }

    fn wait<T>(&self, time_limit: Duration, work: impl Future<Output = reqwest::Result<T>>) -> io::Result<T> {
        let mut interrupt = self.interrupt.clone();
        self.runtime.block_on(async {
            tokio::select! {
                () = interrupt.wait() => Err(io::Error::other(Interrupted)),
                done = timeout(time_limit, work) => match done {
                    Ok(done) => done.map_err(|error| io::Error::other(root_cause(error))),
                    Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("no response for {} s", time_limit.as_secs()))),
                },
            }
        })
    }
}

/// The URL of a server's commands.
fn url(address: &str) -> anyhow::Result<String> {
    let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let port = host.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if !matches!(scheme, "http" | "https") || !matches!(port, Some(Ok(1..))) {
        bail!("--server: expected HOST:PORT, optionally with https:// before it, found {address:?}");
    }
    let path = path.trim_end_matches('/');
    Ok(if path.is_empty() { format!("{scheme}://{host}{COMMANDS}") } else { format!("{scheme}://{host}/{path}") })
}

impl AdminResponse<'_> {
    /// A zxid in a header.
    pub(super) fn zxid(&self, name: &str) -> Option<Zxid> {
        zxid(self.headers.get(name)?.to_str().ok()?).ok()
    }

    /// The text in the JSON document with which admin servers report an error.
    fn error_text(&mut self) -> Option<String> {
        let mut text = Vec::new();
        // A truncated body is better than none.
        let _broken_off = self.take(ERROR_BYTES_MAX).read_to_end(&mut text);
        let document: Value = serde_json::from_slice(&text).ok()?;
        document["error"].as_str().map(|error| error.escape_debug().to_string())
    }
}

impl Read for AdminResponse<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.servers.wait(TIMEOUT, self.response.chunk())? {
                Some(piece) => self.piece = piece,
                None => return Ok(0),
            }
        }
        let count = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..count]);
        Ok(count)
    }
}

/// A snapshot download. If the connection is lost, it resumes where it stopped.
pub(super) struct Download<'a> {
    servers: &'a Servers,
    answer: AdminResponse<'a>,
    /// Where the same file can be asked for again. Apache servers have no such address.
    url: Option<String>,
    pub(super) zxid: Zxid,
    /// In bytes.
    pub(super) size: u64,
    read: u64,
    /// The number of attempts to resume since the last byte arrived.
    attempts: u32,
}

impl Download<'_> {
    /// Asks for the rest of the file.
    fn resume(&mut self, error: io::Error) -> io::Result<()> {
        let Some(url) = &self.url else { return Err(error) };
        let mut last = error;
        while self.attempts < ATTEMPTS_MAX {
            self.attempts += 1;
            self.servers.pause(PAUSE).map_err(io::Error::other)?;
            match self.servers.get_from(url, self.read, TIMEOUT) {
                Ok(answer) if continues(&answer, self.read, self.size) => {
                    self.answer = answer;
                    return Ok(());
                }
                Ok(_) => return Err(io::Error::other(format!("{url} has changed during the download"))),
                // The server may be starting again.
                Err(error) if matches!(error.status(), None | Some(StatusCode::SERVICE_UNAVAILABLE)) => {
                    last = io::Error::other(error);
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Err(last)
    }
}

/// Whether a response has the bytes of the same file from `offset` on.
fn continues(answer: &AdminResponse<'_>, offset: u64, size: u64) -> bool {
    let range = answer.headers.get(CONTENT_RANGE).and_then(|range| range.to_str().ok());
    offset == 0 || range == Some(&*format!("bytes {offset}-{}/{size}", size - 1))
}

impl Read for Download<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.read == self.size || out.is_empty() {
            return Ok(0);
        }
        loop {
            let error = match self.answer.read(out) {
                Ok(0) => io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed"),
                Ok(count) => {
                    self.read += count as u64;
                    self.attempts = 0;
                    return Ok(count);
                }
                Err(error) => error,
            };
            self.resume(error)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        let urls = [
            ("localhost:8080", "http://localhost:8080/commands"),
            ("https://zk1:8443", "https://zk1:8443/commands"),
            ("http://[::1]:8080/", "http://[::1]:8080/commands"),
            ("zk1:8080/admin/", "http://zk1:8080/admin"),
        ];
        for (address, expected) in urls {
            assert_eq!(url(address).ok().as_deref(), Some(expected), "{address}");
        }
        for address in ["localhost", "localhost:", ":", "zk1:0", "zk1:70000", "ftp://zk1:21", "zk1:x"] {
            assert!(url(address).is_err(), "{address}");
        }
    }
}
