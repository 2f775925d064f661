//! The packets on the quorum port (zab.md 1). They follow each other without frames.

use bytes::{BufMut, Bytes};

use super::member_card::{decode_cards, encode_cards};
use super::{DigestMessage, Ensemble, EpochHistory, MemberCard, MoveMessage, PeerFeatures};
use crate::database::auth::Identity;
use crate::time::SessionTimeout;
use crate::wire::ids::{Epoch, SessionId, Sid, Zxid};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, boolean, buffer, fail, int, long, text, vector};
use crate::wire::proto::OpCode;

/// The protocol version of Apache servers since 3.4. Leaders of any kind accept higher versions.
const PROTOCOL_VERSION: i32 = 0x1_0000;
/// What a learner of zkd 0.6.0 sends instead.
const PROTOCOL_VERSION_0_6: i32 = 0x1_0003;
const PROTOCOL_VERSION_CURRENT: i32 = 0x1_0004;

/// Ends a snapshot that is sent to a learner, as a jute string: the snapshot is complete (zab.md 4.1).
pub const SNAPSHOT_SIGNATURE: &[u8; 14] = b"\0\0\0\x0aBenWasHere";

const REQUEST: i32 = 1;
const PROPOSAL: i32 = 2;
const ACK: i32 = 3;
const COMMIT: i32 = 4;
const PING: i32 = 5;
const REVALIDATE: i32 = 6;
const SYNC: i32 = 7;
const INFORM: i32 = 8;
const COMMIT_AND_ACTIVATE: i32 = 9;
const NEW_LEADER: i32 = 10;
const FOLLOWER_INFO: i32 = 11;
const UP_TO_DATE: i32 = 12;
const DIFF: i32 = 13;
const TRUNC: i32 = 14;
const SNAP: i32 = 15;
const OBSERVER_INFO: i32 = 16;
const LEADER_INFO: i32 = 17;
const ACK_EPOCH: i32 = 18;
const INFORM_AND_ACTIVATE: i32 = 19;
// These are zkd's own, and are sent to zkds only. Other servers would ignore them.
const HAND_OVER: i32 = 0x7a6b_6401;
const REFUSE: i32 = 0x7a6b_6402;
const DUPLICATE_MYID: i32 = 0x7a6b_6403;
const HEARTBEAT: i32 = 0x7a6b_6404;
const DATA_LIMITS: i32 = 0x7a6b_6406;
const CARDS: i32 = 0x7a6b_6407;
const MOVE: i32 = 0x7a6b_6408;
const DIGEST: i32 = 0x7a6b_6410;
const EXPIRING: i32 = 0x7a6b_6411;
const UNHEARD: i32 = 0x7a6b_6412;
const FLUSHED: i32 = 0x7a6b_6413;
const UNLEASED: i32 = 0x7a6b_6414;
const CONFIRMED: i32 = 0x7a6b_6415;
const ENDED: i32 = 0x7a6b_6416;
const HAD_DATA: i32 = 0x7a6b_6417;

/// The limit on the data of CARDS, MOVE, UNHEARD and ENDED, bytes.
const OWN_DATA_BYTES_MAX: usize = 512 * 1024;

