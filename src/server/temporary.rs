//! A server that leaves nothing behind: `zkd --temporary` for another program's tests, or the observer of `zkd migrate trial`.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use rustix::process::{Pid, getppid};
use tokio::time::sleep;
use zkd_io::security::secret_bytes;
use zkd_io::terminal::print_text;

use super::admin::ServerView;
use super::node::Server;

/// Nothing needs to survive a crash, and tests open many connections from one address.
const SETTINGS: [(&str, &str); 8] = [
    ("clientPortAddress", "127.0.0.1"),
    ("clientPort", "0"),
    ("admin.serverAddress", "127.0.0.1"),
    ("admin.serverPort", "0"),
    ("4lw.commands.whitelist", "*"),
    ("maxClientCnxns", "0"),
    ("forceSync", "no"),
    ("preAllocSize", "1024"),
];
const READY_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Linux could send a signal instead, but does so when the parent's *thread* ends, and test runners have thread pools.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The data directory of a temporary server, and the process that has started it.
#[derive(Clone, Debug)]
pub struct TemporaryServer {
    directory: PathBuf,
    parent: Option<Pid>,
    /// Makes a line for the parent, several times a second.
    progress: Option<fn(&ServerView) -> String>,
}

impl TemporaryServer {
    /// Chooses the directory, and creates nothing yet.
    pub fn new() -> anyhow::Result<Self> {
        let name = format!("zkd-{}", hex::encode(secret_bytes::<8>().context("choose a temporary directory")?));
        Ok(Self { directory: std::env::temp_dir().join(name), parent: getppid(), progress: None })
    }

    /// A server in a directory that `parent` has prepared. It prints its progress instead of its address.
    pub const fn supervised(directory: PathBuf, parent: Option<Pid>, progress: fn(&ServerView) -> String) -> Self {
        Self { directory, parent, progress: Some(progress) }
    }

    /// The directory that is removed at the end.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Creates the directory. Returns the settings of a server for tests.
    pub fn prepare(&self) -> anyhow::Result<Vec<(String, String)>> {
        let directory = self.directory.to_str().context("TMPDIR is not valid UTF-8")?;
        let failed = || format!("cannot create {directory}; set TMPDIR to a writable directory");
        DirBuilder::new().mode(0o700).create(directory).with_context(failed)?;
        let settings = SETTINGS.into_iter().chain([("dataDir", directory)]);
        Ok(settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// Prints the connection string when the server accepts sessions. The future ends when the parent process has exited.
    pub(super) fn attend(&self, server: &Server) -> impl Future<Output = ()> + use<> {
        let (view, address, Self { parent, progress, .. }) =
            (server.view().clone(), server.client_address(), self.clone());
        async move {
            if let (Some(address), None) = (address, progress) {
                while !view.role_status.read().serves {
                    sleep(READY_POLL_INTERVAL).await;
                }
                print_text(&format!("{address}\n"));
            }
            while getppid() == parent {
                if let Some(progress) = progress {
                    print_text(&progress(&view));
                }
                sleep(PARENT_POLL_INTERVAL).await;
            }
            tracing::info!("stopping, because the process that started this temporary server has exited");
        }
    }

    /// Removes the directory.
    pub fn clean_up(&self) {
        if let Err(error) = fs::remove_dir_all(&self.directory)
            && self.directory.exists()
        {
            tracing::warn!(directory = %self.directory.display(), %error, "cannot remove the temporary directory; remove it yourself");
        }
    }
}
