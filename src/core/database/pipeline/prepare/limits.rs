//! The limits on writes: the memory for the tree, quotas, a session's ephemerals, and the size of a txn (docs/operator-guide/overload.md).
//!
//! Above `dataMaxBytes` lies the *reserve*, in which small writes are still accepted, so that locks and elections keep working.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::BytesMut;
use tracing::warn;

use super::multi::FailedPart;
use super::{PrepareConfig, TxnContext, TxnPreparer};
use crate::config::DataLimit;
use crate::database::auth::{AclRefusal, PathAccess, is_operator_action, touches_settings};
use crate::database::pipeline::activity::abbreviate;
use crate::database::pipeline::pending_usage::memory_growth;
use crate::database::tree::{QuotaUsage, Tree};
use crate::metrics::ClientLimit;
use crate::wire::ids::SessionId;
use crate::wire::path::{RAISE_COUNTER, covers};
use crate::wire::proto::{AclBytes, ErrorCode, OpCode};
use crate::wire::txn::{CreateKind, TxnDigest};

/// A txn that adds more than this cannot use the reserve, bytes.
const SMALL_TXN_BYTES: i64 = 4096;
/// A znode that grows by no more than this is a counter or a state, such as the epoch that an election raises, bytes.
const SMALL_GROWTH_BYTES: i64 = 64;
/// A session with this many ephemerals may be leaking them, and gets only half of the reserve.
const FEW_EPHEMERALS: usize = 64;
/// A leak usually piles znodes up below one parent. A parent with fewer children than this shows no sign of that.
const FEW_CHILDREN: u32 = 64;
/// A session that has added this much above the limit, or an eighth of the reserve, may be the one that leaks, bytes.
const SESSION_RESERVE_BYTES: u64 = 16 << 10;
/// From this sequence number on, the operator is warned: nine tenths of them are used.
pub const SEQUENCE_WARNING: i32 = i32::MAX / 10 * 9;

/// How much of the reserve a small write may use, in quarters. The less it looks like a leak, the more it gets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ReserveShare {
    Nothing = 0,
    /// Any ephemeral or container, an ACL, a znode that grows a little, or any write of a session that has added little.
    Upkeep = 2,
    /// A write of a session that has added little, except for a create below a parent with many children. Hadoop's failover needs this.
    State = 3,
    /// An ephemeral of a session that has few.
    Lock = 4,
}

/// The limits that do not come from the tree.
#[derive(Debug, Default)]
pub(super) struct WriteLimits {
    data_bytes_max: Option<u64>,
    /// Where the reserve begins. That is above the limit if the tree was larger already when the limit was set.
    reserve_from: u64,
    /// The bytes that sessions have added, less those that they have freed, since the tree has reached the limit.
    reserve_users: BTreeMap<SessionId, u64>,
    /// Within a multi: the number of the part that is being prepared.
    pub(super) part: Option<usize>,
    excess: Option<MultiExcess>,
}

/// Parts of the current multi exceed the limit on data.
#[derive(Clone, Copy, Debug)]
struct MultiExcess {
    /// The number of the first of those parts. It gets the error.
    first_part: usize,
    /// The least share of the reserve that any of those parts may use.
    share: ReserveShare,
}

/// Whether a write that adds `more` exceeds a quota. A negative `limit` is no quota.
const fn exceeds_quota(limit: i64, used: i64, more: i64) -> bool {
    limit >= 0 && more > 0 && used + more > limit
}

impl TxnPreparer {
    /// Applies the settings in effect.
    pub fn configure(&mut self, config: PrepareConfig) {
        self.outstanding.counts_ephemerals = config.settings.memory.session_ephemerals_max.is_some();
        self.config = config;
    }

