//! The commands that come after a check, for this host. docs/migration.md explains them.

use std::env;
use std::path::{Path, PathBuf};

use super::accounts::user_name;
use super::apache_launch::{DEBIAN_UNIT, RunningApache, starts_apache};
use super::comparison::shown;
use super::takeover::Takeover;
use super::units::ServiceUnit;
use crate::config::{Config, HIDDEN, has_secret, is_zookeeper_property};
use crate::jvm_options::{JVM_VARIABLES, JvmOptions, TOOL_VARIABLE};
use crate::terminal::shell_word::quoted;

/// The variables in which Apache's and Kafka's scripts take options, and other settings of a start.
const SCRIPT_VARIABLES: [&str; 5] = ["SERVER_JVMFLAGS", "JVMFLAGS", "KAFKA_OPTS", "EXTRA_ARGS", "KRB5_CONFIG"];

impl Takeover<'_> {
    /// Solves the problems that commands can solve, and checks again. `overrides` are the lines that zkd's service needs.
    pub(super) fn steps_to_get_ready(&self, overrides: &[String]) -> Vec<String> {
        if let Some(server) = self.apache.running()
            && !self.keys_of_other_file().is_empty()
        {
            return vec![format!("{}{} migrate check --config {}", sudo(), zkd(), word(&server.config()))];
        }
        let sudo = sudo();
        let file = word(&self.absolute_file());
        let mut steps = Vec::new();
        if let Some(unit) = &self.zkd.unit
            && !overrides.is_empty()
        {
            let directory = format!("/etc/systemd/system/{}.d", unit.name);
            let lines: Vec<_> = overrides.iter().map(|line| quoted(line)).collect();
            steps.push(format!("{sudo}mkdir -p {}", quoted(&directory)));
            steps.push(format!(
                "printf '%s\\n' '' '[Service]' {} | {sudo}tee -a {}",
                lines.join(" "),
                quoted(&format!("{directory}/override.conf"))
            ));
            steps.push(format!("{sudo}systemctl daemon-reload"));
        }
        if self.would_expose_secret() {
            steps.push(format!(
                "{sudo}chown {} {file}; {sudo}chmod 600 {file}",
                quoted(&user_name(self.servers_user()))
            ));
        }
        let mut check = format!("{sudo}{} migrate check", zkd());
        if self.args.config.is_some() {
            check += &format!(" --config {file}");
        }
        if self.args.no_jvm_options {
            check += " --no-jvm-options";
        }
        check += &self.stated_settings();
        if !self.comparison.changes.is_empty() && !self.comparison.fixable.is_empty() {
            check += " --fix";
        }
        steps.push(check);
        steps
    }

    /// Stops Apache, archives its data, and starts zkd.
    pub(super) fn steps_to_migrate(&self, config: &Config) -> Vec<String> {
        let sudo = sudo();
        let mut steps = Vec::new();
        if config.is_distributed() {
            steps.push("# On one server at a time, the leader last:".to_owned());
        }
        match (self.apaches_service(), self.apache.running()) {
            // Without a service of zkd, Apache stays enabled: after a reboot, it is better than no server.
            (Some(name), _) if self.zkd.unit.is_none() => steps.push(format!("{sudo}systemctl stop {name}")),
            // For Debian's service, `disable` ignores --now.
            (Some(name), _) => steps.push(format!("{sudo}systemctl stop {name}; {sudo}systemctl disable {name}")),
            (None, Some(server)) => {
                let id = server.process.id;
                steps.push(format!("{sudo}kill {id}; tail --pid={id} -f /dev/null"));
            }
            (None, None) => {}
        }
        // The data can hold secrets, so the archive goes to a private directory.
        let archive = if self.needs_root() { "/root/" } else { "~/" };
        let mut databases = vec![config.data_dir.as_path(), config.log_dir()];
        databases.dedup();
        let databases: Vec<_> = databases.iter().map(|dir| word(&absolute(dir).join("version-2"))).collect();
        steps.push(format!("{sudo}tar -chzPf {archive}zookeeper-before.tar.gz {}", databases.join(" ")));
        steps.extend(self.steps_to_start());
        steps
    }

    /// Starts zkd, and waits until the ensemble is healthy.
    pub(super) fn steps_to_start(&self) -> Vec<String> {
        let sudo = sudo();
        let file = word(&self.absolute_file());
        let start = match &self.zkd.unit {
            Some(unit) => format!("{sudo}systemctl enable --now {}", short_name(&unit.name)),
            None => format!(
                "{}setsid {} --config {file}{} </dev/null >>zkd.log 2>&1 &",
                self.as_servers_user(),
                word(&env::current_exe().unwrap_or_else(|_| "zkd".into())),
                self.stated_settings()
            ),
        };
        vec![start, format!("{sudo}{} status --wait 5m --only-members --config {file}", zkd())]
    }

    /// Stops zkd, and starts Apache as it runs now.
    pub(super) fn steps_to_roll_back(&self) -> Vec<String> {
        let sudo = sudo();
        let stop = match &self.zkd.unit {
            Some(unit) => format!("{sudo}systemctl disable --now {}", short_name(&unit.name)),
            None => "# Stop zkd, and wait until its process has exited.".to_owned(),
        };
        let start = match self.apaches_service() {
            Some(name) => Some(format!("{sudo}systemctl enable {name}; {sudo}systemctl start {name}")),
            None => self.apache.running().and_then(|server| self.script_that_starts(server)),
        };
        vec![stop, start.unwrap_or_else(|| "# Start Apache as you did before, with the same options.".to_owned())]
    }

    /// Once Apache has stopped, its service is the only installed one that can start it with this file.
    pub(super) fn apaches_service(&self) -> Option<String> {
        if self.apache.is_seen() {
            return self.apache.unit.as_deref().map(short_name);
        }
        let names_file = |unit: &&ServiceUnit| {
            let command = unit.command();
            starts_apache(&command) && command.words.iter().any(|word| command.names(word, &self.file))
        };
        let is_apaches = |unit: &&ServiceUnit| unit.name == DEBIAN_UNIT || starts_apache(&unit.command());
        let candidates: Vec<_> = self.units.iter().filter(is_apaches).collect();
        match candidates.as_slice() {
            [only] => Some(short_name(&only.name)),
            _ => candidates.into_iter().find(names_file).map(|unit| short_name(&unit.name)),
        }
    }

    /// The call of Apache's or Kafka's script, with the variables that the server has now.
    fn script_that_starts(&self, server: &RunningApache) -> Option<String> {
        let bin = server.jar()?.parent()?.with_file_name("bin");
        let config = self.absolute_file();
        let [apaches, kafkas] = ["zkServer.sh", "zookeeper-server-start.sh"].map(|name| bin.join(name));
        let call = if apaches.is_file() {
            format!("{} --config {} start {}", word(&apaches), word(config.parent()?), word(&config))
        } else if kafkas.is_file() {
            format!("{} -daemon {}", word(&kafkas), word(&config))
        } else {
            return None;
        };
        let command = &server.process.command;
        let mut variables = String::new();
        for name in JVM_VARIABLES.into_iter().chain(SCRIPT_VARIABLES) {
            if let Some(value) = command.variables.get(name).filter(|value| !value.trim().is_empty()) {
                variables += &format!("{name}={} ", quoted(&without_secrets(value)));
            }
        }
        let directory = word(command.directory.as_deref()?);
        let start = format!("{}env -C {directory} {variables}{call}", self.as_servers_user());
        // A start with a placeholder for a password would be worse than none.
        Some(if start.contains(HIDDEN) { format!("# Fill in what is hidden: {start}") } else { start })
    }

    fn stated_settings(&self) -> String {
        self.args.overrides.iter().map(|(key, value)| format!(" --set {}", quoted(&shown(key, value)))).collect()
    }

    fn needs_root(&self) -> bool {
        let own = rustix::process::geteuid();
        own.is_root() || own.as_raw() != self.servers_user() || self.zkd.unit.is_some()
    }

    /// The words before a command that runs as Apache's user.
    fn as_servers_user(&self) -> String {
        match self.servers_user() {
            _ if !self.needs_root() => String::new(),
            0 => sudo().to_owned(),
            user => format!("{}runuser -u {} -- ", sudo(), quoted(&user_name(user))),
        }
    }
}

