use super::*;
use crate::database::tree::TreeOptions;
use crate::time::Now;
use crate::wire::proto::OPEN_ACL;
use crate::wire::txn::LogEntry;

const PERSISTENT: i32 = 0;
const SEQUENTIAL: i32 = 2;

#[test]
fn no_sequence_number_is_used_twice_and_digests_stay_right_when_they_run_out() {
    let mut tree = Tree::new(TreeOptions::default());
    let requester = Requester::of(SessionId(1), 1);
    let header = TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(1), time_ms: 0, op: OpCode::CREATE };
    let kind = CreateKind::Persistent;
    let parent_cversion = i32::MAX - 1;
    let old = Txn::Create(CreateTxn { path: "/old".into(), data: None, acl: OPEN_ACL, kind, parent_cversion });
    tree.apply(&header, &old, &mut (), &mut Vec::new());
    let config =
        PrepareConfig { auth: Arc::default(), settings: Arc::default(), metrics: Arc::default(), epoch_txns_max: None };
    let mut preparer = TxnPreparer::new(config, &tree, Zxid(1));
    let mut results = Vec::new();
    let together = [("/a", SEQUENTIAL), ("/b", SEQUENTIAL), ("/c", PERSISTENT), ("/d", PERSISTENT), ("/e", SEQUENTIAL)];
    for in_flight in [&together[..], &[("/f", SEQUENTIAL)], &[("/g", PERSISTENT)]] {
        let prepare = |&(path, flags): &(&str, i32)| {
            let mut body = Vec::new();
            body.ustring(path);
            body.buffer(None);
            body.extend_from_slice(OPEN_ACL.as_bytes());
            body.int(flags);
            preparer.request(Now::default(), &tree, requester, OpCode::CREATE, &body)
        };
        for prepared in in_flight.iter().map(prepare).collect::<Vec<_>>() {
            let Prepared::Txn { zxid, body, .. } = prepared else { panic!("{prepared:?}") };
            let LogEntry { header, txn, digest } = LogEntry::decode(&body).expect("a record");
            tree.apply(&header, &txn, &mut (), &mut Vec::new());
            preparer.applied(zxid);
            results.push(match txn {
                Txn::Create(create) => {
                    assert_eq!(digest.map(|digest| digest.tree), Some(tree.digest()), "after {}", create.path);
                    create.path.into_owned()
                }
                Txn::Error(ErrorCode::NODE_EXISTS) => "refused".to_owned(),
                other => panic!("{other:?}"),
            });
        }
    }
    assert_eq!(results, ["/a2147483646", "refused", "/c", "/d", "refused", "refused", "/g"]);
}
