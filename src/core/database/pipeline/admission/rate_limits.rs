//! Delays the requests of users and addresses that exceed their `rateLimit`.
//!
//! Each rate is a token bucket that holds one second's worth, kept as the time at which it is full again.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::config::{Config, LimitedClients, RateLimitRule};
use crate::database::auth::{AuthConfig, Identity};
use crate::time::{Instant, Millis};

const SECOND_NS: u64 = 1_000_000_000;
const MS_NS: u64 = 1_000_000;

#[derive(Debug)]
pub(crate) struct RateLimits {
    limits: Vec<RateLimit>,
}

/// One `rateLimit.NAME` setting, and what its clients have used.
#[derive(Debug)]
struct RateLimit {
    name: String,
    rule: RateLimitRule,
    /// Whether an excess is only logged and counted, and delays nothing.
    only_reports: bool,
    buckets: Mutex<RateBuckets>,
}

/// The buckets of one rule.
#[derive(Debug, Default)]
struct RateBuckets {
    /// By user or address.
    clients: HashMap<Box<str>, ClientBuckets>,
    /// When there are this many clients, those whose buckets are full are dropped.
    prune_at: usize,
}

/// When each bucket of one user or address is full again, in nanoseconds of the monotonic clock.
#[derive(Debug, Default)]
struct ClientBuckets {
    requests: u64,
    writes: u64,
    write_bytes: u64,
}

/// A request has exceeded a rate. Of several, the greatest has the longest delay.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RateExcess<'a> {
    /// How long the request has to wait; zero if the rule only reports.
    pub(crate) delay: Millis,
    /// The name of the rule.
    pub(crate) rule: &'a str,
}

impl RateLimits {
    pub(super) fn new(config: &Config) -> Self {
        let limit = |(name, rule): (String, RateLimitRule)| {
            let only_reports = config.only_reports_rates || config.applications.reports_rate(&name);
            RateLimit { name, rule, only_reports, buckets: Mutex::default() }
        };
        Self { limits: config.rate_limits.clone().into_iter().map(limit).collect() }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Counts a request, with its size if it is a write, and returns the rate that it exceeds most. No request waits for longer
    /// than `wait_max`, and no debt grows beyond that.
    pub(crate) fn charge(
        &self,
        auth: &AuthConfig,
        identities: &[Identity],
        write_bytes: Option<usize>,
        now: Instant,
        wait_max: Millis,
    ) -> Option<RateExcess<'_>> {
        let mut worst = None;
        for RateLimit { name, rule, only_reports, buckets } in &self.limits {
            let Some(client) = identities.iter().find_map(|identity| limited_as(rule, auth, identity)) else {
                continue;
            };
            // What is not delayed runs up no debt, so the count ends as soon as the client slows down.
            let debt_max = if *only_reports { Millis(1) } else { wait_max };
            let wait = buckets.lock().charge(client, rule, write_bytes, now, debt_max);
            if wait > Millis::ZERO {
                let delay = if *only_reports { Millis::ZERO } else { wait };
                worst = worst.max(Some(RateExcess { delay, rule: name }));
            }
        }
        worst
    }
}

/// The key of the buckets that an identity uses, if the rule applies to it.
fn limited_as<'a>(rule: &RateLimitRule, auth: &AuthConfig, identity: &'a Identity) -> Option<&'a str> {
    if *identity.scheme != *rule.scheme {
        return None;
    }
    let is_covered = match &rule.clients {
        LimitedClients::Each => return Some(auth.user(identity)),
        LimitedClients::User(user) => auth.user(identity) == user && !auth.imitates_application(identity),
        LimitedClients::Network(network) => network.contains(&identity.id),
    };
    // All clients of one user or network share their buckets, so any key will do.
    if is_covered { Some("") } else { None }
}

