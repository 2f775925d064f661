//! The hosts' certificates, which all come from one CA, and the promise of docs/operator-guide/security.md about them.

use zkd_core::replication::peer::RoleStatus;
use zkd_core::replication::zab::{CertifiedHosts, Ensemble, Proof};

use super::Site;
use super::entries::Address;
use super::host::HostId;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Certificates {
    /// There is no TLS, or hosts are not verified.
    Unchecked,
    /// Each host has one for its own address.
    PerHost,
    /// All have the same one, with a wildcard.
    Shared,
}

impl Certificates {
    /// They take nothing from the seed's random numbers, so a run without them is the same whatever is drawn here.
    pub(super) const fn of_seed(seed: u64) -> Self {
        match seed % 10 {
            0 | 2 | 5 => Self::PerHost,
            7 => Self::Shared,
            _ => Self::Unchecked,
        }
    }
}

impl Site {
    /// What the other end of a connection learns about this host.
    pub(super) fn proof_of(&self, host: HostId) -> Proof {
        let name = match self.plan.certificates {
            Certificates::Unchecked => return Proof::Unchecked,
            Certificates::PerHost => self.hosts[host].address.to_string(),
            Certificates::Shared => "h*".to_owned(),
        };
        Proof::Hosts(CertifiedHosts { names: vec![name], addresses: Vec::new() }.into())
    }

    /// Whether `host` can tell its callers apart. Apache cannot.
    pub(super) fn verifies_hosts(&self, host: HostId) -> bool {
        self.plan.certificates == Certificates::PerHost && !self.hosts[host].runs_apache
    }

    /// Whether the members at `host` give the ID of `caller` to other hosts only, and its certificate shows that.
    pub(super) fn is_impostor(&self, host: HostId, caller: HostId) -> bool {
        let Some(members) = self.hosts[host].process.as_ref().and_then(|process| process.membership.as_ref()) else {
            return false;
        };
        let id = self.hosts[caller].id;
        let entries: Vec<_> = members.addressed().filter_map(|members: &Ensemble| members.server(id)).collect();
        let is_elsewhere = |address: Address| address != self.hosts[caller].address;
        self.verifies_hosts(host)
            && !entries.is_empty()
            && entries.into_iter().all(|entry| Address::of(entry).is_some_and(is_elsewhere))
    }

    /// A leader counts an ID only for the host in its entry.
    pub(super) fn check_voters(&self, leader: HostId, status: &RoleStatus) {
        let Some(members) = status.membership.as_ref().filter(|_| self.verifies_hosts(leader)) else { return };
        // The ports get new members only when those are on disk.
        if self.hosts[leader].process.as_ref().is_some_and(|process| process.membership.as_ref() != Some(members)) {
            return;
        }
        for sid in status.learners.iter().filter_map(|learner| learner.sid) {
            let mut callers = self.learners_of(leader, sid).peekable();
            let are_impostors = callers.peek().is_some()
                && callers.all(|caller| caller.is_some_and(|caller| self.is_impostor(leader, caller)));
            assert!(!are_impostors, "[identity] {} counts another host as server {}", self.name(leader), sid.0);
        }
    }
}
