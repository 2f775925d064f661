//! `rateLimit.NAME` and `rateLimitMode`: how fast a user or an address may send requests (docs/operator-guide/overload.md).

use super::client_name::{identity, split_identity};
use super::values::{ValueResult, ValueText, expected, parse_size};
use crate::wire::proto::Network;

const SYNTAX: &str = "rates for each second and whom they limit, for example `requests=5000 writes=200 writeBytes=1M for \
                      sasl:etl`; the end may also be digest:USER, x509:SUBJECT, ip:NETWORK, or a scheme with * for each of its clients";

/// One rate limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RateLimitRule {
    /// The scheme of the identities that it limits.
    pub scheme: String,
    /// Which of them.
    pub clients: LimitedClients,
    /// Requests of any kind in a second.
    pub requests: Option<u64>,
    /// Writes in a second.
    pub writes: Option<u64>,
    /// Bytes of writes in a second.
    pub write_bytes: Option<u64>,
}

/// The clients that a rate limit applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LimitedClients {
    /// Each user or address has the rate for itself.
    Each,
    /// All connections of this user share the rate.
    User(String),
    /// All connections from this network share the rate.
    Network(Network),
}

impl RateLimitRule {
    pub(super) fn parse(value: &mut ValueText<'_>) -> ValueResult<Self> {
        Self::read(value).map_or_else(|| expected(SYNTAX), Ok)
    }

    fn read(value: &mut ValueText<'_>) -> Option<Self> {
        let (rates, who) = value.text.split_once(" for ")?;
        let (scheme, id) = match split_identity(who)? {
            (scheme, "*") if ["ip", "digest", "sasl", "x509"].contains(&&*scheme) => (scheme, "*".to_owned()),
            _ => identity(value, who, false)?,
        };
        value.means(format_args!("{rates} for {scheme}:{id}"));
        let clients = match (&*scheme, &*id) {
            (_, "*") => LimitedClients::Each,
            ("ip", _) => LimitedClients::Network(Network::parse(&id)?),
            (_, _) => LimitedClients::User(id),
        };
        let mut rule = Self { scheme, clients, requests: None, writes: None, write_bytes: None };
        let count = |text: &str| text.parse().ok().filter(|count| *count > 0);
        for rate in rates.split([' ', '\t', ',']).filter(|rate| !rate.is_empty()) {
            match rate.strip_suffix("/s").unwrap_or(rate).split_once('=')? {
                ("requests", value) => rule.requests = Some(count(value)?),
                ("writes", value) => rule.writes = Some(count(value)?),
                ("writeBytes", value) => rule.write_bytes = Some(parse_size(value).filter(|bytes| *bytes > 0)?),
                (_, _) => return None,
            }
        }
        let has_rate = rule.requests.is_some() || rule.writes.is_some() || rule.write_bytes.is_some();
        has_rate.then_some(rule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn read(text: &str) -> Option<RateLimitRule> {
        Config::parse_embedded(&[("rateLimit.a".to_owned(), text.to_owned())]).ok()?.rate_limits.remove("a")
    }

    #[test]
    fn a_rule_has_rates_and_an_identity() {
        let rule = read("writes=5/s, writeBytes=1M for x509:CN=etl, O=fit for use").expect("a rule");
        assert_eq!((rule.requests, rule.writes, rule.write_bytes), (None, Some(5), Some(1 << 20)));
        assert_eq!(rule.clients, LimitedClients::User("CN=etl,O=fit for use".to_owned()));
        let clients = |text| read(text).map(|rule| rule.clients);
        assert_eq!(clients("requests=1 for digest:bob:aGFzaA=="), Some(LimitedClients::User("bob".to_owned())));
        assert_eq!(clients("requests=1 for ip:*"), Some(LimitedClients::Each));
        for wrong in [
            "requests=1",
            " for ip:*",
            "requests=0 for ip:*",
            "writeBytes=0 for ip:*",
            "reads=1 for ip:*",
            "writes=1 for ip:host",
        ] {
            assert_eq!(clients(wrong), None, "{wrong}");
        }
    }
}
