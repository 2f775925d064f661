//! Reads options and finds files as a JVM would, so that what was set up for Apache goes on working.

pub mod jvm_options;
pub mod login_files;
