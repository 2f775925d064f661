//! `app_add` and `app_remove`. An application consists of shared settings, its subtrees, and their quotas. Every step can be repeated.

use std::sync::Arc;

use super::settings::{failed, set, set_checked, unset};
use super::{ActionCall, ApiError, ApiResult};
use crate::client::api::{AddApp, RemoveApp, SetSetting, SettingsChanged, UnsetSetting};
use crate::client::{Client, ClientError, CreateMode, Watch};
use crate::config::{AppMode, AppRule, CheckedValue, SharedSettings, ValueContext};
use crate::database::auth::Identity;
use crate::database::tree::{QUOTA_LIMITS, QUOTA_STATS, QuotaLimits};
use crate::net::OwnRights;
use crate::server::admin::own_client::own_client;
use crate::server::admin::workers::ADMIN_WORK;
use crate::wire::path::{QUOTA_ROOT, covers};
use crate::wire::proto::ErrorCode;

fn rule_key(name: &str) -> String {
    format!("appRule.{name}")
}

pub(super) fn rate_name(name: &str) -> String {
    format!("app.{name}")
}

pub(in super::super) async fn add(call: &ActionCall, request: AddApp) -> ApiResult<SettingsChanged> {
    let AddApp { name, max_znodes, max_bytes, rate, force, dry_run, .. } = request;
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        return Err(ApiError::invalid(
            "the name of an application consists of letters, digits and the characters . _ -",
        ));
    }
    let settings = call.view.settings.get();
    let checked = SharedSettings::check(&rule_key(&name), &request.rule, ValueContext::of(&settings))
        .map_err(ApiError::invalid)?;
    let rule = AppRule::parse(&checked.text).map_err(|form| ApiError::invalid(format!("expected {form}")))?;
    let auth = Arc::clone(call.view.database.read().auth());
    let is_super = match &*rule.scheme {
        "x509" => auth.has_operator(&auth.certificate_identities(&rule.id)),
        "sasl" => auth.sasl.super_users.iter().any(|user| **user == rule.id),
        _ => auth.super_digest.as_deref() == Some(&rule.id),
    };
    if is_super || auth.is_operator(&Identity::new(&rule.scheme, &rule.id)) {
        return Err(ApiError::refused(format!("{} is an operator, whom no rule confines", rule.user())));
    }
    let mut rules = auth.confinement.config.rules.iter();
    let objection =
        rules.find_map(|other| if *other.0 == name { frees(&rule, other.1) } else { conflict(&rule, other) });
    if let Some(conflict) = objection.filter(|_| !force) {
        return Err(ApiError::refused(format!(
            "nothing was changed, because {conflict}. If that is intended, add --force"
        )));
    }
    let mut result = set(call, SetSetting { key: rule_key(&name), value: rule.to_string(), force, dry_run }).await?;
    let key = format!("rateLimit.{}", rate_name(&name));
    // An earlier rate follows a new identity.
    let earlier = || settings.value(&key)?.0.split_once(" for ").map(|(rates, _)| rates.to_owned());
    match rate.map(|rate| format!("requests={rate}")).or_else(earlier) {
        Some(_) if rate == Some(0) => result.changed |= unset(call, UnsetSetting { key, dry_run }).await?.changed,
        Some(rates) => {
            let value = format!("{rates} for {}", rule.user());
            result.changed |= set(call, SetSetting { key, value, force, dry_run }).await?.changed;
        }
        None => {}
    }
    if !dry_run {
        let client = own_client(&call.view, OwnRights::Super { user: call.user.clone() }).map_err(failed)?;
        let paths = rule.paths.clone();
        let created = ADMIN_WORK.run(move || {
            let created = paths.iter().try_for_each(|path| create_subtree(&client, path, [max_znodes, max_bytes]));
            client.close();
            created
        });
        let explain = |error| {
            failed(format!(
                "the rule is in force, but a subtree or its quota is missing ({error}); run the command again"
            ))
        };
        created.await.map_err(failed)?.map_err(explain)?;
    }
    let read_paths = rule.read_paths.iter().map(|path| format!("{path} (read-only)"));
    let paths = rule.paths.iter().cloned().chain(read_paths).collect::<Vec<_>>().join(", ");
    let mut lines = vec![format!(
        "{} the application {name}: {} may use {paths}.",
        if dry_run { "Would set up" } else { "Set up" },
        rule.user()
    )];
    result.warnings = checked.warnings;
    if rule.mode == AppMode::Report {
        lines.push("Nothing is refused yet; `zkd app list` and the servers' logs show what would be.".to_owned());
    }
    if max_znodes.max(max_bytes) > Some(0) && !settings.enforce_quota {
        lines.push("Quotas are not enforced until you run `zkd config set enforceQuota=true`.".to_owned());
    }
    Ok(SettingsChanged { message: [lines, result.exceptions.clone()].concat().join("\n"), ..result })
}

