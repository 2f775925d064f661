//! The election port and the quorum port of an ensemble member, and the effects of a reconfiguration on this server.

use std::sync::Arc;
use std::sync::atomic::AtomicI32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use zkd_core::config::{HostPort, Reloadable};
use zkd_core::replication::peer::Output;
use zkd_core::replication::zab::Membership;
use zkd_core::wire::ids::Sid;
use zkd_io::net::{
    ClientPort, ElectionPort, ElectionPortConfig, EnsembleAddresses, LinkTests, PeerInputSink, QuorumPort,
    QuorumPortConfig,
};

use crate::admin::ServerView;
use crate::node::config::settings::ServerSettings;
use crate::node::config::tls_keys::TlsKeys;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::server_data::ServerData;
use crate::node::server_error::ServerError;
use crate::node::threads::Threads;

/// How long a stopping server may take to send learners its last packets.
const LAST_PACKETS_MAX: Duration = Duration::from_millis(200);

/// The ports to other servers, before this server has a client port.
pub(crate) struct EnsemblePorts {
    election: ElectionPort,
    quorum: QuorumPort,
    me: Sid,
}

impl EnsemblePorts {
    /// Opens the election port. The quorum port is opened later, when the peer leads or becomes an observer master. Returns
    /// `None` for a standalone server.
    pub(crate) fn open(
        settings: &ServerSettings,
        tls_keys: &TlsKeys,
        data: &ServerData,
        event_loop: &EventLoopHandle,
        threads: &Threads,
    ) -> Result<Option<Self>, ServerError> {
        let quorum_tls =
            tls_keys.quorum_tls(&settings.config.tls).with_revocations_of(Arc::clone(&data.files.database));
        let Some(ensemble) = &settings.ensemble else { return Ok(None) };
        threads.event_loop.spawn(quorum_tls.clone().watch_own_certificates());
        let own = &settings.config;
        let membership = ensemble.config.membership.clone();
        let addresses =
            EnsembleAddresses::new(ensemble.me, own.quorum.listen_on_all, own.quorum.observer_master_port, membership);
        let addresses = Arc::new(addresses.with_own_server(own.own_server_entry.clone()));
        let inputs: Arc<dyn PeerInputSink> = Arc::new(event_loop.clone());
        let election_config = ElectionPortConfig { quorum_tls: quorum_tls.clone(), ..ensemble.election.clone() };
        let config = QuorumPortConfig { tree: data.files.config.tree, quorum_tls, ..ensemble.quorum.clone() };
        let quorum = QuorumPort::new(
            config,
            Arc::clone(&addresses),
            Arc::clone(&data.files.database),
            Arc::clone(&inputs),
            Arc::clone(&data.snapshots.metrics),
            threads.event_loop.clone(),
        );
        let link_tests = Arc::new(LinkTests::new(
            election_config.clone(),
            Arc::clone(&addresses),
            quorum.listeners(),
            Arc::clone(&inputs),
        ));
        let open = ElectionPort::open(election_config, addresses, inputs, Arc::clone(&link_tests));
        let election = threads.event_loop.block_on(open).map_err(ServerError::Election)?;
        threads.event_loop.spawn(link_tests.run());
        Ok(Some(Self { election, quorum, me: ensemble.me }))
    }

    pub(crate) fn election_port(&self) -> ElectionPort {
        self.election.clone()
    }

    /// Adds the client ports.
    pub(crate) fn with_client_port(
        self,
        settings: &ServerSettings,
        port: &ClientPort,
        view: &ServerView,
    ) -> EnsembleOutputs {
        let Self { election, quorum, me } = self;
        let address = settings.client_listen_address();
        let client_port = OwnClientPort {
            port: port.clone(),
            number: Arc::clone(&view.client_port),
            address,
            secure: Arc::clone(&view.secure_address),
            secure_can_move: settings.config.tls.is_port_from_entry,
        };
        EnsembleOutputs { me, election, quorum, client_port }
    }
}

