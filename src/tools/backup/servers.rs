//! Downloads snapshots and txns from an ensemble's admin servers. All calls block, and Ctrl-C interrupts them.

use std::cell::Cell;
use std::future::Future;
use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::join_all;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{CONTENT_RANGE, DATE, HeaderMap, HeaderValue, RANGE};
use hyper::{Method, StatusCode};
use jiff::fmt::rfc2822::DateTimeParser;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_client::admin_api::overview::{KnownMember, MemberInfo, NoResponse};
use zkd_core::wire::ids::Zxid;
use zkd_io::terminal::interrupt::{Interrupt, Interrupted};
use zkd_io::terminal::safe_text::Safe;

use super::discovery::admin_servers;
use super::member_watch::MemberWatch;
use super::origin::{is_suspect, origin_of};
use crate::backup::store::{BackupOrigin, Clocks};
use crate::common::remote::Remote;

/// How long a server may take to connect, or to send the next bytes, by default.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a server may take to begin a response with txns, in addition to the time that it was asked to wait.
const LOG_TIMEOUT: Duration = Duration::from_secs(60);
/// Some responses take minutes. Meanwhile the server is asked this often whether it is alive, if other members can take over.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// A server that does not answer that within this time hangs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the other members may take to tell whether they have newer txns.
const AHEAD_TIMEOUT: Duration = Duration::from_secs(1);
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
    remote: Remote,
    interrupt: Interrupt,
    urls: Vec<AdminUrl>,
    /// All admin servers that [`Self::discover`] has found, also those of members that have left since. It includes the named
    /// ports that were down, because an Apache ensemble is recognised by its addresses alone.
    ever_found: Vec<AdminUrl>,
    /// The members that refused the login when they were asked for newer txns.
    refusing: Vec<AdminUrl>,
    /// What the members told when they were last found.
    infos: Vec<(AdminUrl, MemberInfo)>,
    /// Other names of some of `urls`.
    aliases: Vec<AdminUrl>,
    /// By the last response.
    clocks: Cell<Clocks>,
}

/// A response without an error. Its body is read while it arrives.
pub(super) struct AdminResponse<'a> {
    servers: &'a Servers,
    url: AdminUrl,
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    body: Incoming,
    piece: Bytes,
}

/// Why a server has not done what it was asked.
#[derive(Debug, thiserror::Error)]
pub(super) enum AskError {
    /// It cannot be reached, or the connection was lost.
    #[error("{url}: {why}")]
    Connection { url: AdminUrl, why: String },
    /// It accepts requests, and answers none.
    #[error("{0}: the server has stopped responding")]
    Hung(AdminUrl),
    /// It has answered with an error.
    #[error("{url}: {why} (HTTP status {status})")]
    Refused { url: AdminUrl, status: StatusCode, why: String },
}

impl AskError {
    pub(super) const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Connection { .. } | Self::Hung(_) => None,
            Self::Refused { status, .. } => Some(*status),
        }
    }
}

impl Servers {
    pub(super) fn new(remote: Remote, interrupt: Interrupt) -> Self {
        Self {
            remote,
            interrupt,
            urls: Vec::new(),
            ever_found: Vec::new(),
            refusing: Vec::new(),
            infos: Vec::new(),
            aliases: Vec::new(),
            clocks: Cell::default(),
        }
    }

    /// Asks the named servers for the current members.
    ///
    /// # Errors
    /// If no admin server is known, or a signal has been received. The earlier ones remain.
    pub(super) fn discover(&mut self) -> anyhow::Result<()> {
        let mut targets = self.remote.targets.clone();
        let found = self.wait(admin_servers(&self.remote, &mut targets, &self.urls))??;
        self.remote.targets = targets;
        self.urls = found.urls;
        // If nobody has responded, what they have told before is still the best that is known.
        if !found.infos.is_empty() {
            self.infos = found.infos;
            self.aliases = found.aliases;
        }
        for url in self.urls.iter().chain(&found.unidentified) {
            self.ever_found.retain(|known| known != url);
            self.ever_found.push(url.clone());
        }
        self.refusing.clear();
        Ok(())
    }

    /// Begins to watch for changes of the members.
    pub(super) fn watch_members(&self) -> io::Result<MemberWatch> {
        MemberWatch::start(self.remote.connector.clone(), self.remote.targets.clone())
    }

    /// The next [`discover`](Self::discover) also asks these members.
    pub(super) fn remember(&mut self, members: Vec<KnownMember>) {
        self.remote.targets.configured = members;
    }

    pub(super) fn urls(&self) -> &[AdminUrl] {
        &self.urls
    }

    pub(super) fn origin(&self) -> BackupOrigin {
        origin_of(&[&self.urls[..], &self.aliases].concat(), &self.ever_found, &self.infos)
    }

    /// Whether this member doubts its own tree.
    pub(super) fn is_suspect(&self, url: &AdminUrl) -> bool {
        self.infos.iter().any(|(at, info)| at == url && is_suspect(info))
    }

    pub(super) fn clocks(&self) -> Clocks {
        self.clocks.get()
    }

