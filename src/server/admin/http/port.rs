//! A port that answers HTTP/1.1 requests, with its own thread.
//!
//! Callers cannot use up the server's resources: the number of connections, the size of headers and the memory of unsent responses
//! are limited, bodies are read only for commands that have one, and a connection is closed after the idle timeout. All commands
//! run on this one thread, one after the other.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{io, thread};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, STRICT_TRANSPORT_SECURITY};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use jiff::fmt::rfc2822::DateTimePrinter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep, timeout};
use zkd_core::database::auth::AuthConfig;
use zkd_io::memory::free_pages;
use zkd_io::net::{DescriptorReserve, PortKind};
use zkd_io::security::tls::{RevocationWatch, Stream, TlsMode, certificate_fault};
use zkd_io::sockets::listen::listen_on;

use super::connection_slots::{BusySlot, ConnectionSlot, ConnectionSlots};
use super::content::Content;
use super::host_socket;
use super::unsent_responses::{UnsentResponse, UnsentResponses};

/// How many connections can wait to be accepted.
const BACKLOG: i32 = 128;
/// The maximum size of a request without its body, bytes.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// The HTTP library copies what it is given, so it gets a longer response in pieces of this size.
const PIECE_BYTES: usize = 32 << 10;
/// How often the certificate of an open connection is checked.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait after an accept error: usually the process is out of file descriptors.
pub(super) const EXHAUSTED_WAIT: Duration = Duration::from_millis(50);

/// Tells browsers to use only HTTPS for a day, as Apache's Jetty does.
const USE_ONLY_HTTPS: HeaderValue = HeaderValue::from_static("max-age=86400; includeSubDomains");

/// The sender of a request.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// The address of the connection.
    pub(super) from: SocketAddr,
    /// The address of this machine that it has connected to.
    pub(super) to: IpAddr,
    /// `Some` if its certificate is that of a member. It tells when the members' CA revokes that.
    pub(super) as_member: Option<RevocationWatch>,
    /// Tells when the clients' CA revokes its certificate.
    pub(super) revocation: RevocationWatch,
    /// The x509 id of the caller's certificate, if it is trusted.
    pub(super) certificate_id: Option<String>,
    /// When that certificate became valid, seconds since 1970.
    pub(super) not_before: i64,
    /// The address for `Authorization: ip`. `None` if a proxy has sent an invalid one.
    pub(super) ip: Option<IpAddr>,
    /// Its user ID, if it is root or the server's own user at the [socket for those](host_socket).
    pub(super) host_user: Option<u32>,
}

impl Caller {
    /// A caller that has proven nothing.
    pub(super) fn new(from: SocketAddr, to: IpAddr) -> Self {
        Self {
            from,
            to,
            as_member: None,
            revocation: RevocationWatch::default(),
            certificate_id: None,
            not_before: 0,
            ip: Some(from.ip()),
            host_user: None,
        }
    }

    /// Root or the server's own user.
    pub(super) fn on_host(uid: u32) -> Self {
        let ip = Ipv4Addr::LOCALHOST.into();
        Self { host_user: Some(uid), ..Self::new(SocketAddr::new(ip, 0), ip) }
    }

    /// Takes the caller's address from the header `X-Forwarded-For`, if a reverse proxy has set it. Only the last address in the
    /// last such header is from the proxy itself. The caller may have forged all others.
    pub(super) fn behind_proxy(self, headers: &HeaderMap) -> Self {
        let Some(header) = headers.get_all("x-forwarded-for").iter().next_back() else { return self };
        let last = header.to_str().ok().and_then(|header| header.rsplit(',').next());
        let ip = last.and_then(|address| address.trim().parse::<IpAddr>().ok()).map(|ip| ip.to_canonical());
        Self { ip, ..self }
    }

    /// Whether its certificate is no longer accepted.
    pub(super) fn is_revoked(&self, auth: &AuthConfig) -> bool {
        self.revocation.is_revoked()
            || self.as_member.as_ref().is_some_and(RevocationWatch::is_revoked)
            || self.certificate_id.as_ref().is_some_and(|id| auth.refuses_certificate(id, self.not_before))
    }
}

