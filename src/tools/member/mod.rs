//! `zkd member`: lists, adds, removes and replaces the members of an ensemble.

mod drain;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::StatusCode;
use serde_json::{Value, json};
use zkd_client::admin_api::http_client::AdminError;
use zkd_client::admin_api::overview::Member;
use zkd_client::admin_api::{
    AddMember, ChangeOutcome, ListMembers, ListedMember, MembersChanged, RemoveMember, ReplaceMember,
};
use zkd_core::operations::member_entry::parse_id;
use zkd_io::terminal::print_text;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::remote::{Remote, any_member};
use crate::common::table::align;
use crate::common::{deployment, values};

/// The exit status if the operator has to make the change by hand.
const MANUAL_STEPS: u8 = 3;

#[derive(Debug, Args)]
pub struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
}

/// The end of the help of a command that changes the members.
macro_rules! after_help {
    ($examples:literal) => {
        concat!(
            "Examples:\n",
            $examples,
            "\n\nWithout reconfigEnabled=true, the command changes nothing and prints the steps of a rolling restart for this \
             ensemble.\n\n\
             Exit status:\n  \
             0  The change is complete, there was nothing to change, or a dry run has passed its checks.\n  \
             1  It was refused, has failed or is not complete yet.\n  \
             3  Nothing was changed: follow the printed steps."
        )
    };
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    /// List the members with their roles and addresses.
    List(MemberListArgs),
    /// Add a server: it joins as an observer, and votes once it has caught up.
    ///
    /// You can start the new server before or after this command, which prints the lines for its zoo.cfg. If the command is
    /// interrupted, run it again to continue. It also gives an existing observer a vote.
    #[command(after_help = after_help!(
        "  zkd member add 4=zk4 --server zk1:2181 --auth-file super.auth\n  \
           zkd member add 'server.4=zk4:2888:3888;2181' --dry-run\n  \
           zkd member add 5 zk5:2888:3888 --observer"
    ))]
    Add(MemberAddArgs),
    /// Remove a member, unless that endangers the quorum.
    ///
    /// A leader hands over as part of the change. The removed server keeps running, without a vote, until you stop it.
    #[command(after_help = after_help!("  zkd member remove 4 --server zk1:2181 --auth-file super.auth"))]
    Remove(MemberRemoveArgs),
    /// Replace a member: the new server catches up as an observer, and then takes the old one's place.
    ///
    /// The old member may be down, or the leader. The new server may have the same id only if the old one is stopped. If the
    /// command is interrupted, run it again to continue.
    #[command(after_help = after_help!(
        "  zkd member replace 3 4=zk4 --server zk1:2181 --auth-file super.auth\n  \
           zkd member replace 3 3=zk3-new:2888:3888"
    ))]
    Replace(MemberReplaceArgs),
    /// Move the leadership and the clients away from a member, so that it can be stopped.
    Drain(drain::DrainArgs),
    /// End a drain: the member accepts clients again.
    Resume(drain::ResumeArgs),
}

#[derive(Debug, Args)]
struct MemberListArgs {
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct MemberAddArgs {
    #[command(flatten)]
    new: NewMemberArgs,
    #[command(flatten)]
    change: MemberChangeArgs,
}

#[derive(Debug, Args)]
struct MemberRemoveArgs {
    /// The id of the member, as in its myid file.
    #[arg(value_name = "ID")]
    id: String,
    #[command(flatten)]
    change: MemberChangeArgs,
}

#[derive(Debug, Args)]
struct MemberReplaceArgs {
    /// The id of the member that leaves.
    #[arg(value_name = "OLD_ID")]
    id: String,
    #[command(flatten)]
    new: NewMemberArgs,
    #[command(flatten)]
    change: MemberChangeArgs,
}

#[derive(Debug, Args)]
struct NewMemberArgs {
    /// The new server, as ID=HOST, ID=HOST:QUORUM_PORT:ELECTION_PORT or a whole server.N line.
    ///
    /// Missing ports are those of the other members, if they all use the same. Quote an entry that contains a semicolon.
    #[arg(value_name = "ENTRY", required = true)]
    entry: Vec<String>,
    /// Keep the new server an observer, without a vote.
    #[arg(long)]
    observer: bool,
    /// Wait this long for the new server to start and catch up, such as 90s or 1h.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = values::seconds_or_duration)]
    wait: Duration,
}

#[derive(Debug, Args)]
struct MemberChangeArgs {
    /// Check the change and print its steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Proceed even if members are down and one more failure would then lose the quorum. A change that loses it is always refused.
    ///
    /// Also accept an entry with a plaintext client port in an ensemble that has only TLS.
    #[arg(long)]
    force: bool,
    /// Proceed only if the configuration still has this version, as shown by `zkd member list`.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &MemberArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        MemberCommand::List(args) => list(&args.connect),
        MemberCommand::Add(args) => change(None, Some(&args.new), &args.change),
        MemberCommand::Remove(args) => change(Some(&args.id), None, &args.change),
        MemberCommand::Replace(args) => change(Some(&args.id), Some(&args.new), &args.change),
        MemberCommand::Drain(args) => drain::run(args),
        MemberCommand::Resume(args) => drain::resume(args),
    }
}

