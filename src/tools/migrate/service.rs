//! Compares zkd's systemd service with how Apache runs, and finds the directives that the service lacks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use zkd_core::config::Config;
use zkd_io::disk::VERSION_DIR;
use zkd_io::platform::read_kernel_file;

use super::access::UsedPath;
use super::accounts::{Account, group_id, group_name, user_name};
use super::apache_service::dependants;
use super::report::MigrationReport;
use super::takeover::{Subject, Takeover};
use super::units::{ServiceUnit, unit_word};
use super::zkd_launch::started_file;

/// The only directive of the drop-in that belongs into the section `[Unit]`.
const MOUNTS: &str = "RequiresMountsFor";
/// The directories whose disks systemd mounts before every ordinary service: see `basic.target`.
const ALWAYS_MOUNTED: [&str; 4] = ["/", "/tmp", "/var", "/var/tmp"];
/// The usual units in `After` and `Before` whose order zkd's service has without naming them.
const ALWAYS_ORDERED: [&str; 8] = [
    "basic.target",
    "graphical.target",
    "local-fs.target",
    "multi-user.target",
    "network.target",
    "shutdown.target",
    "sysinit.target",
    "syslog.target",
];
/// Directives that keep clients out, which zkd's service must not lack.
const NETWORK_FILTERS: [&str; 2] = ["IPAddressAllow", "IPAddressDeny"];
/// Directives that give a service other files than the check sees.
const OTHER_ROOTS: [&str; 3] = ["RootDirectory", "RootImage", "TemporaryFileSystem"];

/// What is wrong with zkd's service, and the lines of a drop-in that correct it.
#[derive(Default)]
struct Findings {
    problems: Vec<String>,
    lines: Vec<String>,
}

impl Findings {
    fn drop_in(&self) -> Vec<String> {
        let (of_unit, of_service): (Vec<_>, Vec<_>) =
            self.lines.iter().cloned().partition(|line| line.starts_with(MOUNTS));
        let mut text = Vec::new();
        for (header, lines) in [("[Unit]", of_unit), ("[Service]", of_service)] {
            if !lines.is_empty() {
                text.push(header.to_owned());
                text.extend(lines);
            }
        }
        text
    }

    fn add(&mut self, problem: String, lines: impl IntoIterator<Item = String>) {
        self.problems.push(problem);
        for line in lines {
            if !self.lines.contains(&line) {
                self.lines.push(line);
            }
        }
    }
}

