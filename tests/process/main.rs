//! Tests with real server processes, each on a loopback address of its own. `support` starts, kills and asks the
//! servers.
//!
//! Eight tests run at a time (`.cargo/config.toml`), and each starts its own servers. So a test must not use fixed
//! ports, or depend on an order or on the speed of the machine: it waits for a condition with
//! [`support::eventually`], and never sleeps.

mod actions;
#[cfg(target_os = "linux")]
mod address_space;
mod admin_http;
mod admission;
mod advisories;
mod applications;
mod backup;
mod backup_damage;
mod backup_discovery;
mod backup_downloads;
mod backup_encryption;
mod backup_history;
mod backup_notice;
mod backup_random;
mod bench;
mod clickhouse;
mod clickhouse_settings;
mod client_library;
mod command_line;
mod connection_limits;
mod crashes;
mod delayed_clients;
mod differing_trees;
mod disk_space;
mod drain;
mod elections;
mod ending_rights;
mod ensemble_life;
mod export;
mod export_counters;
mod export_from_keeper;
mod file_descriptors;
mod greeting;
mod init_ensembles;
mod init_files;
mod keytabs;
mod large_reports;
mod leader_move;
mod members;
mod members_with_tls;
mod metrics_https;
mod migrate;
#[cfg(target_os = "linux")]
mod migrate_options;
mod misread_directories;
mod monitoring;
mod multi_read_limits;
mod offline_reports;
mod operation_counts;
mod operator_rights;
mod other_programs;
mod overload;
mod protection;
mod recovery;
mod releases;
mod reload;
mod restart_checks;
mod restore;
mod restore_by_hand;
mod samples;
mod scripts;
mod secure_clients;
mod self_repair;
mod session_passwords;
mod sessions;
mod shared_settings;
mod shell;
mod status;
mod support;
mod systemd;
mod takeover;
mod temporary;
mod threads;
mod top;
mod trace;
mod tunnels;
mod unknown_commands;
mod unread_answers;
mod user_input;
mod watches;
