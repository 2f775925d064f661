//! Starts the observer's process, reads what it reports, and removes it with its directory.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use zkd_io::java::jvm_options::TOOL_VARIABLE;
use zkd_io::terminal::print_error_line;
use zkd_server::hidden_settings;
use zkd_server::logging::is_audit_line;
use zkd_server::temporary::TemporaryServer;

use super::observer::ObserverOptions;
use super::report::TrialProgress;
use crate::migrate::takeover::Takeover;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const SILENCE_MAX: Duration = Duration::from_secs(10);
const LOG_LINES_MAX: usize = 10;

pub(super) struct ObserverProcess {
    child: Child,
    temporary: TemporaryServer,
    progress: Receiver<TrialProgress>,
    log: JoinHandle<Vec<String>>,
    /// The sum of the timeouts, which leaves out any time in which this process was suspended.
    silence: Duration,
}

impl ObserverProcess {
    pub(super) fn start(takeover: &Takeover<'_>, options: &ObserverOptions) -> anyhow::Result<Self> {
        let temporary = TemporaryServer::new()?;
        let ((output, stdout), (errors, stderr), (sender, progress)) = (io::pipe()?, io::pipe()?, mpsc::channel());
        thread::Builder::new().spawn(move || {
            lines(output).filter_map(|line| serde_json::from_str(&line).ok()).try_for_each(|one| sender.send(one).ok())
        })?;
        let log = thread::Builder::new().spawn(move || last_lines(errors))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["migrate", "observe"]).args(options.words()).arg("--");
        command.arg(&takeover.file).arg(temporary.directory()).arg(process::id().to_string());
        hidden_settings::add_to_environment(&mut command, &takeover.overrides());
        // The JAAS configuration may refer to any of Apache's properties.
        command.env(TOOL_VARIABLE, takeover.apache.jvm.as_variable());
        // In this process group, Ctrl-Z would suspend it too.
        command.process_group(0).stdin(Stdio::null()).stdout(stdout).stderr(stderr);
        temporary.prepare()?;
        let child = command.spawn().inspect_err(|_| temporary.clean_up()).context("start the observer")?;
        Ok(Self { child, temporary, progress, log, silence: Duration::ZERO })
    }

    /// Waits a moment for the next report. Fails if the observer has exited or hangs.
    pub(super) fn next_progress(&mut self) -> anyhow::Result<Option<TrialProgress>> {
        match self.progress.recv_timeout(POLL_INTERVAL) {
            Ok(progress) => {
                self.silence = Duration::ZERO;
                Ok(Some(progress))
            }
            Err(RecvTimeoutError::Timeout) => {
                self.silence += POLL_INTERVAL;
                ensure!(
                    self.silence < SILENCE_MAX,
                    "the observer hung for {SILENCE_MAX:?}, and was ended to protect the leader"
                );
                Ok(None)
            }
            Err(RecvTimeoutError::Disconnected) => bail!("the observer has exited ({})", self.child.wait()?),
        }
    }

    /// Returns its last warnings and errors.
    pub(super) fn end(mut self) -> Vec<String> {
        let _may_have_exited = self.child.kill().and_then(|()| self.child.wait());
        self.temporary.clean_up();
        self.log.join().unwrap_or_default()
    }
}

fn lines(pipe: impl Read) -> impl Iterator<Item = String> {
    BufReader::new(pipe).split(b'\n').map_while(Result::ok).map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// Passes the audit log on, and keeps the end of the rest.
fn last_lines(pipe: impl Read) -> Vec<String> {
    let mut last = VecDeque::new();
    for line in lines(pipe) {
        if is_audit_line(&line) {
            print_error_line(line);
            continue;
        }
        if last.len() == LOG_LINES_MAX {
            last.pop_front();
        }
        last.push_back(line);
    }
    last.into()
}
