//! Caches CRLs and OCSP responses. Each is fetched by one task at a time, which goes on when the handshake that needs it has ended.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::{ASK_AGAIN, now_s};

/// How long a handshake waits for one response. A fetch that has run for longer counts as failed.
const TIMEOUT: Duration = Duration::from_secs(4);
/// How long a handshake waits in all for responses that it could do without. It must end within 10 s, even if several hosts fall
/// silent at once.
const REFRESHES_MAX: Duration = Duration::from_secs(8);
/// How long a fetch may take. If the first handshake times out, later ones still use the result.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// How many fetches for open connections run at a time for one address. Each needs a socket, and a silent OCSP responder would
/// otherwise hold one for every certificate.
pub(super) const RECHECK_FETCHES_MAX: usize = 32;
/// An entry may be evicted after this many pauses without a fetch. Those that open connections need are fetched more often.
const UNUSED_AFTER_PAUSES: u32 = 3;

/// A response that is valid for a limited time.
pub(super) trait Expires: Send + Sync + 'static {
    /// Whether it is valid at this time, in seconds since 1970.
    fn is_valid_at(&self, now_s: i64) -> bool;
}

/// Why a certificate is checked.
#[derive(Clone, Copy)]
pub(super) enum Occasion {
    /// A handshake waits for the result, and began to check its certificates at this time.
    Handshake(Instant),
    /// The certificate was accepted earlier, and is still in use.
    Recheck,
}

/// What a check needs to know.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub(super) address: &'a str,
    /// Tells the questions to one address apart.
    pub(super) subject: &'a [u8],
    /// Whether another address has given a valid response, which is used if this one has none.
    pub(super) has_fallback: bool,
    pub(super) occasion: Occasion,
}

/// Cached responses, keyed by URL and request.
pub(super) struct ResponseCache<T> {
    entries: Mutex<Entries<T>>,
    /// From this size on, entries that are no longer in use are evicted.
    answers_max: usize,
    /// How long a response or a failure is cached before the URL is fetched again.
    ask_again: Duration,
}

struct Entries<T> {
    slots: HashMap<Vec<u8>, Arc<Slot<T>>>,
    sources: HashMap<String, Arc<Source>>,
    /// The number of slots at which the next eviction is due.
    evicts_at: usize,
}

/// What all questions to one address share.
struct Source {
    address: String,
    recheck_fetches: Arc<Semaphore>,
    /// When a failed refresh was last logged.
    warned_at: Mutex<Option<Instant>>,
}

impl Source {
    fn new(address: &str) -> Self {
        let recheck_fetches = Arc::new(Semaphore::new(RECHECK_FETCHES_MAX));
        Self { address: address.to_owned(), recheck_fetches, warned_at: Mutex::default() }
    }

    /// The permission to begin a fetch for a recheck.
    async fn recheck_permit(&self) -> Result<OwnedSemaphorePermit, String> {
        match timeout(TIMEOUT, Arc::clone(&self.recheck_fetches).acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err("earlier requests have had no response yet".to_owned()),
        }
    }

    /// Logs once per [`ASK_AGAIN`], however many certificates depend on this address.
    fn warn_of_failed_refresh(&self, reason: &str) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= ASK_AGAIN) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                address = self.address,
                reason,
                "cannot refresh a CRL or OCSP response; using the cached one until it expires"
            );
        }
    }
}

type Slot<T> = watch::Sender<LastAnswer<T>>;

struct LastAnswer<T> {
    source: Arc<Source>,
    answer: Option<Arc<T>>,
    failure: Option<String>,
    fetch: Fetch,
}

#[derive(Clone, Copy)]
enum Fetch {
    NotBegun,
    RunningSince(Instant),
    Ended { pause_began: Instant },
}

impl<T: Expires> ResponseCache<T> {
    pub(super) fn new(answers_max: usize, ask_again: Duration) -> Self {
        let entries = Entries { slots: HashMap::new(), sources: HashMap::new(), evicts_at: answers_max };
        Self { entries: Mutex::new(entries), answers_max, ask_again }
    }

    /// A valid response to this question. `ask` receives the previous response, if any, and returns the new one.
    ///
    /// # Errors
    /// Why there is no valid response.
    pub(super) async fn get<F>(
        &self,
        question: Question<'_>,
        ask: impl FnOnce(Option<Arc<T>>) -> F + Send,
    ) -> Result<Arc<T>, String>
    where
        F: Future<Output = Result<Arc<T>, String>> + Send + 'static,
    {
        let slot = self.slot(question);
        let mut permit = None;
        if matches!(question.occasion, Occasion::Recheck) && slot.borrow().is_due_after(self.ask_again) {
            let source = Arc::clone(&slot.borrow().source);
            permit = Some(source.recheck_permit().await?);
        }
        if slot.send_if_modified(|last| last.begin_fetch_after(self.ask_again)) {
            let previous = slot.borrow().answer.clone();
            tokio::spawn(refresh(Arc::clone(&slot), ask(previous), permit.take()));
        }
        drop(permit);
        let deadline = slot.borrow().deadline(question);
        let mut changes = slot.subscribe();
        let ended = changes.wait_for(|last| matches!(last.fetch, Fetch::Ended { .. }));
        let has_ended = timeout_at(deadline, ended).await.is_ok();
        let last = slot.borrow();
        last.valid().ok_or_else(|| match &last.failure {
            _ if !has_ended => format!("no response within {} s", TIMEOUT.as_secs()),
            Some(failure) => failure.clone(),
            None => "the cached response has expired".to_owned(),
        })
    }

