//! The settings that concern a server's files.

use std::sync::Arc;

use crate::config::Config;
use crate::database::auth::AuthConfig;
use crate::database::pipeline::{NewZnodeLoader, SameThreadLoader};
use crate::database::storage::recovery::RecoveryOptions;
use crate::database::tree::TreeOptions;
use crate::replication::peer::{DatabaseLoader, can_be_repaired};
use crate::replication::zab::Membership;
use crate::wire::ids::Sid;

/// How a server reads and writes its files. It does not change while the server runs.
#[derive(Clone, Debug)]
pub struct FilesConfig {
    /// The settings at the start.
    pub settings: Arc<Config>,
    /// The rules by which the database is loaded, at the start and after a truncation.
    pub recovery: RecoveryOptions,
    /// The options of a tree that is loaded.
    pub tree: TreeOptions,
    /// How the znodes of a snapshot are loaded.
    pub znode_loader: NewZnodeLoader,
    /// The rules for clients of the loaded database.
    pub auth: Arc<AuthConfig>,
    /// How many bytes of the last txns stay in memory for learners.
    pub history_bytes_max: usize,
    /// How many bytes of txns a learner can get from the log without exhausting the memory.
    pub sync_bytes_max: u64,
    /// The absolute path of `dataLogDir`, for operators who search for a missing log.
    pub data_log_dir: String,
    /// The ID of a member; `None` on a standalone server.
    pub(super) member: Option<Sid>,
    /// Whether the other members can elect a leader without this one.
    pub(super) is_dispensable: bool,
}

impl FilesConfig {
    /// The settings of a standalone server, or of a `member` with its ID. They put no limit on memory.
    #[must_use]
    pub fn new(settings: &Arc<Config>, member: Option<(Sid, &Membership)>, auth: Arc<AuthConfig>, seed: u64) -> Self {
        Self {
            settings: Arc::clone(settings),
            recovery: RecoveryOptions { is_ensemble_member: member.is_some(), ..RecoveryOptions::of(settings) },
            tree: TreeOptions::of_config(settings, seed),
            znode_loader: SameThreadLoader::boxed,
            auth,
            history_bytes_max: usize::MAX,
            sync_bytes_max: u64::MAX,
            data_log_dir: String::new(),
            member: member.map(|(me, _)| me),
            is_dispensable: member
                .is_some_and(|(me, known)| can_be_repaired(me, known.committed(), settings.quorum.oracle.is_some())),
        }
    }

    pub(super) const fn is_member(&self) -> bool {
        self.recovery.is_ensemble_member
    }

    pub(super) fn loader(&self) -> DatabaseLoader {
        let history_txns = if self.is_member() { self.settings.quorum.commit_log_count } else { 0 };
        let mut loader = DatabaseLoader::new(self.tree, history_txns).keep_at_most(self.history_bytes_max);
        loader.load_with(self.znode_loader);
        loader
    }
}
