//! Compares the admin port that zkd will open with the ports of the Apache server. Debian's has no admin server, and 3.10
//! has none by default.

use zkd_core::config::{Config, is_loopback};

use super::processes::RunningProcess;
use super::report::MigrationReport;

pub(super) const ADDRESS_KEY: &str = "admin.serverAddress";
pub(super) const ENABLE_KEY: &str = "admin.enableServer";

fn is_on_loopback(config: &Config) -> bool {
    config.admin.host.as_deref().is_some_and(is_loopback)
}

/// Keeps the admin port off the network when zkd replaces an Apache 3.10 whose admin server nobody has enabled.
pub(super) fn keep_admin_port_closed(config: &Config, apache: Option<&RunningProcess>, report: &mut MigrationReport) {
    let port = config.admin.port;
    let listener = apache.and_then(|process| process.listeners().get(&port).copied());
    let is_set = |wanted: &str| config.written.effective().any(|(key, _)| key == wanted);
    if is_set(ENABLE_KEY) || is_on_loopback(config) || listener == Some(true) {
        return;
    }
    // zkd's commands need an admin server, so it stays on unless the file names an address, or the port is taken.
    let (key, value) =
        if !is_set(ADDRESS_KEY) && listener.is_none() { (ADDRESS_KEY, "127.0.0.1") } else { (ENABLE_KEY, "false") };
    report.problems.push(format!(
        "Apache 3.10 has no admin server by default, and zkd would open port {port} to the network; add {key}={value}, which \
         --fix does, or {ENABLE_KEY}=true to open it"
    ));
    report.additions.push((key, value));
    report.fix_solves_problem = true;
}

pub(super) fn check_admin_port(config: &Config, apache: &RunningProcess, report: &mut MigrationReport) {
    let port = config.admin.port;
    let listeners = apache.listeners();
    // A server without any port is still starting, or this user may not see its ports.
    if !config.admin.enabled || port == 0 || !listeners.values().any(|is_own| *is_own) {
        return;
    }
    let advice = "set admin.enableServer=false, or choose admin.serverAddress and admin.serverPort";
    match listeners.get(&port) {
        Some(true) => {}
        None if is_on_loopback(config) => {}
        Some(false) if config.is_distributed() => report.warnings.push(format!(
            "another program has the admin port {port}, so zkd may run without its admin server; {advice}"
        )),
        Some(false) if config.admin.host.is_none() => {
            report.problems.push(format!("zkd would not start, because another program has the admin port {port}; {advice}"));
        }
        _ => report.warnings.push(format!(
            "unlike this Apache server, zkd will open the admin port {port}, which shows sessions and watches to anybody; to \
             keep it closed, set admin.enableServer=false"
        )),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    use super::super::processes::Invocation;
    use super::*;

    #[test]
    fn a_port_that_the_server_has_is_no_finding() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let findings = |port| {
            let (mut config, mut report) = (Config::default(), MigrationReport::default());
            config.admin.port = port;
            let own = RunningProcess { id: std::process::id(), command: Invocation::default(), is_readable: true };
            check_admin_port(&config, &own, &mut report);
            report.problems.len() + report.warnings.len()
        };
        assert_eq!([listener.local_addr().expect("bound").port(), 1].map(findings), [0, 1]);
    }
}
