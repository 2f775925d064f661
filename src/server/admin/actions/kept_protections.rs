//! `config_adopt`: settles a conflict between the protections that this member has kept and those of the ensemble.

use std::sync::Arc;

use zkd_client::admin_api::{AdoptProtections, SettingsChanged};
use zkd_core::config::{SharedSettings, without_secrets};

use super::settings::{audit_change, await_members, failed, layers, report_change};
use super::{ActionCall, ApiError, ApiResult};
use crate::admin::settings_store::{EditedSettings, SettingsEdit};
use crate::admin::workers::ADMIN_WORK;

pub(in super::super) async fn adopt(call: &ActionCall, request: AdoptProtections) -> ApiResult<SettingsChanged> {
    let AdoptProtections { keys, discard, dry_run } = request;
    let server = layers(call).await?;
    let Some(kept) = server.1.conflicting().cloned() else {
        let message = "This member has kept no security settings that differ from the ensemble's.".to_owned();
        return Ok(SettingsChanged { message, ..SettingsChanged::default() });
    };
    if discard {
        if !keys.is_empty() {
            return Err(ApiError::invalid("expected either keys or discard"));
        }
        if !dry_run {
            let reloader = Arc::clone(&call.view.reloader);
            ADMIN_WORK.run(move || reloader.wait().discard_kept()).await.map_err(failed)?;
        }
        let verb = if dry_run { "Would discard" } else { "Discarded" };
        let message = format!("{verb} the security settings that this member has kept; only the ensemble's apply.");
        return Ok(SettingsChanged { message, changed: true, ..SettingsChanged::default() });
    }

    let edit = SettingsEdit { user: call.user.clone(), server, dry_run, confirms_protections: false };
    let (view, adopted) = (call.view.clone(), kept.clone());
    let written = ADMIN_WORK.run(move || {
        edit.run(&view, |all, is_damaged| {
            if is_damaged {
                return Err(ApiError::refused(
                    "the shared settings are damaged; repair them with `zkd config password` first",
                ));
            }
            *all = all.adopting(&adopted, &keys).map_err(ApiError::invalid)?;
            Ok(())
        })
    });
    let EditedSettings { old, new, changed, .. } = written.await.map_err(failed)??;
    let mut lines = Vec::new();
    for key in old.differences(&new) {
        let (before, after) = (shown(&old, key), shown(&new, key));
        let (before, after) = (before.as_deref(), after.as_deref());
        let verb = if dry_run { "Would store" } else { "Stored" };
        lines.push(format!("{verb} {key}: {} -> {}", before.unwrap_or(NOT_SET), after.unwrap_or(NOT_SET)));
        if !dry_run {
            report_change(call, key, if after.is_some() { "changed" } else { "removed" });
            if call.view.database.read().audits() {
                audit_change(call, key, before, after);
            }
        }
    }
    await_members(call).await;
    let stored = new.only_protections();
    for key in stored.differences(&kept) {
        let (theirs, own) = (shown(&stored, key), shown(&kept, key));
        let (theirs, own) = (theirs.as_deref().unwrap_or(NOT_SET), own.as_deref().unwrap_or(NOT_SET));
        lines.push(format!("{key} still differs: {theirs} in the ensemble, {own} on this member."));
    }
    if stored != kept {
        lines.push(
            "This member's values could give somebody access. To store a value, add its key to the command. To drop \
             them, add --discard."
                .to_owned(),
        );
    }
    Ok(SettingsChanged { message: lines.join("\n"), changed, ..SettingsChanged::default() })
}

const NOT_SET: &str = "(not set)";

fn shown(settings: &SharedSettings, key: &str) -> Option<String> {
    settings.get(key).map(|value| without_secrets(key, value))
}
