//! Tests of the sans-I/O core through its public interface, in virtual time. They do not link the server.
//!
//! Most drive one standalone server (`support::standalone`). What needs an ensemble is a scenario: see tests/README.md.

mod advisories;
mod apache_files;
mod apache_traffic;
mod bulk_work;
mod confinement;
mod damaged_epochs;
mod data_limits;
mod full_disk;
mod kept_protections;
mod request_sizes;
mod settings;
mod slow_readers;
mod standalone_server;
#[path = "../support/mod.rs"]
mod support;
mod waiting_requests;
mod watch_catch_up;
mod watch_events;
