//! The console's static files, which are embedded in the binary.

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

macro_rules! asset {
    ($name:literal, $kind:expr) => {
        ($name, $kind, include_str!(concat!("../../console/", $name)))
    };
}

const ASSETS: &[(&str, &str, &str)] = &[
    asset!("index.html", "text/html; charset=utf-8"),
    asset!("console.css", STYLE),
    asset!("access.js", SCRIPT),
    asset!("acl.js", SCRIPT),
    asset!("actions.js", SCRIPT),
    asset!("api.js", SCRIPT),
    asset!("applications.js", SCRIPT),
    asset!("chart.js", SCRIPT),
    asset!("conflict.js", SCRIPT),
    asset!("contents.js", SCRIPT),
    asset!("data.js", SCRIPT),
    asset!("deletion.js", SCRIPT),
    asset!("dialog.js", SCRIPT),
    asset!("dom.js", SCRIPT),
    asset!("editor.js", SCRIPT),
    asset!("ensemble.js", SCRIPT),
    asset!("events.js", SCRIPT),
    asset!("feed.js", SCRIPT),
    asset!("history.js", SCRIPT),
    asset!("links.js", SCRIPT),
    asset!("locked.js", SCRIPT),
    asset!("main.js", SCRIPT),
    asset!("member.js", SCRIPT),
    asset!("operation.js", SCRIPT),
    asset!("overview.js", SCRIPT),
    asset!("session.js", SCRIPT),
    asset!("sessions.js", SCRIPT),
    asset!("top.js", SCRIPT),
    asset!("trace.js", SCRIPT),
    asset!("tree.js", SCRIPT),
    asset!("words.js", SCRIPT),
    asset!("vendor/uplot/uPlot.esm.js", SCRIPT),
    asset!("vendor/uplot/uPlot.min.css", STYLE),
];

/// The media type and the text of a file.
pub(super) fn find(name: &str) -> Option<(&'static str, &'static str)> {
    ASSETS.iter().find(|(known, ..)| *known == name).map(|(_, kind, text)| (*kind, *text))
}
