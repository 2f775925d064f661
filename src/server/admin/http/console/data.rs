//! Reads and changes znodes for the console, as a client of this server.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Request;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zkd_client::{Client, ClientError, CreateMode, Watch};
use zkd_core::database::tree::ZnodeOwner;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, OPEN_ACL, Stat};

use super::super::super::view::ServerView;
use super::acl::{ShownAcl, shown_entry};
use super::seen::SeenZnode;
use super::{
    ApiError, ApiResult, HttpCall, HttpResult, REQUEST_BYTES_MAX, body, limited_body, log_change, path_parameter,
    respond,
};

/// A user may have the permission to read the ACL of a znode but not its data, which are then null. Above the subtrees of the
/// user's application, both are null: to ask for them would be a violation.
pub(in super::super) async fn znode(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path) = (&admin.view, path_parameter(&request));
    let (encoding, watches, is_above_own) = {
        let database = view.database.read();
        let is_above_own = !visitor.client_reader().branches_to_own_subtrees(&database, &path).is_empty();
        (database.tree().options().ttl_encoding, database.with_watches(|watches| watches.count_at(&path)), is_above_own)
    };
    visitor
        .with_client(view, move |client| {
            let Contents { data, acl, stat } =
                if is_above_own { stat_only(client, &path) } else { read(client, &path) }?;
            respond(ShownZnode {
                path,
                data: data.map(|data| BASE64.encode(data)),
                stat: stat_fields(&stat),
                owner: owner(ZnodeOwner::from_stored(stat.ephemeral_owner, encoding)),
                acl: acl.map(|acl| acl.iter().map(shown_entry).collect()),
                watches,
            })
        })
        .await
}

/// What a user may read of a znode.
struct Contents {
    data: Option<Vec<u8>>,
    acl: Option<Vec<Acl<'static>>>,
    stat: Stat,
}

fn stat_only(client: &Client, path: &str) -> ApiResult<Contents> {
    let stat = client.exists(path, Watch::No).wait()?.ok_or_else(|| ApiError::no_znode(path))?;
    Ok(Contents { data: None, acl: None, stat })
}

fn read(client: &Client, path: &str) -> ApiResult<Contents> {
    // Whoever may read the data may read the ACL.
    let Some((acl, acl_stat)) = unless_forbidden(client.get_acl(path).wait())? else {
        return Err(ApiError::forbidden(format!("The ACL of {path} does not permit you to read it.")));
    };
    let Some((data, stat)) = unless_forbidden(client.get_data(path, Watch::No).wait())? else {
        return Ok(Contents { data: None, acl: Some(acl), stat: acl_stat });
    };
    // A later change relies on one Stat for both.
    if (stat.czxid, stat.aversion) != (acl_stat.czxid, acl_stat.aversion) {
        return Err(ApiError::refused(format!("{path} has changed while it was read. Try again.")));
    }
    Ok(Contents { data: Some(data.unwrap_or_default()), acl: Some(acl), stat })
}

fn unless_forbidden<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is(ErrorCode::NO_AUTH) => Ok(None),
        result => result.map(Some),
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct ShownZnode {
    path: String,
    data: Option<String>,
    stat: ShownStat,
    owner: ShownOwner,
    acl: Option<Vec<ShownAcl>>,
    watches: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ShownStat {
    czxid: String,
    mzxid: String,
    pzxid: String,
    ctime: i64,
    mtime: i64,
    version: i32,
    aversion: i32,
    children: i32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "lowercase")]
enum ShownOwner {
    Persistent,
    Ephemeral { session: String },
    Container,
    Ttl { ttl_ms: i64 },
}

fn stat_fields(stat: &Stat) -> ShownStat {
    let [czxid, mzxid, pzxid] = [stat.czxid, stat.mzxid, stat.pzxid].map(|zxid| Zxid(zxid).to_string());
    let Stat { ctime, mtime, version, aversion, num_children: children, .. } = *stat;
    ShownStat { czxid, mzxid, pzxid, ctime, mtime, version, aversion, children }
}

fn owner(owner: ZnodeOwner) -> ShownOwner {
    match owner {
        ZnodeOwner::Nobody => ShownOwner::Persistent,
        ZnodeOwner::Session(SessionId(session)) => ShownOwner::Ephemeral { session: format!("{session:#x}") },
        ZnodeOwner::Container => ShownOwner::Container,
        ZnodeOwner::Ttl(ttl_ms) => ShownOwner::Ttl { ttl_ms },
    }
}

