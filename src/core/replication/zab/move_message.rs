//! The packet MOVE, with which an operator's request for another leader reaches the leader, and its verdict comes back
//! (zab.md 15).

use super::short_sid::{read_sid, write_sid};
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
        write_sid(&mut out, Some(request.asker));
        write_sid(&mut out, request.wanted);
        out.boolean(request.is_dry_run);
        match self {
            Self::Request(_) => {}
            Self::Verdict(_, Ok(successor)) => write_sid(&mut out, Some(*successor)),
            Self::Verdict(_, Err(reason)) => out.ustring(reason),
        }
        out
    }

    /// Returns `None` if the data are invalid, or of an unknown kind.
    pub(super) fn decode(data: &[u8]) -> Option<Self> {
        let (rest, kind) = int(data).ok()?;
        let (rest, asker) = read_sid(rest)?;
        let (rest, wanted) = read_sid(rest)?;
        let (rest, is_dry_run) = boolean(rest).ok()?;
        let request = MoveRequest { asker: asker?, wanted, is_dry_run };
        match kind {
            REQUEST => Some(Self::Request(request)),
            ACCEPTED => {
                let (_, successor) = read_sid(rest)?;
                Some(Self::Verdict(request, Ok(successor?)))
            }
            REFUSED => {
                let (_, reason) = text(rest).ok()?;
                if reason.len() > REASON_BYTES_MAX {
                    return None;
                }
                Some(Self::Verdict(request, Err(reason.into_owned())))
            }
            _ => None,
        }
    }
}
