//! `wchs`, `wchc`, `wchp`: the data watches, by session and by path. As in Apache, child watches are not shown.

use zkd_core::database::watch::{WatchKind, WatchTable, WatcherId};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::text::is_harmful;

use super::json::{Fields, JsonContainer, field};
use super::path_reader::PathReader;
use super::sliced::{ENTRIES_AT_ONCE, ReportForm, ReportWriter, SLICE_BYTES, SortedBatches};
use super::view::ServerView;

pub(super) fn wchs(view: &ServerView) -> String {
    let summary = with_watches(view, WatchTable::summary);
    let (watchers, paths, total) = (summary.watchers, summary.paths, summary.total);
    format!("{watchers} connections watching {paths} paths\nTotal watches:{total}\n")
}

/// Replaces harmful characters in a watched path. Clients can watch paths that do not exist, with any characters, and a line
/// break would let them forge lines of the report.
pub(super) fn one_line(path: &str) -> String {
    path.replace(is_harmful, "?")
}

/// `watch_summary`.
pub(super) fn summary(view: &ServerView) -> Fields {
    let summary = with_watches(view, WatchTable::summary);
    vec![
        field("num_connections", summary.watchers),
        field("num_paths", summary.paths),
        field("num_total_watches", summary.total),
    ]
}

/// `wchc` and `watches`.
pub(super) async fn by_session(view: &ServerView, reader: &PathReader, form: ReportForm, out: &mut ReportWriter) {
    if form == ReportForm::Json {
        out.open("session_id_to_watched_paths", JsonContainer::Object);
    }
    for watcher in with_watches(view, WatchTable::watcher_ids) {
        put_watcher(view, reader, watcher, form, out).await;
    }
    end(form, out);
}

async fn put_watcher(
    view: &ServerView,
    reader: &PathReader,
    watcher: WatcherId,
    form: ReportForm,
    out: &mut ReportWriter,
) {
    let Some(session) = session_of(view, watcher) else { return };
    let mut slots = with_watches(view, |watches| watches.slots_of(watcher)).peekable();
    let mut has_begun = false;
    while slots.peek().is_some() {
        let mut paths = with_watches(view, |watches| next_paths(watches, watcher, &mut slots));
        paths.retain(|path| reader.may_name(&view.database.read(), path));
        // Another client may have taken over the watcher's number.
        if session_of(view, watcher) != Some(session) {
            break;
        }
        if !paths.is_empty() && !std::mem::replace(&mut has_begun, true) {
            match form {
                ReportForm::Text => out.line(session),
                ReportForm::Json => out.open(&session.0.to_string(), JsonContainer::List),
            }
        }
        for path in paths {
            match form {
                ReportForm::Text => out.line(format_args!("\t{}", one_line(&path))),
                ReportForm::Json => out.item(path),
            }
        }
        out.pause().await;
    }
    if has_begun && form == ReportForm::Json {
        out.close();
    }
}

/// Copies the paths of a watcher's next slots, for about one slice.
fn next_paths(watches: &WatchTable, watcher: WatcherId, slots: impl Iterator<Item = usize>) -> Vec<String> {
    let (mut paths, mut bytes) = (Vec::new(), 0);
    for path in slots.take(ENTRIES_AT_ONCE).filter_map(|slot| watches.data_path_of(watcher, slot)) {
        paths.push(path.to_owned());
        bytes += path.len();
        if bytes >= SLICE_BYTES {
            break;
        }
    }
    paths
}

/// `wchp` and `watches_by_path`.
pub(super) async fn by_path(view: &ServerView, reader: &PathReader, form: ReportForm, out: &mut ReportWriter) {
    if form == ReportForm::Json {
        out.open("path_to_session_ids", JsonContainer::Object);
    }
    let (slots, bytes) = with_watches(view, |watches| (watches.num_slots(), watches.path_bytes()));
    let mut paths = SortedBatches::<String>::new(slots, bytes);
    while paths.needs_pass() {
        for first in (0..slots).step_by(ENTRIES_AT_ONCE) {
            with_watches(view, |watches| {
                watches.data_paths_in(first..first + ENTRIES_AT_ONCE).for_each(|path| paths.offer(path));
            });
            out.pause().await;
        }
        for path in paths.end_pass() {
            if reader.may_name(&view.database.read(), &path) {
                put_path(view, &path, form, out).await;
            }
            out.pause().await;
        }
    }
    end(form, out);
}

async fn put_path(view: &ServerView, path: &str, form: ReportForm, out: &mut ReportWriter) {
    let watchers = with_watches(view, |watches| watches.watchers_of(WatchKind::Data, path));
    let sessions: Vec<_> = watchers.into_iter().filter_map(|(watcher, _)| session_of(view, watcher)).collect();
    match form {
        _ if sessions.is_empty() => {}
        ReportForm::Text => {
            out.line(one_line(path));
            out.each(sessions, |out, session| out.line(format_args!("\t{session}"))).await;
        }
        ReportForm::Json => {
            out.open(path, JsonContainer::List);
            out.each(sessions, |out, session| out.item(session.0)).await;
            out.close();
        }
    }
}

fn end(form: ReportForm, out: &mut ReportWriter) {
    match form {
        ReportForm::Text => out.line(""),
        ReportForm::Json => out.close(),
    }
}

fn with_watches<T>(view: &ServerView, look: impl FnOnce(&WatchTable) -> T) -> T {
    view.database.read().with_watches(look)
}

fn session_of(view: &ServerView, watcher: WatcherId) -> Option<SessionId> {
    let connection = view.database.read().watcher(watcher)?;
    Some(connection.lock().session())
}
