//! `zkd import`: writes an exported subtree into a running ensemble.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use clap::Args;
use serde_json::json;
use zkd_client::{Client, ClientError, validate};
use zkd_core::database::auth::digest_id;
use zkd_core::wire::path::split;
use zkd_io::terminal::interrupt::{Interrupt, is_interrupted};
use zkd_io::terminal::safe_text::{Safe, ShortData, json_line};
use zkd_io::terminal::{INVOCATION_ERROR, print_error_line, report_error};

use super::compare::{Counts, Difference, ImportTarget, OnConflict, compare, plan_new_subtree};
use super::connect::{connect, connect_without_chroot};
use super::counters::{can_raise_counters, first_with_lower_counters};
use super::export::is_closed_pipe;
use super::extra::{delete_extra, find_extra};
use super::identities::{IMPORT_USER, SessionIdentities};
use super::import_file::ImportFile;
use super::live_znode::{create_with_ancestors, exists};
use super::path_below;
use super::request_size::check_sizes;
use super::survey::{Steps, Survey};
use super::write::{Written, write};
use crate::common::client_ports::ClientPorts;
use crate::common::connect_args::{ConnectArgs, LOCAL_SERVER};
use crate::common::contract::{DRY_RUN, Format, Outcome};
use crate::common::progress::{Progress, Unit};
use crate::common::remote::Remote;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    Name the ensemble to write to with --server or ZKD_SERVER; there is no default. A connection string may end with a chroot. \
    With --json, the summary is one JSON object, and --diff prints one object per line.\n\n\
    If an import is interrupted, run it again: znodes that already exist with the same data and ACL are skipped, regardless of \
    --on-conflict.\n\n\
    The file may be compressed with gzip, encoded in UTF-16 with a byte-order mark, or indented, sorted or collected into an array by jq.\n\n\
    The whole file, including the size of each znode, is validated before anything is written. ACLs that would block the import are applied last. Until then, \
    they have an extra entry for the user zkd-import, whose password is derived from the file's contents.\n\n\
    Existing znodes keep their type, because clients cannot see which are containers or have a TTL. Versions and sequence \
    numbers are raised to those in the file; --diff does not show this. That needs a zkd server as the leader. With another leader, \
    an import that would leave them lower is refused, unless you pass --reset-counters.\n\n\
    Exit status:\n  \
    0  The import succeeded, or --diff found no differences.\n  \
    1  The import failed, or --diff found differences.\n  \
    2  The command line is invalid, or --diff failed.\n\n\
    Examples:\n  \
    zkd import app.jsonl --server zk1:2181 --diff\n  \
    zkd import app.jsonl --server zk1:2181 --to /copy-of-app\n  \
    zkd export old:2181 /app | zkd import --server new:2181")]
pub struct ImportArgs {
    /// The file to import. If it is omitted or is -, standard input is read.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Import the subtree at this path instead of its original path.
    #[arg(long, value_name = "PATH", value_parser = values::path)]
    to: Option<String>,
    /// Create missing ancestors of the subtree, including the chroot, empty and with an open ACL.
    #[arg(long)]
    parents: bool,
    /// What to do if a znode already exists with different data or a different ACL.
    #[arg(long, value_enum, default_value_t = OnConflict::Refuse)]
    on_conflict: OnConflict,
    /// Also delete znodes in the subtree that are not in the file. Ephemeral znodes and their ancestors are kept.
    #[arg(long)]
    delete: bool,
    /// Import even if the leader is not a zkd server, so that versions and sequence numbers stay lower than in the file.
    #[arg(long)]
    reset_counters: bool,
    /// Write nothing, and show what --on-conflict replace would change.
    #[arg(long)]
    diff: bool,
    /// Make all checks of the import, and count what it would change, but write nothing.
    #[arg(long, conflicts_with = "diff")]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The exit status of `--diff` if it has failed, as that of diff.
const DIFF_FAILED: u8 = 2;
/// How many conflicts are listed.
const CONFLICTS_SHOWN: usize = 10;

/// Runs `zkd import`.
pub fn run(args: &ImportArgs) -> anyhow::Result<ExitCode> {
    if !args.connect.names_server() {
        report_error(&anyhow!("specify the ensemble to write to, with --server or ZKD_SERVER"));
        return Ok(ExitCode::from(INVOCATION_ERROR));
    }
    match import(args) {
        // The reader has seen enough differences.
        Err(error) if args.diff && is_closed_pipe(&error) => Ok(ExitCode::FAILURE),
        Err(error) if args.diff => {
            report_error(&error);
            Ok(ExitCode::from(DIFF_FAILED))
        }
        outcome => outcome,
    }
}

fn import(args: &ImportArgs) -> anyhow::Result<ExitCode> {
    let interrupt = Interrupt::listen()?;
    let remote = args.connect.open_for_sessions(LOCAL_SERVER)?;
    let identities = SessionIdentities(remote.logins.clone());
    let mut file = ImportFile::open(args.file.as_deref(), &interrupt)?;
    let survey = Survey::read(&mut file, &identities, &interrupt)?;
    if args.delete && survey.is_partial {
        bail!(
            "{} lacks the znodes that --skip-unreadable has left out, and --delete would delete them. Import without --delete, or \
             export again with an identity that can read everything",
            file.name()
        );
    }
    let root = match (&args.to, &survey.header) {
        (Some(path), _) => path.clone(),
        (None, Some(header)) => header.path.clone(),
        (None, None) => bail!("{} does not record the path of its subtree; specify one with --to", file.name()),
    };
    validate(&root).with_context(|| format!("the path in the first line of {}", file.name()))?;
    let (client, ports) = connect(&remote, &identities, &interrupt)?;
    let target = ImportTarget { client: &client, root: &root, identities: &identities };
    let outcome = Import { args, ports, remote: &remote, file, survey, target, interrupt }.run();
    client.close();
    outcome
}

struct Import<'a> {
    args: &'a ImportArgs,
    ports: ClientPorts,
    remote: &'a Remote,
    file: ImportFile,
    survey: Survey,
    target: ImportTarget<'a>,
    interrupt: Interrupt,
}

