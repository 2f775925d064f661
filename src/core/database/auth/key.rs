//! The ACL scheme `key`, Apache's example of an authentication provider that reads the tree. A client must send a multiple
//! of the number in the znode `/key`. While that znode has no data, everything is accepted.

use crate::database::tree::Tree;

const ZNODE: &str = "/key";

/// Whether a client that sends `sent` gets the identity of this scheme.
pub(super) fn accepts(tree: &Tree, sent: &[u8]) -> bool {
    let Some(key) = tree.find(ZNODE).and_then(|znode| znode.data()) else { return true };
    let Some(key) = number(key) else { return false };
    let Some(sent) = number(sent) else { return false };
    key == 0 || sent.wrapping_rem(key) == 0
}

fn number(text: &[u8]) -> Option<i32> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tree::TreeOptions;
    use crate::wire::ids::{SessionId, Zxid};
    use crate::wire::proto::{OPEN_ACL, OpCode};
    use crate::wire::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

    fn tree(key: Option<&[u8]>) -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        let header = TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(1), time_ms: 1, op: OpCode::CREATE };
        let kind = CreateKind::Persistent;
        let txn = Txn::Create(CreateTxn { path: ZNODE.into(), data: key, acl: OPEN_ACL, kind, parent_cversion: 1 });
        tree.apply(&header, &txn, &mut (), &mut Vec::new());
        tree
    }

    #[test]
    fn a_multiple_of_the_key_is_accepted() {
        let cases: [(&[u8], &[u8], bool); 8] = [
            (b"5", b"15", true),
            (b"5", b"16", false),
            (b"5", b"0", true),
            (b"0", b"16", true),
            (b"-1", b"-2147483648", true),
            (b"5", b"x", false),
            (b"5", b"", false),
            (b"x", b"15", false),
        ];
        for (key, sent, expected) in cases {
            assert_eq!(accepts(&tree(Some(key)), sent), expected, "{key:?} {sent:?}");
        }
        assert!(accepts(&tree(None), b"x") && accepts(&Tree::new(TreeOptions::default()), b"x"));
    }
}