/// One packet. Leader and learner use some types with different fields; then there is a variant for each.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Packet {
    /// REQUEST, learner to leader: a client's write or sync.
    Request(LearnerRequest),
    /// PROPOSAL, leader to follower: log this txn, and acknowledge it.
    Proposal {
        /// The txn's zxid.
        zxid: Zxid,
        /// Its log record.
        txn: Bytes,
    },
    /// ACK, learner to leader: this txn is synced. With the epoch's own zxid it acknowledges NEWLEADER, and then UPTODATE.
    Ack(Zxid),
    /// COMMIT, leader to follower: apply this txn.
    Commit(Zxid),
    /// PING, leader to learner. The learner repeats the zxid; a zkd leader uses zxids below -1 to number its rounds.
    Ping(Zxid),
    /// PING, learner to leader: the response, with the sessions that have been active at the learner since the last one.
    Pong {
        /// The zxid of the leader's PING.
        zxid: Zxid,
        /// The sessions, each with its timeout.
        sessions: Vec<(SessionId, SessionTimeout)>,
    },
    /// REVALIDATE, learner to leader: a client has moved to the learner with this session. Is the session valid?
    Revalidate {
        /// The session.
        session: SessionId,
        /// Its timeout.
        timeout: SessionTimeout,
    },
    /// REVALIDATE, leader to learner: the response.
    Revalidated {
        /// The session.
        session: SessionId,
        /// Whether it is valid.
        valid: bool,
    },
    /// SYNC, leader to learner: everything that was proposed before the learner's oldest sync request is committed.
    Sync,
    /// INFORM, leader to observer: log and apply this txn, which is committed.
    Inform {
        /// The txn's zxid.
        zxid: Zxid,
        /// Its log record.
        txn: Bytes,
    },
    /// COMMITANDACTIVATE, leader to follower: apply this reconfiguration.
    CommitAndActivate {
        /// The txn's zxid.
        zxid: Zxid,
        /// The server that leads from now on.
        designated: i64,
    },
    /// NEWLEADER, leader to learner: the history with which the epoch begins is complete. Acknowledge it once it is synced.
    NewLeader {
        /// The epoch, with counter 0.
        zxid: Zxid,
        /// The text of the leader's configuration.
        config: Option<Bytes>,
    },
    /// FOLLOWERINFO or OBSERVERINFO, learner to leader: the first packet.
    LearnerInfo(LearnerInfo),
    /// UPTODATE, leader to learner: serve clients.
    UpToDate,
    /// DIFF, leader to learner: the txns that the learner lacks follow, up to this zxid.
    Diff(Zxid),
    /// TRUNC, leader to learner: remove the txns after this zxid.
    Trunc(Zxid),
    /// SNAP, leader to learner: a snapshot follows, as of this zxid.
    Snap(Zxid),
    /// LEADERINFO, leader to learner: accept this epoch.
    LeaderInfo {
        /// The epoch, with counter 0.
        zxid: Zxid,
        /// What the sender can do. A leader of zkd 0.2.0 or 0.3.0 looks like an observer master.
        features: PeerFeatures,
        /// The epochs of the leader's history, the new one included. Zkds send them to each other. Apache servers read four
        /// bytes and ignore the rest.
        epochs: Option<EpochHistory>,
        /// The configurations of which the leader requires a quorum. Empty from Apache servers.
        configurations: Vec<Ensemble>,
    },
    /// Between zkd servers: a member has txns up to this one in a history that has diverged from the leader's. A learner sends
    /// it instead of following. A leader that yields to that member passes it on to its other learners.
    Refuse(Zxid),
    /// ACKEPOCH, learner to leader: the epoch is accepted.
    AckEpoch {
        /// The last txn in the learner's log.
        zxid: Zxid,
        /// The learner's current epoch. -1: it had accepted the new epoch before, and does not count towards its quorum again.
        epoch: Epoch,
        /// Whether the learner has given up txns with its operator's consent, and has not served since.
        has_accepted_loss: bool,
    },
    /// INFORMANDACTIVATE, leader to observer: log and apply this reconfiguration, which is committed.
    InformAndActivate {
        /// The txn's zxid.
        zxid: Zxid,
        /// The server that leads from now on.
        designated: i64,
        /// Its log record.
        txn: Bytes,
    },
    /// Leader to zkd learner: this leader steps down, and nothing is in flight. This saves an election and nothing else: the new
    /// leader still needs a quorum for its epoch.
    HandOver {
        /// Follow this server, or lead if it is you.
        successor: Sid,
        /// Whether the old leader follows it too, instead of stopping.
        stays: bool,
    },
    /// Leader to zkd learner: another server with the same `myid` follows.
    DuplicateMyid,
    /// Between zkd servers. A learner sends the time on its clock, ms, after it has reported its sessions. The leader sends it
    /// back once a quorum has confirmed that it still leads.
    Heartbeat(u64),
    /// Between zkd servers: for each server, the size of the tree that it can hold, bytes. A leader sends it only to learners that
    /// have sent it.
    DataLimits(Vec<(Sid, u64)>),
    /// Between zkd servers: what members have announced. A learner puts its own card first. A leader sends this packet only to
    /// learners that have sent it.
    Cards(Vec<(Sid, MemberCard)>),
    /// Between zkd servers: an operator wants another leader.
    Move(MoveMessage),
    /// Between zkd servers: a comparison of their trees.
    Digest(DigestMessage),
    /// Leader to zkd learner: this txn, which is not committed yet, ends a session that the learner has reported as active.
    Expiring(Zxid, SessionId),
    /// Leader to zkd learner: sessions with ephemerals that have not been active in this epoch, each with its timeout.
    Unheard(Vec<(SessionId, SessionTimeout)>),
    /// Leader to zkd follower: txns up to this one are committed as soon as the follower has flushed them too.
    Flushed(Zxid),
    /// Leader to zkd learner: the members that may be serving without leases, each with the time for which it may go on, ms.
    /// Observer master to leader: such an observer has connected.
    Unleased(Vec<(Sid, u64)>),
    /// Leader to zkd learner: the voters that have had data, each with a committed txn that it had.
    HadData(Vec<(Sid, Zxid)>),
    /// Leader to zkd learner, urgent: the same confirmation as the returned [`Packet::Heartbeat`], ahead of the txns that wait.
    Confirmed(u64),
    /// Leader to zkd learner, urgent: the learner has reported these sessions as active, but they have ended or are ending. No
    /// later [`Packet::Confirmed`] applies to them.
    Ended(Vec<SessionId>),
    /// A packet of an unknown type, which is ignored.
    Unknown(i32),
}

