//! Finds cron jobs and systemd services that delete a server's files by their own rule, cron jobs that watch Apache's process, and
//! the texts in which other parts of the check look.
//!
//! Apache's rule of thumb, to keep the newest three snapshots and logs, does not hold for zkd, which has several logs for one
//! snapshot. zkCleanup.sh and `PurgeTxnLog` are safe.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Files and directories with jobs, below the root.
const PLACES: [&str; 11] = [
    "etc/crontab",
    "etc/cron.d",
    "etc/cron.hourly",
    "etc/cron.daily",
    "etc/cron.weekly",
    "etc/cron.monthly",
    "etc/crontabs",
    "var/spool/cron",
    "var/spool/cron/crontabs",
    UNITS,
    // The options of zkd-backup.service.
    "etc/default/zkd-backup",
];
/// Where an operator's own scripts are, if a job calls them without a path.
const SCRIPT_DIRS: [&str; 2] = ["/usr/local/bin", "/usr/local/sbin"];
const UNITS: &str = "etc/systemd/system";
/// What people search for to find Apache's main class with `ps` or `jps`.
const APACHES_PROCESS: &str = "QuorumPeer";
/// Words with which a command removes the files that it is given, or replaces them by others.
const REMOVING_WORDS: [&str; 13] = [
    "rm",
    "-delete",
    "unlink",
    "tmpwatch",
    "tmpreaper",
    "shred",
    "mv",
    "truncate",
    "gzip",
    "bzip2",
    "xz",
    "--rm",
    "--remove-source-files",
];
const COMPRESSORS: [&str; 3] = ["gzip", "bzip2", "xz"];
/// After a compressor, these make it keep its input.
const KEEPING_WORDS: [&str; 2] = ["-c", "-k"];
/// No more than this is read of a file, bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// A warning for each job below `root` that removes snapshots or logs of `data_dirs`, itself or in a script that it calls.
pub(super) fn warnings(root: &Path, data_dirs: &[&Path]) -> Vec<String> {
    let data_dirs: Vec<_> = data_dirs.iter().flat_map(|dir| [dir.to_path_buf(), real_path(root, dir)]).collect();
    let is_cleanup = |file: &&PathBuf| {
        JobReader { root, data_dirs: &data_dirs, variables: BTreeSet::new(), dir: None, may_call: true }
            .removes_data(&commands(file))
    };
    let warning = |file: &PathBuf| {
        format!(
            "{} seems to delete snapshots or logs. zkd writes several logs for one snapshot, so a job that keeps a number of \
             files, or the files of some days, can delete what a start needs; replace it by autopurge.purgeInterval or zkCleanup.sh",
            file.display()
        )
    };
    let jobs = jobs(root);
    let watchdogs = jobs.iter().filter(|file| !file.starts_with(root.join(UNITS)) && names_process(root, file));
    let watchdogs = watchdogs.map(|file| {
        format!(
            "{} seems to start or look for the process QuorumPeerMain, but zkd's is called zkd; change the job to \
             use `zkServer.sh status`",
            file.display()
        )
    });
    jobs.iter().filter(is_cleanup).map(warning).chain(watchdogs).collect()
}

/// The crontabs, periodic scripts and units below `root`.
pub(super) fn jobs(root: &Path) -> Vec<PathBuf> {
    PLACES.iter().flat_map(|place| files_at(&root.join(place))).collect()
}

/// The texts of a job and of the scripts that it calls, without comments and quotes.
pub(super) fn texts(root: &Path, job: &Path) -> Vec<String> {
    let text = commands(job).replace(';', " ; ");
    // `join` leaves an absolute path as it is.
    let paths: BTreeSet<_> = words(&text).flat_map(|word| SCRIPT_DIRS.map(|dir| Path::new(dir).join(word))).collect();
    let called = paths.iter().filter_map(|path| path.strip_prefix("/").ok()).map(|path| root.join(path));
    let scripts = called.filter(|file| is_script(file) && !file.ends_with("zkServer.sh"));
    let mut texts: Vec<_> = scripts.map(|file| commands(&file)).collect();
    texts.push(text);
    texts
}

/// Whether a job, or a script that it calls, has the name of Apache's process.
fn names_process(root: &Path, job: &Path) -> bool {
    // `[Q]uorumPeerMain` keeps grep from finding itself.
    texts(root, job).iter().any(|text| text.replace(['[', ']'], "").contains(APACHES_PROCESS))
}

/// Follows the data directories through a crontab, a unit or a shell script, roughly.
struct JobReader<'a> {
    root: &'a Path,
    data_dirs: &'a [PathBuf],
    /// The variables that lead to the data.
    variables: BTreeSet<String>,
    /// The argument of the last `cd`.
    dir: Option<String>,
    /// Whether scripts that this one calls are read too.
    may_call: bool,
}

