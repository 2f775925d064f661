//! The opposite error: after the moves in the manual, an ensemble serves. After any others it serves too, once the operator has
//! corrected its files and has done what its servers say.

use zkd_core::database::storage::epochs::{EpochFile, read_epoch};
use zkd_core::files::survivors::is_recovered;
use zkd_core::replication::zab::Ensemble;

use super::Site;
use super::files::ZOO_CFG;
use super::host::HostId;
use super::tools::Place;
use crate::recovery::move_kept_files;
use crate::schedule::{Us, ms};

/// How long an ensemble without faults may take to serve. An Apache member waits out `initLimit` after an election that fails.
const SERVICE_BOUND: Us = ms(60_000);
/// How long the operator waits before reading what the servers say.
const PATIENCE: Us = ms(6000);
/// How often the operator does what the servers say, before running `zkd recover`, and again before giving up.
const REMEDIES_MAX: usize = 12;

/// What the operator means by entries that the servers doubt.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    EntriesAreRight,
    EntriesAreOutdated,
    /// The entries are right, and the data are copies of several members, which may end at different txns.
    CopiesDiffer,
}

/// The words of the command in a message that begins with `program`.
pub(super) fn command_in(message: &str, program: &str) -> Option<Vec<String>> {
    let command = message.split('`').find(|part| part.starts_with(program))?;
    // Every second part is in quotes.
    let parts = command.split('\'').enumerate();
    let words =
        parts.flat_map(|(index, part)| if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
    Some(words.map(str::to_owned).collect())
}

/// The values of an option.
fn values<'a>(words: &'a [String], option: &'a str) -> impl Iterator<Item = &'a str> {
    words.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1].as_str())
}

impl Site {
    fn all_serve(&self, hosts: &[HostId]) -> bool {
        hosts.iter().all(|host| self.serves(*host))
    }

    /// Why a server does not serve, in its own words.
    pub(super) fn complaint(&self, host: HostId) -> String {
        let running = self.hosts[host].process.as_ref().map(|process| process.status.no_service.clone());
        running.unwrap_or_else(|| self.hosts[host].exit_message.clone()).unwrap_or_default()
    }

    fn describe(&self, hosts: &[HostId]) -> String {
        let line = |host: &HostId| {
            let state = if self.serves(*host) { "serves".to_owned() } else { self.complaint(*host) };
            format!("{}: {}", self.name(*host), state.chars().take(150).collect::<String>())
        };
        hosts.iter().map(line).collect::<Vec<_>>().join("; ")
    }

    /// A step of a procedure: the operator waits until these hosts serve.
    pub(super) fn await_service(&mut self, hosts: &[HostId]) {
        if self.wait_until(ms(2000), |site| site.all_serve(hosts)) || !self.is_in_order {
            return;
        }
        self.calm_down();
        let serve = self.wait_until(SERVICE_BOUND, |site| site.all_serve(hosts));
        assert!(serve, "[service] by the manual, but {}", self.describe(hosts));
    }

    /// If the operator has kept to the manual, an ensemble serves with the right members and all its writes. With `meaning`, it
    /// may first ask for a command.
    pub(super) fn require_service(&mut self, group: usize, meaning: Option<Meaning>) {
        if !self.is_in_order {
            return;
        }
        self.calm_down();
        let members = self.members_of(group);
        if let Some(meaning) = meaning
            && !self.wait_until(PATIENCE, |site| site.all_serve(&members))
        {
            // A majority with the older copies may have elected first. A member with a newer one keeps it, and says what to do.
            if meaning == Meaning::CopiesDiffer {
                for _ in &members {
                    self.resynchronise_diverged(&members);
                }
            }
            self.answer_doubt(group, meaning);
        }
        let owed = self.groups[group].owed.clone();
        let has_members = |site: &Self, host: HostId| {
            let saved = site.hosts[host].process.as_ref().and_then(|process| process.saved_members.as_ref());
            saved.is_none_or(|saved| site.groups[group].entries.are_in(saved.committed()))
        };
        let is_right =
            |site: &Self, host| site.serves(host) && has_members(site, host) && owed.is_subset(&site.writes_at(host));
        if self.wait_until(SERVICE_BOUND, |site| {
            site.all_serve(&members) && members.iter().all(|host| is_right(site, *host))
        }) {
            return;
        }
        assert!(self.all_serve(&members), "[service] by the manual, but {}", self.describe(&members));
        assert!(
            members.iter().all(|host| has_members(self, *host)),
            "[edit] by the manual, but the files have other members"
        );
        panic!("[lost write] by the manual, but a member lacks one of {owed:?}");
    }

