//! What a server makes of configuration files that differ from its database (docs/operator-guide/membership.md). The files decide who is
//! contacted. From the database come only the quorums that have the acknowledged writes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::Path;

use super::{PeerState, servers};
use crate::config::is_toml;
use crate::database::storage::consent::Loss;
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::replication::peer::can_be_repaired;
use crate::replication::zab::{Ensemble, HistoryState, Membership, reconfiguration};
use crate::shell_word::quoted;
use crate::time::Now;
use crate::wire::ids::Zxid;

const UNSTORED_EPOCH: &str = "this server is a voter in its database and an observer with syncEnabled=false in its \
    configuration, so it does not vote until a leader has sent it the database; see `zkd recover` if there is no quorum";

/// A configuration in `ensembleRecord` or in the tree.
struct Stored {
    members: Ensemble,
    /// False if it may only be proposed.
    is_committed: bool,
}

impl PeerState {
    /// Finds out the members at the start of the server.
    pub(crate) fn recover_members(&mut self, now: Now) {
        if self.reconfigures() {
            self.compare_files_with_database();
        } else {
            self.require_recorded_quorums();
        }
        self.give_up_earlier_voters_if_accepted();
        if !self.reconfigures() && self.members.membership.as_ref().is_some_and(Membership::can_reach_earlier_quorums) {
            self.warn_of_joint_quorum();
        }
        self.warn_of_edited_files();
        self.publish_members(now);
    }

    /// What this server gives up if it does without a quorum of the earlier voters; `None` if it requires none.
    pub(crate) fn loss_of_earlier_voters(&self) -> Option<Loss> {
        let membership = self.members.membership.as_ref()?;
        if membership.earlier().is_empty() || self.provenance.state != HistoryState::Known {
            return None;
        }
        let earlier: BTreeSet<_> = membership.earlier().iter().flat_map(Ensemble::voters).collect();
        let earlier = servers(earlier.into_iter());
        let configured = servers(membership.committed().voters());
        Some(Loss(format!("any writes after {} at {earlier}, for an ensemble of {configured}", self.log.last)))
    }

    fn give_up_earlier_voters_if_accepted(&mut self) {
        if self.loss_of_earlier_voters().is_some_and(|loss| self.accept(&loss)) {
            self.write_record(self.provenance.record.epochs.clone(), Vec::new());
            self.change_members(|membership| membership.require(&[]));
        }
    }

    /// With `reconfigEnabled`: decides at the start whether the files are this server's own, or an operator's.
    fn compare_files_with_database(&mut self) {
        if let Some(chosen) = self.members_of_recovery() {
            return self.recover_committed(chosen);
        }
        let stored = self.stored_members();
        let version = self.version_of_unedited_files(&stored);
        let last = self.log.last;
        let keeps_proposal = self.membership().proposed().is_some_and(|proposed| {
            // A proposal that is not in the log was never acknowledged. One that begins an epoch is in no log.
            let is_in_history = proposed.zxid().counter() == 0 || proposed.zxid() <= last;
            // Only members in the database can show that the files were edited since.
            let is_edited = version.is_none() && !stored.is_empty();
            !is_edited && is_in_history || self.depends_on_saved_proposal()
        });
        if !keeps_proposal {
            self.rewrite_members(None);
        }
        let Some(version) = version else {
            let in_database = stored.into_iter().map(|stored| stored.members).collect();
            self.reconfigure(|membership| membership.keep_files_over(in_database));
            return;
        };
        // The files may have members that another server has told, while the data still come from earlier ones.
        let mut earlier = self.provenance.record.configurations.clone();
        let has_recorded_files = earlier.pop().is_some_and(|last| last.version() == version);
        earlier.retain(|members| has_recorded_files && members.version() < version);
        self.reconfigure(|membership| membership.confirm(version) | membership.require(&earlier));
        let is_committed = |proposed: &&Ensemble| {
            stored.iter().any(|known| known.is_committed && known.members.version() == proposed.version())
        };
        if let Some(committed) = self.membership().proposed().filter(is_committed).cloned() {
            self.recover_committed(committed);
        }
    }

