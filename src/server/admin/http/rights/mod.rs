//! Who a caller is, and what it may do. Every route of the admin server and of the console is checked here.
//!
//! A caller has rights only if the server's owner has named it. Where it calls from proves nothing: a local caller may be a
//! proxy or a web page. The ACL of `/` applies only if a setting says so, because any client can change an open one.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use tokio::time::sleep;
use zkd_client::admin_api::http_client::DIGEST_IN_BASE64;
use zkd_core::config::{ConsoleAccess, HostPort, is_wildcard};
use zkd_core::database::auth::{AuthConfig, Identity};
use zkd_core::database::pipeline::Database;
use zkd_core::database::tree::SettingsZnode;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{Acl, Auth, Perms};
use zkd_io::sockets::resolve::resolve;

use super::super::api_error::{ApiError, ApiResult};
use super::super::member_info::client_ports;
use super::super::path_reader::PathReader;
use super::super::view::ServerView;
use super::console::ConsoleLogin;
use super::port::Caller;

/// How often the rights of a caller are checked while it receives a stream.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a route needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rights {
    Anyone,
    /// An operator or, with `admin.backup.allowAnonymous`, whoever Apache admits: a caller with all permissions on `/`.
    Database,
    /// zkd's own actions.
    Operator,
    /// An operator according to the ensemble's latest settings, which a server without a leader may lack.
    CurrentOperator,
    /// A login at the console, with the token of its page.
    ConsoleUser,
    /// A login at the console of an operator, or of an application that could open a session at the client port.
    ReadZnodes,
    /// Both, and `admin.console=write`.
    WriteZnodes,
}

type Refusal = (StatusCode, &'static str);

const NO_LOGIN: Refusal = (StatusCode::UNAUTHORIZED, "Auth info is missing for the command");
const INVALID_LOGIN: Refusal = (StatusCode::UNAUTHORIZED, "Not authenticated");
const NOT_CURRENT: Refusal =
    (StatusCode::CONFLICT, "This server has no leader, or is still applying the shared settings. Try again.");
const NO_CLIENT: Refusal = (
    StatusCode::FORBIDDEN,
    "This server's client port is not open to your address (clientPortAddress), so the console shows you no data.",
);
const NO_CERTIFICATE: Refusal = (
    StatusCode::FORBIDDEN,
    "This server accepts clients only over TLS. To see its data, log in as an operator, or give your browser a client certificate.",
);

/// What a caller has presented. Its rights follow from this and the current settings, so they end with the credential.
#[derive(Clone)]
pub(super) struct Proof {
    pub(super) caller: Caller,
    /// The login, in the syntax of `Authorization`.
    pub(super) header: Option<String>,
}

/// The sender of a request, with its rights.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) proof: Proof,
    pub(super) from: SocketAddr,
    pub(super) ip: IpAddr,
    pub(super) certificate_id: Option<String>,
    /// For logs: the names that the server has verified, or else the address.
    pub(super) user: String,
    /// What it would have at the client port.
    pub(super) identities: Vec<Identity>,
    /// Its login at the console, and whether the request has the token for it.
    pub(super) login: Option<(Arc<ConsoleLogin>, bool)>,
    /// Whether the configuration names it, as an operator or as an application.
    pub(super) is_named: bool,
    not_for_database: Option<ApiError>,
    not_operator: Option<ApiError>,
    not_client: Option<Refusal>,
    not_current: Option<Refusal>,
    console: ConsoleAccess,
}

impl From<Refusal> for ApiError {
    fn from((status, text): Refusal) -> Self {
        Self::new(status, text)
    }
}

