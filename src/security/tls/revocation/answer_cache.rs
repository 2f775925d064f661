//! Caches CRLs and OCSP responses. Each is fetched by one task at a time, and the handshakes that need it wait for that task.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::timeout;

use super::now_s;

/// How long a handshake waits for a response.
const TIMEOUT: Duration = Duration::from_secs(4);
/// How long a fetch may take. If the first handshake times out, later ones still use the result.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// A response that is valid for a limited time.
pub(super) trait Expires: Send + Sync + 'static {
    /// Whether it is valid at this time, in seconds since 1970.
    fn is_valid_at(&self, now_s: i64) -> bool;
}

/// Cached responses, keyed by URL and request.
pub(super) struct ResponseCache<T> {
    slots: Mutex<HashMap<Vec<u8>, Arc<Slot<T>>>>,
    /// At this size, all entries that no handshake is waiting for are evicted.
    answers_max: usize,
    /// How long a response or a failure is cached before the URL is fetched again.
    ask_again: Duration,
}

type Slot<T> = tokio::sync::Mutex<LastAnswer<T>>;

struct LastAnswer<T> {
    answer: Option<Arc<T>>,
    failure: Option<String>,
    asked: Option<Instant>,
}

impl<T: Expires> ResponseCache<T> {
    pub(super) fn new(answers_max: usize, ask_again: Duration) -> Self {
        Self { slots: Mutex::default(), answers_max, ask_again }
    }

    /// A valid response to this request. `ask` receives the previous response, if any, and returns the new one.
    ///
    /// # Errors
    /// Why there is no valid response.
    pub(super) async fn get<F>(
        &self,
        address: &str,
        question: &[u8],
        ask: impl FnOnce(Option<Arc<T>>) -> F + Send + 'static,
    ) -> Result<Arc<T>, String>
    where
        F: Future<Output = Result<Arc<T>, String>> + Send + 'static,
    {
        let slot = self.slot([address.as_bytes(), b"\n", question].concat());
        let (address, ask_again) = (address.to_owned(), self.ask_again);
        // A separate task, so that a large CRL is downloaded completely even if the handshake that needs it has ended.
        let answered = tokio::spawn(async move {
            let mut last = slot.lock().await;
            if last.asked.is_none_or(|asked| asked.elapsed() >= ask_again) {
                let answer = timeout(ANSWER_MAX, ask(last.answer.clone())).await;
                match answer.unwrap_or_else(|_| Err(format!("no response within {} s", ANSWER_MAX.as_secs()))) {
                    Ok(answer) => (last.answer, last.failure) = (Some(answer), None),
                    Err(failure) => last.failure = Some(failure),
                }
                last.asked = Some(Instant::now());
                if let (Some(reason), Some(_)) = (&last.failure, last.valid()) {
                    tracing::warn!(
                        address,
                        reason,
                        "cannot refresh a CRL or OCSP response; using the cached one until it expires"
                    );
                }
            }
            last.valid()
                .ok_or_else(|| last.failure.clone().unwrap_or_else(|| "the cached response has expired".to_owned()))
        });
        match timeout(TIMEOUT, answered).await {
            Ok(answer) => answer.unwrap_or_else(|error| Err(error.to_string())),
            Err(_) => Err(format!("no response within {} s", TIMEOUT.as_secs())),
        }
    }

    fn slot(&self, key: Vec<u8>) -> Arc<Slot<T>> {
        let mut slots = self.slots.lock();
        if slots.len() >= self.answers_max && !slots.contains_key(&key) {
            slots.retain(|_, slot| Arc::strong_count(slot) > 1);
        }
        let new = || Arc::new(Slot::new(LastAnswer { answer: None, failure: None, asked: None }));
        Arc::clone(slots.entry(key).or_insert_with(new))
    }
}

impl<T: Expires> LastAnswer<T> {
    fn valid(&self) -> Option<Arc<T>> {
        self.answer.clone().filter(|answer| answer.is_valid_at(now_s()))
    }
}
