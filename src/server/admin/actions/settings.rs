//! `config_list`, `config_get`, `config_set`, `config_unset` and `config_password`: the settings that the ensemble shares.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use zkd_client::admin_api::overview::{Member, MemberInfo};
use zkd_client::admin_api::{
    GetSetting, ListSettings, ListedSetting, SetPassword, SetSetting, SettingList, SettingsChanged, ShownSetting,
    UnsetSetting,
};
use zkd_core::config::{
    AppMode, AppRule, CheckedValue, Config, Key, ProtectionKind, RevokedIdentity, SessionSecret, SettingOrigin,
    SettingsTrust, SharedSettings, ValueContext, has_secret, without_secrets,
};
use zkd_core::database::auth::{SessionPasswords, SettingsInForce};
use zkd_core::database::pipeline::audit_action;
use zkd_core::database::tree::SettingsZnode;
use zkd_core::events::Event;
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_io::security::tls::OwnCertificate;

use super::survey::{committed, liveness};
use super::{ActionCall, ApiError, ApiResult, applications};
use crate::admin::settings_store::{EditedSettings, SettingsEdit};
use crate::admin::workers::ADMIN_WORK;

/// How long the members may take to apply a change.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The limit on the text of all settings, bytes. A revocation, a password, and a new value for a key may take three times as much.
const TEXT_BYTES_MAX: usize = 256 << 10;

/// The server's own configuration, and the shared settings that it applies.
pub(super) async fn layers(call: &ActionCall) -> ApiResult<(Config, SettingsInForce)> {
    let reloader = Arc::clone(&call.view.reloader);
    ADMIN_WORK.run(move || (reloader.wait().own(), reloader.wait().shared())).await.map_err(failed)
}

fn shown(config: &Config, key: &str) -> ShownSetting {
    let (value, origin) = config.value(key).unzip();
    let hidden = value.as_ref().is_some_and(|value| has_secret(key, value));
    let (value, redacted) = match value {
        Some(value) if hidden => (None, Some(without_secrets(key, &value))),
        value => (value, None),
    };
    let origin = origin.unwrap_or(SettingOrigin::Default);
    ShownSetting { setting: ListedSetting { key: key.to_owned(), value, redacted, origin }, hidden }
}

/// With `own`, it lists the lines for a new member's file: without the shared settings, but with no retired password.
pub(in super::super) async fn list(call: &ActionCall, ListSettings { own }: ListSettings) -> ApiResult<SettingList> {
    let config = if own {
        let (own, shared) = layers(call).await?;
        Arc::new(own.with_shared(&shared.values.password()).0)
    } else {
        Arc::clone(&call.view.settings.get())
    };
    let rows = config.written.effective().filter_map(|(key, text)| {
        let (row, setting) = (Key::find(key).filter(|row| row.is_for_ensemble())?, shown(&config, key).setting);
        // The secrets that can be shared are ones that an operator could replace anyway.
        let value = if own && (row.is_shared || !row.is_secret) { Some(text.to_owned()) } else { setting.value };
        Some(ListedSetting { value, ..setting }).filter(|setting| setting.origin != SettingOrigin::Default)
    });
    let others = config.written.effective().filter_map(|(key, text)| {
        Key::find(key).filter(|row| !row.is_for_ensemble() && !row.is_membership())?;
        let ShownSetting { setting, hidden } = shown(&config, key);
        let value = if hidden { None } else { Some(text.to_owned()) };
        Some(ListedSetting { value, ..setting }).filter(|setting| setting.origin != SettingOrigin::Default)
    });
    Ok(SettingList { settings: rows.collect(), others: own.then(|| others.collect()) })
}

pub(in super::super) async fn get(call: &ActionCall, GetSetting { key }: GetSetting) -> ApiResult<ShownSetting> {
    let key = SharedSettings::key(&key);
    if Key::typed(key).map_err(ApiError::invalid)?.is_membership() {
        return Err(ApiError::invalid("a reconfiguration changes the members; `zkd member list` shows them"));
    }
    Ok(shown(&call.view.settings.get(), key))
}

