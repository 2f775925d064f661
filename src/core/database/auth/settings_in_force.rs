//! Which shared settings a server applies: those in the tree, unless they are damaged or have gone back in time.
//!
//! A server has two sources: the settings znode in its tree, and its own copy of the last intact settings ([`SavedSettings`]).
//! Whenever the znode changes, [`SettingsInForce::follow`] compares them:
//!
//! | the znode | the server applies |
//! | --- | --- |
//! | is intact | its settings, and updates the copy |
//! | is intact, but older than the copy (standalone only) | its settings, with the protections of the copy |
//! | is damaged, and there is a copy | the copy, and from the znode only what refuses more |
//! | is damaged, and there is no copy | what can be read from the znode, without operators |

use std::collections::BTreeSet;

use super::{KeptProtections, ProtectionHistory, SavedSettings, SettingsHealth};
use crate::config::{Config, ProtectionKind, SettingsTrust, SharedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::wire::ids::Zxid;

/// Returns the server's copy, so far `saved`, after the server has found the intact settings `stored` in its tree. `created` is
/// the txn that created their znode, and `own` is the server's configuration.
fn next_copy(own: &Config, mut saved: SavedSettings, stored: SavedSettings, created: Zxid) -> SavedSettings {
    // A standalone server goes back in time only if older files were copied in. A member also does when it drops uncommitted
    // txns, and then it must forget their settings.
    let has_gone_back = !own.is_distributed() && stored.zxid < saved.zxid;
    // A repair creates the znode again.
    let was_repaired = created > saved.zxid && saved.superseding().is_none();
    if has_gone_back {
        let newest = saved.resolved();
        let has_protections = !newest.values.only_protections().is_empty();
        // As in a restore, a server that has never had protections takes those of the files. If the copy has none but descends
        // from the stored ones, an operator has removed them.
        if has_protections || newest.history.includes(&stored.history) {
            saved.kept = Some(KeptProtections::new(&newest.values, &newest.history, &[&stored.history]));
        }
    } else if was_repaired && !stored.history.includes(&saved.history) {
        // The member that repaired the settings did not know this copy, so the two may conflict. A new password that was set
        // with the repair is not a conflict.
        let values = saved.in_force().overlaid(stored.values.password());
        saved.kept = Some(KeptProtections::new(&values, &saved.history, &[&ProtectionHistory::default()]));
    }
    saved.followed_by(stored)
}

/// Whether a server with the configuration `own` would skip none of the protections among `values` as invalid.
fn has_valid_protections(own: &Config, values: &SharedSettings) -> bool {
    let protections = values.filter(|key, _| ProtectionKind::of(key).is_some());
    let (_, skipped) = own.with_shared(&protections);
    skipped.is_empty()
}

/// Returns `trusted` with whatever refuses more in `untrusted`, as far as the result is valid.
fn tightened(own: &Config, trusted: SharedSettings, untrusted: &SharedSettings) -> SharedSettings {
    let with_refusals = trusted.with_refusals_of(untrusted);
    if has_valid_protections(own, &with_refusals) {
        return with_refusals;
    }
    let with_revocations = trusted.with_revocations_of(untrusted);
    if has_valid_protections(own, &with_revocations) {
        return with_revocations;
    }
    trusted
}

/// What can be read from a damaged settings znode. Anybody may have written it.
struct Salvage {
    values: SharedSettings,
    /// The ACL was changed, but the data is still exactly as zkd would write it.
    is_only_acl_changed: bool,
}

impl Salvage {
    fn of(znode: SettingsZnode<'_>) -> Self {
        let values = SharedSettings::parse(znode.data);
        let is_only_acl_changed = !znode.is_sealed && !znode.data.is_empty() && values.text().as_bytes() == znode.data;
        Self { values, is_only_acl_changed }
    }
}

/// Enough of the settings znode to notice that it has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ZnodeState {
    /// The txn that last wrote the data.
    zxid: Zxid,
    /// Whether the znode has its original ACL. A change of the ACL leaves `zxid` as it is.
    is_sealed: bool,
}

impl ZnodeState {
    fn of(znode: Option<SettingsZnode<'_>>) -> Self {
        match znode {
            Some(znode) => Self { zxid: znode.zxid, is_sealed: znode.is_sealed },
            None => Self { zxid: Zxid::ZERO, is_sealed: true },
        }
    }
}

/// The shared settings that a server applies.
#[derive(Clone, Debug, Default)]
pub struct SettingsInForce {
    /// The settings.
    pub values: SharedSettings,
    /// Whether `values` come from an intact znode, from the server's copy, or from a damaged znode.
    pub trust: SettingsTrust,
    /// What the server's file `sharedSettings` should contain. `None` if it needs no such file.
    pub saved: Option<SavedSettings>,
    /// The znode when it was last read. `None` makes [`Self::follow`] read it in any case.
    seen: Option<ZnodeState>,
}