impl RateBuckets {
    /// Takes the cost of a request from a client's buckets. Returns how long the emptiest of them stays in debt.
    fn charge(
        &mut self,
        client: &str,
        rule: &RateLimitRule,
        write_bytes: Option<usize>,
        now: Instant,
        debt_max: Millis,
    ) -> Millis {
        // At a high rate, a request costs far less than a millisecond.
        let now_ns = now.as_millis() * MS_NS;
        // A bucket that is empty now is full after one second. If it is full later than that, it is in debt.
        let full_if_empty_ns = now_ns + SECOND_NS;
        let full_at_latest_ns = full_if_empty_ns + debt_max.0 * MS_NS;
        let take = |full_at_ns: &mut u64, rate: Option<u64>, cost: u64| {
            let Some(rate) = rate else { return 0 };
            let refill_ns = cost.saturating_mul(SECOND_NS) / rate;
            let refill_from_ns = now_ns.max(*full_at_ns);
            *full_at_ns = refill_from_ns.saturating_add(refill_ns).min(full_at_latest_ns);
            full_at_ns.saturating_sub(full_if_empty_ns)
        };
        let buckets = self.of_client(client, now_ns);
        let mut debt_ns = take(&mut buckets.requests, rule.requests, 1);
        if let Some(bytes) = write_bytes {
            debt_ns = debt_ns.max(take(&mut buckets.writes, rule.writes, 1));
            debt_ns = debt_ns.max(take(&mut buckets.write_bytes, rule.write_bytes, bytes as u64));
        }
        Millis(debt_ns / MS_NS)
    }

    /// The buckets of a client. Those of an unknown one are full, so full buckets can be dropped at any time.
    fn of_client(&mut self, client: &str, now_ns: u64) -> &mut ClientBuckets {
        if !self.clients.contains_key(client) {
            if self.clients.len() >= self.prune_at {
                self.clients
                    .retain(|_, full_at| full_at.requests.max(full_at.writes).max(full_at.write_bytes) > now_ns);
                self.prune_at = 2 * self.clients.len() + 64;
            }
            self.clients.insert(client.into(), ClientBuckets::default());
        }
        self.clients.get_mut(client).expect("a client that was just added")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::auth::{Confinement, digest_id};

    fn limits(rule: &str) -> RateLimits {
        let config = Config::parse_embedded(&[("rateLimit.a".to_owned(), rule.to_owned())]).expect("a rule");
        RateLimits::new(&config)
    }

    fn wait_ms(limits: &RateLimits, address: &str, write_bytes: Option<usize>, now_ms: u64) -> u64 {
        let identities = [Identity::new("ip", address)];
        let now = Instant::from_millis(now_ms);
        let excess = limits.charge(&AuthConfig::default(), &identities, write_bytes, now, Millis(3000));
        excess.map_or(0, |excess| excess.delay.0)
    }

    #[test]
    fn a_network_shares_its_rate_and_others_are_not_limited() {
        let limits = limits("writes=2 for ip:10.0.0.0/8");
        let waits =
            ["10.0.0.1", "10.0.0.2", "10.0.0.3", "11.0.0.1", "10.0.0.1"].map(|from| wait_ms(&limits, from, Some(9), 0));
        assert_eq!(waits, [0, 0, 500, 0, 1000]);
        assert_eq!(wait_ms(&limits, "10.0.0.1", None, 0), 0, "a read");
        assert_eq!(wait_ms(&limits, "10.0.0.1", Some(9), 1500), 0);
    }

    #[test]
    fn a_wrong_password_does_not_use_up_the_rate_of_an_application() {
        let rule = [("appRule.etl".to_owned(), format!("path=/etl for digest:{}", digest_id(b"etl:right")))];
        let confinement = Confinement::new(Config::parse_embedded(&rule).expect("a rule").applications);
        let auth = AuthConfig { confinement, ..AuthConfig::default() };
        let limits = limits("requests=1 for digest:etl");
        let waits = [b"etl:wrong", b"etl:wrong", b"etl:right", b"etl:right"].map(|login| {
            let identities = [Identity::new("digest", &digest_id(login))];
            limits.charge(&auth, &identities, None, Instant::ORIGIN, Millis(3000)).is_some()
        });
        assert_eq!(waits, [false, false, false, true]);
    }

    #[test]
    fn each_address_has_its_own_rate_and_no_wait_ends_a_session() {
        let limits = limits("writeBytes=1000 for ip:*");
        assert_eq!([wait_ms(&limits, "10.0.0.1", Some(1500), 0), wait_ms(&limits, "10.0.0.2", Some(900), 0)], [500, 0]);
        assert_eq!(wait_ms(&limits, "10.0.0.1", Some(1 << 20), 0), 3000);
        assert_eq!(wait_ms(&limits, "10.0.0.1", Some(1), 4000), 0);
    }
}
