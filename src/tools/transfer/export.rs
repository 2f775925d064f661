//! `zkd export`: writes a subtree to standard output.

#![allow(rustdoc::broken_intra_doc_links, reason = "the help text has brackets")]

use std::borrow::Cow;
use std::cell::OnceCell;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{bail, ensure};
use clap::Args;
use jiff::Timestamp;
use serde_json::json;
use zkd_client::Client;
use zkd_client::admin_api::overview::Targets;
use zkd_client::tree::WalkedZnode;
use zkd_core::database::tree::{ZnodeOwner, ZnodeRef};
use zkd_core::wire::proto::{Acl, ErrorCode, OPEN_ACL, Perms};
use zkd_io::terminal::interrupt::{Interrupt, is_interrupted};
use zkd_io::terminal::{INVOCATION_ERROR, print_error_line, report_error};

use super::connect::{connect, explain, explain_listing};
use super::database_tree;
use super::format::{self, Counters, ExportedZnode, FORMAT, Header, Lifetime};
use super::identities::SessionIdentities;
use super::live_znode::{LiveReader, LiveZnode};
use super::server_kind::ServerKind;
use crate::backup::key_args::IdentityArgs;
use crate::common::connect_args::{ConnectArgs, LOCAL_SERVER};
use crate::common::offline::PointInTime;
use crate::common::point_in_time_args::PointInTimeArgs;
use crate::common::progress::{Progress, Unit};
use crate::common::source::{SourceArgs, is_source};
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    An export from a data directory or a backup is consistent as of one point in time. An export from a running server is not: \
    each znode is exported as it was when it was read.\n\n\
    Only zkd servers report which znodes are containers or have a TTL. From any other running server, these are exported as \
    persistent znodes. An export from a data directory or a backup preserves their types.\n\n\
    A summary is printed to standard error; --json applies to that summary.\n\n\
    Examples:\n  \
    zkd export --server zk1:2281 --cacert ca.pem --cert me.pem /app > app.jsonl\n  \
    zkd export zk1:2181,zk2:2181 /app > app.jsonl\n  \
    zkd export /var/lib/zookeeper /app --before-delete /app/config > app.jsonl\n  \
    zkd export zk1:2181 /app | zkd import --server other:2181")]
pub struct ExportArgs {
    /// A running server or ensemble (HOST:PORT[,...][/CHROOT] or a URL), or files: a data directory (dataDir), a server's
    /// configuration file, or a backup location. Omit it if --server or ZKD_SERVER names the server.
    #[arg(value_name = "SOURCE")]
    source: Option<String>,
    /// The root of the subtree to export. [default: /]
    #[arg(value_name = "PATH", value_parser = values::path)]
    path: Option<String>,
    /// Also export ephemeral znodes. An import creates them as persistent ones.
    #[arg(long)]
    ephemerals: bool,
    /// Skip znodes that this client may not read, and their subtrees, instead of failing.
    #[arg(long)]
    skip_unreadable: bool,
    /// The transaction log directory (dataLogDir), if SOURCE is a data directory that does not contain the logs.
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    point: PointInTimeArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What is exported, and from where.
struct Export<'a> {
    args: &'a ExportArgs,
    /// `None` if the options or the environment name the server.
    source: Option<&'a str>,
    path: String,
}

impl<'a> Export<'a> {
    /// Decides whether a single argument is the source or the path.
    fn of(args: &'a ExportArgs) -> anyhow::Result<Self> {
        let ConnectArgs { servers, config, .. } = &args.connect;
        let has_option = !servers.is_empty() || config.is_some();
        let is_path = |text: &str| {
            has_option || args.connect.names_server() && text.starts_with('/') && !is_source(Path::new(text))
        };
        let (source, path) = match (args.source.as_deref(), &args.path) {
            (None, _) if !args.connect.names_server() => bail!("specify what to export from: a SOURCE, or --server"),
            (Some(_), Some(_)) if has_option => bail!("specify either a SOURCE or --server, not both"),
            (Some(text), None) if is_path(text) => (None, Some(values::path(text)?)),
            (source, path) => (source, path.clone()),
        };
        Ok(Self { args, source, path: path.unwrap_or_else(|| "/".to_owned()) })
    }
}

/// Runs `zkd export`.
pub fn run(args: &ExportArgs) -> anyhow::Result<ExitCode> {
    let job = match Export::of(args) {
        Ok(job) => job,
        Err(error) => {
            report_error(&error);
            return Ok(ExitCode::from(INVOCATION_ERROR));
        }
    };
    match export(&job) {
        // The reader has what it wanted, as with `zkd export … | head`.
        Err(error) if is_closed_pipe(&error) => Ok(ExitCode::SUCCESS),
        Err(error) if is_interrupted(&error) => Err(error.context("the export is not complete")),
        outcome => outcome.map(|()| ExitCode::SUCCESS),
    }
}

