//! `zkd get`: writes the data of a znode to standard output.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use serde_json::{Value, json};
use zkd_client::Watch;
use zkd_core::wire::proto::Stat;
use zkd_io::terminal::safe_text::json_document;
use zkd_io::terminal::{print_bytes, print_text};

use super::super::format::readable_text;
use super::in_session;
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Format;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    A pipe or a file gets exactly the znode's bytes, without a line end. With --json, the result has the version too, and the data \
    as text in `data`, or else in `data_base64`. The exit status is 1 if the znode does not exist.\n\n\
    Examples:\n  \
    zkd get /app/config > config.yaml\n  \
    zkd get /app/config --json | jq .version")]
pub struct GetArgs {
    /// The znode.
    #[arg(value_parser = values::path)]
    path: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &GetArgs) -> anyhow::Result<ExitCode> {
    in_session(&args.connect, &args.path, |session| {
        let ask = || session.client.get_data(&args.path, Watch::No);
        let (data, stat) = session.client.wait_or_repeat(ask(), ask).map_err(|error| session.explain(error))?;
        if session.format == Format::Text {
            print_data(&data.unwrap_or_default());
        } else {
            print_text(&json_document(&fields(&args.path, data.as_deref(), &stat))?);
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn print_data(data: &[u8]) {
    print_bytes(data);
    // The prompt needs a line of its own.
    if io::stdout().is_terminal() && data.last().is_some_and(|last| *last != b'\n') {
        print_text("\n");
    }
}

/// The data have the same fields as in an export.
fn fields(path: &str, data: Option<&[u8]>, stat: &Stat) -> Value {
    let mut fields = json!({
        "path": path,
        "version": stat.version,
        "children": stat.num_children,
        "ephemeral": stat.ephemeral_owner != 0,
    });
    match data.map(|data| readable_text(data).ok_or(data)) {
        None => fields["data"] = Value::Null,
        Some(Ok(text)) => fields["data"] = text.into(),
        Some(Err(binary)) => fields["data_base64"] = BASE64_STANDARD.encode(binary).into(),
    }
    fields
}
