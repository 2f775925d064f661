//! The decisions behind `zkd status`, the probes and operators' actions. The I/O layer collects the facts and carries the steps
//! out; so does the simulator.

pub mod drain;
pub mod health;
pub mod member_change;
pub mod member_entry;
pub mod member_steps;