impl Import<'_> {
    fn run(mut self) -> anyhow::Result<ExitCode> {
        let credentials = format!("{IMPORT_USER}:{}", self.survey.fingerprint);
        if self.survey.has_strict_acls {
            self.target.client.authenticate("digest", Some(credentials.as_bytes()));
        }
        if self.args.diff {
            return self.diff();
        }
        let import_id = digest_id(credentials.as_bytes());
        let mut lacks_parents = self.in_whole_tree(|client, root| self.check_parents(client, root))?;
        let (mut total, mut fruitless) = (Written::default(), 0);
        let mut has_changed = false;
        let (counts, counters, deleted) = loop {
            let counts = self.compare()?;
            // Writes whose responses are lost with a connection are not counted.
            has_changed |= self.znodes_to_write() > 0;
            if total.znodes == 0 {
                self.refuse_lower_counters()?;
            }
            let extra = self.find_extra()?;
            let batch_bytes = check_sizes(&mut self.file, &self.survey, &self.target, &import_id)?;
            if self.args.dry_run {
                return self.plan(counts, extra.len() as u64);
            }
            if std::mem::take(&mut lacks_parents) {
                self.in_whole_tree(|client, root| create_with_ancestors(client, self.lowest_needed(root)))?;
            }
            let progress = Progress::start("importing", Unit::Znodes, Some(counts.missing));
            let (written, outcome) =
                write(&mut self.file, &self.survey, &self.target, &import_id, batch_bytes, (progress, &self.interrupt));
            total.znodes += written.znodes;
            total.acls += written.acls;
            has_changed |= written.znodes + written.counters.raised + written.acls > 0 || !extra.is_empty();
            let outcome = outcome.and_then(|()| delete_extra(self.target.client, &extra, &self.interrupt));
            fruitless = if written.znodes + written.counters.raised + written.acls > 0 { 0 } else { fruitless + 1 };
            match outcome {
                Ok(()) => break (counts, written.counters, extra.len() as u64),
                // The first responses can be lost with the connection. After two attempts without progress, the next would fail too.
                Err(error) if is_lost(&error) && fruitless < 2 && self.target.client.wait_until_connected() => {
                    print_error_line("zkd: the connection was lost; the import continues on a new connection");
                }
                Err(error) => {
                    let written = total.znodes;
                    let again =
                        if is_interrupted(&error) || is_lost(&error) { "; run it again to continue" } else { "" };
                    return Err(
                        error.context(format!("the import is not complete: {written} znodes were written{again}"))
                    );
                }
            }
        };
        if counters.is_unsupported && !self.args.reset_counters {
            bail!(
                "the import is not complete: all znodes were written, but {} have a lower version or next_sequence than in the \
                 file, because the leader is no longer a zkd server; run it again once a zkd server leads",
                counters.refused
            );
        }
        let kept = self.kept(counts);
        let outcome = Outcome::new(has_changed, "").with(&json!({
            "path": self.target.root,
            "written": total.znodes,
            "unchanged": counts.same,
            "kept": kept,
            "deleted": deleted,
            "lower_counters": counters.refused,
            "lower_counters_reason": counters.reason,
        }));
        if self.remote.json {
            return outcome.print(Format::JsonLine);
        }
        let notes = [
            (counts.same, "were there already"),
            (kept, "were kept although they differ"),
            (total.acls, "got their ACL at the end"),
            (deleted, "were deleted"),
        ];
        let notes = notes.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}"));
        let (written, root) = (total.znodes, Safe(self.target.root));
        print_error_line(format!("zkd: wrote {written} znodes to {root}{}", notes.collect::<String>()));
        if let Some(reason) = counters.reason {
            print_error_line(format!(
                "zkd: {} znodes have a lower version or next_sequence than in the file: {}. If such a znode has sequential \
                 children, new ones can sort before them or fail",
                counters.refused,
                Safe(&reason)
            ));
        }
        outcome.print(Format::Text)
    }

    /// The outcome of a dry run, after the comparison.
    fn plan(&mut self, counts: Counts, deleted: u64) -> anyhow::Result<ExitCode> {
        let (root, written, kept) = (self.target.root, self.znodes_to_write(), self.kept(counts));
        let acls = self.survey.steps.iter().filter(|steps| steps.has(Steps::SET_ACL)).count();
        let mut changes = Vec::new();
        changes.extend((written > 0).then(|| format!("write {written} znodes")));
        changes.extend((acls > 0).then(|| format!("set {acls} ACLs")));
        changes.extend((deleted > 0).then(|| format!("delete {deleted} znodes")));
        if changes.is_empty()
            && first_with_lower_counters(&mut self.file, &self.survey, &self.target, &self.interrupt)?.is_some()
            && can_raise_counters(self.target.client)?
        {
            changes.push("raise versions or sequence numbers".to_owned());
        }
        let message = match changes.is_empty() {
            true => String::new(),
            false => format!("{DRY_RUN} In {}, this would {}.", Safe(root), changes.join(" and ")),
        };
        let fields =
            json!({ "path": root, "written": written, "unchanged": counts.same, "kept": kept, "deleted": deleted });
        let format = if self.remote.json { Format::JsonLine } else { Format::Text };
        Outcome::new(!changes.is_empty(), message).with(&fields).print(format)
    }

    fn znodes_to_write(&self) -> usize {
        self.survey.steps.iter().filter(|steps| steps.has(Steps::CREATE) || steps.has(Steps::SET_DATA)).count()
    }

    /// How many znodes stay although they differ.
    fn kept(&self, counts: Counts) -> u64 {
        if self.args.on_conflict == OnConflict::Skip { counts.different } else { 0 }
    }

    /// Compares the file with the server, and refuses conflicts if the user wants that.
    fn compare(&mut self) -> anyhow::Result<Counts> {
        if let Some(counts) = plan_new_subtree(&mut self.survey, &self.target)? {
            return Ok(counts);
        }
        let (mut conflicts, mut last) = (Vec::new(), String::new());
        let mut count = 0u64;
        let on_conflict = self.args.on_conflict;
        let mut progress = Progress::start("comparing", Unit::Znodes, Some(self.survey.znodes));
        let counts = compare(
            &mut self.file,
            &mut self.survey,
            &self.target,
            on_conflict,
            (&mut progress, &self.interrupt),
            &mut |path, difference| {
                let is_conflict = match difference {
                    Difference::Missing => false,
                    Difference::Ephemeral => on_conflict != OnConflict::Skip,
                    _ => on_conflict == OnConflict::Refuse,
                };
                if is_conflict && conflicts.len() < CONFLICTS_SHOWN {
                    // Messages end up in logs, so they do not show data.
                    conflicts.push(describe(path, difference, |data| format!("{} bytes", data.len())));
                }
                // Data and ACL of a znode are two differences.
                if is_conflict && last != path {
                    path.clone_into(&mut last);
                    count += 1;
                }
                Ok(())
            },
        )?;
        drop(progress);
        if conflicts.is_empty() {
            return Ok(counts);
        }
        let more = if count > CONFLICTS_SHOWN as u64 { "\n  ..." } else { "" };
        bail!(
            "nothing was written, because {count} znodes differ from those of the server. --diff shows all differences; --on-conflict skip \
             keeps the server's znodes, and --on-conflict replace those of the file.\n  {}{more}",
            conflicts.join("\n  "),
        )
    }

    /// Fails before anything is written if the znodes would get lower counters than in the file.
    fn refuse_lower_counters(&mut self) -> anyhow::Result<()> {
        if self.args.reset_counters
            || self.survey.znodes_with_counters == 0
            || self.in_whole_tree(|client, _| can_raise_counters(client))?
        {
            return Ok(());
        }
        let Some(path) = first_with_lower_counters(&mut self.file, &self.survey, &self.target, &self.interrupt)? else {
            return Ok(());
        };
        bail!(
            "nothing was written, because {} would get a lower version or next_sequence than in the file, and only a zkd leader \
             can raise them. Versions and sequence numbers would be used twice, and new sequential znodes could sort before the \
             imported ones. Import while a zkd server leads, or add --reset-counters if no application depends on those numbers",
            Safe(&path)
        )
    }

    fn diff(mut self) -> anyhow::Result<ExitCode> {
        let mut out = io::BufWriter::new(io::stdout().lock());
        let mut progress = Progress::start("comparing", Unit::Znodes, Some(self.survey.znodes));
        let counts = compare(
            &mut self.file,
            &mut self.survey,
            &self.target,
            OnConflict::Replace,
            (&mut progress, &self.interrupt),
            &mut |path, difference| {
                let line = match self.remote.json {
                    true => difference_as_json(path, difference)?,
                    false => describe(path, difference, |data| ShortData(data).to_string()) + "\n",
                };
                Ok(out.write_all(line.as_bytes())?)
            },
        )?;
        drop(progress);
        let extra = self.find_extra()?;
        for path in &extra {
            match self.remote.json {
                true => out.write_all(json_line(&json!({ "difference": "delete", "path": path }))?.as_bytes())?,
                false => writeln!(out, "delete       {}", Safe(path))?,
            }
        }
        out.flush()?;
        let is_same = counts.missing + counts.different == 0 && extra.is_empty();
        Ok(if is_same { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// What `--delete` deletes.
    fn find_extra(&self) -> anyhow::Result<Vec<String>> {
        if self.args.delete { find_extra(&self.target, &self.survey, &self.interrupt) } else { Ok(Vec::new()) }
    }

    /// Runs `work` with a client that can reach the ancestors of the subtree, and with the subtree's path for that client. If the
    /// chroot is missing, that takes a session without it.
    fn in_whole_tree<T>(&self, work: impl FnOnce(&Client, &str) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let ImportTarget { client, root, identities } = self.target;
        if client.server_path("/") == "/" || exists(client, "/")? {
            return work(client, root);
        }
        let outside = connect_without_chroot(self.remote, &self.ports, identities)?;
        let outcome = work(&outside, &client.server_path(root));
        outside.close();
        outcome
    }

    /// The lowest znode that must exist before the file is written to `root`.
    fn lowest_needed<'p>(&self, root: &'p str) -> &'p str {
        if self.survey.contains("/") { split(root).map_or("/", |(parent, _)| parent) } else { root }
    }

    /// Checks that the server has all parents that the file does not have. Returns whether `--parents` must create some.
    fn check_parents(&self, client: &Client, root: &str) -> anyhow::Result<bool> {
        let lowest = self.lowest_needed(root);
        let is_missing = lowest != "/" && !exists(client, lowest)?;
        if is_missing && !self.args.parents {
            bail!(
                "{} does not exist in {}; create it, or use --parents",
                Safe(&client.server_path(lowest)),
                self.ports
            );
        }
        let mut parents: Vec<_> = self.survey.missing_parents.iter().filter(|(parent, _)| *parent != "/").collect();
        parents.sort_unstable_by_key(|(_, index)| **index);
        for (parent, index) in parents {
            let parent = path_below(root, parent);
            if !exists(client, &parent)? {
                let (name, place) = (self.file.name(), self.survey.place(*index));
                bail!("{name}, {place}: neither the file nor the server has its parent {}", Safe(&parent));
            }
        }
        Ok(is_missing)
    }
}

