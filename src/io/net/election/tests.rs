//! Tests with two local election ports that connect to each other.

use std::net::TcpListener as Listener;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use zkd_core::replication::zab::{Ensemble, PeerState, Vote};
use zkd_core::wire::ids::Zxid;

use super::*;
use crate::net::FlowPermit;

struct Inputs(UnboundedSender<Input>);

impl PeerInputSink for Inputs {
    fn send(&self, input: Input) {
        let _test_is_over = self.0.send(input);
    }

    fn send_with_permit(&self, input: Input, _: FlowPermit) {
        self.send(input);
    }
}

/// Two members on free ports, at a loopback address of this process.
fn members() -> Membership {
    // Below the ports of outgoing connections, which come from the same address.
    static NEXT_PORT: AtomicU16 = AtomicU16::new(15_000);
    let [.., high, low] = std::process::id().to_be_bytes();
    let address = std::net::Ipv4Addr::new(127, high, low, 254);
    let port = || {
        let mut candidates = std::iter::repeat_with(|| NEXT_PORT.fetch_add(1, Ordering::Relaxed)).take(100);
        candidates.find(|&port| Listener::bind((address, port)).is_ok()).expect("a free port")
    };
    let text = format!("server.1={address}:{}:{}\nserver.2={address}:{}:{}", port(), port(), port(), port());
    Membership::settled(Ensemble::parse(&text).expect("members"))
}

async fn open(me: i64, members: &Membership) -> (ElectionPort, UnboundedReceiver<Input>) {
    let timeout = Duration::from_secs(60);
    let config = ElectionPortConfig {
        connect: timeout,
        hello: timeout,
        bind_tries: Some(1),
        heartbeat: timeout,
        quorum_tls: QuorumTls::default(),
        sasl: QuorumSasl::default(),
    };
    let (sender, inputs) = unbounded_channel();
    let addresses = Arc::new(EnsembleAddresses::new(Sid(me), false, None, members.clone()));
    let sink: Arc<dyn PeerInputSink> = Arc::new(Inputs(sender));
    let listeners = Arc::new(crate::net::LearnerListeners::new(Arc::clone(&addresses)));
    let link_tests = LinkTests::new(config.clone(), Arc::clone(&addresses), listeners, Arc::clone(&sink));
    let port = ElectionPort::open(config, addresses, sink, Arc::new(link_tests)).await.expect("a free port");
    (port, inputs)
}

fn vote_of(round: i64) -> Notification {
    let vote = Vote { leader: 2, zxid: Zxid::ZERO, round, epoch: 1 };
    Notification {
        doubts_leader: false,
        committed: None,
        state: PeerState::Following,
        vote,
        version: 0,
        config: None,
        second_config: None,
        features: zkd_core::replication::zab::PeerFeatures::Apache,
    }
}

async fn reachable(inputs: &mut UnboundedReceiver<Input>, wanted: bool) {
    while !matches!(inputs.recv().await, Some(Input::Reachable { is_reachable: reachable, .. }) if reachable == wanted)
    {
    }
}

async fn received_round(inputs: &mut UnboundedReceiver<Input>) -> i64 {
    loop {
        match inputs.recv().await {
            Some(Input::Notified(_, notification, _)) => return notification.vote.round,
            Some(_) => {}
            None => panic!("the port has ended"),
        }
    }
}

/// A restarted server trusts the votes that it receives. A stale "I follow you" from before its restart could make it lead alone.
#[tokio::test]
async fn a_new_connection_sends_no_old_votes() {
    let members = members();
    let (first, mut received_by_first) = open(1, &members).await;
    first.notify(Sid(2), &vote_of(1));
    reachable(&mut received_by_first, false).await;

    let (second, mut received_by_second) = open(2, &members).await;
    second.notify(Sid(1), &vote_of(1));
    reachable(&mut received_by_first, true).await;
    first.notify(Sid(2), &vote_of(2));
    assert_eq!(
        received_round(&mut received_by_second).await,
        2,
        "the vote of round 1 was dropped when server 2 connected"
    );

    second.shared.start_connecting(Sid(1), Vec::new());
    reachable(&mut received_by_first, true).await;
    first.notify(Sid(2), &vote_of(3));
    assert_eq!(received_round(&mut received_by_second).await, 3, "the vote of round 2 was sent on the old connection");
}

/// Connects to server 1 as server 2 from `ip`, and sends a vote of this round.
async fn vote_from(ip: IpAddr, members: &Membership, round: i64) -> TcpStream {
    let addresses = EnsembleAddresses::new(Sid(2), false, None, members.clone());
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind((ip, 0).into()).expect("a loopback address");
    let mut stream =
        socket.connect(addresses.election(Sid(1))[0].parse().expect("an address")).await.expect("connects");
    let mut bytes = encode_hello(&addresses);
    vote_of(round).encode(&mut bytes);
    stream.write_all(&bytes).await.expect("writes");
    stream
}

#[tokio::test]
async fn a_clone_does_not_replace_the_connection_from_the_configured_address() {
    let members = members();
    let configured = members.server(Sid(2)).expect("a member").addresses[0].host.parse().expect("an address");
    let elsewhere = IpAddr::from([127, 0, 0, 1]);
    let (_port, mut received) = open(1, &members).await;
    let mut connections = Vec::new();
    // Behind NAT no connection comes from the configured address, and the newest one applies.
    for (round, ip) in (1..).zip([elsewhere, elsewhere, configured, configured]) {
        connections.push(vote_from(ip, &members, round).await);
        assert_eq!(received_round(&mut received).await, round);
    }
    let _closed_or_reset = vote_from(elsewhere, &members, 5).await.read(&mut [0]).await;

    let _restarted = vote_from(configured, &members, 6).await;
    assert_eq!(received_round(&mut received).await, 6, "round 5 was refused");
}
