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
    quorum: watch::Sender<Vec<String>>,
    master: watch::Sender<Vec<String>>,
    /// How many addresses of the quorum port are open.
    open_quorum_addresses: watch::Sender<usize>,
}

#[derive(Debug, Default)]
struct Needs {
    /// The port at which the role accepts learners.
    role: Option<LearnerPort>,
    /// How many tests are running.
    tests: usize,
}

/// Keeps the quorum port open for a test. It admits no learners.
pub(in crate::net) struct TestLease<'a>(&'a LearnerListeners);

/// One address of the quorum port is open for as long as this lives.
pub(super) struct OpenAddress<'a>(&'a LearnerListeners);

impl LearnerListeners {
    /// No port is needed yet.
    #[must_use]
    pub fn new(addresses: Arc<EnsembleAddresses>) -> Self {
        Self {
            addresses,
            needs: Mutex::default(),
            quorum: watch::Sender::default(),
            master: watch::Sender::default(),
            open_quorum_addresses: watch::Sender::default(),
        }
    }

    const fn sender(&self, port: LearnerPort) -> &watch::Sender<Vec<String>> {
        match port {
            LearnerPort::Quorum => &self.quorum,
            LearnerPort::ObserverMaster => &self.master,
        }
    }

    /// Where this port has to listen.
    pub(super) fn wanted(&self, port: LearnerPort) -> watch::Receiver<Vec<String>> {
        self.sender(port).subscribe()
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
        let needs = self.needs.lock();
        for port in [LearnerPort::Quorum, LearnerPort::ObserverMaster] {
            let is_needed = needs.role == Some(port) || (port == LearnerPort::Quorum && needs.tests > 0);
            let wanted = if is_needed { self.addresses.listen_learners(port) } else { Vec::new() };
            if *self.sender(port).borrow() != wanted {
                self.sender(port).send_replace(wanted);
            }
        }
    }

    pub(in crate::net) fn open_for_test(&self) -> TestLease<'_> {
        self.needs.lock().tests += 1;
        self.update();
        TestLease(self)
    }

    pub(super) fn note_open_quorum_address(&self) -> OpenAddress<'_> {
        self.open_quorum_addresses.send_modify(|count| *count += 1);
        OpenAddress(self)
    }
}

impl TestLease<'_> {
    pub(in crate::net) async fn until_listening(&self) {
        let _sender_lives_in_self =
            self.0.open_quorum_addresses.subscribe().wait_for(|count| *count > 0).await.map(drop);
    }
}

impl Drop for TestLease<'_> {
    fn drop(&mut self) {
        self.0.needs.lock().tests -= 1;
        self.0.update();
    }
}

impl Drop for OpenAddress<'_> {
    fn drop(&mut self) {
        self.0.open_quorum_addresses.send_modify(|count| *count -= 1);
    }
}
