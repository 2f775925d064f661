//! The addresses of all servers of the ensemble, this one included.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::RwLock;
use zkd_core::config::{ServerAddress, ServerSpec, is_loopback, is_wildcard};
use zkd_core::replication::peer::LearnerPort;
use zkd_core::replication::zab::{Ensemble, Membership, Proof, Standing};
use zkd_core::wire::ids::Sid;

use crate::security::tls::PeerCertificate;
use crate::sockets::resolve::{cached_addresses, has_cached_address};

/// How many different ids may connect that are in no configuration. Each id takes memory until the process ends.
const STRANGERS_MAX: usize = 1024;

/// The addresses of all servers, as host names. Names are resolved each time a server connects or listens.
#[derive(Debug)]
pub struct EnsembleAddresses {
    me: Sid,
    /// `quorumListenOnAllIPs`.
    listen_on_all: bool,
    /// `observerMasterPort`. All servers use the same one.
    master_port: Option<u16>,
    /// The wildcard in this server's entry at the start. The server keeps listening on it when the entry gets a host for others.
    own_wildcard: Option<String>,
    /// Whether other members may run on this host. Otherwise a wildcard in their entries does not lead to them.
    shares_host: bool,
    known: RwLock<Known>,
}

#[derive(Debug)]
struct Known {
    membership: Membership,
    /// This server's `server.N` entry in the last configuration that contained it. A removed server keeps its addresses.
    own: Option<ServerSpec>,
    /// The ids that have connected while they were in no configuration.
    strangers: BTreeSet<Sid>,
}

/// How a new membership differs from the one before. This server itself is left out.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct MemberChanges {
    /// Servers that were not members before.
    pub(super) joined: Vec<Sid>,
    /// Servers that are no longer members.
    pub(super) left: Vec<Sid>,
}

impl EnsembleAddresses {
    /// The addresses of the servers in `membership`; this server is `me`.
    #[must_use]
    pub fn new(me: Sid, listen_on_all: bool, master_port: Option<u16>, membership: Membership) -> Self {
        let own = membership.committed().server(me).cloned();
        let own_addresses = own.as_ref().map_or(&[][..], |own| &own.addresses);
        let own_wildcard = own_addresses.iter().map(|address| address.host.clone()).find(|host| is_wildcard(host));
        let is_neighbour = |other: &ServerAddress| {
            (is_wildcard(&other.host) || is_loopback(&other.host))
                && own_addresses.iter().all(|own| own.election_port != other.election_port)
        };
        let others: Vec<_> = membership.committed().servers().filter(|(sid, _)| *sid != me).collect();
        let shares_host = others.is_empty() || others.iter().flat_map(|(_, other)| &other.addresses).any(is_neighbour);
        Self {
            me,
            listen_on_all,
            master_port,
            own_wildcard,
            shares_host,
            known: RwLock::new(Known { membership, own, strangers: BTreeSet::new() }),
        }
    }

    /// Uses `line` for this server if the membership does not contain it.
    #[must_use]
    pub fn with_own_server(mut self, line: Option<ServerSpec>) -> Self {
        let known = self.known.get_mut();
        known.own = known.own.take().or(line);
        self
    }

    /// Admits a connecting server, unless too many unknown ones have connected before.
    pub(super) fn admit(&self, sid: Sid) -> io::Result<()> {
        if self.knows(sid) {
            return Ok(());
        }
        let strangers = &mut self.known.write().strangers;
        if strangers.len() == STRANGERS_MAX && !strangers.contains(&sid) {
            let reason =
                format!("server {} is unknown, and {STRANGERS_MAX} other unknown servers have connected", sid.0);
            return Err(io::Error::other(reason));
        }
        strangers.insert(sid);
        Ok(())
    }

    /// Replaces the membership, and returns which servers were added and removed.
    pub(super) fn set_members(&self, membership: Membership) -> MemberChanges {
        let mut known = self.known.write();
        let (before, after) = (sids(&known.membership), sids(&membership));
        let only_in = |these: &[Sid], others: &[Sid]| {
            these.iter().copied().filter(|sid| *sid != self.me && !others.contains(sid)).collect()
        };
        let change = MemberChanges { joined: only_in(&after, &before), left: only_in(&before, &after) };
        if let Some(own) = membership.committed().server(self.me) {
            known.own = Some(own.clone());
        }
        known.membership = membership;
        change
    }

    /// This server's id (`myid`).
    #[must_use]
    pub const fn me(&self) -> Sid {
        self.me
    }

    /// The election addresses of a server, `host:port` each; empty if the server is unknown. While a reconfiguration is in
    /// progress, the current addresses come before the proposed ones (election.md 2.3).
    #[must_use]
    pub fn election(&self, sid: Sid) -> Vec<String> {
        self.addresses_of(sid, |address| address.election_port)
    }