/// Answers HTTP requests.
pub(super) trait HttpHandler: Send + Sync + 'static {
    /// Is called for each new connection, to note what its certificate proves.
    fn on_connect(&self, _stream: &Stream, _caller: &mut Caller) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Whether the caller's certificate is no longer accepted. Its connection is closed then, even in the middle of a response.
    fn is_revoked(&self, _caller: &Caller) -> bool {
        false
    }

    /// The limit of [`UnsentResponses`].
    fn unsent_bytes_max(&self) -> usize;

    /// Answers one request.
    fn answer(&self, request: Request<Incoming>, caller: Caller) -> impl Future<Output = Response<Content>> + Send;
}

/// An open port that does not answer requests yet.
#[derive(Debug)]
pub(super) struct HttpPort {
    runtime: Runtime,
    listener: TcpListener,
    tls_mode: TlsMode,
    idle: Duration,
    host_socket: Option<UnixListener>,
}

impl HttpPort {
    /// Opens the port at `address`, `host:port`. `tls_mode` says whether it accepts HTTP, HTTPS or both.
    ///
    /// # Errors
    /// The port cannot be opened.
    pub(super) fn open(address: &str, tls_mode: TlsMode, idle: Duration) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = runtime.block_on(listen_on(address, BACKLOG))?;
        Ok(Self { runtime, listener, tls_mode, idle, host_socket: None })
    }

    /// Also opens a [`host_socket`] with this name.
    ///
    /// # Errors
    /// The system has no such sockets, or does not allow them.
    pub(super) fn open_host_socket(&mut self, name: &str) -> io::Result<()> {
        let _entered = self.runtime.enter();
        self.host_socket = Some(UnixListener::from_std(host_socket::open(name)?)?);
        Ok(())
    }

    /// The address of the port.
    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Starts to answer requests, in a thread called `name`.
    ///
    /// # Errors
    /// The system cannot start a thread.
    pub(super) fn serve(self, name: &str, handler: Arc<impl HttpHandler>) -> io::Result<()> {
        let Self { runtime, listener, tls_mode, idle, host_socket } = self;
        if let Some(listener) = host_socket {
            runtime.spawn(host_socket::accept(listener, idle, Arc::clone(&handler)));
        }
        runtime.spawn(free_pages::free_on_request());
        let serve = move || runtime.block_on(accept(&listener, &Arc::new(tls_mode), idle, &handler));
        thread::Builder::new().name(name.to_owned()).spawn(serve).map(drop)
    }
}

async fn accept(listener: &TcpListener, tls_mode: &Arc<TlsMode>, idle: Duration, handler: &Arc<impl HttpHandler>) {
    let slots = Arc::<ConnectionSlots>::default();
    let mut descriptors = DescriptorReserve::new(PortKind::Http);
    loop {
        match listener.accept().await {
            Ok((socket, _)) if !descriptors.admits(&socket) => {}
            Ok((socket, from)) => {
                let from = SocketAddr::new(from.ip().to_canonical(), from.port());
                let slot = slots.take().await;
                let (tls_mode, handler) = (Arc::clone(tls_mode), Arc::clone(handler));
                tokio::spawn(async move {
                    tokio::select! {
                        () = serve_connection(&tls_mode, socket, from, idle, &slot, &handler) => {}
                        () = slot.must_close() => tracing::debug!(%from, "closed an idle HTTP connection for a new one"),
                    }
                });
            }
            Err(error) => {
                if !descriptors.log_if_shortage(&error) {
                    tracing::debug!(%error, "cannot accept an HTTP connection");
                }
                sleep(EXHAUSTED_WAIT).await;
            }
        }
    }
}

/// Answers all requests of one connection.
async fn serve_connection(
    tls_mode: &TlsMode,
    socket: TcpStream,
    from: SocketAddr,
    idle: Duration,
    slot: &Arc<ConnectionSlot>,
    handler: &Arc<impl HttpHandler>,
) {
    let Ok(to) = socket.local_addr().map(|own| own.ip().to_canonical()) else { return };
    zkd_io::platform::keep_little_unsent(&socket2::SockRef::from(&socket));
    let stream = match accept_tls(tls_mode, socket, idle).await {
        Ok(stream) => stream,
        Err(error) => {
            if let Some(reason) = certificate_fault(&error) {
                tracing::warn!(%from, reason, "refused the certificate of an HTTP client");
            }
            return tracing::debug!(%from, %error, "an HTTP connection failed before its first request");
        }
    };
    let mut caller = Caller { not_before: stream.certificate_not_before(), ..Caller::new(from, to) };
    handler.on_connect(&stream, &mut caller).await;
    serve_requests(stream, caller, idle, slot, handler).await;
}

