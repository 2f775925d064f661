//! `app_add` and `app_remove`. An application consists of shared settings, its subtrees, and their quotas. Every step can be repeated.

use std::sync::Arc;

use zkd_client::admin_api::{AddApp, AppSubtree, ListedApp, RemoveApp, SetSetting, SettingsChanged};
use zkd_client::{Client, ClientError, CreateMode, Watch};
use zkd_core::config::{
    AppMode, AppRule, ApplicationConfig, CheckedValue, SettingOrigin, SharedSettings, ValueContext, exact_size,
};
use zkd_core::database::auth::Identity;
use zkd_core::database::tree::{QUOTA_LIMITS, QUOTA_STATS, QuotaLimits};
use zkd_core::wire::path::{QUOTA_ROOT, covers};
use zkd_core::wire::proto::ErrorCode;
use zkd_io::net::OwnRights;

use super::app_usage::{measure, record};
use super::settings::{change, failed, set, set_checked};
use super::{ActionCall, ApiError, ApiResult};
use crate::admin::own_client::own_client;
use crate::admin::workers::ADMIN_WORK;

fn rule_key(name: &str) -> String {
    format!("appRule.{name}")
}

fn rate_key(name: &str) -> String {
    format!("rateLimit.{}", ApplicationConfig::rate_name(name))
}

pub(in super::super) async fn add(call: &ActionCall, request: AddApp) -> ApiResult<SettingsChanged> {
    let AddApp { name, max_znodes, max_bytes, rate, force, dry_run, .. } = request;
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        return Err(ApiError::invalid(
            "the name of an application consists of letters, digits and the characters . _ -",
        ));
    }
    let settings = call.view.settings.get();
    let old = settings.applications.rules.get(&name);
    // `app_list` does not tell the hash of a password, so its identity stands for the present one.
    let with_hash =
        old.and_then(|old| Some(format!("{}{}:{}", request.rule.strip_suffix(&old.user())?, old.scheme, old.id)));
    let checked =
        SharedSettings::check(&rule_key(&name), &with_hash.unwrap_or(request.rule), ValueContext::of(&settings))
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
    let before = old.map(|old| record(&call.view, &name, old, 0));
    let after = planned(call, &name, &rule, before.as_ref(), [max_znodes, max_bytes, rate]);
    let quota_faults = || after.subtrees.iter().find_map(|subtree| quota_fault(call, subtree, before.as_ref(), &rule));
    let has_limits = after.max_rate.is_some() || after.subtrees.iter().any(has_quota);
    let objection = match objection {
        None if rule.mode == AppMode::Report && has_limits => enforcer_of_reported_limits(call).await,
        objection => objection,
    };
    if let Some(conflict) = objection.or_else(quota_faults).filter(|_| !force) {
        return Err(ApiError::refused(format!(
            "nothing was changed, because {conflict}. If that is intended, add --force"
        )));
    }
    let mut result = set(call, SetSetting { key: rule_key(&name), value: rule.to_string(), force, dry_run }).await?;
    let key = rate_key(&name);
    // An earlier rate follows a new identity.
    let earlier = || settings.value(&key)?.0.split_once(" for ").map(|(rates, _)| rates.to_owned());
    match rate.map(|rate| format!("requests={rate}")).or_else(earlier) {
        Some(_) if rate == Some(0) => result.changed |= change(call, &key, None, dry_run).await?.changed,
        Some(rates) => {
            let value = format!("{rates} for {}", rule.user());
            result.changed |= set(call, SetSetting { key, value, force, dry_run }).await?.changed;
        }
        None => {}
    }
    if !dry_run {
        let explain = |error: ApiError| {
            failed(format!(
                "the rule is in force, but a subtree or its quota is missing ({}); run the command again",
                error.text
            ))
        };
        write_subtrees(call, after.subtrees.clone(), true).await.map_err(explain)?;
        let dropped = old.iter().flat_map(|old| &old.paths).filter(|path| !rule.paths.contains(path));
        write_subtrees(call, dropped.map(|path| unlimited(path)).collect(), false).await?;
    }
    let read_paths = rule.read_paths.iter().map(|path| format!("{path} (read-only)"));
    let paths = rule.paths.iter().cloned().chain(read_paths).collect::<Vec<_>>().join(", ");
    let mut lines = vec![format!(
        "{} the application {name}: {} may use {paths}.",
        if dry_run { "Would set up" } else { "Set up" },
        rule.user()
    )];
    let (before, now) = (before.as_ref().map(ListedApp::record), after.record());
    result.changed |= before.as_ref() != Some(&now);
    lines.extend([format!("Before: {}", before.as_deref().unwrap_or("(none)")), format!("After:  {now}")]);
    result.warnings = checked.warnings;
    if rule.mode == AppMode::Report {
        lines.push(format!(
            "Its rule, quota and rate limit are not enforced yet; `zkd app list` and the servers' logs show what \
             they would refuse or delay. To enforce them, run `zkd app add {name} --enforce`."
        ));
    }
    if after.subtrees.iter().any(has_quota) && !settings.enforce_quota {
        lines.push("Quotas are not enforced until you run `zkd config set enforceQuota=true`.".to_owned());
    }
    Ok(SettingsChanged { message: [lines, result.exceptions.clone()].concat().join("\n"), ..result })
}

