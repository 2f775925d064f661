//! `zkd migrate check`: reads an Apache server's configuration and data as zkd does at startup, but changes nothing.

use std::collections::BTreeSet;
use std::env;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clap::Args;
use indicatif::HumanBytes;

use super::logins::{check_certificates, check_sasl};
use super::report::{Data, KeysByEffect, MigrationReport};
use super::{cron_jobs, java_only};
use crate::apache::script::settings_beside;
use crate::config::{
    Config, DataLimit, HIDDEN, JavaProperties, Key, MatchBy, NoteLevel, ServerRole, SettingEffect, SharedSettings,
    has_secret, key_value,
};
use crate::database::auth::AuthConfig;
use crate::database::storage::epochs::{EpochFile, open_epochs, read_epoch};
use crate::database::storage::log_files::list_logs;
use crate::database::storage::recovery::{DatabaseOrigin, recover};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::tree::SettingsZnode;
use crate::database::tree::TreeOptions;
use crate::disk::{OpenError, ReadOnlyDisk};
use crate::platform::read_kernel_file;
use crate::replication::peer::DatabaseLoader;
use crate::server::config_files::{load_with, read, read_logins, server_properties};
use crate::server::node::{ServerSettings, recovery_advice};
use crate::wire::ids::SessionId;

/// The arguments of `zkd migrate check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The zoo.cfg of the Apache server.
    #[arg(long, short, value_name = "FILE")]
    pub config: PathBuf,
    /// Add a setting that the Apache server receives as -Dzookeeper.KEY=VALUE rather than from its files; may be repeated.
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
    let file = args.config.display().to_string();
    let text = read(&args.config)?;
    let survey = Config::setting_effects(&file, &text).context("read the configuration")?;
    let mut report = MigrationReport { config: file, ..MigrationReport::default() };
    sort_keys_by_effect(&survey, &mut report);
    let (beside, script) = settings_beside(&args.config).map_err(|why| report.problems.push(why)).ok().unzip();
    let variable = |name: &str| script.as_ref().map_or_else(|| env::var(name).ok(), |variable| variable(name));
    let (beside, system) = (beside.unwrap_or_default(), server_properties(&variable));
    report.warnings = java_only::warnings(&args.config, &variable);
    let shown =
        |(key, value): &(String, String)| format!("{key}={}", if has_secret(key, value) { HIDDEN } else { value });
    report.flags = beside.iter().map(shown).collect();
    if beside.is_empty() {
        let text = "if the Apache server gets -Dzookeeper.KEY=VALUE from elsewhere, for example from JAVA_OPTS of its systemd unit, \
                    check with --set KEY=VALUE, and write KEY=VALUE into the file for zkd";
        report.notes.push(text.to_owned());
    }
    let overrides = [beside, args.overrides.clone()].concat();
    let (config, is_valid) = load_all_that_is_valid(&args.config, &text, &overrides, &system, &mut report);
    if is_valid {
        check_server(&config, &mut report);
    }
    check_sasl(&config, &config.java_properties(system), &mut report);
    check_certificates(&config, &mut report);
    // Sections and ports can share a file.
    for list in [&mut report.problems, &mut report.notes] {
        let mut seen = BTreeSet::new();
        list.retain(|text| seen.insert(text.clone()));
    }
    if report.server.is_some() {
        report.next = next_steps(&config, &report);
    }
    report.ready = report.problems.is_empty();
    Ok(report)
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

/// Checks the settings and the data. Logins are checked separately, so that a missing keytab hides nothing.
fn check_server(config: &Config, report: &mut MigrationReport) {
    let mut without_logins = config.clone();
    let sasl = &mut without_logins.sasl;
    (sasl.logins, sasl.quorum.accepted, sasl.quorum.own) = (None, None, None);
    let settings = match ServerSettings::from_config(&without_logins) {
        Ok(settings) => settings,
        Err(error) => return report.problems.push(format!("{:#}", anyhow::Error::from(error))),
    };
    report.server = Some(describe_server(config));
    report.warnings.extend(cron_jobs::warnings(Path::new("/"), &[&config.data_dir, config.log_dir()]));
    let secrets = config.secrets_to_match().into_keys().map(|key| (key, HIDDEN.to_owned()));
    report.same_everywhere =
        secrets.chain(config.texts_to_match(|by| !matches!(by, MatchBy::Fingerprint(_)))).collect();
    let notes = config.notes.iter().filter(|note| note.level == NoteLevel::Warning).map(|note| note.text.clone());
    report.notes.extend(notes.filter(|text| !report.keys.ignored.contains(text)));
    if let Err(problem) = check_data(&settings, config, report) {
        report.problems.push(format!("{problem:#}"));
    }
}

fn sort_keys_by_effect(survey: &[(String, SettingEffect)], report: &mut MigrationReport) {
    let KeysByEffect { understood, ignored, refused } = &mut report.keys;
    for (key, verdict) in survey {
        match verdict {
            SettingEffect::Full => understood.push(key.clone()),
            SettingEffect::Limited(why) => ignored.push(why.clone()),
            SettingEffect::Refused(why) => refused.push(why.clone()),
        }
        if Key::find(key).is_some_and(|row| row.property().as_ref() == Some(key) && row.name() == key) {
            report
                .notes
                .push(format!("{key}: Apache reads this setting only as -D{key}; zkd also reads it from the file"));
        }
        if key.starts_with("zookeeper.") {
            let text = "Apache ignores this line because of the prefix `zookeeper.`; zkd applies it";
            report.notes.push(format!("{key}: {text}"));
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

fn check_data(settings: &ServerSettings, config: &Config, report: &mut MigrationReport) -> anyhow::Result<()> {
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
    Ok(())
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

/// The commands for the next steps, with the names of Debian's package; see docs/migration.md.
fn next_steps(config: &Config, report: &MigrationReport) -> Vec<String> {
    if !report.problems.is_empty() {
        return vec!["solve the problems above, and check again".to_owned()];
    }
    if is_locked(&config.data_dir.join("version-2")).unwrap_or(false) {
        return vec!["zkd already runs on this data; to change its release, follow docs/upgrading.md".to_owned()];
    }
    let (file, data) = (&report.config, config.data_dir.display());
    let sets = "the same --set options, or these settings in the file";
    let start = if report.flags.is_empty() {
        format!("zkd --config {file}    # as the owner of {data}, with {sets}")
    } else {
        let path = Path::new(file);
        let (dir, file) = (path.parent().unwrap_or(path).display(), path.display());
        format!("zkd server --config {dir} start {file}    # as the owner of {data}; this uses the settings above, too")
    };
    let mut steps = vec![
        "systemctl stop zookeeper".to_owned(),
        format!("tar -C {data} -czf zookeeper-before.tar.gz version-2    # a backup of the data"),
        start,
        format!("zkd status --config {file}"),
        "to roll back, stop zkd and run: systemctl start zookeeper    # it reads the data that zkd has written"
            .to_owned(),
    ];
    if let Some(logs) = config.data_log_dir.as_ref().filter(|logs| **logs != config.data_dir) {
        let archive =
            format!("tar -C {} -czf zookeeper-logs-before.tar.gz version-2    # a backup of the logs", logs.display());
        steps.insert(2, archive);
    }
    if config.is_distributed() {
        let text = "migrate one server at a time, the leader last; wait after each until `zkd status` reports follower or observer";
        steps.insert(0, text.to_owned());
    }
    steps
}
