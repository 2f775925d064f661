//! A rolling change of a setting that must match, in any order of members, while clients use what it allows.

use std::collections::BTreeMap;

use zkd_core::replication::zab::Packet;

use super::Site;
use super::files::ZOO_CFG;
use super::host::HostId;
use crate::plan::pick;

/// A setting, and the two values between which the operator changes it.
struct Setting {
    key: &'static str,
    values: [&'static str; 2],
}

const RECONFIG: &str = "reconfigEnabled";
const REQUEST_LIMIT: &str = "jute.maxbuffer";

/// The settings that must match, and that the protocol core reads. Those whose difference has caused faults come
/// twice, so that they are drawn more often.
const SETTINGS: [Setting; 17] = [
    Setting { key: REQUEST_LIMIT, values: ["1048575", "2000"] },
    Setting { key: REQUEST_LIMIT, values: ["1048575", "2000"] },
    Setting { key: "extendedTypesEnabled", values: ["false", "true"] },
    Setting { key: "extendedTypesEnabled", values: ["false", "true"] },
    Setting { key: RECONFIG, values: ["false", "true"] },
    Setting { key: RECONFIG, values: ["false", "true"] },
    Setting { key: "closeSessionTxn.enabled", values: ["true", "false"] },
    Setting { key: "digest.enabled", values: ["true", "false"] },
    Setting { key: "emulate353TTLNodes", values: ["false", "true"] },
    Setting { key: "enforceQuota", values: ["false", "true"] },
    Setting { key: "initLimit", values: ["5", "10"] },
    Setting { key: "localSessionsEnabled", values: ["false", "true"] },
    Setting { key: "maxEphemeralsPerSession", values: ["0", "1"] },
    Setting { key: "peerTimeoutMs", values: ["1500", "500"] },
    Setting { key: "protectQuotasAndRoot", values: ["false", "true"] },
    Setting { key: "syncLimit", values: ["3", "6"] },
    Setting { key: "tickTime", values: ["1000", "400"] },
];

/// The data of a large write: a member with the lower limit would make no such txn.
pub(super) const LARGE_BYTES: usize = 6000;

/// What an ensemble's zoo.cfg has beside its paths and its members.
#[derive(Clone)]
pub(super) struct Settings(BTreeMap<&'static str, &'static str>);

impl Default for Settings {
    fn default() -> Self {
        let others = SETTINGS.iter().filter(|setting| setting.key != RECONFIG);
        Self(others.map(|setting| (setting.key, setting.values[0])).collect())
    }
}

impl Settings {
    pub(super) fn lines(&self) -> String {
        self.0.iter().flat_map(|(key, value)| [key, "=", value, "\n"]).collect()
    }
}

/// The large writes of a run.
#[derive(Default)]
pub(super) struct LargeWrites {
    pub(super) made: u32,
    /// How often one has not got through to the leader.
    failed: u32,
}

impl Site {
    /// Restarts one member after the other with another value. Between the steps, any member may come to lead.
    pub(super) fn roll_setting(&mut self, group: usize, members: &[HostId]) {
        let Setting { key, values } = *pick(&mut self.random, &SETTINGS);
        // The model of Apache knows none of these settings, and a member with reconfigEnabled keeps its dynamic file.
        if self.plan.has_apache || key == RECONFIG && self.groups[group].reconfigures {
            return;
        }
        let is_changed = self.groups[group].settings.0.get(key) == Some(&values[1]);
        let value = values[usize::from(!is_changed)];
        self.say(|_| format!("{key} is to be {value}"));
        let mut hosts = self.all_or_some(members);
        self.random.shuffle(&mut hosts);
        for host in hosts {
            self.maintain(&[host], |site, host| site.set(host, key, value));
            self.await_service(members);
            self.use_features(members);
            for _ in 0..self.random.u32(..3) {
                self.restart_leader(members);
            }
        }
        if key == RECONFIG {
            self.groups[group].reconfigures = true;
        } else {
            self.groups[group].settings.0.insert(key, value);
        }
        self.require_service(group, None);
    }

    fn set(&mut self, host: HostId, key: &str, value: &str) {
        let files = &self.hosts[host].files;
        let before = files.zoo_cfg();
        let others = before.lines().filter(|line| line.split('=').next() != Some(key));
        let kept: String = others.flat_map(|line| [line, "\n"]).collect();
        files.put(ZOO_CFG, format!("{key}={value}\n{kept}"));
    }

    fn use_features(&mut self, members: &[HostId]) {
        for host in self.some(members) {
            self.write_large_at(host);
            self.write_with_ttl_at(host);
            self.write_at(host);
        }
        self.pause();
    }

    fn restart_leader(&mut self, members: &[HostId]) {
        let leads = |host: &HostId| {
            let status = self.hosts[*host].process.as_ref().map(|process| &process.status);
            status.is_some_and(|status| status.leader == Some(self.hosts[*host].id))
        };
        if let Some(leader) = members.iter().copied().find(leads) {
            self.maintain(&[leader], |_, _| {});
            self.await_service(members);
        }
    }

    /// Whether a learner's connection breaks at these packets, as at a leader of an earlier release with a lower limit, or on a
    /// congested line. A write that fails like that is sent again once at most.
    pub(super) fn breaks_at_large_write(&mut self, packets: &[Packet]) -> bool {
        let is_large = |packet: &Packet| matches!(packet, Packet::Request(request) if request.body.len() > LARGE_BYTES);
        if !self.plan.drops_large_writes || !packets.iter().any(is_large) {
            return false;
        }
        self.large_writes.failed += 1;
        let LargeWrites { made, failed } = self.large_writes;
        assert!(failed <= 2 * made, "[repetition] {made} large writes have failed {failed} times");
        true
    }
}
