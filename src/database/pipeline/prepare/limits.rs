//! The limits on writes: the memory for the tree, quotas, a session's ephemerals, and the size of a txn (docs/overload.md).

use std::borrow::Cow;
use std::sync::Arc;

use bytes::BytesMut;

use super::{TxnContext, TxnPreparer};
use crate::database::auth::AclRefusal;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::pending_usage::memory_growth;
use crate::database::tree::{QuotaUsage, Tree};
use crate::metrics::{ClientLimit, OverloadMetrics};
use crate::wire::proto::{AclBytes, ErrorCode};
use crate::wire::txn::{CreateKind, TxnDigest};

/// The reserve above the limit on data is this part of the limit.
const RESERVE_PART: u64 = 16;
/// A txn that adds more than this cannot use the reserve, bytes.
const SMALL_TXN_BYTES: i64 = 4096;
/// A znode that grows by no more than this is a counter or a state, such as the epoch that an election raises, bytes.
const SMALL_GROWTH_BYTES: i64 = 64;
/// A session with this many ephemerals may be leaking them, and gets only half of the reserve.
const FEW_EPHEMERALS: usize = 64;
/// From this sequence number on, the operator is warned: nine tenths of them are used.
pub const SEQUENCE_WARNING: i32 = i32::MAX / 10 * 9;

/// What a write needs memory for. That decides how much of the reserve it may use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum GrowthPurpose {
    /// An ephemeral of a session that has few: all of the reserve.
    Lock,
    /// Any other ephemeral, a container, an ACL, or a znode that grows a little: half of the reserve.
    Upkeep,
    /// None of the reserve.
    Data,
}

/// The limits that do not come from the tree.
#[derive(Debug, Default)]
pub(super) struct WriteLimits {
    data_bytes_max: Option<u64>,
    /// Where the reserve begins. That is above the limit if the tree was larger already when the limit was set.
    reserve_from: u64,
    session_ephemerals_max: Option<usize>,
    metrics: Arc<OverloadMetrics>,
    /// Within a multi: the number of the part that is being prepared.
    pub(super) part: Option<usize>,
    /// The first part of this multi that exceeds the limit on data, and the least urgent purpose of all that do.
    excess: Option<(usize, GrowthPurpose)>,
}

impl TxnPreparer {
    /// Sets `maxEphemeralsPerSession`, and where refusals are counted. No txn may be prepared yet.
    pub fn limit_sessions(&mut self, ephemerals_max: Option<usize>, metrics: Arc<OverloadMetrics>) {
        self.outstanding.counts_ephemerals = ephemerals_max.is_some();
        (self.limits.session_ephemerals_max, self.limits.metrics) = (ephemerals_max, metrics);
    }

    /// Sets the size above which writes that add data are refused, bytes.
    pub fn limit_data(&mut self, bytes_max: u64, tree: &Tree) {
        if self.limits.data_bytes_max.replace(bytes_max) != Some(bytes_max) {
            let used = self.future_bytes(tree);
            let is_beyond_reserve = used > bytes_max.saturating_add(bytes_max / RESERVE_PART);
            self.limits.reserve_from = if is_beyond_reserve { used } else { bytes_max };
        }
    }

    /// The tree's memory after all proposed txns, bytes.
    fn future_bytes(&self, tree: &Tree) -> u64 {
        tree.memory_bytes().saturating_add_signed(self.outstanding.usage.memory_bytes())
    }

    /// Checks all limits for a new znode with `length` bytes of data.
    pub(super) fn check_new_znode(
        &mut self,
        context: &TxnContext<'_>,
        path: &str,
        length: usize,
        kind: CreateKind,
    ) -> Result<(), ErrorCode> {
        let (added, session) = (QuotaUsage { count: 1, bytes: length as i64 }, context.header.session);
        self.check_quota(context, path, added)?;
        if kind == CreateKind::Ephemeral {
            self.check_ephemerals(context, path)?;
        }
        self.check_memory(context, path, memory_growth(added, path.len()), |this| match kind {
            CreateKind::Ephemeral if this.outstanding.ephemerals_at_most(context.tree, session) < FEW_EPHEMERALS => {
                GrowthPurpose::Lock
            }
            CreateKind::Ephemeral | CreateKind::Container => GrowthPurpose::Upkeep,
            CreateKind::Persistent | CreateKind::Ttl(_) => GrowthPurpose::Data,
        })
    }

