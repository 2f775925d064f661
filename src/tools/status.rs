//! `zkd status`: the state of an ensemble, or the mode of one server, like `zkServer.sh status` (TO-03).

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;

use super::ensemble_status::{self, Display, Targets};
use crate::client::overview::{Endpoint, four_letter_word};
use crate::config::{ClientAuth, Config, StoreConfig, key_value};
use crate::security::Tls;
use crate::server::config_files::load;
use crate::terminal::print_text;

#[derive(Debug, Args)]
#[command(after_help = "\
    With --config, with --server or without arguments, the exit status only tells whether that one server is serving clients.\n\n\
    Exit status for an ensemble:\n  \
    0  Healthy.\n  \
    1  Writes are not possible.\n  \
    3  Writable, but degraded.\n  \
    4  Writable, but one more failure would stop writes.")]
pub(crate) struct StatusArgs {
    /// Members of the ensemble, as HOST:PORT or as configuration files.
    ///
    /// One member is enough: the others are discovered. Default: localhost:2181.
    #[arg(value_name = "TARGET", conflicts_with_all = ["config", "server"])]
    targets: Vec<String>,
    /// Print JSON.
    #[arg(long, conflicts_with_all = ["config", "server"])]
    json: bool,
    /// Refresh every two seconds.
    #[arg(long, conflicts_with_all = ["config", "server", "wait"])]
    watch: bool,
    /// Wait up to SECONDS for the ensemble to become healthy.
    #[arg(long, value_name = "SECONDS", conflicts_with_all = ["config", "server"])]
    wait: Option<u64>,
    /// Print only the mode of the server with this configuration file.
    ///
    /// Exits with status 0 if the server is serving clients. If it has only a TLS port, its own key store and trust store are
    /// used.
    #[arg(long, short, value_name = "FILE", conflicts_with = "server")]
    config: Option<PathBuf>,
    /// Override a setting in the configuration file, as for the server; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value, requires = "config")]
    overrides: Vec<(String, String)>,
    /// Print only the mode of the server at this address.
    #[arg(long, value_name = "HOST:PORT")]
    server: Option<String>,
}

/// The server that is asked if no other is named.
const LOCAL_SERVER: &str = "localhost:2181";
/// How long the server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn run(args: &StatusArgs) -> ExitCode {
    if !args.targets.is_empty() || args.json || args.watch || args.wait.is_some() {
        let display = Display { json: args.json, watch: args.watch, wait: args.wait.map(Duration::from_secs) };
        return crate::terminal::exit_code(ensemble_status(args, display));
    }
    let server = match client_port(args) {
        Ok(server) => server,
        Err(error) => {
            crate::terminal::report_error(&error);
            return ExitCode::from(crate::terminal::INVOCATION_ERROR);
        }
    };
    let (host, port, tls) = (&server.host, server.port, server.tls.is_some());
    print_text(&format!("Client port found: {port}. Client address: {host}. Client SSL: {tls}.\n"));
    match ask_mode(&server) {
        Ok(Some(mode)) => {
            print_text(&format!("{mode}\n"));
            if args.config.is_none() && args.server.is_none() {
                print_text("\n");
                // Without arguments the exit status only says whether this server serves.
                let _code = ensemble_status(args, Display::default());
            }
            ExitCode::SUCCESS
        }
        Ok(None) => {
            print_text(
                "The server is running but not serving clients: it is looking for a leader or loading its data.\n",
            );
            ExitCode::FAILURE
        }
        Err(error) => {
            crate::terminal::report_error(&error);
            not_running()
        }
    }
}

fn ensemble_status(args: &StatusArgs, display: Display) -> anyhow::Result<ExitCode> {
    let local = [LOCAL_SERVER.to_owned()];
    let targets = if args.targets.is_empty() { &local[..] } else { &args.targets };
    ensemble_status::run(&Targets::read(targets, |file| load(Some(file), &args.overrides))?, display)
}

pub(crate) fn not_running() -> ExitCode {
    print_text("Error contacting service. It is probably not running.\n");
    ExitCode::FAILURE
}

fn client_port(args: &StatusArgs) -> anyhow::Result<Endpoint> {
    if let Some(file) = &args.config {
        return client_port_of(&load(Some(file), &args.overrides)?);
    }
    let server = args.server.as_deref().unwrap_or(LOCAL_SERVER);
    let expected = || format!("--server: expected HOST:PORT, found {server:?}");
    let (host, port) = server.rsplit_once(':').with_context(expected)?;
    let port = port.parse().with_context(expected)?;
    Ok(Endpoint { host: host.trim_matches(['[', ']']).to_owned(), port, tls: None })
}

/// Like zkServer.sh, prefers the port without TLS.
fn client_port_of(config: &Config) -> anyhow::Result<Endpoint> {
    if let Some(port) = config.client_port {
        return Ok(Endpoint { host: here(&config.client_host), port, tls: None });
    }
    secure_port_of(config)
}

/// The TLS settings for querying the server configured by `file` and the overrides `own`. Stores specified in `client` take
/// precedence. Otherwise the server's own stores are used, but its key is not presented to a server that does not request one.
pub(crate) fn tls_for_status(file: &Path, mut own: Overrides, client: Overrides) -> anyhow::Result<Tls> {
    let is_tls = |(key, _): &(String, String)| key.strip_prefix("zookeeper.").unwrap_or(key).starts_with("ssl.");
    let client: Overrides = client.into_iter().filter(is_tls).collect();
    let shown = Config::parse_embedded(&client)?.tls.client;
    let (shows_key, trusts) = (shown.key_store.location.is_some(), shown.trust_store.location.is_some());
    own.extend(client);
    let mut side = match load(Some(file), &own) {
        Ok(config) => config.tls.client,
        // The file may belong to a server whose stores this user cannot read. The trust store of `client` is enough.
        Err(_) if trusts => shown.clone(),
        Err(error) => return Err(error),
    };
    if shows_key {
        side.key_store = shown.key_store;
    } else if trusts && side.client_auth == ClientAuth::None {
        side.key_store = StoreConfig::default();
    }
    if trusts {
        side.trust_store = shown.trust_store;
    }
    Ok(Tls::for_local_client(&side)?)
}

/// Pairs of key and value.
type Overrides = Vec<(String, String)>;

fn secure_port_of(config: &Config) -> anyhow::Result<Endpoint> {
    let port = config.tls.client_port.context("the configuration file specifies no client port")?;
    // 0.0.0.0 means all addresses of this machine: one of them is localhost.
    let host = config.tls.client_host.clone().filter(|host| host != "0.0.0.0");
    Ok(Endpoint { host: here(&host), port, tls: Some(Arc::new(Tls::for_local_client(&config.tls.client)?)) })
}

fn here(host: &Option<String>) -> String {
    host.clone().unwrap_or_else(|| "localhost".to_owned())
}

/// Asks a server for its mode. Returns the line `Mode: …`, or `None` if the response has none.
pub(crate) fn ask_mode(server: &Endpoint) -> anyhow::Result<Option<String>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(four_letter_word(server, b"srvr", TIMEOUT));
    let answer = answer.with_context(|| format!("ask {server} for its mode"))?;
    Ok(answer.lines().find(|line| line.starts_with("Mode")).map(str::to_owned))
}
