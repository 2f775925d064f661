//! Finds znodes by a part of their path. A user finds only what the user could reach by listing children.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{HttpCall, HttpResult, ZNODES_AT_ONCE, parameter, respond};

const RESULTS_MAX: usize = 100;
const TIME_MAX: Duration = Duration::from_secs(3);

/// Returns `paths`, and `is_complete` unless a limit has ended the search.
pub(in super::super) async fn search(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (text, began) = (parameter(&request, "text").unwrap_or_default().to_lowercase(), Instant::now());
    let reader = visitor.client_reader();
    let mut paths = Vec::new();
    let mut next = Some(0);
    while let Some(from) = next.filter(|_| paths.len() <= RESULTS_MAX && began.elapsed() < TIME_MAX) {
        next = {
            let database = admin.view.database.read();
            database.tree().scan(from, ZNODES_AT_ONCE, |znode| {
                let path = znode.path();
                if is_match(&path.to_lowercase(), &text) && reader.may_name(&database, &path) {
                    paths.push(path);
                }
            })
        };
        tokio::task::yield_now().await;
    }
    let is_complete = next.is_none() && paths.len() <= RESULTS_MAX;
    paths.sort_unstable();
    paths.truncate(RESULTS_MAX);
    respond(json!({ "paths": paths, "is_complete": is_complete }))
}

/// Whether the text occurs in the path and ends in its last name. Otherwise everything below a match would match too.
fn is_match(path: &str, text: &str) -> bool {
    path.rfind(text).is_some_and(|at| Some(at + text.len()) > path.rfind('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_ends_in_the_last_name() {
        assert!(is_match("/app/locks", "lock") && is_match("/app/locks/a", "locks/") && is_match("/lock/lock", "lock"));
        assert!(!is_match("/app/locks/a", "lock") && !is_match("/app/locks/a", "locks") && !is_match("/app", "x"));
    }
}