/// A client's request, as a learner forwards it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LearnerRequest {
    /// The client's session.
    pub session: SessionId,
    /// The request's xid; 0 for sessions that begin or expire.
    pub cxid: i32,
    /// The operation.
    pub op: OpCode,
    /// The request's record, as the client sent it.
    pub body: Bytes,
    /// The client's auth identities; null for a session that begins.
    pub identities: Option<Vec<Identity>>,
}

/// The path `/` and the version −2.
const AWAITED_CLAIM_BODY: &[u8] = b"\0\0\0\x01/\xff\xff\xff\xfe";

impl LearnerRequest {
    /// A request that every leader turns into an error txn: to delete the root.
    #[must_use]
    pub const fn failing(session: SessionId, cxid: i32) -> Self {
        let body = Bytes::from_static(b"\0\0\0\x01/\xff\xff\xff\xff");
        Self { session, cxid, op: OpCode::DELETE, body, identities: Some(Vec::new()) }
    }

    /// Like [`Self::failing`], for a claim that its connection waits for. The version −2 tells the leader that syncs may overtake it.
    #[must_use]
    pub const fn awaited_claim(session: SessionId, cxid: i32) -> Self {
        let body = Bytes::from_static(AWAITED_CLAIM_BODY);
        Self { session, cxid, op: OpCode::DELETE, body, identities: Some(Vec::new()) }
    }

    /// Whether this has the content of [`Self::awaited_claim`].
    #[must_use]
    pub fn is_awaited_claim(&self) -> bool {
        self.op == OpCode::DELETE && self.body == AWAITED_CLAIM_BODY
    }

    /// A sync that belongs to no client.
    #[must_use]
    pub const fn barrier() -> Self {
        Self {
            session: SessionId::NONE,
            cxid: 0,
            op: OpCode::SYNC,
            body: Bytes::from_static(b"\0\0\0\x01/"),
            identities: None,
        }
    }

    /// The sync that a learner regularly sends to an older leader. Its cxid tells it from the barrier in a capture.
    #[must_use]
    pub fn probe() -> Self {
        Self { cxid: 1, ..Self::barrier() }
    }
}

/// What a learner says of itself: FOLLOWERINFO or OBSERVERINFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerInfo {
    /// Whether it is an observer.
    pub observer: bool,
    /// Its accepted epoch.
    pub epoch: Epoch,
    /// Its `myid`; `None` if it does not send one.
    pub sid: Option<i64>,
    /// The version of its configuration.
    pub config_version: i64,
    /// What it can do. A zkd server adds a mark after the 20 bytes that Apache servers read.
    pub features: PeerFeatures,
}

const ZKD_MARK: &[u8; 4] = b"zkd1";
const CLICKHOUSE_MARK: &[u8; 4] = b"chk1";
const HEARTBEAT_MARK: &[u8; 4] = b"hbt1";
const UNLEASED_MARK: &[u8; 4] = b"ulz1";
const LOSS_MARK: &[u8; 4] = b"los1";

/// Why bytes are no packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PacketError {
    /// A field is longer than allowed.
    #[error("a field of {length} bytes is too large, because the limit is {max}")]
    TooLong {
        /// The length of the field.
        length: i32,
        /// The greatest length that is allowed.
        max: usize,
    },
    /// A record in the packet is invalid.
    #[error("packet type {kind}: {error}")]
    Record {
        /// The packet's type.
        kind: i32,
        /// What is wrong with it.
        error: JuteError,
    },
}

/// The fields of Apache's QuorumPacket, which all packets have.
struct QuorumPacket<'a> {
    kind: i32,
    zxid: Zxid,
    data: Option<&'a [u8]>,
    identities: Option<Vec<Identity>>,
    length: usize,
}

