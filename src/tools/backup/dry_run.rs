//! `zkd backup --dry-run`: checks the servers, the login and the location, and copies nothing.

use std::path::Path;

use anyhow::bail;
use hyper::StatusCode;
use serde_json::json;
use zkd_core::wire::ids::Zxid;

use super::servers::{AskError, Servers};
use crate::backup::store::Location;
use crate::common::contract::{DRY_RUN, Outcome};

pub(super) fn check(servers: &Servers, location: &str) -> anyhow::Result<Outcome> {
    let source = admitting_server(servers)?;
    // A real run creates a missing directory.
    let exists = location.contains("://") || Path::new(location).exists();
    let backups = if exists { Location::open(location)?.catalog()?.backups.len() } else { 0 };
    let message = format!("{DRY_RUN} This would back up {source} to {location}. Backups there so far: {backups}.");
    Ok(Outcome::new(true, message).with(&json!({ "existing_backups": backups })))
}

/// The name of the first server that does not refuse the login.
fn admitting_server(servers: &Servers) -> anyhow::Result<String> {
    let mut reasons = Vec::new();
    for url in servers.urls() {
        // No txn follows this one, so the server sends nothing.
        match servers.txn_log(url, Zxid(i64::MAX), 0) {
            Err(AskError::Refused { status, .. }) if !REFUSALS.contains(&status) => return Ok(Servers::name(url)),
            Ok(_) => return Ok(Servers::name(url)),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    bail!("no server would send a backup: {}", reasons.join("; "))
}

/// The statuses that would end a real run too. The others concern the zxid in the request.
const REFUSALS: [StatusCode; 3] = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::SERVICE_UNAVAILABLE];
