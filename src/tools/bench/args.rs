//! The arguments of `zkd bench`, one flat list for all modes.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};
use zkd_client::admin_api::overview::Endpoint;
use zkd_io::sockets::resolve::locate;

use super::mix::{BenchOp, Mix};
use super::route::BenchRoute;
use super::shape::Shape;
use super::znodes::Znodes;
use crate::common::client_ports::ClientPorts;
use crate::common::connect_args::ConnectArgs;
use crate::common::remote::Remote;
use crate::common::values;

/// What `zkd bench` does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Workload {
    /// Measure throughput and latency under constant load, for --seconds or for --count operations.
    Load,
    /// Measure unloaded latency, with one connection and one request in flight.
    Latency,
    /// Create --znodes znodes of --size bytes below --root, and leave them there.
    Fill,
    /// Delete --root and everything below it.
    Clean,
    /// Open --connections sessions that only ping, and keep them for --seconds.
    Idle,
    /// Have --connections clients watch --znodes znodes each, write each znode once, and wait for the last event; repeat --count
    /// times.
    Watch,
    /// Have --connections clients queue for one lock, and count its handovers for --seconds.
    Lock,
    /// Have --connections clients list --children children again after each change, for --seconds.
    Registry,
    /// Have --connections clients send requests as fast as they can, but read responses at only --read-rate bytes per second.
    Slow,
    /// Wait up to --seconds for the server to respond to a read of --root.
    Wait,
    /// Run a stub server that stores nothing, as a baseline for what the network and the disk cost.
    Floor,
}

/// What this process does in a `watch` that several processes share: one process may not have enough descriptors for all
/// watchers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum WatchRole {
    /// Do everything in this process.
    All,
    /// Create the znodes, write each of them once for every line on standard input, and delete them at the end.
    Write,
    /// Register --connections watchers for every line on standard input, and wait for their events.
    Watch,
}

/// Arguments of `zkd bench`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
    Connections are distributed round-robin among the servers that --server names, by default 127.0.0.1:2181. Other members get \
    none. A DURATION is a number of seconds, or has a unit, such as 500ms, 90s or 5m.\n\n\
    Examples:\n  \
    zkd bench --server zk1:2181,zk2:2181,zk3:2181 --connections 48 --seconds 1m\n  \
    zkd bench latency --server zk1:2281 --cacert ca.pem --cert me.pem --ops set")]