/// The side of the connection that reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recipient {
    /// The leader.
    Leader,
    /// The learner.
    Learner,
}

impl Packet {
    /// Decodes the packet at the beginning of `input`, and returns its length as well. `None`: some of its bytes are missing.
    /// The packet shares memory with `input`.
    ///
    /// # Errors
    /// If the bytes are not a valid packet. Then the connection has to be closed.
    pub fn decode(
        input: &Bytes,
        reader: Recipient,
        field_bytes_max: usize,
    ) -> Result<Option<(usize, Self)>, PacketError> {
        let Some(packet) = quorum_packet(input, field_bytes_max)? else { return Ok(None) };
        let QuorumPacket { length, kind, .. } = packet;
        match typed_packet(input, packet, reader) {
            Ok(packet) => Ok(Some((length, packet))),
            Err(error) => Err(PacketError::Record { kind, error: error.into() }),
        }
    }

    /// Appends the packet's bytes.
    pub fn encode(&self, out: &mut impl BufMut) {
        match self {
            Self::Request(LearnerRequest { session, cxid, op, body, identities }) => {
                Self::encode_request((*session, *cxid, *op), body, identities.as_deref(), out);
            }
            Self::Proposal { zxid, txn } => Self::encode_proposal(*zxid, txn, out),
            Self::Ack(zxid) => put(out, ACK, *zxid, None),
            Self::Commit(zxid) => put(out, COMMIT, *zxid, None),
            Self::Ping(zxid) => put(out, PING, *zxid, None),
            Self::Pong { zxid, sessions } => put_sessions(out, PING, *zxid, sessions),
            Self::Unheard(sessions) => put_sessions(out, UNHEARD, Zxid(-1), sessions),
            Self::Flushed(zxid) => put(out, FLUSHED, *zxid, None),
            Self::Expiring(zxid, session) => put(out, EXPIRING, *zxid, Some(&session.0.to_be_bytes())),
            Self::Revalidate { session, timeout } => put_sessions(out, REVALIDATE, Zxid(-1), &[(*session, *timeout)]),
            Self::Revalidated { session, valid } => {
                let mut data = Vec::with_capacity(9);
                data.long(session.0);
                data.boolean(*valid);
                put(out, REVALIDATE, Zxid(-1), Some(&data));
            }
            Self::Sync => put(out, SYNC, Zxid::ZERO, None),
            Self::Inform { zxid, txn } => put(out, INFORM, *zxid, Some(txn)),
            Self::CommitAndActivate { zxid, designated } => {
                put(out, COMMIT_AND_ACTIVATE, *zxid, Some(&designated.to_be_bytes()));
            }
            Self::NewLeader { zxid, config } => put(out, NEW_LEADER, *zxid, config.as_deref()),
            Self::LearnerInfo(info) => put_info(info, out),
            Self::UpToDate => put(out, UP_TO_DATE, Zxid(-1), None),
            Self::Diff(zxid) => put(out, DIFF, *zxid, None),
            Self::Trunc(zxid) => put(out, TRUNC, *zxid, None),
            Self::Snap(zxid) => put(out, SNAP, *zxid, None),
            Self::LeaderInfo { zxid, features, epochs, configurations } => {
                let mut data = PROTOCOL_VERSION.to_be_bytes().to_vec();
                if let Some(epochs) = epochs {
                    epochs.encode(&mut data);
                    if features.is_zkd() {
                        data.extend_from_slice(CLICKHOUSE_MARK);
                        data.length(configurations.len());
                        for members in configurations {
                            data.ustring(&members.text());
                        }
                        data.extend_from_slice(HEARTBEAT_MARK);
                        if features.is_zkd_leader() {
                            data.extend_from_slice(UNLEASED_MARK);
                        }
                        epochs.encode_before_forks(&mut data);
                    }
                }
                put(out, LEADER_INFO, *zxid, Some(&data));
            }
            Self::Refuse(zxid) => put(out, REFUSE, *zxid, None),
            Self::AckEpoch { zxid, epoch, has_accepted_loss } => {
                let mark: &[u8] = if *has_accepted_loss { LOSS_MARK } else { &[] };
                put(out, ACK_EPOCH, *zxid, Some(&[&epoch.to_be_bytes(), mark].concat()));
            }
            Self::InformAndActivate { zxid, designated, txn } => {
                let mut data = Vec::with_capacity(8 + txn.len());
                data.long(*designated);
                data.extend_from_slice(txn);
                put(out, INFORM_AND_ACTIVATE, *zxid, Some(&data));
            }
            Self::HandOver { successor, stays } => {
                let mut data = successor.0.to_be_bytes().to_vec();
                if *stays {
                    data.push(1);
                }
                put(out, HAND_OVER, Zxid(-1), Some(&data));
            }
            Self::Cards(cards) => put(out, CARDS, Zxid(-1), Some(&encode_cards(cards))),
            Self::Move(message) => put(out, MOVE, Zxid(-1), Some(&message.encode())),
            Self::DuplicateMyid => put(out, DUPLICATE_MYID, Zxid(-1), None),
            Self::Heartbeat(ms) => put(out, HEARTBEAT, Zxid(-1), Some(&ms.to_be_bytes())),
            Self::Confirmed(ms) => put(out, CONFIRMED, Zxid(-1), Some(&ms.to_be_bytes())),
            Self::Ended(sessions) => {
                let data: Vec<u8> = sessions.iter().flat_map(|session| session.0.to_be_bytes()).collect();
                put(out, ENDED, Zxid(-1), Some(&data));
            }
            Self::DataLimits(limits) => put_members(out, DATA_LIMITS, limits),
            Self::Unleased(members) => put_members(out, UNLEASED, members),
            Self::HadData(voters) => {
                let voters: Vec<_> = voters.iter().map(|(sid, zxid)| (*sid, zxid.0.cast_unsigned())).collect();
                put_members(out, HAD_DATA, &voters);
            }
            Self::Digest(message) => {
                let (zxid, numbers) = message.to_fields();
                put(out, DIGEST, zxid, Some(numbers.map(u64::to_be_bytes).as_flattened()));
            }
            Self::Unknown(kind) => put(out, *kind, Zxid::ZERO, None),
        }
    }