pub(in super::super) async fn password(call: &ActionCall, request: SetPassword) -> ApiResult<SettingsChanged> {
    let SetPassword { login, force, dry_run } = request;
    if login.split_once(':').is_none_or(|(user, password)| user.is_empty() || password.is_empty()) {
        return Err(ApiError::invalid("expected a login of the form USER:PASSWORD"));
    }
    let value = call.view.database.read().auth().digest_id(login.as_bytes());
    set(call, SetSetting { key: SharedSettings::SUPER_DIGEST.to_owned(), value, force, dry_run }).await
}

pub(in super::super) async fn set(call: &ActionCall, request: SetSetting) -> ApiResult<SettingsChanged> {
    let key = SharedSettings::key(&request.key);
    let value = SharedSettings::check(key, &request.value, ValueContext::of(&call.view.settings.get()))
        .map_err(ApiError::invalid)?;
    set_checked(call, key, value, request.force, request.dry_run).await
}

pub(super) async fn set_checked(
    call: &ActionCall,
    key: &str,
    value: CheckedValue,
    force: bool,
    dry_run: bool,
) -> ApiResult<SettingsChanged> {
    let lockouts = locked_out_members(call, key, &value.text).await?;
    if !lockouts.is_empty() && !force {
        return Err(ApiError::refused(format!(
            "nothing was changed, because {key} would lock out a member's own certificate. {} To proceed nevertheless, make \
             sure that you have an operator's certificate, and add --force",
            lockouts.join(" ")
        )));
    }
    check_default_secret(call, key, &value.text).await?;
    let objections = without_setting(call, key, Zxid::ZERO).await;
    if !objections.is_empty() && !force {
        return Err(ApiError::refused(format!(
            "nothing was changed, because not every member would apply {key}. {} To set it nevertheless, add --force",
            objections.join(" ")
        )));
    }
    if !force {
        keep_session_secrets(call, key, Some(&value.text))?;
    }
    let mut result = change(call, key, Some(value), dry_run).await?;
    // The operator may have added --force for another reason.
    for lockout in lockouts {
        result.message = format!("{}\n{lockout}", result.message);
        result.exceptions.push(lockout);
    }
    Ok(result)
}

/// A sentence for each member whose own certificate this setting refuses. Root on its host may have no other way to undo that.
///
/// # Errors
/// If the setting would end the quorum.
async fn locked_out_members(call: &ActionCall, key: &str, value: &str) -> ApiResult<Vec<String>> {
    let kind = ProtectionKind::of(key);
    let refused = match kind {
        Some(ProtectionKind::Revocations) => RevokedIdentity::from_text(value),
        Some(ProtectionKind::Rules) => refused_by_rule(call, value),
        _ => None,
    };
    let Some(refused) = refused else { return Ok(Vec::new()) };
    let is_refused = |own: &OwnCertificate| own.id == refused.id && own.not_before <= refused.until;
    let overview = call.overview().await;
    let (locked_out, others): (Vec<_>, Vec<_>) = overview
        .members
        .iter()
        .filter(|member| member.info.is_some())
        .partition(|member| member.info.iter().flat_map(|info| &info.certificates).any(is_refused));
    // Members go on accepting a certificate that all of them have.
    let cuts_off = kind == Some(ProtectionKind::Revocations)
        && call.view.settings.get().tls.quorum
        && !locked_out.is_empty()
        && !others.is_empty();
    let live = liveness(&call.view, &overview);
    let is_spared = |sid: Sid| others.iter().any(|member| member.id == Some(sid.0));
    let remains = |sid: Sid| is_spared(sid) && live.stays(sid) && !live.refused.contains(&sid);
    if cuts_off && !committed(&call.view)?.is_quorum(remains) {
        return Err(ApiError::refused(format!(
            "nothing was changed, because the members that do not use a certificate of x509:{} would not be a \
             quorum. First give the members that use it new certificates, or remove them",
            refused.id
        )));
    }
    let also = if cuts_off { ", and the other members refuse it" } else { "" };
    let sentence = |member: &&Member| {
        format!(
            "{} has the identity x509:{}; while that is locked out, root's commands on its host are refused{also}.",
            member.name(),
            refused.id
        )
    };
    Ok(locked_out.iter().map(sentence).collect())
}

