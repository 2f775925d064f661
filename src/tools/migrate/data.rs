//! Loads a server's data as zkd does at its start, without changing them.

use std::path::Path;
use std::sync::Arc;

use indicatif::HumanBytes;
use zkd_core::config::{Config, DataLimit, HIDDEN, MatchBy, NoteLevel, ServerRole, SettingsTrust, SharedSettings};
use zkd_core::database::auth::{AuthConfig, SavedSettings, SessionPasswords, SettingsInForce};
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::Dir;
use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::epochs::{EpochFile, open_epochs, read_epoch};
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::recovery::DatabaseOrigin;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::former_member::epoch_as_member;
use zkd_core::files::load::recover;
use zkd_core::files::suspect_tree;
use zkd_core::metrics::Warning;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_io::disk::{OpenError, ReadOnlyDisk};
use zkd_io::net::sessions_max;
use zkd_server::node::{ServerSettings, recovery_advice};

use super::admin_commands::RootAcl;
use super::apache_release::UnreadableZnodes;
use super::cron_jobs;
use super::report::{Data, MigrationReport};

/// What other parts of the check need to know about the tree.
#[derive(Default)]
pub(super) struct TreeFindings {
    /// The shared settings that a starting server would have, from the tree and from its own copy.
    pub(super) shared: SharedSettings,
    /// Whether the passwords of sessions come from a secret.
    pub(super) has_session_secret: bool,
    pub(super) unreadable: UnreadableZnodes,
    pub(super) root_acl: RootAcl,
    /// Whether an ACL has the hash of a password.
    pub(super) has_digest_ids: bool,
    /// `None` if the data could not be loaded.
    pub(super) last_zxid: Option<Zxid>,
    /// Whether loading was tried, and has failed.
    pub(super) has_failed: bool,
}