pub struct BenchArgs {
    /// What to measure or do.
    #[arg(value_enum, default_value = "load")]
    pub mode: Workload,
    /// Comma-separated local addresses to connect from, used round-robin.
    ///
    /// One address has enough ports for 28,000 connections to one server.
    #[arg(long, value_delimiter = ',', value_name = "ADDRESS")]
    pub source: Vec<IpAddr>,
    /// Operations and their weights, such as get=70,set=30.
    ///
    /// The operations are get, set, exists, create, delete, children, multi10, multi100, ping, connect and ephemeral.
    #[arg(long, default_value = "get=70,set=30")]
    pub ops: Mix,
    /// Bytes of data in each znode.
    #[arg(long, default_value_t = 1024, value_parser = values::size::<usize>)]
    pub size: usize,
    /// Number of connections, each with its own session.
    ///
    /// By default, servers accept 60 connections from one address (maxClientCnxns).
    #[arg(long, default_value_t = 48)]
    pub connections: usize,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 1)]
    pub depth: usize,
    /// Total operations per second, instead of as many as possible. Requires --depth 1.
    ///
    /// If an operation is delayed because the previous response was late, the delay is included in its latency.
    #[arg(long)]
    pub rate: Option<f64>,
    /// Duration of the measurement.
    #[arg(long, value_name = "DURATION", value_parser = seconds, default_value_t = 10.0)]
    pub seconds: f64,
    /// Measure until COUNT operations have completed, instead of for --seconds. For watch: the number of cycles.
    #[arg(long)]
    pub count: Option<u64>,
    /// Duration of the warm-up before the measurement.
    #[arg(long, value_name = "DURATION", value_parser = seconds, default_value_t = 2.0)]
    pub warmup: f64,
    /// Number of threads that generate load. Connections are distributed round-robin.
    #[arg(long, default_value_t = 1)]
    pub threads: usize,
    /// Number of znodes that get and set choose from, that fill creates, or that watch watches.
    #[arg(long, default_value_t = 1000)]
    pub znodes: u64,
    /// Number of children that the children operation lists (default: 10), or that fill creates under each parent (default:
    /// 1000).
    #[arg(long)]
    pub children: Option<u64>,
    /// Length of the names of the children that are listed.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(10..))]
    pub name_bytes: u16,
    /// load: use the znodes that fill has created with the same --root, --znodes, --children and --size.
    #[arg(long)]
    pub filled: bool,
    /// load: number of znodes to create in advance for each connection, for the delete operation.
    #[arg(long, default_value_t = 0)]
    pub stock: u64,
    /// fill: shape of the tree.
    #[arg(long, value_enum, default_value = "flat")]
    pub shape: Shape,
    /// load: also report each second separately, and print a line to standard error when the measurement begins.
    #[arg(long)]
    pub per_second: bool,
    /// load: also report the latency histogram, so that several runs can be merged.
    #[arg(long)]
    pub histogram: bool,
    /// idle and watch: number of sessions to open concurrently. Apache accepts up to 50.
    #[arg(long, default_value_t = 32)]
    pub opening: usize,
    /// watch: time to wait after all watches are registered, before the first write.
    #[arg(long, value_name = "DURATION", value_parser = seconds, default_value_t = 0.0)]
    pub hold: f64,
    /// watch: the role of this process if several share the work.
    ///
    /// With write or watch, the process performs one step for each line on standard input until end of file, and reports each
    /// step on standard error.
    #[arg(long, value_enum, default_value = "all")]
    pub part: WatchRole,
    /// slow: bytes per second that each client reads.
    #[arg(long, default_value_t = 0)]
    pub read_rate: u64,
    /// The znode under which everything is created. The load mode creates and deletes it, so it must not exist.
    #[arg(long, value_name = "PATH", value_parser = values::path, default_value = "/bench")]
    pub root: String,
    /// Comma-separated process ids of local servers, to report their CPU time and memory use.
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub server_pid: Vec<u32>,
    /// Session timeout to request.
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration, default_value = "30s")]
    session_timeout: Duration,
    /// floor: address to listen on. With --cert and --cacert, it serves mutual TLS.
    #[arg(long, default_value = "127.0.0.1:2181")]
    pub listen: SocketAddr,
    /// floor: append writes to this file before responding, with one fdatasync per batch.
    #[arg(long, value_name = "FILE")]
    pub sync_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    /// One for each server, from [`Self::aimed_at`].
    #[arg(skip)]
    server_routes: Vec<BenchRoute>,
}

fn seconds(text: &str) -> anyhow::Result<f64> {
    values::seconds_or_duration(text).map(|duration| duration.as_secs_f64())
}

/// How long a server may take to open a session by default.
const OPEN_MAX: Duration = Duration::from_secs(20);
/// Frames above this are refused by a server with the default `jute.maxbuffer`.
const FRAME_BYTES_MAX: usize = 0xf_ffff;
/// The defaults of `--children`: for the znode that `children` lists, and for each parent that `fill` creates.
const LISTED_CHILDREN: u64 = 10;
const FILL_CHILDREN: u64 = 1000;
/// Operations of one connection in a session timeout, at least: connections do not ping, so the operations keep the session alive.
const INTERVALS_IN_TIMEOUT: f64 = 3.0;
const CONNECTIONS_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 100_000;
const OPENING_MAX: usize = 1000;

