//! What members tell each other about themselves, and the packet CARDS that carries it (zab.md 15).

use super::short_sid::{read_sid, write_sid};
use crate::wire::ids::Sid;
use crate::wire::jute::{JuteWrite, boolean, buffer, int};

/// A longer address is dropped, bytes. So the cards of 256 members fit into one packet.
const ADDRESS_BYTES_MAX: usize = 512;
/// One card for each possible `myid`.
const CARDS_MAX: usize = 256;

/// What a member announces to the others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberCard {
    /// Its client port without TLS, as `host:port`.
    pub client_address: Option<String>,
    /// Its client port with TLS, as `host:port`.
    pub secure_client_address: Option<String>,
    /// The URL of its admin server.
    pub admin_url: Option<String>,
    /// A random name of its process, by which commands tell it from a member of a copy of the ensemble.
    pub process: Option<String>,
    /// `leaderPriority`: a member with a higher one is preferred as the leader.
    pub leader_priority: u32,
    /// Whether an operator is moving the leadership and the clients away from it.
    pub draining: bool,
}

/// How much a member is preferred as the leader. The order of the fields makes a draining member rank below any other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rank {
    /// False while the member is draining.
    pub is_available: bool,
    /// `leaderPriority`.
    pub priority: u32,
}

impl MemberCard {
    /// How much the member is preferred as the leader.
    #[must_use]
    pub const fn rank(&self) -> Rank {
        Rank { is_available: !self.draining, priority: self.leader_priority }
    }

    fn encode(&self, sid: Sid) -> Vec<u8> {
        let mut out = Vec::new();
        write_sid(&mut out, Some(sid));
        for address in [&self.client_address, &self.secure_client_address, &self.admin_url] {
            out.buffer(address.as_deref().map(str::as_bytes).filter(|bytes| bytes.len() <= ADDRESS_BYTES_MAX));
        }
        out.int(self.leader_priority.cast_signed());
        out.boolean(self.draining);
        if let Some(process) = &self.process {
            out.buffer(Some(process.as_bytes()));
        }
        out
    }

    /// Later releases may append fields.
    fn decode(data: &[u8]) -> Option<(Sid, Self)> {
        let (rest, sid) = read_sid(data)?;
        let (rest, client_address) = address(rest)?;
        let (rest, secure_client_address) = address(rest)?;
        let (rest, admin_url) = address(rest)?;
        let (rest, priority) = int(rest).ok()?;
        let (rest, draining) = boolean(rest).ok()?;
        let process = address(rest).and_then(|(_, process)| process);
        let leader_priority = priority.cast_unsigned();
        let card = Self { client_address, secure_client_address, admin_url, process, leader_priority, draining };
        Some((sid?, card))
    }
}

fn address(data: &[u8]) -> Option<(&[u8], Option<String>)> {
    let (rest, bytes) = buffer(data).ok()?;
    let bytes = bytes.filter(|bytes| bytes.len() <= ADDRESS_BYTES_MAX);
    Some((rest, bytes.and_then(|bytes| String::from_utf8(bytes.to_vec()).ok())))
}

/// The data of the packet.
pub(super) fn encode_cards(cards: &[(Sid, MemberCard)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (sid, card) in cards {
        out.buffer(Some(&card.encode(*sid)));
    }
    out
}

/// Returns `None` if the data are invalid.
pub(super) fn decode_cards(mut data: &[u8]) -> Option<Vec<(Sid, MemberCard)>> {
    let mut cards = Vec::new();
    while !data.is_empty() && cards.len() < CARDS_MAX {
        let (rest, card) = buffer(data).ok()?;
        cards.push(MemberCard::decode(card?)?);
        data = rest;
    }
    Some(cards)
}