/// The certificates that a rule refuses: all those of a removed application, unless it is an operator.
fn refused_by_rule(call: &ActionCall, value: &str) -> Option<RevokedIdentity> {
    let rule = AppRule::parse(value).ok()?;
    if rule.mode != AppMode::Removed || rule.scheme != "x509" {
        return None;
    }
    let auth = Arc::clone(call.view.database.read().auth());
    if auth.has_operator(&auth.certificate_identities(&rule.id)) {
        return None;
    }
    Some(RevokedIdentity { id: rule.id, until: i64::MAX })
}

pub(in super::super) async fn unset(call: &ActionCall, request: UnsetSetting) -> ApiResult<SettingsChanged> {
    let key = SharedSettings::key(&request.key);
    let (own, shared) = layers(call).await?;
    let own_value = own.value(key).map(|(value, _)| value);
    if !request.force && shared.values.get(key).is_some() {
        keep_session_secrets(call, key, own_value.as_deref())?;
        // The other members' files are unknown here, and any of them may have a password that was replaced for a reason.
        let revives_operator = match ProtectionKind::of(key) {
            Some(ProtectionKind::Password) => true,
            Some(ProtectionKind::Operators) => own_value.is_some(),
            _ => false,
        };
        if revives_operator {
            return Err(ApiError::refused(format!(
                "nothing was changed, because the value of {key} in each member's zoo.cfg would give operator rights again. \
                 Check or remove those lines, run `zkd reload`, and then add --force"
            )));
        }
    }
    match key.strip_prefix("appRule.") {
        Some(name) => applications::forget(call, name, request.dry_run).await,
        None => change(call, key, None, request.dry_run).await,
    }
}

/// 0.6.0 takes shared settings with `default` in `sessionSecret` for damaged ones, so not even `--force` writes that.
async fn check_default_secret(call: &ActionCall, key: &str, value: &str) -> ApiResult<()> {
    if key != "sessionSecret" || !SessionSecret::list(value).contains(&SessionSecret::Default) {
        return Ok(());
    }
    let is_older = |info: &MemberInfo| info.shared_settings.is_some() && info.uses_generated_secret.is_none();
    match call.overview().await.members.iter().find(|member| member.info.as_ref().is_some_and(is_older)) {
        None => Ok(()),
        Some(member) => Err(ApiError::refused(format!(
            "nothing was changed, because `default` needs a newer release on every member. {} has an older one. Upgrade it \
             first, or write `none` for Apache's passwords",
            member.name()
        ))),
    }
}

/// The harm of a dropped secret would show only when clients reconnect.
fn keep_session_secrets(call: &ActionCall, key: &str, new: Option<&str>) -> ApiResult<()> {
    if key != "sessionSecret" {
        return Ok(());
    }
    let (listed, database) = (new.map(SessionSecret::list).unwrap_or_default(), call.view.database.read());
    if database.is_new() || SessionPasswords::new(&listed, database.tree()).includes(database.session_passwords()) {
        return Ok(());
    }
    Err(ApiError::refused(
        "nothing was changed, because sessions with a password from the old sessionSecret could not be resumed. Set NEW,OLD first \
         (OLD is `default` if the key was not set). When every client has reconnected, set NEW with --force",
    ))
}

