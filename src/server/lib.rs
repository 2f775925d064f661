//! zkd's server: connects the sans-I/O core to the I/O layer, and offers the interfaces for operators.
//!
//! Begin with [`process::run`], which is the life of the process, and [`node::Server::start`]. [`node`] has the event loop, and
//! [`admin`] the four-letter words, the HTTP commands and the console.

pub mod admin;
pub mod config_files;
pub(crate) mod greeting;
pub mod hidden_settings;
mod journal_limit;
mod log_filter;
mod log_queue;
pub mod logging;
mod misread_directories;
pub mod node;
pub mod process;
pub mod recent_events;
pub mod reload;
pub mod script_settings;
pub mod temporary;
