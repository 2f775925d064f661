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
    /// Each with its name, and whether it only reports.
    rules: Vec<(String, RateLimitRule, bool, Mutex<RateBuckets>)>,
}

/// The buckets of one rule.
#[derive(Debug, Default)]
struct RateBuckets {
    /// By user or address: when the buckets for requests, writes and their bytes are full again, ns.
    full_at_ns: HashMap<Box<str>, [u64; 3]>,
    /// When there are this many, the full ones are dropped.
    prune_at: usize,
}

impl RateLimits {
    pub(super) fn new(config: &Config) -> Self {
        let reports = |name: &str| config.only_reports_rates || config.applications.reports_rate(name);
        let rules = config.rate_limits.clone().into_iter();
        Self { rules: rules.map(|(name, rule)| (name.clone(), rule, reports(&name), Mutex::default())).collect() }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Counts a request, with its size if it is a write. If it exceeds a rate, returns how long it has to wait, and the name of
    /// the rule. No request waits for longer than `wait_max`, and no debt grows beyond that.
    pub(crate) fn charge(
        &self,
        (auth, identities): (&AuthConfig, &[Identity]),
        write_bytes: Option<usize>,
        (now, wait_max): (Instant, Millis),
    ) -> Option<(Millis, &str)> {
        let costs = [Some(1), write_bytes.map(|_| 1), write_bytes.map(|bytes| bytes as u64)];
        let waits = self.rules.iter().filter_map(|(name, rule, reports, buckets)| {
            let client = identities.iter().find_map(|identity| limited_as(rule, auth, identity))?;
            let rates = [rule.requests, rule.writes, rule.write_bytes];
            // What is not delayed runs up no debt, so the count ends as soon as the client slows down.
            let debt_max = if *reports { Millis(1) } else { wait_max };
            let wait = buckets.lock().charge(client, rates, costs, now, debt_max);
            (wait > Millis::ZERO).then_some((if *reports { Millis::ZERO } else { wait }, &**name))
        });
        waits.max()
    }
}

/// The key of the buckets that an identity uses, if the rule applies to it.
fn limited_as<'a>(rule: &RateLimitRule, auth: &AuthConfig, identity: &'a Identity) -> Option<&'a str> {
    if *identity.scheme != *rule.scheme {
        return None;
    }
    match &rule.clients {
        LimitedClients::Each => Some(auth.user(identity)),
        LimitedClients::User(user) => {
            (auth.user(identity) == user && !auth.imitates_application(identity)).then_some("")
        }
        LimitedClients::Network(network) => network.contains(&identity.id).then_some(""),
    }
}

impl RateBuckets {
    /// Returns the wait, ns.
    fn charge(
        &mut self,
        client: &str,
        rates: [Option<u64>; 3],
        costs: [Option<u64>; 3],
        now: Instant,
        wait_max: Millis,
    ) -> Millis {
        // At a high rate, a request costs far less than a millisecond.
        let now_ns = now.as_millis() * MS_NS;
        let wait_max_ns = wait_max.0 * MS_NS;
        if !self.full_at_ns.contains_key(client) {
            if self.full_at_ns.len() >= self.prune_at {
                self.full_at_ns.retain(|_, full_at| full_at.iter().any(|at_ns| *at_ns > now_ns));
                self.prune_at = 2 * self.full_at_ns.len() + 64;
            }
            self.full_at_ns.insert(client.into(), [0; 3]);
        }
        let empty_at_ns = now_ns + SECOND_NS;
        let mut wait_ns = 0;
        for (full_at, charged) in
            self.full_at_ns.get_mut(client).into_iter().flatten().zip(rates.into_iter().zip(costs))
        {
            let (Some(rate), Some(cost)) = charged else { continue };
            let refill_ns = cost.saturating_mul(SECOND_NS) / rate;
            *full_at = now_ns.max(*full_at).saturating_add(refill_ns).min(empty_at_ns + wait_max_ns);
            wait_ns = wait_ns.max(full_at.saturating_sub(empty_at_ns));
        }
        Millis(wait_ns / MS_NS)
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
        let client = (&AuthConfig::default(), &[Identity::new("ip", address)][..]);
        limits.charge(client, write_bytes, (Instant::from_millis(now_ms), Millis(3000))).map_or(0, |(wait, _)| wait.0)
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
        let (auth, limits) = (AuthConfig { confinement, ..AuthConfig::default() }, limits("requests=1 for digest:etl"));
        let waits = [b"etl:wrong", b"etl:wrong", b"etl:right", b"etl:right"].map(|login| {
            limits
                .charge((&auth, &[Identity::new("digest", &digest_id(login))]), None, (Instant::ORIGIN, Millis(3000)))
                .is_some()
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
