//! The commands that come after a check, for this host. docs/operator-guide/migration.md explains them.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use indicatif::HumanBytes;
use zkd_core::config::Config;
use zkd_core::shell_word::quoted;

use super::accounts::user_name;
use super::apache_service::{DEPENDENCIES, files_of_dependants};
use super::comparison::shown;
use super::report::MigrationReport;
use super::switch::Switch;
use super::takeover::{Subject, Takeover};

/// The data can hold secrets, so the archive goes to a private directory.
const ARCHIVE_DIR: &str = "/root";
/// The units here override those of packages.
const LOCAL_UNITS: &str = "/etc/systemd/system";
/// What must stay free beside an archive of twice the present size. It may share its disk with the server's next logs.
const FREE_BYTES_MIN: u64 = 256 << 20;

impl Takeover<'_> {
    /// Solves the problems that commands can solve, and checks again. `overrides` are the lines that zkd's service needs.
    pub(super) fn steps_to_get_ready(&self, overrides: &[String], report: &MigrationReport) -> Vec<String> {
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
        if self.comparison.fix_solves_problem || report.fix_solves_problem {
            check += " --fix";
        } else if steps.is_empty() {
            steps.push("# Solve each problem as its line says, and then check again:".to_owned());
        }
        steps.push(check);
        steps
    }

    /// Adds the commands for both directions, or points to the manual.
    pub(super) fn add_steps_to_migrate(&self, config: &Config, report: &mut MigrationReport) {
        let Some(switch) = self.switch() else {
            report.next = vec!["# Follow \"Migrate by hand\" in docs/operator-guide/migration.md.".to_owned()];
            let stop = match &self.zkd.unit {
                Some(unit) => {
                    format!("# Stop zkd for good: {}systemctl disable --now {}", sudo(), short_name(&unit.name))
                }
                None => {
                    "# Remove zkd from whatever starts it, stop it, and wait until its process has exited.".to_owned()
                }
            };
            report.back = vec![
                stop,
                "# Start Apache as you did before, with the same options, and have it start at boot again.".to_owned(),
            ];
            return;
        };
        let steps = &mut report.next;
        if config.is_distributed() {
            steps.push("# On one server at a time, the leader last:".to_owned());
        }
        let files = files_of_dependants(switch.apache, &self.units);
        steps.extend(steps_to_copy(&files));
        steps.extend(step_to_redirect(&files, switch.apache, switch.zkd));
        // For Debian's service, `disable` ignores --now.
        steps.push(format!("{0}systemctl stop {1}; {0}systemctl disable {1}", sudo(), short_name(switch.apache)));
        match step_to_archive(config) {
            Ok(step) => steps.push(step),
            Err(warning) => report.warnings.push(warning),
        }
        steps.push(self.step_to_start());
        report.back = self.steps_to_roll_back(switch);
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

    /// Stops zkd's service, and starts Apache's.
    pub(super) fn steps_to_roll_back(&self, switch: Switch<'_>) -> Vec<String> {
        let Switch { apache, zkd } = switch;
        let present = if self.subject == Subject::Apache { apache } else { zkd };
        let files = files_of_dependants(present, &self.units);
        // After a migration by the printed commands, the copies exist.
        let mut steps = if present == zkd { steps_to_copy(&files) } else { Vec::new() };
        steps.extend(step_to_redirect(&files, zkd, apache));
        steps.push(format!("{}systemctl disable --now {}", sudo(), short_name(zkd)));
        steps.push(format!("{0}systemctl enable {1}; {0}systemctl start {1}", sudo(), short_name(apache)));
        steps
    }

    fn stated_settings(&self) -> String {
        self.args.overrides.iter().map(|(key, value)| format!(" --set {}", quoted(&shown(key, value)))).collect()
    }
}

