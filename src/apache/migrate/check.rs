//! `zkd migrate check`: reads an Apache server's configuration and data as zkd does at startup, and reports what would differ.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use indicatif::HumanBytes;

use super::apache_release::{self, ApacheRelease, UNKNOWN_RELEASE_NOTE};
use super::comparison::{SettingsComparison, ZkdHistory, lost_properties, shown};
use super::launch::{ApacheLaunch, HostServices, PACKAGE_UNITS, ZkdLaunch, is_zkd};
use super::logins::{check_certificates, check_sasl};
use super::report::{Data, KeysByEffect, MigrationReport};
use super::units::ServiceUnit;
use super::{access, cron_jobs, java_only, ports, processes, rollback};
use crate::apache::script::container_settings;
use crate::config::{
    ApacheView, Config, DataLimit, HIDDEN, JavaProperties, MatchBy, NoteLevel, ServerRole, SettingEffect,
    SharedSettings, is_unknown_security_key, is_zookeeper_property, key_value, parse_size,
};
use crate::database::auth::{AuthConfig, SavedSettings, SettingsInForce};
use crate::database::pipeline::Database;
use crate::database::storage::Dir;
use crate::database::storage::disk::read_if_exists;
use crate::database::storage::epochs::{EpochFile, open_epochs, read_epoch};
use crate::database::storage::log_files::list_logs;
use crate::database::storage::recovery::{DatabaseOrigin, recover};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::tree::SettingsZnode;
use crate::database::tree::TreeOptions;
use crate::disk::{OpenError, ReadOnlyDisk};
use crate::metrics::{SettingsTrust, Warning};
use crate::platform::read_kernel_file;
use crate::replication::peer::DatabaseLoader;
use crate::replication::zab::EnsembleRecord;
use crate::server::config_files::{load_with, read, read_logins, server_properties};
use crate::server::node::{ServerSettings, recovery_advice};
use crate::wire::ids::SessionId;

/// The arguments of `zkd migrate check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The zoo.cfg of the Apache server.
    #[arg(long, short, value_name = "FILE")]
    pub config: PathBuf,
    /// Add a setting that the Apache server receives as a -D option, if the check does not find it; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Checks the configuration, the data, and all that logins depend on.
///
/// # Errors
/// When the configuration file cannot be read, or is not a zoo.cfg.
pub fn check(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    Takeover::find(args)?.report()
}

/// Like [`check`], after making the file give zkd the settings that Apache has.
///
/// # Errors
/// Also when the file cannot be replaced.
pub fn fix(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    let fixed = Takeover::find(args)?.comparison.fix(&args.config, &args.overrides)?;
    let mut report = check(args)?;
    if let Some(fixed) = fixed {
        let text = "the file has a password now, and every user can read it; allow that only to the server's user";
        report.warnings.extend(fixed.is_exposed.then(|| text.to_owned()));
        report.fixed = fixed.steps;
    }
    Ok(report)
}

/// An Apache server, and the zkd server that is to replace it.
pub(super) struct Takeover<'a> {
    args: &'a CheckArgs,
    text: String,
    history: ZkdHistory,
    pub(super) apache: ApacheLaunch,
    zkd: ZkdLaunch,
    /// The name of a service of zkd that has another configuration.
    other_service: Option<String>,
    pub(super) comparison: SettingsComparison,
}

