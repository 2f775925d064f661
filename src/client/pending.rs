//! Answers that have not arrived yet.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::ClientError;
use super::session::Reply;
use crate::wire::proto::ErrorCode;

/// The future answer to a request. Answers arrive in the order of the requests.
///
/// Dropping it does not cancel the request.
#[must_use = "`wait` returns whether the request has succeeded"]
pub struct Pending<T>(State<T>);

enum State<T> {
    /// The request was refused before it was sent.
    Refused(ClientError),
    Sent(oneshot::Receiver<Reply>, Decode<T>),
}

type Decode<T> = Box<dyn FnOnce(Reply) -> Result<T, ClientError> + Send>;

impl<T> Pending<T> {
    pub(super) const fn refused(error: ClientError) -> Self {
        Self(State::Refused(error))
    }

    /// `path` is the one that an error names; `decode` reads the record of a successful answer.
    pub(super) fn new(
        answer: oneshot::Receiver<Reply>,
        path: Option<&str>,
        decode: impl FnOnce(&[u8]) -> Result<T, ClientError> + Send + 'static,
    ) -> Self {
        let path = path.map(str::to_owned);
        let decode = |answer: Reply| match answer.error {
            ErrorCode::OK => decode(&answer.record),
            code => Err(ClientError::Code { code, path }),
        };
        Self(State::Sent(answer, Box::new(decode)))
    }

    /// The same, but the outcome is `value` if the znode does not exist.
    pub(super) fn or_if_missing(self, value: T) -> Self
    where
        T: Send + 'static,
    {
        let State::Sent(answer, decode) = self.0 else { return self };
        let decode = |answer: Reply| if answer.error == ErrorCode::NO_NODE { Ok(value) } else { decode(answer) };
        Self(State::Sent(answer, Box::new(decode)))
    }

    /// Whether the answer is here, so that [`Self::wait`] returns at once.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        match &self.0 {
            State::Refused(_) => true,
            State::Sent(answer, _) => !answer.is_empty(),
        }
    }

    /// Waits for the answer, but not longer than `time`. Returns `None` if it has not come.
    ///
    /// This must not be called from a task of tokio.
    pub fn wait_at_most(self, time: Duration) -> Option<Result<T, ClientError>> {
        if let State::Sent(mut answer, decode) = self.0 {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
            let answer = runtime.block_on(async { timeout(time, &mut answer).await.ok() })?;
            return answer.ok().map(decode);
        }
        Some(self.wait())
    }

    /// Waits for the answer.
    ///
    /// # Errors
    /// When the server refuses the request, or it is lost with its connection or session.
    pub fn wait(self) -> Result<T, ClientError> {
        match self.0 {
            State::Refused(error) => Err(error),
            State::Sent(answer, decode) => {
                // The session's thread answers every request, unless it has panicked.
                let lost = Reply { error: ErrorCode::CONNECTION_LOSS, record: Vec::new() };
                decode(answer.blocking_recv().unwrap_or(lost))
            }
        }
    }
}
