//! The table of settings, and what is derived from it.

mod comparison;
mod manual;
mod table;
mod values;

use proptest::test_runner::{self, RngSeed};
use zkd_core::config::Config;

fn config(lines: &str) -> Config {
    Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &[]).expect("valid")
}

fn seeded() -> test_runner::Config {
    test_runner::Config { rng_seed: RngSeed::Fixed(1), ..test_runner::Config::default() }
}