pub(super) async fn change(
    call: &ActionCall,
    key: &str,
    value: Option<CheckedValue>,
    dry_run: bool,
) -> ApiResult<SettingsChanged> {
    let confirms_protections = ProtectionKind::of(key).is_some();
    let edit = SettingsEdit { user: call.user.clone(), server: layers(call).await?, dry_run, confirms_protections };
    let own = edit.server.0.value(key);
    // The change may disable the audit log.
    let audits = call.view.database.read().audits();
    let (view, setting) = (call.view.clone(), (key.to_owned(), value.clone()));
    let written = ADMIN_WORK
        .run(move || edit.run(&view, |all, is_damaged| edit_one(all, (&setting.0, setting.1.as_ref()), is_damaged)));
    let EditedSettings { old, changed, trust, .. } = written.await.map_err(failed)??;
    let old = old.get(key).map(str::to_owned);
    let (warnings, value) = value.map_or_else(Default::default, |value| (value.warnings, Some(value.text)));
    let [old, new] = [&old, &value].map(|shared| {
        let (text, origin) = shared.clone().map(|text| (text, SettingOrigin::Shared)).or_else(|| own.clone())?;
        Some((without_secrets(key, &text), origin))
    });
    let values = format!("{key}: {} -> {}", describe(call, old.as_ref()), describe(call, new.as_ref()));
    let [old, new] = [old, new].map(|value| value.map(|(text, _)| text));
    if changed && !dry_run {
        let verb = if value.is_some() { "changed" } else { "removed" };
        report_change(call, key, verb);
        if audits {
            audit_change(call, key, old.as_deref(), new.as_deref());
        }
    }
    let done = match (value, changed, dry_run) {
        (Some(_), false, _) => format!("The shared setting {key} already has this value."),
        (Some(_), true, true) => format!("Would set {key} for the ensemble."),
        (Some(_), true, false) => format!("Set {key} for the ensemble."),
        (None, false, _) => format!("{key} is not among the shared settings; each member's own value applies."),
        (None, true, true) => format!("Would unset {key}, so that each member's own value applies."),
        (None, true, false) => format!("Unset {key}: each member's own value applies again."),
    };
    let zxid = await_members(call).await;
    let exceptions = without_setting(call, key, zxid).await;
    let repair = (trust != SettingsTrust::Intact && !dry_run).then(|| {
        let doubt = match trust {
            SettingsTrust::Intact | SettingsTrust::LastIntact => "",
            SettingsTrust::Salvaged | SettingsTrust::Lost => {
                " This server had no current copy: rules, revocations and operators may be missing, so revoked \
                 clients may have access again."
            }
        };
        format!("The damaged settings are repaired.{doubt} Check them with `zkd config list`, and replace sessionSecret if it is among them.")
    });
    let lines: Vec<_> =
        [done].into_iter().chain(changed.then_some(values)).chain(repair).chain(exceptions.clone()).collect();
    Ok(SettingsChanged { message: lines.join("\n"), changed, exceptions, warnings, old, new })
}

/// Records a change in the timeline.
pub(super) fn report_change(call: &ActionCall, key: &str, verb: &'static str) {
    // The timeline needs no login, and the name of a rule is that of a client.
    let public_key = Key::find(key).and_then(Key::family).filter(|start| key.starts_with(start));
    let public_key = &public_key.map_or_else(|| key.to_owned(), |start| format!("{start}*"));
    Event::SettingChanged { user: &call.user, key, public_key, verb }.report();
}

/// Records a change in the audit log. The values must have no secrets.
pub(super) fn audit_change(call: &ActionCall, key: &str, old: Option<&str>, new: Option<&str>) {
    let fields = [("key", Some(key)), ("old", old), ("new", new)];
    let fields: Vec<_> =
        fields.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?.to_owned()))).collect();
    audit_action(&call.user, call.ip, "setting_changed", &fields, "success");
}

/// Waits a while until the members have applied the stored settings. Returns the txn that has written those.
pub(super) async fn await_members(call: &ActionCall) -> Zxid {
    let zxid = SettingsZnode::zxid_in(call.view.database.read().tree());
    let is_behind = |member: &Member| {
        let info = member.info.as_ref().filter(|info| info.role.has_quorum());
        info.and_then(|info| info.shared_settings.as_ref()).is_some_and(|state| state.zxid() < zxid)
    };
    let began = Instant::now();
    while began.elapsed() < STEP_TIMEOUT && call.overview().await.members.iter().any(is_behind) {
        sleep(POLL_INTERVAL).await;
    }
    zxid
}

