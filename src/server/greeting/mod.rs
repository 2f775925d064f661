//! What a server says when it has started: its version, its role, its data, its console, and a command to try.

mod first_command;

use std::env;
use std::fmt::Write as _;
use std::path::{self, Path};

use tracing::Level;
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_client::admin_api::overview::Endpoint;
use zkd_client::admin_api::{CONSOLE_LINK_LIFETIME, console_link};
use zkd_core::config::{Config, ConsoleAccess, HostPort, ServerRole, is_wildcard};
use zkd_io::terminal::safe_text::Safe;

use super::logging;
use super::node::{Server, ServerSettings};

/// Every container image of zkd sets this variable.
const IMAGE_VARIABLE: &str = "ZKD_IMAGE";

/// A line below the headline.
struct Row {
    label: &'static str,
    text: String,
}

impl Row {
    fn new(label: &'static str, text: impl Into<String>) -> Self {
        Self { label, text: text.into() }
    }
}

/// Greets at the level INFO: with a paragraph on a terminal, and otherwise with ordinary log lines.
pub(super) fn greet(release: &str, settings: &ServerSettings, server: &Server) {
    if !tracing::enabled!(Level::INFO) {
        return;
    }
    let headline = format!("zkd {release} has started as {}.", role(&settings.config));
    let rows = rows(settings, server);
    if logging::is_text_on_terminal() {
        logging::write_paragraph(&paragraph(&headline, &rows));
        return;
    }
    tracing::info!("{headline}");
    for Row { label, text } in rows {
        tracing::info!("{label}: {text}");
    }
}

fn paragraph(headline: &str, rows: &[Row]) -> String {
    let width = rows.iter().map(|row| row.label.len()).max().unwrap_or_default() + ":".len();
    let mut paragraph = format!("\n{headline}\n\n");
    for Row { label, text } in rows {
        let label = format!("{label}:");
        let _infallible = writeln!(paragraph, "  {label:width$}  {}", Safe(text));
    }
    paragraph + "\n"
}

/// No election has ended yet, so a member knows only the role in its configuration.
fn role(config: &Config) -> String {
    let (true, Some(id)) = (config.is_distributed(), config.my_id) else {
        return "a standalone server".to_owned();
    };
    let role = match config.members.servers.get(&id).map(|entry| entry.role) {
        Some(ServerRole::Participant) => "configured as a voter",
        Some(ServerRole::Observer) => "configured as an observer",
        None => "which is not among the configured members",
    };
    format!("server {}, {role}", id.0)
}

fn rows(settings: &ServerSettings, server: &Server) -> Vec<Row> {
    let config = &settings.config;
    // These are the ports that are open. The configuration may have 0, or a port that is in use.
    let admin = server.view().info.admin_url.as_ref();
    let client_port = server.client_address().map(|address| address.port());

    let mut rows = vec![Row::new("Data", absolute(&config.data_dir))];
    if config.log_dir() != config.data_dir {
        rows.push(Row::new("Transaction log", absolute(config.log_dir())));
    }
    match console_url(config, admin) {
        Ok(url) => {
            let needs_certificate = url.starts_with("https:") && config.admin.needs_certificates;
            let condition = if needs_certificate { " (needs a client certificate)" } else { "" };
            rows.push(Row::new("Console", format!("{url}{condition}")));
            rows.extend(login_link(server, &url).map(|link| Row::new("Log in", link)));
        }
        Err(reason) => rows.push(Row::new("Console", format!("off ({reason})"))),
    }
    let command = first_command::choose(config, client_port, admin);
    if let Some(line) = command.line() {
        rows.push(Row::new("Try", line));
        rows.extend(command.note.map(|note| Row::new("Note", note)));
    }
    if env::var_os(IMAGE_VARIABLE).is_some() {
        rows.push(Row::new("Note", "These paths, addresses and commands apply inside the container."));
    }
    rows
}

fn absolute(directory: &Path) -> String {
    path::absolute(directory).as_deref().unwrap_or(directory).display().to_string()
}

