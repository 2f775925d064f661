//! `zkd app list`.

use std::process::ExitCode;

use crate::client::api::{AppList, ListApps, ListedApp};
use crate::config::{exact_size, rounded_size};
use crate::terminal::safe_text::{Safe, json_document};
use crate::terminal::{align, print_text};
use crate::tools::remote::Remote;

const COLUMNS: [&str; 9] =
    ["NAME", "IDENTITY", "MODE", "SESSIONS", "REQUESTS/S", "VIOLATIONS", "PATH", "ZNODES", "DATA"];

pub(super) fn run(remote: &Remote) -> anyhow::Result<ExitCode> {
    let (lists, is_complete) = remote.ask_members(&remote.overview()?, None, &ListApps {})?;
    let list = AppList::merge(lists.into_iter().map(|(_, list)| list));
    if remote.json {
        print_text(&json_document(&list)?);
    } else if !list.applications.is_empty() {
        let head = COLUMNS.map(str::to_owned).to_vec();
        print_text(&align(&std::iter::once(head).chain(list.applications.iter().flat_map(rows)).collect::<Vec<_>>()));
        for (name, request) in
            list.applications.iter().filter_map(|app| Some((&app.name, app.recent_violation.as_ref()?)))
        {
            print_text(&format!("A recent violation of {}: {}\n", Safe(name), Safe(request)));
        }
    } else if is_complete {
        print_text("There are no applications. Add one with `zkd app add`.\n");
    }
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// One row for each path.
fn rows(app: &ListedApp) -> Vec<Vec<String>> {
    let count = |count: u64| count.to_string();
    let rate = usage(count(app.requests_per_second), app.max_rate.map(count), false);
    let mut first =
        [app.name.clone(), app.identity.clone(), app.mode.clone(), count(app.sessions), rate, count(app.violations)];
    let own = app.subtrees.iter().map(|tree| {
        let znodes = usage(count(tree.znodes), tree.max_znodes.map(count), tree.is_partial);
        [tree.path.clone(), znodes, usage(rounded_size(tree.bytes), tree.max_bytes.map(exact_size), tree.is_partial)]
    });
    let read = app.read_paths.iter().map(|path| [format!("{path} (read-only)"), String::new(), String::new()]);
    own.chain(read).map(|path| std::mem::take(&mut first).into_iter().chain(path).collect()).collect()
}

fn usage(used: String, max: Option<String>, is_partial: bool) -> String {
    format!(
        "{}{used}{}",
        if is_partial { "over " } else { "" },
        max.map(|max| format!(" of {max}")).unwrap_or_default()
    )
}