async fn enforcer_of_reported_limits(call: &ActionCall) -> Option<String> {
    let overview = call.overview().await;
    let older =
        overview.members.iter().find(|member| member.info.as_ref().is_some_and(|info| info.protections.is_none()))?;
    Some(format!("{} runs an older release, which would enforce the quota and the rate despite --report", older.name()))
}

const fn has_quota(subtree: &AppSubtree) -> bool {
    subtree.max_znodes.is_some() || subtree.max_bytes.is_some()
}

fn unlimited(path: &str) -> AppSubtree {
    AppSubtree { path: path.to_owned(), ..AppSubtree::default() }
}

/// The application after the change. A limit of `None` stays as it is, and 0 removes it. A new path gets the quota of the others.
fn planned(
    call: &ActionCall,
    name: &str,
    rule: &AppRule,
    before: Option<&ListedApp>,
    limits: [Option<u64>; 3],
) -> ListedApp {
    let (mut after, [znodes, bytes, rate]) = (record(&call.view, name, rule, 0), limits);
    let limit = |named: Option<u64>, old| named.map_or(old, |named| Some(named).filter(|named| *named > 0));
    let old_subtrees = before.map_or(&[][..], |before| &before.subtrees);
    for subtree in &mut after.subtrees {
        let is_new = !has_quota(subtree) && old_subtrees.iter().all(|old| old.path != subtree.path);
        let model = old_subtrees.iter().find(|old| is_new && has_quota(old)).unwrap_or(subtree);
        (subtree.max_znodes, subtree.max_bytes) = (limit(znodes, model.max_znodes), limit(bytes, model.max_bytes));
    }
    ListedApp { max_rate: limit(rate, after.max_rate), ..after }
}

/// Why a quota that is new, or newly enforced, would not do what the operator expects.
fn quota_fault(call: &ActionCall, new: &AppSubtree, before: Option<&ListedApp>, rule: &AppRule) -> Option<String> {
    let AppSubtree { path, max_znodes, max_bytes, .. } = new;
    let mut enforced =
        before.iter().filter(|before| before.mode == rule.mode.name()).flat_map(|before| &before.subtrees);
    let old = enforced.find(|old| old.path == *path).map_or((None, None), |old| (old.max_znodes, old.max_bytes));
    // A higher limit is always welcome.
    let [max_znodes, max_bytes] =
        [(max_znodes, old.0), (max_bytes, old.1)].map(|(new, old)| new.filter(|new| old.is_none_or(|old| *new < old)));
    max_znodes.or(max_bytes).filter(|_| rule.mode == AppMode::Enforce)?;
    let AppSubtree { znodes, bytes, .. } = measure(&call.view, path, u64::MAX);
    let database = call.view.database.read();
    let is_dropped = |other: &str| {
        !rule.paths.iter().any(|own| own == other)
            && before.iter().flat_map(|before| &before.subtrees).any(|old| old.path == other)
    };
    let is_nested = |other: &str| other != path && !is_dropped(other) && (covers(other, path) || covers(path, other));
    if let Some((other, ..)) =
        database.tree().quotas().find(|(other, limits, _)| is_nested(other) && *limits != QuotaLimits::NONE)
    {
        return Some(format!("{other} has a quota too, and only the innermost of nested quotas applies"));
    }
    let too_many =
        max_znodes.filter(|max| znodes > *max).map(|max| format!("{znodes} znodes, more than the quota of {max}"));
    let too_large = max_bytes
        .filter(|max| bytes > *max)
        .map(|max| format!("{bytes} bytes, more than the quota of {}", exact_size(max)));
    too_many.or(too_large).map(|excess| format!("{path} already has {excess}, so the application could not write"))
}

/// What an identity would gain if `rule` replaced `old`.
fn frees(rule: &AppRule, old: &AppRule) -> Option<String> {
    let is_same = (&rule.scheme, &rule.id) == (&old.scheme, &old.id);
    match old.mode {
        AppMode::Removed if rule.mode != AppMode::Removed || !is_same => {
            Some(format!("{} would no longer be locked out (`zkd cert revoke` bars a leaked key)", old.user()))
        }
        AppMode::Enforce if !is_same => Some(format!("the former identity {} would no longer be confined", old.user())),
        AppMode::Enforce | AppMode::Report | AppMode::Removed => None,
    }
}

