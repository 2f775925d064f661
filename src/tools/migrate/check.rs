//! `zkd migrate check`: compares a server with the zkd server that would replace it. What it has not seen is a problem.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use zkd_core::config::{Config, JavaProperties, SettingEffect, is_unknown_security_key, key_value};
use zkd_io::disk::read_text;
use zkd_server::config_files::{load_with, read_logins, server_properties};

use super::apache_launch::{ApacheLaunch, RunningApache};
use super::apache_release::{self, ApacheRelease, ServerAnswer};
use super::comparison::{lost_properties, shown};
use super::data::{TreeFindings, check_server};
use super::fix::copies;
use super::logins::{check_certificates, check_sasl, revocation_problem};
use super::processes::{RunningProcess, lock_holder};
use super::report::{Detail, KeysByEffect, MigrationReport};
use super::takeover::{Subject, Takeover};
use super::{admin_commands, java_only, live_data, ports, rollback, shared_settings, upgrade_steps};

/// The arguments of `zkd migrate check`.
#[derive(Debug, Default, Args)]
pub struct CheckArgs {
    /// The server's zoo.cfg. [default: that of the server that runs on this host]
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// State a setting that Apache receives as a -D option; may be repeated. If the check cannot see Apache's options, state all.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
    /// State that Apache has no -D options for ZooKeeper beyond those that the check can see.
    #[arg(long)]
    pub no_jvm_options: bool,
    /// Also print the keys, the data, the notes and what a rollback needs.
    #[arg(long, short)]
    pub verbose: bool,
    /// Print the whole report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Checks the configuration, the data, and all that logins depend on.
///
/// # Errors
/// When there is no single server to check, or its configuration file cannot be read or is not a zoo.cfg.
pub fn check(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    Takeover::find(args)?.report()
}

/// Like [`check`], after making the file give zkd the settings that Apache has.
///
/// # Errors
/// Also when the file cannot be replaced.
pub fn fix(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    let takeover = Takeover::find(args)?;
    let before = takeover.report()?;
    let fixed = takeover.fix(&before.additions, false)?;
    if fixed.is_empty() {
        return Ok(before);
    }
    Ok(MigrationReport { fixed, ..check(args)? })
}

/// Like [`check`], with the changes that [`fix`] would make.
pub(super) fn plan_fix(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    let takeover = Takeover::find(args)?;
    let report = takeover.report()?;
    Ok(MigrationReport { fixed: takeover.fix(&report.additions, true)?, ..report })
}

impl Takeover<'_> {
    pub(super) fn report(&self) -> anyhow::Result<MigrationReport> {
        let name = self.file.display().to_string();
        let mut report = MigrationReport { config: name, detail: self.detail(), ..MigrationReport::default() };
        let survey = Config::setting_effects(&report.config, &self.text).context("read the configuration")?;
        sort_keys_by_effect(&survey, &mut report);
        if let Some(problem) = self.other_file_problem() {
            // All else would describe a server that must not start.
            report.problems.push(problem);
            report.next = self.steps_to_get_ready(&[], &report);
            return Ok(report);
        }
        self.check_options(&mut report);

        let system = server_properties(&|name| self.zkd.variables.get(name).cloned());
        let (config, is_valid) =
            load_all_that_is_valid(&self.file, &self.text, &self.overrides(), &system, &mut report);
        // Before the files are read, so that they are at least as new as the answer.
        let answer =
            self.apache.running().map(|server| ServerAnswer::ask(&server.process, &config)).unwrap_or_default();
        report.problems.extend(self.apache.running().and_then(|server| live_data::cut_log(&server.process, &config)));
        let tree = if is_valid { check_server(&config, &mut report) } else { TreeFindings::default() };
        if self.subject == Subject::File && report.data.is_some() {
            // This may be an emptied member, whose options nobody has seen.
            report.lacks_data = true;
            report.problems.push(format!(
                "there is no snapshot or log in {}, and no server is seen running; if this is a member of an Apache \
                 ensemble, start Apache and check again; otherwise correct dataDir and dataLogDir, or start zkd if there \
                 are no data yet",
                config.data_dir.join("version-2").display()
            ));
        }
        self.check_logins(&config, system, &mut report);
        report.problems.extend(revocation_problem(&config, &tree.shared));
        let overrides = self.check_service(&config, &mut report);
        let mut release = None;
        if self.subject == Subject::Apache {
            release = self.check_apache(&config, &answer, &tree, &mut report);
            if self.knows_options() {
                shared_settings::report(&config, &tree.shared, &mut report);
            }
        }
        if let Some(problem) = release.and_then(ApacheRelease::refusal) {
            // Nothing else matters before that upgrade.
            return Ok(MigrationReport { problems: vec![problem], warnings: Vec::new(), lacks_data: false, ..report });
        }
        self.check_admin_commands(&config, &tree, release, &mut report);
        if matches!(self.subject, Subject::RunningZkd | Subject::StoppedZkd) {
            upgrade_steps::report(Path::new("/"), &config.with_shared(&tree.shared).0, tree.last_zxid, &mut report);
        }
        report.lines_to_add.extend(report.additions.iter().map(|(key, value)| format!("{key}={value}")));
        report.warnings.extend(apache_release::newcomer_warning(&config));
        report.rollback = rollback::advice(&config, &tree, &self.comparison, &self.apache, release);

        // Sections and ports can share a file.
        for list in [&mut report.problems, &mut report.warnings, &mut report.notes] {
            let mut seen = BTreeSet::new();
            list.retain(|text| seen.insert(text.clone()));
        }
        report.ready = report.problems.is_empty();
        report.lacks_data &= self.subject == Subject::File && report.problems.len() == 1;
        self.add_steps(&config, &overrides, &mut report);
        Ok(report)
    }

