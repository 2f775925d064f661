//! Which shared settings a server applies: those in the tree, unless they are damaged or have gone back in time.

use crate::config::{ChangeTimes, Config, ProtectionKind, SharedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::metrics::{SettingsHealth, SettingsTrust};
use crate::wire::ids::Zxid;

/// The newest intact settings that a server knows. It keeps them in the file `sharedSettings` next to its snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedSettings {
    /// The settings.
    pub values: SharedSettings,
    /// The txn that has written them.
    pub zxid: Zxid,
    /// When that was, ms since 1970.
    pub time_ms: i64,
    /// The settings that have replaced them by a restore or by damage, for as long as the tree lacks their protections.
    pub replaced_by: Option<SharedSettings>,
}

impl SavedSettings {
    /// The name of the file.
    pub const FILE: &'static str = "sharedSettings";

    /// The settings in a tree, if it has intact ones.
    #[must_use]
    pub fn in_tree(tree: &Tree) -> Option<Self> {
        let SettingsZnode { data, times, zxid, time_ms, .. } =
            SettingsZnode::find(tree).filter(|znode| znode.is_sealed)?;
        let is_text = std::str::from_utf8(data).is_ok_and(|text| text.lines().all(|line| line.contains('=')));
        let mut values = SharedSettings::parse(data);
        values.times =
            ChangeTimes::parse(&String::from_utf8_lossy(times)).unwrap_or_else(|| ChangeTimes::all_at(time_ms));
        is_text.then_some(Self { values, zxid, time_ms, replaced_by: None })
    }

    /// The content of the file: a line with the version of the format, the zxid and the time, the settings, perhaps a line `-` and those
    /// that have replaced them, and a checksum. Settings are followed by their times, unless the first line has the only one.
    #[must_use]
    pub fn text(&self) -> String {
        let lines = |values: &SharedSettings| match values.times == ChangeTimes::all_at(self.time_ms) {
            true => values.text(),
            false => values.text() + &values.times.text(),
        };
        let replacement = self.replaced_by.as_ref().map(|values| format!("-\n{}", lines(values))).unwrap_or_default();
        let text = format!("1 {} {}\n{}{replacement}", self.zxid, self.time_ms, lines(&self.values));
        format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    /// Returns `None` if the file is damaged.
    #[must_use]
    pub fn parse(file: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(file).ok()?;
        let (first, replacement) = text.split_once("\n-\n").map_or((text, None), |(first, rest)| (first, Some(rest)));
        let ["1", zxid, time_ms] = *first.lines().next()?.split(' ').collect::<Vec<_>>() else { return None };
        let time_ms = time_ms.parse().ok()?;
        let parse = |text: &str| {
            let mut values = SharedSettings::parse(text.as_bytes());
            values.times = ChangeTimes::parse(text).unwrap_or_else(|| ChangeTimes::all_at(time_ms));
            values
        };
        Some(Self { values: parse(first), zxid: zxid.parse().ok()?, time_ms, replaced_by: replacement.map(parse) })
            .filter(|saved| saved.text().as_bytes() == file)
    }

    /// The `stored` settings with the protections of these, except where an operator or another host has stored a later change.
    fn added_to(&self, stored: &Self) -> SharedSettings {
        let Some(base) = &self.replaced_by else { return stored.values.clone() };
        let has_times = stored.values.times != ChangeTimes::all_at(stored.time_ms);
        // Releases before 0.4.0 record no times, so they leave no trace of an operator whom they have removed.
        let (may_hide_removal, stored) = (!has_times && stored.time_ms > self.time_ms, &stored.values);
        let may_be_removed = |key: &str| {
            may_hide_removal && ProtectionKind::of(key) == Some(ProtectionKind::Operators) && stored.get(key).is_none()
        };
        let kept = base.with_protections_of(&self.values);
        let is_outdated = |key: &str| match has_times && stored.has_later(key, base) {
            true => kept.has_later(key, stored),
            false => stored.get(key) == base.get(key) && !may_be_removed(key),
        };
        stored.taking(&kept, is_outdated).with_revocations_of(&self.values)
    }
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
    /// Whether it was damaged then, and not merely absent from an empty database.
    saw_damage: bool,
}

impl SettingsInForce {
    /// The state at the start of a server, before it has read the tree.
    #[must_use]
    pub fn new(saved: Option<SavedSettings>) -> Self {
        Self { saved, ..Self::default() }
    }

