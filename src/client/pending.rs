//! The handle with which a caller waits for the response to a request.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;
use zkd_core::wire::proto::ErrorCode;

use super::error::ClientError;
use super::session::Reply;

/// The future response to a request. Responses arrive in the order of the requests.
///
/// Dropping it does not cancel the request.
#[must_use = "`wait` returns whether the request has succeeded"]
pub struct Pending<T>(State<T>);

enum State<T> {
    /// The request was refused before it was sent.
    Refused(ClientError),
    Sent(oneshot::Receiver<Reply>, Decode<T>),
}

/// The session's thread answers every request, unless it has panicked.
const LOST: Reply = Reply { error: ErrorCode::CONNECTION_LOSS, record: Vec::new() };

type Decode<T> = Box<dyn FnOnce(Reply) -> Result<T, ClientError> + Send>;

impl<T> Pending<T> {
    pub(super) const fn refused(error: ClientError) -> Self {
        Self(State::Refused(error))
    }

    /// `path` is the one that an error names; `decode` reads the record of a successful response.
    pub(super) fn new(
        response: oneshot::Receiver<Reply>,
        path: Option<&str>,
        decode: impl FnOnce(&[u8]) -> Result<T, ClientError> + Send + 'static,
    ) -> Self {
        let path = path.map(str::to_owned);
        let decode = |response: Reply| match response.error {
            ErrorCode::OK => decode(&response.record),
            code => Err(ClientError::Code { code, path }),
        };
        Self(State::Sent(response, Box::new(decode)))
    }

    /// Makes the result `value` if the znode does not exist.
    pub(super) fn or_if_missing(self, value: T) -> Self
    where
        T: Send + 'static,
    {
        let State::Sent(response, decode) = self.0 else { return self };
        let decode = |response: Reply| if response.error == ErrorCode::NO_NODE { Ok(value) } else { decode(response) };
        Self(State::Sent(response, Box::new(decode)))
    }

    /// Waits for the response, but not longer than `time`. Returns `None` if it has not come.
    ///
    /// This must not be called from a tokio task.
    pub fn wait_at_most(self, time: Duration) -> Option<Result<T, ClientError>> {
        if let State::Sent(mut response, decode) = self.0 {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
            let response = runtime.block_on(async { timeout(time, &mut response).await.ok() })?;
            return response.ok().map(decode);
        }
        Some(self.wait())
    }

    /// Waits for the response.
    ///
    /// # Errors
    /// When the server refuses the request, or it is lost with its connection or session.
    pub fn wait(self) -> Result<T, ClientError> {
        match self.0 {
            State::Refused(error) => Err(error),
            State::Sent(mut response, decode) => {
                // In a pipeline, most responses are here already, and this is much cheaper than preparing to block.
                if let Ok(reply) = response.try_recv() {
                    return decode(reply);
                }
                if response.is_terminated() {
                    return decode(LOST);
                }
                decode(response.blocking_recv().unwrap_or(LOST))
            }
        }
    }
}
