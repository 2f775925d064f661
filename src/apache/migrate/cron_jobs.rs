//! Finds cron jobs and systemd services that delete a server's files by their own rule.
//!
//! Apache's rule of thumb, to keep the newest three snapshots and logs, does not hold for zkd, which has several logs for one
//! snapshot. zkCleanup.sh and `PurgeTxnLog` are safe.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Files and directories with jobs, below the root.
const PLACES: [&str; 10] = [
    "etc/crontab",
    "etc/cron.d",
    "etc/cron.hourly",
    "etc/cron.daily",
    "etc/cron.weekly",
    "etc/cron.monthly",
    "etc/crontabs",
    "var/spool/cron",
    "var/spool/cron/crontabs",
    "etc/systemd/system",
];
const DELETING_WORDS: [&str; 6] = ["rm", "-delete", "unlink", "tmpwatch", "tmpreaper", "shred"];
/// No more than this is read of a file, bytes.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// A warning for each job below `root` that names one of `data_dirs` and deletes files, itself or in a script that it calls.
pub(super) fn warnings(root: &Path, data_dirs: &[&Path]) -> Vec<String> {
    let dirs: Vec<_> =
        data_dirs.iter().flat_map(|dir| [Some(dir.to_path_buf()), fs::canonicalize(dir).ok()]).flatten().collect();
    let names_data = |word: &str| word.contains("version-2") || dirs.iter().any(|dir| Path::new(word).starts_with(dir));
    let deletes = |word: &str| DELETING_WORDS.contains(&word.rsplit('/').next().unwrap_or(word));
    let is_cleanup = |file: &PathBuf| {
        let text = commands(file);
        // A crontab has a job on each line. In a script or a unit, lines share their variables.
        let is_table = !text.starts_with("#!") && file.extension().is_none_or(|extension| extension != "service");
        let variables: String = text.lines().filter(|line| is_assignment(line)).flat_map(|line| [line, "\n"]).collect();
        let jobs = if is_table { text.lines().collect() } else { vec![&*text] };
        jobs.into_iter().any(|job| {
            let scripts = words(job).filter_map(|word| Some(commands(&root.join(word.strip_prefix('/')?))));
            let scripts: String =
                scripts.filter(|script| script.starts_with("#!") && !script.contains("PurgeTxnLog")).collect();
            let all = [job, &variables, &scripts].join("\n");
            words(&all).any(names_data) && words(&all).any(deletes)
        })
    };
    let warning = |file: PathBuf| {
        format!(
            "{} seems to delete snapshots or logs. zkd writes several logs for one snapshot, so a job that keeps a number of \
             files, or the files of some days, can delete what a start needs; replace it by autopurge.purgeInterval or zkCleanup.sh",
            file.display()
        )
    };
    PLACES.iter().flat_map(|place| files_at(&root.join(place))).filter(is_cleanup).map(warning).collect()
}

fn files_at(place: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(place) else { return vec![place.to_owned()] };
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    files.sort();
    files
}

/// The text of a file without its comments. It is empty if the file cannot be read.
fn commands(file: &Path) -> String {
    let mut bytes = Vec::new();
    if file.is_file() {
        let _unreadable = File::open(file).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    }
    let text = String::from_utf8_lossy(&bytes);
    let is_command = |line: &&str| line.starts_with("#!") || !line.trim_start().starts_with('#');
    text.lines().filter(is_command).flat_map(|line| [line, "\n"]).collect()
}

fn is_assignment(line: &str) -> bool {
    line.split_once('=').is_some_and(|(name, _)| name.trim().chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || "\"'`=;|&()<>".contains(c)).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_that_delete_data_files_are_named_and_others_are_not() {
        let root = tempfile::tempdir().expect("a directory");
        for (name, text) in [
            ("etc/cron.d/count", "0 3 * * * zk ls -t /data/zk/version-2/log.* | tail -n +4 | xargs /bin/rm -f\r\n"),
            ("etc/cron.daily/age", "#!/bin/sh\nDIR=\"/data/zk\"\nfind $DIR -mtime +7 -delete\n"),
            ("var/spool/cron/crontabs/zk", "@daily /opt/clean.sh /data/zk\n"),
            ("etc/systemd/system/clean.service", "[Service]\nExecStart=/opt/clean.sh /data/zk/\n"),
            ("opt/clean.sh", "#!/bin/bash\ncd $1 && rm $(ls -t */log.* | sed 1,3d)\n"),
            ("etc/crontab", "# 0 3 * * * root rm /data/zk/x\n@daily root du /data/zk\n@daily root rm /data/zk2/old\n"),
            ("etc/cron.d/purge", "@daily zk /opt/zk/bin/zkCleanup.sh /data/zk -n 3\n"),
        ] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("below the root"))
                .and_then(|()| fs::write(&path, text))
                .expect("writes");
        }
        let found = warnings(root.path(), &[Path::new("/data/zk")]);
        let names: Vec<_> = found.iter().filter_map(|text| text.split(' ').next()?.rsplit('/').next()).collect();
        assert_eq!(names, ["count", "age", "zk", "clean.service"]);
    }
}