impl Takeover<'_> {
    /// Reports the problems of zkd's service. Returns the lines of the drop-in that solves them.
    pub(super) fn check_service(&self, config: &Config, report: &mut MigrationReport) -> Vec<String> {
        if self.subject == Subject::RunningZkd {
            return Vec::new();
        }
        self.warn_of_other_starters(report);
        let mut used = UsedPath::all(config, &self.file);
        self.check_volatile_files(&used, report);
        let mut findings = Findings::default();
        self.check_network_filters(&mut findings);
        if let Some(unit) = &self.zkd.unit {
            let program = self.program_of(unit);
            // systemd searches a bare name in the system's directories.
            if program.is_absolute() {
                used.extend(UsedPath::find(&program));
            }
            self.check_command(unit, &mut findings);
            self.check_user(unit, &used, &mut findings);
            self.check_mounts(unit, config, &mut findings);
            self.warn_of_lost_order(unit, report);
            check_sandbox(unit, &used, &mut findings);
        } else {
            let mut with_shipped_unit = Findings::default();
            let shipped = ServiceUnit::parse("zkd.service", include_str!("../../../conf/zkd.service"));
            check_sandbox(&shipped, &used, &mut with_shipped_unit);
            let text = "no systemd service starts zkd with this file; if you install one, check again";
            match with_shipped_unit.lines.as_slice() {
                [] if self.subject != Subject::Apache => report.notes.push(text.to_owned()),
                [] => report.warnings.push(text.to_owned()),
                lines => report.warnings.push(format!("{text}: zkd's unit would need {}", lines.join(" and "))),
            }
        }
        let drop_in = findings.drop_in();
        report.problems.extend(findings.problems);
        drop_in
    }

    /// Apache does not lock its data, so nothing may start it beside zkd.
    fn warn_of_other_starters(&self, report: &mut MigrationReport) {
        if self.subject != Subject::Apache {
            return;
        }
        if let Err(why) = self.known_service() {
            report.warnings.push(format!(
                "not checked: what starts Apache and what depends on it, because {why}; make sure that nothing \
                 starts Apache while zkd runs"
            ));
        }
        let Some(apaches) = self.apaches_service() else { return };
        let way =
            if self.switch().is_some() { "the printed commands make it depend on zkd" } else { "change that first" };
        for ServiceUnit { name, .. } in dependants(apaches, &self.units) {
            report
                .warnings
                .push(format!("{name} depends on {apaches}, so it would stop with Apache, start it again, or lose its order at boot; {way}"));
        }
    }

    fn apaches_unit(&self) -> Option<&ServiceUnit> {
        let name = self.apaches_service().filter(|_| self.subject == Subject::Apache)?;
        self.units.iter().find(|unit| unit.name == name)
    }

    /// systemd removes a service's runtime directory and credentials when it stops, and nothing below /run outlasts a reboot.
    fn check_volatile_files(&self, used: &BTreeSet<UsedPath>, report: &mut MigrationReport) {
        if self.subject != Subject::Apache {
            return;
        }
        let run = Path::new("/run");
        let names = self.apaches_unit().map(|unit| unit.list("RuntimeDirectory")).unwrap_or_default();
        let mut lost: Vec<_> =
            names.iter().filter_map(|name| name.split(':').next()).map(|name| run.join(name)).collect();
        lost.push(run.join("credentials"));
        // Whatever writes this file for Apache does not know zkd's service.
        lost.extend(UsedPath::find(&self.file).iter().flat_map(UsedPath::places).cloned());
        for place in used.iter().flat_map(UsedPath::places).filter(|place| place.starts_with(run)) {
            let name = place.display();
            if lost.iter().any(|lost| place.starts_with(lost)) {
                report.problems.push(format!(
                    "{name} would be gone when Apache has stopped, or after a reboot; let Apache use a place outside of /run"
                ));
            } else {
                report.warnings.push(format!("not checked: whether something creates {name} before zkd starts"));
            }
        }
    }

    /// A server that starts before its disk is mounted would serve an empty database.
    fn check_mounts(&self, own: &ServiceUnit, config: &Config, findings: &mut Findings) {
        if self.subject != Subject::Apache {
            return;
        }
        let mounts = read_kernel_file("/proc/self/mountinfo").unwrap_or_default();
        for place in unawaited_places(&[&config.data_dir, config.log_dir()], own.list(MOUNTS), &mounts) {
            let problem = format!("at boot, {} would not wait for the disk of {}", own.name, place.display());
            findings.add(problem, [format!("{MOUNTS}={}", unit_word(&place.to_string_lossy()))]);
        }
    }

    /// What Apache's unit waits for, or precedes, may be needed by zkd too.
    fn warn_of_lost_order(&self, own: &ServiceUnit, report: &mut MigrationReport) {
        let Some(apaches) = self.apaches_unit() else { return };
        let mut lost = Vec::new();
        for key in ["After", "Before"] {
            let kept = own.list(key);
            for name in apaches.list(key) {
                let is_covered = ALWAYS_ORDERED.contains(&name.as_str()) || name.ends_with(".mount");
                if !is_covered && !kept.contains(&name) && name != own.name {
                    lost.push(format!("{key}={name}"));
                }
            }
        }
        if !lost.is_empty() {
            report.warnings.push(format!(
                "not checked: whether {} needs {}, as {} has; if so, add that with `systemctl edit`",
                own.name,
                lost.join(" and "),
                apaches.name
            ));
        }
    }

    fn check_network_filters(&self, findings: &mut Findings) {
        let Some(apaches) = self.apaches_unit() else { return };
        let denied_by_zkd = match &self.zkd.unit {
            Some(own) => own.list("IPAddressDeny"),
            None => Vec::new(),
        };
        if let Some(lost) = apaches.list("IPAddressDeny").iter().find(|address| !denied_by_zkd.contains(address)) {
            let problem = format!("{} has IPAddressDeny={lost}, but no zkd service has that filter", apaches.name);
            findings.add(problem, NETWORK_FILTERS.map(|key| format!("{key}={}", apaches.list(key).join(" "))));
        }
    }

    fn check_command(&self, unit: &ServiceUnit, findings: &mut Findings) {
        if !self.zkd.starts_other_file {
            return;
        }
        let name = &unit.name;
        if self.processes.iter().any(|process| process.service().as_ref() == Some(name)) {
            let problem = format!(
                "{name} is running with another file; stop it if nobody uses it, or give this server a service of its own"
            );
            findings.add(problem, []);
            return;
        }
        let command = unit.command();
        let problem = match started_file(&command) {
            Some(file) if command.program().starts_with("zkd") => {
                format!("{name} would start zkd with another file, {file}")
            }
            Some(_) | None => format!("the check cannot see that {name} starts zkd with this file"),
        };
        let program = unit_word(&self.program_of(unit).to_string_lossy());
        let file = unit_word(&self.absolute_file().to_string_lossy()).replace('$', "$$");
        findings.add(problem, ["ExecStart=".to_owned(), format!("ExecStart={program} --config {file}")]);
    }

    /// The program that zkd's service starts, once its command is corrected.
    fn program_of(&self, unit: &ServiceUnit) -> PathBuf {
        let command = unit.command();
        let is_kept =
            !self.zkd.starts_other_file || command.program().starts_with("zkd") && started_file(&command).is_some();
        match command.words.first() {
            Some(program) if is_kept => program.into(),
            Some(_) | None => std::env::current_exe().unwrap_or_else(|_| "zkd".into()),
        }
    }

    /// zkd should have Apache's user: that can use all files now, and can read zkd's files after a rollback.
    fn check_user(&self, unit: &ServiceUnit, used: &BTreeSet<UsedPath>, findings: &mut Findings) {
        let Some(problem) = self.user_problem(unit, used) else { return };
        let Some(apaches) = self.apaches_account() else { return findings.add(problem, []) };
        let mut lines =
            vec![format!("User={}", user_name(apaches.user)), format!("Group={}", group_name(apaches.group))];
        if unit.is_on("DynamicUser") {
            lines.push("DynamicUser=no".to_owned());
        }
        let added: Vec<_> =
            apaches.groups.iter().filter(|group| **group != apaches.group).map(|id| group_name(*id)).collect();
        if !added.is_empty() {
            lines.push(format!("SupplementaryGroups={}", added.join(" ")));
        }
        match permission_problem(unit, &apaches, used) {
            None => findings.add(problem, lines),
            Some(_) if apaches.is_root() => {
                lines.push("CapabilityBoundingSet=CAP_DAC_OVERRIDE".to_owned());
                findings.add(problem, lines);
            }
            Some(_) => findings.add(format!("{problem}; give that user access"), []),
        }
    }

    /// Why the service's present user will not do.
    fn user_problem(&self, unit: &ServiceUnit, used: &BTreeSet<UsedPath>) -> Option<String> {
        let name = &unit.name;
        if unit.is_on("DynamicUser") {
            return Some(format!("{name} has DynamicUser, so it may not use the existing files"));
        }
        let Some(own) = account_of(unit) else {
            let user = unit.value("User").unwrap_or_default();
            return Some(format!("{name} runs as {user}, who is not in /etc/passwd"));
        };
        if let Some(problem) = permission_problem(unit, &own, used) {
            return Some(problem);
        }
        let apaches = self.apache.running()?.process.account()?;
        // As root, zkd gives its files to the owner of their directory, and Apache can read anybody's.
        if own.user == apaches.user || own.is_root() || apaches.is_root() {
            return None;
        }
        Some(format!("{name} runs as {}, and Apache as {}", user_name(own.user), user_name(apaches.user)))
    }
}

