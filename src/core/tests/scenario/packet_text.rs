//! Formats packets and votes for the output, and parses those that scripted peers send.

use bytes::Bytes;
use zkd_core::replication::zab::{
    DigestMessage, LearnerInfo, LearnerRequest, MoveMessage, Notification, Packet, PeerFeatures, PeerState,
    SNAPSHOT_SIGNATURE, Vote,
};
use zkd_core::time::SessionTimeout;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::txn::{LogEntry, Txn};

use super::client::request;
use super::initial_files::{create, create_session, database, txn, zxid, zxids};
use super::support::storage::encode_database;
use super::world::Node;

/// Formats a packet.
pub(crate) fn packet(packet: &Packet) -> String {
    match packet {
        Packet::Proposal { zxid, txn } => format!("PROPOSAL {zxid} {}", entry(txn)),
        Packet::Inform { zxid, txn } => format!("INFORM {zxid} {}", entry(txn)),
        Packet::Commit(zxid) => format!("COMMIT {zxid}"),
        Packet::Ack(zxid) => format!("ACK {zxid}"),
        Packet::NewLeader { zxid, .. } => format!("NEWLEADER {zxid}"),
        Packet::UpToDate => "UPTODATE".to_owned(),
        Packet::Diff(zxid) => format!("DIFF {zxid}"),
        Packet::Trunc(zxid) => format!("TRUNC {zxid}"),
        Packet::Snap(zxid) => format!("SNAP {zxid}"),
        Packet::LeaderInfo { zxid, .. } => format!("LEADERINFO {zxid}"),
        Packet::AckEpoch { zxid, epoch, .. } => format!("ACKEPOCH {zxid} epoch={epoch}"),
        Packet::LearnerInfo(LearnerInfo { observer, epoch, .. }) => {
            format!("{} accepted={epoch}", if *observer { "OBSERVERINFO" } else { "FOLLOWERINFO" })
        }
        Packet::Request(LearnerRequest { op, cxid, .. }) => format!("REQUEST {op:?} cxid={cxid}"),
        Packet::Revalidate { .. } => "REVALIDATE".to_owned(),
        Packet::Revalidated { valid, .. } => format!("REVALIDATE valid={valid}"),
        Packet::Unheard(sessions) => format!("UNHEARD with {} sessions", sessions.len()),
        Packet::Unleased(members) => format!("UNLEASED {:?}", members.iter().map(|(sid, _)| sid.0).collect::<Vec<_>>()),
        Packet::Flushed(zxid) => format!("FLUSHED {zxid}"),
        Packet::Expiring(zxid, _) => format!("EXPIRING {zxid}"),
        Packet::Sync => "SYNC".to_owned(),
        Packet::HandOver { successor, .. } => format!("HANDOVER to {}", successor.0),
        Packet::Cards(cards) => format!("CARDS of {} servers", cards.len()),
        Packet::Move(MoveMessage::Request(_)) => "MOVE".to_owned(),
        Packet::Move(MoveMessage::Verdict(_, successor)) => format!("MOVE accepted={}", successor.is_ok()),
        Packet::Ping(_) => "PING".to_owned(),
        Packet::Heartbeat(_) => "HEARTBEAT".to_owned(),
        Packet::Confirmed(_) => "CONFIRMED".to_owned(),
        Packet::Ended(sessions) => format!("ENDED sessions={}", sessions.len()),
        Packet::DataLimits(limits) => format!("DATALIMITS of {} servers", limits.len()),
        Packet::Digest(DigestMessage::Answer(zxid, _)) => format!("DIGEST at {zxid}"),
        Packet::Pong { sessions, .. } => format!("PING with {} sessions", sessions.len()),
        other => format!("{other:?}"),
    }
}

/// Formats a txn.
pub(crate) fn entry(bytes: &[u8]) -> String {
    let Ok(entry) = LogEntry::decode(bytes) else { return "that does not decode".to_owned() };
    match entry.txn {
        Txn::Create(create) => format!("create {}", create.path),
        Txn::SetData(set) => format!("set {}", set.path),
        Txn::Delete(path) => format!("delete {path}"),
        Txn::Error(code) => format!("error {code:?}"),
        Txn::CreateSession(_) => "createSession".to_owned(),
        Txn::CloseSession(_) => "closeSession".to_owned(),
        Txn::Multi(parts) => {
            let parts: Vec<_> = parts
                .iter()
                .map(|(op, part)| match part {
                    Txn::Error(code) => format!("error {code:?}"),
                    _ => format!("{op:?}"),
                })
                .collect();
            format!("multi of {}", parts.join(", "))
        }
        _ => format!("{:?}", entry.header.op),
    }
}

pub(crate) fn notification(notification: &Notification) -> String {
    let Vote { leader, zxid, round, epoch } = notification.vote;
    let state = match notification.state {
        PeerState::Looking => "LOOKING",
        PeerState::Following => "FOLLOWING",
        PeerState::Leading => "LEADING",
        PeerState::Observing => "OBSERVING",
    };
    format!("{state} leader={leader} zxid={zxid} epoch={epoch} round={round}")
}

/// Finds the value of `key=value`.
pub(crate) fn value<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

fn number<T: std::str::FromStr>(words: &[&str], key: &str, default: T) -> Result<T, String> {
    value(words, key).map_or(Ok(default), |text| text.parse().map_err(|_| format!("{key}={text}")))
}