impl Visitor {
    pub(super) async fn new(view: &ServerView, proof: Proof) -> Self {
        let caller = &proof.caller;
        let [plain, secure] = client_ports(view);
        let (reaches_plain, reaches_secure) = (reaches(caller, plain).await, reaches(caller, secure).await);
        let settings = view.settings.get();
        let config = &settings.admin;
        let has_quorum = view.mode().has_quorum();
        let database = view.database.read();
        let auth = database.auth();
        let ip = caller.ip.unwrap_or_else(|| caller.from.ip());

        let login = match &proof.header {
            None => Err(NO_LOGIN),
            Some(_) if caller.is_revoked(auth) => Err(INVALID_LOGIN),
            Some(header) => identities(auth, header, caller).ok_or(INVALID_LOGIN),
        };
        let proven = login.as_deref().unwrap_or_default();
        let has_certificate = proven.iter().any(|one| &*one.scheme == "x509");
        let is_member = caller.as_member.is_some() && has_certificate;
        // Anybody can invent a digest login, so it proves something only if the server has its hash.
        let is_verified = has_certificate
            || auth.has_operator(proven)
            || auth.is_application(proven)
            || has_digest_in_root_acl(&database, proven);
        let owns_root = owns_root(&database, proven);
        let is_operator = is_member
            || caller.host_user.is_some()
            || auth.has_operator(proven)
            || caller.ip.is_some_and(|ip| auth.is_operator(&Identity::ip(ip)))
            || config.operators_by_root_acl && owns_root && (is_verified || config.allow_anonymous);
        // The database has the znodes of all applications.
        let may_download = is_operator || config.allow_anonymous && owns_root && !auth.confinement.is_enforced();

        let stored = SettingsZnode::zxid_in(database.tree());
        let sharing = view.settings_health.lock().clone();
        // A new server does not know yet which certificates are revoked.
        let is_new = sharing.applied == Some(Zxid::ZERO)
            && (sharing.awaits(stored) || !has_quorum && database.last_zxid() == Zxid::ZERO);
        let status = if owns_root && !is_verified { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
        let refusal_unless = |is_allowed: bool, alternative: &str| match &login {
            Err(refusal) => Some(ApiError::from(*refusal)),
            Ok(_) if is_new && has_certificate && !is_member => Some(NOT_CURRENT.into()),
            Ok(_) if is_allowed => None,
            Ok(_) => Some(ApiError::new(status, how_to_admit(auth, proven, ip) + alternative)),
        };
        let not_operator = refusal_unless(is_operator, "");
        let as_in_apache =
            ". Or, as in Apache, give it all permissions on a restricted / and add admin.backup.allowAnonymous=true";
        let not_for_database =
            refusal_unless(may_download, if auth.confinement.is_enforced() { "" } else { as_in_apache });

        let not_client = if not_operator.is_none() || reaches_plain {
            None
        } else if reaches_secure {
            caller.certificate_id.is_none().then_some(NO_CERTIFICATE)
        } else {
            Some(NO_CLIENT)
        };
        let certificate_id = caller.certificate_id.clone().filter(|_| reaches_secure);
        let certified = certificate_id.iter().flat_map(|id| auth.certificate_identities(id));
        let mut identities: Vec<_> = proven.iter().cloned().chain([Identity::ip(ip)]).chain(certified).collect();
        if caller.host_user.is_some() {
            identities.extend(auth.owner_identities());
        }
        let is_named_client = auth.is_application(&identities) || auth.has_operator(&identities);
        Self {
            from: caller.from,
            ip,
            user: match caller.host_user {
                Some(uid) => format!("uid:{uid}"),
                None if is_verified => auth.users(proven),
                None => auth.users(&[Identity::ip(ip)]),
            },
            is_named: not_operator.is_none() || login.is_ok() && is_named_client,
            identities,
            certificate_id,
            login: None,
            not_for_database,
            not_operator,
            not_client,
            not_current: (!has_quorum || sharing.awaits(stored)).then_some(NOT_CURRENT),
            console: config.console,
            proof,
        }
    }

    pub(super) fn check(&self, rights: Rights) -> ApiResult<()> {
        let refusal = match (rights, &self.login) {
            (Rights::Anyone, _) | (Rights::ConsoleUser, Some((_, true))) => None,
            (Rights::Database, _) => self.not_for_database.clone(),
            (Rights::Operator, _) => self.not_operator.clone(),
            (Rights::CurrentOperator, _) => self.not_operator.clone().or_else(|| self.not_current.map(ApiError::from)),
            (_, None) => Some(ApiError::new(StatusCode::UNAUTHORIZED, "Log in first.")),
            (Rights::ReadZnodes, _) => self.not_client.map(ApiError::from),
            (_, Some((_, false))) => Some(ApiError::forbidden("This page has expired. Reload it.")),
            (Rights::WriteZnodes, _) => self.check_writable().err().or_else(|| self.not_client.map(ApiError::from)),
        };
        refusal.map_or(Ok(()), Err)
    }

    /// Checks that the console may change something.
    pub(super) fn check_writable(&self) -> ApiResult<()> {
        let refusal = "Changes require admin.console=write in the server's configuration.";
        if self.console == ConsoleAccess::Write { Ok(()) } else { Err(ApiError::forbidden(refusal)) }
    }

    /// Waits until the caller's credential no longer gives it these rights.
    pub(super) async fn loses(&self, view: &ServerView, rights: Rights) -> ApiError {
        loop {
            sleep(RECHECK_INTERVAL).await;
            if let Err(refusal) = Self::new(view, self.proof.clone()).await.check(rights) {
                return refusal;
            }
        }
    }

    pub(super) fn path_reader(&self) -> PathReader {
        match (&self.not_operator, self.not_client) {
            (None, _) => PathReader::Operator,
            (_, None) => self.client_reader(),
            _ => PathReader::Outsider,
        }
    }

    /// What it could list at the client port, where ACLs apply to operators too.
    pub(super) fn client_reader(&self) -> PathReader {
        PathReader::Client(self.identities.as_slice().into())
    }
}

/// Whether the ACL of `/` gives these identities all permissions.
fn owns_root(database: &Database, proven: &[Identity]) -> bool {
    let Some(root) = database.tree().find("/") else { return false };
    Perms::LETTERS.into_iter().all(|(perms, _)| database.auth().allows_stored(root.stored_acl(), perms, proven))
}

fn has_digest_in_root_acl(database: &Database, proven: &[Identity]) -> bool {
    let Some(root) = database.tree().find("/") else { return false };
    let is_proven = |entry: &Acl<'_>| proven.iter().any(|one| entry.id.as_deref() == Some(&*one.id));
    root.acl().entries().iter().any(|entry| entry.scheme.as_deref() == Some("digest") && is_proven(entry))
}

/// The refusal of a caller that is not an operator. It is logged, so it has no hash of a password.
fn how_to_admit(auth: &AuthConfig, proven: &[Identity], ip: IpAddr) -> String {
    let (entry, caveat) = match proven.iter().find(|one| ["digest", "x509"].contains(&&*one.scheme)) {
        Some(one) if &*one.scheme == "digest" => (format!("digest:{:.200}:HASH", auth.user(one)), ""),
        Some(one) => (format!("x509:{}", one.id), ""),
        None => (format!("ip:{ip}"), ". That admits everybody at that address, and all clients of a proxy there"),
    };
    // A second line would replace the first.
    let how = if auth.operators.is_empty() {
        format!("add admin.operators={entry} to the configuration")
    } else {
        format!("extend the list that is in force: admin.operators={entry},OTHERS")
    };
    format!(
        "Not authorized: this needs an operator, such as the superuser, or a zkd command that root or the server's user runs on \
         its host. To make this caller one, {how}{caveat}"
    )
}

/// Whether a client port listens on an address that the caller is known to reach.
async fn reaches(caller: &Caller, port: Option<HostPort>) -> bool {
    let (Some(port), Some(ip)) = (port, caller.ip) else { return false };
    let is_same = |all: Vec<SocketAddr>| all.iter().any(|at| at.ip() == caller.to);
    ip.is_loopback()
        || ip == caller.to
        || is_wildcard(&port.host)
        || !caller.to.is_loopback() && resolve(port.to_string()).await.is_ok_and(is_same)
}

/// What a login proves; `None` if it is invalid.
fn identities(auth_config: &AuthConfig, header: &str, caller: &Caller) -> Option<Vec<Identity>> {
    // Java's split() drops empty parts at the end.
    let parts: Vec<_> = header.trim_end_matches(' ').split(' ').collect();
    let decoded;
    let (scheme, data) = match parts.as_slice() {
        [DIGEST_IN_BASE64, data] => {
            decoded = BASE64_STANDARD.decode(data).ok()?;
            ("digest", Some(&*decoded))
        }
        [scheme] => (*scheme, None),
        [scheme, data] => (*scheme, Some(data.as_bytes())),
        _ => return None,
    };
    let auth = Auth { scheme: Some(scheme.into()), auth: data };
    let known = caller.certificate_id.as_deref().map(|id| auth_config.certificate_identities(id)).unwrap_or_default();
    let ip = match caller.ip {
        None if scheme == "ip" => return None,
        ip => ip.unwrap_or_else(|| caller.from.ip()),
    };
    let mut proven = auth_config.authenticate(&auth, ip, &known)?;
    // A password stands alone: a member that forwards a user's request presents its own certificate.
    if scheme == "ip" {
        proven.extend(known);
    }
    (!proven.iter().any(|one| auth_config.is_wrong_password(one))).then_some(proven)
}

#[cfg(test)]
mod tests;
