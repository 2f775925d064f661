//! `access_list`: who can get in at this member, and the certificates of the clients that are connected to it.

mod openings;

use std::collections::BTreeMap;

use jiff::Timestamp;
use zkd_client::admin_api::ListAccess;
use zkd_client::admin_api::access::{AccessEntry, AccessKind, AccessList};
use zkd_core::config::{Config, SettingsTrust, SharedSettings, identity_name};

use super::sessions::connected_here;
use super::{ActionCall, ApiResult};
use crate::admin::view::ServerView;

pub(in super::super) async fn list(call: &ActionCall, _: ListAccess) -> ApiResult<AccessList> {
    let view = &call.view;
    let config = view.settings.get();
    let mut entries = vec![operator("root and the server's user", "on the member's host")];
    // With damaged settings, the configured operators may have been replaced long ago, and are refused.
    if view.settings_health.lock().trust < SettingsTrust::Salvaged {
        entries.extend(operators(&config));
    }
    for (name, rule) in &config.applications.rules {
        let read_only = rule.read_paths.iter().map(|path| format!("{path} (read-only)"));
        let paths: Vec<_> = rule.paths.iter().cloned().chain(read_only).collect();
        let details = format!("appRule.{name}: {} {}", rule.mode.name(), paths.join(", "));
        entries.push(AccessEntry::new(AccessKind::Application, rule.user(), details));
    }
    for (name, revoked) in &config.applications.revoked {
        let details = format!("revokedClient.{name}: certificates valid from {} or earlier", time(revoked.until));
        entries.push(AccessEntry::new(AccessKind::Revocation, format!("x509:{}", revoked.id), details));
    }
    entries.extend(certificates(view));
    for entry in &mut entries {
        entry.servers.extend(view.info.my_id.map(|me| me.0));
    }
    let (openings, session_openings) = (Some(openings::of_member(view).await), Some(openings::of_sessions(view)));
    Ok(AccessList { answers: Vec::new(), openings, session_openings, entries })
}

fn time(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| "an invalid time".to_owned(), |time| time.to_string())
}

fn operator(identity: &str, source: &str) -> AccessEntry {
    AccessEntry::new(AccessKind::Operator, identity.to_owned(), source.to_owned())
}

fn operators(config: &Config) -> Vec<AccessEntry> {
    let mut all = Vec::new();
    if let Some(digest) = &config.super_digest {
        all.push(operator(&identity_name("digest", digest), SharedSettings::SUPER_DIGEST));
    }
    if let Some(id) = &config.x509_super
        && !id.is_empty()
    {
        all.push(operator(&format!("x509:{id}"), "X509AuthenticationProvider.superUser"));
    }
    if let Some((before, after)) = &config.applications.super_pattern {
        all.push(operator(&format!("x509:{before}*{after}"), "X509AuthenticationProvider.superUserPattern"));
    }
    for user in config.sasl.super_users.values() {
        all.push(operator(&format!("sasl:{user}"), "superUser"));
    }
    if config.sasl.super_password.is_some() {
        all.push(operator("sasl:super", "SASLAuthenticationProvider.superPassword"));
    }
    for (scheme, id) in &config.admin.operators {
        all.push(operator(&identity_name(scheme, id), "admin.operators"));
    }
    if config.admin.operators_by_root_acl {
        all.push(operator("everyone with all permissions on /", "admin.operatorsByRootAcl"));
    }
    if config.tls.quorum {
        all.push(operator("the members' certificates", "sslQuorum"));
    }
    all
}

/// One entry for each identity and period of validity.
fn certificates(view: &ServerView) -> Vec<AccessEntry> {
    let mut counts = BTreeMap::<_, u64>::new();
    for (_, connection) in connected_here(view) {
        let Some(validity) = view.connections.certificate_validity(connection.id) else { continue };
        let state = connection.lock();
        if let Some(identity) = state.identities().iter().find(|identity| &*identity.scheme == "x509") {
            *counts.entry((identity.id.clone(), validity)).or_default() += 1;
        }
    }
    let mut entries = Vec::new();
    for ((id, validity), connections) in counts {
        let details = format!("valid from {}", time(validity.not_before));
        let entry = AccessEntry::new(AccessKind::Certificate, format!("x509:{id}"), details);
        entries.push(AccessEntry { expires: Some(time(validity.not_after)), connections, ..entry });
    }
    entries
}