    /// The one comparison: files are unedited if they have the entries of stored members, and every later proposal too. A server
    /// saves those before it logs them. Returns the version of these members.
    fn version_of_unedited_files(&self, stored: &[Stored]) -> Option<i64> {
        let files = self.membership();
        let active = files.committed();
        // A server writes a version into the name of a file only when it is committed.
        let is_active = |known: &&Stored| {
            known.members.same_entries(active) && (known.is_committed || known.members.version() == active.version())
        };
        let version = stored.iter().rfind(is_active)?.members.version();
        let is_in_files = |known: &Ensemble| {
            let is_proposed =
                files.proposed().is_some_and(|next| next.version() == known.version() && next.same_entries(known));
            known.version() < version || known.version() == version && known.same_entries(active) || is_proposed
        };
        if stored.iter().all(|known| is_in_files(&known.members)) { Some(version) } else { None }
    }

    /// The members in `ensembleRecord`, and newer ones in the tree, oldest first.
    fn stored_members(&self) -> Vec<Stored> {
        let recorded = &self.provenance.record.configurations;
        let from_record =
            |members: &Ensemble| Stored { members: members.clone(), is_committed: recorded.last() == Some(members) };
        let mut stored: Vec<_> = recorded.iter().map(from_record).collect();
        let newest = self.members_in_tree();
        let committed = newest.as_ref().and_then(|newest| self.committed_members(newest));
        for members in committed.iter().chain(&newest) {
            let is_newer = recorded.last().is_none_or(|recorded| recorded.version() < members.version());
            if is_newer {
                stored.retain(|known| known.members != *members);
                stored.push(Stored { members: members.clone(), is_committed: committed.as_ref() == Some(members) });
            }
        }
        stored.sort_by_key(|known| known.members.version());
        stored
    }

    /// The newest members that the database shows to be committed, if `newest` are those in the tree. A configuration that begins
    /// an epoch gets into the tree only when it is committed, and a reconfiguration is proposed only when the one before is.
    fn committed_members(&self, newest: &Ensemble) -> Option<Ensemble> {
        if newest.zxid().counter() == 0 || newest.zxid() <= self.provenance.known_committed {
            return Some(newest.clone());
        }
        self.log.history.back_from(Zxid(newest.version() - 1)).find_map(|(_, txn)| reconfiguration(txn).ok().flatten())
    }

    /// `zkd recover` writes a database that begins with the members that the operator has chosen. They replace those in the files
    /// at the first start.
    fn members_of_recovery(&self) -> Option<Ensemble> {
        let last = self.log.last;
        let is_recovered = last.counter() == 0 && is_epoch_of_restore(last.epoch());
        let is_first_start = self.provenance.record.configurations.is_empty();
        if is_recovered && is_first_start {
            self.members_in_tree().filter(|members| members.zxid() == last)
        } else {
            None
        }
    }

    /// A server without its log cannot tell whether it has acknowledged the proposal in its files. If the active members have no
    /// quorum without this server, only the proposed ones can have a leader for it.
    fn depends_on_saved_proposal(&self) -> bool {
        let has_lost_log = self.log.last == Zxid(-1);
        let has_oracle = self.quorum().oracle.is_some();
        has_lost_log && !can_be_repaired(self.me(), self.members(), has_oracle)
    }

    fn recover_committed(&mut self, members: Ensemble) {
        self.change_members(|membership| membership.replace(members));
        // The tree is on disk. But if this server has been an observer without a log, it has joined epochs without their txns.
        if std::mem::take(&mut self.snapshots.has_unlogged) && self.epochs.current > self.log.last.epoch() {
            self.provenance.state = HistoryState::Lost;
            self.members.mismatch = Some(UNSTORED_EPOCH);
        }
    }

    /// If the files can mean two things, explains both, with a command for each.
    pub(crate) fn why_members_are_in_doubt(&self) -> Option<String> {
        let membership = self.members.membership.as_ref()?;
        if !membership.can_reach_earlier_quorums() {
            let explanation = explain_missing_voters(&self.config_file(), membership)?;
            let step = self.loss_of_earlier_voters().map(|loss| format!(". {}", self.losses.step_for(&loss)));
            return Some(explanation + &step.unwrap_or_default());
        }
        self.why_told_members_are_unheeded()
    }

    fn config_file(&self) -> Cow<'_, str> {
        self.config.settings.file.as_deref().unwrap_or_else(|| Path::new("zoo.cfg")).to_string_lossy()
    }

    /// If a stranger has told newer members, says how to take them.
    pub(crate) fn why_told_members_are_unheeded(&self) -> Option<String> {
        let told = self.members.unheeded.as_ref()?;
        Some(format!(
            "a server that is not in the server.N entries has reported a different membership, which this server \
             does not adopt. If the entries are right, start their servers, and remove this host from the other \
             ensemble. If they are outdated, {} and restart",
            edit_advice(&self.config_file(), told)
        ))
    }
}

