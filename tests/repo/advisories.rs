//! SECURITY.md names a test for each advisory of Apache ZooKeeper, and zkd reports the version that it is tested against.

use std::fs;

use crate::{complain, root};

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_default()
}

/// The name and the file in a link such as ``[`name`](file)``.
fn named_test(link: &str) -> Option<(&str, &str)> {
    let (name, rest) = link.split_once("`](")?;
    Some((name, rest.split_once(')')?.0))
}

#[test]
fn each_advisory_names_tests_that_exist() {
    let page = read("SECURITY.md");
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| CVE-")).collect();
    assert!(!rows.is_empty(), "SECURITY.md has no advisories");
    let mut complaints = Vec::new();
    for row in rows {
        let last_cell = row.trim_end_matches(" |").rsplit(" | ").next().unwrap_or_default();
        let tests: Vec<_> = last_cell.split("[`").filter_map(named_test).collect();
        if tests.is_empty() {
            complaints.push(format!("no test in {row}"));
        }
        for (name, file) in tests {
            if !read(file).contains(&format!(" {name}(")) {
                complaints.push(format!("{file} has no {name}"));
            }
        }
    }
    complain("advisories in SECURITY.md", &complaints);
}

#[test]
fn the_reported_version_is_the_tested_release_of_3_9() {
    let pom = read("tests/pom.xml");
    let (_, rest) = pom.split_once("<zookeeper.version>3.9.").expect("a profile for 3.9");
    let (patch, _) = rest.split_once('<').expect("the end of the element");
    let wanted = format!("\"3.9.{patch}-zkd\"");
    assert!(read("src/server/admin/mod.rs").contains(&wanted), "VERSION must begin with {wanted}");
}