/// Encodes a packet that a scripted peer sends. `requested` is the session that it was last asked to create.
pub(crate) fn packet_bytes(from: Node, words: &[&str], requested: Option<SessionId>) -> Result<Vec<u8>, String> {
    let place =
        || words.get(1).map(|text| if *text == "-1" { Zxid(-1) } else { zxid(text) }).ok_or("a zxid is missing");
    let packet = match words[0] {
        "FOLLOWERINFO" | "OBSERVERINFO" => Packet::LearnerInfo(LearnerInfo {
            observer: words[0] == "OBSERVERINFO",
            epoch: number(words, "accepted", 0)?,
            sid: Some(from),
            config_version: 0,
            features: if words.contains(&"zkd") { PeerFeatures::V0_6 } else { PeerFeatures::Apache },
        }),
        "LEADERINFO" => Packet::LeaderInfo {
            zxid: place()?,
            epochs: words.contains(&"0.3.0").then(Default::default),
            features: if words.contains(&"0.3.0") { PeerFeatures::ObserverMaster } else { PeerFeatures::Apache },
            configurations: Vec::new(),
        },
        "ACKEPOCH" => Packet::AckEpoch { zxid: place()?, epoch: number(words, "epoch", -1)?, has_accepted_loss: false },
        "DIFF" => Packet::Diff(place()?),
        "TRUNC" => Packet::Trunc(place()?),
        "SNAP" if words.contains(&"unfinished") => Packet::Snap(place()?),
        "SNAP" => {
            let mut bytes = Packet::Snap(place()?).to_bytes().to_vec();
            let history = zxids(value(words, "holds").unwrap_or(words[1]));
            bytes.extend(encode_database(&mut database(&history)));
            bytes.extend_from_slice(SNAPSHOT_SIGNATURE);
            return Ok(bytes);
        }
        "NEWLEADER" => Packet::NewLeader { zxid: place()?, config: None },
        "UPTODATE" => Packet::UpToDate,
        "DuplicateMyid" => Packet::DuplicateMyid,
        "PROPOSAL" | "INFORM" => {
            let zxid = place()?;
            let bytes = match words.get(2) {
                None => txn(zxid).1,
                Some(&"create") => create(zxid, words[3], words.get(4).copied().unwrap_or_default()).1,
                Some(&"createSession") => create_session(zxid, requested.ok_or("no session was requested")?).1,
                Some(&"wrongDigest") => super::initial_files::txn_with_wrong_digest(zxid).1,
                Some(&"unknown") => {
                    let mut bytes = txn(zxid).1.to_vec();
                    bytes[31] = 99;
                    bytes.into()
                }
                Some(&"trailing") => [&txn(zxid).1[..], b"rubbish"].concat().into(),
                Some(other) => return Err(format!("no txn is called {other:?}")),
            };
            if words[0] == "INFORM" {
                Packet::Inform { zxid, txn: bytes }
            } else {
                Packet::Proposal { zxid, txn: bytes }
            }
        }
        "COMMIT" => Packet::Commit(place()?),
        "ACK" => Packet::Ack(place()?),
        "PING" => Packet::Ping(Zxid::ZERO),
        "SYNC" => Packet::Sync,
        "REQUEST" => {
            let cxid = number(words, "cxid", 0)?;
            let rest: Vec<&str> = words[1..].iter().copied().filter(|word| !word.contains('=')).collect();
            let session = SessionId(number(words, "session", 0)?);
            let (op, body) = match rest.first() {
                Some(&"createSession") => (
                    zkd_core::wire::proto::OpCode::CREATE_SESSION,
                    number::<i32>(words, "timeout", 10_000)?.to_be_bytes().to_vec(),
                ),
                Some(_) => request(&rest)?,
                None => return Err("what is asked?".to_owned()),
            };
            Packet::Request(LearnerRequest { session, cxid, op, body: Bytes::from(body), identities: Some(Vec::new()) })
        }
        "REVALIDATE" => {
            Packet::Revalidate { session: SessionId(number(words, "session", 0)?), timeout: SessionTimeout(10_000) }
        }
        "UNKNOWN" => Packet::Unknown(99),
        other => return Err(format!("no packet is called {other:?}")),
    };
    Ok(packet.to_bytes().to_vec())
}

/// Encodes a vote that a scripted peer sends.
pub(crate) fn notification_bytes(from: Node, words: &[&str]) -> Result<Vec<u8>, String> {
    let state = match words[0] {
        "LOOKING" => PeerState::Looking,
        "FOLLOWING" => PeerState::Following,
        "LEADING" => PeerState::Leading,
        "OBSERVING" => PeerState::Observing,
        other => return Err(format!("there is no state {other:?}")),
    };
    let place = value(words, "zxid").map_or(Zxid::ZERO, |text| if text == "-1" { Zxid(-1) } else { zxid(text) });
    let vote = Vote {
        leader: number(words, "leader", from)?,
        zxid: place,
        round: number(words, "round", 1)?,
        epoch: number(words, "epoch", place.epoch().into())?,
    };
    let config = Some(Bytes::from(value(words, "config").unwrap_or_default().replace(';', "\n")));
    let version = number(words, "version", 2)?;
    let mut bytes = Vec::new();
    Notification {
        state,
        vote,
        version,
        config,
        second_config: None,
        features: PeerFeatures::Apache,
        doubts_leader: false,
        committed: None,
    }
    .encode(&mut bytes);
    if let Some(length) = value(words, "bytes") {
        bytes.resize(4 + length.parse::<usize>().map_err(|error| error.to_string())?, 0);
    }
    Ok(bytes)
}
