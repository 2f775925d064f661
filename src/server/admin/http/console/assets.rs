//! The console's static files, which are embedded in the binary.

const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! asset {
    ($name:literal, $kind:expr) => {
        ($name, $kind, include_str!(concat!("../../console/", $name)))
    };
}

const ASSETS: [(&str, &str, &str); 10] = [
    asset!("index.html", "text/html; charset=utf-8"),
    asset!("console.css", "text/css; charset=utf-8"),
    asset!("api.js", SCRIPT),
    asset!("chart.js", SCRIPT),
    asset!("data.js", SCRIPT),
    asset!("dom.js", SCRIPT),
    asset!("ensemble.js", SCRIPT),
    asset!("main.js", SCRIPT),
    asset!("tree.js", SCRIPT),
    asset!("words.js", SCRIPT),
];

/// The media type and the text of a file.
pub(super) fn find(name: &str) -> Option<(&'static str, &'static str)> {
    ASSETS.iter().find(|(known, ..)| *known == name).map(|(_, kind, text)| (*kind, *text))
}
