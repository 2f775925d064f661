//! Writes the shared settings to their znode, through a session of the server with itself. Everything here blocks.

use std::time::{Duration, Instant};

use zkd_client::{Client, ClientError, CreateMode, Op};
use zkd_core::config::{Config, SettingsTrust, SharedSettings};
use zkd_core::database::auth::{ProtectionHistory, ProtectionVersion, SettingsInForce};
use zkd_core::database::tree::{SettingsZnode, Tree};
use zkd_core::wire::proto::{AclBytes, ErrorCode};
use zkd_io::net::OwnRights;
use zkd_io::platform::fill_random;

use super::api_error::{ApiError, ApiResult};
use super::own_client::own_client;
use super::view::ServerView;

/// How long a write is retried, and the pause between two attempts.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How many znodes of applications are deleted to make room for the settings.
const PLANTED_MAX: usize = 1000;

/// A change of the shared settings.
pub(super) struct SettingsEdit {
    /// Who asks for it, for the audit log.
    pub(super) user: String,
    /// The server's own configuration, and the shared settings that it applies.
    pub(super) server: (Config, SettingsInForce),
    pub(super) dry_run: bool,
    /// Whether an operator has named a protection. That makes a new version even if its value stays the same, so that no member
    /// that joins later replaces it.
    pub(super) confirms_protections: bool,
}

/// What an edit has found and done.
pub(super) struct EditedSettings {
    pub(super) old: SharedSettings,
    pub(super) new: SharedSettings,
    pub(super) changed: bool,
    /// Where the old settings have come from.
    pub(super) trust: SettingsTrust,
}

impl SettingsEdit {
    /// Edits the stored settings, and begins again if somebody else was faster. `edit` is also told whether they are damaged.
    pub(super) fn run(
        &self,
        view: &ServerView,
        edit: impl Fn(&mut SharedSettings, bool) -> ApiResult<()>,
    ) -> ApiResult<EditedSettings> {
        let client = own_client(view, OwnRights::Super { user: self.user.clone() });
        let client = client.map_err(|error| ApiError::failed(error.to_string()))?;
        let (began, mut sent) = (Instant::now(), None);
        let result = loop {
            let error = match client.sync("/").wait() {
                Err(error) => error,
                Ok(_) => match self.plan(view, &edit) {
                    // An attempt whose response was lost may have succeeded.
                    Ok((edited, None)) => break Ok(sent.unwrap_or(edited)),
                    Ok((edited, Some((place, history)))) => match store(&client, &place, &edited.new, &history) {
                        Ok(()) => break Ok(edited),
                        Err(error) => {
                            sent = error.is(ErrorCode::CONNECTION_LOSS).then_some(edited).or(sent);
                            error
                        }
                    },
                    Err(refusal) => break Err(refusal),
                },
            };
            let passing =
                [ErrorCode::BAD_VERSION, ErrorCode::NODE_EXISTS, ErrorCode::NO_NODE, ErrorCode::CONNECTION_LOSS];
            if began.elapsed() >= TIMEOUT || !passing.into_iter().any(|code| error.is(code)) {
                break Err(explain(&error));
            }
            std::thread::sleep(RETRY_PAUSE);
        };
        client.close();
        result
    }

