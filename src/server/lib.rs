//! A running server: its process, configuration files and log, its event loop (`node`), and its interfaces for operators (`admin`).

pub mod admin;
pub(crate) mod config_files;
pub(crate) mod greeting;
pub(crate) mod hidden_settings;
mod journal_limit;
mod log_queue;
pub(crate) mod logging;
mod misread_directories;
pub mod node;
pub(crate) mod process;
pub mod recent_events;
pub(crate) mod reload;
pub(crate) mod script_settings;
pub(crate) mod temporary;