    /// Checks that there is memory for a znode's data to grow by `bytes`.
    #[inline]
    pub(super) fn check_new_data(&mut self, context: &TxnContext<'_>, path: &str, bytes: i64) -> Result<(), ErrorCode> {
        let purpose = if bytes <= SMALL_GROWTH_BYTES { GrowthPurpose::Upkeep } else { GrowthPurpose::Data };
        self.check_memory(context, path, bytes, |_| purpose)
    }

    /// Checks that there is memory for a znode's new ACL. An operator may need it to lock out the client that leaks.
    pub(super) fn check_new_acl(&mut self, context: &TxnContext<'_>, path: &str, acl: &[u8]) -> Result<(), ErrorCode> {
        let bytes = if context.tree.has_acl(acl) { 0 } else { acl.len() as i64 };
        self.check_memory(context, path, bytes, |_| GrowthPurpose::Upkeep)
    }

    #[inline]
    fn check_memory(
        &mut self,
        context: &TxnContext<'_>,
        path: &str,
        growth: i64,
        purpose: impl FnOnce(&Self) -> GrowthPurpose,
    ) -> Result<(), ErrorCode> {
        let Some(bytes_max) = self.limits.data_bytes_max.filter(|_| growth > 0) else { return Ok(()) };
        let needed = self.future_bytes(context.tree).saturating_add_signed(growth);
        if needed <= bytes_max {
            return Ok(());
        }
        let purpose = purpose(self);
        let Some(part) = self.limits.part else { return self.use_reserve(path, (needed, growth), purpose) };
        // Later parts may free as much.
        let (_, least_urgent) = self.limits.excess.get_or_insert((part, purpose));
        *least_urgent = purpose.max(*least_urgent);
        Ok(())
    }

    /// Begins a multi. Returns what [`TxnPreparer::end_multi`] needs.
    pub(super) const fn begin_multi(&mut self) -> i64 {
        self.limits.excess = None;
        self.outstanding.usage.memory_bytes()
    }