impl SettingsInForce {
    /// The state at the start of a server, before it has read the tree.
    #[must_use]
    pub fn new(saved: Option<SavedSettings>) -> Self {
        Self { saved, ..Self::default() }
    }

    /// Returns the state that follows from the settings znode in `tree`, or `None` if that has not changed since the last call.
    /// `own` is the server's configuration.
    #[must_use]
    pub fn follow(&self, own: &Config, tree: &Tree) -> Option<Self> {
        let znode = SettingsZnode::find(tree);
        if self.seen == Some(ZnodeState::of(znode)) {
            return None;
        }
        let intact = match znode {
            Some(_) => SavedSettings::in_tree(tree).filter(|stored| has_valid_protections(own, &stored.values)),
            None if self.may_lack_znode(own) => Some(SavedSettings::default()),
            None => None,
        };
        match intact {
            Some(stored) => Some(self.follow_intact(own, znode, stored)),
            None => Some(self.follow_damaged(own, znode)),
        }
    }

    /// Whether a tree without the settings znode simply has no shared settings. Otherwise the absence counts as damage.
    fn may_lack_znode(&self, own: &Config) -> bool {
        if !own.is_distributed() {
            // Older files were copied in, if there was a znode before. `next_copy` keeps the protections then.
            return true;
        }
        match &self.saved {
            None => true,
            // After a restore, the kept protections have yet to be stored.
            Some(saved) => saved.superseding().is_some(),
        }
    }

    /// The next state if the tree has the intact settings `stored`. They are empty if there is no `znode`.
    fn follow_intact(&self, own: &Config, znode: Option<SettingsZnode<'_>>, stored: SavedSettings) -> Self {
        let created = znode.unwrap_or_default().created;
        let copy = match self.saved.clone() {
            Some(saved) => next_copy(own, saved, stored, created),
            None => stored,
        };
        let values = copy.in_force();
        let is_worth_saving = znode.is_some() || copy.kept.is_some();
        let saved = if is_worth_saving { Some(copy) } else { None };
        Self { values, trust: SettingsTrust::Intact, saved, seen: Some(ZnodeState::of(znode)) }
    }

    /// The next state if the `znode` is damaged or missing. The server's copy stays as it is.
    fn follow_damaged(&self, own: &Config, znode: Option<SettingsZnode<'_>>) -> Self {
        let damaged = znode.unwrap_or_default();
        let (values, trust) = match &self.saved {
            Some(saved) => Self::fall_back_to_copy(own, saved, damaged),
            None => self.salvage_without_copy(damaged),
        };
        Self { values, trust, saved: self.saved.clone(), seen: Some(ZnodeState::of(znode)) }
    }

    /// What applies if the `znode` is damaged, and the server has the copy `saved`.
    fn fall_back_to_copy(
        own: &Config,
        saved: &SavedSettings,
        znode: SettingsZnode<'_>,
    ) -> (SharedSettings, SettingsTrust) {
        // The copy lacks what was changed while this server was down, or ran an earlier release. So a newer znode may have
        // revocations that must apply. An older one is ignored.
        let newer = if znode.zxid > saved.zxid { znode } else { SettingsZnode::default() };
        let found = Salvage::of(newer);
        let values = tightened(own, saved.in_force(), &found.values);
        if found.is_only_acl_changed && values.has_other_operators_than(&found.values) {
            // The operators of the copy may have been replaced, and those of the znode may be forged.
            (values.without_operators(), SettingsTrust::Salvaged)
        } else {
            (values, SettingsTrust::LastIntact)
        }
    }

    /// What applies if the `znode` is damaged, and the server has no copy.
    fn salvage_without_copy(&self, znode: SettingsZnode<'_>) -> (SharedSettings, SettingsTrust) {
        if self.trust != SettingsTrust::Intact {
            // The znode was damaged before. Further writes to it change nothing until it is intact again.
            return (self.values.clone(), self.trust);
        }
        let found = Salvage::of(znode);
        let trust = if found.is_only_acl_changed { SettingsTrust::Salvaged } else { SettingsTrust::Lost };
        (found.values.without_operators(), trust)
    }

    /// The settings and the history with which a write by this server begins.
    #[must_use]
    pub fn before_write(&self) -> (SharedSettings, ProtectionHistory) {
        let resolved = self.saved.as_ref().map(SavedSettings::resolved).unwrap_or_default();
        let values = if self.trust == SettingsTrust::Intact { resolved.values } else { self.values.clone() };
        (values, resolved.history)
    }

