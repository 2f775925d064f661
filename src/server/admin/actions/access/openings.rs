//! What this member lets anybody do without a login. It cannot see firewalls, so it goes by its settings and its ACL of `/`.

use zkd_client::admin_api::access::{AccessQuestion, Opening};
use zkd_core::config::{ClientAuth, Config, HostPort, is_loopback};
use zkd_core::database::auth::Identity;
use zkd_core::database::tree::ZnodeRef;
use zkd_core::wire::proto::Perms;

use crate::admin::http::{hears_strangers, lets_strangers_download};
use crate::admin::member_info::{client_ports, non_members};
use crate::admin::view::ServerView;

pub(super) async fn of_member(view: &ServerView) -> Vec<Opening> {
    let config = view.settings.get();
    let mut openings = Vec::new();
    let mut add = |question, reason: String| openings.push(Opening { question, reason });
    let for_clients = why_clients_need_no_login(view, &config);
    if let Some(reason) = for_clients.clone() {
        add(AccessQuestion::Connect, reason);
        add(AccessQuestion::Write, what_strangers_may_write(view).to_owned());
    }
    let whom = if config.admin.host.as_deref().is_some_and(is_loopback) { "anybody on its host" } else { "anybody" };
    if config.admin.allow_anonymous && lets_strangers_download(view, &config.admin).await {
        add(AccessQuestion::Download, format!("sends it to {whom} at the admin port (admin.backup.allowAnonymous)"));
    } else if for_clients.is_some() && hears_strangers(&config.admin) && may_strangers_enter_root_acl(view) {
        add(AccessQuestion::Download, format!("sends it to {whom} who first adds a password to the open ACL of /"));
    }
    if hears_strangers(&config.admin)
        && let Some(network) = operators_by_address(view)
    {
        let reason = format!("treats every caller from {network} as an operator (admin.operators)");
        add(AccessQuestion::Write, reason.clone());
        add(AccessQuestion::Download, reason);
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

/// As in Apache, a login in the ACL of `/` may download the database, unless applications are confined.
fn may_strangers_enter_root_acl(view: &ServerView) -> bool {
    let database = view.database.read();
    let auth = database.auth();
    let may_change = |root: ZnodeRef<'_>| auth.allows_stored(root.stored_acl(), Perms::ADMIN, &[stranger()]);
    auth.digest_enabled && !auth.confinement.is_enforced() && database.tree().find("/").is_some_and(may_change)
}

/// The first address or network that is an operator.
fn operators_by_address(view: &ServerView) -> Option<String> {
    let database = view.database.read();
    let operator = database.auth().operators.iter().find(|operator| &*operator.scheme == "ip")?;
    Some(operator.id.to_string())
}

/// What a client has that has not logged in. The address is reserved for documentation, so only a rule for everybody names it.
fn stranger() -> Identity {
    Identity::ip([192, 0, 2, 1].into())
}

fn accepts_any_server(view: &ServerView, config: &Config) -> bool {
    let demands_login = config.sasl.quorum.enabled && config.sasl.quorum.server_required;
    view.info.my_id.is_some() && !config.tls.demands_certificates_of_servers() && !demands_login
}
