//! The cards of the members. A card is what a member announces about itself in the packet CARDS: its addresses, and how much it
//! is preferred as the leader.
//!
//! Each learner tells its leader the cards that it knows, and the leader tells its learners. So the card of a member that is down
//! outlasts a change of leader, and a rolling restart of the others.

use super::PeerState;
use crate::replication::zab::{MemberCard, Packet, Rank};
use crate::wire::ids::Sid;

/// Who has sent cards. That decides which of them replace the cards that this server knows already.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CardSource {
    /// All its cards are current.
    Leader,
    /// Only its first card is known to be current: its own, or that of an observer that learns from it.
    Learner,
}

impl PeerState {
    /// The last known card of a server.
    pub(crate) fn card(&self, sid: Sid) -> Option<&MemberCard> {
        self.cards.get(&sid)
    }

    /// How much a server is preferred as the leader. One without a card has the default settings.
    pub(crate) fn rank(&self, sid: Sid) -> Rank {
        self.card(sid).map_or_else(|| MemberCard::default().rank(), MemberCard::rank)
    }

    /// Whether a server has said that it is draining.
    pub(crate) fn is_draining(&self, sid: Sid) -> bool {
        self.card(sid).is_some_and(|card| card.draining)
    }

    /// Sets this server's own card. Returns whether it has changed.
    pub(crate) fn announce(&mut self, card: MemberCard) -> bool {
        if self.card(self.me()) == Some(&card) {
            return false;
        }
        if card.rank() != self.rank(self.me()) {
            // The operator has asked for something new, and should not wait because of earlier attempts.
            self.attempts.clear();
        }
        self.cards.insert(self.me(), card);
        self.report_status(self.role_status.clone());
        true
    }

    /// The cards that this server knows, its own first. `None` until it has one.
    pub(crate) fn known_cards(&self) -> Option<Packet> {
        let own = self.cards.get_key_value(&self.me())?;
        let all = std::iter::once(own).chain(self.cards.iter().filter(|(sid, _)| **sid != self.me()));
        Some(Packet::Cards(all.map(|(sid, card)| (*sid, card.clone())).collect()))
    }

    /// Takes the cards that another server has sent. Returns whether anything has changed.
    pub(crate) fn learn_cards(&mut self, cards: &[(Sid, MemberCard)], source: CardSource) -> bool {
        let mut is_news = false;
        for (at, (sid, card)) in cards.iter().enumerate() {
            let is_current = source == CardSource::Leader || at == 0;
            let takes_it = match self.card(*sid) {
                Some(known) => is_current && known != card,
                None => true,
            };
            if takes_it && *sid != self.me() {
                self.cards.insert(*sid, card.clone());
                is_news = true;
            }
        }
        if is_news {
            self.report_status(self.role_status.clone());
        }
        is_news
    }
}