impl<'a> Takeover<'a> {
    pub(super) fn find(args: &'a CheckArgs) -> anyhow::Result<Self> {
        let (file, text, host) = (args.config.display().to_string(), read(&args.config)?, HostServices::read());
        let data_dir =
            Config::valid_part(&file, &text, &[container_settings(&text), args.overrides.clone()].concat()).data_dir;
        let mut history = zkd_history(&data_dir.join("version-2"));
        let zkd = host.zkd(&args.config, history == ZkdHistory::Migrated);
        // Apache reads no TOML.
        let is_toml = args.config.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml"));
        let apache = if is_toml { ApacheLaunch::default() } else { host.apache(&args.config, &data_dir) };
        if history == ZkdHistory::Earlier
            && apache.process.is_none()
            && zkd.unit.as_ref().is_some_and(ServiceUnit::is_enabled)
        {
            history = ZkdHistory::Migrated;
        }
        let mut mark = [0; 3];
        let has_mark = File::open(&args.config).and_then(|mut file| file.read_exact(&mut mark)).is_ok()
            && mark == *"\u{feff}".as_bytes();
        let marked = if has_mark { format!("\u{feff}{text}") } else { text.clone() };
        let comparison = match is_toml {
            true => SettingsComparison::new((&file, ""), (&apache, &ZkdLaunch::default()), &[], history),
            false => SettingsComparison::new((&file, &marked), (&apache, &zkd), &args.overrides, history),
        };
        let other = host
            .units
            .iter()
            .find(|(unit, command)| unit.name == "zkd.service" && is_zkd(command) && zkd.unit.is_none());
        let other_service = other.map(|(unit, _)| unit.name.clone());
        Ok(Self {
            args,
            text,
            history,
            apache,
            zkd,
            other_service,
            comparison: comparison.context("read the configuration")?,
        })
    }

    /// The settings from outside the file with which zkd behaves as Apache does.
    pub(super) fn overrides(&self) -> Vec<(String, String)> {
        [
            container_settings(&self.text),
            self.settings_of_service(),
            self.zkd.settings.clone(),
            self.comparison.overrides(),
            self.args.overrides.clone(),
        ]
        .concat()
    }

    /// What follows from the service's working directory and its memory limit, which are not those of this process.
    fn settings_of_service(&self) -> Vec<(String, String)> {
        let (Some(unit), Ok(mut view)) = (&self.zkd.unit, ApacheView::new("", &self.text, &[])) else {
            return Vec::new();
        };
        view.resolve_paths(self.zkd.directory.as_deref().unwrap_or_else(|| Path::new("/")), true);
        let paths = view.differences(&[]).into_iter().filter_map(|one| Some((one.key, one.apache?.0.clone())));
        let limit =
            ["MemoryMax", "MemoryHigh", "MemoryLimit"].iter().filter_map(|key| parse_size(unit.value(key)?)).min();
        let limit = limit.filter(|_| !view.own_lines().any(|key| key.ends_with("memoryMaxBytes")));
        paths.chain(limit.map(|bytes| ("memoryMaxBytes".to_owned(), bytes.to_string()))).collect()
    }

    /// Whether Apache's options are known for sure, or the operator has stated them.
    pub(super) fn knows_options(&self) -> bool {
        let is_seen = self.apache.process.is_some() || self.history == ZkdHistory::Migrated;
        (is_seen || !self.args.overrides.is_empty()) && self.apache.gaps.is_empty()
    }

    pub(super) fn report(&self) -> anyhow::Result<MigrationReport> {
        let (path, apache) = (&self.args.config, &self.apache);
        let mut report = MigrationReport { config: path.display().to_string(), ..MigrationReport::default() };
        let survey = Config::setting_effects(&report.config, &self.text).context("read the configuration")?;
        sort_keys_by_effect(&survey, &mut report);
        self.report_options(&mut report);
        let system = server_properties(&|name| self.zkd.variables.get(name).cloned());
        let (config, is_valid) = load_all_that_is_valid(path, &self.text, &self.overrides(), &system, &mut report);
        let shared = if is_valid { check_server(&config, &mut report) } else { SharedSettings::default() };
        let properties = config.java_properties(system);
        let jaas =
            config.sasl.file.as_ref().and_then(|file| read(file).ok()).map(zeroize::Zeroizing::new).unwrap_or_default();
        report.problems.extend(lost_properties(&jaas, apache, &properties));
        check_sasl(&config, &properties, &mut report);
        check_certificates(&config, &mut report);
        report.problems.extend(unknown_security_keys(&config, apache));
        self.check_service(&config, &mut report);
        apache.process.into_iter().for_each(|id| ports::check_admin_port(&config, id, &mut report));
        report.warnings.extend(self.edit_warning().filter(|_| !config.reconfig));
        report.warnings.extend(apache_release::newcomer_warning(&config));
        let release = ApacheRelease::of(apache);
        match release {
            Some(release) => report.warnings.extend(apache_release::differences(release, &config)),
            None if self.history == ZkdHistory::Never => report.notes.push(UNKNOWN_RELEASE_NOTE.to_owned()),
            None => {}
        }
        report.rollback = rollback::advice(&config, &shared, &self.comparison, apache, release);
        // Sections and ports can share a file.
        for list in [&mut report.problems, &mut report.notes] {
            let mut seen = BTreeSet::new();
            list.retain(|text| seen.insert(text.clone()));
        }
        if report.server.is_some() {
            report.next = self.next_steps(&config, &report);
        }
        report.ready = report.problems.is_empty();
        Ok(report)
    }