/// The console's URL, or why there is none.
fn console_url(config: &Config, admin: Option<&AdminUrl>) -> Result<String, &'static str> {
    if !config.admin.enabled {
        return Err("admin.enableServer=false");
    }
    let Some(admin) = admin else {
        return Err("the admin server could not open its port");
    };
    if config.admin.console == ConsoleAccess::Off {
        return Err("admin.console=off");
    }
    if admin.commands.is_empty() {
        return Err("admin.commandURL=/ takes its URL");
    }
    let local = Endpoint::on_this_machine(Some(&admin.host), admin.port);
    if !admin.secure {
        return Ok(format!("http://{local}/"));
    }
    // A browser checks the name in the certificate, and a member's certificate is for the host in its `server.N` entry.
    let address = match member_host(config) {
        Some(host) if is_wildcard(&admin.host) => HostPort::new(Some(host), admin.port).to_string(),
        Some(_) | None => local.to_string(),
    };
    Ok(format!("https://{address}/"))
}

/// A link that logs its reader in, unless the greeting may be stored.
fn login_link(server: &Server, url: &str) -> Option<String> {
    if !logging::is_text_on_terminal() || env::var_os(IMAGE_VARIABLE).is_some() || is_system_console() {
        return None;
    }
    let link = console_link(url, &server.console_logins()?.link_for_own_user().ok()?);
    Some(format!("{link} (works once, within {} minutes)", CONSOLE_LINK_LIFETIME.as_secs() / 60))
}

/// Whether the log's terminal is `/dev/console`. Container runtimes bind a container's terminal there, and store its output.
fn is_system_console() -> bool {
    match (rustix::fs::fstat(std::io::stderr()), rustix::fs::stat("/dev/console")) {
        (Ok(terminal), Ok(console)) => terminal.st_rdev == console.st_rdev,
        _ => false,
    }
}

/// The host in this server's `server.N` entry, unless it stands for all addresses.
fn member_host(config: &Config) -> Option<&str> {
    let entry = config.members.servers.get(&config.my_id?)?;
    let host = &entry.addresses.first()?.host;
    if is_wildcard(host) { None } else { Some(host) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: &str =
        "initLimit=5\nsyncLimit=2\nserver.1=zk1:1:2\nserver.2=0.0.0.0:1:2\nserver.3=zk3:1:2:observer\n";
    const HTTPS: &str =
        "admin.forceHttps=true\nssl.quorum.keyStore.location=/k.pem\nssl.quorum.trustStore.location=/t.pem\n";

    fn config(lines: &str, id: i64) -> Config {
        let mut config = Config::parse("zoo.cfg", &format!("dataDir=/d\nclientPort=1\n{lines}"), &[]).expect("valid");
        config.my_id = Some(zkd_core::wire::ids::Sid(id));
        config
    }

    #[test]
    fn the_role_is_that_in_the_configuration() {
        assert_eq!(role(&config("", 1)), "a standalone server");
        assert_eq!(role(&config("server.1=zk1:1:2", 1)), "a standalone server");
        assert_eq!(role(&config(MEMBERS, 1)), "server 1, configured as a voter");
        assert_eq!(role(&config(MEMBERS, 3)), "server 3, configured as an observer");
        assert_eq!(role(&config(MEMBERS, 4)), "server 4, which is not among the configured members");
    }

    #[test]
    fn the_url_of_the_console_is_one_that_a_browser_can_open() {
        let url = |lines: &str, id, host| {
            let config = config(lines, id);
            console_url(&config, Some(&AdminUrl::new(host, 81, config.admin.has_tls()))).unwrap()
        };
        assert_eq!(url("", 1, "::"), "http://localhost:81/");
        assert_eq!(url("", 1, "0.0.0.0"), "http://localhost:81/");
        assert_eq!(url("", 1, "::1"), "http://[::1]:81/");
        let secure = format!("{MEMBERS}{HTTPS}");
        assert_eq!(url(&secure, 1, "::"), "https://zk1:81/");
        assert_eq!(url(&secure, 1, "10.0.0.1"), "https://10.0.0.1:81/");
        assert_eq!(url(&secure, 2, "::"), "https://localhost:81/");
    }

    #[test]
    fn a_path_cannot_add_lines_to_the_paragraph_or_control_the_terminal() {
        let rows = [Row::new("Data", "/a\nTry: b\u{1b}[2J"), Row::new("Console", "off")];
        assert_eq!(paragraph("Hello.", &rows), "\nHello.\n\n  Data:     /a\\nTry: b\\u{1b}[2J\n  Console:  off\n\n");
    }
}