pub(super) async fn serve_requests(
    stream: Stream,
    caller: Caller,
    idle: Duration,
    slot: &Arc<ConnectionSlot>,
    handler: &Arc<impl HttpHandler>,
) {
    let (from, is_secure) = (caller.from, stream.is_secure());
    let close = Arc::<Notify>::default();
    let answer = service_fn(|request| {
        let (handler, caller, busy) = (Arc::clone(handler), caller.clone(), Some(slot.mark_busy()));
        let limit = UnsentLimit {
            all: slot.unsent_responses(),
            bytes_max: handler.unsent_bytes_max(),
            close: Arc::clone(&close),
        };
        async move {
            let mut response = handler.answer(request, caller).await;
            // The library's own date is cached, and stands still after the clock is set back.
            let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&jiff::Timestamp::now());
            if let Some(date) = date.ok().and_then(|date| date.try_into().ok()) {
                response.headers_mut().insert(hyper::header::DATE, date);
            }
            if is_secure {
                response.headers_mut().insert(STRICT_TRANSPORT_SECURITY, USE_ONLY_HTTPS);
            }
            Ok::<_, std::convert::Infallible>(response.map(|content| TrackedBody {
                content,
                busy,
                limit,
                rest: Bytes::new(),
                counted: None,
            }))
        }
    });
    // `nc` and its kind close their sending side after the request. So only a reset shows that a caller is gone.
    let connection = http1::Builder::new()
        .half_close(true)
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(IdleTimeoutStream { stream, idle, waiting: None }), answer);
    let revoked = async {
        while !handler.is_revoked(&caller) {
            sleep(REVOCATION_INTERVAL).await;
        }
        // The response that says so needs a moment.
        sleep(REVOCATION_INTERVAL).await;
    };
    tokio::select! {
        result = connection => result.unwrap_or_else(|error| tracing::debug!(%from, %error, "an HTTP connection failed")),
        () = revoked, if caller.certificate_id.is_some() => {}
        () = close.notified() => tracing::warn!(
            %from,
            "closing the HTTP connection whose response has waited longest: unsent responses fill their share of memoryMaxBytes"
        ),
    }
}

/// Makes the TLS handshake if there is one. The idle timeout also limits this time.
async fn accept_tls(tls_mode: &TlsMode, socket: TcpStream, idle: Duration) -> io::Result<Stream> {
    timeout(idle, tls_mode.open(socket)).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// A connection that fails if the client does not read the response for the length of the idle timeout.
struct IdleTimeoutStream {
    stream: Stream,
    idle: Duration,
    waiting: Option<Pin<Box<Sleep>>>,
}

impl IdleTimeoutStream {
    fn limit_wait<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.waiting = None;
            return written;
        }
        let waiting = self.waiting.get_or_insert_with(|| Box::pin(sleep(self.idle)));
        waiting.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for IdleTimeoutStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for IdleTimeoutStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.limit_wait(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper does not read while a response is under way, but it flushes whenever it is woken.
        self.stream.check_reset(cx)?;
        let written = Pin::new(&mut self.stream).poll_flush(cx);
        self.limit_wait(cx, written)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.limit_wait(cx, written)
    }
}

/// How a connection counts its responses.
struct UnsentLimit {
    all: Arc<UnsentResponses>,
    bytes_max: usize,
    close: Arc<Notify>,
}