/// Carries out the outputs that concern other servers or the membership.
pub(crate) struct EnsembleOutputs {
    me: Sid,
    election: ElectionPort,
    pub(crate) quorum: QuorumPort,
    client_port: OwnClientPort,
}

impl EnsembleOutputs {
    pub(crate) fn carry_out(&mut self, output: Output) {
        match output {
            Output::Notify(sid, notification) => self.election.notify(sid, &notification),
            Output::MembershipChanged(membership) => self.change_members(*membership),
            Output::Listen(port) => self.quorum.listen(port),
            Output::ToLearner(link, bytes) => self.quorum.send_to_learner(link, bytes),
            Output::UrgentToLearner(link, bytes) => self.quorum.send_urgently(link, bytes),
            Output::SnapshotToLearner(link, start) => self.quorum.send_snapshot_to_learner(link, start),
            Output::SignOfLifeForLearner(link, bytes) => self.quorum.set_sign_of_life_for_learner(link, bytes),
            Output::SignOfLifeForLeader(link, bytes) => self.quorum.set_sign_of_life_for_leader(link, bytes),
            Output::CloseLearner(link) => self.quorum.close_learner(link),
            Output::DuplicateMyid { sid, serves, waits } => self.quorum.warn_of_duplicate_myid(sid, serves, waits),
            Output::Dial { link, server: sid, port, timeout } => {
                self.quorum.connect(link, sid, port, timeout.to_duration())
            }
            Output::ToLeader(link, bytes) => self.quorum.send_to_leader(link, bytes),
            Output::CloseLeader(link) => self.quorum.close_leader(link),
            _ => {}
        }
    }

    fn change_members(&mut self, membership: Membership) {
        let own = membership.committed().server(self.me).cloned();
        self.election.set_members(membership);
        self.quorum.update_listen_addresses();
        // If the new `server.N` entry has no client port, the server keeps the one it has.
        let Some(own) = own else { return };
        if let Some(client) = own.client {
            self.client_port.change_address(&client);
        }
        if let Some(secure) = own.secure_client {
            self.client_port.change_secure_address(secure);
        }
    }

    /// Sends learners their last packets and closes their connections.
    pub(crate) async fn stop(&mut self) {
        self.quorum.flush_and_close(LAST_PACKETS_MAX).await;
    }
}

/// The client port of this server. A reconfiguration can move it to another address.
struct OwnClientPort {
    port: ClientPort,
    /// The port number that reports show.
    number: Arc<AtomicI32>,
    /// `None` if the server has no client port.
    address: Option<String>,
    /// The address of the TLS port, if it is open.
    secure: Arc<Reloadable<Option<HostPort>>>,
    /// Whether the TLS port comes from the `server.N` entry, and not from `secureClientPort`.
    secure_can_move: bool,
}

impl OwnClientPort {
    fn change_secure_address(&self, address: HostPort) {
        let open = Option::clone(&self.secure.get());
        let listen_address = address.listen();
        if !self.secure_can_move {
            if open.is_none_or(|open| open.port != address.port) {
                tracing::warn!(
                    address = listen_address,
                    "the TLS port of this server's entry stays closed; restart the server with a key store and without secureClientPort"
                );
            }
        } else if open.is_some_and(|open| open.listen() != listen_address) {
            tracing::info!(
                address = listen_address,
                "a reconfiguration moves the TLS port; existing connections stay open"
            );
            self.port.change_secure_address(listen_address);
            self.secure.set(Some(address));
        }
    }

    /// Existing connections stay open, as with Apache.
    fn change_address(&mut self, address: &HostPort) {
        let listen_address = address.listen();
        if self.address.as_ref() != Some(&listen_address) {
            tracing::info!(
                address = listen_address,
                "a reconfiguration moves the client port; existing connections stay open"
            );
            self.port.change_address(listen_address.clone());
            self.number.store(address.port.into(), Relaxed);
            self.address = Some(listen_address);
        }
    }
}
