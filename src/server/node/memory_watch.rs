//! Reports how much of its memory the server uses.

use std::io;

use super::event_loop::EventLoopHandle;
use super::settings::ServerSettings;
use crate::server::admin::ServerView;

/// Logs the limits.
pub(super) fn watch_memory(settings: &ServerSettings, _: &ServerView, _: &EventLoopHandle) -> io::Result<()> {
    tracing::info!(bytes = settings.budget.total, set_by = settings.memory_source, "memory limit");
    Ok(())
}
