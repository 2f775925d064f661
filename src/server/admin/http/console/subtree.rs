//! Counts and deletes a znode with everything below it. The znodes are deleted as a client, by the code that the tools use.
//!
//! They are found in the tree, a few at a time, and not by the tools' `TreeWalk`. That holds all names of a znode's children, which
//! here would take the server's own memory, and would list them again in each step of a deletion.

use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;
use tokio::task::yield_now;
use zkd_client::tree::{DeleteError, delete_all};
use zkd_core::database::pipeline::Database;
use zkd_core::database::tree::{ZnodeOwner, ZnodeRef};
use zkd_core::wire::path::{RESERVED, ancestors, covers};

use super::super::super::path_reader::PathReader;
use super::super::super::view::ServerView;
use super::seen::SeenZnode;
use super::{ApiError, ApiResult, HttpCall, HttpResult, ZNODES_AT_ONCE, body, log_change, path_parameter, respond};

/// After this time a deletion responds with its progress, and the page asks for the rest. The user can stop it only then.
const STEP_TIME: Duration = Duration::from_millis(100);
/// Requests in flight. Few enough to leave room for other clients.
const BATCH: usize = 200;
/// A batch ends early if its paths are longer than this together.
const BATCH_BYTES: usize = 256 << 10;

/// A subtree that the user has agreed to delete.
#[derive(Deserialize)]
struct SubtreeDeletion {
    #[serde(flatten)]
    top: SeenZnode,
    /// As [`count`] has returned it. A znode with a later mzxid was created or changed since.
    newest: String,
    /// Whether an earlier request has begun this deletion.
    #[serde(default)]
    is_begun: bool,
}

#[derive(Default)]
struct SubtreeSize {
    znodes: usize,
    ephemerals: usize,
    /// The greatest mzxid.
    newest: i64,
}

/// What a deletion would remove.
pub(in super::super) async fn count(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path) = (&admin.view, path_parameter(&request));
    // As for any read, the server must serve clients, and accept this one.
    let asked = path.clone();
    visitor.with_client(view, move |client| Ok(client.get_acl(&asked).wait()?)).await?;
    let SubtreeSize { znodes, ephemerals, newest } = measure(view, &visitor.client_reader(), &path).await?;
    // JavaScript would round a zxid.
    respond(json!({ "znodes": znodes, "ephemerals": ephemerals, "newest": newest.to_string() }))
}

/// Deletes children before their parents, for a moment or until a request fails. This is not atomic.
///
/// Returns how many znodes were `deleted`, whether it `is_done`, and any `failure` after the first checks.
pub(in super::super) async fn delete(HttpCall { admin, route, visitor, request }: HttpCall<'_>) -> HttpResult {
    let SubtreeDeletion { top, newest, is_begun } = body(request).await?;
    let newest: i64 = newest.parse().map_err(|_| ApiError::invalid("`newest` is not a number."))?;
    let (view, reader) = (&admin.view, visitor.client_reader());
    log_change(route, visitor, &top.path);
    let seen = top.clone();
    visitor.with_client(view, move |client| seen.check_data(client)).await?;
    let began = Instant::now();
    if !is_begun && measure(view, &reader, &top.path).await?.newest > newest {
        return Err(ApiError::outdated());
    }

    let mut deleted = 0;
    let outcome: ApiResult<bool> = async {
        while began.elapsed() < STEP_TIME {
            let paths = next_batch(&view.database.read(), &reader, &top.path, newest)?;
            let is_last = paths.first().is_none_or(|first| *first == top.path);
            let count = paths.len();
            // Each znode has its own request, so that one refusal does not keep the others.
            match visitor.with_client(view, move |client| Ok(delete_all(client, &paths, 1, || true))).await? {
                Ok(()) => deleted += count,
                Err(DeleteError { deleted: some, cause }) => {
                    deleted += some;
                    return cause.map_or(Ok(false), |cause| Err(cause.into()));
                }
            }
            if is_last {
                return Ok(true);
            }
        }
        Ok(false)
    }
    .await;
    let is_done = matches!(outcome, Ok(true));
    respond(json!({ "deleted": deleted, "is_done": is_done, "failure": outcome.err().map(|error| error.text) }))
}

async fn measure(view: &ServerView, reader: &PathReader, path: &str) -> ApiResult<SubtreeSize> {
    let mut size = SubtreeSize::default();
    let mut next = Some(0);
    while let Some(from) = next {
        let mut refusal = None;
        next = {
            let database = view.database.read();
            let top = find_top(&database, path)?.ok_or_else(|| ApiError::no_znode(path))?;
            top.scan_subtree(from, ZNODES_AT_ONCE, |znode| {
                size.znodes += 1;
                size.ephemerals += usize::from(matches!(znode.owner(), ZnodeOwner::Session(_)));
                size.newest = size.newest.max(znode.stored_stat().mzxid);
                if refusal.is_none() && znode.num_children() > 0 {
                    refusal = check_listable(&database, reader, &znode.path()).err();
                }
            })
        };
        refusal.map_or(Ok(()), Err)?;
        yield_now().await;
    }
    Ok(size)
}

fn find_top<'d>(database: &'d Database, path: &str) -> ApiResult<Option<ZnodeRef<'d>>> {
    if RESERVED.contains(&path) {
        return Err(ApiError::invalid(format!("{path} belongs to the server and cannot be deleted.")));
    }
    Ok(database.tree().find(path))
}

/// A client could not delete children that it cannot list.
fn check_listable(database: &Database, reader: &PathReader, path: &str) -> ApiResult<()> {
    if reader.may_list(database, path) { Ok(()) } else { Err(ApiError::not_permitted(&reader.shorten(database, path))) }
}

/// The paths to delete next, parents before their children. There are none if the subtree is gone.
fn next_batch(database: &Database, reader: &PathReader, top: &str, newest: i64) -> ApiResult<Vec<String>> {
    let (mut paths, mut bytes) = (Vec::<String>::new(), 0);
    for znode in find_top(database, top)?.into_iter().flat_map(ZnodeRef::bottom_up).take(BATCH) {
        let path = znode.path();
        let checked = paths.last().map_or("", String::as_str);
        // The first step has checked that too, but only the page says which step is the first.
        for parent in ancestors(&path).take_while(|parent| parent.len() >= top.len() && !covers(parent, checked)) {
            check_listable(database, reader, parent)?;
        }
        if znode.stored_stat().mzxid > newest {
            return Err(ApiError::refused(format!("{path} was created or changed after the znodes were counted.")));
        }
        bytes += path.len();
        paths.push(path);
        if bytes > BATCH_BYTES {
            break;
        }
    }
    paths.reverse();
    Ok(paths)
}