    /// Appends the bytes of a [`Packet::Proposal`], without another reference to the txn.
    pub fn encode_proposal(zxid: Zxid, txn: &[u8], out: &mut impl BufMut) {
        put(out, PROPOSAL, zxid, Some(txn));
    }

    /// Appends the bytes of a [`Packet::Request`], without copies of its fields.
    pub fn encode_request(
        (session, cxid, op): (SessionId, i32, OpCode),
        body: &[u8],
        identities: Option<&[Identity]>,
        out: &mut impl BufMut,
    ) {
        out.int(REQUEST);
        out.long(-1);
        out.length(16 + body.len());
        out.long(session.0);
        out.int(cxid);
        out.int(op.0);
        out.put_slice(body);
        match identities {
            None => out.int(-1),
            Some(identities) => {
                out.length(identities.len());
                for identity in identities {
                    out.ustring(&identity.scheme);
                    out.ustring(&identity.id);
                }
            }
        }
    }

    /// The packet's bytes.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.into()
    }
}

/// Decodes the common fields. `None`: some bytes are missing.
fn quorum_packet(input: &[u8], field_bytes_max: usize) -> Result<Option<QuorumPacket<'_>>, PacketError> {
    /// The type and the zxid.
    const HEAD: usize = 4 + 8;
    if input.len() < HEAD + 4 {
        return Ok(None);
    }
    let data_length = int_at(input, HEAD);
    let is_own = matches!(int_at(input, 0), CARDS | MOVE | UNHEARD | ENDED);
    check_length(data_length, if is_own { OWN_DATA_BYTES_MAX } else { field_bytes_max })?;
    let data_end = HEAD + 4 + usize::try_from(data_length).unwrap_or(0);
    if input.len() < data_end + 4 {
        return Ok(None);
    }
    let identity_count = int_at(input, data_end);
    let mut end = data_end + 4;
    // Each identity has two strings: a scheme and an id.
    for _ in 0..identity_count.max(0).saturating_mul(2) {
        if input.len() < end + 4 {
            return Ok(None);
        }
        let length = int_at(input, end);
        check_length(length, field_bytes_max)?;
        end += 4 + usize::try_from(length).unwrap_or(0);
        if end > data_end.saturating_add(field_bytes_max.saturating_mul(2)) {
            return Err(PacketError::TooLong { length, max: field_bytes_max });
        }
        if input.len() < end {
            return Ok(None);
        }
    }
    let record = |error: nom::Err<JuteError>| PacketError::Record { kind: int_at(input, 0), error: error.into() };
    let (rest, kind) = int(input).map_err(record)?;
    let (rest, zxid) = long(rest).map_err(record)?;
    let (rest, data) = buffer(rest).map_err(record)?;
    let (_, identities) = vector(identity)(rest).map_err(record)?;
    Ok(Some(QuorumPacket { kind, zxid: Zxid(zxid), data, identities, length: end }))
}