    /// All parts of a multi are prepared. Returns the part that fails because the multi as a whole needs too much memory.
    pub(super) fn end_multi<'a>(
        &self,
        tree: &Tree,
        before: i64,
        path_of: impl FnOnce(usize) -> &'a str,
    ) -> Option<(usize, ErrorCode)> {
        let (part, purpose) = self.limits.excess?;
        let growth = self.outstanding.usage.memory_bytes() - before;
        self.use_reserve(path_of(part), (self.future_bytes(tree), growth), purpose).err().map(|error| (part, error))
    }

    /// Decides about a txn that adds `growth` bytes, so that the tree takes `needed` bytes.
    #[cold]
    fn use_reserve(&self, path: &str, (needed, growth): (u64, i64), purpose: GrowthPurpose) -> Result<(), ErrorCode> {
        let max = self.limits.data_bytes_max.unwrap_or(u64::MAX);
        let allowed = match purpose {
            GrowthPurpose::Lock if growth <= SMALL_TXN_BYTES => {
                self.limits.reserve_from.saturating_add(max / RESERVE_PART)
            }
            GrowthPurpose::Upkeep if growth <= SMALL_TXN_BYTES => {
                self.limits.reserve_from.saturating_add(max / RESERVE_PART / 2)
            }
            GrowthPurpose::Lock | GrowthPurpose::Upkeep | GrowthPurpose::Data => max,
        };
        if growth <= 0 || needed <= allowed {
            return Ok(());
        }
        if self.limits.metrics.reach(ClientLimit::Data) {
            tracing::warn!(
                path = cut(path),
                bytes = growth,
                max,
                "refusing a write: the data would exceed dataMaxBytes; delete znodes, or give the servers more memory"
            );
        }
        Err(ErrorCode::QUOTA_EXCEEDED)
    }

    fn check_ephemerals(&self, context: &TxnContext<'_>, path: &str) -> Result<(), ErrorCode> {
        let (Some(max), session) = (self.limits.session_ephemerals_max, context.header.session) else { return Ok(()) };
        if context.tree.num_ephemerals_of(session) as i64 + self.outstanding.usage.ephemerals(session) < max as i64 {
            return Ok(());
        }
        if self.limits.metrics.reach(ClientLimit::Ephemerals) {
            tracing::warn!(%session, path = cut(path), max, "refusing an ephemeral: its session has reached maxEphemeralsPerSession");
        }
        Err(ErrorCode::QUOTA_EXCEEDED)
    }

    /// Checks the quota (semantics.md 8). Unlike in Apache, the txns in flight count, and what shrinks is always allowed.
    #[inline]
    pub(super) fn check_quota(&self, context: &TxnContext<'_>, path: &str, added: QuotaUsage) -> Result<(), ErrorCode> {
        if self.config.enforce_quota { self.enforce_quota(context, path, added) } else { Ok(()) }
    }

    fn enforce_quota(&self, context: &TxnContext<'_>, path: &str, added: QuotaUsage) -> Result<(), ErrorCode> {
        let Some((subject, limits, applied)) = context.tree.quota_of(path) else { return Ok(()) };
        let pending = self.outstanding.usage.quota(subject);
        let usage = QuotaUsage { count: applied.count + pending.count, bytes: applied.bytes + pending.bytes };
        let over = |limit: i64, used: i64, more: i64| limit > -1 && more > 0 && used + more > limit;
        if over(limits.count_hard, usage.count, added.count) || over(limits.bytes_hard, usage.bytes, added.bytes) {
            if self.limits.metrics.reach(ClientLimit::HardQuota) {
                tracing::warn!(
                    quota = cut(subject),
                    path = cut(path),
                    ?limits,
                    ?usage,
                    "a write would exceed a hard quota, and is refused"
                );
            }
            self.config.namespaces.count_quota_exceeded(path);
            return Err(ErrorCode::QUOTA_EXCEEDED);
        }
        let over_soft = |hard: i64, soft: i64, used: i64, more: i64| hard < 0 && over(soft, used, more);
        let is_over = over_soft(limits.count_hard, limits.count, usage.count, added.count)
            || over_soft(limits.bytes_hard, limits.bytes, usage.bytes, added.bytes);
        if is_over && self.limits.metrics.reach(ClientLimit::SoftQuota) {
            tracing::warn!(quota = cut(subject), ?limits, ?usage, "a write exceeds a soft quota");
        }
        Ok(())
    }

    /// Warns if the sequence numbers below `parent` are running out. After the last one, they stay the same.
    pub(super) fn check_sequence_number(&self, parent: &str, number: i32) {
        if (0..SEQUENCE_WARNING).contains(&number) || !self.limits.metrics.reach(ClientLimit::SequenceNumbers) {
            return;
        }
        *self.limits.metrics.short_of_numbers.lock() = Some(parent.to_owned());
        tracing::warn!(
            path = cut(parent),
            number,
            max = i32::MAX,
            "the sequence numbers below this znode are running out, and then sequential creates fail with NodeExists; \
             delete the znode and create it again to restart them from 0"
        );
    }

    /// Whether other servers accept a record of this length.
    #[inline]
    pub(super) fn fits(&self, record: &BytesMut) -> bool {
        record.len() + TxnDigest::LENGTH <= self.config.record_bytes_max
    }

    /// Refuses records that are too long for other servers. An ACL in a record can be longer than the one in the request.
    #[inline]
    pub(super) fn check_length(&self, path: &str, record: &BytesMut) -> Result<(), ErrorCode> {
        if self.fits(record) {
            return Ok(());
        }
        self.log_too_large(path, record.len(), "a txn may have jute.maxbuffer plus jute.maxbuffer.extrasize bytes");
        Err(ErrorCode::MARSHALLING)
    }

    /// The ACL to store for one that a client has sent.
    #[inline]
    pub(super) fn stored_acl<'a>(
        &self,
        context: &TxnContext<'_>,
        path: &str,
        acl: AclBytes<'a>,
    ) -> Result<Cow<'a, [u8]>, ErrorCode> {
        self.config.auth.expand(acl, context.identities).map_err(|refusal| {
            if let AclRefusal::TooLong(bytes) = refusal {
                self.log_too_large(path, bytes, "the auth entries of an ACL may expand to 256 KiB");
            }
            refusal.into()
        })
    }

    #[cold]
    pub(super) fn log_too_large(&self, path: &str, size: usize, limit: &str) {
        super::super::early_refusal::log_too_large(&self.limits.metrics, path, size, limit);
    }
}
