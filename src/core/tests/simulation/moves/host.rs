//! A host, its volume, and the server's process on it.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::Arc;

use zkd_core::config::Config;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::storage::flushed_zxid::create_flushed;
use zkd_core::replication::peer::{EnsembleConfig, Input, PeerConfig, PeerLimits, QuorumPeer, RoleStatus};
use zkd_core::replication::zab::{ElectionConfig, Membership, SavedMembers};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::Sid;

use super::clients::Visit;
use super::entries::Address;
use super::files::{Files, ZOO_CFG};
use super::network::ElectionPeer;
use super::promises::{Descent, Knowledge, Watch};
use super::{Event, Site};
use crate::apache::ApacheMember;
use crate::migration::take_zkd_files;
use crate::program::ServerProgram;
use crate::schedule::ms;
use crate::server::Death;
use crate::support::client_port::ClientPort;
use crate::support::disk::SimDisk;
use crate::support::executor::OutputExecutor;
use crate::support::log_writer::LogFiles;
use crate::support::quorum_port::QuorumPort;
use crate::support::storage::{Storage, files_config};
use crate::trace::input_line;

pub(super) type HostId = usize;

/// The data directories of a host.
#[derive(Default)]
pub(super) struct Volume {
    pub(super) disk: Rc<SimDisk>,
    /// Apache has run on it last. The model borrows zkd's storage, so the disk has files that Apache would not have written.
    pub(super) is_apaches: bool,
    pub(super) descent: Descent,
}

impl Volume {
    /// What a snapshot of the volume has.
    pub(super) fn copy(&self) -> Self {
        Self { disk: Rc::new(self.disk.copy()), descent: self.descent.clone(), ..*self }
    }
}

/// A snapshot of a whole host.
pub(super) struct Backup {
    pub(super) volume: Volume,
    pub(super) files: Files,
}

pub(super) struct Host {
    pub(super) address: Address,
    /// Its `myid`.
    pub(super) id: Sid,
    /// The ensemble to which it should belong; `None` once it is retired.
    pub(super) group: Option<usize>,
    pub(super) files: Files,
    /// The zoo.cfg with which it was installed.
    pub(super) first_zoo_cfg: String,
    pub(super) volume: Volume,
    pub(super) backups: Vec<Backup>,
    pub(super) runs_apache: bool,
    /// Whether its service is enabled, so that a server that has ended is started again.
    pub(super) should_run: bool,
    pub(super) process: Option<Box<Process>>,
    pub(super) boots: u32,
    /// Why the last process has ended by itself, or has not begun.
    pub(super) exit_message: Option<String>,
    pub(super) knowledge: Knowledge,
}

pub(super) struct Process {
    pub(super) program: ServerProgram,
    pub(super) storage: Storage,
    /// The members whose addresses its ports use; `None` on a standalone server.
    pub(super) membership: Option<Membership>,
    /// `None` without `reconfigEnabled`.
    pub(super) saved_members: Option<SavedMembers>,
    pub(super) status: Arc<RoleStatus>,
    pub(super) inbox: VecDeque<Input>,
    /// Handling the inbox is already scheduled.
    stepping: bool,
    /// The time of the scheduled tick.
    tick_at: Option<Instant>,
    pub(super) stopping: bool,
    /// It crashes after this many outputs.
    pub(super) outputs_until_crash: Option<u32>,
    pub(super) election: BTreeMap<Sid, ElectionPeer>,
    pub(super) quorum_port: QuorumPort,
    pub(super) client_port: ClientPort,
    pub(super) visits: Vec<Visit>,
    pub(super) watch: Watch,
}

impl Site {
    pub(super) fn process(&mut self, host: HostId) -> &mut Process {
        self.hosts[host].process.as_mut().expect("a process that runs")
    }

    pub(super) fn runs(&self, host: HostId, boot: u32) -> bool {
        self.hosts[host].boots == boot && self.hosts[host].process.is_some()
    }

