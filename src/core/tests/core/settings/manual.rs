//! Generates the tables and lists of docs/reference/configuration.md from the table of settings, and tests that the page is current.
//!
//! Each replaces the paragraph after a comment such as `<!-- settings: basics -->`.

use std::path::Path;
use std::{env, fs};

use zkd_core::config::{InApache, Key, KeyDefault, MatchBy, WITHOUT_EFFECT};

/// Lists are wrapped at this column.
const WIDTH: usize = 120;

fn list(names: &[&str]) -> String {
    let mut lines: Vec<String> = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let item = format!("`{name}`{}", if at + 1 == names.len() { '.' } else { ',' });
        match lines.last_mut().filter(|line| line.len() + item.len() < WIDTH) {
            Some(line) => line.extend([" ", &item]),
            None => lines.push(item),
        }
    }
    lines.join("\n")
}

/// Whether a key means the same as one that begins with `ssl.`, whose row stands for both.
fn is_counterpart(key: &Key) -> bool {
    key.topic == "tls" && ["ssl.quorum.", "metricsProvider."].iter().any(|start| key.name().starts_with(start))
}

fn table(topic: &str) -> String {
    let keys: Vec<_> = Key::all().filter(|key| key.topic == topic && !is_counterpart(key)).collect();
    assert!(!keys.is_empty(), "no key has the topic {topic}");
    let rows = keys.chunk_by(|one, next| one.description == next.description).map(|keys| {
        let names: Vec<_> = keys.iter().flat_map(|key| &key.names).map(|name| format!("`{name}`")).collect();
        let mark = match keys[0].in_apache {
            InApache::Absent => " (zkd)",
            InApache::BareProperty => " (-D)",
            InApache::Property | InApache::File(_) => "",
        };
        let default = match keys[0].default {
            KeyDefault::Unset => "none".to_owned(),
            KeyDefault::Value(text) => format!("`{text}`"),
            KeyDefault::Described(words) => words.to_owned(),
        };
        format!("\n| {}{mark} | {default} | {} |", names.join(", "), keys[0].description.replace('|', "\\|"))
    });
    "| Key | Default | Description |\n| --- | --- | --- |".to_owned() + &rows.collect::<String>()
}

fn generated(name: &str) -> String {
    let is_open = |by| matches!(by, MatchBy::Value | MatchBy::Limit | MatchBy::Admission);
    match name {
        "must match" => list(&Key::names_of(|key| key.must_match.is_some_and(is_open))),
        "must match, for operators" => list(&Key::names_of(|key| key.must_match.is_some_and(|by| !is_open(by)))),
        "shared" => list(&Key::names_of(|key| key.is_shared)),
        "reloadable, not shared" => list(&Key::names_of(|key| key.is_reloadable && !key.is_shared)),
        "secret" => list(&Key::names_of(|key| key.is_secret)),
        "metrics with TLS" => list(&Key::names_of(|key| is_counterpart(key) && key.name().starts_with("metrics"))),
        "without effect" => list(WITHOUT_EFFECT),
        topic => table(topic),
    }
}

fn with_generated_parts(page: &str) -> String {
    let mut paragraphs: Vec<_> = page.split("\n\n").map(str::to_owned).collect();
    for at in 1..paragraphs.len() {
        if let Some(name) =
            paragraphs[at - 1].strip_prefix("<!-- settings: ").and_then(|rest| rest.strip_suffix(" -->"))
        {
            paragraphs[at] = generated(name);
        }
    }
    paragraphs.join("\n\n")
}

#[test]
fn the_manual_is_current_and_has_every_key() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    let page = with_generated_parts(&fs::read_to_string(&file).expect("read"));
    if env::var_os("UPDATE_SETTINGS").is_some_and(|value| value == "1") {
        fs::write(&file, &page).expect("written");
    }
    let is_current = fs::read_to_string(&file).is_ok_and(|text| text == page);
    assert!(
        is_current,
        "docs/reference/configuration.md is stale; run UPDATE_SETTINGS=1 cargo test --test core settings::"
    );
    for key in Key::all() {
        assert!(page.contains(&format!("<!-- settings: {} -->", key.topic)), "no table has {}", key.name());
    }
}
