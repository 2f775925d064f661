//! Warns if the quorum and election ports are open to the internet without TLS or SASL authentication. Anyone who can connect to
//! them can read and modify the whole database.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::quorum_sasl::QuorumSasl;
use crate::platform::read_kernel_file;
use crate::security::tls::QuorumTls;

/// Warns if `listener` has a public address and does not require other servers to authenticate.
pub(super) fn warn_if_exposed(listener: SocketAddr, quorum_tls: &QuorumTls, sasl: &QuorumSasl) {
    if quorum_tls.needs_certificates() || sasl.is_required() {
        return;
    }
    let addresses = if listener.ip().is_unspecified() { own_addresses() } else { vec![listener.ip()] };
    if let Some(address) = addresses.into_iter().find(|address| is_public(*address)) {
        tracing::warn!(
            %address,
            port = listener.port(),
            "the quorum and election ports listen on a public address without authentication: anyone who can connect to them \
             can read and modify the whole database. Set sslQuorum or quorum.auth.serverRequireSasl, or use a firewall to \
             restrict these ports to the ensemble's servers"
        );
    }
}

/// Whether an address can be reached from the internet. Loopback addresses and those of private networks cannot.
fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => {
            let [first, second, ..] = ip.octets();
            let is_carrier_nat = first == 100 && second & 0xc0 == 64;
            !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || ip.is_unspecified() || is_carrier_nat)
        }
        IpAddr::V6(ip) => {
            !(ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified())
        }
    }
}

/// The addresses of this host. Empty if the system has no `/proc/net`.
fn own_addresses() -> Vec<IpAddr> {
    let read = |path| read_kernel_file(path).unwrap_or_default();
    let (v4, v6) = (read("/proc/net/fib_trie"), read("/proc/net/if_inet6"));
    v4_addresses(&v4).map(IpAddr::V4).chain(v6_addresses(&v6).map(IpAddr::V6)).collect()
}

/// In `/proc/net/fib_trie` a line with an address is followed by one with its kind; the host's own are `/32 host LOCAL`.
fn v4_addresses(fib_trie: &str) -> impl Iterator<Item = Ipv4Addr> {
    let pairs = fib_trie.lines().zip(fib_trie.lines().skip(1));
    let own = pairs.filter(|(_, kind)| kind.trim() == "/32 host LOCAL");
    own.filter_map(|(address, _)| address.trim().strip_prefix("|-- ")?.parse().ok())
}

fn v6_addresses(if_inet6: &str) -> impl Iterator<Item = Ipv6Addr> {
    let digits = if_inet6.lines().filter_map(|line| line.split_whitespace().next());
    digits.filter_map(|digits| u128::from_str_radix(digits, 16).ok()).map(Ipv6Addr::from_bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_networks_are_not_public() {
        for address in ["203.0.113.1", "100.128.0.1", "8.8.8.8", "2001:db8::1", "::ffff:8.8.8.8"] {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
        for address in [
            "127.0.0.1",
            "10.1.2.3",
            "172.17.0.2",
            "192.168.1.1",
            "169.254.1.1",
            "100.64.0.1",
            "::1",
            "fe80::1",
            "fd00::1",
        ] {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn addresses_are_read_from_the_tables_of_the_system() {
        let fib_trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 0.0.0.0\n        /0 universe UNICAST\n     |-- 192.0.2.2\n        \
                        /32 host LOCAL\n     |-- 192.0.2.255\n        /32 link BROADCAST\n";
        assert_eq!(v4_addresses(fib_trie).collect::<Vec<_>>(), [Ipv4Addr::new(192, 0, 2, 2)]);
        let if_inet6 = "fd000000000000000000000000000002 04 40 00 82     eth0\n\
                        00000000000000000000000000000001 01 80 10 80       lo\n";
        let expected: [Ipv6Addr; 2] = ["fd00::2".parse().unwrap(), Ipv6Addr::LOCALHOST];
        assert_eq!(v6_addresses(if_inet6).collect::<Vec<_>>(), expected);
        assert!(own_addresses().contains(&Ipv4Addr::LOCALHOST.into()));
    }
}
