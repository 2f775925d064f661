//! What another server has proved about itself, and what that allows (docs/operator-guide/security.md, "Which servers can connect").

use std::net::IpAddr;
use std::sync::Arc;

use super::Membership;
use crate::config::{ServerSpec, is_wildcard};
use crate::wire::ids::Sid;

/// The hosts for which a certificate is valid.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CertifiedHosts {
    /// DNS names. Each may have one wildcard.
    pub names: Vec<String>,
    /// IP addresses.
    pub addresses: Vec<IpAddr>,
}

impl CertifiedHosts {
    /// Whether `host`, a name or an address, is among them.
    #[must_use]
    pub fn contains(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']']);
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.addresses.iter().any(|own| own.to_canonical() == address.to_canonical());
        }
        // A final dot only tells the resolver not to try its search domains. Names in certificates have no such dot (RFC 5280),
        // and ignoring one there would evade name constraints on the common name.
        let without_dot = host.strip_suffix('.').unwrap_or(host);
        self.names.iter().any(|name| name_matches(name, host) || name_matches(name, without_dot))
    }

    fn contains_host_of(&self, entry: &ServerSpec) -> bool {
        entry.addresses.iter().any(|address| self.contains(&address.host))
    }
}

/// Whether `host` matches `pattern`, in which one `*` stands for any characters but dots.
#[must_use]
pub fn name_matches(pattern: &str, host: &str) -> bool {
    let Some((before, after)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(host) };
    let Some((front, rest)) = host.split_at_checked(before.len()) else { return false };
    let Some(middle_bytes) = rest.len().checked_sub(after.len()) else { return false };
    let Some((middle, end)) = rest.split_at_checked(middle_bytes) else { return false };
    front.eq_ignore_ascii_case(before) && end.eq_ignore_ascii_case(after) && !middle.contains('.')
}

/// What is known of the server at the other end of a connection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Proof {
    /// The connection has no TLS, or hosts are not verified. The server is taken at its word.
    #[default]
    Unchecked,
    /// It has a certificate for these hosts.
    Hosts(Arc<CertifiedHosts>),
}

/// What a server is that has connected under an ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It is the server in the entry with that ID.
    Member,
    /// No entry has that ID. It may follow, as a server does that is about to be added.
    Unlisted,
    /// The entry names another host. It may follow, but does not count under that ID.
    OtherHost,
}

impl Proof {
    /// What the server is, if it says that it has the ID `sid`.
    #[must_use]
    pub fn standing(&self, sid: Sid, membership: &Membership) -> Standing {
        let entries = membership.entries_of(sid);
        if entries.is_empty() {
            return Standing::Unlisted;
        }
        let Self::Hosts(hosts) = self else { return Standing::Member };
        // A wildcard names no host that a certificate could be for.
        let names_no_host = |entry: &ServerSpec| entry.addresses.iter().all(|address| is_wildcard(&address.host));
        if entries.iter().any(|entry| hosts.contains_host_of(entry) || names_no_host(entry)) {
            Standing::Member
        } else {
            Standing::OtherHost
        }
    }

    /// Whether the server `sid` may tell the server `me` who the members are.
    #[must_use]
    pub fn may_announce_members(&self, sid: Sid, me: Sid, membership: &Membership) -> bool {
        match (self.standing(sid, membership), self) {
            (Standing::Member, _) | (Standing::Unlisted, Self::Unchecked) => true,
            (Standing::OtherHost, _) => false,
            // A certificate that the members share would pass under any of their IDs as well.
            (Standing::Unlisted, Self::Hosts(hosts)) => {
                membership.committed().servers().any(|(listed, entry)| listed != me && hosts.contains_host_of(entry))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::zab::Ensemble;

    fn ensemble(text: &str) -> Ensemble {
        Ensemble::parse(text).expect("members")
    }

    fn members() -> Membership {
        Membership::settled(ensemble("server.1=a.x:1:2\nserver.2=b.x.:1:2|10.0.0.2:1:2\nserver.3=0.0.0.0:3:4"))
    }

    fn proof(host: &str) -> Proof {
        let hosts = match host.parse() {
            Ok(address) => CertifiedHosts { names: Vec::new(), addresses: vec![address] },
            Err(_) => CertifiedHosts { names: vec![host.to_owned()], addresses: Vec::new() },
        };
        Proof::Hosts(Arc::new(hosts))
    }

    #[test]
    fn an_id_belongs_to_the_hosts_in_its_entry() {
        for (proof, id, standing, may_announce) in [
            (proof("B.x"), 2, Standing::Member, true),
            (proof("::ffff:10.0.0.2"), 2, Standing::Member, true),
            (proof("*.x"), 2, Standing::Member, true),
            (Proof::Unchecked, 2, Standing::Member, true),
            (proof("any.y"), 3, Standing::Member, true),
            (proof("a.x"), 2, Standing::OtherHost, false),
            (proof("*.y"), 2, Standing::OtherHost, false),
            (proof("d.x"), 4, Standing::Unlisted, false),
            (proof("a.x"), 4, Standing::Unlisted, false),
            (proof("*.x"), 4, Standing::Unlisted, true),
            (Proof::Unchecked, 4, Standing::Unlisted, true),
        ] {
            assert_eq!(proof.standing(Sid(id), &members()), standing, "{proof:?} as {id}");
            assert_eq!(proof.may_announce_members(Sid(id), Sid(1), &members()), may_announce, "{proof:?} as {id}");
        }
    }

    #[test]
    fn an_earlier_entry_counts_only_for_an_id_that_the_files_lack() {
        let mut membership = members();
        membership.require(&[ensemble("server.1=a.x:1:2\nserver.2=old.x:1:2\nserver.4=d.x:1:2")]);
        assert_eq!(proof("old.x").standing(Sid(2), &membership), Standing::OtherHost);
        assert_eq!(proof("d.x").standing(Sid(4), &membership), Standing::Member);
        assert_eq!(proof("e.x").standing(Sid(4), &membership), Standing::OtherHost);
    }
}
