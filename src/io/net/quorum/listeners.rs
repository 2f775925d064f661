//! Which of the ports for learners are open: the one that the role needs, and the quorum port while another voter tests it.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use zkd_core::replication::peer::LearnerPort;

use crate::net::ensemble_addresses::EnsembleAddresses;

/// The addresses at which this server has to listen for learners.
#[derive(Debug)]
pub struct LearnerListeners {
    addresses: Arc<EnsembleAddresses>,
    needs: Mutex<Needs>,
    quorum: WantedPort,
    master: WantedPort,
}

/// Each change of a port's addresses closes all its listeners, and begins a new generation of them.
#[derive(Debug, Default)]
struct WantedPort {
    addresses: watch::Sender<Vec<WantedAddress>>,
    /// The latest generation of which a listener has opened.
    opened: watch::Sender<u64>,
}

/// What one listener has to open.
#[derive(Clone, Debug)]
pub(super) struct WantedAddress {
    pub(super) address: String,
    generation: u64,
}

#[derive(Debug, Default)]
struct Needs {
    /// The port at which the role accepts learners.
    role: Option<LearnerPort>,
    /// How many tests are running.
    tests: usize,
    /// How often the addresses of any port have changed.
    generation: u64,
}

/// Keeps the quorum port open for a test. It admits no learners.
pub(in crate::net) struct TestLease<'a>(&'a LearnerListeners);

impl LearnerListeners {
    /// No port is needed yet.
    #[must_use]
    pub fn new(addresses: Arc<EnsembleAddresses>) -> Self {
        Self { addresses, needs: Mutex::default(), quorum: WantedPort::default(), master: WantedPort::default() }
    }

    const fn port(&self, port: LearnerPort) -> &WantedPort {
        match port {
            LearnerPort::Quorum => &self.quorum,
            LearnerPort::ObserverMaster => &self.master,
        }
    }

    /// Where this port has to listen.
    pub(super) fn wanted(&self, port: LearnerPort) -> watch::Receiver<Vec<WantedAddress>> {
        self.port(port).addresses.subscribe()
    }

    /// Whether the role accepts learners at this port.
    pub(super) fn admits_at(&self, port: LearnerPort) -> bool {
        self.needs.lock().role == Some(port)
    }

    pub(super) fn set_role(&self, port: Option<LearnerPort>) {
        self.needs.lock().role = port;
        self.update();
    }

    /// Applies the needs to this server's current addresses.
    pub(super) fn update(&self) {
        let mut needs = self.needs.lock();
        for port in [LearnerPort::Quorum, LearnerPort::ObserverMaster] {
            let is_needed = needs.role == Some(port) || (port == LearnerPort::Quorum && needs.tests > 0);
            let wanted = if is_needed { self.addresses.listen_learners(port) } else { Vec::new() };
            let sender = &self.port(port).addresses;
            if sender.borrow().iter().map(|old| &old.address).ne(&wanted) {
                needs.generation += 1;
                let generation = needs.generation;
                sender.send_replace(wanted.into_iter().map(|address| WantedAddress { address, generation }).collect());
            }
        }
    }

    pub(in crate::net) fn open_for_test(&self) -> TestLease<'_> {
        self.needs.lock().tests += 1;
        self.update();
        TestLease(self)
    }

    pub(super) fn note_open(&self, port: LearnerPort, address: &WantedAddress) {
        self.port(port).opened.send_replace(address.generation);
    }
}

impl TestLease<'_> {
    /// The listener of an earlier test may still be open. It does not count, because it is about to close.
    pub(in crate::net) async fn until_listening(&self) {
        let port = &self.0.quorum;
        let is_wanted = |opened: &u64| port.addresses.borrow().iter().any(|wanted| wanted.generation == *opened);
        let _sender_lives_in_self = port.opened.subscribe().wait_for(is_wanted).await.map(drop);
    }
}

impl Drop for TestLease<'_> {
    fn drop(&mut self) {
        self.0.needs.lock().tests -= 1;
        self.0.update();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;
    use zkd_core::replication::zab::{Ensemble, Membership};
    use zkd_core::wire::ids::Sid;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_test_waits_for_a_listener_that_stays_open() {
        let ensemble = Ensemble::parse("server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4").expect("valid");
        let addresses = EnsembleAddresses::new(Sid(1), false, None, Membership::settled(ensemble));
        let listeners = LearnerListeners::new(Arc::new(addresses));
        let wanted = listeners.wanted(LearnerPort::Quorum);
        let open = || listeners.note_open(LearnerPort::Quorum, &wanted.borrow()[0]);
        let is_listening =
            async |lease: &TestLease<'_>| timeout(Duration::from_secs(1), lease.until_listening()).await.is_ok();

        let first = listeners.open_for_test();
        assert!(!is_listening(&first).await);
        open();
        assert!(is_listening(&first).await);
        assert!(is_listening(&listeners.open_for_test()).await, "tests that overlap share the listener");

        drop(first);
        let next = listeners.open_for_test();
        assert!(!is_listening(&next).await, "the first listener is about to close");
        open();
        assert!(is_listening(&next).await);
    }
}
