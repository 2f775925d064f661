//! Checks every route against every kind of caller.

use zkd_core::config::{AdminConfig, Config};
use zkd_core::database::auth::{Confinement, digest_id};
use zkd_core::database::pipeline::Database;
use zkd_core::database::tree::{Tree, TreeOptions};
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{AclBytes, OpCode};
use zkd_core::wire::txn::{SetAclTxn, Txn, TxnHeader};

use super::super::routes::ROUTES;
use super::*;
use crate::admin::tests::member_view;

/// The routes by what they do. A new one has to be added here. Those of the console begin with a slash.
const KINDS: [(char, &str); 6] = [
    (
        '-',
        "configuration connection_stat_reset connections dirs dump environment get_trace_mask hash initial_configuration \
         is_read_only last_snapshot leader monitor observer_connection_stat_reset observers ruok server_stats stat_reset stats \
         system_properties voting_view watch_summary watches watches_by_path zabstate set_trace_mask info history top members \
         connected_sessions /session /login /ensemble /history /top",
    ),
    ('d', "snapshot snapshot_file txn_log restore shed_connections backup_completed"),
    (
        'o',
        "sessions session trace session_close leader_move member_add member_remove member_replace drain resume rebalance reload config_list config_get config_set config_unset config_password config_adopt console_link access_list app_list app_add app_remove",
    ),
    ('u', "/logout /act"),
    ('r', "/children /znode /search /subtree"),
    ('w', "/create /set /delete /delete_subtree /set_acl"),
];

/// The application `app` has added itself to the ACL of `/`.
async fn visitor(facts: &str, header: &str) -> Visitor {
    let has = |fact| facts.split(' ').any(|one| one == fact);
    let entry = |perms, scheme: &'static str, id: String| Acl {
        perms: Perms(perms),
        scheme: Some(scheme.into()),
        id: Some(id.into()),
    };
    let world = entry(if has("restricted") { 15 } else { 31 }, "world", "anyone".into());
    let acl = AclBytes::encode_list(&[world, entry(31, "digest", digest_id(b"app:pw"))]);
    let txn = Txn::SetAcl(SetAclTxn { path: "/".into(), acl: AclBytes::from_valid_bytes(&acl), version: 1 });
    let mut tree = Tree::new(TreeOptions::default());
    tree.apply(
        &TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(1), time_ms: 1, op: OpCode::SET_ACL },
        &txn,
        &mut (),
        &mut Vec::new(),
    );
    let mut auth = AuthConfig { x509_enabled: true, ..AuthConfig::default() };
    auth.super_digest = has("superuser").then(|| digest_id(b"super:pw").into());
    auth.operators.extend(has("ann").then(|| Identity::new("digest", &digest_id(b"ann:pw"))));
    auth.operators.extend(has("network").then(|| Identity::new("ip", "192.0.2.0/24")));
    if has("confined") {
        let rule = [("appRule.a".to_owned(), format!("path=/a for digest:{}", digest_id(b"app:pw")))];
        auth.confinement = Confinement::new(Config::parse_embedded(&rule).expect("a rule").applications);
    }
    let mut view = member_view(Mode::Leader, None);
    *view.database.write() = Database::new(tree, [].into(), Zxid(1), Arc::new(auth));
    view.info.client_address = facts.split(' ').find_map(|fact| HostPort::parse(fact.strip_prefix("bound=")?, 2181));
    if has("tls") {
        view.client_port = Arc::default();
        view.secure_address.set(Some(HostPort::new(None, 2281)));
    }
    let console = if has("read-only") { ConsoleAccess::Read } else { ConsoleAccess::Write };
    let admin = AdminConfig {
        console,
        operators_by_root_acl: has("old-rule"),
        allow_anonymous: has("anonymous"),
        ..AdminConfig::default()
    };
    view.settings.set(Arc::new(Config { admin, ..Config::clone(&view.settings.get()) }));
    let [ip, to] = if has("local") { [[127, 0, 0, 1]; 2] } else { [[192, 0, 2, 7], [192, 0, 2, 1]] }.map(IpAddr::from);
    let certificate_id = (has("certificate") || has("member")).then(|| "CN=host".to_owned());
    let caller = Caller {
        as_member: has("member").then(Default::default),
        certificate_id,
        host_user: has("root").then_some(0),
        ..Caller::new((ip, 1).into(), to)
    };
    let forwarded = facts.split(' ').filter_map(|fact| fact.strip_prefix("for=")?.parse().ok());
    let caller = caller.behind_proxy(&forwarded.map(|value| ("x-forwarded-for".parse().unwrap(), value)).collect());
    let header = (!header.is_empty()).then(|| header.to_owned());
    let mut visitor = Visitor::new(&view, Proof { caller, header }).await;
    if has("console") && visitor.is_named {
        visitor.login = Some((Arc::new(ConsoleLogin::example()), !has("other-site")));
    }
    visitor
}