/// The paths that a unit must add to those that it has `named` in `RequiresMountsFor`, so that it finds the databases in `dirs`.
/// `mounts` has the format of /proc/self/mountinfo.
///
/// systemd follows no links there: it waits for the mounts whose mount points are a prefix of a path as it is written. A server
/// also needs the mounts that hold the links on the way.
fn unawaited_places(dirs: &[&Path], named: Vec<String>, mounts: &str) -> Vec<PathBuf> {
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    let points: Vec<PathBuf> = points.map(|point| point.replace("\\040", " ").replace("\\134", "\\").into()).collect();
    let mut awaited: Vec<_> = named.into_iter().map(PathBuf::from).chain(ALWAYS_MOUNTED.map(PathBuf::from)).collect();
    let mut unawaited = Vec::new();
    let paths = dirs.iter().flat_map(|dir| [dir.to_path_buf(), dir.join(VERSION_DIR)]);
    for used in paths.filter_map(|path| UsedPath::find(&path)) {
        for place in used.places() {
            let mut needed = points.iter().filter(|point| place.starts_with(point));
            if needed.any(|point| !awaited.iter().any(|path| path.starts_with(point))) {
                awaited.push(place.clone());
                unawaited.push(place.clone());
            }
        }
    }
    unawaited
}

/// `None` if the user is unknown.
fn account_of(unit: &ServiceUnit) -> Option<Account> {
    let mut account = unit.value("User").map_or(Some(Account::ROOT), Account::find)?;
    if let Some(group) = unit.value("Group").and_then(group_id) {
        account.group = group;
    }
    account.groups.extend(unit.list("SupplementaryGroups").iter().filter_map(|name| group_id(name)));
    Some(account)
}

