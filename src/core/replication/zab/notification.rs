//! Messages on the election port (election.md 2.1, 3): a hello says who the server is, and notifications carry its votes.

use bytes::{BufMut, Bytes};

use super::{CommittedHistory, Ensemble, PeerFeatures, StateSummary};
use crate::wire::ids::{Sid, Zxid};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, fail, int, long};

/// The longest notification, bytes.
pub const NOTIFICATION_BYTES_MAX: usize = 512 * 1024;
/// The longest address list in a hello, bytes.
pub const HELLO_ADDRESS_BYTES_MAX: usize = 2048;
/// In a vote: no server. Observers vote so.
pub const NO_SERVER: i64 = i64::MIN;

/// A server's state, as notifications tell it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PeerState {
    /// It looks for a leader.
    Looking,
    /// It follows a leader as a voter.
    Following,
    /// It leads.
    Leading,
    /// It follows a leader as an observer.
    Observing,
}

impl PeerState {
    const fn from_number(number: i32) -> Option<Self> {
        match number {
            0 => Some(Self::Looking),
            1 => Some(Self::Following),
            2 => Some(Self::Leading),
            3 => Some(Self::Observing),
            _ => None,
        }
    }

    const fn number(self) -> i32 {
        match self {
            Self::Looking => 0,
            Self::Following => 1,
            Self::Leading => 2,
            Self::Observing => 3,
        }
    }
}

/// A vote: the server that is to lead, and its history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Vote {
    /// The server that is voted for, or [`NO_SERVER`].
    pub leader: i64,
    /// The last txn in the log of that server, committed or not.
    pub zxid: Zxid,
    /// The voter's election round, which Apache calls its logical clock.
    pub round: i64,
    /// The current epoch of the server that is voted for.
    pub epoch: i64,
}

/// A server that a vote names. The derived order is the one total order of elections: by history, then by id (election.md 4).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Candidate {
    /// Its history.
    pub history: StateSummary,
    /// Its id.
    pub sid: Sid,
}

impl Vote {
    /// A vote for `leader`, which has `history`. With [`NO_SERVER`] it is the voter's own history.
    #[must_use]
    pub const fn new(leader: i64, history: StateSummary, round: i64) -> Self {
        Self { leader, zxid: history.zxid, round, epoch: history.epoch }
    }

    /// What makes an Apache server begin `round` with a vote for itself. It must name a voter and a zxid other than -1. With its
    /// epoch it beats no vote and equals none.
    pub(super) const fn restarting(apache: Sid, round: i64) -> Self {
        Self { leader: apache.0, zxid: Zxid::ZERO, round, epoch: -1 }
    }

    /// What an observer sends to ask who leads.
    pub(super) const fn of_observer(round: i64) -> Self {
        Self { leader: NO_SERVER, zxid: Zxid(NO_SERVER), round, epoch: NO_SERVER }
    }

    /// The history in this vote.
    #[must_use]
    pub const fn history(self) -> StateSummary {
        StateSummary { epoch: self.epoch, zxid: self.zxid }
    }

    /// `None` if the vote names nobody, or a server that has lost its history.
    #[must_use]
    pub fn candidate(self) -> Option<Candidate> {
        let history = self.history();
        let sid = Sid::new(self.leader)?;
        history.is_valid().then_some(Candidate { history, sid })
    }

    /// Whether a server that sends `other` in `state` supports the leader of this vote: it has decided for that leader, or votes
    /// for it in the same round.
    pub(super) fn is_supported_by(self, state: PeerState, other: Self) -> bool {
        if state == PeerState::Looking { other == self } else { other.leader == self.leader }
    }
}

/// A notification: the sender's state and vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The sender's state.
    pub state: PeerState,
    /// Its vote.
    pub vote: Vote,
    /// The version of the format: 2 today; 0 and 1 from servers that send no configuration.
    pub version: i32,
    /// The text of the sender's active configuration.
    pub config: Option<Bytes>,
    /// The text of the configuration that is proposed to replace it. Otherwise the entry of the server that the vote names, if
    /// the active configuration lacks that voter. Only zkd sends this, after everything that Apache servers read.
    pub second_config: Option<Bytes>,
    /// What the sender can do. A mark at the end shows zkd.
    pub features: PeerFeatures,
    /// Whether the sender still follows the leader in its vote, but finds it silent (rule F1 of docs/internals/replication.md).
    pub doubts_leader: bool,
    /// What the sender knows to be committed. Only 0.7.0 and later tell it, after that mark.
    pub committed: Option<CommittedHistory>,
}

/// Marks the notifications of zkd. As a message of its own, it is a heartbeat on an election connection.
pub const ELECTION_HEARTBEAT: &[u8; 4] = b"hbt2";

/// Follows that mark if the sender finds its leader silent.
const DOUBT_MARK: &[u8; 4] = b"slnt";

/// The version with a configuration.
pub(super) const NOTIFICATION_VERSION: i32 = 2;