fn session_timeout(input: &[u8]) -> Parsed<'_, SessionTimeout> {
    let (rest, timeout_ms) = int(input)?;
    Ok((rest, SessionTimeout(timeout_ms)))
}

/// The number in the four bytes at `at`. They must exist.
fn int_at(input: &[u8], at: usize) -> i32 {
    input[at..].first_chunk().map_or(-1, |bytes| i32::from_be_bytes(*bytes))
}

fn check_length(length: i32, max: usize) -> Result<(), PacketError> {
    match usize::try_from(length) {
        Ok(count) if count <= max => Ok(()),
        Err(_) if length == -1 => Ok(()),
        Ok(_) | Err(_) => Err(PacketError::TooLong { length, max }),
    }
}

fn identity(input: &[u8]) -> Parsed<'_, Identity> {
    let (input, scheme) = text(input)?;
    let (input, id) = text(input)?;
    Ok((input, Identity::new(&scheme, &id)))
}

/// Decodes the data by the packet's type.
fn typed_packet(input: &Bytes, packet: QuorumPacket<'_>, reader: Recipient) -> Result<Packet, nom::Err<JuteError>> {
    let QuorumPacket { kind, zxid, identities, .. } = packet;
    let data = packet.data.unwrap_or_default();
    let share = |part: &[u8]| if part.is_empty() { Bytes::new() } else { input.slice_ref(part) };
    Ok(match (kind, reader) {
        (REQUEST, _) => {
            let (body, session) = long(data)?;
            let (body, cxid) = int(body)?;
            let (body, op) = int(body)?;
            let session = SessionId(session);
            let op = OpCode(op);
            Packet::Request(LearnerRequest { session, cxid, op, body: share(body), identities })
        }
        (PROPOSAL, _) => Packet::Proposal { zxid, txn: share(data) },
        (ACK, _) => Packet::Ack(zxid),
        (COMMIT, _) => Packet::Commit(zxid),
        (PING, Recipient::Learner) => Packet::Ping(zxid),
        (PING, Recipient::Leader) => Packet::Pong { zxid, sessions: pairs(data, session_timeout)? },
        (REVALIDATE, Recipient::Leader) => {
            let (rest, session) = long(data)?;
            let (_, timeout) = session_timeout(rest)?;
            Packet::Revalidate { session: SessionId(session), timeout }
        }
        (REVALIDATE, Recipient::Learner) => {
            let (rest, session) = long(data)?;
            let (_, valid) = boolean(rest)?;
            Packet::Revalidated { session: SessionId(session), valid }
        }
        (SYNC, _) => Packet::Sync,
        (INFORM, _) => Packet::Inform { zxid, txn: share(data) },
        (COMMIT_AND_ACTIVATE, _) => Packet::CommitAndActivate { zxid, designated: long(data)?.1 },
        (NEW_LEADER, _) => Packet::NewLeader { zxid, config: packet.data.map(share) },
        (FOLLOWER_INFO | OBSERVER_INFO, _) => Packet::LearnerInfo(info(kind, zxid, data)?),
        (UP_TO_DATE, _) => Packet::UpToDate,
        (DIFF, _) => Packet::Diff(zxid),
        (TRUNC, _) => Packet::Trunc(zxid),
        (SNAP, _) => Packet::Snap(zxid),
        (LEADER_INFO, _) => leader_info(zxid, data)?,
        (REFUSE, _) => Packet::Refuse(zxid),
        (ACK_EPOCH, _) => {
            let (marks, epoch) = int(data)?;
            Packet::AckEpoch { zxid, epoch, has_accepted_loss: marks.starts_with(LOSS_MARK) }
        }
        (INFORM_AND_ACTIVATE, _) => {
            let (txn, designated) = long(data)?;
            Packet::InformAndActivate { zxid, designated, txn: share(txn) }
        }
        (HAND_OVER, _) => {
            let (rest, sid) = long(data)?;
            let stays = rest.first() == Some(&1);
            match Sid::new(sid) {
                Some(successor) => Packet::HandOver { successor, stays },
                None => Packet::Unknown(HAND_OVER),
            }
        }
        (CARDS, _) => decode_cards(data).map_or(Packet::Unknown(CARDS), Packet::Cards),
        (MOVE, _) => MoveMessage::decode(data).map_or(Packet::Unknown(MOVE), Packet::Move),
        (DUPLICATE_MYID, _) => Packet::DuplicateMyid,
        (HEARTBEAT, _) => Packet::Heartbeat(long(data)?.1.cast_unsigned()),
        (CONFIRMED, _) => Packet::Confirmed(long(data)?.1.cast_unsigned()),
        (ENDED, _) => {
            let sessions = pairs(data, |rest| Ok((rest, ())))?;
            Packet::Ended(sessions.into_iter().map(|(session, ())| session).collect())
        }
        (DATA_LIMITS, _) => Packet::DataLimits(members(data)?),
        (UNLEASED, _) => Packet::Unleased(members(data)?),
        (HAD_DATA, _) => {
            let voters = members(data)?.into_iter();
            Packet::HadData(voters.map(|(sid, zxid)| (sid, Zxid(zxid.cast_signed()))).collect())
        }
        (DIGEST, _) => {
            let (rest, kind) = long(data)?;
            let (_, digest) = long(rest)?;
            let numbers = [kind, digest].map(i64::cast_unsigned);
            DigestMessage::from_fields(zxid, numbers).map_or(Packet::Unknown(DIGEST), Packet::Digest)
        }
        (FLUSHED, _) => Packet::Flushed(zxid),
        (EXPIRING, _) => Packet::Expiring(zxid, SessionId(long(data)?.1)),
        (UNHEARD, _) => Packet::Unheard(pairs(data, session_timeout)?),
        (unknown, _) => Packet::Unknown(unknown),
    })
}

