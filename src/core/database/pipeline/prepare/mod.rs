//! Validates writes and turns them into txns. The checks run in the order of semantics.md 4; the first one that fails
//! determines the error. A refused write becomes an error txn, because it consumes a zxid (semantics.md 2).

mod clickhouse;
mod limits;
mod multi;
mod raised_counters;
mod request_shape;
#[cfg(test)]
mod tests;
mod unsafe_for_apache;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
pub use limits::SEQUENCE_WARNING;
pub use request_shape::{makes_ephemeral, may_take_or_release_lock, multi_result_ops};
pub use unsafe_for_apache::refuse_unsafe_for_apache;

use self::limits::WriteLimits;
use super::bulk_work::BulkPace;
use super::early_refusal::{CHECKS_LIMIT, are_too_many_checks};
use super::outstanding_changes::{ChangeCounts, FutureAcl, FutureContents, FutureZnode, OutstandingChanges};
use crate::config::{Config, Secret};
use crate::database::auth::{AuthConfig, Identity, PathAccess};
use crate::database::tree::{
    ContentCrc, QuotaUsage, SecretZnode, SettingsZnode, StoredStat, TTL_MAX_MS, Tree, ZnodeOwner, ZnodeRef,
    is_quota_of_root,
};
use crate::metrics::Metrics;
use crate::pulse::Pulse;
use crate::time::{Now, SessionTimeout};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::jute::{JuteError, JuteWrite};
use crate::wire::path;
use crate::wire::proto::{
    AclBytes, Check, CheckVersion, Create, CreateFlags, ErrorCode, MultiOp, OpCode, Perms, Reconfig, Request, SetAcl,
    SetData,
};
use crate::wire::txn::{CreateKind, CreateTxn, SetAclTxn, SetDataTxn, Txn, TxnDigest, TxnHeader};

/// The settings that decide what is allowed.
#[derive(Clone, Debug)]
pub struct PrepareConfig {
    /// How clients authenticate, and what ACLs allow.
    pub auth: Arc<AuthConfig>,
    /// The settings in effect.
    pub settings: Arc<Config>,
    /// Where refusals are counted.
    pub metrics: Arc<Metrics>,
    /// How many txns a leader's epoch can have. `None` on a standalone server, whose counter rolls over into the next epoch.
    pub epoch_txns_max: Option<u32>,
}

/// The result of preparing a request.
#[derive(Debug)]
pub enum Prepared {
    /// A txn with the next zxid.
    Txn {
        /// Its zxid.
        zxid: Zxid,
        /// The log record: header, content and digest.
        body: Bytes,
        /// For a successful multi: the op code under which the result of each part is sent.
        result_ops: Box<[OpCode]>,
    },
    /// The request cannot be decoded: it is answered without a txn (client-protocol.md 5.3).
    Refused(ErrorCode),
    /// The zxids of this epoch are used up. The leader must step down, so that a new epoch begins.
    EpochFull,
}

/// Prepares the writes of all clients sequentially, as ZooKeeper's PrepRequestProcessor does.
#[derive(Debug)]
pub struct TxnPreparer {
    config: PrepareConfig,
    outstanding: OutstandingChanges,
    limits: WriteLimits,
    /// Counts the txns that no client has requested.
    pub(crate) pace: BulkPace,
    /// Counts the steps of a long txn.
    pub(crate) pulse: Arc<Pulse>,
    last_zxid: Zxid,
    /// A buffer in which log records are encoded one after the other. Each is then split off.
    arena: BytesMut,
}

const ARENA_BYTES: usize = 64 * 1024;
/// A size that is sufficient for most records.
const RECORD_BYTES: usize = 1024;

/// The client that requests a write.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The client's session.
    pub session: SessionId,
    /// The client's id for the request.
    pub cxid: i32,
    /// The identities of the client.
    pub identities: &'a [Identity],
    /// Whether it is a local session, which only one server knows: it cannot own ephemerals (semantics.md 7).
    pub is_local: bool,
}

impl Requester<'_> {
    const fn of(session: SessionId, cxid: i32) -> Self {
        Self { session, cxid, identities: &[], is_local: false }
    }
}

/// What all steps of preparing one txn need.
struct TxnContext<'a> {
    tree: &'a Tree,
    identities: &'a [Identity],
    is_local: bool,
    header: TxnHeader,
}

