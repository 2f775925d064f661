//! Shows and changes ACLs. The hash in a digest entry never reaches the page, which refers to an existing entry by its position.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::json;
use zkd_core::database::auth::{AuthConfig, Identity};
use zkd_core::wire::proto::{Acl, AclBytes, Perms};

use super::seen::SeenZnode;
use super::{ApiError, ApiResult, HttpCall, HttpResult, body, log_change, respond};

/// A new ACL for a znode.
#[derive(Deserialize)]
struct AclEdit {
    #[serde(flatten)]
    seen: SeenZnode,
    entries: Vec<EditedEntry>,
    /// Whether the user has confirmed the warning about losing permissions.
    #[serde(default)]
    force: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct EditedEntry {
    /// The position of an entry in the current ACL, whose identity is kept. Without it, the next three fields name one.
    keep: Option<usize>,
    scheme: String,
    id: String,
    password: String,
    /// Letters of `cdrwa`.
    perms: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct ShownAcl {
    scheme: String,
    id: String,
    perms: String,
}

pub(super) fn shown_entry(acl: &Acl<'_>) -> ShownAcl {
    let id = acl.id.as_deref().unwrap_or_default();
    let id = if acl.scheme.as_deref() == Some("digest") { id.split(':').next().unwrap_or_default() } else { id };
    let scheme = acl.scheme.as_deref().unwrap_or_default().to_owned();
    ShownAcl { scheme, id: id.to_owned(), perms: acl.perms.letters().collect() }
}

/// Sets the ACL. If the user would lose permissions that it takes to undo this, nothing changes and the result has a `warning`.
pub(in super::super) async fn set_acl(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let AclEdit { seen, entries, force } = body(request).await?;
    log_change(route, visitor, &seen.path);
    if entries.is_empty() {
        return Err(ApiError::invalid("An ACL needs at least one entry."));
    }
    // Hashes are masked for users without the permission `admin`. The server refuses their change, so no mask is ever stored.
    let asked = seen.clone();
    let current = visitor.with_client(&admin.view, move |client| asked.check_acl(client)).await?;
    let auth = admin.view.database.read().auth().clone();
    let acl = entries.into_iter().map(|entry| resolve(entry, &current, &auth)).collect::<ApiResult<Vec<_>>>()?;
    if let Some(warning) = lockout_warning(&seen.path, &acl, &auth, &visitor.identities).filter(|_| !force) {
        return respond(json!({ "warning": warning }));
    }
    visitor
        .with_client(&admin.view, move |client| {
            seen.check_changed(&client.set_acl(&seen.path, &acl, seen.version).wait()?)
        })
        .await?;
    respond(json!({}))
}

fn resolve(entry: EditedEntry, current: &[Acl<'static>], auth: &AuthConfig) -> ApiResult<Acl<'static>> {
    let named = Perms::LETTERS.into_iter().filter(|(_, letter)| entry.perms.contains(*letter));
    let perms = named.fold(Perms(0), |all, (perm, _)| all | perm);
    if let Some(position) = entry.keep {
        let kept = current.get(position).ok_or_else(ApiError::outdated)?;
        return Ok(Acl { perms: perms | Perms(kept.perms.0 & !Perms::ALL.0), ..kept.clone() });
    }
    let id = match &*entry.scheme {
        "digest" if entry.id.is_empty() || entry.id.contains(':') || entry.password.is_empty() => {
            return Err(ApiError::invalid("A digest entry needs a name without a colon, and a password."));
        }
        "digest" => auth.digest_id(format!("{}:{}", entry.id, entry.password).as_bytes()),
        _ => entry.id,
    };
    Ok(Acl { perms, scheme: Some(Cow::Owned(entry.scheme)), id: Some(Cow::Owned(id)) })
}

fn lockout_warning(path: &str, acl: &[Acl<'_>], auth: &AuthConfig, identities: &[Identity]) -> Option<String> {
    let is_world = |entry: &&Acl<'_>| entry.scheme.as_deref() == Some("world") && entry.id.as_deref() == Some("anyone");
    let world = acl.iter().filter(is_world).fold(Perms(0), |all, entry| all | entry.perms);
    let encoded = AclBytes::encode_list(acl);
    let may = |perm| auth.allows(AclBytes::from_valid_bytes(&encoded), world, perm, identities);
    if !may(Perms::ADMIN) {
        Some(format!(
            "This ACL does not give your login the permission admin on {path}, so you cannot undo the change."
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(name: &str, perms: &str) -> Acl<'static> {
        let (scheme, id, password, perms) = ("digest".into(), name.into(), "secret".into(), perms.into());
        resolve(EditedEntry { keep: None, scheme, id, password, perms }, &[], &AuthConfig::default()).expect("an entry")
    }

    #[test]
    fn a_kept_entry_keeps_its_hash_and_the_page_never_sees_it() {
        let current = [digest("bob", "cdrwa")];
        assert_eq!(json!(shown_entry(&current[0])), json!({ "scheme": "digest", "id": "bob", "perms": "cdrwa" }));
        let entry = |keep| EditedEntry { keep: Some(keep), perms: "r".into(), ..EditedEntry::default() };
        assert_eq!(resolve(entry(0), &current, &AuthConfig::default()).ok(), Some(digest("bob", "r")));
        assert!(resolve(entry(1), &current, &AuthConfig::default()).is_err());
    }

    #[test]
    fn users_are_warned_before_they_lock_themselves_out() {
        let auth = AuthConfig::default();
        let alice = [Identity::new("digest", &auth.digest_id(b"alice:secret"))];
        let warns = |path, entry| lockout_warning(path, &[entry], &auth, &alice).is_some();
        assert!(warns("/a", digest("bob", "cdrwa")) && warns("/a", digest("alice", "cdrw")));
        assert!(!warns("/a", digest("alice", "a")));
    }
}
