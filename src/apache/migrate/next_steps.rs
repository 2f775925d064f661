//! The commands that come after a check, for this host. docs/migration.md explains them.

use std::env;
use std::path::{Path, PathBuf};

use super::accounts::user_name;
use super::apache_launch::RunningApache;
use super::apache_service::{DEPENDENCIES, files_of_dependants, service_of_file};
use super::comparison::shown;
use super::takeover::{Subject, Takeover};
use crate::config::{Config, HIDDEN, has_secret};
use crate::jvm_options::JVM_VARIABLES;
use crate::terminal::shell_word::quoted;

/// Variables that Apache's or Kafka's script reads, besides those that [`is_for_script`] knows by their form.
const SCRIPT_VARIABLES: [&str; 10] = [
    "EXTRA_ARGS",
    "JAVA_HOME",
    "JVMFLAGS",
    "KRB5_CONFIG",
    "LOG_DIR",
    "SERVER_JVMFLAGS",
    "ZK_SERVER_HEAP",
    "ZOOPIDFILE",
    "ZOO_DATADIR_AUTOCREATE_DISABLE",
    "ZOO_LOG_DIR",
];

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
                "printf '%s\\n' '' {} | {sudo}tee -a {}",
                lines.join(" "),
                quoted(&format!("{directory}/override.conf"))
            ));
            steps.push(format!("{sudo}systemctl daemon-reload"));
        }
        if self.would_expose_secret() {
            let (guard, _) = self.guard_of_secrets();
            let mode = if guard.is_dir() { 700 } else { 600 };
            let user = quoted(&user_name(self.servers_user()));
            steps.push(format!("{sudo}chown {user} {0}; {sudo}chmod {mode} {0}", word(&guard)));
        }
        let mut check = format!("{sudo}{} migrate check", zkd());
        if self.args.config.is_some() {
            check += &format!(" --config {file}");
        }
        if self.args.no_jvm_options {
            check += " --no-jvm-options";
        }
        check += &self.stated_settings();
        if self.comparison.fix_solves_problem {
            check += " --fix";
        } else if steps.is_empty() {
            steps.push("# Solve each problem as its line says, and then check again:".to_owned());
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
        if let (Some(apaches), Some(own)) = (self.apaches_service(), &self.zkd.unit) {
            steps.extend(step_to_redirect(&files_of_dependants(apaches, &self.units), apaches, &own.name));
        }
        steps.extend(self.steps_to_stop_apache());
        // The data can hold secrets, so the archive goes to a private directory.
        let archive = if self.needs_root() { "/root/" } else { "~/" };
        let mut databases = vec![config.data_dir.as_path(), config.log_dir()];
        databases.dedup();
        let databases: Vec<_> = databases.iter().map(|dir| word(&absolute(dir).join("version-2"))).collect();
        steps.push(format!(
            "{sudo}tar -chzPf {archive}zookeeper-before-$(date +%F-%H%M).tar.gz {}",
            databases.join(" ")
        ));
        if self.zkd.unit.is_some() {
            steps.push(self.step_to_start());
        } else {
            steps.push(format!(
                "{}setsid {} --config {}{} </dev/null >>zkd.log 2>&1 &",
                self.as_servers_user(),
                word(&env::current_exe().unwrap_or_else(|_| "zkd".into())),
                word(&self.absolute_file()),
                self.stated_settings()
            ));
            steps.push(self.wait_for_health());
        }
        steps
    }

    fn steps_to_stop_apache(&self) -> Vec<String> {
        let sudo = sudo();
        if let Some(name) = self.apaches_service().map(short_name) {
            return match self.zkd.unit {
                // For Debian's service, `disable` ignores --now.
                Some(_) => vec![format!("{sudo}systemctl stop {name}; {sudo}systemctl disable {name}")],
                // Apache stays enabled, because after a reboot it is better than no server.
                None => vec![format!("{sudo}systemctl stop {name}")],
            };
        }
        let Some(RunningApache { process, .. }) = self.apache.running() else { return Vec::new() };
        let wait = format!("tail --pid={} -f /dev/null", process.id);
        match process.service() {
            Some(supervisor) if process.has_parent() => {
                vec![format!("# Stop Apache through {supervisor}, which would start it again after a kill."), wait]
            }
            Some(_) | None => vec![format!("{sudo}kill {}; {wait}", process.id)],
        }
    }

    /// Starts zkd's service. A failed start must not be followed by "Healthy" from another server at that port.
    pub(super) fn step_to_start(&self) -> String {
        match &self.zkd.unit {
            Some(unit) => {
                format!("{}systemctl enable --now {} && {}", sudo(), short_name(&unit.name), self.wait_for_health())
            }
            None => "# Start zkd in your usual way, with its usual options.".to_owned(),
        }
    }

    fn wait_for_health(&self) -> String {
        format!("{}{} status --wait 5m --only-members --config {}", sudo(), zkd(), word(&self.absolute_file()))
    }

    /// Stops zkd, and starts Apache as it runs now.
    pub(super) fn steps_to_roll_back(&self) -> Vec<String> {
        let sudo = sudo();
        let mut steps = Vec::new();
        if let (Some(apaches), Some(own)) = (self.apaches_service(), &self.zkd.unit) {
            let present = if self.subject == Subject::Apache { apaches } else { &own.name };
            steps.extend(step_to_redirect(&files_of_dependants(present, &self.units), &own.name, apaches));
        }
        let stop =
            self.zkd.unit.as_ref().map(|unit| format!("{sudo}systemctl disable --now {}", short_name(&unit.name)));
        let start = match self.apaches_service().map(short_name) {
            Some(name) => Some(format!("{sudo}systemctl enable {name}; {sudo}systemctl start {name}")),
            None => self.apache.running().and_then(|server| self.script_that_starts(server)),
        };
        let is_complete = stop.is_some() && start.as_ref().is_some_and(|start| !start.contains(HIDDEN));
        steps.push(stop.unwrap_or_else(|| "Stop zkd, and wait until its process has exited.".to_owned()));
        steps.push(start.unwrap_or_else(|| "Start Apache as you did before, with the same options.".to_owned()));
        if is_complete {
            return steps;
        }
        // Pasted into a shell, one half would leave no server, or two.
        steps.iter().map(|step| format!("# {step}")).collect()
    }

    /// The name of the unit that starts Apache with this file.
    pub(super) fn apaches_service(&self) -> Option<&str> {
        if self.apache.is_seen() {
            return self.apache.unit.as_deref();
        }
        service_of_file(&self.file, &self.units).map(|unit| unit.name.as_str())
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
        for (name, value) in &command.variables {
            if is_for_script(name) && !value.trim().is_empty() {
                variables += &format!("{name}={} ", quoted(&without_secrets(value)));
            }
        }
        // A JVM that may not enter the directory in which it was started stays in this temporary one.
        let is_temporary = |dir: &&Path| dir.to_string_lossy().starts_with("/tmp/hsperfdata_");
        let directory = command.directory.as_deref().filter(|dir| !is_temporary(dir)).unwrap_or_else(|| Path::new("/"));
        Some(format!("{}env -C {} {variables}{call}", self.as_servers_user(), word(directory)))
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

/// Makes the services in `files` depend on the unit `to` instead of `from`, so that they neither stop with it nor start it.
fn step_to_redirect(files: &[PathBuf], from: &str, to: &str) -> Option<String> {
    if files.is_empty() {
        return None;
    }
    let script = format!(r"/^({}|After)=/s/([= ]){}/\1{to}/", DEPENDENCIES.join("|"), from.replace('.', r"\."));
    let files: Vec<_> = files.iter().map(|file| word(file)).collect();
    Some(format!(
        "{0}sed -E -i --follow-symlinks {1} {2}; {0}systemctl daemon-reload",
        sudo(),
        quoted(&script),
        files.join(" ")
    ))
}

fn is_for_script(variable: &str) -> bool {
    let is_kafkas = variable.starts_with("KAFKA_") && variable.ends_with("_OPTS");
    is_kafkas
        || variable.starts_with("JMX")
        || JVM_VARIABLES.contains(&variable)
        || SCRIPT_VARIABLES.contains(&variable)
}

/// A variable with JVM options, with a placeholder for each password and for the arguments of each agent.
fn without_secrets(options: &str) -> String {
    let mut words = Vec::new();
    let mut is_in_secret = false;
    for word in options.split_whitespace() {
        let option = word.trim_start_matches(['"', '\'']);
        // In quotes, a secret can have spaces.
        if is_in_secret && !option.starts_with('-') {
            continue;
        }
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let is_agent = name.starts_with("-javaagent:") || name.starts_with("-agent");
        is_in_secret = !value.is_empty() && (is_agent || has_secret(name.trim_start_matches("-D"), value));
        words.push(if is_in_secret { format!("{name}={HIDDEN}") } else { word.to_owned() });
    }
    words.join(" ")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secrets_of_a_variable_are_hidden() {
        let options = "-Xmx1g '-Dzookeeper.ssl.keyStore.password=a b' -javaagent:x.jar=hush -Dzookeeper.snapCount=7";
        let expected =
            "-Xmx1g -Dzookeeper.ssl.keyStore.password=(hidden) -javaagent:x.jar=(hidden) -Dzookeeper.snapCount=7";
        assert_eq!(without_secrets(options), expected);
    }
}
