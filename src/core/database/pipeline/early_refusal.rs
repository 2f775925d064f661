//! Refuses requests before they are queued or sent to the leader: those that waited for too long, and, if
//! `zookeeper.enableEagerACLCheck` is set, writes that the ACLs on this server forbid (semantics.md 10).

use tracing::warn;

use super::activity::abbreviate;
use super::database::Database;
use crate::database::auth::Identity;
use crate::metrics::{ClientLimit, OverloadMetrics};
use crate::time::Millis;
use crate::wire::path;
use crate::wire::proto::{ErrorCode, OpCode, Perms, Request};

/// Why a request is refused early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RefusalReason {
    /// It waited for too long because of throttling.
    Throttled,
    /// An ACL forbids it, or the ACL in the request is invalid.
    NotAllowed(ErrorCode),
    /// It is longer than `jute.maxbuffer`.
    TooLong,
}

/// The maximum number of comparisons between an identity and an ACL that one request may cause.
const CHECKS_MAX: usize = 1 << 20;

/// Whether a multi or multiRead with this many parts would delay all other clients: each part compares an ACL with each
/// identity of the client. Clients normally have few identities.
pub(super) const fn are_too_many_checks(parts: usize, identities: &[Identity]) -> bool {
    parts.saturating_mul(identities.len()) > CHECKS_MAX
}

/// What [`log_too_large`] says about [`are_too_many_checks`].
pub(super) const CHECKS_LIMIT: &str =
    "the number of operations in a multi, times the number of the client's identities, must not exceed 1,048,576";

/// Counts and logs a request that is refused because of its size. `limit` says what `size` measures, and names the setting.
#[cold]
pub(super) fn log_too_large(metrics: &OverloadMetrics, path: &str, size: usize, limit: &str) {
    if metrics.reach(ClientLimit::Size) {
        warn!(path = abbreviate(path), size, limit, "refusing a request: it is too large");
    }
}

/// Returns why a request is refused early, or `None`.
#[inline]
pub(super) fn refuse_early(
    database: &Database,
    identities: &[Identity],
    op: OpCode,
    body: &[u8],
    waited: Millis,
) -> Option<RefusalReason> {
    let config = database.settings();
    let throttled = config.throttle.op_wait_max_ms.is_some_and(|max| waited > Millis(max));
    if throttled && op != OpCode::PING && op != OpCode::CLOSE_SESSION {
        return Some(RefusalReason::Throttled);
    }
    // A standalone server checks ACLs only once, when it prepares the txn.
    if !config.eager_acl_check || !config.is_distributed() {
        return None;
    }
    check(database, identities, op, body).err().map(RefusalReason::NotAllowed)
}

/// Returns the parent of a path; `None` if the leader refuses the path for a reason other than its ACL.
fn parent(path: &str) -> Option<&str> {
    if path.contains('\0') || path::RESERVED.contains(&path) {
        return None;
    }
    let (parent, _) = path::split(path)?;
    Some(parent)
}

/// Checks ACLs as the leader will do, but against this server's tree. If a znode does not exist here, the leader
/// decides.
fn check(database: &Database, identities: &[Identity], op: OpCode, body: &[u8]) -> Result<(), ErrorCode> {
    let auth = database.auth();
    let (path, perm) = match Request::decode(op, body) {
        Ok((_, Request::Create(create))) if [OpCode::CREATE, OpCode::CREATE2].contains(&op) => {
            let Some(parent) = create.path.as_deref().and_then(parent) else { return Ok(()) };
            auth.fix_up(create.acl, identities)?;
            (Some(parent.to_owned()), Perms::CREATE)
        }
        Ok((_, Request::Delete(delete))) => {
            (delete.path.as_deref().and_then(parent).map(ToOwned::to_owned), Perms::DELETE)
        }
        Ok((_, Request::SetData(set_data))) => (set_data.path.map(Into::into), Perms::WRITE),
        Ok((_, Request::SetAcl(set_acl))) => {
            auth.fix_up(set_acl.acl, identities)?;
            (set_acl.path.map(Into::into), Perms::ADMIN)
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    let Some(znode) = path.and_then(|path| database.tree().find(&path)) else { return Ok(()) };
    if auth.allows_stored(znode.stored_acl(), perm, identities) { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
}