    /// Checks the rules that keep applications apart, and away from the shared settings.
    #[inline]
    pub(super) fn check_path(&self, context: &TxnContext<'_>, path: &str, access: PathAccess) -> Result<(), ErrorCode> {
        // The path after this prefix is checked once the request has failed as an ordinary one.
        if !self.config.auth.confinement.is_empty() && covers(RAISE_COUNTER, path) {
            return Err(ErrorCode::NO_NODE);
        }
        let is_sharing = self.config.settings.sharing.is_enabled;
        if touches_settings(context.tree, is_sharing, path, access) && !is_operator_action(context.identities) {
            return Err(ErrorCode::NO_AUTH);
        }
        self.config.auth.check_path(&self.config.metrics.overload, context.identities, path, access)
    }

    /// Sets the size above which writes that add data are refused, bytes.
    pub fn limit_data(&mut self, bytes_max: u64, tree: &Tree) {
        let used = self.future_bytes(tree);
        if self.limits.data_bytes_max != Some(bytes_max) {
            self.limits.data_bytes_max = Some(bytes_max);
            let reserve_bytes = 4 * DataLimit::reserve_quarter(bytes_max);
            let is_beyond_reserve = used > bytes_max.saturating_add(reserve_bytes);
            self.limits.reserve_from = if is_beyond_reserve { used } else { bytes_max };
        }
        if used < bytes_max {
            self.limits.reserve_users.clear();
        }
    }

    /// A txn is prepared, before which the pending txns added `before` bytes. Above the limit, its session is charged for it.
    #[inline]
    pub(super) fn charge_reserve(&mut self, context: &TxnContext<'_>, before: i64) {
        let growth = self.outstanding.usage.memory_bytes() - before;
        if growth != 0 && self.limits.data_bytes_max.is_some_and(|max| self.future_bytes(context.tree) > max) {
            let session = context.header.session;
            let charged = self.limits.reserve_users.remove(&session).unwrap_or(0);
            let charged = charged.saturating_add_signed(growth);
            if charged > 0 {
                self.limits.reserve_users.insert(session, charged);
            }
        }
        if context.header.op == OpCode::CLOSE_SESSION {
            self.limits.reserve_users.remove(&context.header.session);
        }
    }

    /// `share`, if the session has added little above the limit.
    fn if_modest(&self, context: &TxnContext<'_>, share: ReserveShare) -> ReserveShare {
        let allowance = self.limits.data_bytes_max.map_or(0, DataLimit::reserve_quarter) / 2;
        let used = self.limits.reserve_users.get(&context.header.session).copied().unwrap_or(0);
        if used < allowance.min(SESSION_RESERVE_BYTES) { share } else { ReserveShare::Nothing }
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
        siblings: u32,
    ) -> Result<(), ErrorCode> {
        let added = QuotaUsage { count: 1, bytes: length as i64 };
        let session = context.header.session;
        self.check_quota(context, path, added)?;
        if kind == CreateKind::Ephemeral {
            self.check_ephemerals(context, path)?;
        }
        let modest_share = if siblings < FEW_CHILDREN { ReserveShare::State } else { ReserveShare::Upkeep };
        self.check_memory(context, path, memory_growth(added, path.len()), |this| match kind {
            CreateKind::Ephemeral if this.outstanding.ephemerals_at_most(context.tree, session) < FEW_EPHEMERALS => {
                ReserveShare::Lock
            }
            CreateKind::Ephemeral | CreateKind::Container => {
                this.if_modest(context, modest_share).max(ReserveShare::Upkeep)
            }
            CreateKind::Persistent | CreateKind::Ttl(_) => this.if_modest(context, modest_share),
        })
    }

    /// Checks that there is memory for a znode's data to grow by `bytes`.
    #[inline]
    pub(super) fn check_new_data(&mut self, context: &TxnContext<'_>, path: &str, bytes: i64) -> Result<(), ErrorCode> {
        let least = if bytes <= SMALL_GROWTH_BYTES { ReserveShare::Upkeep } else { ReserveShare::Nothing };
        self.check_memory(context, path, bytes, |this| this.if_modest(context, ReserveShare::State).max(least))
    }