    /// Whoever names a file that is not Apache's wants to hear all about it.
    const fn detail(&self) -> Detail {
        match self.subject {
            _ if self.args.verbose => Detail::All,
            Subject::Apache => Detail::Migration,
            _ if self.args.config.is_some() => Detail::All,
            Subject::RunningZkd | Subject::StoppedZkd | Subject::File => Detail::Rollback,
        }
    }

    fn add_steps(&self, config: &Config, overrides: &[String], report: &mut MigrationReport) {
        match self.subject {
            _ if report.lacks_data => {}
            _ if !report.ready => report.next = self.steps_to_get_ready(overrides, report),
            Subject::Apache => self.add_steps_to_migrate(config, report),
            Subject::RunningZkd => {
                report.next = vec![
                    "# zkd already runs on these data; to change its release, see docs/operator-guide/upgrading.md"
                        .to_owned(),
                ];
                if let Some(switch) = self.switch() {
                    report.back = self.steps_to_roll_back(switch);
                }
            }
            Subject::StoppedZkd | Subject::File => report.next = vec![self.step_to_start()],
        }
    }

    fn other_file_problem(&self) -> Option<String> {
        let server = self.apache.running()?;
        let keys = self.keys_of_other_file();
        if keys.is_empty() {
            return None;
        }
        let difference = match server.text() {
            Ok(_) => format!("has other values for {}", keys.join(", ")),
            Err(error) => format!("cannot be compared ({})", error.root_cause()),
        };
        Some(format!(
            "Apache (process {}) has these data or this port, but runs with {}, which {difference}; check that file",
            server.process.id,
            server.config().display()
        ))
    }

    fn check_options(&self, report: &mut MigrationReport) {
        let apache = &self.apache;
        report.sources.clone_from(&apache.sources);
        report.flags = apache.jvm.settings().iter().map(|(name, value)| shown(name, value)).collect();
        let is_migration = self.subject == Subject::Apache;
        if is_migration && !self.knows_options() {
            let way_out = "state all of its -D options with --set KEY=VALUE, or --no-jvm-options if it has none";
            if apache.is_seen() {
                let problem = |why: &String| format!("Apache may have more options: {why}; correct that, or {way_out}");
                report.problems.extend(apache.jvm.unreadable.iter().map(problem));
            } else {
                report.problems.push(format!(
                    "no Apache server is seen running on these data, so its options are unknown, and may require \
                     authentication; start it and check as root, or {way_out}"
                ));
            }
        }
        self.comparison.report(apache, report);
        report.problems.extend(Config::spelling_conflicts(&report.config, &self.text));
        if self.would_expose_secret() {
            let (guard, _) = self.guard_of_secrets();
            let why = if guard.is_dir() { " after a reconfiguration" } else { "" };
            report.problems.push(format!(
                "other users can read the file{why}, so --fix does not write Apache's passwords into it"
            ));
        }
        for why in &self.zkd.unreadable {
            let text = format!(
                "zkd's service may have other settings: {why}; start zkd with --config alone, or check as root"
            );
            if is_migration { report.problems.push(text) } else { report.warnings.push(text) }
        }
        if self.subject != Subject::RunningZkd {
            java_only::report(&self.file, apache, report);
        }
    }

