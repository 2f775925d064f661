//! Asks an address in a certificate over HTTP. Only plain `http` is used, since the answers are signed, and redirects are not
//! followed: a server must not be sent to addresses that its authority has not named.

use std::error::Error;
use std::pin::pin;

use futures_util::future::{Either, select};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, IF_MODIFIED_SINCE, LAST_MODIFIED};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// What to ask an address for.
pub(super) enum FetchRequest {
    /// A file, unless it is still the one with this modification time.
    File { unless: Option<HeaderValue> },
    /// The status of a certificate.
    Ocsp(Vec<u8>),
}

/// An answer with the status 200 or 304.
pub(super) enum FetchResponse {
    New {
        body: Bytes,
        modified: Option<HeaderValue>,
    },
    /// The file has not changed.
    Unchanged,
}

/// Sends the question and waits for the answer, which must not be larger than `bytes_max`.
///
/// # Errors
/// What went wrong, in words for the log.
pub(super) async fn fetch(address: &str, question: FetchRequest, bytes_max: usize) -> Result<FetchResponse, String> {
    let uri: Uri = address.parse().unwrap_or_default();
    let host = uri.host().filter(|_| uri.scheme_str() == Some("http"));
    let host = host.ok_or("zkd only asks valid addresses that begin with http://")?;
    let socket = TcpStream::connect((host.trim_matches(['[', ']']), uri.port_u16().unwrap_or(80)));
    let socket = socket.await.map_err(|error| format!("cannot connect: {error}"))?;
    let request = request(&uri, question).map_err(|error| error.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(describe)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(describe)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::NOT_MODIFIED => return Ok(FetchResponse::Unchanged),
            status if status.is_redirection() => return Err(format!("{status}, and zkd follows no redirects")),
            status => return Err(format!("the answer is {status}")),
        }
        let modified = response.headers().get(LAST_MODIFIED).cloned();
        let body = Limited::new(response.into_body(), bytes_max).collect().await;
        let body = body.map_err(|error| format!("cannot read an answer of at most {bytes_max} bytes: {error}"))?;
        Ok(FetchResponse::New { body: body.to_bytes(), modified })
    };
    match select(pin!(exchange), pin!(connection)).await {
        Either::Left((answer, _)) => answer,
        // The connection has ended, and the exchange has all that was received.
        Either::Right((_, exchange)) => exchange.await,
    }
}

fn request(uri: &Uri, question: FetchRequest) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let host = uri.authority().map_or("", |authority| authority.as_str());
    let builder = Request::builder().uri(path).header(HOST, host.rsplit('@').next().unwrap_or(host));
    match question {
        FetchRequest::File { unless: Some(modified) } => {
            builder.header(IF_MODIFIED_SINCE, modified).body(Full::default())
        }
        FetchRequest::File { unless: None } => builder.body(Full::default()),
        FetchRequest::Ocsp(body) => {
            let builder = builder.method(Method::POST).header(CONTENT_TYPE, "application/ocsp-request");
            builder.body(Full::new(body.into()))
        }
    }
}

/// The error with its cause, which has the details.
fn describe(error: hyper::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}