impl JobReader<'_> {
    fn removes_data(&mut self, text: &str) -> bool {
        let is_script = text.starts_with("#!");
        text.replace("\\\n", " ").lines().any(|line| {
            self.dir.take_if(|_| !is_script);
            line.replace("&&", ";").replace("||", ";").split(';').any(|pipeline| self.pipeline_removes_data(pipeline))
        })
    }

    fn pipeline_removes_data(&mut self, pipeline: &str) -> bool {
        let all: Vec<_> = words(pipeline).collect();
        let is_in_data = self.dir.as_deref().is_some_and(|dir| self.is_data(dir));
        let is_data = |word: &&str| self.is_data(word) || is_in_data && is_data_pattern(word.trim_start_matches("./"));
        // `find` may look for other files there.
        let names = || all.windows(2).filter(|pair| matches!(pair[0], "-name" | "-iname")).map(|pair| pair[1]);
        let has_data = all.iter().any(is_data) && (names().next().is_none() || names().any(is_data_pattern));
        let removes = |command: &str| {
            let names = || words(command).map(|word| word.rsplit('/').next().unwrap_or(word));
            let has = |list: &[&str]| names().any(|name| list.contains(&name));
            let mut of_compressor = names().skip_while(|name| !COMPRESSORS.contains(name));
            has(&REMOVING_WORDS)
                && !of_compressor.any(|word| KEEPING_WORDS.contains(&word))
                && (has(&["xargs"]) || words(command).any(|word| is_data(&word)))
        };
        if has_data && pipeline.split('|').any(removes) {
            return true;
        }
        let assigned = pipeline.trim().trim_start_matches("export ").split_once('=').map(|(name, _)| name.trim());
        let bound =
            all.iter().skip_while(|word| !matches!(**word, "for" | "read")).skip(1).find(|word| !word.starts_with('-'));
        if has_data || pipeline.contains("dataDir") || pipeline.contains("dataLogDir") {
            self.variables.extend(assigned.into_iter().chain(bound.copied()).map(str::to_owned));
        }
        if let Some(dir) = all.iter().skip_while(|word| **word != "cd").nth(1) {
            self.dir = Some((*dir).to_owned());
        }
        self.may_call && all.iter().any(|word| self.call_removes_data(word, has_data))
    }

    fn call_removes_data(&self, word: &str, has_data: bool) -> bool {
        let path = Path::new(self.dir.as_deref().unwrap_or_default()).join(word);
        let Ok(file) = path.strip_prefix("/").map(|path| self.root.join(path)) else { return false };
        if !is_script(&file) {
            return false;
        }
        let arguments = ["1", "2", "@"].into_iter().filter(|_| has_data).map(str::to_owned);
        let variables = self.variables.iter().cloned().chain(arguments).collect();
        JobReader { variables, dir: None, may_call: false, ..*self }.removes_data(&commands(&file))
    }

    /// Whether a word names a data directory, or snapshots or logs in it.
    fn is_data(&self, word: &str) -> bool {
        if let Some(variable) = word.strip_prefix('$') {
            let (name, rest) = variable.split_once('/').unwrap_or((variable, ""));
            return self.variables.contains(name.trim_matches(['{', '}'])) && is_data_pattern(rest);
        }
        let (fixed, pattern) = word.split_at(word.find(['*', '?', '{', '[']).unwrap_or(word.len()));
        let is_below = |dir: &PathBuf, path: &Path| {
            path.strip_prefix(dir).is_ok_and(|rest| is_data_pattern(&(rest.to_string_lossy() + pattern)))
        };
        let matches = |dir: &PathBuf| {
            is_below(dir, Path::new(fixed))
                || is_below(dir, &real_path(self.root, Path::new(fixed)))
                || !pattern.is_empty() && fixed.len() > 1 && dir.to_string_lossy().starts_with(fixed)
        };
        word.starts_with('/') && self.data_dirs.iter().any(matches)
    }
}

/// Whether a relative path or pattern in a data directory can cover snapshots or logs.
fn is_data_pattern(path: &str) -> bool {
    let path = path.trim_start_matches("version-2").trim_start_matches("*/").trim_start_matches('/');
    matches!(path, "" | "." | "*" | "log*") || ["log.", "snap", "$"].iter().any(|start| path.starts_with(start))
}

/// Resolves the links in the part of `path` that exists.
fn real_path(root: &Path, path: &Path) -> PathBuf {
    let resolved = |existing: &Path| {
        let real = fs::canonicalize(root.join(existing.strip_prefix("/").ok()?)).ok()?;
        Some(Path::new("/").join(real.strip_prefix(root).ok()?).join(path.strip_prefix(existing).ok()?))
    };
    path.ancestors().find_map(resolved).unwrap_or_else(|| path.to_owned())
}

