//! The changes in a txn: one for most txns, several for a multi and for the end of a session.

use std::borrow::Cow;

use zkd_core::database::tree::SecretZnode;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::path::is_inside;
use zkd_core::wire::proto::{AclBytes, ErrorCode, OpCode};
use zkd_core::wire::txn::{CreateKind, CreateTxn, LogEntry, SetAclTxn, SetDataTxn, Txn, TxnHeader};

/// One line of the output.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct LoggedChange<'a> {
    pub(super) header: &'a TxnHeader,
    pub(super) op: OpCode,
    pub(super) path: Option<&'a str>,
    /// The place in a multi.
    pub(super) part: Option<MultiPosition>,
    pub(super) what: What<'a>,
}

impl LoggedChange<'_> {
    /// The operation by the name that users know. Clients send two kinds of create, which only differ in their responses.
    pub(super) fn operation(&self) -> Cow<'static, str> {
        match self.op {
            OpCode::CREATE2 => "create".into(),
            op => op.name().map_or_else(|| op.0.to_string().into(), Cow::Borrowed),
        }
    }
}

/// A part of a multi, counted from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MultiPosition {
    pub(super) number: usize,
    pub(super) of: usize,
}

/// What a txn has changed.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum What<'a> {
    Created {
        kind: CreateKind,
        data: Option<&'a [u8]>,
    },
    Deleted,
    /// A session has ended, and this was one of its ephemerals.
    DeletedWithSession,
    Data {
        data: Option<&'a [u8]>,
        version: i32,
    },
    Acl {
        acl: AclBytes<'a>,
        version: i32,
    },
    Checked {
        version: i32,
    },
    SessionCreated {
        timeout_ms: i32,
    },
    /// With the number of its ephemerals, if the log tells it.
    SessionClosed {
        ephemerals: Option<usize>,
    },
    /// Nothing has changed.
    Failed(ErrorCode),
}

/// Which changes are shown.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Filter {
    /// This znode and those below it.
    pub(super) path: Option<String>,
    pub(super) session: Option<SessionId>,
}

impl Filter {
    /// Calls `each` with the changes in a txn that are shown.
    pub(super) fn each_change<'a>(&self, entry: &'a LogEntry<'a>, each: &mut impl FnMut(&LoggedChange<'a>)) {
        let header = &entry.header;
        if self.session.is_some_and(|session| session != header.session) {
            return;
        }
        let whole = |what| LoggedChange { header, op: header.op, path: None, part: None, what };
        let mut show = |change: LoggedChange<'a>| {
            // It is the first txn of a new database, so the secret would be in most output that somebody passes on.
            if header.session == SessionId::NONE && change.path.is_some_and(|path| is_inside(path, SecretZnode::PARENT))
            {
                return;
            }
            if self.path.as_ref().is_none_or(|top| change.path.is_some_and(|path| is_inside(path, top))) {
                each(&change);
            }
        };
        match &entry.txn {
            Txn::Multi(parts) => match first_error(parts) {
                Some(code) => show(whole(What::Failed(code))),
                None => {
                    for (at, (op, txn)) in parts.iter().enumerate() {
                        let part = Some(MultiPosition { number: at + 1, of: parts.len() });
                        show(LoggedChange { op: *op, part, ..of_one(header, txn) });
                    }
                }
            },
            Txn::CloseSession(paths) => {
                for path in paths.iter().flatten() {
                    let what = What::DeletedWithSession;
                    show(LoggedChange { header, op: OpCode::DELETE, path: Some(path), part: None, what });
                }
                show(whole(What::SessionClosed { ephemerals: paths.as_ref().map(Vec::len) }));
            }
            txn => show(of_one(header, txn)),
        }
    }
}

fn of_one<'a>(header: &'a TxnHeader, txn: &'a Txn<'a>) -> LoggedChange<'a> {
    let what = match txn {
        Txn::Create(CreateTxn { data, kind, .. }) => What::Created { kind: *kind, data: *data },
        Txn::Delete(_) => What::Deleted,
        Txn::SetData(SetDataTxn { data, version, .. }) => What::Data { data: *data, version: *version },
        Txn::SetAcl(SetAclTxn { acl, version, .. }) => What::Acl { acl: *acl, version: *version },
        // Servers log the version after the next change.
        Txn::Check(_, version) => What::Checked { version: version.wrapping_sub(1) },
        Txn::CreateSession(timeout_ms) => What::SessionCreated { timeout_ms: *timeout_ms },
        Txn::CloseSession(paths) => What::SessionClosed { ephemerals: paths.as_ref().map(Vec::len) },
        Txn::Error(code) => What::Failed(*code),
        // Multis do not contain others.
        Txn::Multi(_) => What::Failed(ErrorCode::UNIMPLEMENTED),
    };
    let path = match txn {
        Txn::Check(path, _) => Some(&**path),
        txn => txn.path(),
    };
    LoggedChange { header, op: header.op, path, part: None, what }
}

/// Why a multi failed. All parts of a failed multi are errors; those before the failing operation have code 0.
fn first_error(parts: &[(OpCode, Txn<'_>)]) -> Option<ErrorCode> {
    let codes = || parts.iter().filter_map(|(_, txn)| if let Txn::Error(code) = txn { Some(*code) } else { None });
    codes().find(|code| *code != ErrorCode::OK).or_else(|| codes().next())
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::Zxid;

    use super::*;

    fn shown(filter: &Filter, txn: &Txn<'_>) -> Vec<(Option<String>, Option<usize>)> {
        let header = TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(9), time_ms: 5, op: OpCode::MULTI };
        let entry = LogEntry { header, txn: txn.clone(), digest: None };
        let mut found = Vec::new();
        filter.each_change(&entry, &mut |change| {
            found.push((change.path.map(str::to_owned), change.part.map(|part| part.number)));
        });
        found
    }

    fn path(path: &str) -> Option<String> {
        Some(path.to_owned())
    }

    #[test]
    fn a_path_is_found_in_multis_and_in_the_end_of_a_session() {
        let inside = Filter { path: path("/x"), session: None };
        let delete = |path: &'static str| (OpCode::DELETE, Txn::Delete(path.into()));
        let multi = Txn::Multi(vec![delete("/xy"), delete("/x"), delete("/x/y")]);
        assert_eq!(shown(&inside, &multi), [(path("/x"), Some(2)), (path("/x/y"), Some(3))]);
        let close = Txn::CloseSession(Some(vec!["/x/lock".into(), "/y".into()]));
        assert_eq!(shown(&inside, &close), [(path("/x/lock"), None)]);
        assert_eq!(shown(&Filter::default(), &close), [(path("/x/lock"), None), (path("/y"), None), (None, None)]);
        assert_eq!(shown(&Filter { path: path("/"), session: None }, &close).len(), 2);
        assert!(shown(&Filter { path: None, session: Some(SessionId(8)) }, &close).is_empty());
    }

    #[test]
    fn a_failed_multi_changes_nothing() {
        let error = |code| (OpCode::ERROR, Txn::Error(code));
        let parts = vec![error(ErrorCode::OK), error(ErrorCode::BAD_VERSION), error(ErrorCode::RUNTIME_INCONSISTENCY)];
        assert_eq!(first_error(&parts), Some(ErrorCode::BAD_VERSION));
        assert_eq!(shown(&Filter::default(), &Txn::Multi(parts.clone())), [(None, None)]);
        assert!(shown(&Filter { path: path("/"), session: None }, &Txn::Multi(parts)).is_empty());
    }
}
