//! Which shared settings a server applies: those in the tree, unless they are damaged or have gone back in time.

use std::collections::BTreeSet;

use super::{KeptProtections, ProtectionHistory, SavedSettings};
use crate::config::{Config, ProtectionKind, SharedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::metrics::{SettingsHealth, SettingsTrust};
use crate::wire::ids::Zxid;

/// The server's copy after it has found the intact settings `stored`, in a znode that the txn `created` has created.
fn next_copy(own: &Config, mut saved: SavedSettings, stored: SavedSettings, created: Zxid) -> SavedSettings {
    // Only files that were copied back take a standalone server back. A member also drops txns that were not committed.
    let has_gone_back = !own.is_distributed() && stored.zxid < saved.zxid;
    let was_repaired = created > saved.zxid && saved.superseding().is_none();
    if has_gone_back {
        let newest = saved.resolved();
        // As in a restore, a server that has never had protections takes those of the files.
        if !newest.values.only_protections().is_empty() || newest.history.includes(&stored.history) {
            saved.kept = Some(KeptProtections::new(&newest.values, &newest.history, &[&stored.history]));
        }
    } else if was_repaired && !stored.history.includes(&saved.history) {
        // The member that has repaired them did not know this copy. That it has set a new password is no conflict.
        let values = saved.in_force().overlaid(stored.values.password());
        saved.kept = Some(KeptProtections::new(&values, &saved.history, &[&ProtectionHistory::default()]));
    }
    saved.followed_by(stored)
}

/// The settings in a damaged znode, and whether only its ACL seems to have been changed.
fn salvage(SettingsZnode { data, is_sealed, .. }: SettingsZnode<'_>) -> (SharedSettings, bool) {
    let found = SharedSettings::parse(data);
    let is_whole = !is_sealed && !data.is_empty() && found.text().as_bytes() == data;
    (found, is_whole)
}

/// The shared settings that a server applies.
#[derive(Clone, Debug, Default)]
pub struct SettingsInForce {
    /// The settings.
    pub values: SharedSettings,
    /// Where they come from.
    pub trust: SettingsTrust,
    /// What the server's file should have.
    pub saved: Option<SavedSettings>,
    /// The znode's zxid, and whether it was sealed, when it was last read.
    seen: Option<(Zxid, bool)>,
}

impl SettingsInForce {
    /// The state at the start of a server, before it has read the tree.
    #[must_use]
    pub fn new(saved: Option<SavedSettings>) -> Self {
        Self { saved, ..Self::default() }
    }

    /// The next state, if the znode has changed. `own` is the server's configuration.
    #[must_use]
    pub fn follow(&self, own: &Config, tree: &Tree) -> Option<Self> {
        let znode = SettingsZnode::find(tree);
        let seen = Some(znode.map_or((Zxid::ZERO, true), |znode| (znode.zxid, znode.is_sealed)));
        if seen == self.seen {
            return None;
        }
        let is_usable = |values: &SharedSettings| {
            own.with_shared(&values.filter(|key, _| ProtectionKind::of(key).is_some())).1.is_empty()
        };
        let may_be_absent =
            !own.is_distributed() || self.saved.as_ref().is_none_or(|saved| saved.superseding().is_some());
        let stored = match znode {
            Some(_) => SavedSettings::in_tree(tree).filter(|stored| is_usable(&stored.values)),
            None => may_be_absent.then(SavedSettings::default),
        };
        let Some(stored) = stored else {
            let (values, trust) = self.despite_damage(znode.unwrap_or_default(), is_usable);
            return Some(Self { values, trust, saved: self.saved.clone(), seen });
        };
        let copy = match self.saved.clone() {
            Some(saved) => next_copy(own, saved, stored, znode.unwrap_or_default().created),
            None => stored,
        };
        let values = copy.in_force();
        let is_worth_saving = znode.is_some() || copy.kept.is_some();
        Some(Self { values, trust: SettingsTrust::Intact, saved: is_worth_saving.then_some(copy), seen })
    }

    /// What applies while the `znode` is damaged.
    fn despite_damage(
        &self,
        znode: SettingsZnode<'_>,
        is_usable: impl Fn(&SharedSettings) -> bool,
    ) -> (SharedSettings, SettingsTrust) {
        let Some(saved) = &self.saved else {
            if self.trust != SettingsTrust::Intact {
                return (self.values.clone(), self.trust);
            }
            let (found, is_whole) = salvage(znode);
            return (found.without_operators(), if is_whole { SettingsTrust::Salvaged } else { SettingsTrust::Lost });
        };
        // The copy lacks what was changed while this server was down, or ran an earlier release.
        let (found, is_whole) = salvage(if znode.zxid > saved.zxid { znode } else { SettingsZnode::default() });
        let last_intact = saved.in_force();
        let stricter = [last_intact.with_refusals_of(&found), last_intact.with_revocations_of(&found)];
        let values = stricter.into_iter().find(is_usable).unwrap_or(last_intact);
        match is_whole && values.has_other_operators_than(&found) {
            true => (values.without_operators(), SettingsTrust::Salvaged),
            false => (values, SettingsTrust::LastIntact),
        }
    }

    /// The settings and the history with which a write by this server begins.
    #[must_use]
    pub fn before_write(&self) -> (SharedSettings, ProtectionHistory) {
        let resolved = self.saved.as_ref().map(SavedSettings::resolved).unwrap_or_default();
        let values = if self.trust == SettingsTrust::Intact { resolved.values } else { self.values.clone() };
        (values, resolved.history)
    }

    /// Whether the server has kept protections that take the place of those in the tree.
    #[must_use]
    pub fn must_be_stored(&self) -> bool {
        self.trust == SettingsTrust::Intact && self.saved.as_ref().is_some_and(|saved| saved.superseding().is_some())
    }

    /// The protections that the server has kept, if only an operator can decide between them and those in the tree.
    #[must_use]
    pub fn conflicting(&self) -> Option<&SharedSettings> {
        Some(&self.saved.as_ref()?.conflicting()?.values)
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
        let (Some(saved), Some(kept)) = (&self.saved, self.conflicting()) else { return BTreeSet::new() };
        saved.values.differences(kept).filter_map(ProtectionKind::including_rates).collect()
    }

    /// What a server with the configuration `own` reports.
    #[must_use]
    pub fn health(&self, own: &Config) -> SettingsHealth {
        let ignored = self.values.protections().filter(|(key, _)| !own.sharing.accepts(key));
        SettingsHealth {
            applied: own.sharing.is_enabled.then(|| self.seen.unwrap_or_default().0),
            trust: if own.sharing.accepts(ProtectionKind::Rules.key()) {
                self.trust
            } else {
                self.trust.min(SettingsTrust::LastIntact)
            },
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
        let (mut tree, seal) = (Tree::new(TreeOptions::default()), AclBytes::encode_list(&[SettingsZnode::ACL]));
        for (path, text) in [(SettingsZnode::PARENT, ""), (SettingsZnode::PATH, text)] {
            let (data, acl) = (Some(text.as_bytes()), AclBytes::from_valid_bytes(&seal));
            let create = CreateTxn { path: path.into(), data, acl, kind: CreateKind::Persistent, parent_cversion: 1 };
            apply(&mut tree, zxid, OpCode::CREATE, &Txn::Create(create));
        }
        tree
    }

    fn opened(text: &str) -> Tree {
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
    fn damaged_settings_admit_nobody() {
        let intact = follow(&SettingsInForce::default(), &tree_with(TEXT, 4), true);
        let restarted = SettingsInForce::new(SavedSettings::parse(intact.saved.as_ref().unwrap().text().as_bytes()));
        for (tree, without_file) in [
            (opened(TEXT), SettingsTrust::Salvaged),
            (opened(""), SettingsTrust::Lost),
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
            follow(&copy, &opened(text), true).values.text()
        };
        assert_eq!(applied(4, &format!("{revoked}superUser=ann\n")), TEXT.replace("super", &format!("{revoked}super")));
        assert_eq!(applied(4, &(revoked.replace("for", "of") + "superUser=ann\n")), TEXT);
        assert_eq!(applied(8, revoked), TEXT);
    }

    #[test]
    fn an_outdated_copy_readmits_no_application_and_no_operator() {
        let copy = SettingsInForce::new(SavedSettings::in_tree(&tree_with(TEXT, 4)));
        let removed = TEXT.replace("enforce", "removed");
        let after = follow(&copy, &opened(&removed), true);
        assert_eq!((after.trust, after.values.text()), (SettingsTrust::LastIntact, removed));
        let after = follow(&copy, &opened("superUser=eve\n"), true);
        assert_eq!((after.trust, after.values.text()), (SettingsTrust::Salvaged, TEXT.replace("superUser=ann\n", "")));
    }

    fn with_checksum(text: &str) -> String {
        format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    #[test]
    fn what_a_restore_with_0_4_0_has_kept_is_stored_unless_an_operator_was_faster() {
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
    fn a_standalone_server_that_goes_back_keeps_its_protections() {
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