impl Notification {
    /// The active configuration at the sender; `None` if it is missing or invalid. The vote is valid all the same.
    #[must_use]
    pub fn members(&self) -> Option<Ensemble> {
        parse_members(self.config.as_ref()?)
    }

    /// The [second configuration](Self::second_config); `None` if it is missing or invalid.
    #[must_use]
    pub fn second_members(&self) -> Option<Ensemble> {
        parse_members(self.second_config.as_ref()?)
    }

    /// Decodes a message, without the length before it.
    ///
    /// # Errors
    /// If the bytes are invalid. Then the message is ignored, and the connection stays open (election.md 3).
    pub fn decode(input: &Bytes) -> Result<Self, JuteError> {
        let (_, notification) = Self::parse(input).map_err(JuteError::from)?;
        Ok(notification)
    }

    fn parse(whole: &Bytes) -> Parsed<'_, Self> {
        let (input, state) = int(whole)?;
        let Some(state) = PeerState::from_number(state) else { return fail(JuteError::Value(state)) };
        let (input, leader) = long(input)?;
        let (input, zxid) = long(input)?;
        let (input, round) = long(input)?;
        let zxid = Zxid(zxid);
        // The oldest format ends here, without an epoch.
        let (input, epoch) = if input.is_empty() { (input, i64::from(zxid.epoch())) } else { long(input)? };
        let vote = Vote { leader, zxid, round, epoch };
        let (input, version) = if input.len() < 5 { (input, 0) } else { int(input)? };
        let mut notification = Self {
            state,
            vote,
            version,
            config: None,
            second_config: None,
            features: PeerFeatures::Apache,
            doubts_leader: false,
            committed: None,
        };
        if version < NOTIFICATION_VERSION {
            return Ok((input, notification));
        }
        let (input, config) = text(whole, input)?;
        // More may follow from newer versions, and is ignored.
        let (input, second_config) = match text(whole, input) {
            Ok((rest, second_config)) => (rest, Some(second_config)),
            Err(_) => (input, None),
        };
        notification.config = Some(config);
        notification.second_config = second_config;
        if let Some(of_zkd) = input.strip_prefix(ELECTION_HEARTBEAT) {
            let after_doubt = of_zkd.strip_prefix(DOUBT_MARK);
            notification.features = PeerFeatures::V0_6;
            notification.doubts_leader = after_doubt.is_some();
            notification.committed = CommittedHistory::decode(after_doubt.unwrap_or(of_zkd));
        }
        Ok((input, notification))
    }

    /// Appends the message, with its length before it.
    pub fn encode(&self, out: &mut impl BufMut) {
        let mut body = Vec::with_capacity(64);
        body.int(self.state.number());
        body.long(self.vote.leader);
        body.long(self.vote.zxid.0);
        body.long(self.vote.round);
        body.long(self.vote.epoch);
        if let Some(config) = &self.config {
            body.int(self.version);
            body.buffer(Some(config));
            if let Some(second_config) = &self.second_config {
                body.buffer(Some(second_config));
            }
            if self.features.is_zkd() {
                body.extend_from_slice(ELECTION_HEARTBEAT);
                if self.doubts_leader {
                    body.extend_from_slice(DOUBT_MARK);
                }
                if let Some(committed) = &self.committed {
                    committed.encode(&mut body);
                }
            }
        } else if self.version > 0 {
            body.int(self.version);
        }
        out.buffer(Some(&body));
    }
}

fn parse_members(text: &[u8]) -> Option<Ensemble> {
    Ensemble::parse(&String::from_utf8_lossy(text)).ok()
}

/// A length, and a text of that many bytes.
fn text<'a>(whole: &Bytes, input: &'a [u8]) -> Parsed<'a, Bytes> {
    let (input, length) = int(input)?;
    match usize::try_from(length).ok().and_then(|length| input.split_at_checked(length)) {
        Some((text, rest)) => Ok((rest, if text.is_empty() { Bytes::new() } else { whole.slice_ref(text) })),
        None => fail(JuteError::Length(length)),
    }
}

/// The first message on a connection, from the server that has connected. Apache calls it the initial message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The server that has connected.
    pub sid: i64,
    /// Its election addresses, `host:port`; none from servers before 3.5.
    pub addresses: Vec<String>,
    /// Whether the format is the one for several addresses (`multiAddress.enabled`).
    pub several: bool,
}

const HELLO_ONE: i64 = -65536;
const HELLO_SEVERAL: i64 = -65535;
/// Bytes before the addresses in a hello: the format, the ID and the length of the addresses.
const HELLO_HEAD_BYTES: usize = 8 + 8 + 4;