    /// Whether a valid response is cached.
    pub(super) fn has_valid(&self, address: &str, subject: &[u8]) -> bool {
        let slot = self.entries.lock().slots.get(&key(address, subject)).cloned();
        slot.is_some_and(|slot| slot.borrow().valid().is_some())
    }

    /// Whether the last fetch for this question has failed, or has not ended.
    pub(super) fn is_unconfirmed(&self, address: &str, subject: &[u8]) -> bool {
        let Some(slot) = self.entries.lock().slots.get(&key(address, subject)).cloned() else { return true };
        let last = slot.borrow();
        last.failure.is_some() || !matches!(last.fetch, Fetch::Ended { .. })
    }

    /// Whether a fetch has failed last, or has been running for longer than a handshake waits.
    pub(super) fn has_failure(&self) -> bool {
        let hangs = |fetch| matches!(fetch, Fetch::RunningSince(began) if began.elapsed() > TIMEOUT);
        let has_failed = |last: &LastAnswer<T>| last.failure.is_some() || hangs(last.fetch);
        self.entries.lock().slots.values().any(|slot| has_failed(&slot.borrow()))
    }

    fn slot(&self, Question { address, subject, .. }: Question<'_>) -> Arc<Slot<T>> {
        let key = key(address, subject);
        let Entries { slots, sources, evicts_at } = &mut *self.entries.lock();
        if let Some(slot) = slots.get(&key) {
            return Arc::clone(slot);
        }
        if slots.len() >= *evicts_at {
            let unused_after = self.ask_again.saturating_mul(UNUSED_AFTER_PAUSES);
            slots.retain(|_, slot| Arc::strong_count(slot) > 1 || !slot.borrow().is_due_after(unused_after));
            sources.retain(|_, source| Arc::strong_count(source) > 1);
            *evicts_at = self.answers_max.max(2 * slots.len());
        }
        let source = Arc::clone(sources.entry(address.to_owned()).or_insert_with(|| Arc::new(Source::new(address))));
        let slot = Arc::new(Slot::new(LastAnswer { source, answer: None, failure: None, fetch: Fetch::NotBegun }));
        slots.insert(key, Arc::clone(&slot));
        slot
    }
}

fn key(address: &str, subject: &[u8]) -> Vec<u8> {
    [address.as_bytes(), b"\n", subject].concat()
}

async fn refresh<T: Expires>(
    slot: Arc<Slot<T>>,
    fetched: impl Future<Output = Result<Arc<T>, String>>,
    _permit: Option<OwnedSemaphorePermit>,
) {
    let began = Instant::now();
    let answer = timeout(ANSWER_MAX, fetched).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("no response within {} s", ANSWER_MAX.as_secs())));
    if let Err(reason) = &answer
        && slot.borrow().valid().is_some()
    {
        slot.borrow().source.warn_of_failed_refresh(reason);
    }
    // A failed fetch counts as part of the pause. So one that has hung for a minute is repeated at once.
    let pause_began = if answer.is_ok() { Instant::now() } else { began };
    slot.send_modify(|last| {
        last.failure = answer.as_ref().err().cloned();
        if let Ok(answer) = answer {
            last.answer = Some(answer);
        }
        last.fetch = Fetch::Ended { pause_began };
    });
}

impl<T: Expires> LastAnswer<T> {
    fn valid(&self) -> Option<Arc<T>> {
        self.answer.clone().filter(|answer| answer.is_valid_at(now_s()))
    }

    /// Whether no fetch runs or has ended within `pause`.
    fn is_due_after(&self, pause: Duration) -> bool {
        match self.fetch {
            Fetch::NotBegun => true,
            Fetch::RunningSince(_) => false,
            Fetch::Ended { pause_began } => pause_began.elapsed() >= pause,
        }
    }

    /// Returns true if the caller has to fetch.
    fn begin_fetch_after(&mut self, pause: Duration) -> bool {
        let is_due = self.is_due_after(pause);
        if is_due {
            self.fetch = Fetch::RunningSince(Instant::now());
        }
        is_due
    }

    /// Until when a check waits for a running fetch. A slow host may know of a revocation, so only one that has failed is
    /// not waited for.
    fn deadline(&self, question: Question<'_>) -> Instant {
        let can_do_without = question.has_fallback || self.valid().is_some();
        match self.fetch {
            Fetch::RunningSince(began) if can_do_without && self.failure.is_some() => began,
            Fetch::RunningSince(began) if can_do_without => match question.occasion {
                Occasion::Handshake(checking_since) => (began + TIMEOUT).min(checking_since + REFRESHES_MAX),
                Occasion::Recheck => began + TIMEOUT,
            },
            _ => Instant::now() + TIMEOUT,
        }
    }
}
