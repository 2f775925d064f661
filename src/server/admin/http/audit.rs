//! What the log, the audit log and the timeline say about a request.

use std::collections::BTreeMap;
use std::net::IpAddr;

use parking_lot::Mutex;
use zkd_core::config::{SharedSettings, has_secret};
use zkd_core::database::pipeline::audit_action;
use zkd_core::time::{Instant, Millis};

use super::super::api_error::ApiError;
use super::super::view::ServerView;
use super::rights::Visitor;
use super::routes::AdminRoute;

/// A continuous backup downloads all the time, so each caller gets one line for each route in this time.
const SUMMARY_INTERVAL: Millis = Millis(600_000);

/// When a caller's download was last logged.
static SUMMARISED: Mutex<BTreeMap<(&str, IpAddr, String), Instant>> = Mutex::new(BTreeMap::new());

/// Which requests for a route are in the audit log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Audit {
    Never,
    Failures,
    /// Failures, and a caller's successes from time to time.
    Summary,
    Each,
    /// Each, also before it runs. The text says in the timeline what was requested, and the flag whether the result may be
    /// quoted there: that of some routes can name clients.
    Change(&'static str, bool),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AuditResult {
    Invoked,
    Ended { is_success: bool },
}

/// The value of a misspelt key may be a secret too.
fn without_secrets(parameters: &[(String, String)]) -> Vec<(String, String)> {
    let key = parameters.iter().find(|(name, _)| name == "key").map_or("", |(_, key)| SharedSettings::key(key));
    let is_hidden = |name: &str, value: &str| match name {
        "value" => has_secret(key, value) || !SharedSettings::can_have(key),
        _ => name == "login" || name == "rule" && has_secret(name, value),
    };
    parameters.iter().filter(|(name, value)| !is_hidden(name, value)).cloned().collect()
}

impl AdminRoute {
    pub(super) fn log(
        &self,
        view: &ServerView,
        visitor: &Visitor,
        parameters: &[(String, String)],
        result: AuditResult,
    ) {
        let result = match (self.audit, result) {
            (Audit::Change(..), AuditResult::Invoked) => "invoked",
            (Audit::Never, _) | (_, AuditResult::Invoked) => return,
            (_, AuditResult::Ended { is_success: false }) => "failure",
            (Audit::Failures, _) => return,
            (Audit::Summary, _) if !self.begins_summary(view.clock.now().instant, visitor) => return,
            _ => "success",
        };
        if view.database.read().audits() {
            audit_action(&visitor.user, visitor.ip, self.primary(), &without_secrets(parameters), result);
        }
    }

    fn begins_summary(&self, now: Instant, Visitor { from, ip, user, .. }: &Visitor) -> bool {
        let (mut logged, key) = (SUMMARISED.lock(), (self.primary(), *ip, user.clone()));
        logged.retain(|_, at| now < *at + SUMMARY_INTERVAL);
        let is_first = !logged.contains_key(&key);
        if is_first {
            logged.insert(key, now);
            tracing::info!(%from, user, command = self.primary(), "a caller downloads the database");
        }
        is_first
    }

    pub(super) fn log_refusal(&self, view: &ServerView, visitor: &Visitor, refusal: &ApiError) {
        if self.audit != Audit::Never {
            let (from, command, why) = (visitor.from, self.primary(), &refusal.text);
            tracing::warn!(target: "zkd::server::admin::http::server", %from, command, why, "refused a command of the admin server");
        }
        self.log(view, visitor, &[], AuditResult::Ended { is_success: false });
    }
}
