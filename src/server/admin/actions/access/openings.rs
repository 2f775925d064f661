//! What this member lets anybody do without a login. It cannot see firewalls, so it goes by its settings and its ACL of `/`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use zkd_client::admin_api::access::{AccessQuestion, Opening};
use zkd_core::config::{ClientAuth, Config, HostPort, SessionSecret, is_loopback};
use zkd_core::database::auth::Identity;
use zkd_core::database::tree::ZnodeRef;
use zkd_core::wire::proto::Perms;

use crate::admin::http::{hears_strangers, is_open_to_network, rights_of_stranger};
use crate::admin::member_info::{client_ports, non_members};
use crate::admin::view::ServerView;

/// The address of an unknown caller. It is reserved for documentation, so only a rule for everybody names it.
const STRANGER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

pub(super) async fn of_member(view: &ServerView) -> Vec<Opening> {
    let config = view.settings.get();
    let mut openings = Vec::new();
    let mut add = |question, reason: String| openings.push(Opening { question, reason });
    let for_clients = why_clients_need_no_login(view, &config);
    if let Some(reason) = for_clients.clone() {
        add(AccessQuestion::Connect, reason);
        add(AccessQuestion::Write, what_strangers_may_write(view).to_owned());
    }
    if for_clients.is_some() && may_enter_root_acl(view, &config) {
        let whom = if is_open_to_network(&config.admin) { "anybody" } else { "anybody on its host" };
        add(AccessQuestion::Download, format!("sends it to {whom} who first adds a password to the open ACL of /"));
    }
    for Opening { question, reason } in at_admin_port(view, &config).await {
        add(question, reason);
    }
    if accepts_any_server(view, &config) {
        let reason = "accepts any server at the quorum and election ports; only a firewall protects them";
        add(AccessQuestion::Write, reason.to_owned());
        add(AccessQuestion::Download, reason.to_owned());
    }
    if let Some(warning) = non_members(view) {
        add(AccessQuestion::Follow, warning.text(|_| false));
    }
    openings
}

/// For each question, the widest group of callers without credentials that the admin server admits.
async fn at_admin_port(view: &ServerView, config: &Config) -> Vec<Opening> {
    let admin = &config.admin;
    if !hears_strangers(admin) {
        return Vec::new();
    }
    let on_host = "any user on its host, and anybody behind a proxy there";
    let mut groups = Vec::new();
    if is_open_to_network(admin) {
        groups.push((STRANGER, "anybody".to_owned()));
    } else if admin.uses_forwarded_for {
        groups.push((STRANGER, on_host.to_owned()));
    }
    groups.extend(LOOPBACK.map(|address| (address, on_host.to_owned())));
    for (address, network) in named_networks(view) {
        if is_open_to_network(admin) || admin.uses_forwarded_for || address.is_loopback() {
            groups.push((address, format!("every caller from {network}")));
        }
    }
    // A member of an ensemble refuses every restore.
    let can_restore = admin.restore && config.snapshot_last_zxid && view.info.my_id.is_none();
    let mut write = None;
    let mut download = None;
    for (address, whom) in groups {
        let rights = rights_of_stranger(view, address).await;
        if rights.database && can_restore {
            write.get_or_insert_with(|| format!("accepts a restore at the admin port from {whom}"));
        }
        if rights.database && admin.snapshot {
            download.get_or_insert_with(|| format!("sends it at the admin port to {whom}"));
        }
        // An operator can set the superuser's password, and read everything with it.
        if rights.operator {
            for reason in [&mut write, &mut download] {
                reason.get_or_insert_with(|| format!("treats {whom} as an operator"));
            }
        }
    }
    let reasons = [(AccessQuestion::Write, write), (AccessQuestion::Download, download)];
    reasons.into_iter().filter_map(|(question, reason)| Some(Opening { question, reason: reason? })).collect()
}

pub(super) fn of_sessions(view: &ServerView) -> Vec<Opening> {
    let reason = "accepts Apache's session passwords, which anybody can compute from a session's ID; to change that, introduce a \
                  sessionSecret";
    let database = view.database.read();
    // A new database gets its secret before its first session.
    let is_open = if database.is_new() {
        database.auth().confinement.config.session_secrets.contains(&SessionSecret::None)
    } else {
        database.session_passwords().accepts_apaches()
    };
    is_open.then(|| Opening { question: AccessQuestion::Resume, reason: reason.to_owned() }).into_iter().collect()
}

fn why_clients_need_no_login(view: &ServerView, config: &Config) -> Option<String> {
    let [plain, secure] = client_ports(view);
    let secure = secure.filter(|_| config.tls.client.client_auth != ClientAuth::Need);
    let is_local = |port: &HostPort| is_loopback(&port.host);
    let port = [plain, secure].into_iter().flatten().min_by_key(is_local)?;
    let whom = if is_local(&port) { "any client on its host" } else { "any client" };
    let database = view.database.read();
    let auth = database.auth();
    if auth.admits(&[stranger()]) {
        Some(format!("accepts {whom}"))
    } else if auth.digest_enabled && auth.admits(&[Identity::new("digest", "anybody:")]) {
        Some(format!("accepts {whom} that makes up a digest password"))
    } else {
        None
    }
}

fn what_strangers_may_write(view: &ServerView) -> &'static str {
    let database = view.database.read();
    let auth = database.auth();
    let may_create = |root: ZnodeRef<'_>| auth.allows_stored(root.stored_acl(), Perms::CREATE, &[stranger()]);
    if auth.skip_acl {
        "checks no ACLs (skipACL)"
    } else if database.tree().find("/").is_some_and(may_create) {
        "lets such a client create znodes below /, and change those with open ACLs"
    } else {
        "lets such a client change the znodes with open ACLs"
    }
}

/// Whether a setting gives the database to the logins in the ACL of `/`, and any client can add one.
fn may_enter_root_acl(view: &ServerView, config: &Config) -> bool {
    let admin = &config.admin;
    let database = view.database.read();
    let auth = database.auth();
    let acl_applies = admin.allow_anonymous || admin.operators_by_root_acl;
    if !acl_applies || !admin.snapshot || !hears_strangers(admin) {
        return false;
    }
    let may_change = |root: ZnodeRef<'_>| auth.allows_stored(root.stored_acl(), Perms::ADMIN, &[stranger()]);
    auth.digest_enabled && !auth.confinement.is_enforced() && database.tree().find("/").is_some_and(may_change)
}

/// The addresses and networks in `admin.operators` and in the ACL of `/`, each with one of its addresses.
fn named_networks(view: &ServerView) -> Vec<(IpAddr, String)> {
    let database = view.database.read();
    let operators = database.auth().operators.iter().filter(|operator| &*operator.scheme == "ip");
    let mut networks: Vec<_> = operators.map(|operator| operator.id.to_string()).collect();
    if let Some(root) = database.tree().find("/") {
        let entries = root.acl().entries();
        let by_address = entries.iter().filter(|entry| entry.scheme.as_deref() == Some("ip"));
        networks.extend(by_address.filter_map(|entry| Some(entry.id.as_deref()?.to_owned())));
    }
    let with_address = |network: String| Some((network.split('/').next()?.parse().ok()?, network));
    networks.into_iter().filter_map(with_address).collect()
}

/// What a client has that has not logged in.
fn stranger() -> Identity {
    Identity::ip(STRANGER)
}

fn accepts_any_server(view: &ServerView, config: &Config) -> bool {
    let demands_login = config.sasl.quorum.enabled && config.sasl.quorum.server_required;
    view.info.my_id.is_some() && !config.tls.demands_certificates_of_servers() && !demands_login
}
