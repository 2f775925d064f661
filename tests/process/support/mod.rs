//! Starts servers, alone or as an ensemble, and talks to them.
#![allow(dead_code, unused_imports, reason = "shared by all topics; each needs a part of it")]

mod admin;
mod authority;
mod browser;
mod client;
mod command;
mod consent;
mod ensemble;
pub(crate) mod hosts;
mod server;
pub(crate) mod site;
mod terminal;

use std::thread;
use std::time::{Duration, Instant};

pub(crate) use admin::{
    ADMIN_SERVER, Answer, LOCALHOST_ADMIN_SERVER, OPEN_ADMIN_SERVER, admin_address, ask_admin, ask_http,
};
pub(crate) use authority::Authority;
pub(crate) use browser::Browser;
pub(crate) use client::{Client, EPHEMERAL, PERSISTENT, path_body};
pub(crate) use command::{binary, command, succeed, zkd};
pub(crate) use consent::{printed_step, run_step};
pub(crate) use ensemble::Ensemble;
pub(crate) use server::{Server, unused_address};
pub(crate) use terminal::on_terminal;

/// The longest wait for a condition: far more than needed, because the machine may be busy.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until `condition` gives a value.
///
/// # Panics
/// If that takes longer than [`TIMEOUT`]; `what` says what was waited for.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "waited {TIMEOUT:?} in vain: {what}");
        thread::sleep(POLL_INTERVAL);
    }
}
