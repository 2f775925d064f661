//! Compares a tree with the digests in txns and snapshots. A start, a running server and the tools all use this.
//!
//! The digest in a txn is that of the leader's tree. So a mismatch shows that two trees have differed, and not which one is
//! wrong. A match proves nothing about a tree whose server wrote the digest.

use crate::database::tree::Tree;
use crate::wire::ids::Zxid;
use crate::wire::txn::{LogEntry, Txn, TxnDigest};

/// Apache's leader has the root under two names while it prepares txns. So after a setData or setACL of `/`, the digests in its txns
/// can be wrong until no txn is in flight any more. This is how long that is taken to last at most.
const ROOT_CHANGE_EFFECT_MS: u64 = 10_000;

/// What a digest says about a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TreeVerdict {
    /// No digest could be compared.
    #[default]
    Unverified,
    /// The tree has this digest, in UTF-8 or in another charset that Apache may have used.
    Matches,
    /// The tree has another digest, but a known bug of Apache's leader explains that.
    Excused,
    /// The tree has another digest.
    Differs,
}

/// Which kind of leader has computed the digest in a txn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DigestAuthor {
    Zkd,
    MaybeApache,
}

/// Whether a tree is the state after one txn, so that its digest has a meaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Exactness {
    #[default]
    Exact,
    /// It comes from a snapshot that was written while txns were applied. The first equal digest shows that these are replayed.
    Fuzzy,
    /// The same, and none of those txns comes after this one.
    FuzzyUpTo(Zxid),
}

/// Follows a tree through its txns.
#[derive(Clone, Copy, Debug, Default)]
pub struct DigestCheck {
    exactness: Exactness,
    verdict: TreeVerdict,
    /// The time of the last txn with which Apache may have changed the root of a tree whose digests were right until then, ms.
    root_changed_ms: Option<i64>,
}

impl DigestCheck {
    /// The verdict of the last digest that was compared. A digest covers the whole tree, so earlier ones say nothing more.
    #[must_use]
    pub const fn verdict(&self) -> TreeVerdict {
        self.verdict
    }

    /// Whether the tree may contain effects of txns that it has not applied yet.
    #[must_use]
    pub fn is_fuzzy(&self) -> bool {
        self.exactness != Exactness::Exact
    }

    /// Sets [`DigestCheck::is_fuzzy`].
    pub const fn set_fuzzy(&mut self, is_fuzzy: bool) {
        self.exactness = if is_fuzzy { Exactness::Fuzzy } else { Exactness::Exact };
    }

    /// The tree contains no effect of a txn after `last`. So even a tree that has never matched is judged from there on.
    pub fn limit_fuzziness(&mut self, last: Zxid) {
        if self.is_fuzzy() {
            self.exactness = Exactness::FuzzyUpTo(last);
        }
    }

    /// Compares the digest that a snapshot has for this state of the tree.
    pub fn judge_snapshot(&mut self, tree: &Tree, said: u64) -> TreeVerdict {
        if tree.options().digest {
            self.verdict = if tree.has_digest(said) { TreeVerdict::Matches } else { TreeVerdict::Differs };
        }
        self.verdict
    }

    /// Compares the digest in a txn that the tree has just applied. Returns the verdict of that txn alone.
    pub(super) fn judge_txn(&mut self, tree: &Tree, entry: &LogEntry<'_>, author: DigestAuthor) -> TreeVerdict {
        let Some(said) = entry.digest else { return TreeVerdict::Unverified };
        if said.version != TxnDigest::VERSION || !tree.options().digest {
            return TreeVerdict::Unverified;
        }
        let time_ms = entry.header.time_ms;
        if author == DigestAuthor::Zkd {
            self.root_changed_ms = None;
        } else if self.verdict != TreeVerdict::Differs && changes_root(&entry.txn) {
            self.root_changed_ms = Some(time_ms);
        }
        let may_be_ahead = match self.exactness {
            Exactness::Exact => false,
            Exactness::Fuzzy => true,
            Exactness::FuzzyUpTo(last) => entry.header.zxid <= last,
        };
        self.verdict = if tree.has_digest(said.tree) {
            TreeVerdict::Matches
        } else if may_be_ahead {
            return TreeVerdict::Unverified;
        } else if self.root_changed_ms.is_some_and(|at| at.abs_diff(time_ms) < ROOT_CHANGE_EFFECT_MS) {
            TreeVerdict::Excused
        } else {
            TreeVerdict::Differs
        };
        self.exactness = Exactness::Exact;
        self.verdict
    }
}