    fn compare_clocks(&self, url: &AdminUrl, headers: &HeaderMap) {
        let date = headers.get(DATE).and_then(|date| DateTimeParser::new().parse_timestamp(date).ok());
        let Some(clocks) = date.map(Clocks::compare) else { return };
        if self.clocks.replace(clocks).difference().is_none()
            && let Some(ahead) = clocks.difference()
        {
            tracing::warn!(
                server = Self::name(url),
                ahead_seconds = ahead.as_secs(),
                "the clocks of this host and of the server differ; backups and their retention go by the earlier time"
            );
        }
    }

    /// A server as a person names it: HOST:PORT.
    pub(super) fn name(url: &AdminUrl) -> String {
        url.to_string().trim_start_matches("http://").to_owned()
    }

    /// `--timeout`, or else this default.
    fn timeout_or(&self, default: Duration) -> Duration {
        self.remote.connector.timeout.unwrap_or(default)
    }

    /// # Errors
    /// [`Interrupted`] if a signal has been received.
    pub(super) fn check_interrupt(&self) -> Result<(), Interrupted> {
        self.interrupt.check()
    }

    /// Sends a request, and waits at most `time_limit` for the beginning of the response.
    fn get(&self, url: &AdminUrl, command: &str, time_limit: Duration) -> Result<AdminResponse<'_>, AskError> {
        self.get_from(url, command, 0, time_limit)
    }

    fn get_from(
        &self,
        url: &AdminUrl,
        command: &str,
        offset: u64,
        time_limit: Duration,
    ) -> Result<AdminResponse<'_>, AskError> {
        let mut headers = HeaderMap::new();
        if offset > 0
            && let Ok(range) = HeaderValue::try_from(format!("bytes={offset}-"))
        {
            headers.insert(RANGE, range);
        }
        let lost = |why: String| AskError::Connection { url: url.clone(), why };
        let sent = self.remote.connector.send(Method::GET, url, command, headers, time_limit);
        let response = self.wait_for(url, sent)?;
        let (head, body) = response.map_err(|error| lost(NoResponse::from(error).to_string()))?.into_parts();
        let status = head.status;
        self.compare_clocks(url, &head.headers);
        let mut answer =
            AdminResponse { servers: self, url: url.clone(), status, headers: head.headers, body, piece: Bytes::new() };
        if status.is_success() {
            return Ok(answer);
        }
        let why = answer.error_text().unwrap_or_else(|| "the server refused the request".to_owned());
        Err(AskError::Refused { url: url.clone(), status, why })
    }

    /// Asks for the txns after a zxid. If there are none, the server waits for some seconds.
    pub(super) fn txn_log(
        &self,
        url: &AdminUrl,
        after: Zxid,
        wait_seconds: u64,
    ) -> Result<AdminResponse<'_>, AskError> {
        let limit = self.timeout_or(LOG_TIMEOUT) + Duration::from_secs(wait_seconds);
        self.get(url, &format!("txn_log?after={after}&wait={wait_seconds}"), limit)
    }

    /// Another member than `url` that promptly offers txns after a zxid.
    pub(super) fn member_ahead(&mut self, url: &AdminUrl, after: Zxid) -> Option<AdminUrl> {
        let others: Vec<_> =
            self.urls.iter().filter(|other| *other != url && !self.refusing.contains(other)).cloned().collect();
        let connector = &self.remote.connector;
        let command = format!("txn_log?after={after}&wait=0");
        let ask = async |other| {
            let sent = connector.send(Method::GET, other, &command, HeaderMap::new(), AHEAD_TIMEOUT);
            let response = timeout(AHEAD_TIMEOUT, sent).await.ok()?.ok()?;
            Some((response.status(), response.headers().contains_key("first_zxid")))
        };
        let answers = self.wait(join_all(others.iter().map(ask))).ok()?;
        let mut ahead = None;
        for (other, answer) in others.iter().zip(answers) {
            match answer {
                Some((StatusCode::OK, true)) => ahead = Some(other.clone()),
                // Each refusal is a line in that server's audit log.
                Some((StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _)) => self.refusing.push(other.clone()),
                _ => {}
            }
        }
        ahead
    }

    /// Asks for the end of a snapshot file.
    pub(super) fn snapshot_from(&self, url: &AdminUrl, zxid: Zxid, offset: u64) -> Result<AdminResponse<'_>, AskError> {
        self.get_from(url, &format!("snapshot_file?zxid={zxid}"), offset, self.timeout_or(TIMEOUT))
    }

    /// Whether a server can send its log: zkd can, Apache cannot.
    pub(super) fn sends_log(&self, url: &AdminUrl) -> Result<bool, AskError> {
        let mut text = String::new();
        let lost = |error: io::Error| AskError::Connection { url: url.clone(), why: error.to_string() };
        self.get(url, "", self.timeout_or(TIMEOUT))?.take(ERROR_BYTES_MAX).read_to_string(&mut text).map_err(lost)?;
        Ok(text.contains("/txn_log\""))
    }

    /// Makes a server write a snapshot. Returns its zxid, or `None` if the newest one is new enough.
    pub(super) fn make_snapshot(&self, url: &AdminUrl) -> Result<Option<Zxid>, AskError> {
        match self.get(url, "snapshot?streaming=false&slowly=true", SNAPSHOT_TIMEOUT) {
            Ok(answer) => Ok(answer.zxid("last_zxid")),
            Err(AskError::Refused { status: StatusCode::TOO_MANY_REQUESTS, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Begins to download a snapshot file that the server has on its disk: that of `zxid`, or the newest one.
    pub(super) fn snapshot_file(&self, url: &AdminUrl, zxid: Option<Zxid>) -> Result<Download<'_>, AskError> {
        let query = zxid.map(|zxid| format!("?zxid={zxid}")).unwrap_or_default();
        let answer = self.get(url, &format!("snapshot_file{query}"), self.timeout_or(TIMEOUT))?;
        self.download(url, answer, true)
    }

    /// Makes a server write a snapshot, and begins to download it. This is all that Apache servers can do.
    pub(super) fn stream_snapshot(&self, url: &AdminUrl) -> Result<Download<'_>, AskError> {
        let answer = self.get(url, "snapshot", SNAPSHOT_TIMEOUT)?;
        self.download(url, answer, false)
    }

    fn download<'a>(
        &'a self,
        url: &AdminUrl,
        mut answer: AdminResponse<'a>,
        resumes: bool,
    ) -> Result<Download<'a>, AskError> {
        let size: Option<u64> = answer.headers.get("snapshot_size").and_then(|value| value.to_str().ok()?.parse().ok());
        let Some((zxid, size)) = answer.zxid("last_zxid").zip(size) else {
            // Apache reports some errors with the status 200.
            let why = answer.error_text().unwrap_or_else(|| "the response is not a snapshot".to_owned());
            return Err(AskError::Connection { url: url.clone(), why });
        };
        let url = resumes.then(|| url.clone());
        Ok(Download { servers: self, answer, url, zxid, size, read: 0, attempts: 0 })
    }

    /// Waits, and ends early if a signal comes.
    pub(super) fn pause(&self, duration: Duration) -> Result<(), Interrupted> {
        self.wait(async { sleep(duration).await })?;
        self.interrupt.check()
    }

    /// Waits for a server, as long as it shows that it is alive.
    fn wait_for<T>(&self, url: &AdminUrl, work: impl Future<Output = T>) -> Result<T, AskError> {
        let limit = self.timeout_or(PROBE_TIMEOUT);
        let hangs = async {
            loop {
                sleep(PROBE_EVERY).await;
                let probe = self.remote.connector.send(Method::GET, url, "ruok", HeaderMap::new(), 2 * limit);
                if timeout(limit, probe).await.is_err() {
                    return;
                }
            }
        };
        let watched = self.wait(async {
            tokio::select! {
                biased;
                done = work => Ok(done),
                () = hangs, if self.urls.len() > 1 => Err(AskError::Hung(url.clone())),
            }
        });
        watched.map_err(|signal| AskError::Connection { url: url.clone(), why: signal.to_string() })?
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, Interrupted> {
        let mut interrupt = self.interrupt.clone();
        self.remote.block_on(async {
            tokio::select! {
                () = interrupt.wait() => Err(Interrupted),
                done = work => Ok(done),
            }
        })
    }
}