fn conflict(rule: &AppRule, (name, other): (&String, &AppRule)) -> Option<String> {
    if (&rule.scheme, &rule.id) == (&other.scheme, &other.id) {
        return Some(format!("the application {name} has the same identity"));
    }
    let overlaps = |path: &&String| rule.paths.iter().any(|own| covers(own, path) || covers(path, own));
    other.paths.iter().find(overlaps).map(|path| format!("the application {name} has {path}"))
}

/// Sets the quotas of these subtrees, and creates them if `creates`.
async fn write_subtrees(call: &ActionCall, subtrees: Vec<AppSubtree>, creates: bool) -> ApiResult<()> {
    if subtrees.is_empty() {
        return Ok(());
    }
    let client = own_client(&call.view, OwnRights::Super { user: call.user.clone() }).map_err(failed)?;
    let written = ADMIN_WORK.run(move || {
        let written = subtrees.iter().try_for_each(|subtree| {
            creates.then(|| create_with_parents(&client, &subtree.path, "")).transpose()?;
            write_quota(&client, subtree)
        });
        client.close();
        written
    });
    written.await.map_err(failed)?.map_err(failed)
}

fn write_quota(client: &Client, subtree: &AppSubtree) -> Result<(), ClientError> {
    let path = &subtree.path;
    let [limits, stats] = [QUOTA_LIMITS, QUOTA_STATS].map(|name| format!("{QUOTA_ROOT}{path}/{name}"));
    if !has_quota(subtree) && client.exists(&limits, Watch::No).wait()?.is_none() {
        return Ok(());
    }
    create_with_parents(client, &limits, &QuotaLimits::NONE.to_text())?;
    create_with_parents(client, &stats, "count=0,bytes=0")?;
    let old = QuotaLimits::parse(client.get_data(&limits, Watch::No).wait()?.0.as_deref());
    let limit = |new: Option<u64>| new.and_then(|new| i64::try_from(new).ok()).unwrap_or(-1);
    let new = QuotaLimits { count_hard: limit(subtree.max_znodes), bytes_hard: limit(subtree.max_bytes), ..old };
    if new == old {
        return Ok(());
    }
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

/// `config_unset` of a rule. Its quotas and its rate go first: without the rule, nothing would show them, or make them only report.
pub(super) async fn forget(call: &ActionCall, name: &str, dry_run: bool) -> ApiResult<SettingsChanged> {
    let (settings, key) = (call.view.settings.get(), rule_key(name));
    let is_shared = settings.value(&key).is_some_and(|(_, origin)| origin == SettingOrigin::Shared);
    let Some(rule) = settings.applications.rules.get(name).filter(|_| is_shared) else {
        return change(call, &key, None, dry_run).await;
    };
    let before = record(&call.view, name, rule, 0);
    change(call, &rate_key(name), None, dry_run).await?;
    if !dry_run {
        write_subtrees(call, rule.paths.iter().map(|path| unlimited(path)).collect(), false).await?;
    }
    let result = change(call, &key, None, dry_run).await?;
    let message = format!(
        "{}\nBefore: {}\nAfter:  no rule, quota or rate limit; the znodes stay",
        result.message,
        before.record()
    );
    Ok(SettingsChanged { message, ..result })
}

/// The rule stays: without it, the application would be free to go anywhere, and its data open to everybody.
pub(in super::super) async fn remove(
    call: &ActionCall,
    RemoveApp { name, force, dry_run }: RemoveApp,
) -> ApiResult<SettingsChanged> {
    let rule = call.view.database.read().auth().confinement.config.rules.get(&name).cloned();
    let rule =
        rule.ok_or_else(|| ApiError::invalid(format!("there is no application {name:?}; `zkd app list` shows them")))?;
    let before = record(&call.view, &name, &rule, 0);
    let after = ListedApp { mode: AppMode::Removed.name().to_owned(), ..before.clone() };
    let (key, user, value) = (rule_key(&name), rule.user(), AppRule { mode: AppMode::Removed, ..rule }.to_string());
    let done = format!(
        "{} {user}, which closes its sessions. Its znodes stay, and stay reserved; `zkd config unset {key}` ends both the reservation and the lock-out.",
        if dry_run { "Would lock out" } else { "Locked out" }
    );
    // Also a rule that `app add` would refuse today can be locked out.
    let result = set_checked(call, &key, CheckedValue { text: value, warnings: Vec::new() }, force, dry_run).await?;
    Ok(SettingsChanged {
        message: [
            vec![done, format!("Before: {}", before.record()), format!("After:  {}", after.record())],
            result.exceptions.clone(),
        ]
        .concat()
        .join("\n"),
        ..result
    })
}