/// Decodes LEADERINFO. The point at which the data end tells what the sender can do.
fn leader_info(zxid: Zxid, data: &[u8]) -> Result<Packet, nom::Err<JuteError>> {
    let like_apache = |epochs: Option<EpochHistory>| Packet::LeaderInfo {
        zxid,
        features: PeerFeatures::Apache,
        epochs,
        configurations: Vec::new(),
    };
    let (rest, _protocol) = int(data)?;
    let Ok((rest, mut epochs)) = EpochHistory::decode(rest) else { return Ok(like_apache(None)) };
    let Some(rest) = rest.strip_prefix(CLICKHOUSE_MARK) else { return Ok(like_apache(Some(epochs))) };
    let (marks, configurations) = configurations(rest).unwrap_or_default();
    let features = if marks.starts_with(&[*HEARTBEAT_MARK, *UNLEASED_MARK].concat()) {
        PeerFeatures::V0_6
    } else if marks.starts_with(HEARTBEAT_MARK) {
        PeerFeatures::ObserverMaster
    } else {
        PeerFeatures::Apache
    };
    let rest = marks.strip_prefix(HEARTBEAT_MARK).unwrap_or(marks);
    let rest = rest.strip_prefix(UNLEASED_MARK).unwrap_or(rest);
    epochs.decode_before_forks(rest);
    Ok(Packet::LeaderInfo { zxid, features, epochs: Some(epochs), configurations })
}

/// Decodes a list of configurations. `None` if it is missing or invalid.
fn configurations(data: &[u8]) -> Option<(&[u8], Vec<Ensemble>)> {
    let (rest, texts) = vector(text)(data).ok()?;
    let texts = texts?;
    let parsed: Option<Vec<Ensemble>> = texts.iter().map(|text| Ensemble::parse(text).ok()).collect();
    Some((rest, parsed?))
}

/// Decodes sessions, each with a value, up to the end of the data.
fn pairs<T>(
    mut data: &[u8],
    value: impl Fn(&[u8]) -> Parsed<'_, T>,
) -> Result<Vec<(SessionId, T)>, nom::Err<JuteError>> {
    let mut sessions = Vec::with_capacity(data.len() / 12);
    while !data.is_empty() {
        let (rest, session) = long(data)?;
        let (rest, value) = value(rest)?;
        sessions.push((SessionId(session), value));
        data = rest;
    }
    Ok(sessions)
}

/// Decodes members, each with a number, up to the end of the data.
fn members(data: &[u8]) -> Result<Vec<(Sid, u64)>, nom::Err<JuteError>> {
    let member = |(id, number): (SessionId, i64)| Some((Sid::new(id.0)?, number.cast_unsigned()));
    Ok(pairs(data, long)?.into_iter().filter_map(member).collect())
}