/// What a create makes.
#[derive(Clone, Copy)]
struct CreateMode {
    kind: CreateKind,
    /// Whether a sequence number is appended to the path.
    is_sequential: bool,
}

impl TxnPreparer {
    /// Prepares txns after `last_zxid`, which `tree` has applied.
    #[must_use]
    pub fn new(config: PrepareConfig, tree: &Tree, last_zxid: Zxid) -> Self {
        let outstanding = OutstandingChanges::new(tree.options().hash_seed, tree.digest());
        Self {
            config,
            outstanding,
            limits: WriteLimits::default(),
            pace: BulkPace::default(),
            pulse: Arc::default(),
            last_zxid,
            arena: BytesMut::new(),
        }
    }

    /// The zxid of the last prepared txn.
    #[must_use]
    pub const fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Removes the changes up to `zxid`, which the tree now contains.
    pub fn applied(&mut self, zxid: Zxid) -> ChangeCounts {
        self.pace.applied(zxid);
        self.outstanding.applied(zxid)
    }

    /// Prepares a client's write.
    pub fn request(&mut self, now: Now, tree: &Tree, requester: Requester<'_>, op: OpCode, body: &[u8]) -> Prepared {
        let request = match Request::decode(op, body) {
            Ok((_, request)) => request,
            // As in Apache, a malformed multi takes a zxid (semantics.md 4.6), but not one with a null ACL.
            Err(error) if op == OpCode::MULTI && error != nom::Err::Error(JuteError::Null) => {
                return self.refuse(now, tree, requester.session, requester.cxid, ErrorCode::MARSHALLING);
            }
            Err(_) => return Prepared::Refused(ErrorCode::MARSHALLING),
        };
        // Apache checks the paths of all parts before it prepares the first one. At that time the multi has its zxid.
        if let Request::Multi(ops) = &request
            && ops.iter().any(|op| op.path().is_none())
        {
            return self.refuse(now, tree, requester.session, requester.cxid, ErrorCode::MARSHALLING);
        }
        // ClickHouse's extensions are logged as a multi, so that Apache servers can read it.
        let op = if let Request::ClickHouseWrite(_) = request { OpCode::MULTI } else { op };
        // The record contains the data of the request. With enough room for it, the arena is not copied while it grows.
        self.arena.reserve(body.len() + RECORD_BYTES);
        self.txn(now, tree, requester, op, |this, context, out| this.client_write(context, &request, out))
    }