fn permission_problem(unit: &ServiceUnit, account: &Account, used: &BTreeSet<UsedPath>) -> Option<String> {
    let capabilities = unit.list("CapabilityBoundingSet");
    let overrides_modes = capabilities.is_empty() || capabilities.iter().any(|name| name == "CAP_DAC_OVERRIDE");
    if account.is_root() && overrides_modes {
        return None;
    }
    used.iter().find_map(|used| {
        let path = used.forbidden_for(account)?;
        Some(format!(
            "{} runs as {}, who may not {} {}",
            unit.name,
            user_name(account.user),
            used.verb(),
            path.display()
        ))
    })
}

fn check_sandbox(unit: &ServiceUnit, used: &BTreeSet<UsedPath>, findings: &mut Findings) {
    for key in OTHER_ROOTS.iter().filter(|key| unit.value(key).is_some()) {
        findings.add(format!("{} has {key}, so the check cannot see its files", unit.name), [format!("{key}=")]);
    }
    for used in used {
        let lines = used.sandbox_override(unit);
        if !lines.is_empty() {
            findings.add(
                format!("in its sandbox, the service {} may not {} {}", unit.name, used.verb(), used.path.display()),
                lines,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_mount_is_awaited_only_through_a_path_without_links() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path().canonicalize().expect("there");
        for dir in ["disk/zk/version-2", "other", "plain/version-2", "split"] {
            fs::create_dir_all(root.join(dir)).expect("creates");
        }
        for (link, target) in [
            ("link", "disk/zk"),
            ("other/link", "disk/zk"),
            ("split/version-2", "disk/zk/version-2"),
            ("near", "plain"),
        ] {
            symlink(root.join(target), root.join(link)).expect("links");
        }
        let lacking = |dir: &str, named: &[&str], points: &[&str]| {
            let mut mounts = "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n".to_owned();
            for point in points {
                writeln!(mounts, "2 1 8:1 /bound {} rw - ext4 /dev/sda1 rw", root.join(point).display()).expect("text");
            }
            let named = named.iter().map(|path| root.join(path).display().to_string()).collect();
            let places = unawaited_places(&[&root.join(dir)], named, &mounts);
            let places = places.iter().map(|place| place.strip_prefix(&root).expect("below").display().to_string());
            places.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(lacking("link", &["link"], &["disk"]), "disk/zk");
        assert_eq!(lacking("split", &["split"], &["disk"]), "disk/zk/version-2");
        assert_eq!(lacking("other/link", &["disk"], &["disk", "other"]), "other/link");
        assert_eq!(lacking("plain", &["plain"], &["plain/version-2"]), "plain/version-2");
        assert_eq!(lacking("link", &["disk"], &["disk"]), "");
        assert_eq!(lacking("link", &["disk/zk"], &["disk"]), "");
        assert_eq!(lacking("near", &[], &["disk"]), "");
    }
}