/// A value and where it comes from. Other members may have other values of their own.
fn describe(call: &ActionCall, value: Option<&(String, SettingOrigin)>) -> String {
    let Some((text, origin)) = value else { return "(not set)".to_owned() };
    let server = call.view.info.my_id.map(|me| format!(" on server {}", me.0)).unwrap_or_default();
    let text = if text.is_empty() { "(empty)" } else { text };
    if *origin == SettingOrigin::Shared { text.to_owned() } else { format!("{text} ({}{server})", origin.name()) }
}

/// A sentence for each member on which the shared value of `key`, as of `zxid`, is not known to apply.
async fn without_setting(call: &ActionCall, key: &str, zxid: Zxid) -> Vec<String> {
    let sentence = |member: &Member| {
        let reason = match member.info.as_ref().map(|info| (&info.shared_settings, info.settings.is_empty())) {
            None => &format!("does not answer ({})", member.error.as_deref().unwrap_or_default()),
            Some((None, true)) => "runs Apache ZooKeeper or an older release of zkd",
            Some((None, false)) => "does not have sharedSettings=true",
            Some((Some(state), _)) if !state.accepts(key) => "has this key in sharedSettings.ignore",
            Some((Some(state), _)) if state.zxid() < zxid => "has not applied the change yet",
            Some((Some(_), _)) => return None,
        };
        Some(format!("{} {reason}.", member.name()))
    };
    call.overview().await.members.iter().filter_map(sentence).collect()
}

fn edit_one(all: &mut SharedSettings, (key, value): (&str, Option<&CheckedValue>), is_damaged: bool) -> ApiResult<()> {
    let protection = ProtectionKind::of(key);
    // Any other repair could bring back the password in zoo.cfg.
    if is_damaged && (protection != Some(ProtectionKind::Password) || value.is_none()) {
        return Err(ApiError::refused("the shared settings are damaged; repair them with `zkd config password` first"));
    }
    if protection == Some(ProtectionKind::Revocations) {
        check_revocation(all, key, value)?;
    }
    let Some(value) = value else {
        let why = Key::typed(key).err().map(|why| format!(" ({why})")).unwrap_or_default();
        let is_known = all.unset(key) || SharedSettings::can_have(key);
        return is_known
            .then_some(())
            .ok_or_else(|| ApiError::invalid(format!("there is no shared setting {key:?}{why}")));
    };
    let is_urgent =
        matches!(protection, Some(ProtectionKind::Revocations | ProtectionKind::Password)) || all.get(key).is_some();
    let max = if is_urgent { 3 * TEXT_BYTES_MAX } else { TEXT_BYTES_MAX };
    all.set(key, value);
    if all.text().len() > max {
        return Err(ApiError::refused(format!("the shared settings are limited to {max} bytes in total; unset some")));
    }
    Ok(())
}

/// Only `unset` with its whole key lifts a revocation. So no command that revokes can readmit, whatever its folder or clock says.
fn check_revocation(all: &SharedSettings, key: &str, value: Option<&CheckedValue>) -> ApiResult<()> {
    match (all.get(key), value) {
        (Some(stored), Some(value)) => {
            let Some(old) = RevokedIdentity::from_text(stored) else { return Ok(()) };
            if RevokedIdentity::from_text(&value.text).is_some_and(|new| new.covers(&old)) {
                return Ok(());
            }
            Err(ApiError::refused(format!(
                "nothing was changed, because that would readmit certificates: {key} is {stored}. To lift this revocation, run \
                 `zkd config unset {key}`"
            )))
        }
        (None, None) => {
            let start = format!("{key}.");
            let meant: Vec<_> = all.iter().map(|(other, _)| other).filter(|other| other.starts_with(&start)).collect();
            if meant.is_empty() {
                return Ok(());
            }
            Err(ApiError::refused(format!(
                "nothing was changed: there is no {key}; did you mean {}?",
                meant.join(" or ")
            )))
        }
        (Some(_), None) | (None, Some(_)) => Ok(()),
    }
}

pub(super) fn failed(error: impl ToString) -> ApiError {
    ApiError::failed(error.to_string())
}
