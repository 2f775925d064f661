//! Reloads the configuration of a running server: reads it as at the start, compares it with the one in effect, and applies what
//! can change without a restart. The admin server's route `reload` and the local [`socket`] ask for it.

pub(crate) mod socket;

use std::time::Duration;

use parking_lot::Mutex;

use super::admin::ConfigReloader;
use super::logging;
use super::node::{LiveSettings, ServerSettings};
use crate::client::api::ReloadReport;
use crate::config::{Config, ConfigChanges, SettingChange};
use crate::events::Event;

/// How long a reload waits for another one to finish.
const TURN_WAIT: Duration = Duration::from_secs(10);

/// Reads the configuration again.
pub(crate) type ConfigSource = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

pub(super) struct ServerReloader {
    source: ConfigSource,
    /// The configuration of the start, with the changes that were applied since.
    in_effect: Mutex<Config>,
    server: LiveSettings,
}

impl ServerReloader {
    pub(super) fn new(source: ConfigSource, in_effect: Config, server: LiveSettings) -> Self {
        Self { source, in_effect: Mutex::new(in_effect), server }
    }

    /// Everything that can fail comes before the first change.
    fn try_reload(&self, dry_run: bool) -> anyhow::Result<ReloadReport> {
        let Some(mut in_effect) = self.in_effect.try_lock_for(TURN_WAIT) else {
            anyhow::bail!("another reload is still reading the configuration; check whether its files can be read");
        };
        let new = (self.source)()?;
        let _would_start = ServerSettings::from_config(&new)?;
        let (reloaded, changes) = in_effect.reloaded(&new, self.server.committed_members().as_ref());
        let settings = self.server.translate(&reloaded)?;
        if !dry_run {
            // This comes first, because the new log level may hide it.
            log_changes(&changes);
            if !changes.applied.is_empty() {
                logging::set_level(reloaded.log_level.as_deref());
                self.server.apply(&settings);
                *in_effect = reloaded;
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
