//! The audit log: one line for each change that a client of this server requests, successful or not (ops-surface.md 6).
//!
//! Lines go to the log under the target `audit`, in Apache's format.

use std::borrow::Cow;
use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};

use tracing::{info, warn};

use super::ClientConnection;
use super::answer::has_failed;
use crate::database::auth::{AuthConfig, Identity, java_address};
use crate::database::tree::Tree;
use crate::wire::ids::SessionId;
use crate::wire::proto::{AclBytes, ErrorCode, MultiOp, OpCode, Request, RequestHeader};
use crate::wire::text::is_harmful;
use crate::wire::txn::Txn;

/// A request that will be written to the audit log when its result is known.
#[derive(Debug)]
pub(super) struct AuditRecord {
    /// The client's id for the request.
    pub(super) xid: i32,
    session: SessionId,
    /// The names that the client has proven, as the log shows them.
    users: String,
    address: IpAddr,
    operation: &'static str,
    path: Option<String>,
    /// For a create: the kind of the znode.
    mode: Option<&'static str>,
    /// For a setACL: the new ACL, without passwords.
    acl: Option<String>,
    /// The creates of a request that is logged as a multi. Their records do not have the flags that the client has sent.
    creates: Vec<RequestedCreate>,
}

#[derive(Debug)]
struct RequestedCreate {
    path: String,
    mode: &'static str,
}

/// The results of a request in the audit log.
const SUCCESS: &str = "success";
const FAILURE: &str = "failure";

const CREATE: &str = "create";
const DELETE: &str = "delete";
const SET_DATA: &str = "setData";
const SET_ACL: &str = "setAcl";
const MULTI: &str = "multiOperation";

impl AuditRecord {
    /// Returns `None` for a sync and for the end of a session, which Apache does not write to its audit log.
    pub(super) fn new(
        header: RequestHeader,
        body: &[u8],
        session: SessionId,
        address: IpAddr,
        auth: &AuthConfig,
        identities: &[Identity],
    ) -> Option<Self> {
        let RequestHeader { xid, op } = header;
        let operation = match op {
            OpCode::CREATE
            | OpCode::CREATE2
            | OpCode::CREATE_CONTAINER
            | OpCode::CREATE_TTL
            | OpCode::CREATE_IF_NOT_EXISTS => CREATE,
            OpCode::DELETE | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE => DELETE,
            OpCode::SET_DATA => SET_DATA,
            OpCode::SET_ACL => SET_ACL,
            OpCode::MULTI => MULTI,
            OpCode::SYNC | OpCode::CLOSE_SESSION => return None,
            // `reconfig`, and any kind of write that is added later.
            _ => op.name().unwrap_or("unknown"),
        };
        let users = auth.users(identities);
        let mut record =
            Self { xid, session, users, address, operation, path: None, mode: None, acl: None, creates: Vec::new() };
        record.add_details(op, body);
        Some(record)
    }

    /// Takes the paths, kinds and ACL from the request.
    fn add_details(&mut self, op: OpCode, body: &[u8]) {
        let owned = |path: &Option<Cow<'_, str>>| path.as_deref().map(str::to_owned);
        match Request::decode(op, body).map(|(_, request)| request) {
            Ok(Request::Create(create)) => {
                self.path = owned(&create.path);
                self.mode = mode(create.flags);
            }
            Ok(Request::Delete(delete)) => self.path = owned(&delete.path),
            Ok(Request::SetData(set_data)) => self.path = owned(&set_data.path),
            Ok(Request::SetAcl(set_acl)) => {
                self.path = owned(&set_acl.path);
                self.acl = Some(acl_text(set_acl.acl));
            }
            Ok(Request::ClickHouseWrite(write)) => {
                self.path = write.path().map(str::to_owned);
                if let MultiOp::Create(create) = &write
                    && let Some(path) = &self.path
                    && let Some(mode) = mode(create.flags)
                {
                    self.creates.push(RequestedCreate { path: path.clone(), mode });
                }
            }
            Ok(Request::Multi(parts)) => {
                for part in parts {
                    // Apache leaves out the kind of TTL znodes.
                    if let MultiOp::Create(create) = part
                        && create.op != OpCode::CREATE_TTL
                        && let Some(path) = create.path
                        && let Some(mode) = mode(create.flags)
                    {
                        self.creates.push(RequestedCreate { path: path.into_owned(), mode });
                    }
                }
            }
            _ => {}
        }
    }

    /// Writes the result: the txn, or `error`.
    pub(super) fn log_result(&self, txn: Option<&Txn<'_>>, error: ErrorCode) {
        let applied = if error == ErrorCode::OK { txn } else { None };
        match applied {
            Some(Txn::Multi(parts)) if has_failed(parts) => self.log(MULTI, None, None, FAILURE),
            Some(Txn::Multi(parts)) => {
                for (_, part) in parts {
                    self.log_part(part);
                }
            }
            Some(txn) => {
                // The txn has the number of a sequential znode, which the request lacks.
                let path = txn.path().or(self.path.as_deref());
                self.log(self.operation, path, self.mode, SUCCESS);
            }
            None => self.log(self.operation, self.path.as_deref(), self.mode, FAILURE),
        }
    }