impl AdminResponse<'_> {
    /// A zxid in a header.
    pub(super) fn zxid(&self, name: &str) -> Option<Zxid> {
        let text = self.headers.get(name)?.to_str().ok()?.trim();
        Zxid::from_digits(text.strip_prefix("0x").unwrap_or(text))
    }

    /// The text in the JSON document with which admin servers report an error.
    fn error_text(&mut self) -> Option<String> {
        let mut text = Vec::new();
        // A truncated body is better than none.
        let _broken_off = self.take(ERROR_BYTES_MAX).read_to_end(&mut text);
        let document: Value = serde_json::from_slice(&text).ok()?;
        document["error"].as_str().map(|error| Safe(error).to_string())
    }
}

impl Read for AdminResponse<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let limit = self.servers.timeout_or(TIMEOUT);
            let next = async { timeout(limit, self.body.frame()).await };
            match self.servers.wait_for(&self.url, next).map_err(io::Error::other)? {
                Ok(Some(Ok(frame))) => self.piece = frame.into_data().unwrap_or_default(),
                Ok(Some(Err(error))) => {
                    return Err(io::Error::other(anyhow::Error::new(error).root_cause().to_string()));
                }
                Ok(None) => return Ok(0),
                Err(_) => return Err(io::Error::new(io::ErrorKind::TimedOut, NoResponse::Late(limit))),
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
    /// Where the same file can be asked for again. Apache servers cannot send it again.
    url: Option<AdminUrl>,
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
            match self.servers.snapshot_from(url, self.zxid, self.read) {
                Ok(answer) if continues(&answer, self.read, self.size) => {
                    self.answer = answer;
                    return Ok(());
                }
                Ok(_) => {
                    return Err(io::Error::other(format!("the snapshot on {url} has changed during the download")));
                }
                Err(error @ AskError::Hung(_)) => return Err(io::Error::other(error)),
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
