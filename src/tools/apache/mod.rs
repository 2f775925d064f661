//! Replacements for Apache's programs: zkCli.sh, zkServer.sh, the offline tools and the entry points of container images.

mod commons_cli;
pub mod container;
mod offline_tools;
pub mod script;
pub mod script_names;
pub mod shell;