impl Hello {
    /// Decodes a hello at the beginning of `input`, and returns its length as well. `None`: some of its bytes are missing.
    ///
    /// # Errors
    /// If the bytes are no valid hello. Then the connection has to be closed.
    pub fn decode(input: &[u8]) -> Result<Option<(usize, Self)>, HelloError> {
        let Ok((rest, first)) = long(input) else { return Ok(None) };
        if first >= 0 {
            return Ok(Some((8, Self { sid: first, addresses: Vec::new(), several: false })));
        }
        if first != HELLO_ONE && first != HELLO_SEVERAL {
            return Err(HelloError::Protocol(first));
        }
        let Ok((rest, sid)) = long(rest) else { return Ok(None) };
        let Ok((rest, length)) = int(rest) else { return Ok(None) };
        let count = usize::try_from(length).unwrap_or(0);
        if !(1..=HELLO_ADDRESS_BYTES_MAX).contains(&count) {
            return Err(HelloError::Length(length));
        }
        let Some(text) = rest.get(..count) else { return Ok(None) };
        let text = String::from_utf8_lossy(text);
        let addresses: Vec<_> = text.split('|').map(str::to_owned).collect();
        if let Some(bad) = addresses.iter().find(|address| !is_address(address)) {
            return Err(HelloError::Address(bad.clone()));
        }
        Ok(Some((HELLO_HEAD_BYTES + count, Self { sid, addresses, several: first == HELLO_SEVERAL })))
    }

    /// Appends the hello.
    pub fn encode(&self, out: &mut impl BufMut) {
        if self.addresses.is_empty() {
            out.long(self.sid);
            return;
        }
        out.long(if self.several { HELLO_SEVERAL } else { HELLO_ONE });
        out.long(self.sid);
        out.buffer(Some(self.addresses.join("|").as_bytes()));
    }
}

/// Why a hello is refused (election.md 2.1).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HelloError {
    /// The message has neither of the two formats.
    #[error("protocol version {0}, expected {HELLO_ONE} or {HELLO_SEVERAL}")]
    Protocol(i64),
    /// The address list is empty or too long.
    #[error("an address list of {0} bytes, expected 1 to {HELLO_ADDRESS_BYTES_MAX}")]
    Length(i32),
    /// An address is not `host:port`.
    #[error("the address {0:?}, expected host:port")]
    Address(String),
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote() -> Vote {
        Vote { leader: 3, zxid: Zxid::new(1, 5), round: 2, epoch: 1 }
    }

    fn encoded(notification: &Notification) -> Bytes {
        let mut out = Vec::new();
        notification.encode(&mut out);
        out.split_off(4).into()
    }

    #[test]
    fn notifications_of_all_versions_are_read() {
        let config = Some(Bytes::from_static(b"version=0"));
        let today = Notification {
            committed: None,
            doubts_leader: false,
            state: PeerState::Leading,
            vote: vote(),
            version: 2,
            config,
            second_config: None,
            features: PeerFeatures::Apache,
        };
        let bytes = encoded(&today);
        assert_eq!(Notification::decode(&bytes), Ok(today.clone()));
        let pending = Notification {
            second_config: Some(Bytes::from_static(b"version=7")),
            features: PeerFeatures::V0_6,
            ..today.clone()
        };
        let both = encoded(&pending);
        let doubt =
            Notification { doubts_leader: true, committed: Some(CommittedHistory::default()), ..pending.clone() };
        assert_eq!(Notification::decode(&encoded(&doubt)), Ok(doubt));
        assert_eq!(Notification::decode(&both), Ok(pending));
        assert_eq!(Notification::decode(&both.slice(..both.len() - 5)), Ok(today.clone()), "as Apache reads it");
        let old = Notification { version: 0, config: None, ..today.clone() };
        assert_eq!(Notification::decode(&bytes.slice(..36)), Ok(old));
        let oldest = Notification::decode(&bytes.slice(..28)).unwrap();
        assert_eq!((oldest.vote.epoch, oldest.version), (1, 0));
        assert!(Notification::decode(&bytes.slice(..27)).is_err());
        assert!(Notification::decode(&bytes.slice(..bytes.len() - 1)).is_err());
        let mut strange = bytes.to_vec();
        strange[3] = 9;
        assert_eq!(Notification::decode(&strange.into()), Err(JuteError::Value(9)));
    }

    #[test]
    fn a_hello_has_an_id_and_perhaps_addresses() {
        let hello = Hello { sid: 2, addresses: vec!["127.0.0.1:24042".to_owned()], several: false };
        let mut bytes = Vec::new();
        hello.encode(&mut bytes);
        assert_eq!(bytes.len(), 35);
        for length in 0..35 {
            assert_eq!(Hello::decode(&bytes[..length]), Ok(None));
        }
        assert_eq!(Hello::decode(&bytes), Ok(Some((35, hello))));
        let bare = Hello { sid: 7, addresses: vec![], several: false };
        assert_eq!(Hello::decode(&7_i64.to_be_bytes()), Ok(Some((8, bare))));
        assert_eq!(Hello::decode(&(-65534_i64).to_be_bytes()), Err(HelloError::Protocol(-65534)));
        bytes[19] = 0;
        assert_eq!(Hello::decode(&bytes), Err(HelloError::Length(0)));
    }
}
