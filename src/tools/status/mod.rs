//! `zkd status`: the state of an ensemble, or the mode of one server, like `zkServer.sh status`.

mod ensemble;

use std::io::{IsTerminal, stdout};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use zkd_client::admin_api::overview::{Endpoint, NoResponse, Route, ask, four_letter_word};
use zkd_core::config::{ClientAuth, Config, StoreConfig, key_value};
use zkd_io::security::tls::ClientTls;
use zkd_io::terminal::{INVOCATION_ERROR, exit_code, print_text, report_error};
use zkd_server::config_files::load;

use self::ensemble::Display;
use crate::common::connect_args::ConnectArgs;
use crate::common::remote::Remote;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    For scripts that check one server: if the command names no server, or only one client port with --server, and has none of \
    --json, --wait and --watch, it first prints that server's mode as zkServer.sh does. Its exit status is then 0 if that server \
    is serving clients, and 1 otherwise.\n\n\
    Exit status for an ensemble:\n  \
    0  Healthy.\n  \
    1  Writes are not possible.\n  \
    2  The command line is invalid.\n  \
    3  Writable, but degraded.\n  \
    4  Writable, but one more failure would stop writes.\n  \
    5  Cannot tell: too few members answer from here.\n  \
    6  Split brain: there are two leaders with different databases.")]
pub struct StatusArgs {
    /// Members of the ensemble, in any form that --server accepts.
    #[arg(value_name = "SERVER")]
    targets: Vec<String>,
    /// Refresh every two seconds.
    #[arg(long, conflicts_with = "wait")]
    watch: bool,
    /// Wait up to DURATION, such as 60s, for the ensemble to become healthy.
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration)]
    wait: Option<Duration>,
    /// Do not wait or fail because of an overdue backup, a full quota, or data, watches or sequence numbers near their limits. Use it in rolling restarts.
    #[arg(long, requires = "wait")]
    only_members: bool,
    /// Override a setting in the configuration file, as for the server; may be repeated.
    #[arg(long = "set", hide = true, value_name = "KEY=VALUE", value_parser = key_value)]
    overrides: Vec<(String, String)>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How long the server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

pub fn run(args: &StatusArgs) -> ExitCode {
    let mut connect = args.connect.clone();
    connect.servers.extend(args.targets.iter().cloned());
    connect.overrides.clone_from(&args.overrides);
    let remote = match connect.open_for_check() {
        Ok(remote) => remote,
        Err(error) => {
            report_error(&error);
            return ExitCode::from(INVOCATION_ERROR);
        }
    };
    let display = Display { watch: args.watch, wait: args.wait, only_members: args.only_members };
    let is_plain = args.targets.is_empty() && !remote.json && !args.watch && args.wait.is_none();
    let is_default = !connect.names_server();
    let Some(server) = is_plain.then(|| single_client_port(&connect, &remote)).flatten() else {
        return exit_code(ensemble::run(&remote, display));
    };
    let (host, port, tls) = (&server.host, server.port, server.tls.is_some());
    print_text(&format!("Client port found: {port}. Client address: {host}. Client SSL: {tls}.\n"));
    let (code, shows_ensemble) = match mode(&server, remote.connector.timeout.unwrap_or(TIMEOUT)) {
        Ok(Some(mode)) => {
            print_text(&format!("{mode}\n"));
            (ExitCode::SUCCESS, is_default || stdout().is_terminal())
        }
        Ok(None) => {
            print_text(
                "The server is running but not serving clients: it is looking for a leader or loading its data.\n",
            );
            (ExitCode::FAILURE, stdout().is_terminal())
        }
        Err(error) => {
            report_error(&error);
            // Any other error means that something has responded.
            let is_absent = matches!(
                error.downcast_ref(),
                Some(NoResponse::Refused | NoResponse::Unreachable(_) | NoResponse::Late(_))
            );
            (if is_absent { not_running() } else { ExitCode::FAILURE }, false)
        }
    };
    if shows_ensemble {
        print_text("\n");
        let _of_ensemble = ensemble::run(&remote, display);
    }
    code
}

/// The client port whose mode is printed, if the command line has one of the forms that ask for that.
fn single_client_port(connect: &ConnectArgs, remote: &Remote) -> Option<Endpoint> {
    let Remote { connector, targets, .. } = remote;
    let [server] = &*targets.servers else { return None };
    let route = server
        .routes
        .iter()
        .find(|route| !connector.requires_tls || !matches!(route, Route::Client { secure: false, .. }))?;
    match route {
        Route::Client { host, port, secure } if connect.config.is_some() => {
            connector.endpoint(host, *port, *secure).ok()
        }
        Route::Any { host, port } if !connect.servers.is_empty() || !connect.names_server() => {
            match remote.block_on(ask(connector, route, "")) {
                Ok(reached) => reached.client.filter(|client| client.port == *port),
                // The server runs, so "probably not running" would be wrong.
                Err(NoResponse::NeedsTls | NoResponse::NotTls) => None,
                Err(_) => connector.endpoint(host, *port, connector.requires_tls).ok(),
            }
        }
        Route::Client { .. } | Route::Any { .. } | Route::Admin(_) => None,
    }
}

pub(crate) fn not_running() -> ExitCode {
    print_text("Error contacting service. It is probably not running.\n");
    ExitCode::FAILURE
}

/// The TLS settings for querying the server configured by `file` and the overrides `own`. Stores specified in `client` take
/// precedence. Otherwise the server's own stores are used, but its key is not presented to a server that does not request one.
pub(crate) fn tls_for_status(file: &Path, mut own: Overrides, client: Overrides) -> anyhow::Result<ClientTls> {
    let is_tls = |(key, _): &(String, String)| key.strip_prefix("zookeeper.").unwrap_or(key).starts_with("ssl.");
    let client: Overrides = client.into_iter().filter(is_tls).collect();
    let shown = Config::parse_embedded(&client)?.tls.client;
    let (shows_key, trusts) = (shown.outgoing_key_store().location.is_some(), shown.trust_store.location.is_some());
    own.extend(client);
    let mut side = match load(Some(file), &own) {
        Ok(config) => config.tls.client,
        // The file may belong to a server whose stores this user cannot read. The trust store of `client` is enough.
        Err(_) if trusts => shown.clone(),
        Err(error) => return Err(error),
    };
    if shows_key {
        side.set_outgoing_keys(shown.outgoing_key_store().clone());
    } else if trusts && side.client_auth == ClientAuth::None {
        side.set_outgoing_keys(StoreConfig::default());
    }
    if trusts {
        side.trust_store = shown.trust_store;
    }
    side.verify_hosts = false;
    Ok(ClientTls::of_server(&side)?)
}

/// Pairs of key and value.
type Overrides = Vec<(String, String)>;

/// Asks a server for its mode. Returns the line `Mode: …`, or `None` if it is not serving.
pub(crate) fn ask_mode(server: &Endpoint) -> anyhow::Result<Option<String>> {
    mode(server, TIMEOUT)
}

fn mode(server: &Endpoint, time_limit: Duration) -> anyhow::Result<Option<String>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(four_letter_word(server, b"srvr", time_limit));
    let answer = answer.with_context(|| format!("ask {server} for its mode"))?;
    let mode = answer.lines().find(|line| line.starts_with("Mode")).map(str::to_owned);
    ensure!(
        mode.is_some() || answer.contains("not currently serving"),
        "{server} does not respond like a ZooKeeper client port"
    );
    Ok(mode)
}