    fn report_options(&self, report: &mut MigrationReport) {
        let apache = &self.apache;
        report.sources.clone_from(&apache.sources);
        let properties = apache.properties().into_iter().filter(|(name, _)| is_zookeeper_property(name));
        report.flags = properties.map(|(name, value)| shown(&name, &value)).collect();
        self.comparison.report(apache, self.history, report);
        let advise = |gap: &String| {
            format!("{gap}, so settings may be missing; if this user lacks the right, run the check as root")
        };
        report.problems.extend(self.zkd.gaps.iter().map(advise));
        if self.history == ZkdHistory::Migrated {
            return;
        }
        report.problems.extend(apache.gaps.iter().map(advise));
        report.warnings.extend(java_only::warnings(&self.args.config, apache));
        report.notes.extend(java_only::tuning_note(apache));
        if let Some(name) = apache.unit.as_ref().filter(|name| !PACKAGE_UNITS.contains(&name.as_str())) {
            report.warnings.push(format!(
                "zkd's unit does not stop Apache's, {name}; disable that, so that they never run together"
            ));
        }
        if apache.process.is_none() {
            let text = "no Apache server runs with this file, so -D options from an init script or another supervisor are not seen; \
                        check while it runs, or add them with --set KEY=VALUE";
            report.notes.push(text.to_owned());
        }
    }

    /// Apache reads its file only at its start. Reconfigurations and `--fix` change no setting in it.
    fn edit_warning(&self) -> Option<String> {
        let modified = |file: &Path| fs::metadata(file).and_then(|file| file.modified()).ok();
        let (started, file) = (processes::start_time(self.apache.process?)?, fs::canonicalize(&self.args.config).ok()?);
        let is_fixed =
            modified(Path::new(&format!("{}.before-zkd", file.display()))).is_some_and(|time| time > started);
        let text = "the file has changed since Apache started, so zkd may get settings that Apache does not have yet";
        (modified(&file)? > started + Duration::from_secs(1) && !is_fixed).then(|| text.to_owned())
    }

    fn check_service(&self, config: &Config, report: &mut MigrationReport) {
        let file = &self.args.config;
        if self.history == ZkdHistory::Migrated {
            return;
        }
        if let Some(unit) = &self.zkd.unit {
            report.problems.extend(access::sandbox_problems(unit, config, file));
            return report.problems.extend(access::user_problems(unit, config, file));
        }
        let found = access::sandbox_problems(&access::shipped_unit(), config, file);
        report.warnings.extend(found.iter().map(|problem| format!("if you use zkd's systemd unit: {problem}")));
        let absolute = std::path::absolute(file).unwrap_or_else(|_| file.clone());
        match &self.other_service {
            Some(name) => report.warnings.push(format!(
                "the service {name} starts zkd with another file; to use this one, run `systemctl edit {name}`, add these lines, \
                 and check again:\n[Service]\nExecStart=\nExecStart={} --config {}",
                std::env::current_exe().unwrap_or_else(|_| "zkd".into()).display(),
                absolute.display()
            )),
            None => report.notes.push("no systemd service starts zkd with this file; if you install one, check again".to_owned()),
        }
    }
}

