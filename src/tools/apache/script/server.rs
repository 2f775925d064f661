//! `zkServer.sh`: starts, stops and queries a server on this machine (ops-surface.md 4.1).

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use rustix::process::{Signal, kill_process};
use zkd_core::config::{AppliedOptions, is_secret};
use zkd_io::disk::{Directory, create_directory, create_file};
use zkd_io::platform::exits_within;
use zkd_io::terminal::safe_text::Safe;
use zkd_server::admin::VERSION;
use zkd_server::hidden_settings;
use zkd_server::script_settings::{self, ScriptSettings};

use super::pid_file::{self, PidFileOwner, pid_of};
use super::{ScriptEnv, print_error_line, print_text, status};

/// What the script can do, in the order of its usage text.
pub const ACTIONS: [&str; 7] = ["start", "start-foreground", "stop", "version", "restart", "status", "print-cmd"];
/// A server has started if its process still runs after this time.
const START_WAIT: Duration = Duration::from_secs(1);
/// How long `stop` waits for the server to exit.
const STOP_WAIT: Duration = Duration::from_secs(10);

/// `called` is the name by which the script was called; `shown` is the name in the usage text.
pub fn run(called: &str, shown: &str, mut args: Vec<String>) -> ExitCode {
    let mut env = ScriptEnv::new(called, &mut args);
    if let Some(name) = args.get(1).filter(|name| !name.is_empty()) {
        env.config = env.config_named(name);
    }
    let script = Script { env, shown: shown.to_owned() };
    if script_settings::is_asked() {
        script_settings::print(&script.all_settings());
        return ExitCode::SUCCESS;
    }
    script.run_action(args.first().map_or("", String::as_str))
}

struct Script {
    env: ScriptEnv,
    shown: String,
}

impl Script {
    fn run_action(&self, action: &str) -> ExitCode {
        let jmx_is_off = self.env.variable("JMXDISABLE").is_some_and(|value| value != "false");
        print_error_line(if jmx_is_off { "JMX disabled by user request" } else { "ZooKeeper JMX enabled by default" });
        if !jmx_is_off && self.env.variable("JMXPORT").is_some() {
            print_error_line("zkd: JMXPORT has no effect, because zkd has no JMX");
        }
        print_error_line(format!("Using config: {}", self.env.config));
        let starts = ["start", "start-foreground", "restart", "print-cmd"].contains(&action);
        if let Some(why) = self.unreadable_options() {
            print_error_line(format!("zkd: {}", Safe(&why)));
            if starts {
                print_error_line(
                    "zkd: the server is not started, because it may lack security settings; correct that and try again",
                );
                return ExitCode::FAILURE;
            }
        }
        let text = self.env.config_text();
        if let Some(missing) = self.missing_directory(&text) {
            print_text(&missing);
            return ExitCode::FAILURE;
        }
        if matches!(action, "start" | "start-foreground") {
            for warning in AppliedOptions::new(&text, self.env.jvm_options().settings()).warnings {
                print_error_line(format!("zkd: {}", Safe(&warning)));
            }
        }
        match action {
            "start" => self.start(&text),
            "start-foreground" => self.start_foreground(&text),
            "stop" => self.stop(&text),
            "restart" => {
                // As in Apache's script, a server that was not running is started too.
                let _stopped = self.run_action("stop");
                self.run_action("start")
            }
            "status" => status::run(&self.env, &text),
            "version" => {
                let (version, built) = VERSION.split_once(", built on ").unwrap_or((VERSION, ""));
                print_text(&format!("Apache ZooKeeper, version {version} {built}\n"));
                ExitCode::SUCCESS
            }
            "print-cmd" => self.print_command(&text),
            _ => {
                let actions = ACTIONS.join("|");
                print_error_line(format!("Usage: {} [--config <conf-dir>] {{{actions}}}", self.shown));
                ExitCode::SUCCESS
            }
        }
    }

    /// The error message if a data directory is missing and the environment forbids creating it.
    fn missing_directory(&self, text: &str) -> Option<String> {
        self.env.variable("ZOO_DATADIR_AUTOCREATE_DISABLE")?;
        let is_missing = |dir: &str| !Path::new(dir).join("version-2").is_dir();
        let data = Some(self.env.directory(text, "dataDir").unwrap_or_default()).filter(|dir| is_missing(dir));
        let logs = || self.env.directory(text, "dataLogDir").filter(|dir| is_missing(dir)).map(|dir| ("txnlog", dir));
        let (what, dir) = data.map(|dir| ("data", dir)).or_else(logs)?;
        Some(format!("ZooKeeper {what} directory is missing at {dir} fix the path or run initialize\n"))
    }

    fn pid_file(&self, text: &str) -> PathBuf {
        let in_data_dir =
            || format!("{}/zookeeper_server.pid", self.env.directory(text, "dataDir").unwrap_or_default());
        self.env.variable("ZOOPIDFILE").unwrap_or_else(in_data_dir).into()
    }

