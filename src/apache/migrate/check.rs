//! `zkd migrate check`: reads an Apache server's configuration and data as zkd does at startup, but changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clap::Args;

use super::report::{Data, KeysByEffect, MigrationReport};
use crate::apache::script::settings_beside;
use crate::config::{Config, NoteLevel, ServerRole, SettingEffect, is_secret, key_value};
use crate::database::auth::AuthConfig;
use crate::database::storage::epochs::{EpochFile, open_epochs, read_epoch};
use crate::database::storage::log_files::list_logs;
use crate::database::storage::recovery::{DatabaseOrigin, recover};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::tree::TreeOptions;
use crate::disk::{Directories, OpenError, ReadOnlyDisk};
use crate::replication::peer::DatabaseLoader;
use crate::security::{Tls, TlsError};
use crate::server::config_files::{load, read};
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

/// Checks the configuration, the data and the certificates.
///
/// # Errors
/// When the configuration file cannot be read, or is not a zoo.cfg.
pub fn check(args: &CheckArgs) -> anyhow::Result<MigrationReport> {
    let file = args.config.display().to_string();
    let survey = Config::setting_effects(&file, &read(&args.config)?).context("read the configuration")?;
    let mut report = MigrationReport { config: file, ..MigrationReport::default() };
    sort_keys_by_effect(&survey, &mut report);
    let beside = settings_beside(&args.config).unwrap_or_else(|why| {
        report.problems.push(why);
        Vec::new()
    });
    let shown = |(key, value): &(String, String)| format!("{key}={}", if is_secret(key) { "(hidden)" } else { value });
    report.flags = beside.iter().map(shown).collect();
    if beside.is_empty() {
        let text = "if the Apache server gets -Dzookeeper.KEY=VALUE from elsewhere, for example from JAVA_OPTS of its systemd unit, \
                    check with --set KEY=VALUE, and write KEY=VALUE into the file for zkd";
        report.notes.push(text.to_owned());
    }
    let overrides = [beside, args.overrides.clone()].concat();
    let configured = load(Some(&args.config), &overrides)
        .and_then(|config| Ok((ServerSettings::from_config(&config)?, config)))
        .map_err(|error| report.problems.push(format!("{error:#}")));
    if let Ok((settings, config)) = configured {
        report.server = Some(describe_server(&config));
        report.same_everywhere = same_everywhere(&config);
        let said = |text: &String| report.keys.ignored.contains(text);
        let notes = config.notes.iter().filter(|note| note.level == NoteLevel::Warning).map(|note| note.text.clone());
        let notes: Vec<_> = notes.filter(|text| !said(text)).collect();
        report.notes.extend(notes);
        if let Err(problem) = check_data(&settings, &config, &mut report) {
            report.problems.push(format!("{problem:#}"));
        }
        if let Err(problem) = check_certificates(&config) {
            report.problems.push(problem.to_string());
        }
        report.next = next_steps(&config, &report);
    }
    report.ready = report.problems.is_empty();
    Ok(report)
}

/// Apache reads these keys only as Java system properties. zkd also reads them from the file.
const BARE: [&str; 9] = [
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "java.security.krb5.kdc",
    "java.security.krb5.realm",
    "jute.maxbuffer",
    "readonlymode.enabled",
    "znode.container.checkIntervalMs",
    "znode.container.maxPerMinute",
    "znode.container.maxNeverUsedIntervalMs",
];

fn sort_keys_by_effect(survey: &[(String, SettingEffect)], report: &mut MigrationReport) {
    let KeysByEffect { understood, ignored, refused } = &mut report.keys;
    for (key, verdict) in survey {
        match verdict {
            SettingEffect::Full => understood.push(key.clone()),
            SettingEffect::Limited(why) => ignored.push(why.clone()),
            SettingEffect::Refused(why) => refused.push(why.clone()),
        }
        if BARE.contains(&key.as_str()) {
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

fn same_everywhere(config: &Config) -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        ("digest.enabled", config.digest.to_string()),
        ("extendedTypesEnabled", config.extended_types.to_string()),
        ("emulate353TTLNodes", config.emulate_353.to_string()),
        ("closeSessionTxn.enabled", config.close_session_txn.to_string()),
        ("jute.maxbuffer", config.frame_bytes_max.to_string()),
        ("reconfigEnabled", config.reconfig.to_string()),
        ("localSessionsEnabled", config.quorum.local_sessions.to_string()),
        ("tickTime", config.tick_ms.to_string()),
    ])
}

fn check_certificates(config: &Config) -> Result<(), TlsError> {
    let tls = &config.tls;
    if tls.serves_clients() {
        Tls::for_clients(&tls.client)?;
    }
    if tls.serves_servers() {
        Tls::for_servers(&tls.quorum_settings)?;
    }
    if config.admin.has_tls() {
        Tls::for_admin(&tls.quorum_settings, config.admin.needs_certificates)?;
    }
    if let Some(side) = config.prometheus.https() {
        Tls::for_metrics(&side)?;
    }
    Ok(())
}

fn check_data(settings: &ServerSettings, config: &Config, report: &mut MigrationReport) -> anyhow::Result<()> {
    let directories = Directories {
        data_dir: settings.data_dir.clone(),
        data_log_dir: settings.data_log_dir.clone(),
        autocreate: false,
    };
    let disk = ReadOnlyDisk::open(&directories).map_err(|error| match error {
        OpenError::Missing(dir) => anyhow::anyhow!(
            "there is no directory {}, so a server with this file would start with an empty database; correct dataDir and \
             dataLogDir, or start zkd if there are no data yet",
            dir.display()
        ),
        error => error.into(),
    })?;
    let mut data = Data {
        data_dir: settings.data_dir.display().to_string(),
        data_log_dir: settings.data_log_dir.display().to_string(),
        snapshots: list_snapshots(&disk)?.len(),
        logs: list_logs(&disk)?.len(),
        accepted_epoch: read_epoch(&disk, EpochFile::Accepted)?,
        current_epoch: read_epoch(&disk, EpochFile::Current)?,
        ..Data::default()
    };
    let tree = TreeOptions { ttl_encoding: settings.ttl_encoding, digest: settings.digest, ..TreeOptions::default() };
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
    data.ephemerals = database.tree().num_ephemerals();
    data.sessions = database.sessions().len();
    data.digest = settings.digest.then(|| format!("{:#x}", database.tree().digest()));
    if data.digests_wrong > 0 {
        let text = "the data are damaged: the tree differs from the stored digests; compare with the other servers, and let this one \
                    resynchronize from them with an empty database";
        report.problems.push(text.to_owned());
    }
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

/// The commands for the next steps, with the names of Debian's package; see docs/migration.md.
fn next_steps(config: &Config, report: &MigrationReport) -> Vec<String> {
    if !report.problems.is_empty() {
        return vec!["solve the problems above, and check again".to_owned()];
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
