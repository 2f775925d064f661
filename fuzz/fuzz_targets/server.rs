//! A whole server without sockets and disks: frames of one client, any bytes, any opcode.
#![no_main]

use std::collections::BTreeMap;
use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use parking_lot::RwLock;
use zkd_core::config::Config;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::{
    ClientConnection, Database, FrameArrival, ServerStatistics, SessionRequest, SharedDatabase, receive,
};
use zkd_core::database::storage::Durable;
use zkd_core::database::storage::consent::Consent;
use zkd_core::database::storage::epochs::Epochs;
use zkd_core::database::tree::{Tree, TreeOptions, TtlEncoding};
use zkd_core::replication::peer::{Input, Output, PeerConfig, PeerLimits, QuorumPeer, RecoveredState, StateMachine};
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::time::{Instant, Now, WallTime};
use zkd_core::wire::ids::{ConnectionId, Sid, Zxid};

struct Server {
    peer: QuorumPeer,
    database: SharedDatabase,
    now: Now,
}

impl Server {
    fn new() -> Self {
        let auth = Arc::new(AuthConfig::default());
        let tree = Tree::new(TreeOptions { hash_seed: 1, ttl_encoding: TtlEncoding::TopByte, digest: true });
        let database = Database::new(tree, BTreeMap::new(), Zxid::ZERO, Arc::clone(&auth));
        let database: SharedDatabase = Arc::new(RwLock::new(database));
        let rules = PeerConfig {
            generated_secret: None,
            sid: Sid(1),
            settings: Arc::new(Config {
                tick_ms: 2000,
                extended_types: true,
                enforce_quota: true,
                reconfig: true,
                snapshot_txns: Some(100),
                snapshot_bytes: Some(0),
                ..Config::default()
            }),
            auth,
            epoch_txns_max: None,
            limits: PeerLimits::NONE,
            seed: 1,
            ensemble: None,
            metrics: Arc::default(),
        };
        let now = Now { instant: Instant::from_millis(1), wall: WallTime::from_unix_millis(1) };
        let beginning = RecoveredState {
            database: Arc::clone(&database),
            history: vec![],
            durable: Durable::after_flush(Zxid::ZERO),
            replayed_txns: 0,
            consent: Consent::default(),
            has_accepted_loss: false,
            epochs: Epochs::default(),
            committed: Zxid::ZERO,
            record: Some(EnsembleRecord::default()),
        };
        Self { peer: QuorumPeer::new(rules, beginning, now), database, now }
    }

    fn give(&mut self, input: Input) {
        self.peer.handle(self.now, input);
        while let Some(output) = self.peer.poll_output() {
            if let Output::Append(txns) = output
                && let Some((zxid, _)) = txns.last()
            {
                self.peer.handle(self.now, Input::Durable(Durable::after_flush(*zxid)));
            }
        }
    }
}

fuzz_target!(|data: &[u8]| {
    let mut server = Server::new();
    let address = ([127, 0, 0, 1], 5).into();
    let connection = ClientConnection::new(
        ConnectionId(1),
        address,
        WallTime::from_unix_millis(1),
        Arc::new(ServerStatistics::default()),
    );
    connection.lock().connecting();
    let request = SessionRequest {
        session: zkd_core::wire::ids::SessionId::NONE,
        password: vec![],
        timeout_ms: 4000,
        read_only: None,
    };
    server.give(Input::Connect(Arc::clone(&connection), request));
    // Frames behind a length of one byte; opcodes above 107 wrap around so that most mean something.
    let mut rest = data;
    while let Some((length, more)) = rest.split_first() {
        let (frame, behind) = more.split_at(usize::from(*length).min(more.len()));
        rest = behind;
        let received = {
            let database = Arc::clone(&server.database);
            let database = database.read();
            receive(&database, &connection, &mut connection.lock(), frame, FrameArrival::at(Instant::from_millis(1)))
        };
        if let Some(request) = received {
            server.give(Input::Writes(vec![request]));
        }
        connection.lock().take_out();
    }
    let database = server.database.read();
    assert_eq!(database.digests().mismatches, 0, "the tree is not what was foreseen");
});