    fn owner(&self, pid_file: &Path, text: &str) -> PidFileOwner {
        PidFileOwner::of(pid_file, Path::new(&self.env.directory(text, "dataDir").unwrap_or_default()))
    }

    /// Why the server would not get all of its options.
    fn unreadable_options(&self) -> Option<String> {
        self.env.files_error.clone().or_else(|| self.env.jvm_options().unreadable.into_iter().next())
    }

    /// The server's arguments and its secret settings. Secrets are passed in the environment, because every user can read command
    /// lines.
    fn words(&self, text: &str) -> (Vec<String>, Vec<(String, String)>) {
        let (secret, open): (Vec<_>, Vec<_>) = self.env.settings(text).into_iter().partition(|(key, _)| is_secret(key));
        let config = ["--config".to_owned(), self.env.config.clone()].into_iter();
        let open = open.into_iter().flat_map(|(key, value)| ["--set".to_owned(), format!("{key}={value}")]);
        (config.chain(open).collect(), secret)
    }

    fn command(&self, text: &str) -> io::Result<Command> {
        let (words, secret) = self.words(text);
        let mut command = Command::new(std::env::current_exe()?);
        command.arg0("zkd").args(words).envs(&self.env.assigned);
        hidden_settings::add_to_environment(&mut command, &secret);
        script_settings::record_call(&mut command);
        Ok(command)
    }

    /// The settings that a server would get from [`Script::command`], in the order in which they apply.
    fn all_settings(&self) -> ScriptSettings {
        if let Some(why) = self.unreadable_options() {
            return Err(why);
        }
        let settings = self.env.settings(&self.env.config_text());
        let hidden = match self.env.assigned.get(hidden_settings::VARIABLE) {
            Some(lines) if !settings.iter().any(|(key, _)| is_secret(key)) => hidden_settings::from_lines(lines),
            Some(_) | None => hidden_settings::from_environment(),
        };
        Ok([hidden, settings].concat())
    }

    /// The file for the output of a daemon.
    fn out_file(&self) -> String {
        let user = self.env.variable("USER").unwrap_or_default();
        let system = rustix::system::uname();
        let host = self.env.variable("HOSTNAME").unwrap_or_else(|| system.nodename().to_string_lossy().into_owned());
        format!("{}/zookeeper-{user}-server-{host}.out", self.env.log_dir())
    }

    fn start(&self, text: &str) -> ExitCode {
        print_text("Starting zookeeper ... ");
        let pid_file = self.pid_file(text);
        match self.owner(&pid_file, text) {
            PidFileOwner::Server(pid) => {
                print_text(&format!("already running as process {pid}.\n"));
                return ExitCode::FAILURE;
            }
            PidFileOwner::OtherProcess { pid, command } => {
                let text = "is from an earlier run and is replaced: its process id now belongs to";
                print_error_line(format!("zkd: {} {text} {pid} ({command})", pid_file.display()));
            }
            PidFileOwner::Nobody => {}
        }
        let failed = |what: &str, error: Option<io::Error>| {
            if let Some(error) = error {
                print_error_line(format!("zkd: {error}"));
            }
            print_text(&format!("{what}\n"));
            ExitCode::FAILURE
        };
        if !Path::new(&self.env.config).is_file() {
            return failed("FAILED TO START", None);
        }
        let mut child = match self.spawn(text) {
            Ok(child) => child,
            Err(error) => return failed("FAILED TO START", Some(error)),
        };
        if let Err(error) = make_parent(&pid_file).and_then(|()| write_pid(&pid_file, child.id())) {
            // Without a pid file, `stop` would not find the server.
            let _ended = child.kill();
            return failed("FAILED TO WRITE PID", Some(error));
        }
        let is_gone = pid_of(&child.id().to_string()).is_none_or(|pid| exits_within(pid, START_WAIT));
        // `try_wait` also reaps the process if it has exited: a container may have no init process to do that.
        if child.try_wait().is_ok_and(|ended| ended.is_some()) || is_gone {
            return failed("FAILED TO START", None);
        }
        print_text("STARTED\n");
        ExitCode::SUCCESS
    }