    /// After careless moves: the operator stops everything, gives each member the right files, and does what the servers say.
    pub(super) fn restore_order(&mut self) {
        // Apache names no remedy, and does not notice a diverged history.
        if self.plan.has_apache {
            return self.pass(PATIENCE);
        }
        self.pause();
        self.say(|_| "order is restored".to_owned());
        self.calm_down();
        self.is_careful = true;
        (0..self.hosts.len()).for_each(|host| self.kill(host));
        for group in 0..self.groups.len() {
            let members = self.members_of(group);
            if self.groups[group].entries.voters().is_empty() {
                continue;
            }
            members.iter().for_each(|host| self.install_files(*host, &Place::ZooCfg));
            self.start_each(&members);
            self.follow_advice(group, &members);
            members.iter().for_each(|host| self.kill(*host));
        }
    }

    fn follow_advice(&mut self, group: usize, members: &[HostId]) {
        for attempt in 0..2 * REMEDIES_MAX {
            if self.wait_until(PATIENCE, |site| site.all_serve(members)) {
                return;
            }
            for host in members.iter().filter(|host| self.complaint(**host).contains("discarded.* to a safe place")) {
                move_kept_files(&self.hosts[*host].volume.disk);
            }
            let says = |site: &Self, words| members.iter().any(|host| site.complaint(*host).contains(words));
            // One loss after the other can lead in a circle. The other remedy that the servers name gives all the same data.
            // The manual names it too, for a quorum that needs servers which are gone for good.
            let misses_former_voters = self.awaits_former_voter(group, members);
            // A status alternates between the stages of an attempt, so the operator watches it for a while.
            let recovers = attempt == REMEDIES_MAX
                && (misses_former_voters || self.wait_until(PATIENCE, |site| says(site, "`zkd recover`")));
            if recovers || says(self, "cannot listen at the address in its entry") {
                members.iter().for_each(|host| self.kill(*host));
                members.iter().for_each(|host| self.install_files(*host, &Place::ZooCfg));
                if recovers {
                    self.recover(group, members, Ensemble::parse(&self.groups[group].entries.lines(None)).ok());
                }
                self.start_each(members);
            } else if !self.resynchronise_diverged(members) && !self.answer_doubt(group, Meaning::EntriesAreRight) {
                self.restart_those_that_wait(members);
                self.empty_latecomers(members);
                self.accept_one_loss(members);
            }
        }
        panic!("[service] the operator has done what the servers say, but {}", self.describe(members));
    }

    /// Whether a member has taken members from its data that the operator has removed or moved since.
    fn awaits_former_voter(&self, group: usize, members: &[HostId]) -> bool {
        let mut known = members.iter().filter_map(|host| self.hosts[*host].process.as_ref()?.membership.as_ref());
        known.any(|membership| !self.groups[group].entries.are_in(membership.committed()))
    }

    /// Gives up the data of a member that refuses its leader. Returns whether there is one.
    fn resynchronise_diverged(&mut self, members: &[HostId]) -> bool {
        let refuses = |host: &HostId| {
            ["diverged histories", "the only copy of some data"]
                .iter()
                .any(|words| self.complaint(*host).contains(words))
        };
        let Some(host) = members.iter().copied().find(refuses) else {
            return false;
        };
        if self.accept_loss(host, &self.complaint(host)) {
            return true;
        }
        self.say(|site| format!("{} is resynchronised", site.name(host)));
        self.counts.commands += 1;
        self.kill(host);
        self.install_volume(host, self.empty_volume());
        self.start(host);
        true
    }

