//! `zkd leader`.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use zkd_client::admin_api::MoveLeader;
use zkd_core::wire::ids::Sid;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::remote::any_member;

#[derive(Debug, Args)]
pub struct LeaderArgs {
    #[command(subcommand)]
    command: LeaderCommand,
}

#[derive(Debug, Subcommand)]
enum LeaderCommand {
    /// Hand the leadership over to another voter, without a restart.
    ///
    /// Writes pause until the successor has every transaction and leads, usually for milliseconds. Clients of zkd servers stay
    /// connected, unless keepClientConnections=false. If the successor does not catch up within a second, the leader serves on.
    ///
    /// The move is refused if the member is an observer, is down, behind or draining, or runs Apache ZooKeeper or an earlier
    /// release of zkd. It is also refused if a member with a higher leaderPriority would take the leadership from it.
    ///
    /// This needs operator rights.
    #[command(after_help = "\
        Examples:\n  \
        zkd leader move -s zk1:2181               Move it to the best other voter.\n  \
        zkd leader move 2 -s zk1:2181             Move it to server 2.\n  \
        zkd leader move 2 -s zk1:2181 --dry-run   Check whether server 2 can take over.")]
    Move(MoveArgs),
}

#[derive(Debug, Args)]
struct MoveArgs {
    /// The myid of the next leader. Default: the voter with the highest leaderPriority that can take over
    id: Option<i64>,
    /// Check whether the move is possible, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &LeaderArgs) -> anyhow::Result<ExitCode> {
    let LeaderCommand::Move(args) = &args.command;
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    let request = MoveLeader { to: args.id.map(Sid), dry_run: args.dry_run };
    let (moved, json) = remote.act(any_member(&overview, None)?, &request)?;
    remote.report(Outcome::of_response(moved.from != Some(moved.to), &json))
}