/// A variable with JVM options. If one of them has a secret, the value lacks all that is not a setting of ZooKeeper.
fn without_secrets(value: &str) -> String {
    let jvm = JvmOptions::of_jvm(&[], &|name| (name == TOOL_VARIABLE).then(|| value.to_owned()), &|_| PathBuf::new());
    let properties = jvm.properties();
    let has_agent = value.contains("-javaagent:") || value.contains("-agent");
    if jvm.unreadable.is_empty() && !has_agent && !properties.iter().any(|(name, value)| has_secret(name, value)) {
        return value.to_owned();
    }
    let settings = properties.iter().filter(|(name, _)| is_zookeeper_property(name));
    let settings: Vec<_> = settings.map(|(name, value)| format!("-D{}", shown(name, value))).collect();
    settings.join(" ")
}

/// The user who has called this command with sudo, or without root's rights, needs sudo for the next ones.
fn sudo() -> &'static str {
    if rustix::process::geteuid().is_root() && env::var_os("SUDO_USER").is_none() { "" } else { "sudo " }
}

/// This program, as it was called.
fn zkd() -> String {
    env::args_os().next().map_or_else(|| "zkd".to_owned(), |name| quoted(&name.to_string_lossy()))
}

fn short_name(unit: &str) -> String {
    quoted(unit.trim_end_matches(".service"))
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