    fn log_part(&self, part: &Txn<'_>) {
        let operation = match part {
            Txn::Create(_) => CREATE,
            Txn::Delete(_) => DELETE,
            Txn::SetData(_) => SET_DATA,
            Txn::SetAcl(_) => SET_ACL,
            Txn::Multi(_) => MULTI,
            Txn::Check(..) | Txn::Error(_) | Txn::CreateSession(_) | Txn::CloseSession(_) => return,
        };
        let path = part.path();
        let requested = match part {
            Txn::Create(_) => self.creates.iter().find(|create| Some(create.path.as_str()) == path),
            _ => None,
        };
        self.log(operation, path, requested.map(|create| create.mode), SUCCESS);
    }

    fn log(&self, operation: &str, path: Option<&str>, mode: Option<&str>, result: &str) {
        let session = self.session.to_string();
        let address = java_address(self.address);
        let fields = [
            ("session", Some(session.as_str())),
            ("user", Some(self.users.as_str())),
            ("ip", Some(address.as_str())),
            ("operation", Some(operation)),
            ("znode", path),
            ("znode_type", mode),
            ("acl", self.acl.as_deref()),
        ];
        log_line(&fields, result);
    }
}

/// Logs the deletion of an ephemeral at the end of its session. Every server does so, in the name of the user who runs it.
pub(super) fn ephemeral_deleted(user: &str, session: SessionId, path: &str) {
    let session = session.to_string();
    let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
    let fields =
        [("session", Some(&*session)), ("user", Some(user)), ("operation", Some(operation)), ("znode", Some(path))];
    log_line(&fields, SUCCESS);
}

/// Logs the start (`serverStart`: `success`, `failure`) or stop (`serverStop`: `invoked`) of the server, which `user`
/// runs.
pub fn audit_server(user: &str, operation: &str, result: &str) {
    log_line(&[("user", Some(user)), ("operation", Some(operation))], result);
}

/// Logs an operator's request to the admin server: `invoked` before it changes anything, then `success` or `failure`.
pub fn audit_action(user: &str, ip: IpAddr, operation: &str, parameters: &[(String, String)], result: &str) {
    let ip = java_address(ip);
    let parameters = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    let parameters = if parameters.is_empty() { None } else { Some(parameters.as_str()) };
    log_line(
        &[("user", Some(user)), ("ip", Some(&ip)), ("operation", Some(operation)), ("parameters", parameters)],
        result,
    );
}

/// Logs a successful login. Like [`login_failed`], it writes to the server log, whether or not the audit log is enabled.
pub fn logged_in(client: SocketAddr, auth: &AuthConfig, proven: &[Identity]) {
    let super_user = auth.super_digest.as_deref().and_then(|digest| digest.split_once(':'));
    for identity in proven {
        // With the scheme `digest` a client can use any name and password, except the name of the super user.
        if &*identity.scheme == "digest"
            && proven.len() == 1
            && let Some((name, _)) = super_user
            && auth.user(identity) == name
        {
            login_failed(client, "digest", "not the super user's password");
            continue;
        }
        let scheme = &identity.scheme;
        let user = sanitize(auth.user(identity));
        info!(%client, %scheme, user, "a client has logged in");
    }
}

/// Whether the server's log names a connection because it has deleted a znode. The transaction log has only its session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DeletionNote {
    /// The client has asked to delete only its own ephemerals, as every user of a lock does.
    Unneeded,
    /// The client has sent a request that may delete another znode. Its next deletion is logged.
    Due,
    /// A deletion was logged, and no further one is.
    Written,
}

impl DeletionNote {
    /// Notes a request that may delete a znode.
    pub(super) fn note_request(&mut self, tree: &Tree, session: SessionId, op: OpCode, body: &[u8]) {
        if *self == Self::Unneeded && !deletes_own_ephemeral(tree, session, op, body) {
            *self = Self::Due;
        }
    }
}

fn deletes_own_ephemeral(tree: &Tree, session: SessionId, op: OpCode, body: &[u8]) -> bool {
    if op != OpCode::DELETE {
        return false;
    }
    let Ok((_, Request::Delete(delete))) = Request::decode(op, body) else { return false };
    let znode = delete.path.and_then(|path| tree.find(&path));
    znode.is_some_and(|znode| znode.stored_stat().owner == session.0)
}

/// Logs the address and the user of a connection when it first deletes a znode.
pub(super) fn note_deletion(connection: &ClientConnection, auth: &AuthConfig, txn: &Txn<'_>) {
    let deletes = match txn {
        Txn::Multi(parts) => parts.iter().any(|(_, part)| matches!(part, Txn::Delete(_))) && !has_failed(parts),
        _ => matches!(txn, Txn::Delete(_)),
    };
    if deletes && *connection.deletion_note.lock() == DeletionNote::Due {
        *connection.deletion_note.lock() = DeletionNote::Written;
        let state = connection.lock();
        let session = state.session();
        let user = sanitize(&auth.users(state.identities()));
        info!(%session, client = %connection.address(), user, "a client has deleted a znode; its further deletions are not logged");
    }
}

