//! The actions of operators, as routes of the admin server. Each acts on, or through, the member that gets the request: it checks
//! that it is safe, acts, and waits for the result. `http/routes.rs` says who may call them.
//!
//! Actions run on the admin server's only thread, so they must not block. They go on if their caller disconnects.

pub(crate) mod access;
pub(crate) mod app_usage;
pub(crate) mod applications;
pub(crate) mod backup;
pub(crate) mod drain;
pub(crate) mod kept_protections;
pub(crate) mod leader;
pub(crate) mod members;
pub(crate) mod rebalance;
pub(crate) mod reload;
pub(crate) mod sessions;
pub(crate) mod settings;
mod survey;
pub mod trace;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;
use zkd_client::admin_api::overview::Overview;
use zkd_io::terminal::safe_text::json_line;

use super::api_error::{ApiError, ApiResult};
use super::view::ServerView;

/// An authorised request for an action.
pub(super) struct ActionCall {
    pub(super) view: ServerView,
    /// The name of the caller, as in the audit log.
    pub(super) user: String,
    pub(super) ip: IpAddr,
    /// The lines of the response.
    pub(super) lines: Sender<Bytes>,
}

impl ActionCall {
    /// Tells the caller what is happening, in a sentence. It is dropped if the caller does not keep up.
    fn progress(&self, text: impl Into<String>) {
        let _dropped = self.lines.try_send(line(&json!({ "progress": text.into() })));
    }

    /// Sends one of many results. Waits while the caller does not keep up.
    async fn item(&self, item: Value) {
        let _gone = self.lines.send(line(&json!({ "item": item }))).await;
    }

    /// Whether the caller has disconnected. That is noticed within about two seconds.
    fn is_abandoned(&self) -> bool {
        self.lines.is_closed()
    }

    /// The state of all members, now.
    async fn overview(&self) -> Arc<Overview> {
        self.view.peers.overview(&self.view).await
    }
}

/// A line of a response.
pub(super) fn line(value: &impl Serialize) -> Bytes {
    // Serialising cannot fail: all keys are strings.
    json_line(value).unwrap_or_default().into()
}
