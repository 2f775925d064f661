//! The zxids in a session's answers never decrease, even if the client changes servers, and a read returns the state
//! at its zxid (ZooKeeper, USENIX ATC 2010, section 2.3: "FIFO client order"; client-protocol.md on `zxid`).

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::{buffer, text, vector};
use zkd_core::wire::proto::{ErrorCode, ReplyHeader, Stat};

use super::super::client::Pending;
use super::super::model::{Model, without_built_in};
use super::super::requests::Request;

/// The progress of one session.
#[derive(Default)]
pub(crate) struct Reads {
    seen: Zxid,
}

impl Reads {
    /// The highest zxid of any answer.
    pub(crate) fn seen(&self) -> Zxid {
        self.seen
    }

    /// The session has received an answer with this zxid.
    pub(crate) fn answered(&mut self, session: SessionId, zxid: Zxid) {
        if zxid.0 > 0 {
            assert!(zxid >= self.seen, "[session order] {session} is at {zxid}, and had seen {}", self.seen);
            self.seen = zxid;
        }
    }
}

/// Checks the answer to a read. `zxid` is the txn that the answer's header names.
pub(super) fn answered(model: &Model, pending: &Pending, header: &ReplyHeader, zxid: Zxid, body: &[u8]) {
    let error = header.error;
    match &pending.request {
        Request::Get { path, .. } => {
            let znode = model.znode(path, zxid);
            assert_eq!(error == ErrorCode::OK, znode.is_some(), "[reads] getData of {path} at {zxid}: {error:?}");
            if let Some(znode) = znode {
                let (rest, data) = buffer(body).expect("data");
                let (_, stat) = Stat::decode(rest).expect("a stat");
                assert_eq!(data, Some(&znode.data[..]), "[reads] the data of {path} at {zxid}");
                check_stat(path, znode, &stat, zxid);
            }
        }
        Request::Exists { path, .. } => {
            let znode = model.znode(path, zxid);
            assert_eq!(error == ErrorCode::OK, znode.is_some(), "[reads] exists of {path} at {zxid}: {error:?}");
            if let Some(znode) = znode {
                check_stat(path, znode, &Stat::decode(body).expect("a stat").1, zxid);
            }
        }
        Request::Children { path, .. } => {
            let there = path == "/" || model.znode(path, zxid).is_some();
            assert_eq!(error == ErrorCode::OK, there, "[reads] getChildren of {path} at {zxid}: {error:?}");
            if there {
                let (_, names) = vector(text)(body).expect("names");
                let names = without_built_in(names.into_iter().flatten().map(std::borrow::Cow::into_owned));
                assert_eq!(names, model.children(path, zxid), "[reads] the children of {path} at {zxid}");
            }
        }
        _ => {}
    }
}

fn check_stat(path: &str, znode: &super::super::model::Znode, stat: &Stat, zxid: Zxid) {
    let found = (stat.version, stat.czxid, stat.mzxid, stat.ephemeral_owner);
    let expected = (znode.version, znode.czxid.0, znode.mzxid.0, znode.owner.0);
    assert_eq!(found, expected, "[reads] the stat of {path} at {zxid} (version, czxid, mzxid, owner)");
}
