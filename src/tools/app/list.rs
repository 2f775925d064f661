//! `zkd app list` and `zkd app show`.

use std::process::ExitCode;

use anyhow::Context;
use serde::Serialize;
use zkd_client::admin_api::{AppList, ListApps, ListedApp};
use zkd_core::config::{exact_size, rounded_size};
use zkd_io::terminal::print_text;
use zkd_io::terminal::safe_text::Safe;

use crate::common::contract::list_document;
use crate::common::remote::Remote;
use crate::common::table::align;

const COLUMNS: [&str; 9] =
    ["NAME", "IDENTITY", "MODE", "SESSIONS", "REQUESTS/S", "VIOLATIONS", "PATH", "ZNODES", "DATA"];

/// The applications, the members' gaps in enforcement, and whether all members have responded.
fn gather(remote: &Remote) -> anyhow::Result<(AppList, Vec<String>, bool)> {
    let overview = remote.overview()?;
    let (lists, is_complete) = remote.ask_members(&overview, None, &ListApps {})?;
    Ok((AppList::merge(lists.into_iter().map(|(_, list)| list)), overview.gaps_in_enforcement(), is_complete))
}

#[derive(Serialize)]
struct WithGaps<'a, T> {
    #[serde(flatten)]
    shown: T,
    not_enforced: &'a [String],
}

fn print_problems(applications: &[ListedApp], gaps: &[String]) {
    for app in applications {
        let name = Safe(&app.name);
        app.recent_violation
            .iter()
            .for_each(|request| print_text(&format!("A recent violation of {name}: {}\n", Safe(request))));
        for path in &app.full_paths {
            print_text(&format!("{name} cannot write below {}: its quota is full.\n", Safe(path)));
        }
    }
    gaps.iter().for_each(|gap| print_text(&format!("{}\n", Safe(gap))));
}

pub(super) fn show(remote: &Remote, name: &str) -> anyhow::Result<ExitCode> {
    let (list, gaps, is_complete) = gather(remote)?;
    let app = list.applications.into_iter().find(|app| app.name == name);
    let app = app.with_context(|| format!("there is no application {name:?}; `zkd app list` shows them"))?;
    if remote.json {
        print_text(&list_document(&WithGaps { shown: &app, not_enforced: &gaps }, is_complete)?);
    } else {
        let cells =
            rows(&app).into_iter().flat_map(|row| COLUMNS.into_iter().zip(row)).filter(|(_, cell)| !cell.is_empty());
        print_text(&align(&cells.map(|(column, cell)| vec![column.to_owned(), cell]).collect::<Vec<_>>()));
        print_problems(&[app], &gaps);
    }
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(super) fn run(remote: &Remote) -> anyhow::Result<ExitCode> {
    let (list, gaps, is_complete) = gather(remote)?;
    if remote.json {
        print_text(&list_document(&WithGaps { shown: &list, not_enforced: &gaps }, is_complete)?);
    } else if !list.applications.is_empty() {
        let head = COLUMNS.map(str::to_owned).to_vec();
        print_text(&align(&std::iter::once(head).chain(list.applications.iter().flat_map(rows)).collect::<Vec<_>>()));
    } else if is_complete {
        print_text("There are no applications. Add one with `zkd app add`.\n");
    }
    if !remote.json {
        print_problems(&list.applications, &gaps);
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