fn files_at(place: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(place) else { return vec![place.to_owned()] };
    let is_off = |file: &PathBuf| {
        let extension = file.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        matches!(extension, "disabled" | "bak" | "rpmsave") || extension.starts_with("dpkg-")
    };
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(|file| !is_off(file)).collect();
    files.sort();
    files
}

fn is_script(file: &Path) -> bool {
    let mut start = [0; 2];
    file.is_file() && File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *b"#!"
}

/// The text of a file without its comments. It is empty if the file cannot be read.
fn commands(file: &Path) -> String {
    let mut bytes = Vec::new();
    if file.is_file() {
        let _unreadable = File::open(file).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    }
    let text = String::from_utf8_lossy(&bytes).replace(['"', '\''], "");
    let is_command = |line: &&str| line.starts_with("#!") || !line.trim_start().starts_with('#');
    text.lines().filter(is_command).flat_map(|line| [line, "\n"]).collect()
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || "`=|&()<>".contains(c)).filter(|word| !matches!(*word, "" | "$"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a job with this text is named.
    fn is_named(file: &str, text: &str) -> bool {
        let root = tempfile::tempdir().expect("a directory");
        let script = "#!/bin/bash\ncd \"$1\"/version-2\nrm $(ls -t log.* | sed 1,3d)\n";
        for (name, text) in [(file, text), ("opt/clean.sh", script), ("data/zk/myid", "1")] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("below the root"))
                .and_then(|()| fs::write(&path, text))
                .expect("writes");
        }
        std::os::unix::fs::symlink("data/zk", root.path().join("link")).expect("links");
        !warnings(&root.path().canonicalize().expect("there"), &[Path::new("/data/zk")]).is_empty()
    }

    #[test]
    fn jobs_that_remove_data_files_are_named() {
        for job in [
            "ls -t /data/zk/version-2/log.* | tail -n +4 | xargs /bin/rm -f\r",
            "find /data/zk/ -name 'log.*' -mtime +1 -exec gzip {} +",
            "find /link/version-2 -type f -mtime +7 -delete",
            "find /data/z* -mtime +7 | xargs -r mv -t /archive",
            "cd /data/zk/version-2 && ls -t snapshot.* | sed 1,3d | xargs rm",
            "cd /opt && ./clean.sh /data/zk",
            "sh -c 'rm /data/zk/version-2/log.1*'",
            "flock /run/lock -c 'find /data/zk -mtime +7 -delete'",
        ] {
            assert!(is_named("etc/cron.d/zk", &format!("0 3 * * * zookeeper {job}\n")), "{job}");
        }
        for script in [
            "DIR=\"/data/zk\"\nfind ${DIR}/version-2 \\\n -mtime +7 -delete",
            "d=$(grep ^dataDir /etc/zoo.cfg | cut -d= -f2)\nfor f in $(ls -t $d/*/log.*); do\n rm -f \"$f\"\ndone",
            "ls -t /data/zk/version-2/snapshot.* | while read -r f; do rm $f; done",
        ] {
            assert!(is_named("etc/cron.daily/zk", &format!("#!/bin/sh\n{script}\n")), "{script}");
        }
        assert!(is_named("etc/systemd/system/clean.service", "[Service]\nExecStart=/opt/clean.sh /data/zk/\n"));
    }

    #[test]
    fn cron_jobs_that_look_for_apaches_process_are_named() {
        assert!(is_named("etc/cron.d/zk", "* * * * * root ps ax | grep '[Q]uorumPeerMain' || zkServer.sh restart\n"));
        assert!(!is_named("etc/cron.d/zk", "* * * * * root zkServer.sh status || zkServer.sh restart\n"));
        assert!(!is_named("etc/systemd/system/zk.service", "[Service]\nExecStart=java QuorumPeerMain zoo.cfg\n"));
    }

    #[test]
    fn harmless_jobs_are_not() {
        for job in [
            "/opt/zk/bin/zkCleanup.sh /data/zk -n 3; rm -f /tmp/lock",
            "tar czf /backup/zk.tgz /data/zk && find /backup -mtime +7 -delete",
            "tar c /data/zk | gzip > /backup/zk.tgz",
            "rm -f /data/zk/zookeeper_server.pid /data/zk/java_pid*.hprof /data/zk2/log.1",
            "find /data/zk/logs -mtime +7 -delete",
            "find /data/zk -name '*.out' -delete",
            "find /backup/zk/version-2 -name 'snapshot.*' -delete",
            "/opt/clean.sh /backup/zk",
            "gzip -c /data/zk/version-2/log.1 >/backup/log.gz",
        ] {
            assert!(!is_named("etc/cron.d/zk", &format!("0 3 * * * zookeeper {job}\n")), "{job}");
        }
        assert!(!is_named("etc/crontab", "# 0 3 * * * root rm /data/zk/version-2/log.*\n"));
        assert!(!is_named("etc/cron.d/zk.disabled", "0 3 * * * root rm /data/zk/version-2/log.*\n"));
    }
}
