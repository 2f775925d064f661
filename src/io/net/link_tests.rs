//! Tests whether this voter could elect and follow each other voter (zab.md 15).
//!
//! Open connections prove nothing: they outlast a new firewall rule, address or trust store, and a follower's quorum port is not used at
//! all. So a test makes new ones, with the same addresses and handshakes as the real ones, and replaces none of those:
//!
//! ```text
//! election port:  TLS ─► TEST_MARK ─► SASL ─► request ─► response      the other keeps its quorum port open until this one ends
//! quorum port:    TLS ─────────────► SASL ─► request ─► response
//! ```

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;
use zkd_core::replication::peer::{Input, LearnerPort, LinkTest};
use zkd_core::replication::zab::{Notification, Standing};
use zkd_core::wire::ids::Sid;

use super::ensemble_addresses::EnsembleAddresses;
use super::quorum::LearnerListeners;
use super::{ElectionPortConfig, PeerInputSink};
use crate::security::tls::{PeerCertificate, Stream, explain_for_user};
use crate::sockets::connect::connect;

/// Begins a test at the election port, and its request at both ports. No hello and no packet begins like this.
pub(super) const TEST_MARK: [u8; 8] = *b"\xffzkdtest";
/// Follows each request and response. It is larger than a jumbo frame, so that a link which drops large packets fails the test.
const FILLER: [u8; 10_000] = [0; 10_000];
/// The time between two tests of one voter.
const TEST_INTERVAL: Duration = Duration::from_secs(10);
/// How long a server waits for a voter's first notification. Without one it cannot tell Apache, which logs a test as an error.
const INTRODUCTION_WAIT: Duration = Duration::from_secs(2);
/// How long the quorum port may take to open.
const OPENING_MAX: Duration = Duration::from_secs(2);

/// The response to a test, after the ID of its sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(super) enum TestResponse {
    Accepted = 0,
    OtherHost = 1,
    CannotListen = 2,
}

/// What a voter's present connection has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Release {
    #[default]
    Unknown,
    /// Apache or zkd 0.6.0.
    WithoutTests,
    WithTests,
}

/// A voter to test.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Target {
    sid: Sid,
    election: Vec<String>,
    /// Empty if its quorum port is not tested.
    quorum: Vec<String>,
}

/// This server's tests of the others, and its responses to theirs.
pub struct LinkTests {
    config: ElectionPortConfig,
    addresses: Arc<EnsembleAddresses>,
    listeners: Arc<LearnerListeners>,
    inputs: Arc<dyn PeerInputSink>,
    targets: watch::Sender<Vec<Target>>,
    releases: Mutex<BTreeMap<Sid, watch::Sender<Release>>>,
}

impl LinkTests {
    /// Tests nothing until [`LinkTests::run`].
    #[must_use]
    pub fn new(
        config: ElectionPortConfig,
        addresses: Arc<EnsembleAddresses>,
        listeners: Arc<LearnerListeners>,
        inputs: Arc<dyn PeerInputSink>,
    ) -> Self {
        let targets = watch::Sender::new(targets(&addresses));
        Self { config, addresses, listeners, inputs, targets, releases: Mutex::default() }
    }

    /// The members have changed.
    pub(super) fn update_targets(&self) {
        let targets = targets(&self.addresses);
        if *self.targets.borrow() != targets {
            self.targets.send_replace(targets);
        }
    }

    /// The first notification on a new election connection. Its sender may be a new process, so earlier results are void.
    pub(super) fn note_introduction(&self, sid: Sid, notification: &Notification) {
        // The same release has added both.
        let release = if notification.committed.is_some() { Release::WithTests } else { Release::WithoutTests };
        self.releases.lock().entry(sid).or_default().send_replace(release);
    }

    /// Tests each other voter again and again, and reports the results to the event loop.
    pub async fn run(self: Arc<Self>) {
        let mut targets = self.targets.subscribe();
        loop {
            let mut tasks = JoinSet::new();
            for target in targets.borrow_and_update().clone() {
                tasks.spawn(Arc::clone(&self).keep_testing(target));
            }
            let _sender_lives_in_self = targets.changed().await;
            tasks.shutdown().await;
        }
    }

    async fn keep_testing(self: Arc<Self>, target: Target) {
        let mut releases = self.releases.lock().entry(target.sid).or_default().subscribe();
        loop {
            self.inputs.send(Input::LinkTested(target.sid, LinkTest::Untested));
            let release = *releases.borrow_and_update();
            tokio::select! {
                _changed = releases.changed() => {}
                () = self.test_one_process(&target, release) => {}
            }
        }
    }

    /// Returns only if the runtime is shutting down.
    async fn test_one_process(self: &Arc<Self>, target: &Target, release: Release) {
        match release {
            Release::Unknown => sleep(INTRODUCTION_WAIT).await,
            Release::WithoutTests => std::future::pending().await,
            Release::WithTests => {}
        }
        let mut reported = LinkTest::Untested;
        loop {
            // A task of its own ends the test properly even if its result is void: the other server warns of a broken-off handshake.
            let Ok(passed) = tokio::spawn(Arc::clone(self).test_twice(target.clone())).await else { return };
            let result = passed.map_or_else(LinkTest::Failed, |()| LinkTest::Passed);
            if result != reported {
                // Only an earlier success tells a new fault from a member that has not started yet.
                if let (LinkTest::Passed, LinkTest::Failed(reason)) = (&reported, &result) {
                    warn!(
                        server = target.sid.0,
                        reason, "cannot make new connections to another voter, which an election needs"
                    );
                }
                reported = result.clone();
                self.inputs.send(Input::LinkTested(target.sid, result));
            }
            sleep(TEST_INTERVAL).await;
        }
    }