impl BenchArgs {
    /// Checks values and combinations.
    ///
    /// # Errors
    /// The first argument that is out of range, or does not fit to another.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        ensure!((1..=CONNECTIONS_MAX).contains(&self.connections), "--connections is not in 1..={CONNECTIONS_MAX}");
        ensure!((1..=DEPTH_MAX).contains(&self.depth), "--depth is not in 1..={DEPTH_MAX}");
        ensure!((1..=256).contains(&self.threads), "--threads is not in 1..=256");
        ensure!((1..=OPENING_MAX).contains(&self.opening), "--opening is not in 1..={OPENING_MAX}");
        ensure!(self.znodes >= 1, "--znodes must be at least 1");
        ensure!(self.children != Some(0), "--children must be at least 1");
        ensure!(self.root != "/", "--root is not the path of a znode below /");
        for (name, seconds) in [("--seconds", self.seconds), ("--warmup", self.warmup), ("--hold", self.hold)] {
            ensure!((0.0..=86_400.0).contains(&seconds), "{name} is not in 0..=86400");
        }
        if self.rate.is_some() {
            ensure!(self.depth == 1, "--rate needs --depth 1");
            ensure!(
                self.interval().is_some_and(
                    |i| i.as_secs_f64() * INTERVALS_IN_TIMEOUT <= f64::from(self.session_timeout_ms()) / 1000.0
                ),
                "--rate is too low: each connection needs {INTERVALS_IN_TIMEOUT} operations in a session timeout"
            );
        }
        let largest = BenchOp::ALL.into_iter().filter(|op| self.ops.has(*op)).map(|op| op.multi_length().max(1)).max();
        if largest.unwrap_or(1) * (self.size + self.root.len() + 64) > FRAME_BYTES_MAX {
            bail!("--size is too large: requests would be longer than {FRAME_BYTES_MAX} bytes, which servers refuse");
        }
        Ok(())
    }

    /// The same arguments with one connection and one request in flight.
    pub(super) fn one_at_a_time(&self) -> Self {
        Self { connections: 1, depth: 1, threads: 1, ..self.clone() }
    }

    /// Reads the options for the connection.
    ///
    /// # Errors
    /// When one of them is invalid.
    pub(super) fn remote(&self) -> anyhow::Result<Remote> {
        let remote = self.connect.open_for_sessions("127.0.0.1:2181")?;
        ensure!(remote.targets.path.is_empty(), "--server has a chroot, which bench does not support; use --root");
        Ok(remote)
    }

    /// The same arguments, with routes to these ports. Each name is looked up once.
    ///
    /// # Errors
    /// When a name has no address.
    pub(super) fn aimed_at(&self, ports: &ClientPorts, remote: &Remote) -> anyhow::Result<Self> {
        let route = |endpoint: &Endpoint| {
            let found = remote.block_on(locate(&endpoint.host, endpoint.port));
            anyhow::Ok(BenchRoute {
                server: found
                    .ok()
                    .and_then(|all| all.first().copied())
                    .with_context(|| format!("look up {endpoint}"))?,
                host: endpoint.host.as_str().into(),
                source: None,
                security: remote.security.clone().with_tls(endpoint.tls.clone()),
                logins: remote.logins.as_slice().into(),
                timeout: remote.connector.timeout.unwrap_or(OPEN_MAX),
            })
        };
        Ok(Self { server_routes: ports.endpoints.iter().map(route).collect::<anyhow::Result<_>>()?, ..self.clone() })
    }

    /// The session timeout to ask for.
    pub(super) fn session_timeout_ms(&self) -> i32 {
        i32::try_from(self.session_timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// The routes of the connections: all servers in turn, then all of them again from the next source.
    pub(super) fn routes(&self) -> Vec<BenchRoute> {
        let sources = if self.source.is_empty() { vec![None] } else { self.source.iter().copied().map(Some).collect() };
        let from = |source| self.server_routes.iter().map(move |route| BenchRoute { source, ..route.clone() });
        sources.into_iter().flat_map(from).collect()
    }

    /// The first of them.
    ///
    /// # Errors
    /// When there is none.
    pub(super) fn first_route(&self) -> anyhow::Result<BenchRoute> {
        self.routes().into_iter().next().context("no server")
    }

    /// The znodes of a load or a watch.
    pub(super) fn loaded_znodes(&self) -> Znodes {
        let children = if self.filled { FILL_CHILDREN } else { LISTED_CHILDREN };
        Znodes {
            name_bytes: self.name_bytes.into(),
            filled: self.filled,
            ..self.znodes_of(self.children.unwrap_or(children))
        }
    }

    /// The znodes that a fill creates.
    pub(super) fn filled_znodes(&self) -> Znodes {
        Znodes { filled: true, shape: self.shape, ..self.znodes_of(self.children.unwrap_or(FILL_CHILDREN)) }
    }

    fn znodes_of(&self, children: u64) -> Znodes {
        Znodes { children, ..Znodes::new(&self.root, self.znodes, self.size) }
    }

    /// The time between two operations of one connection, with `--rate`.
    pub(super) fn interval(&self) -> Option<Duration> {
        self.rate.map(|rate| Duration::try_from_secs_f64(self.connections as f64 / rate).unwrap_or(Duration::MAX))
    }

    /// How long to measure or hold.
    pub(super) fn measure_time(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }
}
