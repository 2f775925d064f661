//! Counts and deletes a znode with everything below it, as a client.

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;
use zkd_client::{Client, Watch};
use zkd_core::database::tree::{TtlEncoding, ZnodeOwner};
use zkd_core::wire::proto::ErrorCode;

use super::data::child_path;
use super::{ApiError, ApiResult, HttpCall, HttpResult, body, log_change, path_parameter, respond};

/// Larger subtrees take longer than a browser waits.
const ZNODES_MAX: usize = 100_000;
/// Requests in flight. Few enough to leave room for other clients.
const BATCH: usize = 200;

/// A subtree that the user has agreed to delete.
#[derive(Deserialize)]
pub(super) struct SubtreeDeletion {
    pub(super) path: String,
    /// The number of znodes that the user has seen, with the one at `path`.
    znodes: usize,
}

struct ListedSubtree {
    /// Parents before their children.
    paths: Vec<String>,
    ephemerals: usize,
}

/// What a deletion would remove.
pub(in super::super) async fn count(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path) = (&admin.view, path_parameter(&request));
    let encoding = view.database.read().tree().options().ttl_encoding;
    let subtree = visitor.with_client(view, move |client| list(client, path, encoding)).await?;
    respond(json!({ "znodes": subtree.paths.len(), "ephemerals": subtree.ephemerals }))
}

/// Deletes children before their parents, and stops after the first batch with a failure. This is not atomic.
pub(in super::super) async fn delete(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let (view, deletion) = (&admin.view, body::<SubtreeDeletion>(request).await?);
    log_change(route, visitor, &deletion.path);
    let encoding = view.database.read().tree().options().ttl_encoding;
    visitor
        .with_client(view, move |client| {
            let paths = list(client, deletion.path, encoding)?.paths;
            if paths.len() > deletion.znodes {
                let text = format!(
                    "Nothing was deleted: the subtree has grown from {} to {} znodes.",
                    deletion.znodes,
                    paths.len()
                );
                return Err(ApiError::new(StatusCode::CONFLICT, text));
            }
            let mut deleted = 0;
            for batch in paths.rchunks(BATCH) {
                let sent: Vec<_> = batch.iter().rev().map(|path| client.delete(path, -1)).collect();
                let results = sent.into_iter().map(|response| response.wait().err());
                let failures: Vec<_> = results.flatten().filter(|error| !error.is(ErrorCode::NO_NODE)).collect();
                deleted += batch.len() - failures.len();
                if let Some(failure) = failures.into_iter().next().map(ApiError::from) {
                    let text = format!("Stopped after deleting {deleted} of {} znodes. {}", paths.len(), failure.text);
                    return Err(ApiError::new(failure.status, text));
                }
            }
            respond(json!({ "deleted": deleted }))
        })
        .await
}

fn list(client: &Client, root: String, encoding: TtlEncoding) -> ApiResult<ListedSubtree> {
    if root == "/" || root == "/zookeeper" {
        return Err(ApiError::invalid(format!("{root} belongs to the server and cannot be deleted.")));
    }
    let mut subtree = ListedSubtree { paths: Vec::new(), ephemerals: 0 };
    let mut waiting = vec![root];
    while !waiting.is_empty() {
        let batch = waiting.split_off(waiting.len().saturating_sub(BATCH));
        let asked: Vec<_> = batch.iter().map(|path| client.get_children(path, Watch::No)).collect();
        for (path, response) in batch.into_iter().zip(asked) {
            let (names, stat) = match response.wait() {
                // Another client has deleted it in the meantime.
                Err(error) if error.is(ErrorCode::NO_NODE) && !subtree.paths.is_empty() => continue,
                response => response?,
            };
            if subtree.paths.len() + waiting.len() + names.len() >= ZNODES_MAX {
                let text =
                    format!("The console deletes at most {ZNODES_MAX} znodes at once. Use deleteall in zkd cli.");
                return Err(ApiError::invalid(text));
            }
            let owner = ZnodeOwner::from_stored(stat.ephemeral_owner, encoding);
            subtree.ephemerals += usize::from(matches!(owner, ZnodeOwner::Session(_)));
            waiting.extend(names.iter().map(|name| child_path(&path, name)));
            subtree.paths.push(path);
        }
    }
    Ok(subtree)
}