    pub(super) fn serves(&self, host: HostId) -> bool {
        self.hosts[host].process.as_ref().is_some_and(|process| process.status.serves && !process.stopping)
    }

    /// Enables a host's service, and starts its server.
    pub(super) fn start(&mut self, host: HostId) {
        self.hosts[host].should_run = true;
        if self.hosts[host].process.is_some() {
            return;
        }
        self.hosts[host].boots += 1;
        self.hosts[host].exit_message = None;
        match self.new_process(host) {
            Ok(process) => {
                self.hosts[host].process = Some(Box::new(process));
                self.note_start(host);
                self.settle(host);
            }
            Err(reason) => self.exit(host, &reason),
        }
    }

    /// The members with which a server starts. It needs an entry with an address that its host has.
    fn members_at_start(host: &Host, config: &Config) -> Result<Option<Membership>, String> {
        if !config.is_distributed() {
            return Ok(None);
        }
        let membership = Membership::of_config(config).map_err(|error| error.to_string())?;
        let own = membership.committed().server(host.id).or(config.own_server_entry.as_ref());
        let own = own.ok_or("it has no entry")?;
        if !config.quorum.listen_on_all && Address::of(own).is_some_and(|address| address != host.address) {
            return Err("it cannot listen at the address in its entry".to_owned());
        }
        Ok(Some(membership))
    }

    fn new_process(&mut self, id: HostId) -> Result<Process, String> {
        let now = self.clock();
        let seed = self.random.u64(..);
        let host = &mut self.hosts[id];
        let config = host.files.load(host.id).map_err(|error| error.to_string())?;
        let membership = Self::members_at_start(host, &config)?;
        let volume = &mut host.volume;
        if volume.is_apaches || host.runs_apache {
            // The empty `flushedZxid` ends the log at a hole, as Apache's recovery does.
            volume.disk.process_ended();
            volume.disk.set_full(false);
            take_zkd_files(&volume.disk);
            create_flushed(&*volume.disk).expect("a disk that works");
            volume.descent.remembers_committed = Default::default();
        }
        volume.is_apaches = host.runs_apache;

        let is_member = membership.is_some();
        let election = ElectionConfig::default();
        let config = PeerConfig {
            generated_secret: None,
            sid: if is_member { host.id } else { Sid(1) },
            settings: Arc::new(Config { self_repair: !host.runs_apache, ..config }),
            auth: Arc::new(AuthConfig { skip_acl: true, ..AuthConfig::default() }),
            epoch_txns_max: is_member.then_some(u32::MAX - 1),
            metrics: Arc::default(),
            limits: PeerLimits::NONE,
            seed,
            ensemble: membership.clone().map(|membership| EnsembleConfig { membership, election }),
        };
        let (storage, recovered, repair) = Storage::start(&volume.disk, files_config(&config), LogFiles::Exact, now)?;
        let (committed, remembered) = (recovered.committed, volume.descent.remembers_committed);
        assert!(
            committed >= remembered,
            "[committed] {}/{} has forgotten that {remembered} is committed",
            host.address,
            host.id.0
        );

        let mut saved_members = None;
        if let Some(membership) = membership.as_ref().filter(|_| config.settings.reconfig) {
            let mut saved =
                SavedMembers::new(ZOO_CFG.into(), host.id, membership, config.settings.dynamic_file.clone());
            saved.save(membership, &host.files).expect("files that can be written");
            saved_members = Some(saved);
        }
        let program = if host.runs_apache {
            ServerProgram::Apache(Box::new(ApacheMember::new(config, recovered, now)))
        } else {
            ServerProgram::Zkd(Box::new(QuorumPeer::new(config, recovered, now).with_repair_state(now, repair)))
        };
        Ok(Process {
            program,
            client_port: ClientPort::new(Arc::clone(&storage.database)),
            storage,
            membership,
            saved_members,
            status: Arc::default(),
            inbox: VecDeque::new(),
            stepping: false,
            tick_at: None,
            stopping: false,
            outputs_until_crash: None,
            election: BTreeMap::new(),
            quorum_port: QuorumPort::default(),
            visits: Vec::new(),
            watch: Watch::new(committed),
        })
    }