fn changes_root(txn: &Txn<'_>) -> bool {
    match txn {
        Txn::SetData(change) => change.path == "/",
        Txn::SetAcl(change) => change.path == "/",
        Txn::Multi(parts) => parts.iter().any(|(_, part)| changes_root(part)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::TreeVerdict::{Differs, Excused, Matches, Unverified};
    use super::*;
    use crate::database::pipeline::Database;
    use crate::database::tree::TreeOptions;
    use crate::wire::ids::SessionId;
    use crate::wire::proto::OpCode;
    use crate::wire::txn::{SetDataTxn, TxnHeader};

    /// A txn that changes `path`, with a digest that is `error` above the tree's.
    struct Step {
        path: &'static str,
        time_ms: i64,
        error: u64,
    }

    const RIGHT: Step = Step { path: "/zookeeper", time_ms: 0, error: 0 };
    const WRONG: Step = Step { error: 1, ..RIGHT };

    /// The verdict after each txn. Their zxids begin with 1.
    fn verdicts(mut check: DigestCheck, steps: &[Step]) -> Vec<TreeVerdict> {
        let tree = Tree::new(TreeOptions::default());
        let mut verdicts = Vec::new();
        for (step, zxid) in steps.iter().zip(1..) {
            let session = SessionId(1);
            let header = TxnHeader { session, cxid: 0, zxid: Zxid(zxid), time_ms: step.time_ms, op: OpCode::SET_DATA };
            let txn = Txn::SetData(SetDataTxn { path: step.path.into(), data: None, version: 1 });
            let digest = Some(TxnDigest::new(tree.digest() + step.error));
            check.judge_txn(&tree, &LogEntry { header, txn, digest }, DigestAuthor::MaybeApache);
            verdicts.push(check.verdict());
        }
        verdicts
    }

    #[test]
    fn only_the_last_digest_decides() {
        assert_eq!(verdicts(DigestCheck::default(), &[RIGHT, WRONG, RIGHT]), [Matches, Differs, Matches]);
    }

    #[test]
    fn wrong_digests_shortly_after_a_change_of_the_root_are_apaches_bug_unless_they_began_before() {
        let root = || Step { path: "/", ..WRONG };
        let steps = [root(), Step { time_ms: 9000, ..WRONG }, Step { time_ms: 11_000, ..WRONG }];
        assert_eq!(verdicts(DigestCheck::default(), &steps), [Excused, Excused, Differs]);
        assert_eq!(verdicts(DigestCheck::default(), &[WRONG, root()]), [Differs, Differs]);
    }

    #[test]
    fn a_change_of_the_root_excuses_only_the_txns_before_a_zkd_leaders_own() {
        let verdicts = |zkd_after: Option<i64>| {
            let mut database =
                Database::new(Tree::new(TreeOptions::default()), [].into(), Zxid::ZERO, Default::default());
            database.set_zkd_digests_after(zkd_after.map(Zxid));
            [1, 2].map(|zxid| {
                let header =
                    TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(zxid), time_ms: 0, op: OpCode::SET_DATA };
                let txn = Txn::SetData(SetDataTxn { path: "/".into(), data: None, version: 1 });
                database.apply(&LogEntry { header, txn, digest: Some(TxnDigest::new(1)) }, &mut Vec::new());
                database.tree_verdict()
            })
        };
        assert_eq!(
            [None, Some(1), Some(0)].map(verdicts),
            [[Excused, Excused], [Excused, Differs], [Differs, Differs]]
        );
    }

    #[test]
    fn a_fuzzy_tree_is_judged_from_its_first_equal_digest_or_from_its_limit_on() {
        let mut check = DigestCheck::default();
        check.set_fuzzy(true);
        assert_eq!(verdicts(check, &[WRONG, WRONG, RIGHT, WRONG]), [Unverified, Unverified, Matches, Differs]);
        check.limit_fuzziness(Zxid(1));
        assert_eq!(verdicts(check, &[WRONG, WRONG]), [Unverified, Differs]);
    }
}