/// The command that archives the data. The error is a warning that they may not fit.
fn step_to_archive(config: &Config) -> Result<String, String> {
    let mut databases = Vec::from([&config.data_dir, config.log_dir()].map(|dir| absolute(dir).join("version-2")));
    databases.dedup();
    let files = databases.iter().flat_map(|dir| fs::read_dir(dir).into_iter().flatten().flatten());
    // The unwritten end of a log has no blocks, and takes no space in the archive.
    let size: u64 = files.filter_map(|file| fs::metadata(file.path()).ok()).map(|file| file.blocks() * 512).sum();
    let free = rustix::fs::statvfs(ARCHIVE_DIR).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let words: Vec<_> = databases.iter().map(|dir| word(dir)).collect();
    let words = words.join(" ");
    if free < size.saturating_mul(2).saturating_add(FREE_BYTES_MIN) {
        return Err(format!(
            "the commands make no archive, because the data take {} and {ARCHIVE_DIR} has {} free; to keep a copy, save {words} \
             on another disk after you have stopped Apache",
            HumanBytes(size),
            HumanBytes(free)
        ));
    }
    Ok(format!("{}tar -chzPf {ARCHIVE_DIR}/zookeeper-before-$(date +%F-%H%M).tar.gz {words}", sudo()))
}

/// Where a unit file or a drop-in of a package is overridden. An upgrade of the package would undo an edit of the file itself.
fn local_copy(file: &Path) -> Option<PathBuf> {
    let target = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    if !["/usr", "/lib", "/run"].iter().any(|directory| target.starts_with(directory)) {
        return None;
    }
    let drop_ins = file.parent().filter(|parent| parent.extension().is_some_and(|extension| extension == "d"));
    Some(Path::new(LOCAL_UNITS).join(drop_ins.and_then(Path::file_name).unwrap_or_default()).join(file.file_name()?))
}

fn steps_to_copy(files: &[PathBuf]) -> Vec<String> {
    let step = |file: &PathBuf| {
        let source = fs::canonicalize(file).unwrap_or_else(|_| file.clone());
        Some(format!("{}install -D -m 644 {} {}", sudo(), word(&source), word(&local_copy(file)?)))
    };
    let mut steps: Vec<_> = files.iter().filter_map(step).collect();
    if !steps.is_empty() {
        steps.insert(0, "# These copies override the files of packages, also after an upgrade:".to_owned());
    }
    steps
}

/// Makes the services in `files` depend on the unit `to` instead of `from`, so that they neither stop with it nor start it, and keep their order.
fn step_to_redirect(files: &[PathBuf], from: &str, to: &str) -> Option<String> {
    if files.is_empty() {
        return None;
    }
    let script = format!(r"/^\s*({})\s*=/s/(=|\s){}/\1{to}/", DEPENDENCIES.join("|"), from.replace('.', r"\."));
    let files: Vec<_> = files.iter().map(|file| word(local_copy(file).as_ref().unwrap_or(file))).collect();
    Some(format!(
        "{0}sed -E -i --follow-symlinks {1} {2}; {0}systemctl daemon-reload",
        sudo(),
        quoted(&script),
        files.join(" ")
    ))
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
    fn the_files_of_packages_are_edited_as_copies() {
        let files = [
            "/lib/systemd/system/a.service",
            "/usr/lib/systemd/system/b.service.d/c.conf",
            "/etc/systemd/system/d.service",
        ];
        let files = files.map(PathBuf::from);
        let copies = steps_to_copy(&files);
        assert!(
            copies.len() == 3 && copies[1].ends_with("/lib/systemd/system/a.service /etc/systemd/system/a.service")
        );
        let edit = step_to_redirect(&files, "zookeeper.service", "zkd.service").expect("a step");
        let edited = ["a.service", "b.service.d/c.conf", "d.service"].map(|name| format!("/etc/systemd/system/{name}"));
        assert!(edit.contains(&edited.join(" ")) && !edit.contains("/lib/"), "{edit}");
    }
}