fn change(old: Option<&str>, new: Option<&NewMemberArgs>, args: &MemberChangeArgs) -> anyhow::Result<ExitCode> {
    let (force, dry_run, version) = (args.force, args.dry_run, args.if_version.clone());
    let old = old.map(parse_id).transpose().map_err(anyhow::Error::msg)?;
    let (entry, observer, wait) =
        new.map(|new| (new.entry.join(" "), new.observer, Some(new.wait.as_secs()))).unwrap_or_default();
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    // The leaving member could do it too, but it may be stopped at any moment.
    let member = any_member(&overview, old.map(|sid| sid.0))?;
    let (changed, json) = match (old, new) {
        (None, _) => remote.act(member, &AddMember { entry, observer, wait, force, version, dry_run }),
        (Some(id), None) => remove(&remote, member, &RemoveMember { id, force, version, dry_run }),
        (Some(id), _) => remote.act(member, &ReplaceMember { id, entry, observer, wait, force, version, dry_run }),
    }?;
    let outcome = match changed.outcome {
        ChangeOutcome::Changed | ChangeOutcome::Planned => Outcome::of_response(true, &json),
        ChangeOutcome::Unchanged => Outcome::of_response(false, &json),
        ChangeOutcome::Manual => Outcome::of_response(false, &json)
            .failing(MANUAL_STEPS, "without reconfigEnabled=true, a change of members takes a rolling restart"),
    };
    let status = remote.report(outcome)?;
    if let Some(file) = args.connect.client_file().filter(|_| !dry_run && changed.outcome != ChangeOutcome::Manual) {
        deployment::update_directory(&file);
    }
    Ok(status)
}

/// The admin server responds with 404 for a server that is not a member. For a command, that is the requested state.
fn remove(remote: &Remote, member: &Member, request: &RemoveMember) -> anyhow::Result<(MembersChanged, Value)> {
    let result = remote.act(member, request);
    let refusal = result.as_ref().err().and_then(anyhow::Error::downcast_ref);
    let Some(AdminError::Refused { status: StatusCode::NOT_FOUND, why }) = refusal else { return result };
    let (list, _) = remote.act(member, &ListMembers {})?;
    // A server without a leader may have missed that the other one has joined.
    if list.leader.is_none() || list.members.iter().any(|listed| listed.id == request.id.0) {
        return result;
    }
    let unchanged = MembersChanged {
        message: format!("Nothing to change: {why}."),
        config_version: list.config_version.unwrap_or_default(),
        entries: list.members.into_iter().map(|listed| listed.entry).collect(),
        ..MembersChanged::default()
    };
    let json = json!(unchanged);
    Ok((unchanged, json))
}

fn list(connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let remote = connect.open()?;
    let overview = remote.overview()?;
    let (list, result) = remote.act(any_member(&overview, None)?, &ListMembers {})?;
    if !list.members.is_empty() && !remote.json {
        let head = ["ID", "TYPE", "STATE", "QUORUM", "ELECTION", "CLIENTS", "ADMIN", "PRIORITY"].map(str::to_owned);
        let lines: Vec<_> = std::iter::once(head.to_vec()).chain(list.members.into_iter().map(row)).collect();
        print_text(&format!("{}\n", align(&lines)));
    }
    remote.finish(&result)
}

fn row(member: ListedMember) -> Vec<String> {
    let election_ports: Vec<_> =
        member.election_addresses.iter().filter_map(|address| address.rsplit(':').next()).collect();
    let secure = member.secure_client_address.map(|address| format!("{address} (TLS)"));
    let cells = [
        member.id.to_string(),
        if member.voter { "voter" } else { "observer" }.to_owned(),
        member.state + if member.draining == Some(true) { ", draining" } else { "" },
        member.quorum_addresses.join("|"),
        election_ports.join("|"),
        member.client_address.into_iter().chain(secure).collect::<Vec<_>>().join(", "),
        member.admin.unwrap_or_default(),
        member.leader_priority.map(|priority| priority.to_string()).unwrap_or_default(),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).to_vec()
}
