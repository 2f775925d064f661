//! The configuration files of a server, for the test programs that keep only the members in them.

use zkd_core::replication::zab::Membership;

/// What a server reads at its next start, after it has saved `members` over the files that had `before`.
pub(crate) fn as_saved(members: &Membership, before: &Membership) -> Membership {
    // Members without a version are the operator's, and are never written.
    let committed = if members.committed().version() > 0 { members.committed() } else { before.committed() };
    Membership::with_proposed(committed.clone(), members.proposed().cloned())
}