#[tokio::test]
async fn every_route_admits_only_the_callers_that_it_is_for() {
    for (facts, header, admitted) in [
        // The default settings.
        ("local", "", "-"),
        ("local", "ip", "-"),
        ("local", "x509", "-"),
        ("local console", "digest any:body", "-"),
        ("", "ip", "-"),
        ("console", "digest app:pw", "-"),
        ("restricted console", "digest app:pw", "-"),
        ("certificate", "x509", "-"),
        ("certificate console", "digest any:body", "-"),
        ("member", "ip", "-do"),
        ("member console", "digest any:body", "-"),
        ("local root", "ip", "-do"),
        ("local root console", "ip", "-dourw"),
        // Callers whom the configuration names.
        ("local root superuser restricted confined", "ip", "-do"),
        ("local superuser", "ip", "-"),
        ("local superuser console", "digest super:wrong", "-"),
        ("superuser restricted", "digest super:pw", "-do"),
        ("ann restricted", "digest ann:pw", "-do"),
        ("ann network", "digest ann:wrong", "-"),
        ("network restricted", "ip", "-do"),
        ("network", "", "-"),
        ("confined console", "digest app:pw", "-urw"),
        ("confined console", "digest app:wrong", "-"),
        // Settings by which the ACL of the root applies.
        ("anonymous", "ip", "-d"),
        ("anonymous restricted", "ip", "-"),
        ("anonymous restricted", "digest app:pw", "-d"),
        ("anonymous confined", "digest app:pw", "-"),
        ("old-rule local", "ip", "-"),
        ("old-rule anonymous", "ip", "-do"),
        ("old-rule superuser", "digest app:pw", "-do"),
        // Only the last forwarded address is from the proxy.
        ("local for=127.0.0.1", "ip", "-"),
        ("local network for=192.0.2.7 for=198.51.100.1", "ip", "-"),
        ("local network for=198.51.100.1,192.0.2.7", "ip", "-do"),
        ("local network for=unknown", "ip", "-"),
        // The console gives an application no more than the client port would.
        ("confined console other-site", "digest app:pw", "-r"),
        ("confined console read-only", "digest app:pw", "-ur"),
        ("confined console bound=127.0.0.1", "digest app:pw", "-u"),
        ("confined console bound=127.0.0.1 local", "digest app:pw", "-urw"),
        ("confined console bound=127.0.0.1 local for=192.0.2.7", "digest app:pw", "-u"),
        ("confined console bound=192.0.2.1", "digest app:pw", "-urw"),
        ("confined console tls", "digest app:pw", "-u"),
        ("confined console tls certificate", "digest app:pw", "-urw"),
        ("console tls superuser", "digest super:pw", "-dourw"),
    ] {
        let visitor = visitor(facts, header).await;
        for route in ROUTES {
            let name = format!("{}{}", if route.is_console { "/" } else { "" }, route.primary());
            let (kind, _) = KINDS.iter().find(|(_, names)| names.split(' ').any(|one| one == name)).expect(&name);
            assert_eq!(visitor.check(route.rights).is_ok(), admitted.contains(*kind), "{name}: {facts}, {header}");
            assert_eq!(route.audit != super::super::audit::Audit::Never, "do".contains(*kind), "the audit of {name}");
        }
    }
}

#[tokio::test]
async fn logs_name_only_verified_users() {
    for (header, user) in [
        ("digest super:pw", "super"),
        ("digest super:x", "192.0.2.7"),
        ("digest app:pw", "app"),
        ("digest app:x", "192.0.2.7"),
    ] {
        assert_eq!(visitor("superuser", header).await.user, user);
    }
}

#[tokio::test]
async fn a_refusal_names_the_line_to_add_and_no_hash() {
    for (facts, header, line) in [
        ("", "ip", "admin.operators=ip:192.0.2.7 "),
        ("", "digest app:pw", "admin.operators=digest:app:HASH "),
        ("certificate", "x509", "admin.operators=x509:CN=host "),
    ] {
        let refusal = visitor(facts, header).await.check(Rights::Database).unwrap_err().text;
        assert!(refusal.contains(line) && refusal.contains("admin.backup.allowAnonymous=true"), "{refusal}");
    }
}
