//! Gives new settings to the parts of a running server. `Config::reloaded` decides which settings can differ.

use std::sync::Arc;

use zkd_core::config::{AcceptedLogins, Config, DynamicConfig, HostResources, QuorumSaslConfig, SettingsTrust};
use zkd_core::database::auth::sasl::{SaslLogins, SaslMechanism};
use zkd_core::database::pipeline::ClientLimits;
use zkd_core::replication::peer::{Input, ReloadedSettings};
use zkd_core::wire::ids::SessionId;
use zkd_io::disk::Directory;
use zkd_io::net::ClientContext;

use super::peer_config::peer_limits;
use super::settings::{ServerSettings, SettingsError};
use crate::admin::{ServerView, announce};
use crate::node::event_loop_handle::EventLoopHandle;

/// The parts of a running server whose settings a reload changes.
#[derive(Clone)]
pub struct LiveSettings {
    pub(in crate::node) view: ServerView,
    pub(in crate::node) clients: Arc<ClientContext>,
    pub(in crate::node) event_loop: EventLoopHandle,
    /// The cores and the memory that the server has divided at its start. The limits of the cgroup may have changed since, but
    /// the threads and the queues keep their shares.
    pub(in crate::node) host: HostResources,
    /// What set the limit on memory at the start.
    pub(in crate::node) memory_source: &'static str,
    pub(in crate::node) snapshot_dir: Directory,
}

impl LiveSettings {
    /// The members of the ensemble now; `None` on a standalone server.
    #[must_use]
    pub fn committed_members(&self) -> Option<DynamicConfig> {
        let text = self.view.role_status.read().membership.as_ref()?.committed().text();
        DynamicConfig::parse("the committed configuration", &text).ok()
    }

    /// What the server reports.
    #[must_use]
    pub const fn view(&self) -> &ServerView {
        &self.view
    }

    /// `dataDir/version-2`.
    #[must_use]
    pub const fn snapshot_dir(&self) -> &Directory {
        &self.snapshot_dir
    }

    /// Translates a configuration for [`LiveSettings::apply`].
    ///
    /// # Errors
    /// See [`SettingsError`].
    pub fn translate(&self, config: &Config) -> Result<ServerSettings, SettingsError> {
        let in_effect = Arc::new(config.clone());
        let mut config = config.clone();
        // SASL between servers and Kerberos cannot be reloaded. They are left out, so that an unreadable keytab does not keep a
        // new password from applying.
        config.sasl.quorum = QuorumSaslConfig::default();
        if matches!(config.sasl.logins, Some(AcceptedLogins::Kerberos(_))) {
            config.sasl.logins = None;
        }
        Ok(ServerSettings { config: in_effect, ..ServerSettings::on_host(&config, self.host, self.memory_source)? })
    }

    /// Applies the settings. It waits for the event loop, so it must not be called on the event loop's thread.
    pub fn apply(&self, settings: &ServerSettings, trust: SettingsTrust) {
        let view = &self.view;
        let config = &settings.config;
        let old = view.settings.get();
        let old_auth = Arc::clone(view.database.read().auth());
        // What has come from the Kerberos files stays, with the keytab and the replay cache.
        let mut auth = settings.auth.clone();
        auth.sasl.names.clone_from(&old_auth.sasl.names);
        if matches!(old_auth.sasl.logins, Some(SaslLogins { mechanism: SaslMechanism::Gssapi(_), .. })) {
            auth.sasl.logins.clone_from(&old_auth.sasl.logins);
        }
        if matches!(trust, SettingsTrust::Salvaged | SettingsTrust::Lost) {
            auth = auth.without_operators();
        }
        let auth = Arc::new(auth);
        self.event_loop.send(Input::NewSettings(Box::new(ReloadedSettings {
            settings: Arc::clone(config),
            auth: Arc::clone(&auth),
            limits: peer_limits(settings),
            database_limits: settings.database_limits(),
        })));
        view.settings.set(Arc::clone(config));
        self.clients.limits.set(ClientLimits::new(&settings.config));
        self.clients.admission.configure(config);
        view.throttles.configure(config);
        // Wait until the peer has the new settings: a query runs after the inputs that were sent before it.
        self.event_loop.inspect(|_| ());
        view.statistics.unread.limit(view.database.read().unread_bytes_max());
        // The client of a removed application could resume its session without a login, and keep its locks.
        for connection in view.connections.all() {
            let state = connection.lock();
            if auth.is_locked_out(state.identities()) && state.session() != SessionId::NONE {
                self.event_loop.send(Input::CloseSession(state.session()));
            }
        }
        view.connections.abort_if(auth.evicts(&old_auth));
        if old.quorum.leader_priority != config.quorum.leader_priority {
            announce(view);
        }
    }
}
