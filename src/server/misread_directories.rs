//! Finds data that an earlier server with the same configuration file has kept under another spelling of `dataDir` or
//! `dataLogDir`. Without this check, zkd would start with an empty database.
//!
//! Apache servers read the file as ISO-8859-1. The first release of zkd read it as UTF-8, with U+FFFD for invalid bytes.
//! Releases up to 0.6.0 removed any white space around a path, kept control characters, and read an escaped surrogate pair as two U+FFFD.

use std::path::{Path, PathBuf};

use zkd_core::config::{self, Config, ConfigNote, NoteLevel};
use zkd_io::disk::{VERSION_DIR, is_same};

const APACHE: &str = "Apache servers read";
const FIRST_RELEASE: &str = "the first release of zkd read";

/// Refuses an empty directory if there are data under another spelling of it, and adds a warning if both have data. `config` is
/// the result of `overrides` and of the file `name` with the content `bytes`.
pub(super) fn check(
    config: &mut Config,
    name: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
) -> anyhow::Result<()> {
    // The whole file is parsed again, because a path does not show which of its characters were escapes or overrides.
    let is_utf8 = str::from_utf8(bytes).is_ok();
    let first = if is_utf8 { None } else { Config::parse(name, &String::from_utf8_lossy(bytes), overrides).ok() };
    let (first_data_dir, first_log_dir) =
        first.map_or((None, None), |first| (Some(first.data_dir), first.data_log_dir));
    let directories = [
        ("dataDir", Some(&config.data_dir), first_data_dir),
        ("dataLogDir", config.data_log_dir.as_ref(), first_log_dir),
    ];
    for (key, dir, of_first_release) in directories {
        let Some(dir) = dir else { continue };
        let has_other_data = |other: &Path| has_data(other) && !is_same(other, dir).unwrap_or(false);
        // 0.6.0 may have served those data until now, so they are not passed over even if `dir` has some.
        if let Some(other) = paths_of_0_6_0(dir).into_iter().find(|other| has_other_data(other)) {
            anyhow::bail!(
                "{key} is {dir:?}, but there are data in {other:?}, which is how zkd 0.6.0 read that line; zkd does not start. If \
                 that release has served from there, write that path into {name}, with a / at its end. Otherwise move that directory away"
            );
        }
        let of_apache = config::java_path_variants(&dir.to_string_lossy()).into_iter().map(PathBuf::from);
        let of_first_release = of_first_release.into_iter().map(|other| (other, FIRST_RELEASE));
        let mut others = of_first_release.chain(of_apache.map(|other| (other, APACHE)));
        let Some((other, reader)) = others.find(|(other, _)| has_other_data(other)) else {
            continue;
        };
        let is_empty = !has_data(dir);
        let link = format!("{} a symbolic link to {}", for_link(dir).display(), for_link(&other).display());
        let dir = dir.display();
        let other = other.display();
        let reason = format!("because {reader} non-ASCII characters in this file differently");
        anyhow::ensure!(
            !is_empty,
            "{key}: {dir} is empty, and the data are in {other}, {reason}; zkd does not start; make {link}, \
             so that a rollback finds the data too"
        );
        let text = format!(
            "{key}: there are also data in {other}, {reason}; zkd uses only {dir}; if znodes are missing, they may be in \
             {other}; otherwise remove it"
        );
        config.notes.push(ConfigNote::new(NoteLevel::Warning, text));
    }
    Ok(())
}

/// What 0.6.0 may have made of the line that means `dir` now.
fn paths_of_0_6_0(dir: &Path) -> Vec<PathBuf> {
    let path = dir.to_string_lossy();
    let by_units =
        path.trim().encode_utf16().map(|unit| char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER));
    let mut paths = vec![PathBuf::from(path.trim()), by_units.collect::<String>().into()];
    // The path no longer shows a control character at the end of its line, such as the end-of-file mark of DOS.
    let whole = for_link(dir);
    let neighbours = whole.parent().and_then(|parent| parent.read_dir().ok()).into_iter().flatten().flatten();
    let is_same_name = |other: &PathBuf| {
        let other = other.to_string_lossy();
        other.ends_with(|c: char| c.is_ascii_control())
            && Path::new(other.trim_end_matches(|c: char| c <= ' ')) == whole
    };
    paths.extend(neighbours.map(|entry| entry.path()).filter(is_same_name));
    paths
}

/// A path as `ln -s` needs it: absolute, and without a slash at its end.
fn for_link(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

fn has_data(dir: &Path) -> bool {
    dir.join(VERSION_DIR).read_dir().is_ok_and(|mut files| files.next().is_some())
}