/// Whether the reader of standard output has gone.
pub(super) fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

fn export(job: &Export<'_>) -> anyhow::Result<()> {
    let interrupt = Interrupt::listen()?;
    let mut options = job.args.connect.clone();
    if let Some(source) = job.source {
        let is_url = source.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase().starts_with("http"));
        if is_url == Some(false) || Path::new(source).exists() {
            return export_database(job, source, interrupt);
        }
        ensure!(
            Targets::default().add(source).is_ok(),
            "{source} does not exist, and is not a connection string (HOST:PORT[,...][/CHROOT]) or a URL"
        );
        options.servers = vec![source.to_owned()];
    }
    if job.args.point.point() != PointInTime::Latest {
        let why = "a running server has only its latest state; an earlier one needs a data directory or a backup";
        match job.source {
            Some(source) => bail!("there is no file or directory {source}; if it is a server: {why}"),
            None => bail!(why),
        }
    }
    let remote = options.open_for_sessions(LOCAL_SERVER)?;
    let (client, ports) = connect(&remote, &SessionIdentities(remote.logins.clone()), &interrupt)?;
    let source = job.source.map_or_else(|| format!("{ports}{}", remote.targets.path), str::to_owned);
    let exported = export_server(job, &source, &client, interrupt);
    client.close();
    exported
}

fn export_database(job: &Export<'_>, name: &str, interrupt: Interrupt) -> anyhow::Result<()> {
    let args = job.args;
    let source = SourceArgs {
        source: name.to_owned(),
        data_log_dir: args.data_log_dir.clone(),
        identity: args.identity.clone(),
        catalog: OnceCell::new(),
    };
    let point = args.point.point();
    let (database, zxid) = database_tree::load(&source, &point, &interrupt)?;
    let tree = database.tree();
    let Some(root) = tree.find(&job.path) else {
        bail!("{} does not exist in {name} at the requested point in time", job.path);
    };
    let mut output = ExportFile::start(
        job,
        name,
        Some(format!("{:#x}", zxid.0)),
        Some(root.num_descendants() as u64 + 1),
        interrupt,
    )?;
    let mut write = |path: &str, znode: ZnodeRef<'_>| {
        let lifetime = lifetime(database_tree::owner(znode));
        let acl = znode.acl();
        let counters = Counters::of_zookeeper(&znode.stat());
        output.write(path, znode.data(), (acl != OPEN_ACL).then(|| acl.entries()), lifetime, counters)
    };
    write(&job.path, root)?;
    database_tree::each_below(tree, &job.path, write)?;
    output.finish()
}

const fn lifetime(owner: ZnodeOwner) -> Lifetime {
    match owner {
        ZnodeOwner::Nobody => Lifetime::Persistent,
        ZnodeOwner::Session(_) => Lifetime::Ephemeral,
        ZnodeOwner::Container => Lifetime::Container,
        // 3.5.3 has stored TTLs that are 0 now. Such a znode is never deleted.
        ZnodeOwner::Ttl(0) => Lifetime::Persistent,
        ZnodeOwner::Ttl(ttl_ms) => Lifetime::TtlMs(ttl_ms),
    }
}

fn export_server(job: &Export<'_>, source: &str, client: &Client, interrupt: Interrupt) -> anyhow::Result<()> {
    let kind = ServerKind::ask(client);
    let mut tree = kind.walk(client, &job.path, LiveReader { asks_for_owners: true });
    let Some(root) = tree.next() else { bail!("{} does not exist in {source}", job.path) };
    let root = root?.znode.map_err(|error| explain(client, error))?;
    if hides_hashes(&root.acl) {
        bail!("{}", hidden_acl(&job.path));
    }
    let mut output = ExportFile::start(job, source, None, None, interrupt)?;
    output.write_live(&job.path, root, kind)?;
    while let Some(walked) = tree.next() {
        let WalkedZnode { path, znode } = walked.map_err(|error| explain_listing(client, error))?;
        match znode {
            Ok(znode) if !hides_hashes(&znode.acl) => output.write_live(&path, znode, kind)?,
            Err(error) if !error.is(ErrorCode::NO_AUTH) => return Err(explain(client, error)),
            _ if job.args.skip_unreadable => {
                output.unreadable += 1;
                tree.skip_below(&path);
            }
            Ok(_) => bail!("{}", hidden_acl(&path)),
            Err(error) => return Err(explain(client, error).context("--skip-unreadable leaves such znodes out")),
        }
    }
    output.finish()
}