    /// The addresses at which a server accepts learners, in the same order.
    #[must_use]
    pub fn quorum(&self, sid: Sid, port: LearnerPort) -> Vec<String> {
        self.port_number(port).map_or_else(Vec::new, |number| self.addresses_of(sid, number))
    }

    /// Whether any configuration has this server.
    #[must_use]
    pub fn knows(&self, sid: Sid) -> bool {
        self.known.read().membership.server(sid).is_some()
    }

    /// Whether an entry of a server has this IP address. Each new election connection refreshes the cache of names.
    #[must_use]
    pub fn is_configured_at(&self, sid: Sid, ip: IpAddr) -> bool {
        let known = self.known.read();
        let entries = servers(&known.membership).filter(|(id, _)| *id == sid);
        entries.flat_map(|(_, server)| &server.addresses).any(|address| has_cached_address(&address.host, ip))
    }

    /// What a certificate proves now: its own hosts, and the members' names that last resolved to one of its addresses.
    pub(super) fn proof(&self, certificate: &PeerCertificate) -> Proof {
        let Some(certified) = &certificate.hosts else { return Proof::Unchecked };
        let mut hosts = certified.clone();
        let known = self.known.read();
        let earlier = known.membership.earlier().iter().flat_map(Ensemble::servers);
        for address in servers(&known.membership).chain(earlier).flat_map(|(_, server)| &server.addresses) {
            let host = &address.host;
            if !hosts.contains(host) && certified.addresses.iter().any(|ip| has_cached_address(host, *ip)) {
                hosts.names.push(host.clone());
            }
        }
        Proof::Hosts(Arc::new(hosts))
    }

    /// What the core makes of a server with this ID and this certificate, by the members that it has saved last.
    pub(super) fn standing(&self, sid: Sid, certificate: &PeerCertificate) -> Standing {
        let proof = self.proof(certificate);
        proof.standing(sid, &self.known.read().membership)
    }

    /// The election addresses that other servers use for this server.
    #[must_use]
    pub fn own_election(&self) -> Vec<String> {
        self.known.read().own.iter().flat_map(|own| addresses_at(own, |address| address.election_port)).collect()
    }

    /// The IP addresses of this server's entry, from which it calls the others if it can.
    pub(super) fn sources(&self) -> Vec<SocketAddr> {
        let known = self.known.read();
        let own = known.own.iter().flat_map(|own| &own.addresses);
        own.flat_map(|address| cached_addresses(&address.host)).collect()
    }

    /// The active configuration.
    pub(super) fn members(&self) -> Ensemble {
        self.known.read().membership.committed().clone()
    }

    /// The addresses at which this server listens for elections.
    #[must_use]
    pub fn listen_elections(&self) -> Vec<String> {
        self.listen(|address| address.election_port)
    }

    /// The addresses at which this server listens for learners.
    #[must_use]
    pub fn listen_learners(&self, port: LearnerPort) -> Vec<String> {
        self.port_number(port).map_or_else(Vec::new, |number| self.listen(number))
    }

    /// The number of this port in a `server.N` entry. `None` if the port is not configured.
    fn port_number(&self, port: LearnerPort) -> Option<impl Fn(&ServerAddress) -> u16> {
        let master = match port {
            LearnerPort::Quorum => None,
            LearnerPort::ObserverMaster => Some(self.master_port?),
        };
        Some(move |address: &ServerAddress| master.unwrap_or(address.quorum_port))
    }

    /// The hosts of all servers: names, or IP addresses.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        let known = self.known.read();
        servers(&known.membership)
            .flat_map(|(_, server)| &server.addresses)
            .map(|address| address.host.clone())
            .collect()
    }

    fn listen(&self, port: impl Fn(&ServerAddress) -> u16) -> Vec<String> {
        let Some(mut own) = self.known.read().own.clone() else { return Vec::new() };
        if let Some(wildcard) = self.own_wildcard.as_ref().filter(|_| !own.has_wildcard()) {
            own.addresses.iter_mut().for_each(|address| address.host.clone_from(wildcard));
        }
        own.listen(self.listen_on_all, port)
    }

    fn addresses_of(&self, sid: Sid, port: impl Fn(&ServerAddress) -> u16) -> Vec<String> {
        let known = self.known.read();
        let mut addresses: Vec<String> = Vec::new();
        let entries = servers(&known.membership).filter(|(id, _)| *id == sid).flat_map(|(_, server)| &server.addresses);
        for address in entries.filter(|address| self.shares_host || !is_wildcard(&address.host)) {
            let address = address.at(port(address));
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }
}

fn addresses_at(server: &ServerSpec, port: impl Fn(&ServerAddress) -> u16) -> impl Iterator<Item = String> {
    server.addresses.iter().map(move |address| address.at(port(address)))
}

fn sids(membership: &Membership) -> Vec<Sid> {
    servers(membership).map(|(sid, _)| sid).collect()
}

