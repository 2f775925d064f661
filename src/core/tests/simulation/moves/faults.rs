//! The faults that happen while the operator works.

use super::host::HostId;
use super::{Event, Site};
use crate::schedule::ms;
use crate::server::Death;

impl Site {
    pub(super) fn fault(&mut self) {
        let Some(every) = self.plan.fault_every else { return };
        let wait = self.random.u64(1..2 * every);
        self.after(wait, Event::Fault);
        let running: Vec<_> = (0..self.hosts.len()).filter(|host| self.hosts[*host].process.is_some()).collect();
        let Some(host) = self.random.choice(running).filter(|_| !self.is_calm) else { return };
        match self.random.u32(..4) {
            0 => self.crash(host),
            1 => self.process(host).outputs_until_crash = Some(self.random.u32(..60)),
            2 => {
                self.hosts[host].volume.disk.risk_trouble(20, &mut self.random);
                self.after(ms(5000), Event::Heal);
            }
            _ => self.partition(host),
        }
    }

    /// In some runs, a server that has just started crashes soon, while it joins a leader.
    pub(super) fn risk_early_crash(&mut self, host: HostId) {
        if self.plan.fault_every.is_some() && !self.is_calm && self.one_in(6) {
            self.process(host).outputs_until_crash = Some(self.random.u32(..40));
        }
    }

    pub(super) fn crash(&mut self, host: HostId) {
        let death = if self.random.bool() { Death::Kill } else { Death::PowerCut };
        self.end_process(host, death);
    }

    fn partition(&mut self, host: HostId) {
        self.cut_off = (0..self.hosts.len()).filter(|other| *other == host || self.random.u32(..4) == 0).collect();
        self.trace(|site| {
            format!("cut off: {:?}", site.cut_off.iter().map(|host| site.name(*host)).collect::<Vec<_>>())
        });
        self.break_across_partition();
        let lasts = self.random.u64(ms(500)..ms(5000));
        self.after(lasts, Event::Heal);
    }

    /// Ends a partition, and makes space on all disks.
    pub(super) fn heal(&mut self) {
        self.cut_off.clear();
        self.hosts.iter().for_each(|host| host.volume.disk.set_full(false));
    }

    /// Ends all faults.
    pub(super) fn calm_down(&mut self) {
        self.is_calm = true;
        self.heal();
        for host in &mut self.hosts {
            host.volume.disk.cancel_trouble();
            if let Some(process) = &mut host.process {
                process.outputs_until_crash = None;
            }
        }
    }
}
