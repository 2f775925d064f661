//! `zkd put`: gives a znode its data, and creates it if it is missing.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Read};
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use serde_json::json;
use zkd_client::{CreateMode, Watch};
use zkd_core::wire::path::split;
use zkd_core::wire::proto::{ErrorCode, Stat};
use zkd_io::terminal::print_error_line;

use super::super::live_znode::{create_with_ancestors, exists};
use super::super::request_size::CLIENT_BYTES_MAX;
use super::{Session, check_version, in_session};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::{DRY_RUN, Outcome};
use crate::common::values;

/// How often the command begins again because another client has created or deleted the znode meanwhile.
const ATTEMPTS_MAX: usize = 10;

#[derive(Debug, Args)]
#[command(after_help = "\
    A new znode is persistent, and has the open ACL. If the znode already has these data, nothing is written, so its version stays \
    and no watch fires. Write `--` before a value that begins with a dash.\n\n\
    Examples:\n  \
    zkd put /app/mode fast --parents\n  \
    zkd put /app/config < config.yaml\n  \
    zkd put /app/counter 8 --if-version 7")]
pub struct PutArgs {
    /// The znode.
    #[arg(value_parser = values::path)]
    path: String,
    /// Its data. Without a value, all bytes of standard input are stored, including a last line end.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Create missing ancestors, empty and with the open ACL.
    #[arg(long, short)]
    parents: bool,
    /// Fail unless the znode exists with this version, as `zkd get --json` shows it.
    #[arg(long, value_name = "VERSION", allow_negative_numbers = true)]
    if_version: Option<i32>,
    /// Only print whether the znode would be created or changed.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &PutArgs) -> anyhow::Result<ExitCode> {
    let data = match &args.value {
        Some(value) => value.as_bytes().to_vec(),
        None => read_input().context("read standard input")?,
    };
    ensure!(data.len() < CLIENT_BYTES_MAX, "nothing was changed: zkd put sends at most 64 MiB");
    in_session(&args.connect, &args.path, |session| {
        let put = Put { session, args, data: &data };
        for _ in 0..ATTEMPTS_MAX {
            if let Some(outcome) = put.attempt()? {
                return outcome.with(&json!({ "path": args.path })).print(session.format);
            }
        }
        bail!("{} was not written: other clients keep creating and deleting it", args.path)
    })
}

fn read_input() -> io::Result<Vec<u8>> {
    if io::stdin().is_terminal() {
        print_error_line("zkd: reading the value from the terminal; end it with Ctrl-D");
    }
    let mut data = Vec::new();
    io::stdin().take(CLIENT_BYTES_MAX as u64).read_to_end(&mut data)?;
    Ok(data)
}

struct Put<'a> {
    session: &'a Session<'a>,
    args: &'a PutArgs,
    data: &'a [u8],
}

impl Put<'_> {
    /// `None`: another client has created or deleted the znode since it was read.
    fn attempt(&self) -> anyhow::Result<Option<Outcome>> {
        let (client, path) = (self.session.client, &self.args.path);
        let ask = || client.get_data(path, Watch::No);
        match client.wait_or_repeat(ask(), ask) {
            Ok((old, stat)) => {
                // Equal data do not excuse another version: two clients that increment a counter write the same value.
                check_version(path, &stat, self.args.if_version)?;
                if old.unwrap_or_default() == self.data {
                    let outcome = Outcome::new(false, format!("{path} already has these data."));
                    return Ok(Some(outcome.with(&json!({ "created": false, "version": stat.version }))));
                }
                self.update()
            }
            // An ACL may allow writing and not reading.
            Err(error) if error.is(ErrorCode::NO_AUTH) && !self.args.dry_run => self.update(),
            Err(error) if error.is(ErrorCode::NO_NODE) && self.args.if_version.is_none() => self.create(),
            Err(error) => Err(self.session.explain(error)),
        }
    }

    fn update(&self) -> anyhow::Result<Option<Outcome>> {
        let (client, path) = (self.session.client, &self.args.path);
        if self.args.dry_run {
            let outcome = Outcome::new(true, format!("{DRY_RUN} This would change the data of {path}."));
            return Ok(Some(outcome.with(&json!({ "created": false }))));
        }
        match client.set_data(path, Some(self.data), self.args.if_version.unwrap_or(-1)).wait() {
            Ok(Stat { version, .. }) => {
                let outcome = Outcome::new(true, format!("Changed {path}, which now has version {version}."));
                Ok(Some(outcome.with(&json!({ "created": false, "version": version }))))
            }
            Err(error) if error.is(ErrorCode::NO_NODE) => Ok(None),
            Err(error) => Err(self.session.explain_write(error)),
        }
    }

    fn create(&self) -> anyhow::Result<Option<Outcome>> {
        let (client, path) = (self.session.client, &self.args.path);
        let parent = split(path).map_or("/", |(parent, _)| parent);
        let has_parent = exists(client, parent)?;
        ensure!(has_parent || parent != "/", "the chroot {} does not exist", client.server_path("/"));
        ensure!(has_parent || self.args.parents, "{parent} does not exist; create it, or use --parents");
        if self.args.dry_run {
            let outcome = Outcome::new(true, format!("{DRY_RUN} This would create {path}."));
            return Ok(Some(outcome.with(&json!({ "created": true }))));
        }
        if !has_parent {
            create_with_ancestors(client, parent)?;
        }
        match client.create(path, Some(self.data), CreateMode::Persistent).wait() {
            Ok(_) => {
                Ok(Some(Outcome::new(true, format!("Created {path}.")).with(&json!({ "created": true, "version": 0 }))))
            }
            Err(error) if error.is(ErrorCode::NODE_EXISTS) || error.is(ErrorCode::NO_NODE) => Ok(None),
            Err(error) => Err(self.session.explain_write(error)),
        }
    }
}
