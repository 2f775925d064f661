//! Searches a container's volumes for a ZooKeeper database, whichever image wrote it.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use zkd_io::disk::VERSION_DIR;

/// A volume may be a whole file server, and the start must not wait for that. Those of ZooKeeper have a few dozen entries outside
/// of `version-2`.
const ENTRIES_MAX: usize = 20_000;

/// The result for one volume.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Search {
    /// The directory whose `version-2` has data, or is closed to this user.
    Found(PathBuf),
    Nothing,
    /// It has too many entries, or this user may not read a directory in it.
    Incomplete,
}

/// Looks at the directories nearest to the top first, and follows no links.
pub(super) fn search(volume: &Path) -> Search {
    if volume.ends_with(VERSION_DIR)
        && let Some(parent) = volume.parent().filter(|parent| has_data(parent))
    {
        return Search::Found(parent.to_owned());
    }
    let mut waiting = VecDeque::from([volume.to_owned()]);
    let mut entries_left = ENTRIES_MAX;
    let mut has_read_all = true;
    while let Some(dir) = waiting.pop_front() {
        let database = dir.join(VERSION_DIR);
        if has_data(&dir) || database.is_dir() && fs::read_dir(&database).is_err() {
            return Search::Found(dir);
        }
        let entries = fs::read_dir(&dir);
        has_read_all &= entries.is_ok() || !dir.is_dir() || dir.ends_with("lost+found");
        for entry in entries.into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                waiting.push_back(entry.path());
            }
        }
    }
    if has_read_all && entries_left > 0 { Search::Nothing } else { Search::Incomplete }
}

/// Whether the directory has a transaction log or a snapshot. `snapshot.0` is the empty database.
pub(super) fn has_data(dir: &Path) -> bool {
    let is_data = |name: &String| name.starts_with("log.") || name.starts_with("snapshot.") && name != "snapshot.0";
    database_files(dir).iter().any(is_data)
}

pub(super) fn database_files(dir: &Path) -> Vec<String> {
    file_names(&dir.join(VERSION_DIR))
}

pub(super) fn file_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_database_with_data_is_found() {
        let volume = tempfile::tempdir().expect("a directory");
        let volume = volume.path();
        let write = |name: &str| {
            let file = volume.join(name);
            fs::create_dir_all(file.parent().expect("in the volume")).expect("created");
            fs::write(file, "").expect("written");
        };
        for name in ["logs/log.1", "new/version-2/snapshot.0", "old/version-2.broken/log.1"] {
            write(name);
        }
        std::os::unix::fs::symlink(".", volume.join("loop")).expect("linked");
        assert_eq!(search(volume), Search::Nothing);
        write("a/b/c/version-2/log.1");
        assert_eq!(search(volume), Search::Found(volume.join("a/b/c")));
        assert_eq!(search(&volume.join("a/b/c/version-2")), Search::Found(volume.join("a/b/c")));
    }
}
