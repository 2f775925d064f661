//! Reloads the configuration of a running server: reads it as at the start, compares it with the one in effect, and applies what
//! can change without a restart. The admin server's route `reload` and the local [`socket`] ask for it. The ensemble's
//! shared settings are applied on top of that configuration, whenever either changes.

mod changed_places;
mod settings_file;
pub mod socket;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

use anyhow::Context;
use parking_lot::{Condvar, Mutex, MutexGuard};
use zkd_client::admin_api::ReloadReport;
use zkd_core::config::{Config, ConfigChanges, SettingChange};
use zkd_core::database::auth::{SettingsHealth, SettingsInForce};
use zkd_core::events::Event;
use zkd_io::security::tls::QuorumCredentials;

use super::admin::{ConfigReloader, store_kept_settings};
use super::logging;
use super::node::{LiveSettings, ServerSettings, TlsKeys};

/// How long a reload waits for another one to finish.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often the database is checked for new shared settings.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The same without `sharedSettings`, where the server only reports what it ignores.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the configuration again.
pub type ConfigSource = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

pub(super) struct ServerReloader {
    source: Mutex<ConfigSource>,
    layers: Mutex<ConfigLayers>,
    /// A reload may have enabled `sharedSettings`.
    reloaded: Condvar,
    server: LiveSettings,
}

struct ConfigLayers {
    /// The configuration of the start, with the changes that were applied since.
    own: Config,
    shared: SettingsInForce,
}

impl ConfigLayers {
    fn in_effect(&self) -> Config {
        self.own.with_shared(&self.shared.values).0
    }
}

impl ServerReloader {
    /// Applies the shared settings in the database, and follows their changes from then on.
    pub(super) fn start(
        source: ConfigSource,
        own: Config,
        server: LiveSettings,
    ) -> io::Result<Arc<dyn ConfigReloader>> {
        let shared = SettingsInForce::new(settings_file::read(server.snapshot_dir()));
        let layers = Mutex::new(ConfigLayers { own, shared });
        let reloader = Arc::new(Self { source: Mutex::new(source), layers, reloaded: Condvar::new(), server });
        reloader.take_shared(&mut reloader.layers.lock());
        let follower = Arc::clone(&reloader);
        thread::Builder::new().name("settings".to_owned()).spawn(move || follower.follow_shared())?;
        Ok(reloader)
    }

    /// The server gives no session while its database has newer settings than those in force, not even to itself. So this thread
    /// never waits for a write.
    fn follow_shared(self: Arc<Self>) {
        let mut layers = self.layers.lock();
        let mut storing: Option<JoinHandle<()>> = None;
        loop {
            let interval = if layers.own.sharing.is_enabled { POLL_INTERVAL } else { IDLE_INTERVAL };
            self.reloaded.wait_for(&mut layers, interval);
            storing.take_if(|thread| thread.is_finished());
            self.take_shared(&mut layers);
            let must_store = layers.own.sharing.is_enabled && layers.shared.must_be_stored();
            if must_store && storing.is_none() && self.server.view().mode().has_quorum() {
                let (reloader, own, shared) = (Arc::clone(&self), layers.own.clone(), layers.shared.clone());
                let store = move || store_kept_settings(reloader.server.view(), own, shared);
                // If there is no thread to spare, the next round tries again.
                storing = thread::Builder::new().name("store-settings".to_owned()).spawn(store).ok();
            }
        }
    }

    fn take_shared(&self, layers: &mut ConfigLayers) {
        let database = self.server.view().database.read();
        let Some(shared) = layers.shared.follow(&layers.own, database.tree()) else { return };
        drop(database);
        self.apply_shared(layers, shared);
    }

    fn apply_shared(&self, layers: &mut ConfigLayers, shared: SettingsInForce) {
        let (config, mut skipped) = layers.own.with_shared(&shared.values);
        let before = layers.in_effect();
        for SettingChange { key, old, new } in before.reloaded(&config, None).1.applied {
            tracing::info!(key, old, new, "a shared setting has changed");
        }
        let old = std::mem::replace(&mut layers.shared, shared);
        let health = layers.shared.health(&layers.own);
        if config.written != before.written || health.trust != self.server.view().settings_health.lock().trust {
            match self.server.translate(&config) {
                Ok(settings) => self.server.apply(&settings, health.trust),
                Err(error) => skipped.push(error.to_string()),
            }
        }
        self.report(health);
        if layers.own.sharing.is_enabled && layers.shared.saved != old.saved {
            settings_file::write(self.server.snapshot_dir(), layers.shared.saved.as_ref());
        }
        let known: BTreeSet<_> = before.shared_doubts().into_iter().collect();
        for reason in config.shared_doubts().into_iter().filter(|reason| !known.contains(reason)) {
            tracing::warn!(reason, "a shared setting may not do what was meant; set it again with zkd config");
        }
        for reason in skipped {
            tracing::warn!(reason, "cannot apply a shared setting; correct it with zkd config, or upgrade this server");
        }
    }

