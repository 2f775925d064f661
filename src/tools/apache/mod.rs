//! Replacements for Apache's programs: zkCli.sh, zkServer.sh, the offline tools and the entry points of container images. Also the
//! check before a migration, which reads an installation as those scripts do.

mod commons_cli;
pub(crate) mod container;
pub mod migrate;
mod offline_tools;
pub(crate) mod script;
pub(crate) mod script_names;
pub(crate) mod shell;
