//! Tests of the packets on the quorum port.

use super::*;
use crate::replication::zab::MoveRequest;
use crate::time::SessionTimeout;

const MAX: usize = 1 << 20;

#[test]
fn a_packet_is_decoded_once_it_is_complete() {
    let request = Packet::Request(LearnerRequest {
        session: SessionId(7),
        cxid: 3,
        op: OpCode::CREATE,
        body: Bytes::from_static(b"body"),
        identities: Some(vec![Identity::new("ip", "127.0.0.1"), Identity::new("digest", "u:p")]),
    });
    let bytes = request.to_bytes();
    for length in 0..bytes.len() {
        assert_eq!(Packet::decode(&bytes.slice(..length), Recipient::Leader, MAX), Ok(None), "{length}");
    }
    assert_eq!(Packet::decode(&bytes, Recipient::Leader, MAX), Ok(Some((bytes.len(), request))));
}

#[test]
fn the_packets_of_a_message_are_counted() {
    let mut bytes = Vec::new();
    let inform = Packet::Inform { zxid: Zxid(7), txn: Bytes::from_static(b"txn") };
    for packet in [inform, Packet::Ping(Zxid(9)), Packet::UpToDate] {
        packet.encode(&mut bytes);
    }
    assert_eq!(scan_packets(&bytes), (3, Some(Zxid(9))));
    assert_eq!(scan_packets(&bytes[..bytes.len() - 1]).0, 2);
    assert_eq!(scan_packets(b""), (0, None));
}

#[test]
fn leader_and_learner_read_ping_and_revalidate_differently() {
    let pong = Packet::Pong {
        zxid: Zxid(5),
        sessions: vec![(SessionId(1), SessionTimeout(4000)), (SessionId(2), SessionTimeout(8000))],
    };
    assert_eq!(Packet::decode(&pong.to_bytes(), Recipient::Leader, MAX), Ok(Some((44, pong))));
    let ping = Packet::Ping(Zxid(5));
    assert_eq!(Packet::decode(&ping.to_bytes(), Recipient::Learner, MAX), Ok(Some((20, ping))));
    let asked = Packet::Revalidate { session: SessionId(9), timeout: SessionTimeout(4000) };
    assert_eq!(Packet::decode(&asked.to_bytes(), Recipient::Leader, MAX), Ok(Some((32, asked))));
    let told = Packet::Revalidated { session: SessionId(9), valid: true };
    assert_eq!(Packet::decode(&told.to_bytes(), Recipient::Learner, MAX), Ok(Some((29, told))));
}

#[test]
fn packets_between_zkd_servers_are_the_same_in_both_directions() {
    for (length, packet) in [(28, Packet::Heartbeat(77)), (36, Packet::DataLimits(vec![(Sid(3), u64::MAX)]))] {
        for reader in [Recipient::Leader, Recipient::Learner] {
            assert_eq!(Packet::decode(&packet.to_bytes(), reader, MAX), Ok(Some((length, packet.clone()))));
        }
    }
}

#[test]
fn a_false_length_is_an_error_and_reserves_no_memory() {
    let mut bytes = Packet::Ack(Zxid(1)).to_bytes().to_vec();
    bytes[12..16].copy_from_slice(&i32::MAX.to_be_bytes());
    let lying = Packet::decode(&bytes.into(), Recipient::Leader, MAX);
    assert_eq!(lying, Err(PacketError::TooLong { length: i32::MAX, max: MAX }));
    let mut bytes = Packet::Ack(Zxid(1)).to_bytes().to_vec();
    bytes[16..20].copy_from_slice(&i32::MAX.to_be_bytes());
    assert_eq!(Packet::decode(&bytes.into(), Recipient::Leader, MAX), Ok(None));
}

#[test]
fn leader_info_has_additions_for_zkd_learners() {
    let zxid = Zxid::new(3, 0);
    let epochs = Some(EpochHistory::default());
    let decode = |bytes: &Bytes| Packet::decode(bytes, Recipient::Learner, MAX).map(|decoded| decoded.map(|(_, p)| p));
    let members = |text| Ensemble::parse(text).expect("members");
    let joint = vec![members("server.1=a:1:2"), members("server.1=a:1:2\nserver.2=b:1:2")];
    let info = |epochs, features, configurations| Packet::LeaderInfo { zxid, features, epochs, configurations };
    let with = |features| info(epochs.clone(), features, joint.clone());
    for info in [
        info(epochs.clone(), PeerFeatures::Apache, vec![]),
        with(PeerFeatures::ObserverMaster),
        with(PeerFeatures::V0_6),
    ] {
        assert_eq!(decode(&info.to_bytes()), Ok(Some(info)));
    }
    let mut of_earlier_release = Vec::new();
    put(&mut of_earlier_release, LEADER_INFO, zxid, Some(b"\0\x01\0\0\0\0\0\0chk1"));
    assert_eq!(decode(&of_earlier_release.into()), Ok(Some(info(epochs, PeerFeatures::Apache, vec![]))));
    let to_apache = info(None, PeerFeatures::Current, joint);
    assert_eq!(to_apache.to_bytes().len(), 24, "an Apache server gets the four bytes that it knows");
}