/// A problem for each unknown key about TLS or logins, in the settings or among Apache's options.
fn unknown_security_keys(config: &Config, apache: &ApacheLaunch) -> Vec<String> {
    let mut keys: Vec<_> = config.unknown_security_keys().map(str::to_owned).collect();
    for (name, _) in apache.properties() {
        if name.starts_with("zookeeper.") && is_unknown_security_key(&name) {
            keys.push(format!("-D{name}"));
        }
    }
    let problem = |key: &String| {
        format!(
            "zkd does not know {key}, which seems to be about TLS or logins, and would ignore it; correct its name, or \
             remove it if Apache does not need it"
        )
    };
    keys.iter().map(problem).collect()
}

fn zkd_history(database: &Path) -> ZkdHistory {
    if is_locked(database).unwrap_or(false) {
        ZkdHistory::Migrated
    } else if ["lastLoggedZxid", "flushedZxid", EnsembleRecord::FILE].iter().any(|name| database.join(name).exists()) {
        ZkdHistory::Earlier
    } else {
        ZkdHistory::Never
    }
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
            && let Ok(text) = read(&dynamic)
        {
            let _may_be_invalid = config.merge_dynamic(&dynamic.display().to_string(), &text);
        }
        errors = read_logins(&mut config, system.clone());
        config
    });
    report.problems.extend(errors.iter().map(|error| format!("{error:#}")));
    (config, is_valid)
}