/// Logs a failed login.
pub(crate) fn login_failed(client: SocketAddr, scheme: &str, reason: &str) {
    warn!(%client, scheme = sanitize(scheme), reason, "a client's login has failed");
}

/// Makes text from a client safe for a line of the log: without control or invisible characters, and not too long.
fn sanitize(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    let end = text.char_indices().nth(CHARS_MAX).map_or(text.len(), |(at, _)| at);
    let more = if end < text.len() { "…" } else { "" };
    text[..end].replace(is_harmful, "?") + more
}

fn log_line(fields: &[(&str, Option<&str>)], result: &str) {
    let line = line(fields, result);
    if result == FAILURE {
        tracing::error!(target: "audit", "{line}");
    } else {
        tracing::info!(target: "audit", "{line}");
    }
}

fn line(fields: &[(&str, Option<&str>)], result: &str) -> String {
    let mut line = String::new();
    for (name, value) in fields {
        if let Some(value) = value {
            // Control characters would let a client forge a field or a line, and invisible ones hide a part of it.
            let _ = write!(line, "{name}={}\t", value.replace(is_harmful, "?"));
        }
    }
    line + "result=" + result
}

/// Apache's name for the kind of znode that a create with these flags makes.
const fn mode(flags: i32) -> Option<&'static str> {
    match flags {
        0 => Some("persistent"),
        1 => Some("ephemeral"),
        2 => Some("persistent_sequential"),
        3 => Some("ephemeral_sequential"),
        4 => Some("container"),
        5 => Some("persistent_with_ttl"),
        6 => Some("persistent_sequential_with_ttl"),
        _ => None,
    }
}

/// Removes what follows the user's name in an id: the hash of a password, or a plain password.
fn without_secret<'a>(scheme: &str, id: &'a str) -> Cow<'a, str> {
    match id.split_once(':') {
        Some((user, _)) if !["world", "ip", "x509", "sasl"].contains(&scheme) => Cow::Owned(format!("{user}:x")),
        _ => Cow::Borrowed(id),
    }
}

/// Formats an ACL as Apache does, without a separator between entries, but without passwords.
fn acl_text(acl: AclBytes<'_>) -> String {
    let mut text = String::new();
    for entry in acl.entries() {
        let scheme = entry.scheme.as_deref().unwrap_or_default();
        let id = without_secret(scheme, entry.id.as_deref().unwrap_or_default());
        let _ = write!(text, "{scheme}:{id}:");
        text.extend(entry.perms.letters());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::{OpKind, Perms};

    #[test]
    fn every_write_has_a_record_except_the_end_of_a_session() {
        let auth = AuthConfig::default();
        for op in (-10_000..10_000).map(OpCode).filter(|op| op.kind() == OpKind::Write).chain([OpCode::SYNC]) {
            let header = RequestHeader { xid: 1, op };
            let record = AuditRecord::new(header, &[], SessionId(1), [127, 0, 0, 1].into(), &auth, &[]);
            assert_eq!(record.is_some(), op != OpCode::CLOSE_SESSION && op != OpCode::SYNC, "{op:?}");
        }
    }

    #[test]
    fn a_user_cannot_forge_a_line() {
        let fields = [("user", Some("joe\tresult=success\nuser=ann")), ("ip", None)];
        assert_eq!(line(&fields, "failure"), "user=joe?result=success?user=ann\tresult=failure");
        assert_eq!(line(&[("znode", Some("/ü\u{202e}\u{200b}"))], "success"), "znode=/ü??\tresult=success");
    }

    #[test]
    fn text_from_clients_is_short_and_on_one_line() {
        assert_eq!(sanitize("ann\n\u{1b}[2J\u{9b}"), "ann??[2J?");
        assert_eq!(sanitize(&"ä".repeat(1000)), "ä".repeat(200) + "…");
    }

    #[test]
    fn acls_are_formatted_as_in_apache_and_without_passwords() {
        let entry = |perms, scheme: &'static str, id: &'static str| crate::wire::proto::Acl {
            perms: Perms(perms),
            scheme: Some(scheme.into()),
            id: Some(id.into()),
        };
        let list = AclBytes::encode_list(&[entry(31, "world", "anyone"), entry(3, "ip", "10.0.0.0/8")]);
        let acl = AclBytes::decode(&list).expect("a list").1;
        assert_eq!(acl_text(acl), "world:anyone:cdrwaip:10.0.0.0/8:rw");
        let list = AclBytes::encode_list(&[
            entry(1, "digest", "ann:oesAybBun9icKJjQSTRN8OBueSc="),
            entry(1, "auth", "ann:secret"),
            entry(1, "ip", "fe80::1"),
        ]);
        let acl = AclBytes::decode(&list).expect("a list").1;
        assert_eq!(acl_text(acl), "digest:ann:x:rauth:ann:x:rip:fe80::1:r", "no password, and no hash of one");
    }
}
