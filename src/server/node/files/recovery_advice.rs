//! What an operator can do when a server cannot recover its data.

use std::path::{Path, PathBuf};

use zkd_core::database::storage::recovery::RecoveryError;
use zkd_core::database::storage::txn_log::{LogError, LogFault};

use crate::node::config::settings::ServerSettings;

/// Returns the remedy without a loss that completes the message of `error`. A member of an ensemble can copy all data from the others; a
/// standalone server has only its own files and their backups.
#[must_use]
pub fn recovery_advice(error: &RecoveryError, settings: &ServerSettings) -> String {
    let absolute = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let is_member = settings.ensemble.is_some();
    let advisor =
        Advisor { data: absolute(&settings.config.data_dir), logs: absolute(settings.config.log_dir()), is_member };
    match error {
        RecoveryError::Io(_) => "check that the server has permission to read and write there".to_owned(),
        RecoveryError::Log(LogError { fault, .. }) => match fault {
            LogFault::Io(_) => {
                "check that the server has permission to read the file and that the disk is healthy".to_owned()
            }
            LogFault::Gap { .. } => {
                format!("a log file or a snapshot was lost: {}", advisor.for_damaged_log())
            }
            LogFault::Header { .. }
            | LogFault::Length { .. }
            | LogFault::Checksum { .. }
            | LogFault::Altered
            | LogFault::Incomplete
            | LogFault::Hole
            | LogFault::Record(_)
            | LogFault::Order { .. } => advisor.for_damaged_log(),
        },
        RecoveryError::Apply { .. } => advisor.for_damaged_log(),
        RecoveryError::NoDatabase => format!(
            "check that the right volume is mounted at {}. To begin with an empty database, create an empty file {} and start again",
            advisor.data.display(),
            advisor.initialize_file()
        ),
        RecoveryError::NoRoom { .. } => format!(
            "they may be the only copy of some writes, so move {} to a safe place, and start again",
            advisor.logs.join("version-2/discarded.*").display()
        ),
        RecoveryError::RepairUnfinished => {
            "add the server.N entries again, so that a leader can send the database, or restore a backup".to_owned()
        }
        RecoveryError::Missing(_) => format!(
            "check that the right directories are mounted, and that dataDir and dataLogDir point to them: they are set to \
             {} and {}; or restore the missing files from a backup",
            advisor.data.display(),
            advisor.logs.display()
        ),
        RecoveryError::LogWithoutSnapshot { log } if log == FIRST_LOG && !is_member => {
            "restore the snapshots from a backup. Or start once with snapshot.trust.empty=true, which loses nothing if the database \
             began empty, as it does unless it was restored. Accepting the loss begins with an empty database"
                .to_owned()
        }
        RecoveryError::LogWithoutSnapshot { .. } => format!(
            "check that {} is mounted. If you have just upgraded from ZooKeeper 3.4, start once with \
             zookeeper.snapshot.trust.empty=true; otherwise {}",
            advisor.data.display(),
            if is_member {
                advisor.copy_from_leader()
            } else {
                "restore the snapshots from a backup. Accepting the loss begins with an empty database".to_owned()
            }
        ),
        RecoveryError::LostWithSnapshot { .. } | RecoveryError::NoGoodSnapshot { .. } if is_member => {
            advisor.copy_from_leader()
        }
        RecoveryError::LostWithSnapshot { .. } | RecoveryError::NoGoodSnapshot { .. } => {
            "restore a snapshot from a backup: a standalone server has no other copy of its data, and would begin empty"
                .to_owned()
        }
    }
}

/// The log that begins with the first txn of a standalone server.
const FIRST_LOG: &str = "log.1";

/// What the advice depends on.
struct Advisor {
    /// `dataDir`.
    data: PathBuf,
    /// `dataLogDir`.
    logs: PathBuf,
    is_member: bool,
}

impl Advisor {
    fn initialize_file(&self) -> String {
        self.data.join("initialize").display().to_string()
    }

    /// Advice for a member of an ensemble. Without files and with `db.autocreate=false` it does not vote until it has all data.
    fn copy_from_leader(&self) -> String {
        let snapshots = self.data.join("version-2");
        let logs = self.logs.join("version-2");
        format!(
            "if the other members have a leader, stop this server, move all snapshot.* out of {} and all log.* out of {} to a safe \
             place, and start once with db.autocreate=false: then this server copies everything from the leader, and does not vote \
             until it has finished. Otherwise restore the files from a backup",
            snapshots.display(),
            logs.display()
        )
    }

    /// Advice for a log file that is damaged, or that lacks txns.
    fn for_damaged_log(&self) -> String {
        if self.is_member {
            return self.copy_from_leader();
        }
        "restore the file from a backup: a standalone server has no other copy of this transaction and of all later ones".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::config::Config;
    use zkd_core::wire::ids::{Sid, Zxid};

    use super::*;

    fn settings(lines: &[(&str, &str)]) -> ServerSettings {
        let lines: Vec<_> = lines.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut config = Config::parse_embedded(&lines).expect("a configuration");
        config.my_id = config.is_distributed().then_some(Sid(1));
        ServerSettings::from_config(&config).expect("settings")
    }

    #[test]
    fn only_members_of_an_ensemble_are_told_to_copy_from_others() {
        let dirs = [("dataDir", "/data"), ("dataLogDir", "/logs")];
        let alone = settings(&dirs);
        let servers = [("server.1", "127.0.0.1:2:3"), ("server.2", "127.0.0.1:4:5"), ("server.3", "127.0.0.1:6:7")];
        let limits = [("initLimit", "10"), ("syncLimit", "5")];
        let member = settings(&[&dirs[..], &servers, &limits].concat());
        let damaged = || LogError { file: "log.5".to_owned(), offset: 77, fault: LogFault::Hole };
        let errors = [
            RecoveryError::Log(damaged()),
            RecoveryError::Log(LogError { fault: LogFault::Length { found: 9, max: 8 }, ..damaged() }),
            RecoveryError::Apply { file: "log.5".to_owned(), offset: 77, zxid: Zxid(7), reason: String::new() },
            RecoveryError::LostWithSnapshot { snapshot: Zxid(7), last_found: Zxid(5) },
            RecoveryError::NoGoodSnapshot { tried: Vec::new() },
            RecoveryError::LogWithoutSnapshot { log: "log.5".to_owned() },
        ];
        for error in errors {
            let alone = recovery_advice(&error, &alone);
            let member = recovery_advice(&error, &member);
            assert!(
                member.contains("copies everything from the leader") && member.contains("/logs/version-2"),
                "{member}"
            );
            assert!(
                !alone.contains("leader") && !alone.contains("ensemble") && alone.contains("from a backup"),
                "{alone}"
            );
        }
    }
}