    /// Whether the server has kept protections that supersede those in the tree, and so must be written to the znode.
    #[must_use]
    pub fn must_be_stored(&self) -> bool {
        let Some(saved) = &self.saved else { return false };
        self.trust == SettingsTrust::Intact && saved.superseding().is_some()
    }

    /// The protections that the server has kept, if only an operator can decide between them and those in the tree.
    #[must_use]
    pub fn conflicting(&self) -> Option<&SharedSettings> {
        let kept = self.saved.as_ref()?.conflicting()?;
        Some(&kept.values)
    }

    /// Forgets the conflicting protections. That takes effect with the next call of [`Self::follow`].
    pub fn discard_conflicting(&mut self) {
        if let Some(saved) = &mut self.saved
            && saved.conflicting().is_some()
        {
            saved.kept = None;
            self.seen = None;
        }
    }

    /// The kinds of protection in which there is a conflict.
    fn conflicts(&self) -> BTreeSet<ProtectionKind> {
        let Some(saved) = &self.saved else { return BTreeSet::new() };
        let Some(kept) = self.conflicting() else { return BTreeSet::new() };
        saved.values.differences(kept).filter_map(ProtectionKind::including_rates).collect()
    }

    /// What a server with the configuration `own` reports.
    #[must_use]
    pub fn health(&self, own: &Config) -> SettingsHealth {
        let ignored = self.values.protections().filter(|(key, _)| !own.sharing.accepts(key));
        let last_read = self.seen.map_or(Zxid::ZERO, |seen| seen.zxid);
        let applied = if own.sharing.is_enabled { Some(last_read) } else { None };
        let trust = if own.sharing.accepts(ProtectionKind::Rules.key()) {
            self.trust
        } else {
            // This server ignores the shared rules, so losing them does not keep it from serving.
            self.trust.min(SettingsTrust::LastIntact)
        };
        SettingsHealth {
            applied,
            trust,
            protections: self.values.protections().map(|(_, protection)| protection).collect(),
            conflicts: if own.sharing.is_enabled { self.conflicts() } else { BTreeSet::new() },
            unenforced: ignored.map(|(_, protection)| protection).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tree::TreeOptions;
    use crate::wire::ids::SessionId;
    use crate::wire::proto::{AclBytes, OPEN_ACL, OpCode};
    use crate::wire::txn::{CreateKind, CreateTxn, SetAclTxn, Txn, TxnHeader};

    const TEXT: &str = "appRule.a=path=/a enforce for sasl:a\nsuperUser=ann\n";

    fn apply(tree: &mut Tree, zxid: i64, op: OpCode, txn: &Txn<'_>) {
        let header = TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(zxid), time_ms: zxid, op };
        tree.apply(&header, txn, &mut (), &mut Vec::new());
    }

    fn tree_with(text: &str, zxid: i64) -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        let seal = AclBytes::encode_list(&[SettingsZnode::ACL]);
        for (path, text) in [(SettingsZnode::PARENT, ""), (SettingsZnode::PATH, text)] {
            let data = Some(text.as_bytes());
            let acl = AclBytes::from_valid_bytes(&seal);
            let create = CreateTxn { path: path.into(), data, acl, kind: CreateKind::Persistent, parent_cversion: 1 };
            apply(&mut tree, zxid, OpCode::CREATE, &Txn::Create(create));
        }
        tree
    }

    fn tree_with_open_acl(text: &str) -> Tree {
        let mut tree = tree_with(text, 5);
        let open = Txn::SetAcl(SetAclTxn { path: SettingsZnode::PATH.into(), acl: OPEN_ACL, version: 1 });
        apply(&mut tree, 6, OpCode::SET_ACL, &open);
        tree
    }

    fn follow(before: &SettingsInForce, tree: &Tree, is_member: bool) -> SettingsInForce {
        let members = if is_member { "initLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n" } else { "" };
        let own = Config::parse("zoo.cfg", &format!("dataDir=/d\nsharedSettings=true\n{members}"), &[]).unwrap();
        before.follow(&own, tree).expect("a change")
    }

    #[test]
    fn damaged_settings_fall_back_to_the_copy_or_have_no_operator() {
        let intact = follow(&SettingsInForce::default(), &tree_with(TEXT, 4), true);
        let restarted = SettingsInForce::new(SavedSettings::parse(intact.saved.as_ref().unwrap().text().as_bytes()));
        for (tree, without_file) in [
            (tree_with_open_acl(TEXT), SettingsTrust::Salvaged),
            (tree_with_open_acl(""), SettingsTrust::Lost),
            (tree_with("text", 5), SettingsTrust::Lost),
            (tree_with("appRule.a=text\n", 5), SettingsTrust::Lost),
            (Tree::new(TreeOptions::default()), SettingsTrust::Intact),
        ] {
            for before in [&intact, &restarted] {
                let after = follow(before, &tree, true);
                assert_eq!((after.trust, &*after.values.text()), (SettingsTrust::LastIntact, TEXT));
                let rewritten = follow(&after, &tree_with("maxCnxns=1\n", 7), true);
                assert_eq!(rewritten.conflicting().unwrap().text(), TEXT);
                assert!(!rewritten.must_be_stored());
            }
            let new = follow(&SettingsInForce::default(), &tree, true);
            assert_eq!((new.trust, new.values.get("superUser")), (without_file, None));
            assert_eq!(follow(&new, &tree_with(TEXT, 7), true).trust, SettingsTrust::Intact);
        }
    }

