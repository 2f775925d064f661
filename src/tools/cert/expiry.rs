//! `zkd cert list` and `zkd cert check`: which certificates were issued, and which ones the servers present.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::time::timeout;
use zkd_io::security::tls::{ClientTls, EXPIRY_NOTICE_S, explain_for_user};
use zkd_io::sockets::connect::connect_any;
use zkd_io::sockets::resolve::locate;
use zkd_io::terminal::print_text;
use zkd_io::terminal::signals::runtime;

use crate::common::deployment::authority::{IssuedCertificate, read_certificate};
use crate::common::deployment::directory::{CLIENT_CA, DAY_S, SERVER_CA, ca_file, read_inventory};
use crate::common::deployment::inventory::{CA_DIRECTORY, ServerRecord};
use crate::common::deployment::mismatch::{missing_members, report_missing_members};
use crate::common::deployment::names::{address, join};
use crate::common::deployment::running::{RunningEnsemble, tls_settings};
use crate::common::deployment::steps::{print_note, show_expiry};
use crate::common::table::align;

const WARNING_DAYS: i64 = EXPIRY_NOTICE_S / DAY_S;
/// The exit status if a certificate expires within [`WARNING_DAYS`].
const EXPIRES_SOON: u8 = 3;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn list(root: &str) -> anyhow::Result<ExitCode> {
    let inventory = read_inventory(root)?;
    let mut all: Vec<(String, String, IssuedCertificate)> = Vec::new();
    for (ca, purpose) in [(SERVER_CA, "CA of the servers and the superuser"), (CLIENT_CA, "CA of the clients")] {
        let certificate = read_certificate(ca_file(root, ca, "pem").as_ref())?.issued;
        all.push((join(CA_DIRECTORY, ca), purpose.to_owned(), certificate));
    }
    let ca_expiry = all.iter().map(|(.., certificate)| certificate.expires).min().unwrap_or_default();
    for server in inventory.current_servers().cloned() {
        all.push((server.directory, format!("server {}: {}", server.id, server.names.join(", ")), server.certificate));
    }
    for client in inventory.clients.iter().filter(|client| !client.revoked) {
        let identity = if client.super_user { "superuser".to_owned() } else { format!("x509:CN={}", client.name) };
        all.push((client.directory(), identity, client.certificate.clone()));
    }
    let now = Timestamp::now().as_second();
    let is_soon = |expires: i64| expires < now + WARNING_DAYS * DAY_S;
    let advice = match all.iter().any(|(.., certificate)| is_soon(certificate.expires)) {
        true if is_soon(ca_expiry) => Some("zkd cert renew --ca"),
        true => Some("zkd cert renew"),
        false => None,
    };
    let mut rows = vec![["NAME", "EXPIRES", "DAYS LEFT", "SERIAL", "FOR"].map(str::to_owned).to_vec()];
    for (name, purpose, IssuedCertificate { serial, expires }) in all {
        let left = if expires < now { "expired".to_owned() } else { ((expires - now) / DAY_S).to_string() };
        rows.push(vec![name, show_expiry(expires), left, serial, purpose]);
    }
    print_text(&align(&rows));
    report_missing_members(&inventory, root);
    let Some(command) = advice else { return Ok(ExitCode::SUCCESS) };
    print_text(&format!("\nCertificates have expired, or expire within {WARNING_DAYS} days. Run `{command}`.\n"));
    Ok(ExitCode::from(EXPIRES_SOON))
}

pub(super) fn check(root: &str, wait: Duration) -> anyhow::Result<ExitCode> {
    let mut inventory = read_inventory(root)?;
    match RunningEnsemble::ask(root, &inventory) {
        Ok(running) => inventory.running = Some(running),
        Err(error) => print_note(&format!(
            "cannot ask the ensemble ({error:#}), so this checks the members that were last known, and may miss others"
        )),
    }
    let tls = ClientTls::new(&tls_settings(root, &inventory))?;
    let has_admin_server = !inventory
        .settings
        .iter()
        .any(|(key, value)| key == "admin.enableServer" && value.eq_ignore_ascii_case("false"));
    let mut ports = Vec::new();
    for server in inventory.current_servers() {
        ports.push((server, server.ports.client));
        ports.extend(has_admin_server.then_some((server, server.ports.admin)));
    }
    let (runtime, began) = (runtime()?, Instant::now());
    let faults = loop {
        let faults = runtime.block_on(join_all(ports.iter().map(|(server, port)| fault(&tls, server, *port))));
        if faults.iter().all(Option::is_none) || began.elapsed() >= wait {
            break faults;
        }
        thread::sleep(RETRY_INTERVAL);
    };
    let is_current = faults.iter().all(Option::is_none);
    let mut rows = vec![["SERVER", "ADDRESS", "CERTIFICATE"].map(str::to_owned).to_vec()];
    for ((server, port), fault) in ports.into_iter().zip(faults) {
        let state = fault.unwrap_or_else(|| format!("current; expires on {}", show_expiry(server.certificate.expires)));
        rows.push(vec![server.id.to_string(), address(&server.host, port), state]);
    }
    print_text(&align(&rows));
    report_missing_members(&inventory, root);
    let is_complete = missing_members(&inventory).is_empty();
    Ok(if is_current && is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// `None` if this port presents the server's latest certificate.
async fn fault(tls: &ClientTls, server: &ServerRecord, port: u16) -> Option<String> {
    let addresses = locate(&server.host, port).await;
    let handshake = async { tls.connect(connect_any(&addresses?).await?, &server.host).await };
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => {
            let serial = stream.certificate_serial().unwrap_or_default();
            (serial != server.certificate.serial)
                .then(|| format!("not the latest: its serial is {serial}, not {}", server.certificate.serial))
        }
        Ok(Err(error)) => Some(format!("cannot tell: {}", explain_for_user(&error))),
        Err(_) => Some(format!("cannot tell: no answer within {} s", HANDSHAKE_TIMEOUT.as_secs())),
    }
}