    /// The next state, if the znode has changed. `own` is the server's configuration, and `last_zxid` that of its database.
    #[must_use]
    pub fn follow(&self, own: &Config, tree: &Tree, last_zxid: Zxid) -> Option<Self> {
        let znode = SettingsZnode::find(tree);
        let seen = Some(znode.map_or((Zxid::ZERO, true), |znode| (znode.zxid, znode.is_sealed)));
        if seen == self.seen {
            return None;
        }
        let mut saved = self.saved.clone();
        let is_usable = |values: &SharedSettings| {
            own.with_shared(&values.filter(|key, _| ProtectionKind::of(key).is_some())).1.is_empty()
        };
        // Only a restore takes a standalone server back. A member also drops txns that were not committed.
        let may_go_back = !own.is_distributed();
        let may_be_absent = may_go_back || saved.as_ref().is_none_or(|saved| saved.replaced_by.is_some());
        let stored = match znode {
            Some(_) => SavedSettings::in_tree(tree).filter(|stored| is_usable(&stored.values)),
            None => may_be_absent.then(SavedSettings::default),
        };
        if let Some((saved, stored)) = saved.as_mut().filter(|saved| saved.replaced_by.is_none()).zip(stored.as_ref()) {
            if may_go_back && stored.zxid < saved.zxid {
                saved.replaced_by = Some(stored.values.clone());
            } else if self.saw_damage {
                // The member that has written them again may not have known them. An operator may have been removed meanwhile.
                saved.values = saved.values.filter(|key, _| ProtectionKind::of(key) != Some(ProtectionKind::Operators));
                saved.replaced_by = Some(SharedSettings::default());
            }
        }
        let (values, trust) = match (stored, &saved) {
            (Some(stored), _) => {
                let values = saved.as_ref().map_or_else(|| stored.values.clone(), |saved| saved.added_to(&stored));
                if values == stored.values {
                    saved = znode.map(|_| stored);
                }
                (values, SettingsTrust::Intact)
            }
            (None, Some(saved)) => {
                // The copy lacks what was changed while this server was down, or ran an earlier release.
                let newer = znode.filter(|znode| znode.zxid > saved.zxid).unwrap_or_default();
                let (found, is_whole) = salvage(newer);
                let stricter = [saved.values.with_refusals_of(&found), saved.values.with_revocations_of(&found)];
                let values = stricter.into_iter().find(is_usable).unwrap_or_else(|| saved.values.clone());
                match is_whole && values.has_other_operators_than(&found) {
                    true => (values.without_operators(), SettingsTrust::Salvaged),
                    false => (values, SettingsTrust::LastIntact),
                }
            }
            (None, None) if self.trust != SettingsTrust::Intact => (self.values.clone(), self.trust),
            (None, None) => {
                let (found, is_whole) = salvage(znode.unwrap_or_default());
                (found.without_operators(), if is_whole { SettingsTrust::Salvaged } else { SettingsTrust::Lost })
            }
        };
        Some(Self { values, trust, saved, seen, saw_damage: trust != SettingsTrust::Intact && last_zxid != Zxid::ZERO })
    }

    /// Whether the tree lacks protections that have outlasted a restore or damage.
    #[must_use]
    pub fn must_be_stored(&self) -> bool {
        self.trust == SettingsTrust::Intact && self.saved.as_ref().is_some_and(|saved| saved.replaced_by.is_some())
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
        tree_with_times(text, "", zxid)
    }

