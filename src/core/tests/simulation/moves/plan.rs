//! The plan of a run, drawn from its seed. Each run has only some kinds of moves, so that those meet each other often.

use super::certificates::Certificates;
use crate::plan::pick;
use crate::schedule::{Us, ms};
use crate::support::disk::Layout;

/// What an operator does. `operator.rs` describes each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Move {
    Restart,
    Rename,
    EditMembers,
    ChangeMembersWhileServing,
    CopyData,
    SplitOff,
    RunAlone,
    PutFilesBack,
    RollBack,
    Empty,
    StartRetiredHost,
    SwapRoles,
    RollSetting,
    Restore,
    Recover,
    Migrate,
}

/// All but [`Move::Migrate`], which needs Apache. There are many settings to roll.
const MOVES: [Move; 16] = [
    Move::Restart,
    Move::Rename,
    Move::EditMembers,
    Move::ChangeMembersWhileServing,
    Move::CopyData,
    Move::SplitOff,
    Move::RunAlone,
    Move::PutFilesBack,
    Move::RollBack,
    Move::Empty,
    Move::StartRetiredHost,
    Move::SwapRoles,
    Move::RollSetting,
    Move::RollSetting,
    Move::Restore,
    Move::Recover,
];

/// The moves that let histories diverge, and bring them together again.
const MOVES_OF_DATA: [Move; 4] = [Move::RunAlone, Move::RollBack, Move::CopyData, Move::Empty];

#[derive(Debug)]
pub(super) struct SitePlan {
    /// The voters and observers of the first ensemble.
    pub(super) voters: i64,
    pub(super) observers: i64,
    /// The ID of the first of the three voters of the second ensemble.
    pub(super) second_first_id: i64,
    /// `reconfigEnabled` of each.
    pub(super) reconfigures: [bool; 2],
    /// Some hosts run the model of Apache, which has no reconfiguration.
    pub(super) has_apache: bool,
    /// Each server's own entry has the address `0.0.0.0`.
    pub(super) has_wildcards: bool,
    /// Connections come from other addresses than those in the entries.
    pub(super) has_nat: bool,
    pub(super) certificates: Certificates,
    pub(super) layout: Layout,
    pub(super) kinds: Vec<Move>,
    pub(super) moves: u32,
    /// The percentage of moves that keep to the manual.
    pub(super) care: u32,
    /// The mean time between two faults, if there are any.
    pub(super) fault_every: Option<Us>,
    /// `snapCount`.
    pub(super) snapshot_txns: u32,
    /// `commitLogCount`.
    pub(super) history_txns: usize,
    /// Writing an epoch file takes as long as a flush, and packets overtake it.
    pub(super) has_slow_files: bool,
    /// No large write gets from a learner to its leader.
    pub(super) drops_large_writes: bool,
}

impl SitePlan {
    pub(super) fn draw(random: &mut fastrand::Rng, certificates: Certificates) -> Self {
        let has_apache = random.u32(..6) == 0;
        let reconfigures = !has_apache && random.u32(..5) < 3;
        let second_differs = !has_apache && random.u32(..8) == 0;
        let choice = if random.u32(..4) == 0 { &MOVES_OF_DATA[..] } else { &MOVES };
        let mut kinds: Vec<_> = (0..random.usize(2..=5)).map(|_| *pick(random, choice)).collect();
        kinds.extend(has_apache.then_some(Move::Migrate));
        let addressing = random.u32(..6);
        Self {
            voters: *pick(random, &[3, 3, 3, 3, 4, 5, 6]),
            observers: *pick(random, &[0, 0, 0, 1, 3]),
            second_first_id: *pick(random, &[1, 1, 1, 1, 2, 11]),
            reconfigures: [reconfigures, reconfigures != second_differs],
            has_apache,
            has_wildcards: addressing == 0,
            has_nat: addressing == 1,
            // Behind NAT the hosts of callers cannot be verified.
            certificates: if addressing == 1 { Certificates::Unchecked } else { certificates },
            layout: Layout { has_one_directory: random.bool(), lacks_exchange: random.u32(..3) == 0 },
            kinds,
            moves: random.u32(2..=6),
            care: *pick(random, &[0, 50, 100]),
            fault_every: random.bool().then(|| ms(random.u64(1000..8000))),
            snapshot_txns: *pick(random, &[8, 30, 10_000]),
            history_txns: *pick(random, &[5, 500, 500]),
            has_slow_files: random.bool(),
            drops_large_writes: random.u32(..4) == 0,
        }
    }
}
