//! What an Apache leader sends to a learner before NEWLEADER: the table of zab.md 4.

use zkd_core::wire::ids::Zxid;

use super::state::ApacheState;

#[derive(Clone, Copy)]
pub(super) enum ApacheSync {
    /// DIFF with this zxid, and the txns of the window after the learner's.
    Diff(Zxid),
    Trunc(Zxid),
    /// The txns before this one have to be read from the log.
    Log(Zxid),
    Snap,
}

/// The decision for a learner whose history ends at `peer`.
pub(super) fn choose_sync(state: &ApacheState, peer: Zxid) -> ApacheSync {
    let last = state.last_zxid();
    let (min, max) = state.window.bounds().unwrap_or((last, last));
    let begins_epoch = peer.counter() == 0;
    let is_in_window = state.window.back_from(peer).next().is_some_and(|(zxid, _)| *zxid == peer);
    if peer == last {
        ApacheSync::Diff(peer)
    } else if peer > max && !begins_epoch {
        ApacheSync::Trunc(max)
    } else if (min..=max).contains(&peer) && (is_in_window || begins_epoch) {
        ApacheSync::Diff(max)
    } else if Zxid::ZERO < peer && peer < min && may_read_log(state) {
        ApacheSync::Log(min)
    } else {
        ApacheSync::Snap
    }
}

fn may_read_log(state: &ApacheState) -> bool {
    state.config.settings.quorum.log_sync_factor.is_some() && state.window.bounds().is_some()
}