    fn tree_with_times(text: &str, times: &str, zxid: i64) -> Tree {
        let (mut tree, seal) = (Tree::new(TreeOptions::default()), AclBytes::encode_list(&[SettingsZnode::ACL]));
        for (path, text) in [(SettingsZnode::PARENT, times), (SettingsZnode::PATH, text)] {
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
        before.follow(&own, tree, Zxid(9)).expect("a change")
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
                assert_eq!(rewritten.values.text(), TEXT.replace("superUser=ann", "maxCnxns=1"));
                assert!(rewritten.must_be_stored());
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

    #[test]
    fn a_kept_operator_does_not_return_after_an_older_release_has_written_the_settings() {
        let restored = "maxCnxns=1\n";
        let replaced_by = Some(SharedSettings::parse(restored.as_bytes()));
        let kept = SavedSettings { replaced_by, ..SavedSettings::in_tree(&tree_with(TEXT, 6)).unwrap() };
        for (written_at, operator) in [(4, Some("ann")), (8, None)] {
            let values =
                follow(&SettingsInForce::new(Some(kept.clone())), &tree_with(restored, written_at), true).values;
            assert_eq!((values.get("superUser"), values.get("appRule.a").is_some()), (operator, true));
        }
    }

    #[test]
    fn a_standalone_server_that_goes_back_keeps_its_protections() {
        let newer = follow(&SettingsInForce::default(), &tree_with(TEXT, 8), false);
        for tree in [tree_with("superUser=bob\n", 4), Tree::new(TreeOptions::default())] {
            let restored = follow(&newer, &tree, false);
            assert_eq!((&*restored.values.text(), restored.must_be_stored()), (TEXT, true));
            let changed = follow(&restored, &tree_with("superUser=eve\n", 10), false);
            assert_eq!((changed.values.text(), changed.must_be_stored()), (TEXT.replace("ann", "eve"), true));
            let stored = follow(&changed, &tree_with(&changed.values.text(), 11), false);
            assert!(!stored.must_be_stored());
            assert_eq!(follow(&stored, &tree_with("", 12), false).values.text(), "");
        }
    }

    /// The hosts have missed changes, have gone on alone, or were rebuilt. An operator changes more while they start one by one.
    #[test]
    fn after_a_restore_each_key_has_its_last_change_on_any_host() {
        for seed in 0..300 {
            let (mut random, mut now_ms, mut expected) =
                (fastrand::Rng::with_seed(seed), 10, SharedSettings::default());
            let mut change = |values: &mut SharedSettings, random: &mut fastrand::Rng| {
                now_ms += 1;
                let (key, before) = (format!("superUser.{}", random.u8(..4)), values.clone());
                let line = if values.get(&key).is_some() && random.bool() {
                    String::new()
                } else {
                    format!("{key}=u{now_ms}")
                };
                for values in [&mut *values, &mut expected] {
                    *values = values.taking(&SharedSettings::parse(line.as_bytes()), |other| other == key);
                }
                values.record_changes(&before, now_ms);
            };
            let mut stored = SharedSettings::default();
            (0..random.u8(..3)).for_each(|_| change(&mut stored, &mut random));
            let mut hosts = vec![SharedSettings::default(), stored.clone()];
            for _ in 0..random.u8(..6) {
                let mut values = hosts[random.usize(..hosts.len())].clone();
                change(&mut values, &mut random);
                hosts.push(values);
            }
            random.shuffle(&mut hosts);
            let replaced_by = Some(stored.clone());
            let tree = |values: &SharedSettings| tree_with_times(&values.text(), &values.times.text(), 99);
            for values in hosts {
                let file =
                    SavedSettings { values, replaced_by: replaced_by.clone(), ..SavedSettings::default() }.text();
                let start = |stored: &SharedSettings| {
                    follow(&SettingsInForce::new(SavedSettings::parse(file.as_bytes())), &tree(stored), true)
                };
                stored = start(&stored).values;
                assert!(!start(&stored).must_be_stored(), "seed {seed}");
                if random.u8(..4) == 0 {
                    change(&mut stored, &mut random);
                }
            }
            assert_eq!(stored.text(), expected.text(), "seed {seed}");
        }
    }

    #[test]
    fn a_file_without_times_is_read_like_a_znode_without_them() {
        let text = format!("1 0x4 4\n{TEXT}");
        let file = format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()));
        assert_eq!(
            SavedSettings::parse(file.as_bytes()).unwrap(),
            SavedSettings::in_tree(&tree_with(TEXT, 4)).unwrap()
        );
    }

    #[test]
    fn only_a_complete_file_is_read() {
        let saved = SavedSettings {
            replaced_by: Some(SharedSettings::parse(b"a=b")),
            ..SavedSettings::in_tree(&tree_with(TEXT, 4)).unwrap()
        };
        let text = saved.text();
        assert_eq!(SavedSettings::parse(text.as_bytes()), Some(saved));
        assert!((0..text.len()).all(|length| SavedSettings::parse(&text.as_bytes()[..length]).is_none()));
        assert_eq!(SavedSettings::parse(text.replace("ann", "bob").as_bytes()), None);
    }
}