fn is_lost(error: &anyhow::Error) -> bool {
    error.downcast_ref::<ClientError>().is_some_and(ClientError::is_connection_lost)
}

/// A difference, as a line for people and scripts.
fn describe(path: &str, difference: &Difference, show: impl Fn(&[u8]) -> String) -> String {
    let show = |data: &Option<Vec<u8>>| data.as_deref().map_or_else(|| "null".to_owned(), &show);
    let text = match difference {
        Difference::Missing => format!("create       {path}"),
        Difference::Data(before, after) => format!("change data  {path}  {} -> {}", show(before), show(after)),
        Difference::Acl(before, after) => format!("change ACL   {path}  {before} -> {after}"),
        Difference::Ephemeral => format!("ephemeral    {path}  belongs to a client of the server, and is not replaced"),
        Difference::Unreadable => format!("unreadable   {path}  this client may not read it; --auth adds an identity"),
    };
    Safe(&text).to_string()
}

fn difference_as_json(path: &str, difference: &Difference) -> serde_json::Result<String> {
    let bytes = |data: &Option<Vec<u8>>| data.as_ref().map(Vec::len);
    json_line(&match difference {
        Difference::Missing => json!({ "difference": "create", "path": path }),
        Difference::Data(before, after) => {
            json!({ "difference": "data", "path": path, "bytes_before": bytes(before), "bytes_after": bytes(after) })
        }
        Difference::Acl(before, after) => {
            json!({ "difference": "acl", "path": path, "before": before, "after": after })
        }
        Difference::Ephemeral => json!({ "difference": "ephemeral", "path": path }),
        Difference::Unreadable => json!({ "difference": "unreadable", "path": path }),
    })
}
