//! `zkd console`: prints a link that logs in to the web console.

use std::process::ExitCode;

use clap::Args;
use zkd_client::admin_api::{CONSOLE_LINK_LIFETIME, GetConsoleLink, console_link};
use zkd_io::terminal::safe_text::{Safe, json_document};
use zkd_io::terminal::{print_error_line, print_text};

use crate::common::connect_args::ConnectArgs;
use crate::common::remote::{admin_of, any_member};

#[derive(Debug, Args)]
#[command(after_help = "\
    The link works once, within five minutes. Whoever opens it gets your rights at the console of the member that you have \
    named. This needs operator rights, which root and the server's user have on its host.")]
pub struct ConsoleArgs {
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &ConsoleArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    // A member without a leader is preferred too: its console shows why.
    let named = overview.members.iter().find(|member| member.named && member.admin.is_some());
    let member = match named {
        Some(member) => member,
        None => any_member(&overview, None)?,
    };
    let (response, _) = remote.act(member, &GetConsoleLink {})?;
    let admin = admin_of(member)?;
    let scheme = if admin.secure { "https" } else { "http" };
    let url = console_link(&format!("{scheme}://{}/", admin.address()), &response.token);
    let seconds = CONSOLE_LINK_LIFETIME.as_secs();
    if remote.json {
        print_text(&json_document(&serde_json::json!({ "url": url, "expires_in_seconds": seconds }))?);
    } else {
        print_error_line(format!("Open this link to log in. It works once, within {} minutes.", seconds / 60));
        print_text(&format!("{}\n", Safe(&url)));
    }
    Ok(ExitCode::SUCCESS)
}
