//! The table of settings, and what is derived from it.

mod comparison;
mod manual;
mod table;
mod values;

use zkd_core::config::Config;

fn config(lines: &str) -> Config {
    Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &[]).expect("valid")
}
