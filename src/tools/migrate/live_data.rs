//! Compares the files that zkd would load with what the running Apache server has.
//!
//! Apache goes on serving after a cleanup job has deleted its files, or after an edit of `dataDir`. Its memory may then have the
//! only copy.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use zkd_core::config::Config;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::txn_log::HEADER_LENGTH;
use zkd_core::wire::ids::Zxid;

use super::apache_release::ServerAnswer;
use super::processes::{OpenFile, RunningProcess, is_same_file};

const EXPORT: &str = "do not stop Apache before you have saved its data with `zkd export HOST:PORT >FILE`";
const AS_ROOT: &str = "check as root, and outside of any container";
/// The last byte of each record in a txn log.
const RECORD_END: u8 = b'B';
/// How long Apache may take to finish a record that it has begun to write, even with a long garbage collection.
const RECORD_TIME: Duration = Duration::from_secs(5);
const LOOKS: u32 = 100;

/// The problem if zkd would start without some of the server's data, or if that cannot be ruled out.
///
/// `answer` must be older than `loaded`, the last zxid in the files, because the server may be writing.
pub(super) fn missing_data(
    process: &RunningProcess,
    answer: &ServerAnswer,
    loaded: Zxid,
    config: &Config,
) -> Option<String> {
    if process.open_files().is_empty() {
        return Some(format!(
            "the data were not compared with the running Apache, because this user may not look into process {}; {AS_ROOT}",
            process.id
        ));
    }
    let directory = config.log_dir().join("version-2");
    let has_client_port =
        [config.client_port, config.tls.client_port].into_iter().flatten().any(|port| process.listens_on(port));
    let sign = match (current_log(process), answer.last_zxid) {
        (Some((log, open)), _) if !is_same_file(&open.descriptor, &directory.join(&log.name)) => {
            format!("Apache writes to {}, which is not in {}", open.name.display(), directory.display())
        }
        // Only a standalone server logs each txn before it applies it. A member's files may be a moment behind.
        (_, Some(served)) if answer.is_standalone == Some(true) && served > loaded => {
            format!("Apache has data up to zxid {served}, but the files in {} end at {loaded}", directory.display())
        }
        // Without an open log it has written nothing since its start, so its files end exactly where its data do.
        (None, Some(served)) if has_client_port && answer.is_standalone == Some(true) && served < loaded => {
            return Some(format!(
                "Apache has data up to zxid {served}, but the files in {} continue to {loaded}, so Apache has loaded \
                 different files; correct dataDir and dataLogDir",
                directory.display()
            ));
        }
        // A new session is a txn, so it opens a log. A member would get what it lacks from its leader.
        (None, None) if has_client_port && !config.is_distributed() => {
            let text = "the check cannot see whether the files have all of Apache's data, because Apache has logged nothing since \
                        its start, and does not answer srvr without TLS; connect any client to it, and check again";
            return Some(text.to_owned());
        }
        _ => return None,
    };
    let rescue = rescue(config);
    Some(format!("{sign}, so zkd would lack data; correct dataDir and dataLogDir, or, if files were deleted, {rescue}"))
}

/// The problem if an Apache server answers at the client port although no process is seen, as from another container.
pub(super) fn unseen_server(config: &Config) -> Option<String> {
    ServerAnswer::is_apache_at_port(config).then(|| {
        format!("an Apache server answers at the client port, but its process is not seen, so the data were not compared; {AS_ROOT}")
    })
}

/// The problem if the log that Apache has open was truncated or overwritten, as by logrotate's `copytruncate`.
///
/// Call this before the files are loaded. If Apache goes on writing, it leaves a hole, and the loading notices that.
pub(super) fn cut_log(process: &RunningProcess, config: &Config) -> Option<String> {
    let (_, open) = current_log(process)?;
    let position = open.position().filter(|position| *position > HEADER_LENGTH as u64)?;
    let mut last_written = [0];
    let count = File::open(&open.descriptor).ok()?.read_at(&mut last_written, position - 1).ok()?;
    if count == 1 && last_written == [RECORD_END] {
        return None;
    }
    // Apache may be in the middle of a record.
    for _ in 0..LOOKS {
        thread::sleep(RECORD_TIME / LOOKS);
        if open.position() != Some(position) {
            return None;
        }
    }
    Some(format!(
        "{} was truncated or overwritten while Apache had it open, so zkd would lack data; {}",
        open.name.display(),
        rescue(config)
    ))
}

fn rescue(config: &Config) -> &'static str {
    if config.is_distributed() {
        "restart this member with an empty version-2 while all others are up, so that it gets the leader's data"
    } else {
        EXPORT
    }
}

/// What must come before any repair of files that do not load. A member has the other members' copies.
pub(super) fn before_repair(config: &Config) -> Option<String> {
    (!config.is_distributed())
        .then(|| format!("the files cannot be loaded, and the running Apache may have the only whole copy; change no file, and {EXPORT}"))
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