#[derive(Deserialize)]
struct NewData {
    #[serde(flatten)]
    seen: SeenZnode,
    data: String,
}

#[derive(Deserialize)]
struct NewChild {
    /// With the version of its ACL.
    parent: SeenZnode,
    name: String,
    data: String,
    /// Whether it gets the open ACL instead of its parent's.
    #[serde(default)]
    is_open: bool,
}

/// The longest data, path and ACL that one request can have together, bytes.
pub(super) fn data_bytes_max(view: &ServerView) -> usize {
    /// The header, two lengths, and the version or the flags.
    const OTHER_BYTES: usize = 20;
    view.database.read().limits().request_bytes_max.saturating_sub(OTHER_BYTES)
}

pub(in super::super) async fn create(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let view = admin.view.clone();
    let NewChild { parent, name, data, is_open } = body_with_data(&view, request).await?;
    let path = format!("{}/{name}", parent.path.trim_end_matches('/'));
    log_change(route, visitor, &path);
    if name.contains('/') {
        return Err(ApiError::invalid("A name cannot contain a slash."));
    }
    let create = move |client: &Client| {
        parent.check_acl(client)?;
        let acl = if is_open { OPEN_ACL.as_bytes().to_vec() } else { stored_acl(&view, &parent)? };
        let data = decode(&view, &data, path.len() + acl.len())?;
        let acl = AclBytes::from_valid_bytes(&acl).entries();
        Ok(client.create_with_acl(&path, Some(&data), &acl, CreateMode::Persistent).wait()?)
    };
    visitor.with_client(&admin.view, create).await?;
    respond(json!({}))
}

/// The encoded ACL that the user has seen. A client without the permission `admin` would get it with masked hashes.
fn stored_acl(view: &ServerView, seen: &SeenZnode) -> ApiResult<Vec<u8>> {
    let database = view.database.read();
    match database.tree().find(&seen.path) {
        Some(znode) if seen.is_same(&znode.stat()) && znode.stat().aversion == seen.version => {
            Ok(znode.acl().as_bytes().to_vec())
        }
        Some(_) | None => Err(ApiError::outdated()),
    }
}

pub(in super::super) async fn set(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let view = admin.view.clone();
    let NewData { seen, data } = body_with_data(&view, request).await?;
    log_change(route, visitor, &seen.path);
    let data = decode(&view, &data, seen.path.len())?;
    let set = move |client: &Client| {
        seen.check_data(client)?;
        // The page shows null as empty data, and applications can tell them apart.
        let is_null = view.database.read().tree().find(&seen.path).is_some_and(|znode| znode.data().is_none());
        let data = if is_null && data.is_empty() { None } else { Some(&*data) };
        seen.check_changed(&client.set_data(&seen.path, data, seen.version).wait()?)
    };
    visitor.with_client(&admin.view, set).await?;
    respond(json!({}))
}

pub(in super::super) async fn delete(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let seen: SeenZnode = body(request).await?;
    log_change(route, visitor, &seen.path);
    let delete = move |client: &Client| {
        seen.check_data(client)?;
        Ok(client.delete(&seen.path, seen.version).wait()?)
    };
    visitor.with_client(&admin.view, delete).await?;
    respond(json!({}))
}

async fn body_with_data<T: DeserializeOwned>(view: &ServerView, request: Request<Incoming>) -> ApiResult<T> {
    let bytes_max = data_bytes_max(view);
    let in_base64 = (bytes_max / 3).saturating_mul(4);
    limited_body(request, in_base64.saturating_add(REQUEST_BYTES_MAX))
        .await?
        .ok_or_else(|| ApiError::too_long(bytes_max))
}

/// Decodes data that must fit into one request with `other_bytes`.
fn decode(view: &ServerView, base64: &str, other_bytes: usize) -> ApiResult<Vec<u8>> {
    let data = BASE64.decode(base64).map_err(|error| ApiError::invalid(error.to_string()))?;
    let bytes_max = data_bytes_max(view).saturating_sub(other_bytes);
    if data.len() > bytes_max { Err(ApiError::too_long(bytes_max)) } else { Ok(data) }
}