/// Decodes LearnerInfo. Depending on its version, a learner sends 0, 8, 12 or 20 bytes.
fn info(kind: i32, zxid: Zxid, data: &[u8]) -> Result<LearnerInfo, nom::Err<JuteError>> {
    let (rest, sid) = if data.len() >= 8 { long(data).map(|(rest, sid)| (rest, Some(sid)))? } else { (data, None) };
    let (rest, protocol) = if rest.len() >= 4 { int(rest)? } else { (rest, 0) };
    let (rest, config_version) = if rest.len() >= 8 { long(rest)? } else { (rest, 0) };
    if protocol < PROTOCOL_VERSION {
        // Only servers before 3.4 use the older handshake, and nobody runs them any more.
        return fail(JuteError::Value(protocol)).map(|(_, never)| never);
    }
    let features = match (rest == ZKD_MARK, protocol) {
        (true, PROTOCOL_VERSION_CURRENT..) => PeerFeatures::Current,
        (true, PROTOCOL_VERSION_0_6) => PeerFeatures::V0_6,
        // An older zkd learner is sent none of zkd's additions, and then behaves as it does with an Apache leader.
        _ => PeerFeatures::Apache,
    };
    Ok(LearnerInfo { observer: kind == OBSERVER_INFO, epoch: zxid.epoch(), sid, config_version, features })
}

fn put_info(info: &LearnerInfo, out: &mut impl BufMut) {
    let kind = if info.observer { OBSERVER_INFO } else { FOLLOWER_INFO };
    let mut data = Vec::with_capacity(24);
    if let Some(sid) = info.sid {
        data.long(sid);
        data.int(match info.features {
            PeerFeatures::Apache | PeerFeatures::ObserverMaster => PROTOCOL_VERSION,
            PeerFeatures::V0_6 => PROTOCOL_VERSION_0_6,
            PeerFeatures::Current => PROTOCOL_VERSION_CURRENT,
        });
        data.long(info.config_version);
        if info.features.is_zkd() {
            data.extend_from_slice(ZKD_MARK);
        }
    }
    put(out, kind, Zxid::new(info.epoch, 0), Some(&data));
}

/// How many packets for a learner these bytes hold, and the last zxid above 0 among them.
#[must_use]
pub fn scan_packets(bytes: &[u8]) -> (u64, Option<Zxid>) {
    let mut count = 0;
    let mut last = None;
    for (zxid, _) in whole_packets(bytes) {
        count += 1;
        if zxid > Zxid::ZERO {
            last = Some(zxid);
        }
    }
    (count, last)
}

/// The length of the first whole packets for a learner that have at least `bytes_min` together, or else of all `bytes`.
#[must_use]
pub fn first_packets_length(bytes: &[u8], bytes_min: usize) -> usize {
    if bytes.len() <= bytes_min {
        return bytes.len();
    }
    let mut end = 0;
    for (_, length) in whole_packets(bytes) {
        end += length;
        if end >= bytes_min {
            return end;
        }
    }
    bytes.len()
}

/// The zxid and the length of each complete packet for a learner.
pub(super) fn whole_packets(mut bytes: &[u8]) -> impl Iterator<Item = (Zxid, usize)> {
    std::iter::from_fn(move || {
        // Type, zxid, data and a list of identities, which is always null.
        let head = bytes.first_chunk::<16>()?;
        let zxid = head[4..12].try_into().map_or(0, i64::from_be_bytes);
        let length = head.len() + usize::try_from(int_at(head, 12)).unwrap_or(0) + 4;
        bytes = bytes.get(length..)?;
        Some((Zxid(zxid), length))
    })
}

fn put_members(out: &mut impl BufMut, kind: i32, members: &[(Sid, u64)]) {
    let numbers = members.iter().flat_map(|(sid, number)| [sid.0.cast_unsigned(), *number]);
    put(out, kind, Zxid(-1), Some(&numbers.flat_map(u64::to_be_bytes).collect::<Vec<_>>()));
}

fn put_sessions(out: &mut impl BufMut, kind: i32, zxid: Zxid, sessions: &[(SessionId, SessionTimeout)]) {
    let mut data = Vec::with_capacity(sessions.len() * 12);
    for (session, timeout) in sessions {
        data.long(session.0);
        data.int(timeout.0);
    }
    put(out, kind, zxid, Some(&data));
}

fn put(out: &mut impl BufMut, kind: i32, zxid: Zxid, data: Option<&[u8]>) {
    out.int(kind);
    out.long(zxid.0);
    out.buffer(data);
    out.int(-1);
}

#[cfg(test)]
mod tests;