    /// Empty members wait for one whose data the operator has given up since. They say that a restart ends this.
    fn restart_those_that_wait(&mut self, members: &[HostId]) {
        let mut waiting = members.to_vec();
        waiting.retain(|host| self.complaint(*host).contains("stop that member and restart this server"));
        waiting.iter().for_each(|host| self.kill(*host));
        self.start_each(&waiting);
    }

    /// A member has never served with its recovered database, and the others have gone on. The members in that database may be
    /// outdated by now. `zkd recover --send` says that such a member needs an empty `dataDir`.
    fn empty_latecomers(&mut self, members: &[HostId]) {
        let last = |host: &HostId| Some(self.hosts[*host].process.as_ref()?.storage.database.read().last_zxid());
        let newest = members.iter().filter_map(last).max();
        let mut late = members.to_vec();
        late.retain(|host| !self.serves(*host) && last(host).is_some_and(is_recovered) && last(host) < newest);
        if late.is_empty() {
            return;
        }
        members.iter().for_each(|host| self.kill(*host));
        late.into_iter().for_each(|host| self.install_volume(host, self.empty_volume()));
        // Its start has written those members into its files, and it may have passed them on.
        members.iter().for_each(|host| self.install_files(*host, &Place::ZooCfg));
        self.start_each(members);
    }

    /// All members run, so no remedy is left but to accept a loss. The operator begins where the least is given up.
    fn accept_one_loss(&mut self, members: &[HostId]) {
        let mut hosts = members.to_vec();
        self.random.shuffle(&mut hosts);
        hosts.sort_by_key(|host| !self.complaint(*host).contains("this server does not lead"));
        hosts.into_iter().any(|host| !self.serves(host) && self.accept_loss(host, &self.complaint(host)));
    }

    /// Runs the command that a member prints for this meaning. Returns whether one does.
    fn answer_doubt(&mut self, group: usize, meaning: Meaning) -> bool {
        let mut doubting = self.members_of(group);
        if meaning != Meaning::EntriesAreOutdated {
            doubting.retain(|host| self.complaint(*host).contains("the server.N entries give no vote"));
            doubting.retain(|host| self.complaint(*host).contains("To accept the loss"));
            let history = |host: &HostId| {
                let current = read_epoch(&self.hosts[*host].volume.disk.copy(), EpochFile::Current).ok().flatten();
                let is_voter = self.groups[group].entries.voters().contains(&self.hosts[*host].id);
                (
                    is_voter,
                    current,
                    self.hosts[*host].process.as_ref().map(|process| process.storage.database.read().last_zxid()),
                )
            };
            let Some(newest) = doubting.into_iter().max_by_key(history) else { return false };
            self.groups[group].owed = &self.groups[group].owed & &self.writes_at(newest);
            return self.accept_loss(newest, &self.complaint(newest));
        }
        let printed = doubting.iter().find_map(|host| Some((*host, command_in(&self.complaint(*host), "sed")?)));
        let Some((host, words)) = printed else { return false };
        self.say(|site| format!("{} runs {}", site.name(host), words.join(" ")));
        self.counts.commands += 1;
        self.kill(host);
        self.sed(host, &words);
        self.start(host);
        true
    }

    /// The two expressions that the printed `sed` has: append a line, and delete the entries.
    fn sed(&mut self, host: HostId, words: &[String]) {
        assert_eq!(words.last().map(String::as_str), Some(ZOO_CFG));
        let files = &self.hosts[host].files;
        let is_entry = |line: &str| line.starts_with("server.") || line.starts_with("dynamicConfigFile");
        let before = files.zoo_cfg();
        let appended = values(words, "-e").filter_map(|expression| expression.strip_prefix("$a "));
        let lines = before.lines().filter(|line| !is_entry(line)).chain(appended);
        files.put(ZOO_CFG, lines.flat_map(|line| [line, "\n"]).collect());
        self.note_new_files(host);
    }
}