    fn report(&self, health: SettingsHealth) {
        let warnings = health.warnings();
        let known = std::mem::replace(&mut *self.server.view().settings_health.lock(), health).warnings();
        for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
            tracing::error!(
                this_server = warning.text(|_| true),
                "the shared settings are not fully enforced on this server"
            );
        }
    }

    fn lock_source(&self) -> anyhow::Result<MutexGuard<'_, ConfigSource>> {
        let source = self.source.try_lock_for(LOCK_WAIT_MAX);
        source.context("another reload is still reading the configuration; check whether its files can be read")
    }

    fn check_files_for_start(&self) -> anyhow::Result<Option<QuorumCredentials>> {
        let read_config = self.lock_source()?;
        let new = read_config()?;
        drop(read_config);
        let settings = ServerSettings::from_config(&new)?;
        let own_id = self.server.view().info.my_id.map(|me| me.0);
        let new_id = settings.ensemble.as_ref().map(|ensemble| ensemble.me.0);
        if own_id.is_some() && new_id != own_id {
            match new_id {
                Some(id) => anyhow::bail!("it would be server {id}"),
                None => anyhow::bail!("it would be a standalone server"),
            }
        }
        // A start would only warn of that, and use the default.
        if let Some(error) = self.layers.lock().own.new_invalid_value(&new) {
            anyhow::bail!("{error}");
        }
        changed_places::check(&self.server.view().settings.get(), &new)?;
        let keys = TlsKeys::load(&settings)?;
        if let Some(reason) = keys.why_members_would_refuse(&settings) {
            anyhow::bail!("{reason}");
        }
        Ok(keys.all().iter().find_map(|tls| tls.quorum_credentials(new.tls.quorum)))
    }

    /// Everything that can fail comes before the first change.
    fn try_reload(&self, dry_run: bool) -> anyhow::Result<ReloadReport> {
        let source = self.lock_source()?;
        let new = source()?;
        let _would_start = ServerSettings::from_config(&new)?;
        let mut layers = self.layers.lock();
        if let Some(error) = layers.own.new_invalid_value(&new) {
            anyhow::bail!("{error}");
        }
        let (own, mut changes) = layers.own.reloaded(&new, self.server.committed_members().as_ref());
        let reloaded = ConfigLayers { own, shared: layers.shared.clone() };
        let settings = self.server.translate(&reloaded.in_effect())?;
        let has_changes = !changes.applied.is_empty() || reloaded.own.written != layers.own.written;
        let is_overruled = |SettingChange { key, .. }: &mut SettingChange| {
            reloaded.own.sharing.accepts(key) && reloaded.shared.values.get(key).is_some()
        };
        changes.warnings.extend(changes.applied.extract_if(.., is_overruled).map(|SettingChange { key, .. }| {
            format!("{key} has changed in this server's configuration, but the shared setting takes precedence; use zkd config")
        }));
        if !dry_run {
            // This comes first, because the new log level may hide it.
            log_changes(&changes);
            if has_changes {
                logging::set_level(reloaded.own.log_level.as_deref());
                let health = reloaded.shared.health(&reloaded.own);
                self.server.apply(&settings, health.trust);
                self.report(health);
                if reloaded.own.sharing.is_enabled && !layers.own.sharing.is_enabled {
                    settings_file::write(self.server.snapshot_dir(), reloaded.shared.saved.as_ref());
                }
                *layers = reloaded;
                self.take_shared(&mut layers);
                self.reloaded.notify_one();
            }
        }
        Ok(ReloadReport { file: new.file.map(|file| file.display().to_string()), changes })
    }
}

impl ConfigReloader for ServerReloader {
    fn reload(&self, dry_run: bool) -> Result<ReloadReport, String> {
        let report = self.try_reload(dry_run).map_err(|error| format!("{error:#}"));
        if !dry_run && let Err(reason) = &report {
            Event::ReloadFailed { reason }.report();
        }
        report
    }

    fn read_as_at_start(&self) -> Result<Option<QuorumCredentials>, String> {
        self.check_files_for_start().map_err(|error| format!("{error:#}"))
    }

    fn own(&self) -> Config {
        self.layers.lock().own.clone()
    }

    fn shared(&self) -> SettingsInForce {
        self.layers.lock().shared.clone()
    }

    fn discard_kept(&self) {
        let mut layers = self.layers.lock();
        let mut shared = layers.shared.clone();
        shared.discard_conflicting();
        let next = shared.follow(&layers.own, self.server.view().database.read().tree());
        if let Some(shared) = next {
            self.apply_shared(&mut layers, shared);
        }
    }
}

fn log_changes(changes: &ConfigChanges) {
    for warning in &changes.warnings {
        tracing::warn!("{warning}");
    }
    for SettingChange { key, old, new } in &changes.applied {
        tracing::info!(key, old, new, "a setting has changed");
    }
    for SettingChange { key, old, new } in &changes.needs_restart {
        tracing::warn!(key, old, new, "a changed setting takes effect only after a restart of this server");
    }
    Event::Reloaded { applied: changes.applied.len(), needs_restart: changes.needs_restart.len() }.report();
}
