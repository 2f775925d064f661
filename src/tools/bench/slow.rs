//! `slow`: clients that send requests as fast as they can, and read few or none of the responses. A good server limits its memory
//! use and keeps serving other clients.

use std::io::{ErrorKind, Write as _};
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use zkd_core::wire::proto::OpCode;

use super::args::BenchArgs;
use super::idle::open_all;
use super::load::single_thread;
use super::process::{ProcessUsage, raise_descriptors};
use super::report::BenchReport;
use super::request;
use super::znodes::remove;

/// The pause between two uses of a socket.
const PAUSE: Duration = Duration::from_millis(50);
/// Requests in one batch, which is sent again and again.
const BATCH: u64 = 64;

/// Sends requests until the time is over, or the server has closed all connections.
///
/// # Errors
/// When the server cannot be reached. Connections that it closes later are not an error.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    raise_descriptors(args.connections)?;
    single_thread()?.block_on(hold(args))
}

async fn hold(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let znodes = args.loaded_znodes();
    let mut connection = args.first_route()?.open_session(args.session_timeout_ms()).await?;
    znodes.prepare_znodes(&mut connection).await?;
    let sessions = open_all(args).await?;
    let before = ProcessUsage::of(&args.server_pid)?;
    // Scripts wait for this line, then start their own load.
    writeln!(std::io::stderr().lock(), "holding {} clients", sessions.len())?;
    let mut batch = Vec::new();
    for index in 0..BATCH {
        request::read(&mut batch, index as i32 + 1, OpCode::GET_DATA, &znodes, znodes.place(index % znodes.count));
    }
    let (start, end) = (Instant::now(), Instant::now() + args.measure_time());
    let mut clients = JoinSet::new();
    for connection in sessions {
        let stream = connection.into_socket().context("slow works without TLS only")?;
        let client = SlowClient { stream, batch: batch.clone(), sent: 0, read: 0 };
        clients.spawn(client.run(args.read_rate, end));
    }
    let (mut sent, mut read, mut closed, mut most) = (0, 0, 0, before.resident);
    while !clients.is_empty() {
        if let Ok(Some(ended)) = tokio::time::timeout(PAUSE, clients.join_next()).await {
            let (client, open) = ended??;
            sent += client.sent;
            read += client.read;
            closed += u64::from(!open);
        }
        most = most.max(ProcessUsage::of(&args.server_pid)?.resident);
    }
    let seconds = start.elapsed().as_secs_f64();
    remove(&mut connection, &znodes.root).await?;
    connection.close().await?;
    let mut report = BenchReport::default();
    report.count("clients", args.connections as u64);
    report.count("closed_by_server", closed);
    report.number("seconds", seconds);
    report.count("sent_bytes", sent);
    report.count("read_bytes", read);
    if !args.server_pid.is_empty() {
        report.count("server_rss_before_bytes", before.resident);
        report.count("server_rss_most_bytes", most);
    }
    Ok(report)
}

struct SlowClient {
    stream: TcpStream,
    batch: Vec<u8>,
    sent: u64,
    read: u64,
}

impl SlowClient {
    /// Runs until `end`, or until the server closes the connection. Returns whether the connection is still open.
    async fn run(mut self, read_rate: u64, end: Instant) -> anyhow::Result<(Self, bool)> {
        let (start, mut input) = (Instant::now(), vec![0; 64 << 10]);
        while Instant::now() < end {
            let allowed = (start.elapsed().as_secs_f64() * read_rate as f64) as u64;
            if !self.send_all()? || !self.receive(&mut input, allowed)? {
                return Ok((self, false));
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok((self, true))
    }

    /// Sends until the socket accepts no more. Returns false if the server has closed the connection.
    fn send_all(&mut self) -> anyhow::Result<bool> {
        loop {
            let from = (self.sent % self.batch.len() as u64) as usize;
            match self.stream.try_write(&self.batch[from..]) {
                Ok(n) => self.sent += n as u64,
                Err(e) => return is_open_after(e, "send"),
            }
        }
    }

    /// Reads until `allowed` bytes are read in total. Returns false if the server has closed the connection.
    fn receive(&mut self, input: &mut [u8], allowed: u64) -> anyhow::Result<bool> {
        while self.read < allowed {
            let most = input.len().min((allowed - self.read) as usize);
            match self.stream.try_read(&mut input[..most]) {
                Ok(0) => return Ok(false),
                Ok(n) => self.read += n as u64,
                Err(e) => return is_open_after(e, "receive"),
            }
        }
        Ok(true)
    }
}

/// Whether the connection is still open after this error.
fn is_open_after(error: std::io::Error, what: &'static str) -> anyhow::Result<bool> {
    match error.kind() {
        ErrorKind::WouldBlock => Ok(true),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Ok(false),
        _ => Err(error).context(what),
    }
}