fn explain_missing_voters(file: &str, membership: &Membership) -> Option<String> {
    let in_data = membership.earlier().last()?;
    // Files with a newer version than the data are not outdated, and the members in the data may be long gone.
    let other_meaning = if membership.newest_version() > in_data.version() {
        "The data are older than the entries, so other members may have newer data: start those".to_owned()
    } else {
        format!("If the entries are outdated, {} and restart", edit_advice(file, in_data))
    };
    let swap = if in_data.voters().any(|sid| membership.committed().is_observer(sid)) {
        "To swap voters and observers, take two steps: first make all of them voters, and then the old voters observers. "
    } else {
        ""
    };
    Some(format!(
        "the server.N entries give no vote to a majority of the voters recorded in this server's data ({}). Those may have newer \
         writes, so this server elects no leader without them. If you are removing some of them, start those with their old entries \
         until a remaining server leads, or remove fewer at a time. {swap}{other_meaning}. If this is a copy, or they are gone, go on from the voter with the newest data",
        servers(in_data.voters())
    ))
}

/// Says how to write these members into a configuration file.
fn edit_advice(file: &str, members: &Ensemble) -> String {
    let text = members.text();
    let lines = text.lines().filter(|line| !line.starts_with("version="));
    // In TOML, the meaning of a line depends on the table that it is in, so no command can edit it line by line.
    if is_toml(file) {
        let lines: Vec<_> =
            lines.filter_map(|line| line.split_once('=')).map(|(key, value)| format!("`{key} = {value:?}`")).collect();
        return format!("replace them and dynamicConfigFile by {} at the top of {}", lines.join(", "), quoted(file));
    }
    // Sed appends before it deletes, because a deletion ends its work on a line.
    let mut command = "sed -i.old -E".to_owned();
    for line in lines {
        command += " -e ";
        command += &quoted(&format!("$a {line}"));
    }
    format!("run `{command} -e '/^ *(server[.]|group[.]|weight[.]|dynamicConfigFile)/d' {}`", quoted(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn the_members_in_the_data_are_offered_unless_the_files_are_newer() {
        let members = |ids: [i64; 3], version: i64| {
            let entries = ids.map(|id| format!("server.{id}=zk{id}:1:2\n")).concat();
            Ensemble::parse(&format!("{entries}version={version:x}")).expect("members")
        };
        for (version_of_files, offers_edit) in [(0, true), (5, true), (9, false)] {
            let mut membership = Membership::settled(members([1, 4, 5], version_of_files));
            membership.keep_files_over(vec![members([1, 2, 3], 5)]);
            let text = explain_missing_voters("zoo.cfg", &membership).expect("a doubt");
            assert!(text.contains("(servers 1, 2, 3)"), "{text}");
            assert_eq!(text.contains("`sed "), offers_edit, "{text}");
        }
    }

    #[test]
    fn the_two_steps_are_named_only_if_old_voters_have_become_observers() {
        let members = |entries: &str| Ensemble::parse(entries).expect("members");
        for (entries, is_swap) in [("server.1=a:1:2:observer\nserver.2=b:1:2", true), ("server.2=b:1:2", false)] {
            let mut membership = Membership::settled(members(entries));
            membership.keep_files_over(vec![members("server.1=a:1:2\nserver.2=b:1:2:observer")]);
            let text = explain_missing_voters("zoo.cfg", &membership).expect("a doubt");
            assert_eq!(text.contains("take two steps"), is_swap, "{text}");
        }
    }

    #[test]
    fn the_advice_for_a_toml_file_leaves_it_valid() {
        let members = Ensemble::parse("server.1=a:1:2;2181\nserver.2=b:1:2\ngroup.1=1:2").expect("members");
        let advice = edit_advice("zkd.toml", &members);
        let lines: Vec<_> = advice.split('`').skip(1).step_by(2).collect();
        let text = format!(
            "{}\ndataDir = \"/d\"\ninitLimit = 5\nsyncLimit = 2\n[autopurge]\npurgeInterval = 1",
            lines.join("\n")
        );
        let config = Config::parse("zkd.toml", &text, &[]).expect("valid TOML");
        assert_eq!(Ensemble::from_members(config.members), Ok(members));
    }
}