    /// Checks that there is memory for a znode's new ACL. An operator may need it to lock out the client that leaks.
    pub(super) fn check_new_acl(&mut self, context: &TxnContext<'_>, path: &str, acl: &[u8]) -> Result<(), ErrorCode> {
        let bytes = if context.tree.has_acl(acl) { 0 } else { acl.len() as i64 };
        self.check_memory(context, path, bytes, |this| {
            this.if_modest(context, ReserveShare::State).max(ReserveShare::Upkeep)
        })
    }

    /// Checks that the tree may grow by `growth` bytes. `share` is only asked if that exceeds the limit.
    #[inline]
    fn check_memory(
        &mut self,
        context: &TxnContext<'_>,
        path: &str,
        growth: i64,
        share: impl FnOnce(&Self) -> ReserveShare,
    ) -> Result<(), ErrorCode> {
        let Some(bytes_max) = self.limits.data_bytes_max else { return Ok(()) };
        if growth <= 0 {
            return Ok(());
        }
        let needed = self.future_bytes(context.tree).saturating_add_signed(growth);
        if needed <= bytes_max || is_operator_action(context.identities) {
            return Ok(());
        }
        let share = share(self);
        let Some(part) = self.limits.part else { return self.use_reserve(path, needed, growth, share) };
        // Later parts of the multi may free as much, so `end_multi` decides.
        let excess = self.limits.excess.get_or_insert(MultiExcess { first_part: part, share });
        excess.share = excess.share.min(share);
        Ok(())
    }

    /// Begins a multi. Returns what [`TxnPreparer::end_multi`] needs.
    pub(super) const fn begin_multi(&mut self) -> i64 {
        self.limits.excess = None;
        self.outstanding.usage.memory_bytes()
    }