/// The body of a response. Until all of it was produced, the connection counts as busy and keeps its slot.
struct TrackedBody {
    content: Content,
    busy: Option<BusySlot>,
    limit: UnsentLimit,
    /// What is left of the last frame of `content`.
    rest: Bytes,
    /// Set while `rest` keeps a large frame in memory.
    counted: Option<UnsentResponse>,
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Self { content, busy, limit, rest, counted } = &mut *self;
        if rest.is_empty() {
            *counted = None;
            match ready!(Pin::new(&mut *content).poll_frame(cx)) {
                Some(Ok(frame)) => *rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
            if rest.len() > PIECE_BYTES {
                *counted = Some(limit.all.add(rest.len(), limit.bytes_max, &limit.close));
            }
            if content.is_end_stream() {
                *busy = None;
            }
        }
        Poll::Ready(Some(Ok(Frame::data(rest.split_to(rest.len().min(PIECE_BYTES))))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.content.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.content.size_hint().exact() {
            Some(bytes) => SizeHint::with_exact(bytes + self.rest.len() as u64),
            None => SizeHint::default(),
        }
    }
}

/// A response with an optional content type.
pub(super) fn reply(status: StatusCode, kind: Option<&'static str>, bytes: impl Into<Bytes>) -> Response<Content> {
    let bytes = bytes.into();
    let mut response = Response::new(Content::Bytes((!bytes.is_empty()).then_some(bytes)));
    *response.status_mut() = status;
    if let Some(kind) = kind {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    }
    response
}

/// The response for an unknown path.
pub(super) fn not_found() -> Response<Content> {
    reply(StatusCode::NOT_FOUND, Some("text/plain;charset=utf-8"), "Not Found\n")
}

/// The response for a wrong method. `methods` lists the allowed ones.
pub(super) fn not_allowed(methods: &'static str) -> Response<Content> {
    let mut response = reply(StatusCode::METHOD_NOT_ALLOWED, None, "");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    response
}

/// The first value of the query parameter `name`.
pub(super) fn parameter<B>(request: &Request<B>, name: &str) -> Option<String> {
    let query = request.uri().query()?;
    form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::mpsc;

    use super::*;

    /// Begins a response, and leaves the rest of it to the test.
    struct Streaming(mpsc::UnboundedSender<mpsc::Sender<Bytes>>);

    impl HttpHandler for Streaming {
        fn unsent_bytes_max(&self) -> usize {
            usize::MAX
        }

        async fn answer(&self, _: Request<Incoming>, _: Caller) -> Response<Content> {
            let (lines, rest) = mpsc::channel(1);
            self.0.send(lines).expect("the test waits");
            Response::new(Content::Lines { first: Some("first".into()), rest })
        }
    }

    /// Far more than the buffers of a socket take.
    const LONG_BYTES: usize = 16 << 20;

    /// Has memory for two of its responses.
    struct Long;

    impl HttpHandler for Long {
        fn unsent_bytes_max(&self) -> usize {
            2 * LONG_BYTES
        }

        async fn answer(&self, _: Request<Incoming>, _: Caller) -> Response<Content> {
            reply(StatusCode::OK, None, vec![0; LONG_BYTES])
        }
    }

    #[tokio::test]
    async fn the_oldest_unread_response_makes_room_for_a_new_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let (address, mode) = (listener.local_addr().expect("bound"), Arc::new(TlsMode::Plain));
        tokio::spawn(async move { accept(&listener, &mode, Duration::from_secs(60), &Arc::new(Long)).await });
        let begin = async || {
            let mut socket = TcpStream::connect(address).await.expect("connects");
            socket.write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.expect("sent");
            socket.read_u8().await.expect("the response begins");
            socket
        };
        let is_complete = async |mut socket: TcpStream| {
            tokio::io::copy(&mut socket, &mut tokio::io::sink()).await.is_ok_and(|bytes| bytes > LONG_BYTES as u64)
        };
        let (oldest, slow) = (begin().await, begin().await);
        for _ in 0..2 {
            assert!(is_complete(begin().await).await);
        }
        assert!(!is_complete(oldest).await);
        assert!(is_complete(slow).await, "a response that was read no longer counts");
    }

    #[tokio::test]
    async fn a_reset_ends_a_silent_response_and_a_half_close_does_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let (address, (handler, mut responses)) = (listener.local_addr().expect("bound"), mpsc::unbounded_channel());
        let (mode, handler) = (Arc::new(TlsMode::Plain), Arc::new(Streaming(handler)));
        tokio::spawn(async move { accept(&listener, &mode, Duration::from_secs(60), &handler).await });
        let mut begin = async || {
            let mut socket = TcpStream::connect(address).await.expect("connects");
            socket.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("sent");
            socket.read_u8().await.expect("the response begins");
            (socket, responses.recv().await.expect("a request"))
        };
        let (mut patient, lines) = begin().await;
        patient.shutdown().await.expect("half-closes");
        let (gone, abandoned) = begin().await;
        gone.set_zero_linger().expect("set");
        drop(gone);
        timeout(Duration::from_secs(60), abandoned.closed()).await.expect("noticed without a write");
        lines.send("last".into()).await.expect("still wanted");
        drop(lines);
        let mut text = String::new();
        patient.read_to_string(&mut text).await.expect("reads");
        assert!(text.contains("last"), "{text}");
    }
}
