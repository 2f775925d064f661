//! Metrics for each learner (follower or observer) connected to this server (ops-surface.md 2).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::{Summary, Warning};
use crate::time::WallTime;
use crate::wire::ids::Sid;

/// The metrics of one learner.
#[derive(Debug, Default)]
pub struct LearnerMetrics {
    /// `learner_handler_qp_size`: how many messages are queued for it. A message holds all packets of one event loop iteration.
    pub queue_size: Summary,
    /// `learner_handler_qp_time_ms`: how long a message waits before it is sent.
    pub queue_time_ms: Summary,
    /// `ack_latency`: the age of a txn when the learner acknowledges it, ms.
    pub ack_latency: Summary,
    /// The most recent connection, if the learner is an observer.
    pub observer: Mutex<Option<Arc<ObserverConnection>>>,
}

/// The connection of an observer, as the admin server shows it.
#[derive(Debug)]
pub struct ObserverConnection {
    /// The observer's address.
    pub address: SocketAddr,
    /// When it introduced itself.
    pub established_at: WallTime,
    /// Packets received from the observer.
    pub packets_received: AtomicU64,
    /// Client requests among the received packets.
    pub requests: AtomicU64,
    /// Packets that were queued for it.
    pub packets_queued: AtomicU64,
    /// Queued packets that have been sent.
    pub packets_sent: AtomicU64,
    /// Bytes that wait to be sent.
    pub unsent_bytes: Arc<AtomicUsize>,
    /// The last txn that it was sent; -1 before the first.
    pub last_zxid: AtomicI64,
}

impl ObserverConnection {
    /// A connection that has just begun.
    #[must_use]
    pub fn new(address: SocketAddr, established_at: WallTime, unsent_bytes: Arc<AtomicUsize>) -> Self {
        let zero = || AtomicU64::new(0);
        Self {
            address,
            established_at,
            packets_received: zero(),
            requests: zero(),
            packets_queued: zero(),
            packets_sent: zero(),
            unsent_bytes,
            last_zxid: AtomicI64::new(-1),
        }
    }
}

/// A learner that is connected now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectedLearner {
    /// `None` if it has told no valid id.
    pub sid: Option<Sid>,
    /// Where it has connected from.
    pub address: IpAddr,
}

/// A connected learner's entry in [`ConnectedLearners`].
#[derive(Debug)]
pub struct ListedLearner {
    learner: ConnectedLearner,
    is_other_host: AtomicBool,
}

impl ListedLearner {
    /// The id that it has told.
    #[must_use]
    pub const fn sid(&self) -> Option<Sid> {
        self.learner.sid
    }

    /// Notes whether its certificate shows that it is not the host in the entry with its id.
    pub fn set_other_host(&self, is_other_host: bool) {
        self.is_other_host.store(is_other_host, Relaxed);
    }
}

/// The learners that are connected now, members or not.
#[derive(Debug, Default)]
pub struct ConnectedLearners(Mutex<Vec<Weak<ListedLearner>>>);

impl ConnectedLearners {
    /// Lists a learner until the result is dropped.
    #[must_use]
    pub fn add(&self, sid: Option<Sid>, address: IpAddr) -> Arc<ListedLearner> {
        let learner = ConnectedLearner { sid, address };
        let listed = Arc::new(ListedLearner { learner, is_other_host: AtomicBool::new(false) });
        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&listed));
        listed
    }

    /// What `zkd status` says about those that are not members.
    pub fn notice(&self, has_entry: impl Fn(Sid) -> bool) -> Option<Warning> {
        let mut listed: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        listed.retain(|one| one.is_other_host.load(Relaxed) || !one.sid().is_some_and(&has_entry));
        let learners: Vec<_> = listed.iter().map(|one| one.learner).collect();
        if learners.is_empty() { None } else { Some(Warning::ReplicatesToNonMembers { learners }) }
    }
}

/// The metrics of all learners that have connected since startup, one for each server id.
#[derive(Debug, Default)]
pub struct LearnersMetrics(RwLock<BTreeMap<Sid, Arc<LearnerMetrics>>>);

impl LearnersMetrics {
    /// The metrics of one learner.
    #[must_use]
    pub fn of(&self, learner: Sid) -> Arc<LearnerMetrics> {
        Arc::clone(self.0.write().entry(learner).or_default())
    }

    /// All learners, by id.
    #[must_use]
    pub fn all(&self) -> Vec<(Sid, Arc<LearnerMetrics>)> {
        self.0.read().iter().map(|(learner, metrics)| (*learner, Arc::clone(metrics))).collect()
    }

    pub(super) fn for_each(&self, apply: impl Fn(&Summary)) {
        for metrics in self.0.read().values() {
            [&metrics.queue_size, &metrics.queue_time_ms, &metrics.ack_latency].into_iter().for_each(&apply);
        }
    }
}