/// Checks the settings and the data. Logins are checked separately, so that a missing keytab hides nothing. Returns
/// the shared settings in the data.
fn check_server(config: &Config, report: &mut MigrationReport) -> SharedSettings {
    let mut without_logins = config.clone();
    let sasl = &mut without_logins.sasl;
    (sasl.logins, sasl.quorum.accepted, sasl.quorum.own) = (None, None, None);
    let settings = match ServerSettings::from_config(&without_logins) {
        Ok(settings) => settings,
        Err(error) => {
            report.problems.push(format!("{:#}", anyhow::Error::from(error)));
            return SharedSettings::default();
        }
    };
    report.server = Some(describe_server(config));
    report.warnings.extend(cron_jobs::warnings(Path::new("/"), &[&config.data_dir, config.log_dir()]));
    let is_set = |key: &str| config.written.effective().any(|(name, _)| name.starts_with(key));
    let secrets =
        config.secrets_to_match().into_keys().map(|key| (key, if is_set(key) { HIDDEN } else { "none" }.to_owned()));
    report.same_everywhere =
        secrets.chain(config.texts_to_match(|by| !matches!(by, MatchBy::Fingerprint(_)))).collect();
    let notes = config.notes.iter().filter(|note| note.level == NoteLevel::Warning).map(|note| note.text.clone());
    report.notes.extend(notes.filter(|text| !report.keys.ignored.contains(text)));
    check_data(&settings, config, report)
        .map_err(|problem| report.problems.push(format!("{problem:#}")))
        .unwrap_or_default()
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

fn describe_server(config: &Config) -> String {
    let (voters, observers) =
        (config.members.count(ServerRole::Participant), config.members.count(ServerRole::Observer));
    match config.my_id {
        Some(me) if config.is_distributed() => {
            format!("number {} of an ensemble of {voters} participants and {observers} observers", me.0)
        }
        Some(_) | None => "standalone".to_owned(),
    }
}

fn check_data(
    settings: &ServerSettings,
    config: &Config,
    report: &mut MigrationReport,
) -> anyhow::Result<SharedSettings> {
    let directories = settings.directories();
    let disk = ReadOnlyDisk::open(&directories).map_err(|error| match error {
        OpenError::Missing(dir) => anyhow::anyhow!(
            "there is no directory {}, so a server with this file would start with an empty database; correct dataDir and \
             dataLogDir, or start zkd if there are no data yet",
            dir.display()
        ),
        error => error.into(),
    })?;
    let mut data = Data {
        data_dir: settings.config.data_dir.display().to_string(),
        data_log_dir: settings.config.log_dir().display().to_string(),
        snapshots: list_snapshots(&disk)?.len(),
        logs: list_logs(&disk)?.len(),
        accepted_epoch: read_epoch(&disk, EpochFile::Accepted)?,
        current_epoch: read_epoch(&disk, EpochFile::Current)?,
        ..Data::default()
    };
    let tree = settings.tree_options(TreeOptions::default().hash_seed);
    let mut loading = DatabaseLoader::new(tree, 0);
    let recovered = recover(&disk, &settings.recovery, &mut loading)
        .map_err(|error| anyhow::anyhow!("{error}; {}", recovery_advice(&error, settings)))?;
    report.notes.extend(recovered.notes.iter().map(|note| format!("when zkd starts: {note}")));
    (data.digests_compared, data.digests_wrong) = loading.digests();
    let (database, _) = loading.finish(Arc::new(AuthConfig::default()));
    data.loaded_snapshot = match &recovered.origin {
        DatabaseOrigin::Snapshot(file, _) => Some(file.name.clone()),
        DatabaseOrigin::New | DatabaseOrigin::Lost | DatabaseOrigin::TrustedLogs => None,
    };
    data.replayed_txns = recovered.replayed;
    data.last_zxid = recovered.last_zxid.to_string();
    data.znodes = database.tree().len() + 1;
    data.data_bytes = database.tree().memory_bytes();
    data.data_max_bytes = check_data_limit(data.data_bytes, settings, report);
    data.ephemerals = database.tree().num_ephemerals();
    data.sessions = database.sessions().len();
    data.digest = settings.config.digest.then(|| format!("{:#x}", database.tree().digest()));
    if data.digests_wrong > 0 {
        let text = "the data are damaged: the tree differs from the stored digests; compare with the other servers, and let this one \
                    resynchronize from them with an empty database";
        report.problems.push(text.to_owned());
    }
    let shared = SharedSettings::parse(SettingsZnode::find(database.tree()).unwrap_or_default().data);
    report.notes.extend(config.with_shared(&shared).0.shared_doubts());
    check_shared_settings(config, &disk, &database, report);
    let looks_like_ttl = |owner: u64| owner >> 56 == 0xff;
    if !config.extended_types && database.tree().ephemeral_sessions().any(|session| looks_like_ttl(session.0 as u64)) {
        let text = "the data contain TTL znodes, so the Apache server runs with extendedTypesEnabled=true; set it for zkd as well";
        report.problems.push(text.to_owned());
    }
    // ZooKeeper 3.5.3 marked TTL znodes differently: they look like ephemeral znodes of a session from server 128.
    let looks_like_old_ttl = |session: &SessionId| session.0 as u64 >> 56 == 0x80;
    let is_gone = |session: &SessionId| !database.sessions().contains_key(session);
    if database.tree().ephemeral_sessions().any(|session| looks_like_old_ttl(&session) && is_gone(&session)) {
        let text = "the data contain ephemeral znodes without a session, and zkd would delete them; if the Apache server runs with \
                    emulate353TTLNodes=true, they are TTL znodes of 3.5.3: set it for zkd as well";
        report.problems.push(text.to_owned());
    }
    if settings.ensemble.is_some() {
        open_epochs(&disk, recovered.last_zxid)?;
    }
    data.changes_at_start = disk.changes();
    report.data = Some(data);
    Ok(shared)
}

/// Reports damaged shared settings as a starting server would find them.
fn check_shared_settings(config: &Config, disk: &ReadOnlyDisk, database: &Database, report: &mut MigrationReport) {
    let copy = read_if_exists(disk, Dir::Snapshots, SavedSettings::FILE).ok().flatten();
    let in_force =
        SettingsInForce::new(copy.and_then(|file| SavedSettings::parse(&file))).follow(config, database.tree());
    let Some(in_force) = in_force.filter(|_| config.sharing.is_enabled) else { return };
    let trust = in_force.health(config).trust;
    let findings = match trust {
        SettingsTrust::Intact => return,
        SettingsTrust::LastIntact | SettingsTrust::Salvaged => &mut report.notes,
        SettingsTrust::Lost => &mut report.problems,
    };
    findings.push(format!("when zkd starts, it {}", Warning::DamagedSettings { trust }.text(|_| true)));
}

/// Compares the size of the tree with the data limit, and returns that.
fn check_data_limit(bytes: u64, settings: &ServerSettings, report: &mut MigrationReport) -> Option<u64> {
    let limit = Some(settings.budget.data.for_tree(bytes)).filter(|limit| *limit != u64::MAX)?;
    let [size, max, memory] = [bytes, limit, settings.budget.total].map(HumanBytes);
    let source = settings.memory_source;
    let facts = format!("the data take {size}, and the data limit is {max} with {memory} of memory (set by {source})");
    let advice = "give the server more memory, or raise dataMaxBytes";
    if bytes >= limit {
        report.problems.push(format!("{facts}, so zkd would refuse writes that add data; {advice}"));
    } else if DataLimit::is_close(bytes, limit) {
        report.notes.push(format!("{facts}, so zkd may soon refuse writes that add data; {advice}"));
    } else if settings.config.memory.memory_bytes_max.is_none() {
        report
            .notes
            .push(format!("{facts}; if the server gets less than this command, check with --set memoryMaxBytes=SIZE"));
    }
    Some(limit)
}

/// Only zkd locks its directory. An attempt to take the lock could make a starting server fail.
fn is_locked(directory: &Path) -> std::io::Result<bool> {
    // The device is not compared, because on btrfs and overlayfs the list has another one than `stat`.
    let inode = format!(":{} ", directory.metadata()?.ino());
    Ok(read_kernel_file("/proc/locks")?.lines().any(|lock| lock.contains("FLOCK") && lock.contains(&inode)))
}

impl Takeover<'_> {
    /// The commands for the next steps, with the names of Debian's package; see docs/migration.md.
    fn next_steps(&self, config: &Config, report: &MigrationReport) -> Vec<String> {
        if !report.problems.is_empty() {
            return vec!["solve the problems above, and check again".to_owned()];
        }
        if self.history == ZkdHistory::Migrated {
            return vec!["zkd already runs on this data; to change its release, follow docs/upgrading.md".to_owned()];
        }
        let (file, data) = (&report.config, config.data_dir.display());
        let apache = self.apache.unit.as_deref().map_or("zookeeper", |name| name.trim_end_matches(".service"));
        let start = match &self.zkd.unit {
            Some(unit) => format!("systemctl enable --now {}", unit.name),
            None if self.args.overrides.is_empty() => format!("zkd --config {file}    # as the owner of {data}"),
            None => format!("zkd --config {file}    # as the owner of {data}, with the same --set options"),
        };
        let mut steps = vec![
            format!("systemctl stop {apache}"),
            format!("tar -C {data} -czf zookeeper-before.tar.gz version-2    # a backup of the data"),
            start,
            format!("zkd status --config {file}"),
            format!(
                "to roll back, stop zkd and run: systemctl start {apache}    # it reads the data that zkd has written"
            ),
        ];
        if let Some(logs) = config.data_log_dir.as_ref().filter(|logs| **logs != config.data_dir) {
            let archive = format!(
                "tar -C {} -czf zookeeper-logs-before.tar.gz version-2    # a backup of the logs",
                logs.display()
            );
            steps.insert(2, archive);
        }
        if config.is_distributed() {
            let text = "migrate one server at a time, the leader last; wait after each until `zkd status` reports follower or observer";
            steps.insert(0, text.to_owned());
        }
        steps
    }
}