    #[test]
    fn an_outdated_copy_takes_only_valid_revocations_from_damaged_settings() {
        let revoked = "revokedClient.a=2026-01-01T00:00:00Z for x509:CN=a\n";
        let applied = |copy_zxid, text: &str| {
            let copy = SettingsInForce::new(SavedSettings::in_tree(&tree_with(TEXT, copy_zxid)));
            follow(&copy, &tree_with_open_acl(text), true).values.text()
        };
        assert_eq!(applied(4, &format!("{revoked}superUser=ann\n")), TEXT.replace("super", &format!("{revoked}super")));
        assert_eq!(applied(4, &(revoked.replace("for", "of") + "superUser=ann\n")), TEXT);
        assert_eq!(applied(8, revoked), TEXT);
    }

    #[test]
    fn an_outdated_copy_readmits_no_application_and_no_operator() {
        let copy = SettingsInForce::new(SavedSettings::in_tree(&tree_with(TEXT, 4)));
        let removed = TEXT.replace("enforce", "removed");
        let after = follow(&copy, &tree_with_open_acl(&removed), true);
        assert_eq!((after.trust, after.values.text()), (SettingsTrust::LastIntact, removed));
        let after = follow(&copy, &tree_with_open_acl("superUser=eve\n"), true);
        assert_eq!((after.trust, after.values.text()), (SettingsTrust::Salvaged, TEXT.replace("superUser=ann\n", "")));
    }

    fn with_checksum(text: &str) -> String {
        format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    #[test]
    fn protections_kept_by_0_4_0_are_stored_unless_an_operator_has_changed_them_since() {
        let restored = "enforceQuota=true\nsuperUser.1=bob\n";
        let file = with_checksum(&format!("1 0x6 6\n{TEXT}superUser 6\n* 0\n-\n{restored}* 0\n"));
        let start = SettingsInForce::new(SavedSettings::parse(file.as_bytes()));
        let unchanged = follow(&start, &tree_with(restored, 4), true);
        assert_eq!(unchanged.values.text(), TEXT.replace("super", "enforceQuota=true\nsuper"));
        assert!(unchanged.must_be_stored());
        let changed = follow(&start, &tree_with("superUser=eve\n", 8), true);
        assert_eq!(changed.values.text(), "superUser=eve\n");
        assert!(!changed.must_be_stored() && changed.conflicting().is_some());
    }

    #[test]
    fn a_standalone_server_keeps_its_protections_when_older_files_are_copied_in() {
        let newer = follow(&SettingsInForce::default(), &tree_with(TEXT, 8), false);
        for tree in [tree_with("superUser=bob\n", 4), Tree::new(TreeOptions::default())] {
            let restored = follow(&newer, &tree, false);
            assert_eq!((&*restored.values.text(), restored.must_be_stored()), (TEXT, true));
            let stored = follow(&restored, &tree_with(TEXT, 11), false);
            assert!(!stored.must_be_stored() && stored.conflicting().is_none());
        }
    }

    #[test]
    fn a_file_without_versions_is_read_like_a_znode_without_them() {
        let file = with_checksum(&format!("1 0x4 4\n{TEXT}"));
        assert_eq!(
            SavedSettings::parse(file.as_bytes()).unwrap(),
            SavedSettings::in_tree(&tree_with(TEXT, 4)).unwrap()
        );
    }

    #[test]
    fn only_a_complete_file_is_read() {
        let mut saved = SavedSettings::in_tree(&tree_with("a=b\n", 4)).unwrap();
        let newer = SavedSettings::in_tree(&tree_with(TEXT, 6)).unwrap();
        saved.kept = Some(KeptProtections::new(&newer.values, &newer.history, &[&saved.history]));
        let text = saved.text();
        assert_eq!(SavedSettings::parse(text.as_bytes()), Some(saved));
        assert!((0..text.len()).all(|length| SavedSettings::parse(&text.as_bytes()[..length]).is_none()));
        assert_eq!(SavedSettings::parse(text.replace("ann", "bob").as_bytes()), None);
    }
}
