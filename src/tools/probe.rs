//! `zkd probe`: liveness and readiness checks for Kubernetes and Docker exec probes, for images without curl.

use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, ValueEnum};
use serde_json::json;
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_client::admin_api::overview::{NoResponse, Route, ask};
use zkd_core::operations::health::Trouble;
use zkd_io::terminal::print_text;
use zkd_io::terminal::safe_text::json_document;

use crate::common::connect_args::ConnectArgs;
use crate::common::remote::Remote;

#[derive(Debug, Args)]
#[command(
    after_help = "The exit status is 0 if all checks pass, otherwise 1. The default server is localhost:8080, or else localhost:2181."
)]
pub struct ProbeArgs {
    /// The probe: live fails if the server should be restarted, ready fails if it should not receive clients.
    #[arg(value_enum)]
    kind: Kind,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Kind {
    Live,
    Ready,
}

/// Prints the checks.
pub fn run(args: &ProbeArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open_for_admin_port()?;
    let [server] = &*remote.targets.servers else {
        bail!("a probe checks one server; name only that one with --server")
    };
    let is_usable = |url: &AdminUrl| !url.secure || remote.connector.admin_tls.is_some() || server.routes.len() == 1;
    let (passed, text) = match server.routes.iter().rfind(|route| matches!(route, Route::Admin(url) if is_usable(url)))
    {
        Some(Route::Admin(url)) => ask_admin(args.kind, &remote, url)?,
        _ => ask_port(args.kind, &remote, &server.routes[0])?,
    };
    let text = text.trim_end();
    print_text(&if remote.json {
        json_document(&json!({ "passed": passed, "text": text }))?
    } else {
        format!("{text}\n")
    });
    Ok(ExitCode::from(u8::from(!passed)))
}

fn ask_admin(kind: Kind, remote: &Remote, url: &AdminUrl) -> anyhow::Result<(bool, String)> {
    let path = if kind == Kind::Live { "/livez?verbose" } else { "/readyz?verbose" };
    match remote.block_on(remote.connector.page(url, path)) {
        Ok((status, text)) => Ok((status == 200, text)),
        Err(error) => bail!("cannot query the admin server at {}: {}", url.address(), NoResponse::from(error)),
    }
}

/// Asks a port that may be the client port. That one is closed while the server loads its data, which is no reason for a restart.
fn ask_port(kind: Kind, remote: &Remote, route: &Route) -> anyhow::Result<(bool, String)> {
    let reached = match remote.block_on(ask(&remote.connector, route, &remote.targets.path)) {
        Ok(reached) => reached,
        Err(why) => {
            let may_be_loading = match why {
                NoResponse::Loading => true,
                NoResponse::Late(_) => false,
                _ => matches!(route, Route::Client { .. }),
            };
            return Ok((kind == Kind::Live && may_be_loading, why.to_string()));
        }
    };
    let info = reached.info;
    if let Some(url) = reached.admin.filter(|_| info.ports.is_some()) {
        return ask_admin(kind, remote, &url);
    }
    let trouble = info.state().unready().next();
    Ok(match (kind, info.hangs) {
        (_, Some(why)) => (false, why),
        (Kind::Live, None) => (true, "ok".to_owned()),
        (Kind::Ready, None) if trouble == Some(Trouble::Draining) => (false, "drained".to_owned()),
        (Kind::Ready, None) if let Some(trouble @ (Trouble::CutOff | Trouble::Stalls | Trouble::Lags)) = trouble => {
            (false, trouble.to_string())
        }
        (Kind::Ready, None) => (trouble.is_none(), info.role.name().to_owned()),
    })
}