/// Whether the server has replaced the hashes in ids of the scheme `digest` by `x`. It does so for clients without the ADMIN permission.
pub(super) fn hides_hashes(acl: &[Acl<'_>]) -> bool {
    acl.iter().any(|entry| {
        entry.scheme.as_deref() == Some("digest") && entry.id.as_deref().is_some_and(|id| id.ends_with(":x"))
    })
}

fn hidden_acl(path: &str) -> String {
    format!(
        "the server hides the password hashes in the ACL of {path} from this client; add an identity that has the ADMIN permission \
         there, with --auth or --auth-file, or leave such znodes out with --skip-unreadable"
    )
}

/// The file that is written.
struct ExportFile<'a> {
    job: &'a Export<'a>,
    json: bool,
    out: BufWriter<io::StdoutLock<'static>>,
    progress: Progress,
    interrupt: Interrupt,
    written: u64,
    ephemerals: u64,
    unreadable: u64,
    /// Whether containers and TTLs may have become persistent znodes.
    lacks_owners: bool,
}

impl<'a> ExportFile<'a> {
    fn start(
        job: &'a Export<'a>,
        source: &str,
        zxid: Option<String>,
        total: Option<u64>,
        interrupt: Interrupt,
    ) -> anyhow::Result<Self> {
        let json = job.args.connect.json()?;
        let mut out = BufWriter::with_capacity(256 << 10, io::stdout().lock());
        let time = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        Header { format: FORMAT, source: source.to_owned(), path: job.path.clone(), zxid, time }.write(&mut out)?;
        let progress = Progress::start("exporting", Unit::Znodes, total);
        Ok(Self { job, json, out, progress, interrupt, written: 0, ephemerals: 0, unreadable: 0, lacks_owners: false })
    }

    fn write_live(&mut self, path: &str, znode: LiveZnode, kind: ServerKind) -> anyhow::Result<()> {
        self.lacks_owners |= znode.owner.is_none();
        let lifetime = match znode.stat.ephemeral_owner {
            0 => znode.owner.map_or(Lifetime::Persistent, lifetime),
            _ => Lifetime::Ephemeral,
        };
        self.write(
            path,
            znode.data.as_deref(),
            Some(znode.acl).filter(|acl| !is_open(acl)),
            lifetime,
            kind.counters(&znode.stat),
        )
    }

    fn write(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: Option<Vec<Acl<'_>>>,
        lifetime: Lifetime,
        counters: Counters,
    ) -> anyhow::Result<()> {
        self.interrupt.check()?;
        self.progress.add(1);
        if lifetime == Lifetime::Ephemeral && !self.job.args.ephemerals {
            self.ephemerals += 1;
            return Ok(());
        }
        let path = match path.strip_prefix(&self.job.path) {
            _ if self.job.path == "/" => path,
            Some("") | None => "/",
            Some(below) => below,
        };
        self.written += 1;
        let data = data.map(Cow::Borrowed);
        Ok(ExportedZnode { path: Cow::Borrowed(path), data, acl, lifetime, counters }.write(&mut self.out)?)
    }

    fn finish(mut self) -> anyhow::Result<()> {
        format::write_end(self.written, self.unreadable, &mut self.out)?;
        self.out.flush()?;
        drop(self.progress);
        if self.json {
            let summary = json!({
                "znodes": self.written,
                "skipped_ephemerals": self.ephemerals,
                "skipped_unreadable": self.unreadable,
                "has_types": !self.lacks_owners,
            });
            print_error_line(summary.to_string());
            return Ok(());
        }
        let ephemerals = match self.ephemerals {
            0 => String::new(),
            count => format!(", without {count} ephemeral ones"),
        };
        print_error_line(format!("zkd: exported {} znodes{ephemerals}", self.written));
        if self.lacks_owners {
            print_error_line(
                "zkd: this server does not report which znodes are containers or have a TTL; an export from its data directory \
                 or a backup keeps them",
            );
        }
        if self.unreadable > 0 {
            print_error_line(format!(
                "zkd: left out {} znodes that this client may not read, and everything below them",
                self.unreadable
            ));
        }
        Ok(())
    }
}

/// Whether an ACL allows everything to everybody, and has nothing else.
pub(super) fn is_open(acl: &[Acl<'_>]) -> bool {
    matches!(acl, [Acl { perms: Perms::ALL, scheme: Some(scheme), id: Some(id) }] if scheme == "world" && id == "anyone")
}