/// What an identity would gain if `rule` replaced `old`.
fn frees(rule: &AppRule, old: &AppRule) -> Option<String> {
    let is_same = (&rule.scheme, &rule.id) == (&old.scheme, &old.id);
    match old.mode {
        AppMode::Removed => {
            Some(format!("{} would no longer be locked out (`zkd cert revoke` bars a leaked key)", old.user()))
        }
        AppMode::Enforce if !is_same => Some(format!("the former identity {} would no longer be confined", old.user())),
        AppMode::Enforce | AppMode::Report => None,
    }
}

fn conflict(rule: &AppRule, (name, other): (&String, &AppRule)) -> Option<String> {
    if (&rule.scheme, &rule.id) == (&other.scheme, &other.id) {
        return Some(format!("the application {name} has the same identity"));
    }
    let overlaps = |path: &&String| rule.paths.iter().any(|own| covers(own, path) || covers(path, own));
    other.paths.iter().find(overlaps).map(|path| format!("the application {name} has {path}"))
}

/// A limit of `None` stays as it is, and 0 removes it.
fn create_subtree(client: &Client, path: &str, [znodes, bytes]: [Option<u64>; 2]) -> Result<(), ClientError> {
    create_with_parents(client, path, "")?;
    if znodes.or(bytes).is_none() {
        return Ok(());
    }
    let [limits, stats] = [QUOTA_LIMITS, QUOTA_STATS].map(|name| format!("{QUOTA_ROOT}{path}/{name}"));
    create_with_parents(client, &limits, &QuotaLimits::NONE.to_text())?;
    create_with_parents(client, &stats, "count=0,bytes=0")?;
    let old = QuotaLimits::parse(client.get_data(&limits, Watch::No).wait()?.0.as_deref());
    let limit = |new: u64| i64::try_from(new).ok().filter(|new| *new > 0).unwrap_or(-1);
    let new = QuotaLimits {
        count_hard: znodes.map_or(old.count_hard, limit),
        bytes_hard: bytes.map_or(old.bytes_hard, limit),
        ..old
    };
    client.set_data(&limits, Some(new.to_text().as_bytes()), -1).wait().map(drop)
}

fn create_with_parents(client: &Client, path: &str, data: &str) -> Result<(), ClientError> {
    let parents = path.match_indices('/').skip(1).map(|(end, _)| (&path[..end], ""));
    parents.chain([(path, data)]).try_for_each(|(path, data)| {
        match client.create(path, Some(data.as_bytes()), CreateMode::Persistent).wait() {
            Err(error) if !error.is(ErrorCode::NODE_EXISTS) => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    })
}

/// The rule stays: without it, the application would be free to go anywhere, and its data open to everybody.
pub(in super::super) async fn remove(
    call: &ActionCall,
    RemoveApp { name, force, dry_run }: RemoveApp,
) -> ApiResult<SettingsChanged> {
    let rule = call.view.database.read().auth().confinement.config.rules.get(&name).cloned();
    let rule =
        rule.ok_or_else(|| ApiError::invalid(format!("there is no application {name:?}; `zkd app list` shows them")))?;
    let (key, user, value) = (rule_key(&name), rule.user(), AppRule { mode: AppMode::Removed, ..rule }.to_string());
    let done = format!(
        "{} {user}. Its znodes stay, and stay reserved; `zkd config unset {key}` ends both the reservation and the lock-out.",
        if dry_run { "Would lock out" } else { "Locked out" }
    );
    // Also a rule that `app add` would refuse today can be locked out.
    let result = set_checked(call, &key, CheckedValue { text: value, warnings: Vec::new() }, force, dry_run).await?;
    Ok(SettingsChanged { message: [vec![done], result.exceptions.clone()].concat().join("\n"), ..result })
}