    /// Ends a multi whose parts are all prepared. `before` is what [`TxnPreparer::begin_multi`] has returned.
    /// Returns the part that fails because the multi as a whole needs too much memory.
    pub(super) fn end_multi<'a>(
        &self,
        tree: &Tree,
        before: i64,
        path_of: impl FnOnce(usize) -> &'a str,
    ) -> Option<FailedPart> {
        let MultiExcess { first_part, share } = self.limits.excess?;
        let growth = self.outstanding.usage.memory_bytes() - before;
        match self.use_reserve(path_of(first_part), self.future_bytes(tree), growth, share) {
            Ok(()) => None,
            Err(error) => Some(FailedPart { at: first_part, error }),
        }
    }

    /// Decides about a txn that adds `growth` bytes, so that the tree takes `needed` bytes.
    #[cold]
    fn use_reserve(&self, path: &str, needed: u64, growth: i64, share: ReserveShare) -> Result<(), ErrorCode> {
        let max = self.limits.data_bytes_max.unwrap_or(u64::MAX);
        let allowed = if share == ReserveShare::Nothing || growth > SMALL_TXN_BYTES {
            max
        } else {
            let share_bytes = share as u64 * DataLimit::reserve_quarter(max);
            self.limits.reserve_from.saturating_add(share_bytes)
        };
        if growth <= 0 || needed <= allowed {
            return Ok(());
        }
        if self.config.metrics.overload.reach(ClientLimit::Data) {
            warn!(
                path = abbreviate(path),
                bytes = growth,
                max,
                "refusing a write: the data would exceed dataMaxBytes; delete znodes, or give the servers more memory"
            );
        }
        Err(self.config.settings.memory.error_code.into())
    }

    fn check_ephemerals(&self, context: &TxnContext<'_>, path: &str) -> Result<(), ErrorCode> {
        let Some(max) = self.config.settings.memory.session_ephemerals_max else { return Ok(()) };
        let session = context.header.session;
        let applied = context.tree.num_ephemerals_of(session) as i64;
        let pending = self.outstanding.usage.ephemerals(session);
        if applied + pending < max as i64 {
            return Ok(());
        }
        if self.config.metrics.overload.reach(ClientLimit::Ephemerals) {
            warn!(%session, path = abbreviate(path), max, "refusing an ephemeral: its session has reached maxEphemeralsPerSession");
        }
        Err(self.config.settings.memory.error_code.into())
    }

    /// Checks the quota (semantics.md 8). Unlike in Apache, the txns in flight count, and what shrinks is always allowed.
    #[inline]
    pub(super) fn check_quota(&self, context: &TxnContext<'_>, path: &str, added: QuotaUsage) -> Result<(), ErrorCode> {
        if self.config.settings.enforce_quota { self.enforce_quota(context, path, added) } else { Ok(()) }
    }

    fn enforce_quota(&self, context: &TxnContext<'_>, path: &str, added: QuotaUsage) -> Result<(), ErrorCode> {
        let Some((subject, limits, applied)) = context.tree.quota_of(path) else { return Ok(()) };
        let pending = self.outstanding.usage.quota(subject);
        let usage = QuotaUsage { count: applied.count + pending.count, bytes: applied.bytes + pending.bytes };
        let exceeds_hard_count = exceeds_quota(limits.count_hard, usage.count, added.count);
        let exceeds_hard_bytes = exceeds_quota(limits.bytes_hard, usage.bytes, added.bytes);
        if (exceeds_hard_count || exceeds_hard_bytes)
            && !is_operator_action(context.identities)
            && self.config.auth.enforces_quota(&self.config.metrics.overload, subject)
        {
            if self.config.metrics.overload.reach(ClientLimit::HardQuota) {
                warn!(
                    quota = abbreviate(subject),
                    path = abbreviate(path),
                    ?limits,
                    ?usage,
                    "a write would exceed a hard quota, and is refused"
                );
            }
            self.config.metrics.namespaces().count_quota_exceeded(path);
            return Err(ErrorCode::QUOTA_EXCEEDED);
        }
        // A soft quota applies only where there is no hard one.
        let exceeds_soft_count = limits.count_hard < 0 && exceeds_quota(limits.count, usage.count, added.count);
        let exceeds_soft_bytes = limits.bytes_hard < 0 && exceeds_quota(limits.bytes, usage.bytes, added.bytes);
        if (exceeds_soft_count || exceeds_soft_bytes) && self.config.metrics.overload.reach(ClientLimit::SoftQuota) {
            warn!(quota = abbreviate(subject), ?limits, ?usage, "a write exceeds a soft quota");
        }
        Ok(())
    }

    /// Refuses the number at which the counter of `parent` stops. Two contenders for a lock would both get it, and the later one
    /// could sort first.
    pub(super) fn check_sequence_number(&self, parent: &str, number: i32) -> Result<(), ErrorCode> {
        if !(0..SEQUENCE_WARNING).contains(&number) {
            self.warn_of_sequence_number(parent, number);
        }
        // Apache responds with the same error there, but only while a child has the same name.
        if number == i32::MAX { Err(ErrorCode::NODE_EXISTS) } else { Ok(()) }
    }

    fn warn_of_sequence_number(&self, parent: &str, number: i32) {
        let is_logged = self.config.metrics.overload.reach(ClientLimit::SequenceNumbers);
        if !is_logged {
            return;
        }
        *self.config.metrics.overload.short_of_numbers.lock() = Some(parent.to_owned());
        warn!(
            path = abbreviate(parent),
            number,
            max = i32::MAX,
            "the sequence numbers below this znode are running out, and then sequential creates fail with NodeExists; \
             delete the znode and create it again to restart them from 0"
        );
    }

    /// Whether other servers accept a record of this length.
    #[inline]
    pub(super) fn fits(&self, record: &BytesMut) -> bool {
        record.len() + TxnDigest::LENGTH <= self.config.settings.record_bytes_max()
    }

    /// Refuses records that are too long for other servers. An ACL in a record can be longer than the one in the request.
    #[inline]
    pub(super) fn check_length(&self, path: &str, record: &BytesMut) -> Result<(), ErrorCode> {
        if self.fits(record) {
            return Ok(());
        }
        self.log_too_large(
            path,
            record.len(),
            "a txn is limited to jute.maxbuffer plus jute.maxbuffer.extrasize bytes",
        );
        Err(ErrorCode::BAD_ARGUMENTS)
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
        super::super::early_refusal::log_too_large(&self.config.metrics.overload, path, size, limit);
    }
}