/// The servers whose addresses this server uses, and those that only other members know.
fn servers(membership: &Membership) -> impl Iterator<Item = (Sid, &ServerSpec)> {
    membership.addressed().flat_map(Ensemble::servers).chain(membership.reported())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(committed: &str, proposed: &str) -> Membership {
        let parse = |text: &str| Ensemble::parse(text).ok();
        Membership::with_proposed(parse(committed).expect("members"), parse(&format!("{proposed}\nversion=1")))
    }

    const TWO: &str = "server.1=a:1:2\nserver.2=b:1:2|c:3:4";

    #[test]
    fn current_addresses_come_before_proposed_ones() {
        let addresses =
            EnsembleAddresses::new(Sid(1), false, Some(7), members(TWO, "server.1=a:1:2\nserver.2=b:1:2|d:5:6"));
        assert_eq!(addresses.election(Sid(2)), ["b:2", "c:4", "d:6"]);
        assert_eq!(addresses.quorum(Sid(2), LearnerPort::Quorum), ["b:1", "c:3", "d:5"]);
        assert_eq!(addresses.quorum(Sid(2), LearnerPort::ObserverMaster), ["b:7", "c:7", "d:7"]);
        assert_eq!(addresses.listen_learners(LearnerPort::ObserverMaster), ["a:7"]);
        assert!(addresses.election(Sid(9)).is_empty());
        assert_eq!(
            (addresses.own_election(), addresses.listen_learners(LearnerPort::Quorum)),
            (vec!["a:2".to_owned()], vec!["a:1".into()])
        );
        let on_all = EnsembleAddresses::new(Sid(2), true, None, members(TWO, ""));
        assert!(on_all.listen_learners(LearnerPort::ObserverMaster).is_empty(), "observerMasterPort is not set");
        assert_eq!(
            (on_all.own_election().len(), on_all.listen_elections()),
            (2, vec!["[::]:2".into(), "[::]:4".into()])
        );
    }

    #[test]
    fn a_wildcard_is_dialled_only_in_an_ensemble_on_one_host() {
        let dialled = |at_start: &str| {
            let addresses = EnsembleAddresses::new(Sid(1), false, None, members(at_start, ""));
            addresses.set_members(members(at_start, "server.1=a:1:2\nserver.3=0.0.0.0:5:6"));
            addresses.election(Sid(3))
        };
        assert!(dialled("server.1=0.0.0.0:1:2\nserver.2=b:1:2").is_empty());
        assert!(dialled("server.1=a:1:2\nserver.2=0.0.0.0:1:2").is_empty(), "that would be this server");
        assert_eq!(dialled("server.1=0.0.0.0:1:2\nserver.2=0.0.0.0:3:4"), ["0.0.0.0:6"]);
        assert_eq!(dialled("server.1=localhost:1:2\nserver.2=localhost:3:4"), ["0.0.0.0:6"]);
    }

    #[test]
    fn a_server_keeps_listening_on_its_wildcard() {
        let addresses = EnsembleAddresses::new(Sid(1), false, None, members("server.1=0.0.0.0:1:2", ""));
        addresses.set_members(members("server.1=nat:1:3", ""));
        assert_eq!(addresses.listen_elections(), ["0.0.0.0:3"]);
        assert_eq!(addresses.own_election(), ["nat:3"]);
    }

    #[test]
    fn any_address_in_a_servers_entry_is_its_configured_one() {
        let entries = "server.1=10.0.0.1:1:2\nserver.2=10.0.0.2:1:2|[fd00::2]:1:2";
        let addresses = EnsembleAddresses::new(Sid(1), false, None, members(entries, ""));
        let is_at = |ip: &str| addresses.is_configured_at(Sid(2), ip.parse().expect("an address"));
        assert!(is_at("10.0.0.2") && is_at("::ffff:10.0.0.2") && is_at("fd00::2") && !is_at("10.0.0.1"));
    }

    #[test]
    fn joined_and_left_members_are_reported() {
        let addresses = EnsembleAddresses::new(Sid(1), false, None, members(TWO, ""));
        let change = |joined: &[i64], left: &[i64]| MemberChanges {
            joined: joined.iter().copied().map(Sid).collect(),
            left: left.iter().copied().map(Sid).collect(),
        };
        let three = "server.1=x:7:8\nserver.3=d:1:2";
        assert_eq!(addresses.set_members(members(TWO, three)), change(&[3], &[]), "a proposed member counts");
        assert_eq!(addresses.listen_elections(), ["a:2"], "own addresses change only with the commit");
        assert_eq!(addresses.set_members(members(three, "")), change(&[], &[2]));
        assert_eq!(addresses.listen_elections(), ["x:8"]);
        assert_eq!(addresses.set_members(members("server.3=d:1:2", "")), change(&[], &[]));
        assert_eq!(addresses.own_election(), ["x:8"], "a removed server keeps its addresses");
    }
}