/// Checks the settings and the data. Logins are checked separately, so that a missing keytab hides nothing.
pub(super) fn check_server(config: &Config, report: &mut MigrationReport) -> TreeFindings {
    let mut without_logins = config.clone();
    let sasl = &mut without_logins.sasl;
    (sasl.logins, sasl.quorum.accepted, sasl.quorum.own) = (None, None, None);
    let settings = match ServerSettings::from_config(&without_logins) {
        Ok(settings) => settings,
        Err(error) => {
            report.problems.push(format!("{:#}", anyhow::Error::from(error)));
            return TreeFindings::default();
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
    report.notes.extend(notes.filter(|text| !report.keys.ignored.contains(text) && !report.problems.contains(text)));
    check_data(&settings, config, report).unwrap_or_else(|problem| {
        report.problems.push(format!("{problem:#}"));
        TreeFindings { has_failed: true, ..TreeFindings::default() }
    })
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
) -> anyhow::Result<TreeFindings> {
    let directories = settings.directories();
    let disk = ReadOnlyDisk::open(&directories).map_err(|error| match error {
        OpenError::Missing(dir) if dir.try_exists().is_err() => {
            anyhow::anyhow!("this user cannot look into {}; check as root", dir.display())
        }
        OpenError::Missing(dir) => {
            report.lacks_data = true;
            anyhow::anyhow!(
                "there is no directory {}, so a server with this file would start with an empty database; correct dataDir \
                 and dataLogDir, or start zkd if there are no data yet",
                dir.display()
            )
        }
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
    let digests = loading.digests();
    data.digests_compared = digests.compared;
    data.digests_wrong = digests.mismatches;
    if suspect_tree::is_suspect(&disk, loading.fails_digests())? {
        report.problems.push(digest_mismatch(settings.ensemble.is_some()));
    }
    let (database, _) = loading.finish(Arc::new(AuthConfig::default()));
    data.loaded_snapshot = match &recovered.origin {
        DatabaseOrigin::Snapshot(file, _) => Some(file.name.clone()),
        DatabaseOrigin::New | DatabaseOrigin::Lost | DatabaseOrigin::TrustedLogs => None,
    };
    data.replayed_txns = recovered.replayed;
    data.last_zxid = recovered.last_zxid.to_string();
    data.znodes = database.tree().reported_len() + 1;
    data.data_bytes = database.tree().memory_bytes();
    data.data_max_bytes = check_data_limit(data.data_bytes, settings, report);
    data.ephemerals = database.tree().num_ephemerals();
    data.sessions = database.sessions().len();
    report.warnings.extend(sessions_warning(&data, settings));
    data.digest = settings.config.digest.then(|| format!("{:#x}", database.tree().digest()));
    let shared = check_shared_settings(config, &disk, &database, report);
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
    } else if let Some(epoch) =
        epoch_as_member(&disk, config.my_id, &database, recovered.last_zxid, EnsembleRecord::load(&disk)?.ok().as_ref())
    {
        report.problems.push(format!(
            "this configuration is for a standalone server, but {} has the data of a member of an ensemble (currentEpoch is \
             {epoch}). If this server is still a member, its server.N entries are missing: add them. If it is meant to run alone, \
             migrate by hand: zkd's first start will refuse, and print the step that accepts the loss of the ensemble's later writes",
            data.data_dir
        ));
    }
    data.changes_at_start = disk.changes();
    report.data = Some(data);
    let secrets = config.with_shared(&shared).0.applications.session_secrets;
    Ok(TreeFindings {
        shared,
        has_session_secret: SessionPasswords::new(&secrets, database.tree()).has_secret(),
        unreadable: UnreadableZnodes::of(database.tree()),
        root_acl: RootAcl::of(database.tree()),
        has_digest_ids: database.tree().has_scheme("digest"),
        last_zxid: Some(recovered.last_zxid),
        has_failed: false,
    })
}

/// A digest does not tell whose tree is wrong, so this advises no remedy before a comparison.
fn digest_mismatch(is_member: bool) -> String {
    let cause = if is_member {
        "Either this tree is wrong, or that of the leader that wrote the digest"
    } else {
        "The snapshot and the log may not belong together"
    };
    format!(
        "the tree differs from the last digest in these files, or did at an earlier start. {cause}. Keep a copy of the files, \
         and discard nothing before you have followed \"Digest mismatch\" in the troubleshooting guide"
    )
}

/// Returns the shared settings as a starting server would find them, and reports if they are damaged.
fn check_shared_settings(
    config: &Config,
    disk: &ReadOnlyDisk,
    database: &Database,
    report: &mut MigrationReport,
) -> SharedSettings {
    let copy = read_if_exists(disk, Dir::Snapshots, SavedSettings::FILE).ok().flatten();
    let at_start = SettingsInForce::new(copy.and_then(|file| SavedSettings::parse(&file)));
    let in_force = at_start.follow(config, database.tree()).unwrap_or(at_start);
    if !config.sharing.is_enabled {
        return in_force.values;
    }
    let trust = in_force.health(config).trust;
    let findings = match trust {
        SettingsTrust::Intact => return in_force.values,
        SettingsTrust::LastIntact | SettingsTrust::Salvaged => &mut report.notes,
        SettingsTrust::Lost => &mut report.problems,
    };
    findings.push(format!("when zkd starts, it {}", Warning::DamagedSettings { trust }.text(|_| true)));
    in_force.values
}

/// Compares a member's even share of the sessions with the connections that its memory has room for.
fn sessions_warning(data: &Data, settings: &ServerSettings) -> Option<String> {
    let config = &settings.config;
    let has_tls = config.tls.client_port.is_some();
    let room = sessions_max(settings.budget.connections(data.data_bytes), has_tls);
    let share = data.sessions.div_ceil(config.members.servers.len().max(1)) as u64;
    let kind = if has_tls { "TLS" } else { "plaintext" };
    (share > room && config.connections_max.is_none()).then(|| {
        format!(
            "there are about {share} sessions for each server, and the memory has room for {room} {kind} connections, so zkd \
             may refuse new sessions; give the server more memory, or set maxCnxns"
        )
    })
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
        report.notes.push(format!(
            "{facts}; if the server gets less memory than this command, check with --set memoryMaxBytes=SIZE"
        ));
    }
    Some(limit)
}