    fn check_logins(&self, config: &Config, system: JavaProperties, report: &mut MigrationReport) {
        let properties = config.java_properties(system);
        if self.subject == Subject::Apache
            && let Some(Ok(jaas)) = config.sasl.file.as_deref().map(read_text)
        {
            report.problems.extend(lost_properties(&zeroize::Zeroizing::new(jaas), &self.apache, &properties));
        }
        check_sasl(config, &properties, report);
        check_certificates(config, report);
        report.problems.extend(unknown_security_keys(config, &self.apache));
    }

    /// Reports what depends on Apache's process and its release, and returns that.
    fn check_apache(
        &self,
        config: &Config,
        answer: &ServerAnswer,
        tree: &TreeFindings,
        report: &mut MigrationReport,
    ) -> Option<ApacheRelease> {
        let release = answer.release.or_else(|| ApacheRelease::of_files(&self.apache));
        if release >= Some(ApacheRelease::V3_10) && !self.enables_admin_server_by_option() {
            ports::keep_admin_port_closed(config, self.apache.running().map(|server| &server.process), report);
        }
        if let Some(server) = self.apache.running() {
            if report.additions.is_empty() {
                ports::check_admin_port(config, &server.process, report);
            }
            self.check_process(server, answer, config, report);
            if let Some(loaded) = tree.last_zxid {
                report.problems.extend(live_data::missing_data(&server.process, answer, loaded, config));
            } else if tree.has_failed
                && let Some(warning) = live_data::before_repair(config)
            {
                report.problems.insert(0, warning);
            }
        } else {
            report.problems.extend(live_data::unseen_server(config));
        }
        report.problems.extend(java_only::proxy_problem(&self.apache, config));
        if tree.has_digest_ids || config.super_digest.iter().next().is_some() {
            report.warnings.extend(java_only::charset_warning(&self.apache));
        }
        report.apache_release = release.map(|release| release.to_string());
        apache_release::report(release, config, &tree.unreadable, report);
        release
    }

    fn enables_admin_server_by_option(&self) -> bool {
        let options = self.apache.jvm.properties();
        options
            .iter()
            .any(|(name, value)| name.strip_prefix("zookeeper.") == Some(ports::ENABLE_KEY) && value == "true")
    }

    /// Looks for callers whom the admin port admits now, and zkd would refuse.
    fn check_admin_commands(
        &self,
        config: &Config,
        tree: &TreeFindings,
        release: Option<ApacheRelease>,
        report: &mut MigrationReport,
    ) {
        let locker = lock_holder(&config.data_dir.join("version-2"));
        let zkd = self.processes.iter().find(|process| Some(process.id) == locker);
        let server = self.apache.running().map(|server| &server.process).or(zkd);
        let has_port = server.is_some_and(|process| process.listens_on(config.admin.port));
        // A process without any port is still starting, or this user may not see its ports.
        let has_other_ports = server.is_some_and(|process| process.listeners().values().any(|is_own| *is_own));
        if release.is_some_and(|release| release < ApacheRelease::V3_9) || has_other_ports && !has_port {
            return;
        }
        let can_ask = has_port && server.is_some_and(RunningProcess::shares_network);
        let metrics = if can_ask { admin_commands::ask_metrics(config) } else { None };
        let (in_force, _) = config.with_shared(&tree.shared);
        admin_commands::report(Path::new("/"), &in_force, &tree.root_acl, &metrics.unwrap_or_default(), report);
    }

