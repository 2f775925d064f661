//! One page of a znode's children. It is picked from the tree, because a client would get all names for each page.

use std::collections::BTreeSet;

use serde_json::json;
use tokio::task::yield_now;
use zkd_client::Watch;
use zkd_core::database::pipeline::Database;

use super::super::super::path_reader::PathReader;
use super::{ApiError, HttpCall, HttpResult, ZNODES_AT_ONCE, parameter, path_parameter, respond};

/// The maximum number of children in one response.
const CHILDREN_MAX: usize = 1000;
/// A page ends early if its names are longer than this together.
const NAME_BYTES_MAX: usize = 256 << 10;

/// Lists up to `limit` names that come after `after`, and contain `filter` in any case.
pub(in super::super) async fn children(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, path, reader) = (&admin.view, path_parameter(&request), visitor.client_reader());
    let [filter, after, limit] = ["filter", "after", "limit"].map(|name| parameter(&request, name).unwrap_or_default());
    let mut page = Page::new(&filter, after, limit.parse().unwrap_or(CHILDREN_MAX).clamp(1, CHILDREN_MAX));

    let own_branches = reader.branches_to_own_subtrees(&view.database.read(), &path);
    if !own_branches.is_empty() {
        own_branches.iter().for_each(|name| page.offer(name));
        return page.respond(&view.database.read(), &reader, &path);
    }
    // As for any read, the server must serve clients, and accept this one.
    let asked = path.clone();
    visitor.with_client(view, move |client| Ok(client.exists(&asked, Watch::No).wait()?)).await?;
    let mut next = Some(0);
    while let Some(from) = next {
        next = {
            let database = view.database.read();
            let parent = database.tree().find(&path).ok_or_else(|| ApiError::no_znode(&path))?;
            if !reader.may_list(&database, &path) {
                return Err(ApiError::not_permitted(&path));
            }
            parent.scan_children(from, ZNODES_AT_ONCE, |child| page.offer(child.name()))
        };
        yield_now().await;
    }
    page.respond(&view.database.read(), &reader, &path)
}

/// The first names in sorted order, of those that it is offered in any order.
#[derive(Default)]
struct Page {
    /// In lower case.
    filter: String,
    after: String,
    limit: usize,
    names: BTreeSet<String>,
    name_bytes: usize,
    /// The first name that did not fit. No later one may take its place, because the next page would skip it.
    end: Option<String>,
    matching: usize,
    total: usize,
}

impl Page {
    fn new(filter: &str, after: String, limit: usize) -> Self {
        Self { filter: filter.to_lowercase(), after, limit, ..Self::default() }
    }

    fn offer(&mut self, name: &str) {
        self.total += 1;
        if *name <= *self.after || !self.matches(name) {
            return;
        }
        self.matching += 1;
        if self.end.as_deref().is_some_and(|end| name >= end) {
            return;
        }
        self.name_bytes += name.len();
        self.names.insert(name.to_owned());
        while self.names.len() > self.limit || self.names.len() > 1 && self.name_bytes > NAME_BYTES_MAX {
            self.end = self.names.pop_last();
            self.name_bytes -= self.end.as_ref().map_or(0, String::len);
        }
    }

    fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter)
    }

    fn respond(&self, database: &Database, reader: &PathReader, parent: &str) -> HttpResult {
        let shown = |name: &String| {
            let path = format!("{}/{name}", parent.trim_end_matches('/'));
            let count = database.tree().find(&path)?.stat().num_children;
            let own_branches = reader.branches_to_own_subtrees(database, &path).len();
            let is_listed = own_branches == 0 && reader.may_list(database, &path);
            Some(json!({ "name": name, "children": if is_listed { count as usize } else { own_branches } }))
        };
        let children: Vec<_> = self.names.iter().filter_map(shown).collect();
        let left = self.matching - self.names.len();
        respond(json!({ "children": children, "last": self.names.last(), "left": left, "total": self.total }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page_of(names: &[&str], filter: &str, after: &str, limit: usize) -> Vec<String> {
        let mut page = Page::new(filter, after.to_owned(), limit);
        for name in names {
            page.offer(name);
            assert!(page.names.len() <= limit);
        }
        page.names.into_iter().collect()
    }

    #[test]
    fn a_page_has_the_first_matches_after_the_last_page() {
        let names = ["job-5", "Job-9", "job-1", "other", "job-4", "job-3", "job-2"];
        assert_eq!(page_of(&names, "JOB", "", 3), ["Job-9", "job-1", "job-2"]);
        assert_eq!(page_of(&names, "JOB", "job-2", 3), ["job-3", "job-4", "job-5"]);
        assert_eq!(page_of(&names, "", "job-5", 3), ["other"]);
    }

    #[test]
    fn a_long_name_ends_a_page_and_begins_the_next() {
        let long = "b".repeat(NAME_BYTES_MAX + 1);
        let names = ["a", &long, "c"];
        assert_eq!(page_of(&names, "", "", 10), ["a"]);
        assert!(page_of(&names, "", "a", 10) == [long.as_str()]);
        assert_eq!(page_of(&names, "", &long, 10), ["c"]);
    }
}
