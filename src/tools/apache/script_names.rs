//! Dispatches on the name by which the binary was called. Under the name of one of Apache's scripts, or of its image's entry
//! point, zkd behaves like that script.

use std::ffi::OsStr;
use std::process::ExitCode;

use zkd_server::hidden_settings::command_line;

use super::offline_tools::{snapshot_comparer, snapshot_formatter, snapshot_summary, txn_log_toolkit};
use super::script::{cleanup, client_flags, initialize, server};
use super::{container, shell};

const SERVER: &str = "zkServer.sh";
const INITIALIZE: &str = "zkServer-initialize.sh";
const CLEANUP: &str = "zkCleanup.sh";
const CLIENT: &str = "zkCli.sh";
const TXN_LOG: &str = "zkTxnLogToolkit.sh";
const SNAPSHOT: &str = "zkSnapShotToolkit.sh";
const SNAPSHOT_COMPARER: &str = "zkSnapshotComparer.sh";
const SNAPSHOT_SUMMARY: &str = "zkSnapshotRecursiveSummaryToolkit.sh";
const ENTRY_POINT: &str = "docker-entrypoint.sh";
const KAFKAS_SERVER: &str = "zookeeper-server-start";

/// The commands that run this binary.
const OWN: [&str; 9] =
    ["zkd", SERVER, INITIALIZE, CLEANUP, CLIENT, TXN_LOG, SNAPSHOT, SNAPSHOT_COMPARER, SNAPSHOT_SUMMARY];

/// Whether a command of this name runs this binary.
pub(crate) fn is_own(name: &OsStr) -> bool {
    OWN.iter().any(|own| name == *own)
}

/// Whether a command of this name starts a server. Containers do not run servers as root.
pub(crate) fn is_server(name: &OsStr) -> bool {
    ["zkd", SERVER].iter().any(|own| name == *own)
}

/// If the binary was called by the name of a script, does what that script does.
pub fn run_as_called() -> Option<ExitCode> {
    let called = called()?;
    let (args, raw): (Vec<_>, Vec<_>) = (words().skip(1).collect(), command_line().skip(1).collect());
    Some(match called.rsplit('/').next()? {
        SERVER => server::run(&called, &called, args),
        INITIALIZE => initialize::run(&called, args),
        CLEANUP => cleanup::run(&called, args),
        CLIENT => shell::run_as_script(&raw, |args| {
            // The user's flags come later, and take precedence.
            let mut flags = Vec::from_iter(container::client_login());
            flags.extend(client_flags(&called, args));
            flags
        }),
        TXN_LOG => txn_log_toolkit(&args),
        SNAPSHOT => snapshot_formatter(&args),
        SNAPSHOT_COMPARER => snapshot_comparer(&args),
        SNAPSHOT_SUMMARY => snapshot_summary(&args),
        ENTRY_POINT => container::run(&raw),
        KAFKAS_SERVER => container::start_like_kafka(&raw),
        _ => return None,
    })
}

/// The name by which the binary was called, as the caller wrote it.
pub fn called() -> Option<String> {
    words().next()
}

fn words() -> impl Iterator<Item = String> {
    command_line().map(|word| word.to_string_lossy().into_owned())
}
