//! Compares the files that zkd would load with what the running Apache server has.
//!
//! Apache goes on serving after a cleanup job has deleted its files, or after an edit of `dataDir`. Its memory may then have the
//! only copy.

use std::path::PathBuf;

use super::apache_release::ServerAnswer;
use super::processes::{OpenFile, RunningProcess, is_same_file};
use crate::config::Config;
use crate::database::storage::log_files::LogFile;
use crate::wire::ids::Zxid;

/// The problem if zkd would start without some of the server's data.
///
/// `answer` must be older than `loaded`, the last zxid in the files, because the server may be writing.
pub(super) fn missing_data(
    process: &RunningProcess,
    answer: &ServerAnswer,
    loaded: Zxid,
    config: &Config,
) -> Option<String> {
    let directory = config.log_dir().join("version-2");
    let sign = match (current_log(process), answer.last_zxid) {
        (Some((log, open)), _) if !is_same_file(&open.descriptor, &directory.join(&log.name)) => {
            format!("Apache writes to {}, which is not in {}", open.name.display(), directory.display())
        }
        // Only a standalone server logs each txn before it applies it. A member's files may be a moment behind.
        (_, Some(served)) if answer.is_standalone == Some(true) && served > loaded => {
            format!("Apache has data up to zxid {served}, but the files in {} end at {loaded}", directory.display())
        }
        _ => return None,
    };
    let rescue = if config.is_distributed() {
        "restart this member with an empty version-2 while all others are up, so that it gets the leader's data"
    } else {
        "do not stop Apache before you have saved its data with `zkd export`"
    };
    Some(format!("{sign}, so zkd would lack data; correct dataDir and dataLogDir, or, if files were deleted, {rescue}"))
}

/// The newest txn log that the process has open. There is none before its first write.
fn current_log(process: &RunningProcess) -> Option<(LogFile, OpenFile)> {
    let as_log = |open: OpenFile| {
        let path = PathBuf::from(open.name.to_str()?.trim_end_matches(" (deleted)"));
        let log = LogFile::parse(path.file_name()?.to_str()?)?;
        path.parent()?.ends_with("version-2").then_some((log, open))
    };
    process.open_files().into_iter().filter_map(as_log).max_by_key(|(log, _)| log.zxid)
}
