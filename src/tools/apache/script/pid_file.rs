//! The pid file: `zkServer.sh start` writes the process id of the server to it.
//!
//! After a crash or a reboot the file is stale, and its process id may belong to another program. So the scripts check in /proc
//! what the process runs before they stop it or refuse to start a second server.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, getpid, test_kill_process};
use zkd_io::platform::read_kernel_file;

use super::setting;

/// The process whose id is in a pid file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum PidFileOwner {
    /// There is no such process, or the file contains no process id.
    Nobody,
    /// The server that the file was written for, or a process that cannot be examined.
    Server(Pid),
    /// Another program, or a server with another data directory.
    OtherProcess {
        /// Its process id.
        pid: Pid,
        /// The program and its first arguments.
        command: String,
    },
}

impl PidFileOwner {
    /// `data_dir` is the data directory of the server that the file was written for.
    pub(super) fn of(file: &Path, data_dir: &Path) -> Self {
        let Some(pid) = read(file).filter(|pid| test_kill_process(*pid) != Err(rustix::io::Errno::SRCH)) else {
            return Self::Nobody;
        };
        // In a container that is started again, this script can have the id that the server had.
        if pid == getpid() {
            return Self::Nobody;
        }
        let process = PathBuf::from(format!("/proc/{pid}"));
        // If /proc cannot be read, the file is trusted, as Apache's script always does.
        let Ok(line) = read_kernel_file(process.join("cmdline")) else { return Self::Server(pid) };
        let words: Vec<_> = line.split('\0').filter(|word| !word.is_empty()).collect();
        if !words.is_empty() && is_server(&words) && !has_other_data(&process, &words, data_dir) {
            return Self::Server(pid);
        }
        let shown = words.iter().take(3).map(|word| word.escape_debug().to_string()).collect::<Vec<_>>().join(" ");
        // Kernel threads and zombie processes have no command line.
        let name = || format!("[{}]", read_kernel_file(process.join("comm")).unwrap_or_default().trim());
        Self::OtherProcess { pid, command: if shown.is_empty() { name() } else { shown } }
    }
}

pub(super) fn read(file: &Path) -> Option<Pid> {
    pid_of(&fs::read_to_string(file).ok()?)
}

pub(super) fn pid_of(text: &str) -> Option<Pid> {
    text.trim().parse().ok().filter(|pid| *pid > 0).and_then(Pid::from_raw)
}

/// Whether a command line is that of zkd, under any of its names, or of a Java process with a main class of ZooKeeper.
fn is_server(words: &[impl AsRef<str>]) -> bool {
    let program = Path::new(words[0].as_ref()).file_name().unwrap_or_default();
    let is_main_class = |word: &str| word.starts_with("org.apache.zookeeper.") && word.ends_with("Main");
    let own = std::env::current_exe().ok();
    crate::apache::script_names::is_server(program)
        || own.is_some_and(|own| own.file_name() == Some(program))
        || words.iter().any(|word| is_main_class(word.as_ref()))
}

/// Whether the configuration file of the process names another data directory. False if the file cannot be read.
fn has_other_data(process: &Path, words: &[impl AsRef<str>], data_dir: &Path) -> bool {
    let words: Vec<_> = words.iter().map(AsRef::as_ref).collect();
    let named = words.iter().position(|word| *word == "--config").and_then(|at| words.get(at + 1));
    // Resolve relative paths through the `cwd` link, which works even if the directory has been moved.
    let config = named.or_else(|| words.last()).map(|config| process.join("cwd").join(config));
    let text = config.and_then(|config| zkd_io::disk::read_text(&config).ok());
    let theirs = text.and_then(|text| setting(&text, "dataDir"));
    theirs.is_some_and(|theirs| {
        let (theirs, ours) = (fs::canonicalize(process.join("cwd").join(theirs)), fs::canonicalize(data_dir));
        matches!((theirs, ours), (Ok(theirs), Ok(ours)) if theirs != ours)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command, Stdio};

    use super::*;

    #[test]
    fn a_pid_is_a_number_above_zero() {
        assert_eq!(pid_of("12\n").map(|pid| pid.as_raw_pid()), Some(12));
        for text in ["", "0", "-1", "x", "99999999999"] {
            assert_eq!(pid_of(text), None, "{text}");
        }
    }

    /// Starts an idle process whose command line begins with `words`.
    fn process(words: &[&str]) -> Child {
        let mut command = Command::new("tail");
        command.arg0(words[0]).args(["-f", "/dev/null", "--"]).args(&words[1..]);
        command.stderr(Stdio::null()).spawn().expect("a process")
    }

    #[test]
    fn a_pid_file_is_matched_against_the_command_line_of_the_process() {
        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &str| root.path().join(name);
        for name in ["data", "other"] {
            fs::create_dir(path(name)).expect("a new directory");
            let text = format!("dataDir={}\n", path(name).display());
            fs::write(path(&format!("{name}.cfg")), text).expect("written");
        }
        let owner = |words: &[&str]| {
            let mut process = process(words);
            // A process has its parent's command line, or none, for a moment after its start.
            let command_line = format!("/proc/{}/cmdline", process.id());
            while !fs::read(&command_line).expect("it runs").starts_with(format!("{}\0", words[0]).as_bytes()) {
                std::thread::yield_now();
            }
            fs::write(path("pid"), process.id().to_string()).expect("written");
            let owner = PidFileOwner::of(&path("pid"), &path("data"));
            process.kill().and_then(|()| process.wait()).expect("ended");
            assert_eq!(PidFileOwner::of(&path("pid"), &path("data")), PidFileOwner::Nobody);
            match owner {
                PidFileOwner::Nobody => "nobody".to_owned(),
                PidFileOwner::Server(_) => "server".to_owned(),
                PidFileOwner::OtherProcess { command, .. } => command,
            }
        };
        let (own, other) = (path("data.cfg").display().to_string(), path("other.cfg").display().to_string());
        assert_eq!(owner(&["sleep"]), "sleep -f /dev/null");
        assert_eq!(owner(&["/usr/bin/zkd", "--config", &own]), "server");
        assert_eq!(owner(&["zkd", "--config", &other]), "zkd -f /dev/null", "a server with other data");
        let main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
        assert_eq!(owner(&["java", main, &own]), "server");
        assert_eq!(owner(&["java", main, &other]), "java -f /dev/null");
        assert_eq!(owner(&["java", "kafka.Kafka", &own]), "java -f /dev/null");
        fs::write(path("pid"), std::process::id().to_string()).expect("written");
        assert_eq!(PidFileOwner::of(&path("pid"), &path("data")), PidFileOwner::Nobody, "the script itself");
        assert_eq!(PidFileOwner::of(&path("nothing"), &path("data")), PidFileOwner::Nobody);
    }
}
