//! `zkd member drain` and `zkd member resume`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use zkd_client::admin_api::{DrainMember, ResumeMember};

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::remote::member_with_id;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
The member fails /readyz, hands over the leadership, refuses new sessions, and closes its clients' connections one by one, so that
they reconnect to other members. A client that finds no other server is let back in before its session expires, and is named in
the result. The drain goes on if you interrupt this command; a restart or `zkd member resume` ends it.

ClickHouse cannot resume a session, and opens a new one at another member. --dry-run says how many sessions that will cost.

Exits with status 0 when the server may be stopped, and with 1 if it may not.

Example, one step of a rolling restart:
  zkd member drain 2 && ssh zk2 systemctl restart zkd
  zkd status --wait 60 --only-members

Example, the preStop hook of a pod:
  zkd member drain --server /conf/zoo.cfg --within 20s")]
pub(crate) struct DrainArgs {
    /// The member's myid. Default: that of the zoo.cfg in --server.
    id: Option<i64>,
    /// Spread the clients over this time, such as 30s [default: 5s for 100 clients, 50s for 10,000]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration)]
    over: Option<Duration>,
    /// Give up after this time, for a server that is stopped whatever the result.
    ///
    /// If the other members cannot do without it yet, wait for them instead of refusing. Return when its connections are closed,
    /// without waiting until the clients are seen at other members.
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration, conflicts_with = "over")]
    within: Option<Duration>,
    /// Drain even if the other members would not be a quorum or cannot take the clients, or if the member's files would not let it start.
    #[arg(long)]
    force: bool,
    /// Only check whether it is safe, and print what would happen.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) fn run(args: &DrainArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let configured = if let [server] = &*remote.targets.servers { server.id } else { None };
    let id = args.id.or(configured).context("name the member by its ID, or by its zoo.cfg in --server")?;
    let overview = remote.overview()?;
    let DrainArgs { over, within, force, dry_run, .. } = *args;
    let member = member_with_id(&overview, id)?;
    let was_draining = member.info.as_ref().is_some_and(|info| info.draining);
    let (drained, json) = remote.act(member, &DrainMember { over, within, force, dry_run })?;
    let outcome = Outcome::of_response(!was_draining, &json);
    remote.report(if dry_run || drained.may_stop { outcome } else { outcome.failing(1, &drained.message) })
}

#[derive(Debug, Args)]
#[command(after_help = "Clients do not return by themselves: run `zkd rebalance` afterwards.")]
pub(crate) struct ResumeArgs {
    /// The member's myid.
    id: i64,
    /// Only print whether the member is draining.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) fn resume(args: &ResumeArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    let (resumed, json) = remote.act(member_with_id(&overview, args.id)?, &ResumeMember { dry_run: args.dry_run })?;
    remote.report(Outcome::of_response(resumed.was_draining, &json))
}
