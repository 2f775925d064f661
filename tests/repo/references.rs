//! Checks that references in code and documents are valid: to files, headings, and sections of pages about the
//! protocols ("zab.md 4.1").

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::texts::{Text, texts};
use crate::{complain, root};

const PROTOCOL: &str = "docs/internals/protocol";
/// A comment may name a page in one of these folders without its path.
const FOLDERS_OF_PAGES: [&str; 7] =
    ["", "docs", "docs/operator-guide", "docs/application-guide", "docs/reference", "docs/internals", PROTOCOL];
const LEAD_NOWHERE: &str = "references that lead nowhere";

fn protocol_page(name: &str) -> String {
    fs::read_to_string(root().join(PROTOCOL).join(name)).unwrap_or_default()
}

fn headings(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim())
}

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// The section numbers at the beginning of a text: "4.1, 5 and 7 to 9" has four.
fn sections(mut text: &str) -> Vec<&str> {
    let mut sections = Vec::new();
    loop {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let section = text[..end].trim_end_matches('.');
        if section.is_empty() {
            return sections;
        }
        sections.push(section);
        let rest = &text[end..];
        let Some(next) = [", ", " and ", " to "].iter().find_map(|between| rest.strip_prefix(between)) else {
            return sections;
        };
        text = next;
    }
}

#[test]
fn references_to_sections_of_protocol_pages_are_valid() {
    let pages = fs::read_dir(root().join(PROTOCOL)).unwrap().map(|entry| entry.unwrap().file_name());
    let pages: Vec<_> = pages.map(|name| name.into_string().unwrap()).collect();
    let mut complaints = Vec::new();
    for page in &pages {
        let text = protocol_page(page);
        let numbers: BTreeSet<_> = headings(&text)
            .filter_map(|heading| heading.split(' ').next())
            .map(|word| word.trim_end_matches('.'))
            .collect();
        let wanted = format!("{page} ");
        for Text { path, text } in texts() {
            let found = text.match_indices(&wanted).flat_map(|(at, _)| sections(&text[at + wanted.len()..]));
            let lost = found.filter(|section| !numbers.contains(section));
            complaints.extend(lost.map(|section| format!("{}: {page} {section}", path.display())));
        }
    }
    complain(LEAD_NOWHERE, &complaints);
}

#[test]
fn references_to_markdown_files_are_valid() {
    let mut complaints = Vec::new();
    for Text { path, text } in texts() {
        let beside = path.parent().unwrap();
        for (end, _) in text.match_indices(".md") {
            let is_part = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
            let start = text[..end].rfind(|c| !is_part(c)).map_or(0, |at| at + 1);
            let (name, more) = (&text[start..end + 3], text[end + 3..].chars().next());
            let is_name = end > start && !more.is_some_and(char::is_alphanumeric) && !name.starts_with('/');
            let exists = |folder: &Path| root().join(folder).join(name).is_file();
            if is_name && !exists(beside) && !FOLDERS_OF_PAGES.map(Path::new).into_iter().any(exists) {
                complaints.push(format!("{}: {name}", path.display()));
            }
        }
    }
    complain(LEAD_NOWHERE, &complaints);
}

#[test]
fn markdown_links_are_valid() {
    let mut complaints = Vec::new();
    for page in texts().iter().filter(|text| text.is_markdown()) {
        // What is between two fences is code.
        let prose = page.text.split("\n```").step_by(2);
        let links = prose.flat_map(|part| part.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://") && !link.contains(['=', ' '])) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let file =
                if file.is_empty() { root().join(&page.path) } else { root().join(&page.path).with_file_name(file) };
            let has_heading =
                || fs::read_to_string(&file).is_ok_and(|text| headings(&text).any(|h| anchor(h) == heading));
            if !file.exists() || !heading.is_empty() && !has_heading() {
                complaints.push(format!("{}: {link}", page.path.display()));
            }
        }
    }
    complain(LEAD_NOWHERE, &complaints);
}