    /// Finds signs that the file does not describe the running server.
    fn check_process(
        &self,
        server: &RunningApache,
        answer: &ServerAnswer,
        config: &Config,
        report: &mut MigrationReport,
    ) {
        for dir in [&config.data_dir, config.log_dir()] {
            if dir.is_absolute() && server.process.command.path(dir).is_dir() && !server.process.command.names(dir, dir)
            {
                report.problems.push(format!(
                    "Apache sees a different directory at {} than zkd would, as with PrivateTmp; move the data to a \
                     directory that both can see",
                    dir.display()
                ));
            }
        }
        if report.server.is_some() && answer.is_standalone == Some(config.is_distributed()) {
            let role = if config.is_distributed() { "standalone" } else { "a member of an ensemble" };
            report
                .problems
                .push(format!("Apache is {role}, unlike what the file says now; restore the file, or restart Apache"));
        }
        if let Some(jaas) = &config.sasl.file
            && server.process.started_before_edit_of(jaas)
        {
            report.warnings.push(format!(
                "{} has changed since Apache started, and the check cannot see what Apache has read; zkd gets the \
                 new credentials, as Apache would after a restart",
                jaas.display()
            ));
        }
        // Apache rewrites the file itself in a reconfiguration.
        if config.reconfig || !server.process.started_before_edit_of(&server.config_from_here()) {
            return;
        }
        let real = fs::canonicalize(&self.file).unwrap_or_default();
        let copies = copies(&real).take_while(|copy| copy.is_file());
        let read_by_apache = copies.filter(|copy| !server.process.started_before_edit_of(copy)).last();
        let is_added =
            |key: &String| [ports::ADDRESS_KEY, ports::ENABLE_KEY, admin_commands::ALLOW_KEY].contains(&key.as_str());
        let is_only_fixed = read_by_apache
            .and_then(|copy| read_text(&copy).ok())
            .is_some_and(|old| self.keys_that_differ(&old).iter().all(is_added));
        if !is_only_fixed {
            let text = "the file has changed since Apache started, and the check cannot see what Apache has read; zkd gets \
                        the new settings, as Apache would after a restart";
            report.warnings.push(text.to_owned());
        }
    }
}

/// A problem for each unknown key about TLS or logins, in the settings or among Apache's options.
fn unknown_security_keys(config: &Config, apache: &ApacheLaunch) -> Vec<String> {
    let mut keys: Vec<_> = config.unknown_security_keys().map(str::to_owned).collect();
    for (name, _) in apache.jvm.properties() {
        if name.starts_with("zookeeper.") && is_unknown_security_key(&name) {
            keys.push(format!("-D{name}"));
        }
    }
    let problem = |key: &String| {
        format!(
            "zkd does not know {key}, which seems to be about TLS or authentication, and would ignore it; correct \
             its name, or remove it if Apache does not need it"
        )
    };
    keys.iter().map(problem).collect()
}

/// Loads the configuration as a server does, but leaves out what is invalid, and reports it. Also returns whether all is valid
/// except perhaps the JAAS configuration.
fn load_all_that_is_valid(
    file: &Path,
    text: &str,
    overrides: &[(String, String)],
    system: &JavaProperties,
    report: &mut MigrationReport,
) -> (Config, bool) {
    let mut errors = Vec::new();
    let loaded = load_with(Some(file), overrides, &mut |config| {
        errors = read_logins(config, system.clone());
        Ok(())
    });
    let is_valid = loaded.is_ok();
    let config = loaded.unwrap_or_else(|error| {
        report.problems.push(format!("{error:#}"));
        report.problems.extend(report.keys.refused.iter().cloned());
        let mut config = Config::valid_part(&report.config, text, overrides);
        if let Some(dynamic) = config.dynamic_file.clone()
            && let Ok(text) = read_text(&dynamic)
        {
            let _may_be_invalid = config.merge_dynamic(&dynamic.display().to_string(), &text);
        }
        errors = read_logins(&mut config, system.clone());
        config
    });
    report.problems.extend(errors.iter().map(|error| format!("{error:#}")));
    (config, is_valid)
}

fn sort_keys_by_effect(survey: &[(String, SettingEffect)], report: &mut MigrationReport) {
    let KeysByEffect { understood, ignored, refused } = &mut report.keys;
    for (key, verdict) in survey {
        match verdict {
            SettingEffect::Full => understood.push(key.clone()),
            SettingEffect::Limited(why) => ignored.push(why.clone()),
            SettingEffect::Refused(why) => refused.push(why.clone()),
        }
    }
}