    /// Whether a multi would delay all other clients.
    fn takes_too_long(&self, ops: &[MultiOp<'_>], identities: &[Identity]) -> bool {
        let limit = if are_too_many_checks(ops.len(), identities) {
            CHECKS_LIMIT
        } else if self.removes_too_much(ops) {
            "the number of removeRecursive operations in a multi, times the number of znodes with pending changes, \
             must not exceed 16,777,216"
        } else {
            return false;
        };
        self.log_too_large(ops.first().and_then(MultiOp::path).unwrap_or_default(), ops.len(), limit);
        true
    }

    /// Prepares an error txn for a write whose session is closed or closing.
    pub fn refuse(&mut self, now: Now, tree: &Tree, session: SessionId, cxid: i32, error: ErrorCode) -> Prepared {
        self.txn(now, tree, Requester::of(session, cxid), OpCode::ERROR, |_, _, _| Err(error))
    }

    /// Prepares a reconfiguration. `next` returns the text of the new configuration for a zxid. The ACL is checked last
    /// (semantics.md 4.7), with one exception: if `next` returns `None`, clients without permission get `NO_AUTH`, and others
    /// `BAD_ARGUMENTS`.
    pub fn reconfig(
        &mut self,
        now: Now,
        tree: &Tree,
        requester: Requester<'_>,
        body: &[u8],
        next: impl FnOnce(&Reconfig<'_>, Zxid) -> Result<Option<String>, ErrorCode>,
    ) -> Prepared {
        let Ok((_, Request::Reconfig(request))) = Request::decode(OpCode::RECONFIG, body) else {
            return Prepared::Refused(ErrorCode::MARSHALLING);
        };
        self.txn(now, tree, requester, OpCode::RECONFIG, |this, context, out| {
            if !this.config.settings.reconfig {
                return Err(ErrorCode::RECONFIG_DISABLED);
            }
            this.check_path(context, path::CONFIG, PathAccess::Change)?;
            let text = next(&request, context.header.zxid)?;
            let before = this.outstanding.find(context.tree, path::CONFIG).ok_or(ErrorCode::NO_NODE)?;
            this.check_acl(context, &before, Perms::WRITE)?;
            let text = text.ok_or(ErrorCode::BAD_ARGUMENTS)?;
            this.put_config(context, &before, &text, out);
            Ok(Box::default())
        })
    }

    fn put_config(&mut self, context: &TxnContext<'_>, before: &FutureZnode, text: &str, out: &mut BytesMut) {
        // As in Apache, the version is always -1.
        let txn = SetDataTxn { path: path::CONFIG.into(), data: Some(text.as_bytes()), version: -1 };
        Txn::SetData(txn).encode(OpCode::RECONFIG, out);
        let mut after = before.clone();
        after.stat.version = -1;
        after.stat.mzxid = context.header.zxid.0;
        after.stat.mtime = context.header.time_ms;
        after.data_length = text.len();
        after.contents = self.contents(path::CONFIG, Some(text.as_bytes()));
        self.outstanding.change(context.header.zxid, context.tree, path::CONFIG, Some(before), Some(after));
    }

    /// Prepares a new session.
    pub fn create_session(&mut self, now: Now, tree: &Tree, session: SessionId, timeout: SessionTimeout) -> Prepared {
        self.txn(now, tree, Requester::of(session, 0), OpCode::CREATE_SESSION, |_, _, out| {
            out.int(timeout.0);
            Ok(Box::default())
        })
    }

    /// Prepares the txn that stores the generated session secret.
    pub fn store_secret(&mut self, now: Now, tree: &Tree, secret: &Secret) -> Prepared {
        let identities = self.config.auth.action_identities("zkd");
        let encoded = AclBytes::encode_list(&[SettingsZnode::ACL]);
        let acl = AclBytes::from_valid_bytes(&encoded);
        let create = |path: &'static str, data| {
            MultiOp::Create(Create {
                op: OpCode::CREATE,
                path: Some(path.into()),
                data: Some(data),
                acl,
                flags: 0,
                ttl_ms: -1,
            })
        };
        let ops = [create(SecretZnode::PARENT, &[][..]), create(SecretZnode::PATH, secret.0.as_bytes())];
        let requester = Requester { identities: &identities, ..Requester::of(SessionId::NONE, 0) };
        self.txn(now, tree, requester, OpCode::MULTI, |this, context, out| this.multi(context, &ops, out))
    }

    /// Prepares the end of a session. `cxid` is the number of the client's request, or 0 if the session has expired.
    pub fn close_session(&mut self, now: Now, tree: &Tree, session: SessionId, cxid: i32) -> Prepared {
        let prepared =
            self.txn(now, tree, Requester::of(session, cxid), OpCode::CLOSE_SESSION, |this, context, out| {
                this.close(context, out);
                Ok(Box::default())
            });
        self.pace.count_txn(now, &prepared, tree.num_ephemerals_of(session));
        prepared
    }

    /// Prepares the removal of a container or TTL znode by the reaper (semantics.md 4.9).
    pub(super) fn delete_container(&mut self, now: Now, tree: &Tree, path: &str) -> Prepared {
        let nobody = Requester::of(SessionId::NONE, 0);
        let prepared = self.txn(now, tree, nobody, OpCode::DELETE_CONTAINER, |this, context, out| {
            this.reap(context, path, out)?;
            Ok(Box::default())
        });
        self.pace.count_txn(now, &prepared, 1);
        prepared
    }

    /// The zxid of the next txn; `None` if the epoch is full.
    #[inline]
    fn next_zxid(&self) -> Option<Zxid> {
        match (self.last_zxid.next(), self.config.epoch_txns_max) {
            (Some(zxid), Some(max)) if zxid.counter() > max => None,
            (Some(zxid), _) => Some(zxid),
            (None, Some(_)) => None,
            // A standalone server needs no election to begin the next epoch.
            (None, None) => Some(Zxid::new(self.last_zxid.epoch().checked_add(1)?, 0)),
        }
    }

    /// Prepares a txn with the next zxid. `make` checks the request, records its changes in `outstanding`, appends the content of
    /// the log record, and returns the `result_ops`. If it fails, the txn becomes an error txn.
    fn txn(
        &mut self,
        now: Now,
        tree: &Tree,
        requester: Requester<'_>,
        op: OpCode,
        make: impl FnOnce(&mut Self, &TxnContext<'_>, &mut BytesMut) -> Result<Box<[OpCode]>, ErrorCode>,
    ) -> Prepared {
        let Some(zxid) = self.next_zxid() else { return Prepared::EpochFull };
        self.last_zxid = zxid;
        let Requester { session, cxid, identities, is_local } = requester;
        let header = TxnHeader { session, cxid, zxid, time_ms: now.wall.unix_millis(), op };
        let context = TxnContext { tree, identities, is_local, header };
        let mut out = std::mem::take(&mut self.arena);
        out.reserve(RECORD_BYTES);
        header.encode(&mut out);
        let pending_bytes = self.outstanding.usage.memory_bytes();
        let result_ops = match make(self, &context, &mut out) {
            Ok(result_ops) => {
                self.charge_reserve(&context, pending_bytes);
                if self.config.settings.digest {
                    TxnDigest::new(self.outstanding.digest()).encode(&mut out);
                }
                result_ops
            }
            Err(error) => {
                out.clear();
                TxnHeader { op: OpCode::ERROR, ..header }.encode(&mut out);
                out.int(error.0);
                Box::default()
            }
        };
        Prepared::Txn { zxid, body: self.split_off_record(out), result_ops }
    }

    /// Takes the finished record from the arena, and puts the rest of the arena back.
    #[inline]
    fn split_off_record(&mut self, mut out: BytesMut) -> Bytes {
        // A record keeps alive the buffer in which it was encoded. After a large request has failed, its error record of a few
        // bytes must not pin the large buffer.
        let body = if out.len() < RECORD_BYTES && out.capacity() > ARENA_BYTES {
            let body = Bytes::copy_from_slice(&out);
            out.clear();
            body
        } else {
            out.split().freeze()
        };
        if out.capacity() < RECORD_BYTES {
            out = BytesMut::with_capacity(ARENA_BYTES);
        }
        self.arena = out;
        body
    }

    fn client_write(
        &mut self,
        context: &TxnContext<'_>,
        request: &Request<'_>,
        out: &mut BytesMut,
    ) -> Result<Box<[OpCode]>, ErrorCode> {
        match request {
            Request::Create(create) => {
                let mode = self.mode_outside_multi(create)?;
                self.create(context, create, mode, out)?;
            }
            Request::Delete(delete) => self.delete(context, delete, out)?,
            Request::SetData(set_data) => self.set_data(context, set_data, out)?,
            Request::SetAcl(set_acl) => self.set_acl(context, set_acl, out)?,
            Request::Multi(ops) => return self.multi(context, ops, out),
            Request::ClickHouseWrite(write) => self.clickhouse_write(context, write, out)?,
            Request::CloseSession => self.close(context, out),
            Request::Reconfig(_)
            | Request::Exists(_)
            | Request::GetData(_)
            | Request::GetAcl(_)
            | Request::GetChildren(_)
            | Request::GetChildren2(_)
            | Request::Sync(_)
            | Request::Ping
            | Request::MultiRead(_)
            | Request::MultiReadOfWrites
            | Request::CheckWatches(..)
            | Request::RemoveWatches(..)
            | Request::SetWatches(_)
            | Request::GetEphemerals(_)
            | Request::GetAllChildrenNumber(_)
            | Request::AddWatch(..)
            | Request::List(_)
            | Request::ListRecursive(_)
            | Request::Check(_)
            | Request::WhoAmI => unreachable!("{:?} is no write and was not sent here", context.header.op),
        }
        Ok(Box::default())
    }

    /// The kind of znode that a create outside of a multi makes: the op code decides, and flag 4 is ignored (semantics.md 4.1).
    fn mode_outside_multi(&self, create: &Create<'_>) -> Result<CreateMode, ErrorCode> {
        let flags = create.mode().ok_or(ErrorCode::BAD_ARGUMENTS)?;
        self.check_ttl(create, flags)?;
        let kind = match create.op {
            OpCode::CREATE_CONTAINER => CreateKind::Container,
            OpCode::CREATE_TTL if flags.ttl => CreateKind::Ttl(create.ttl_ms),
            // Apache logs a txn for this request and then crashes (client-protocol.md 5.4).
            OpCode::CREATE_TTL => return Err(ErrorCode::BAD_ARGUMENTS),
            _ if flags.ephemeral => CreateKind::Ephemeral,
            _ => CreateKind::Persistent,
        };
        Ok(CreateMode { kind, is_sequential: flags.sequential })
    }

    /// The kind of znode that a create inside a multi makes: the flags decide, except for createContainer. A createTTL
    /// without a TTL is a normal create, as in Apache since 3.9.0.
    fn mode_in_multi(&self, create: &Create<'_>) -> Result<CreateMode, ErrorCode> {
        let flags = create.mode().ok_or(ErrorCode::BAD_ARGUMENTS)?;
        if flags.ttl || create.op != OpCode::CREATE_TTL {
            self.check_ttl(create, flags)?;
        }
        let kind = match create.op {
            OpCode::CREATE_CONTAINER => CreateKind::Container,
            OpCode::CREATE_TTL if flags.ttl => CreateKind::Ttl(create.ttl_ms),
            _ if flags.container => CreateKind::Container,
            _ if flags.ephemeral => CreateKind::Ephemeral,
            _ => CreateKind::Persistent,
        };
        Ok(CreateMode { kind, is_sequential: flags.sequential })
    }

    fn check_ttl(&self, create: &Create<'_>, flags: CreateFlags) -> Result<(), ErrorCode> {
        if flags.ttl && !self.config.settings.extended_types {
            return Err(ErrorCode::UNIMPLEMENTED);
        }
        let fits = if flags.ttl { (1..=TTL_MAX_MS).contains(&create.ttl_ms) } else { create.ttl_ms < 0 };
        if fits { Ok(()) } else { Err(ErrorCode::BAD_ARGUMENTS) }
    }

    /// Prepares a create (semantics.md 4.1 from line 5 on).
    fn create(
        &mut self,
        context: &TxnContext<'_>,
        create: &Create<'_>,
        mode: CreateMode,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let CreateMode { kind, is_sequential } = mode;
        if context.is_local && kind == CreateKind::Ephemeral {
            return Err(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION);
        }
        let asked_path = create.path.as_deref().ok_or(ErrorCode::MARSHALLING)?;
        if asked_path.contains('\0') {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let (parent_path, _) = path::split(asked_path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let acl = self.stored_acl(context, asked_path, create.acl)?;
        let parent = self.outstanding.find(context.tree, parent_path);
        let number = parent.as_ref().map_or(0, |parent| parent.stat.cversion);
        let path: Cow<'_, str> =
            if is_sequential { format!("{asked_path}{number:010}").into() } else { asked_path.into() };
        self.check_path(context, &path, PathAccess::Create)?;
        let parent = parent.ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &parent, Perms::CREATE)?;
        if is_sequential {
            self.check_sequence_number(parent_path, number)?;
        }
        path::validate(&path).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
        if self.outstanding.find(context.tree, &path).is_some() {
            return Err(ErrorCode::NODE_EXISTS);
        }
        if let ZnodeOwner::Session(_) = ZnodeOwner::from_stored(parent.stat.owner, context.tree.options().ttl_encoding)
        {
            return Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS);
        }
        if is_quota_of_root(&path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let length = create.data.map_or(0, <[u8]>::len);
        self.check_new_znode(context, &path, length, kind, parent.num_children)?;

        let parent_cversion = number.wrapping_add(1);
        let acl_bytes = AclBytes::from_valid_bytes(&acl);
        CreateTxn { path: path.as_ref().into(), data: create.data, acl: acl_bytes, kind, parent_cversion }.encode(out);
        self.check_length(&path, out)?;
        self.change_parent(context, parent_path, &parent, 1);
        let contents = self.contents(&path, create.data);
        let znode = FutureZnode {
            stat: new_stat(&context.header, kind),
            num_children: 0,
            data_length: length,
            acl: FutureAcl::new(&acl, context.tree),
            contents,
        };
        self.outstanding.change(context.header.zxid, context.tree, &path, None, Some(znode));
        Ok(())
    }

    /// Prepares a delete (semantics.md 4.2).
    fn delete(
        &mut self,
        context: &TxnContext<'_>,
        delete: &CheckVersion<'_>,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let path = delete.path.as_deref().ok_or(ErrorCode::MARSHALLING)?;
        if path.contains('\0') || path::RESERVED.contains(&path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let (parent_path, _) = path::split(path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        self.check_path(context, path, PathAccess::Change)?;
        let parent = self.outstanding.find(context.tree, parent_path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &parent, Perms::DELETE)?;
        let znode = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        check_version(delete.version, znode.stat.version)?;
        if znode.num_children > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        Txn::Delete(path.into()).encode(OpCode::DELETE, out);
        self.check_length(path, out)?;
        self.remove(context, path, &znode);
        Ok(())
    }

    /// Prepares a setData (semantics.md 4.3).
    fn set_data(
        &mut self,
        context: &TxnContext<'_>,
        set_data: &SetData<'_>,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let path = valid_path(set_data.path.as_deref())?;
        self.check_path(context, path, PathAccess::Change)?;
        let before = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &before, Perms::WRITE)?;
        let length = set_data.data.map_or(0, <[u8]>::len);
        let bytes = length as i64 - before.data_length as i64;
        self.check_quota(context, path, QuotaUsage { count: 0, bytes })?;
        let version = next_version(set_data.version, before.stat.version)?;
        self.check_new_data(context, path, bytes)?;
        let txn = SetDataTxn { path: path.into(), data: set_data.data, version };
        Txn::SetData(txn).encode(OpCode::SET_DATA, out);
        self.check_length(path, out)?;
        let mut after = before.clone();
        after.stat.version = version;
        after.stat.mzxid = context.header.zxid.0;
        after.stat.mtime = context.header.time_ms;
        after.data_length = length;
        after.contents = self.contents(path, set_data.data);
        self.outstanding.change(context.header.zxid, context.tree, path, Some(&before), Some(after));
        Ok(())
    }

    /// Prepares a setACL (semantics.md 4.4).
    fn set_acl(&mut self, context: &TxnContext<'_>, set_acl: &SetAcl<'_>, out: &mut BytesMut) -> Result<(), ErrorCode> {
        let path = valid_path(set_acl.path.as_deref())?;
        self.check_path(context, path, PathAccess::SetAcl)?;
        let acl = self.stored_acl(context, path, set_acl.acl)?;
        let before = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &before, Perms::ADMIN)?;
        let version = next_version(set_acl.version, before.stat.aversion)?;
        self.check_new_acl(context, path, &acl)?;
        let txn = SetAclTxn { path: path.into(), acl: AclBytes::from_valid_bytes(&acl), version };
        Txn::SetAcl(txn).encode(OpCode::SET_ACL, out);
        self.check_length(path, out)?;
        let mut after = before.clone();
        after.stat.aversion = version;
        after.acl = FutureAcl::new(&acl, context.tree);
        self.outstanding.change(context.header.zxid, context.tree, path, Some(&before), Some(after));
        Ok(())
    }

    /// Prepares the check of a multi (semantics.md 4.5).
    fn check(&self, context: &TxnContext<'_>, check: &Check<'_>, out: &mut BytesMut) -> Result<(), ErrorCode> {
        let path = valid_path(check.path.as_deref())?;
        self.check_path(context, path, PathAccess::Exists)?;
        let znode = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &znode, Perms::READ)?;
        // Apache logs the version that the znode would have after a change.
        let version = next_version(check.version, znode.stat.version)?;
        let txn = Txn::Check(path.into(), version);
        txn.encode(OpCode::CHECK, out);
        self.check_length(path, out)
    }

    /// Prepares the end of a session (semantics.md 4.8). Its ephemerals are deleted, also those that are proposed and
    /// not applied yet.
    fn close(&mut self, context: &TxnContext<'_>, out: &mut BytesMut) {
        // The record names as many ephemerals as fit. Servers that apply it look for the others themselves.
        let mut named = Vec::new();
        // `None` once a path did not fit.
        let mut room = self.config.settings.record_bytes_max().checked_sub(out.len() + RECORD_BYTES);
        // A session can have a million ephemerals: their paths are not kept, and each parent is changed only once.
        let mut parents: BTreeMap<String, i32> = BTreeMap::new();
        self.outstanding.close_session(context.header.zxid, context.tree, context.header.session, |path| {
            self.pulse.count_step();
            room = room.and_then(|room| room.checked_sub(path.len() + 4));
            if room.is_some() {
                named.push(path.to_owned());
            }
            if let Some((parent, _)) = path::split(path) {
                match parents.get_mut(parent) {
                    Some(children) => *children -= 1,
                    None => drop(parents.insert(parent.to_owned(), -1)),
                }
            }
        });
        if self.config.settings.close_session_txn {
            out.length(named.len());
            for path in &named {
                out.ustring(path);
            }
        }
        for (path, children) in parents {
            if let Some(parent) = self.outstanding.find(context.tree, &path) {
                self.change_parent(context, &path, &parent, children);
            }
        }
    }

    /// Prepares the removal of an empty container or an expired TTL znode (semantics.md 4.9).
    fn reap(&mut self, context: &TxnContext<'_>, path: &str, out: &mut BytesMut) -> Result<(), ErrorCode> {
        if path::RESERVED.contains(&path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let znode = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        if znode.num_children > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        // The reaper chose the znode by the tree alone. A proposed txn may have replaced or changed it since.
        let is_unchanged = |chosen: ZnodeRef<'_>| {
            let was = chosen.stored_stat();
            was.czxid == znode.stat.czxid && was.mtime == znode.stat.mtime && was.owner == znode.stat.owner
        };
        if !context.tree.find(path).is_some_and(is_unchanged) {
            return Err(ErrorCode::BAD_VERSION);
        }
        if let ZnodeOwner::Session(_) = ZnodeOwner::from_stored(znode.stat.owner, context.tree.options().ttl_encoding) {
            return Err(ErrorCode::BAD_VERSION);
        }
        Txn::Delete(path.into()).encode(OpCode::DELETE_CONTAINER, out);
        self.remove(context, path, &znode);
        Ok(())
    }

    fn remove(&mut self, context: &TxnContext<'_>, path: &str, znode: &FutureZnode) {
        if let Some((parent_path, _)) = path::split(path)
            && let Some(parent) = self.outstanding.find(context.tree, parent_path)
        {
            self.change_parent(context, parent_path, &parent, -1);
        }
        self.outstanding.change(context.header.zxid, context.tree, path, Some(znode), None);
    }

    /// Records that a parent gains one child, or loses `-children` of them.
    fn change_parent(&mut self, context: &TxnContext<'_>, path: &str, parent: &FutureZnode, children: i32) {
        let mut after = parent.clone();
        after.num_children = after.num_children.saturating_add_signed(children);
        // The stored cversion counts only creates.
        let creates = i32::from(children > 0);
        // At the end of the counter, the tree keeps its cversion and pzxid. The digest must agree with it.
        if let Some(cversion) = after.stat.cversion.checked_add(creates) {
            after.stat.cversion = cversion;
            after.stat.pzxid = context.header.zxid.0;
        }
        self.outstanding.change(context.header.zxid, context.tree, path, Some(parent), Some(after));
    }

    fn contents(&self, path: &str, data: Option<&[u8]>) -> FutureContents {
        FutureContents::New(if self.config.settings.digest { ContentCrc::of(path, data) } else { ContentCrc::NONE })
    }

    fn check_acl(&self, context: &TxnContext<'_>, znode: &FutureZnode, perms: Perms) -> Result<(), ErrorCode> {
        let acl = znode.acl.resolve(context.tree);
        if self.config.auth.allows_stored(acl, perms, context.identities) { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }
}

/// The Stat of a znode that the txn with this header creates.
#[inline]
fn new_stat(header: &TxnHeader, kind: CreateKind) -> StoredStat {
    let owner = match kind {
        CreateKind::Persistent => ZnodeOwner::Nobody,
        CreateKind::Ephemeral => ZnodeOwner::Session(header.session),
        CreateKind::Container => ZnodeOwner::Container,
        CreateKind::Ttl(ttl_ms) => ZnodeOwner::Ttl(ttl_ms),
    };
    StoredStat {
        czxid: header.zxid.0,
        mzxid: header.zxid.0,
        pzxid: header.zxid.0,
        ctime: header.time_ms,
        mtime: header.time_ms,
        owner: owner.to_stored(),
        ..StoredStat::default()
    }
}

fn valid_path(path: Option<&str>) -> Result<&str, ErrorCode> {
    let path = path.ok_or(ErrorCode::BAD_ARGUMENTS)?;
    path::validate(path).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
    Ok(path)
}

fn check_version(expected: i32, current: i32) -> Result<(), ErrorCode> {
    if expected == -1 || expected == current { Ok(()) } else { Err(ErrorCode::BAD_VERSION) }
}

/// The version after a change. -1 is skipped, because a later request with version -1 would match any version
/// (semantics.md 1.4).
fn next_version(expected: i32, current: i32) -> Result<i32, ErrorCode> {
    check_version(expected, current)?;
    match current.wrapping_add(1) {
        -1 => Ok(0),
        next => Ok(next),
    }
}
