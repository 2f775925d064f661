//! `zkd probe`: liveness and readiness checks for Kubernetes and Docker exec probes, for images without curl.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};

use super::admin_client::{get, http_address};
use crate::client::overview::{Endpoint, NoResponse, ask};
use crate::server::config_files::load;
use crate::terminal::print_text;

#[derive(Debug, Args)]
pub(crate) struct ProbeArgs {
    /// The probe: live fails if the server should be restarted, ready fails if it should not receive clients.
    #[arg(value_enum)]
    kind: Kind,
    /// Read the server's ports from this configuration file.
    #[arg(long, short, value_name = "FILE", conflicts_with = "admin")]
    config: Option<PathBuf>,
    /// The address of the admin server.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:8080")]
    admin: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Kind {
    Live,
    Ready,
}

/// Prints the checks. The exit status is 0 if all pass, otherwise 1.
pub(crate) fn run(args: &ProbeArgs) -> anyhow::Result<ExitCode> {
    let address = match &args.config {
        None => Some(args.admin.clone()),
        Some(file) => {
            let config = load(Some(file), &[])?;
            match (http_address(&config), config.client_port) {
                (None, Some(port)) => {
                    let own = Endpoint::on_this_machine(config.client_host.as_deref(), port);
                    return ask_client_port(args.kind, &own);
                }
                (address, _) => address,
            }
        }
    };
    let Some(address) = address else {
        anyhow::bail!("cannot probe this server: it has neither a plain HTTP admin server nor a clientPort");
    };
    let path = if args.kind == Kind::Live { "/livez?verbose" } else { "/readyz?verbose" };
    let (status, text) = get(&address, path)?;
    print_text(&text);
    Ok(ExitCode::from(u8::from(status != 200)))
}

/// Asks the client port, if there is no admin server. That port is closed while the server loads its data.
fn ask_client_port(kind: Kind, own: &Endpoint) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(ask(own));
    let (passed, text) = match (kind, answer) {
        (_, Ok(info)) if info.hangs.is_some() => (false, info.hangs.unwrap_or_default()),
        (Kind::Live, Ok(_)) => (true, "ok".to_owned()),
        (Kind::Ready, Ok(info)) => (info.serves && !info.disk_full, info.role),
        (Kind::Live, Err(why)) => (!matches!(why, NoResponse::Late(_)), why.to_string()),
        (Kind::Ready, Err(why)) => (false, why.to_string()),
    };
    print_text(&format!("{text}\n"));
    Ok(ExitCode::from(u8::from(!passed)))
}
