//! Reads and changes znodes for the console, as a client of this server.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zkd_client::{Client, ClientError, CreateMode, Watch};
use zkd_core::database::tree::ZnodeOwner;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, Stat};

use super::super::super::view::ServerView;
use super::acl::{ShownAcl, shown_entry};
use super::{
    ApiError, HttpCall, HttpResult, REQUEST_BYTES_MAX, limited_body, log_change, parameter, path_parameter, respond,
};

/// The maximum number of children in one response.
const CHILDREN_MAX: usize = 1000;

pub(super) fn child_path(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Lists up to `limit` names that come after `after`, and contain `filter` in any case.
pub(in super::super) async fn children(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path) = (&admin.view, path_parameter(&request));
    let [filter, after, limit] = ["filter", "after", "limit"].map(|name| parameter(&request, name).unwrap_or_default());
    let (limit, filter) = (limit.parse().unwrap_or(CHILDREN_MAX).clamp(1, CHILDREN_MAX), filter.to_lowercase());
    visitor
        .with_client(view, move |client| {
            let (mut names, _) = client.get_children(&path, Watch::No).wait()?;
            let total = names.len();
            names.retain(|name| **name > *after && (filter.is_empty() || name.to_lowercase().contains(&filter)));
            let shown = &names[..limit.min(names.len())];
            let asked: Vec<_> = shown.iter().map(|name| client.exists(&child_path(&path, name), Watch::No)).collect();
            let mut children = Vec::with_capacity(shown.len());
            for (name, stat) in shown.iter().zip(asked) {
                match unless_forbidden(stat.wait())? {
                    // Another client has deleted it in the meantime.
                    Some(None) => {}
                    stat => children
                        .push(json!({ "name": name, "children": stat.flatten().map_or(0, |stat| stat.num_children) })),
                }
            }
            respond(json!({ "children": children, "last": shown.last(), "left": names.len() - shown.len(), "total": total }))
        })
        .await
}

/// A user may have the permission to read the data of a znode but not its ACL, or the other way round. The other one is null.
pub(in super::super) async fn znode(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path) = (&admin.view, path_parameter(&request));
    let (encoding, watches) = {
        let database = view.database.read();
        (database.tree().options().ttl_encoding, database.with_watches(|watches| watches.count_at(&path)))
    };
    visitor
        .with_client(view, move |client| {
            let (data, acl) = (client.get_data(&path, Watch::No), client.get_acl(&path));
            let (data, acl) = (unless_forbidden(data.wait())?, unless_forbidden(acl.wait())?);
            let stat = data.as_ref().map(|(_, stat)| stat).or_else(|| acl.as_ref().map(|(_, stat)| stat));
            let stat =
                stat.ok_or_else(|| ApiError::forbidden(format!("The ACL of {path} does not permit you to read it.")))?;
            respond(ShownZnode {
                path,
                data: data.as_ref().map(|(data, _)| BASE64.encode(data.as_deref().unwrap_or_default())),
                stat: stat_fields(stat),
                owner: owner(ZnodeOwner::from_stored(stat.ephemeral_owner, encoding)),
                acl: acl.as_ref().map(|(acl, _)| acl.iter().map(shown_entry).collect()),
                watches,
            })
        })
        .await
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

/// A change that the page asks for.
#[derive(Deserialize)]
pub(super) struct ConsoleEdit {
    pub(super) path: String,
    #[serde(default)]
    data: String,
    #[serde(default = "any_version")]
    version: i32,
}

const fn any_version() -> i32 {
    -1
}

/// The longest data and path that one request can have together, bytes.
pub(super) fn data_bytes_max(view: &ServerView) -> usize {
    /// The header, lengths, ACL and flags of a create request.
    const OTHER_BYTES: usize = 47;
    view.database.read().limits().request_bytes_max.saturating_sub(OTHER_BYTES)
}

pub(in super::super) async fn create(call: HttpCall<'_>) -> HttpResult {
    change(call, |client, path, data, _| client.create(path, Some(data), CreateMode::Persistent).wait().map(drop)).await
}

pub(in super::super) async fn set(call: HttpCall<'_>) -> HttpResult {
    change(call, |client, path, data, version| client.set_data(path, Some(data), version).wait().map(drop)).await
}

pub(in super::super) async fn delete(call: HttpCall<'_>) -> HttpResult {
    change(call, |client, path, _, version| client.delete(path, version).wait()).await
}

async fn change(call: HttpCall<'_>, send: fn(&Client, &str, &[u8], i32) -> Result<(), ClientError>) -> HttpResult {
    let bytes_max = data_bytes_max(&call.admin.view);
    // Data are sent in base64.
    let edit = limited_body(call.request, (bytes_max / 3).saturating_mul(4).saturating_add(REQUEST_BYTES_MAX)).await?;
    let ConsoleEdit { path, data, version } = edit.ok_or_else(|| ApiError::too_long(bytes_max))?;
    log_change(call.route, call.visitor, &path);
    let data = BASE64.decode(data).map_err(|error| ApiError::invalid(error.to_string()))?;
    if data.len() + path.len() > bytes_max {
        return Err(ApiError::too_long(bytes_max));
    }
    call.visitor.with_client(&call.admin.view, move |client| Ok(send(client, &path, &data, version)?)).await?;
    respond(json!({}))
}