    /// Starts the server as a daemon in its own session, so that it keeps running when the terminal closes.
    fn spawn(&self, text: &str) -> io::Result<std::process::Child> {
        let out_file = self.out_file();
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{out_file}: {error}"));
        make_parent(Path::new(&out_file)).map_err(named)?;
        // Apache's script empties the file at each start. But here it is the only log, and has the audit entries too.
        let out = File::options().create(true).append(true).open(&out_file).map_err(named)?;
        let mut command = self.command(text)?;
        command.arg("--own-session").stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out).spawn()
    }

    fn start_foreground(&self, text: &str) -> ExitCode {
        let error = match self.command(text) {
            Ok(mut command) => command.exec(),
            Err(error) => error,
        };
        print_error_line(format!("zkd: {error}"));
        ExitCode::FAILURE
    }

    fn print_command(&self, text: &str) -> ExitCode {
        let program = std::env::current_exe().unwrap_or_else(|_| "zkd".into()).display().to_string();
        let (words, secret) = self.words(text);
        let words: Vec<_> = words.iter().map(|word| format!(" \"{word}\"")).collect();
        for (key, _) in secret {
            print_error_line(format!(
                "zkd: {key} is not shown; the server gets it as a line of {}",
                hidden_settings::VARIABLE
            ));
        }
        print_text(&format!("\"{program}\"{} >> \"{}\" 2>&1 < /dev/null\n", words.concat(), self.out_file()));
        ExitCode::SUCCESS
    }

    fn stop(&self, text: &str) -> ExitCode {
        print_text("Stopping zookeeper ... ");
        let pid_file = self.pid_file(text);
        if !pid_file.is_file() {
            print_text(&format!("no zookeeper to stop (could not find file {})\n", pid_file.display()));
            return ExitCode::SUCCESS;
        }
        match (self.owner(&pid_file, text), pid_file::read(&pid_file)) {
            (PidFileOwner::OtherProcess { pid, command }, _) => {
                let text = "is from an earlier run, and no process is stopped: its process id now belongs to";
                print_error_line(format!("zkd: {} {text} {pid} ({command})", pid_file.display()));
            }
            (_, None) => {
                print_error_line(format!("{}: kill: there is no process id in {}", self.env.called, pid_file.display()))
            }
            (_, Some(pid)) => match kill_process(pid, Signal::TERM) {
                Err(error) => {
                    let error = io::Error::from(error).to_string();
                    let reason = error.split(" (os error").next().unwrap_or_default();
                    print_error_line(format!("{}: kill: ({pid}) - {reason}", self.env.called));
                }
                Ok(()) if !exits_within(pid, STOP_WAIT) => print_error_line(format!(
                    "zkd: process {pid} has not exited yet; if it does not exit by itself, use kill -9 {pid}"
                )),
                Ok(()) => {}
            },
        }
        if let Err(error) = fs::remove_file(&pid_file) {
            print_error_line(format!("zkd: {}: {error}", pid_file.display()));
        }
        print_text("STOPPED\n");
        ExitCode::SUCCESS
    }
}

/// A file that root has left is replaced. In a directory that is not writable, such as /run, a prepared file is used.
fn write_pid(file: &Path, pid: u32) -> io::Result<()> {
    let replaced = Directory::of_file(file).and_then(|(dir, name)| create_file(&dir, name));
    replaced.or_else(|_| File::create(file))?.write_all(pid.to_string().as_bytes())
}

fn make_parent(file: &Path) -> io::Result<()> {
    match file.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => create_directory(dir),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(assigned: &[(&str, &str)]) -> Script {
        let mut env = ScriptEnv::new("/nowhere/bin/zkServer.sh", &mut vec!["--config".to_owned(), "/c/".to_owned()]);
        env.assigned = assigned.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Script { env, shown: String::new() }
    }

    #[test]
    fn system_properties_are_settings_unless_a_line_that_apache_reads_sets_the_same_key() {
        let flags = "-Dzookeeper.snapCount=7 -Dzookeeper.skipACL=yes -Djute.maxbuffer=9 \
                     -Dzookeeper.ssl.keyStore.password=hush";
        let script = script(&[("SERVER_JVMFLAGS", flags), ("JVMFLAGS", "-Dzookeeper.skipACL=no")]);
        let (words, secret) = script.words("snapCount=5\nzookeeper.jute.maxbuffer=8");
        let settings: Vec<_> = words[2..].iter().filter(|word| *word != "--set").collect();
        assert_eq!(settings, ["zookeeper.skipACL=yes", "jute.maxbuffer=9", "zookeeper.skipACL=no"]);
        assert_eq!(secret, [("zookeeper.ssl.keyStore.password".to_owned(), "hush".to_owned())]);
    }

    #[test]
    fn without_a_data_dir_in_the_file_the_directories_are_those_of_the_container() {
        let script =
            script(&[("ZOO_DATA_DIR", "/data"), ("ZOO_DATA_LOG_DIR", "/datalog"), ("SERVER_JVMFLAGS", "-Xmx1g")]);
        assert_eq!(script.words("clientPort=1").0[2..], ["--set", "dataDir=/data", "--set", "dataLogDir=/datalog"]);
        assert_eq!(script.pid_file("clientPort=1"), Path::new("/data/zookeeper_server.pid"));
        assert_eq!(script.words("dataLogDir=/l").0[2..], ["--set", "dataDir=/data"]);
        assert_eq!(script.words("dataDir=/d").0.len(), 2, "the log is in the data directory");
        assert_eq!(script.pid_file("dataDir=/d"), Path::new("/d/zookeeper_server.pid"));
    }

    #[test]
    fn a_configuration_is_a_name_in_the_directory_or_a_path() {
        let env = script(&[]).env;
        for (name, config) in
            [("z.cfg", "/c/z.cfg"), ("./z.cfg", "./z.cfg"), ("/z.cfg", "/z.cfg"), ("a/z.cfg", "a/z.cfg")]
        {
            assert_eq!(env.config_named(name), config);
        }
    }
}
