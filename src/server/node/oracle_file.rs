//! Reads the file that `oraclePath` names, and passes its value to the event loop. A dedicated thread does this, because the file
//! may be on a network file system or a device.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use zkd_core::config::decode;
use zkd_core::replication::peer::{Input, OracleAnswer};
use zkd_core::time::Millis;
use zkd_io::net::Clock;

use super::config::settings::ServerSettings;
use super::event_loop_handle::EventLoopHandle;

const READ_EVERY: Duration = Duration::from_millis(100);
/// How long a yes is valid, measured from just before the file was read.
const VALID_FOR: Millis = Millis(1000);

/// Starts the thread, if there is an oracle. It lives as long as the process.
pub(super) fn watch_oracle(
    settings: &ServerSettings,
    clock: &Arc<dyn Clock>,
    event_loop: &EventLoopHandle,
) -> io::Result<()> {
    if settings.ensemble.is_none() {
        return Ok(());
    }
    let Some(file) = settings.config.quorum.oracle.clone() else { return Ok(()) };
    let clock = Arc::clone(clock);
    let event_loop = event_loop.clone();
    // Even while the file hangs, this server follows a leader that serves alone.
    event_loop.send(Input::Oracle(OracleAnswer::No));
    let watch = move || {
        let mut has_warned = false;
        loop {
            let until = clock.now().instant + VALID_FOR;
            let read = read_answer(&file);
            if let Err(error) = &read
                && !has_warned
            {
                tracing::warn!(file = %file.display(), %error, "cannot read the oracle, so this server does not serve alone");
            }
            has_warned = read.is_err();
            match read {
                Ok(Some(true)) => event_loop.send(Input::Oracle(OracleAnswer::Yes { until })),
                Ok(Some(false)) | Err(_) => event_loop.send(Input::Oracle(OracleAnswer::No)),
                // `echo 1 > FILE` empties the file for a moment. If it stays empty, the last yes expires.
                Ok(None) => {}
            }
            thread::sleep(READ_EVERY);
        }
    };
    thread::Builder::new().name("oracle".to_owned()).spawn(watch).map(drop)
}

/// The first character is the oracle's decision. `None` if the file is empty.
fn read_answer(file: &Path) -> io::Result<Option<bool>> {
    let mut bytes = [0; 16];
    let length = File::open(file)?.read(&mut bytes)?;
    match decode(&bytes[..length]).chars().next() {
        None => Ok(None),
        Some('0') => Ok(Some(false)),
        Some('1') => Ok(Some(true)),
        Some(other) => Err(io::Error::other(format!("it begins with {other:?} instead of 0 or 1"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_character_is_the_answer_in_any_encoding() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("oracle");
        assert_eq!(read_answer(&file).unwrap_err().kind(), io::ErrorKind::NotFound);
        let answer = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read_answer(&file).map_err(|error| error.to_string())
        };
        for yes in [&b"1"[..], b"1\r\n", b"\xef\xbb\xbf1\n", b"\xff\xfe1\0\r\0\n\0"] {
            assert_eq!(answer(yes), Ok(Some(true)), "{yes:?}");
        }
        assert_eq!((answer(b"01"), answer(b"")), (Ok(Some(false)), Ok(None)));
        assert_eq!(answer(b"yes"), Err("it begins with 'y' instead of 0 or 1".to_owned()));
    }
}