    /// The outcome, and the write that leads to it.
    fn plan(
        &self,
        view: &ServerView,
        edit: impl Fn(&mut SharedSettings, bool) -> ApiResult<()>,
    ) -> ApiResult<(EditedSettings, Option<(SettingsPlace, ProtectionHistory)>)> {
        let (database, (own, known)) = (view.database.read(), &self.server);
        let current = known.follow(own, database.tree()).unwrap_or_else(|| known.clone());
        let repaired = current.trust != SettingsTrust::Intact;
        let place = match SettingsZnode::find(database.tree()) {
            Some(znode) if !repaired => SettingsPlace::Taken(znode.version),
            _ => SettingsPlace::Free(znodes_in_the_way(database.tree())),
        };
        let last_zxid = database.last_zxid();
        drop(database);
        let (old, mut history) = current.before_write();
        let mut new = old.clone();
        edit(&mut new, repaired)?;
        let changed = new != old;
        let is_confirmed = self.confirms_protections && matches!(place, SettingsPlace::Taken(_));
        if is_confirmed || repaired || new.only_protections() != old.only_protections() {
            let mut random = [0; 8];
            fill_random(&mut random).map_err(|error| ApiError::failed(error.to_string()))?;
            history.push(ProtectionVersion::new(last_zxid, u64::from_ne_bytes(random)));
        }
        let writes = !self.dry_run && (changed || is_confirmed || repaired || current.must_be_stored());
        Ok((EditedSettings { old, new, changed, trust: current.trust }, writes.then_some((place, history))))
    }
}

/// Stores the protections that have outlasted a restore. They are in force meanwhile, so a failure only needs another call.
pub(crate) fn store_kept_settings(view: &ServerView, own: Config, shared: SettingsInForce) {
    let edit =
        SettingsEdit { user: "zkd".to_owned(), server: (own, shared), dry_run: false, confirms_protections: false };
    let unless_damaged = |_: &mut SharedSettings, is_damaged| {
        if is_damaged { Err(ApiError::refused("they are damaged")) } else { Ok(()) }
    };
    if let Err(error) = edit.run(view, unless_damaged) {
        tracing::warn!(
            error = error.text,
            "cannot store the security settings that this server has kept; trying again"
        );
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn explain(error: &ClientError) -> ApiError {
    let (parent, path) = (SettingsZnode::PARENT, SettingsZnode::PATH);
    if error.is(ErrorCode::NOT_EMPTY) {
        ApiError::refused(format!("an application uses {parent}; remove it with `zkd cli deleteall {parent}`"))
    } else if error.is(ErrorCode::INVALID_ACL) {
        ApiError::refused(format!(
            "a leader with Apache ZooKeeper or zkd before 0.3.0 cannot create {path}; stop it, so that another member leads"
        ))
    } else {
        ApiError::failed(format!(
            "the write to {path} was not confirmed ({error}); check `zkd status`, and run the command again"
        ))
    }
}

/// What is at the path of the settings.
enum SettingsPlace {
    /// Their znode, with its version.
    Taken(i32),
    /// Nothing, or these znodes that have to go, parents first.
    Free(Vec<String>),
}

fn znodes_in_the_way(tree: &Tree) -> Vec<String> {
    let znodes = tree.find(SettingsZnode::PARENT).into_iter().flat_map(|parent| parent.subtree());
    znodes.take(PLANTED_MAX).map(|znode| znode.path()).collect()
}

fn store(
    client: &Client,
    place: &SettingsPlace,
    settings: &SharedSettings,
    history: &ProtectionHistory,
) -> Result<(), ClientError> {
    let texts = [settings.text(), history.to_string()];
    let [data, history] = texts.each_ref().map(|text| Some(text.as_bytes()));
    match place {
        SettingsPlace::Taken(version) => {
            let set = |path, data, version| Op::SetData { path, data, version };
            client.multi(&[set(SettingsZnode::PATH, data, *version), set(SettingsZnode::PARENT, history, -1)]).wait()
        }
        SettingsPlace::Free(planted) => {
            let encoded = AclBytes::encode_list(&[SettingsZnode::ACL]);
            let acl = AclBytes::from_valid_bytes(&encoded);
            let create = |path, data| Op::Create { path, data, acl, mode: CreateMode::Persistent };
            let mut ops: Vec<_> = planted.iter().rev().map(|path| Op::Delete { path, version: -1 }).collect();
            ops.extend([create(SettingsZnode::PARENT, history), create(SettingsZnode::PATH, data)]);
            client.multi(&ops).wait()
        }
    }
}
