//! The packet MOVE, with which an operator's request for another leader reaches the leader, and its verdict comes back
//! (zab.md 15).

use crate::wire::ids::Sid;
use crate::wire::jute::{JuteWrite, boolean, int, text};

/// A longer reason makes the packet invalid, bytes.
const REASON_BYTES_MAX: usize = 1024;

const REQUEST: i32 = 0;
const ACCEPTED: i32 = 1;
const REFUSED: i32 = 2;

/// An operator wants another leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveRequest {
    /// The member that the operator has asked.
    pub asker: Sid,
    /// The next leader; `None` leaves the choice to the present one.
    pub wanted: Option<Sid>,
    /// Whether the leader only says what it would do.
    pub is_dry_run: bool,
}

/// The content of the packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MoveMessage {
    /// Learner to leader.
    Request(MoveRequest),
    /// Leader to learner: the successor, or why the leader stays. A refusal follows an acceptance if the attempt fails.
    Verdict(MoveRequest, Result<Sid, String>),
}

impl MoveMessage {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, request) = match self {
            Self::Request(request) => (REQUEST, request),
            Self::Verdict(request, Ok(_)) => (ACCEPTED, request),
            Self::Verdict(request, Err(_)) => (REFUSED, request),
        };
        let mut out = Vec::new();
        out.int(kind);
        out.int(request.asker.0.into());
        out.int(request.wanted.map_or(-1, |sid| sid.0.into()));
        out.boolean(request.is_dry_run);
        match self {
            Self::Request(_) => {}
            Self::Verdict(_, Ok(successor)) => out.int(successor.0.into()),
            Self::Verdict(_, Err(reason)) => out.ustring(reason),
        }
        out
    }

    /// Returns `None` if the data are invalid, or of an unknown kind.
    pub(super) fn decode(data: &[u8]) -> Option<Self> {
        let sid = |number: i32| u8::try_from(number).ok().map(Sid);
        let (rest, kind) = int(data).ok()?;
        let (rest, asker) = int(rest).ok()?;
        let (rest, wanted) = int(rest).ok()?;
        let (rest, is_dry_run) = boolean(rest).ok()?;
        let wanted = if wanted == -1 { None } else { Some(sid(wanted)?) };
        let request = MoveRequest { asker: sid(asker)?, wanted, is_dry_run };
        match kind {
            REQUEST => Some(Self::Request(request)),
            ACCEPTED => Some(Self::Verdict(request, Ok(sid(int(rest).ok()?.1)?))),
            REFUSED => {
                let (_, reason) = text(rest).ok()?;
                (reason.len() <= REASON_BYTES_MAX).then(|| Self::Verdict(request, Err(reason.into_owned())))
            }
            _ => None,
        }
    }
}
