//! Ids of the `ip` ACL scheme: addresses and networks (semantics.md 3). As in Apache since 3.9.4, they may be IPv6.

use std::net::{Ipv4Addr, Ipv6Addr};

const V6_SEGMENTS: usize = 8;
const V6_DIGITS_MAX: usize = 4;

/// An IP address as a number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Address {
    V4(u32),
    V6(u128),
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.contains(':') { v6(text).map(Self::V6) } else { v4(text).map(Self::V4) }
    }

    const fn bits(self) -> u32 {
        match self {
            Self::V4(_) => u32::BITS,
            Self::V6(_) => u128::BITS,
        }
    }

    /// The network with this prefix length that contains the address. `None` if the address has fewer bits.
    pub(super) fn network(self, bits: u32) -> Option<Network> {
        let others = self.bits().checked_sub(bits)?;
        let prefix = match self {
            Self::V4(address) => Self::V4(address.checked_shr(others).unwrap_or(0)),
            Self::V6(address) => Self::V6(address.checked_shr(others).unwrap_or(0)),
        };
        Some(Network { prefix, bits })
    }
}

/// All addresses with the same prefix. Networks of IPv4 contain no addresses of IPv6, and the other way round.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Network {
    prefix: Address,
    bits: u32,
}

impl Network {
    /// Parses the id of an ACL entry: `10.0.0.0/8`, or a single address.
    #[must_use]
    pub fn parse(id: &str) -> Option<Self> {
        let (address, bits) = id.split_once('/').map_or((id, None), |(address, bits)| (address, Some(bits)));
        let address = Address::parse(address)?;
        address.network(bits.map_or_else(|| Some(address.bits()), integer)?)
    }

    /// The prefix length.
    pub(super) const fn bits(self) -> u32 {
        self.bits
    }

    /// Whether the network contains `address`.
    #[must_use]
    pub fn contains(self, address: &str) -> bool {
        Address::parse(address).and_then(|address| address.network(self.bits)) == Some(self)
    }
}

fn v4(text: &str) -> Option<u32> {
    let octets: Option<Vec<u8>> = text.split('.').map(|octet| u8::try_from(integer(octet)?).ok()).collect();
    <[u8; 4]>::try_from(octets?).ok().map(|octets| Ipv4Addr::from(octets).to_bits())
}

/// Parses an IPv6 address. An IPv4 address at its end and a zone are not allowed.
fn v6(text: &str) -> Option<u128> {
    let mut parts = text.split("::");
    let (first, second) = (parts.next()?, parts.next());
    let (before, after) = (segments(first)?, segments(second.unwrap_or_default())?);
    let count = before.len() + after.len();
    let is_whole = if second.is_some() { count < V6_SEGMENTS } else { count == V6_SEGMENTS };
    if !is_whole || parts.next().is_some() {
        return None;
    }
    let mut address = [0; V6_SEGMENTS];
    address[..before.len()].copy_from_slice(&before);
    address[V6_SEGMENTS - after.len()..].copy_from_slice(&after);
    Some(Ipv6Addr::from(address).to_bits())
}

fn segments(text: &str) -> Option<Vec<u16>> {
    if text.is_empty() {
        return Some(Vec::new());
    }
    let segment = |digits: &str| {
        let number = i32::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= V6_DIGITS_MAX)?;
        // Java's parseInt also accepts a sign here, and then uses the lowest 16 bits of the negative number.
        Some((number & 0xffff) as u16)
    };
    text.split(':').map(segment).collect()
}

/// Parses a number like Java's `Integer.parseInt`: a plus sign and minus zero are valid, blanks are not.
fn integer(text: &str) -> Option<u32> {
    u32::try_from(text.parse::<i32>().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_valid(id: &str) -> bool {
        Network::parse(id).is_some()
    }

    fn matches(id: &str, address: &str) -> bool {
        Network::parse(id).is_some_and(|network| network.contains(address))
    }

    #[test]
    fn networks_match_by_their_prefix() {
        assert!(matches("10.1.2.3", "10.1.2.3") && !matches("10.1.2.3", "10.1.2.4"));
        assert!(matches("10.1.0.0/16", "10.1.2.3") && !matches("10.1.0.0/16", "10.2.2.3"));
        assert!(matches("0.0.0.0/0", "10.1.2.3"));
        for bad in ["", "1.2.3", "1.2.3.4.5", "1.2.3.256", "1.2.3.4/33", "1.2.3.4/", " 1.2.3.4", "1.2.3.4/8/8"] {
            assert!(!is_valid(bad), "{bad}");
        }
        assert!(is_valid("+1.2.3.4/+8"));
    }

    #[test]
    fn ipv6_networks_match_by_their_prefix() {
        // The identity of a client has this form, with all zeros.
        let client = "2001:db8:0:0:0:0:0:1";
        for good in [
            client,
            "2001:db8::1",
            "2001:0DB8::0001",
            "2001:db8::/32",
            "2001:db8:0:0::2/126",
            "::/0",
            "2001:db9::/31",
            "2001:db8::1/128",
        ] {
            assert!(matches(good, client), "{good}");
        }
        for other in ["2001:db8::2", "2001:db8::2/127", "2001:db9::/32", "0.0.0.0/0", "::1"] {
            assert!(is_valid(other) && !matches(other, client), "{other}");
        }
        assert!(!matches("::/0", "127.0.0.1") && !matches("::ffff:7f00:1", "127.0.0.1"));
        assert!(!matches("fe80::/10", "fe80:0:0:0:0:0:0:1%2"), "no network contains an address with a zone");
    }

    #[test]
    fn invalid_ipv6_addresses_are_refused() {
        for good in ["::", "1::", "::1", "1:2:3:4:5:6:7:8", "1::3:4:5:6:7:8", "::ffff:ffff", "-1::+1"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in [
            ":",
            ":::",
            "1",
            "1:2:3:4:5:6:7",
            "1:2:3:4:5:6:7:8:9",
            "1:2:3:4::5:6:7:8",
            "1::2::3",
            "::1.2.3.4",
            "::12345",
            "::g",
            "fe80::1%2",
            "[::1]",
            "::1/129",
            "::1/-1",
            "::1/",
            ":1::2",
            "1::2:",
            "::1 ",
        ] {
            assert!(!is_valid(bad), "{bad}");
        }
        assert!(matches("-1::", "ffff:0:0:0:0:0:0:0"));
    }
}