#[test]
fn learner_info_tells_the_release() {
    use PeerFeatures::{Apache, Current, V0_6};
    let decode = |version: &[u8], mark: &[u8]| {
        let mut bytes = Vec::new();
        put(&mut bytes, FOLLOWER_INFO, Zxid::ZERO, Some(&[&[0; 8], version, &[0; 8], mark].concat()));
        let Ok(Some((_, Packet::LearnerInfo(info)))) = Packet::decode(&bytes.clone().into(), Recipient::Leader, MAX)
        else {
            panic!("FOLLOWERINFO is valid");
        };
        (info.features, Packet::LearnerInfo(info).to_bytes() == bytes)
    };
    assert_eq!(decode(&[0, 1, 0, 0], b""), (Apache, true));
    assert_eq!(
        [0, 1, 2, 3, 4].map(|last| decode(&[0, 1, 0, last], b"zkd1")),
        [(Apache, false), (Apache, false), (Apache, false), (V0_6, true), (Current, true)]
    );
    assert_eq!([decode(&[0, 1, 0, 9], b"").0, decode(&[0, 1, 0, 9], b"zkd1").0], [Apache, Current], "later releases");
}

#[test]
fn urgent_packets_are_decoded_as_they_were_sent() {
    for packet in [Packet::Confirmed(u64::MAX), Packet::Ended(vec![SessionId(-1), SessionId(7)])] {
        let bytes = packet.to_bytes();
        assert_eq!(Packet::decode(&bytes, Recipient::Learner, 8), Ok(Some((bytes.len(), packet))));
    }
}

#[test]
fn a_batch_is_divided_only_between_packets() {
    let proposal = Packet::Proposal { zxid: Zxid(1), txn: vec![0; 80].into() }.to_bytes();
    let batch = proposal.repeat(3);
    let lengths = [1, 100, 101, 299, 1000].map(|bytes_min| first_packets_length(&batch, bytes_min));
    assert_eq!(lengths, [100, 100, 200, 300, 300]);
}

#[test]
fn cards_and_moves_are_decoded_as_they_were_sent() {
    let card = MemberCard { admin_url: Some("https://a:1".into()), leader_priority: u32::MAX, ..MemberCard::default() };
    let draining = MemberCard { client_address: Some("b:2".into()), draining: true, ..MemberCard::default() };
    let request = MoveRequest { asker: Sid(255), wanted: Some(Sid(0)), is_dry_run: true };
    for packet in [
        Packet::Cards(vec![(Sid(2), card), (Sid(1), draining)]),
        Packet::Move(MoveMessage::Request(MoveRequest { wanted: None, ..request })),
        Packet::Move(MoveMessage::Verdict(request, Ok(Sid(3)))),
        Packet::Move(MoveMessage::Verdict(request, Err("it is down".into()))),
        Packet::HandOver { successor: Sid(1), stays: true },
        Packet::HandOver { successor: Sid(1), stays: false },
    ] {
        let bytes = packet.to_bytes();
        assert_eq!(Packet::decode(&bytes, Recipient::Learner, MAX), Ok(Some((bytes.len(), packet))));
    }
}

#[test]
fn a_stopping_leader_hands_over_in_the_bytes_of_earlier_releases() {
    let mut earlier = Vec::new();
    put(&mut earlier, HAND_OVER, Zxid(-1), Some(&2_i64.to_be_bytes()));
    assert_eq!(Packet::HandOver { successor: Sid(2), stays: false }.to_bytes(), earlier);
}

#[test]
fn the_largest_cards_pass_the_smallest_maxbuffer() {
    let address = || Some("a".repeat(512));
    let card = MemberCard {
        client_address: address(),
        secure_client_address: address(),
        admin_url: address(),
        process: Some("a".repeat(32)),
        ..MemberCard::default()
    };
    let packet = Packet::Cards((0..=255).map(|sid| (Sid(sid), card.clone())).collect());
    let bytes = packet.to_bytes();
    assert_eq!(Packet::decode(&bytes, Recipient::Learner, 1024), Ok(Some((bytes.len(), packet))));
}

#[test]
fn an_overlong_address_on_a_card_is_dropped() {
    let card = MemberCard { admin_url: Some("a".repeat(513)), leader_priority: 1, ..MemberCard::default() };
    let bytes = Packet::Cards(vec![(Sid(1), card)]).to_bytes();
    let kept = Packet::Cards(vec![(Sid(1), MemberCard { leader_priority: 1, ..MemberCard::default() })]);
    assert_eq!(Packet::decode(&bytes, Recipient::Leader, MAX), Ok(Some((bytes.len(), kept))));
}