    /// Schedules the handling of a server's inbox, unless that is scheduled already.
    pub(super) fn plan_step(&mut self, host: HostId) {
        if !std::mem::replace(&mut self.process(host).stepping, true) {
            let delay = self.random.u64(1..=80);
            self.after(delay, Event::Step { host, boot: self.hosts[host].boots });
        }
    }

    pub(super) fn step(&mut self, host: HostId) {
        self.process(host).stepping = false;
        if !self.hosts[host].runs_apache || self.is_in_order {
            self.handle_inbox(host);
        } else if panic::catch_unwind(AssertUnwindSafe(|| self.handle_inbox(host))).is_err() {
            // The model asserts where Apache exits, as a follower does that has another history than its leader.
            return self.exit(host, "Apache has exited");
        }
        self.settle(host);
    }

    fn handle_inbox(&mut self, host: HostId) {
        let now = self.clock();
        while let Some(input) = self.process(host).inbox.pop_front() {
            self.trace(|site| input_line(&site.name(host), &input));
            self.process(host).program.machine().handle(now, input);
        }
        let machine = self.process(host).program.machine();
        if machine.next_deadline().is_some_and(|at| at <= now.instant) {
            machine.handle(now, Input::Tick);
        }
    }

    /// Carries out all outputs, and schedules the next step.
    fn settle(&mut self, host: HostId) {
        let boot = self.hosts[host].boots;
        if let Some(peer) = self.process(host).program.zkd() {
            peer.check_role_invariants();
        }
        while let Some(output) = self.process(host).program.machine().poll_output() {
            match &mut self.process(host).outputs_until_crash {
                Some(0) => return self.crash(host),
                Some(left) => *left -= 1,
                None => {}
            }
            self.carry_out(host, output);
            if !self.runs(host, boot) {
                return;
            }
        }
        let status = Arc::clone(&self.process(host).status);
        self.check_voters(host, &status);
        self.serve_clients(host);
        if let Some(known) = self.process(host).program.zkd().map(QuorumPeer::known_committed) {
            self.note_committed(host, known);
            self.expect_remembered(host, known);
        }
        let now = self.clock();
        let process = self.process(host);
        if process.stopping && process.program.zkd().is_none_or(|peer| peer.is_idle(now)) {
            if self.finish_files(host) {
                self.end_process(host, Death::Kill);
            }
            return;
        }
        let Some(due) = process.program.machine().next_deadline() else { return };
        if process.tick_at.is_none_or(|planned| due < planned || planned <= now.instant) {
            let wait = ms(due.since(now.instant).0.max(1));
            process.tick_at = Some(due.max(now.instant + Millis(1)));
            self.after(wait, Event::Step { host, boot });
        }
    }

    /// The server ends by itself.
    pub(super) fn exit(&mut self, host: HostId, reason: &str) {
        self.trace(|site| format!("{} exits: {reason}", site.name(host)));
        self.hosts[host].exit_message = Some(reason.to_owned());
        self.end_process(host, Death::Kill);
    }

    pub(super) fn end_process(&mut self, host: HostId, death: Death) {
        self.trace(|site| format!("{} ends ({death:?})", site.name(host)));
        self.close_all(host, death);
        let Host { process, volume, .. } = &mut self.hosts[host];
        *process = None;
        match death {
            Death::Kill => volume.disk.process_ended(),
            Death::PowerCut => volume.disk.power_cut(&mut self.random),
        }
        let wait = self.random.u64(ms(100)..ms(3000));
        self.after(wait, Event::Restart(host));
    }
}