    /// A real connection is tried again too, so one lost packet or one change of role is no failure.
    async fn test_twice(self: Arc<Self>, target: Target) -> Result<(), String> {
        match self.test(&target).await {
            Ok(()) => Ok(()),
            Err(_) => self.test(&target).await,
        }
    }

    /// The error names the port and the cause.
    async fn test(&self, target: &Target) -> Result<(), String> {
        let describe = |port: &str, addresses: &[String], error: io::Error| {
            let cause = if error.kind() == io::ErrorKind::TimedOut {
                "no response".to_owned()
            } else {
                explain_for_user(&error)
            };
            format!("{port} port {}: {cause}", addresses.join("|"))
        };
        let called = self.call(target.sid, &target.election, &TEST_MARK).await;
        let (election, response) = called.map_err(|error| describe("election", &target.election, error))?;
        if response == TestResponse::OtherHost as u8 {
            let error = io::Error::other("the caller's certificate is not for the host in its server.N entry");
            return Err(describe("election", &target.election, error));
        }
        if !target.quorum.is_empty() {
            let called = if response == TestResponse::CannotListen as u8 {
                Err(io::Error::other("that server cannot listen there; its log says why"))
            } else {
                self.call(target.sid, &target.quorum, &[]).await
            };
            let (quorum, _) = called.map_err(|error| describe("quorum", &target.quorum, error))?;
            quorum.close_gracefully().await;
        }
        election.close_gracefully().await;
        Ok(())
    }

    /// Sends a request to one port of the server `sid`. `opening` takes the place of a hello.
    async fn call(&self, sid: Sid, addresses: &[String], opening: &[u8]) -> io::Result<(Stream, u8)> {
        let socket = connect(addresses, &self.addresses.sources(), self.config.connect).await?;
        let exchange = async {
            let (mut stream, _) = self.config.quorum_tls.connect(socket, addresses).await?;
            stream.write_all(opening).await?;
            stream.flush().await?;
            self.config.sasl.authenticate_to(&mut stream, addresses, self.config.hello).await?;
            stream.write_all(&[&TEST_MARK[..], &self.addresses.me().0.to_be_bytes(), &FILLER].concat()).await?;
            stream.flush().await?;
            let responder = stream.read_i64().await?;
            if responder != sid.0 {
                return Err(io::Error::other(format!("a server with the myid {responder} responds there")));
            }
            let response = stream.read_u8().await?;
            skip_filler(&mut stream).await?;
            Ok((stream, response))
        };
        timeout(self.config.hello, exchange).await?.map_err(|error: io::Error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                io::Error::other("the connection is closed without a response; that server's log may say why")
            }
            _ => error,
        })
    }

    /// Responds to a test at the election port, after its opening.
    pub(super) async fn respond(&self, mut stream: Stream, certificate: &PeerCertificate) -> io::Result<()> {
        let received = self.config.sasl.accept(&mut stream, &self.addresses, self.config.hello).await?;
        let caller = timeout(self.config.hello, read_request(&mut stream, &received)).await??;
        let lease = self.listeners.open_for_test();
        let response = if self.addresses.standing(caller, certificate) == Standing::OtherHost {
            TestResponse::OtherHost
        } else if timeout(OPENING_MAX, lease.until_listening()).await.is_err() {
            TestResponse::CannotListen
        } else {
            TestResponse::Accepted
        };
        write_response(&mut stream, self.addresses.me(), response).await?;
        let _caller_is_done = timeout(self.config.connect + self.config.hello, stream.read_u8()).await;
        Ok(())
    }
}

/// Reads a request, which begins with the bytes in `received`. Returns the caller's ID.
pub(super) async fn read_request(stream: &mut Stream, received: &[u8]) -> io::Result<Sid> {
    let mut request = received.chain(stream);
    let mark = request.read_u64().await?;
    let caller = Sid::new(request.read_i64().await?);
    match caller {
        Some(caller) if mark.to_be_bytes() == TEST_MARK => skip_filler(&mut request).await.map(|()| caller),
        Some(_) | None => Err(io::Error::other("an invalid request for a test")),
    }
}

async fn skip_filler(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    stream.read_exact(&mut FILLER.to_vec()).await.map(drop)
}

pub(super) async fn write_response(stream: &mut Stream, me: Sid, response: TestResponse) -> io::Result<()> {
    stream.write_all(&[&me.0.to_be_bytes()[..], &[response as u8], &FILLER].concat()).await?;
    stream.flush().await
}

/// The other voters, if this server is one.
fn targets(addresses: &EnsembleAddresses) -> Vec<Target> {
    let members = addresses.members();
    if !members.is_voter(addresses.me()) {
        return Vec::new();
    }
    let quorum_port = |sid| addresses.quorum(sid, LearnerPort::Quorum);
    let target = |sid| {
        // Members on one host can have the same quorum port, because only the leader needs it.
        let is_shared = members.voters().any(|other| other != sid && quorum_port(other) == quorum_port(sid));
        let quorum = if members.may_lead(sid) && !is_shared { quorum_port(sid) } else { Vec::new() };
        Target { sid, election: addresses.election(sid), quorum }
    };
    members.voters().filter(|sid| *sid != addresses.me()).map(target).collect()
}
