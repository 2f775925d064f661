//! The text of zoo.cfg and of a client's configuration.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use zkd_core::config::{Config, Key, ValueContext, escaped_value, key_value};
use zkd_io::security::secret_bytes;

use super::inventory::{ClientRecord, Inventory, SUPER_PATTERN, ServerRecord};
use super::names::join;
use super::running::RunningEnsemble;
use crate::common::values;

/// A server's key and certificate. They are in one file, so that a rename replaces both at once.
pub(crate) const SERVER_PEM: &str = "server.pem";
pub(crate) const CLIENT_PEM: &str = "client.pem";
/// The certificate of the servers' CA.
pub(crate) const CA_PEM: &str = "ca.pem";
/// The certificates of both CAs.
pub(crate) const CLIENT_CAS_PEM: &str = "client-cas.pem";
pub(crate) const CLIENT_CFG: &str = "client.cfg";

/// How the line with the connection string begins in a client's configuration.
const SERVERS_LINE: &str = "zkd.server=";

/// Settings that other files and the printed steps depend on, and what sets them.
const FIXED_KEYS: [(&str, &str); 5] = [
    ("dataDir", "--data-dir"),
    ("clientPort", "--plain-clients and --client-port"),
    ("secureClientPort", "--client-port"),
    ("admin.serverPort", "--admin-port"),
    ("dynamicConfigFile", "the list of hosts"),
];

/// Parses the value of `--setting`.
pub(crate) fn setting(text: &str) -> anyhow::Result<(String, String)> {
    let (key, value) = key_value(text).map_err(anyhow::Error::msg)?;
    let key = key.strip_prefix("zookeeper.").unwrap_or(&key);
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    ensure!(is_key, "expected KEY=VALUE, with a key of zoo.cfg");
    ensure!(value.chars().all(|c| c.len_utf16() == 1), "the value has characters that zoo.cfg cannot carry");
    let is_entry = key.strip_prefix("server.").is_some_and(|id| id.parse::<u64>().is_ok());
    let fixed = FIXED_KEYS.iter().find(|(fixed, _)| *fixed == key).map(|(_, option)| *option);
    match fixed.or_else(|| is_entry.then_some("the list of hosts")) {
        Some(option) => bail!("use {option} instead"),
        None => Ok((key.to_owned(), value)),
    }
}

/// The values of `--setting` in their normal form. The meaning of one can depend on another.
pub(crate) fn checked_settings(settings: &[(String, String)]) -> anyhow::Result<Vec<(String, String)>> {
    let context = ValueContext::of(&Config::valid_part("", "", settings));
    settings.iter().map(|(key, value)| Ok((key.clone(), values::setting(key, value, context)?))).collect()
}

/// How many settings [`safeguards`] returns. They are the first of an inventory.
pub(crate) const SAFEGUARDS: usize = 4;

/// The settings that keep the applications of a new ensemble apart. They are not in the text below, so that a new member of an older
/// ensemble matches the others.
pub(crate) fn safeguards(inventory: &Inventory) -> anyhow::Result<Vec<(String, String)>> {
    let all: [_; SAFEGUARDS] = [
        ("enforceQuota", "true".to_owned()),
        ("protectQuotasAndRoot", "true".to_owned()),
        (SUPER_PATTERN, inventory.operator_id(Some("*"))),
        ("sessionSecret", hex::encode(secret_bytes::<32>()?)),
    ];
    Ok(all.map(|(key, value)| (key.to_owned(), value)).to_vec())
}

/// A server that joins a running ensemble lists itself as an observer, until `zkd member add` gives it a vote.
pub(crate) fn zoo_cfg(inventory: &Inventory, server: &ServerRecord) -> String {
    let file = |name| escaped_value(&join(&server.install_dir, name));
    let (own, ca, client_cas) = (file(SERVER_PEM), file(CA_PEM), file(CLIENT_CAS_PEM));
    let (id, host, data_dir) = (server.id, &server.host, escaped_value(&server.data_dir));
    let (client_port, admin_port, super_digest) = (server.ports.client, server.ports.admin, &inventory.super_digest);
    let clients = match inventory.plain_clients {
        true => format!(
            "# Clients connect in plain text, or with TLS and a certificate.\nclientPort={client_port}\nclient.portUnification=true"
        ),
        false => {
            format!("# Clients need TLS and a certificate from `zkd cert client`.\nsecureClientPort={client_port}")
        }
    };
    let super_user = inventory.operator_id(None);
    let has_acls = !inventory.settings.iter().any(|(key, value)| key == "skipACL" && value == "yes");
    let listening = match inventory.is_here(server) {
        true => "",
        false => "# A host often resolves its own name to a loopback address.\nquorumListenOnAllIPs=true\n",
    };
    let mut text = format!(
        "# Server {id} on {host}, written by `zkd init`.
tickTime=2000
initLimit=10
syncLimit=5
dataDir={data_dir}
autopurge.purgeInterval=1
autopurge.snapRetainCount=3
4lw.commands.whitelist=srvr,ruok,mntr

{clients}
ssl.keyStore.location={own}
ssl.trustStore.location={client_cas}
ssl.clientAuth=need
client.certReload=true
# Only for a rollback: Apache ZooKeeper needs Netty for TLS.
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory

# Members trust only the servers' CA. With fips-mode=false, older servers verify host names too.
sslQuorum=true
ssl.quorum.keyStore.location={own}
ssl.quorum.trustStore.location={ca}
sslQuorumReloadCertFiles=true
fips-mode=false
{listening}
# The admin server admits only the members and the superuser.
admin.serverPort={admin_port}
admin.forceHttps=true
admin.needClientAuth=true
X509AuthenticationProvider.superUser={super_user}
DigestAuthenticationProvider.superDigest={super_digest}

# The values of `zkd config set` take precedence over this file.
sharedSettings={has_acls}
# With an empty dataDir, look for the existing ensemble before founding one.
bootstrapOnce=true

# For `zkd member`. The server moves the server.N entries to a file of its own, so it must be able to write to this directory.
reconfigEnabled=true
standaloneEnabled=false
"
    );
    for member in &inventory.servers {
        text += &(member.entry(member.observer || server.joins && member.id == id) + "\n");
    }
    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    for (key, value) in &inventory.settings {
        let line = format!("{key}={}", escaped_value(value));
        match lines.iter_mut().find(|old| old.split_once('=').is_some_and(|(old, _)| old == key)) {
            Some(old) => *old = line,
            None => lines.push(line),
        }
    }
    let text = lines.join("\n") + "\n";
    inventory.running.as_ref().and_then(|running| with_running_ensemble(&text, running, server)).unwrap_or(text)
}

/// A zoo.cfg with the ensemble's members and settings, whose server founds no ensemble. The user's other changes stay. `None` if
/// a server runs on this file, and so keeps its members up to date.
pub(crate) fn with_running_ensemble(text: &str, running: &RunningEnsemble, server: &ServerRecord) -> Option<String> {
    // A secret that the leader has not told keeps its line.
    let reported = running.settings.iter().flatten().map(|setting| (&*setting.key, setting.value.as_deref()));
    let mut wanted: BTreeMap<_, _> = reported.chain([("db.autocreate", Some("false"))]).collect();
    let line_of = |key: &str, value: &str| format!("{key}={}\n", escaped_value(value));
    let (mut result, mut line) = (String::new(), String::new());
    for part in text.lines().chain([""]) {
        line.extend([part, "\n"]);
        let is_continued = part.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
        if is_continued && !line.trim_start().starts_with(['#', '!']) {
            continue;
        }
        let line = std::mem::take(&mut line);
        let key = line.trim_start().split(['=', ':', ' ', '\t', '\n']).next().unwrap_or_default();
        let key = key.trim_start_matches("zookeeper.");
        let is_entry = key.strip_prefix("server.").is_some_and(|id| id.parse::<u64>().is_ok());
        match wanted.remove(key) {
            _ if key == "dynamicConfigFile" => return None,
            Some(Some(value)) => result += &line_of(key, value),
            None if is_entry
                || key == "db.autocreate"
                || running.settings.is_some() && Key::find(key).is_some_and(Key::is_for_ensemble) => {}
            Some(None) | None => result += &line,
        }
    }
    result.truncate(result.trim_end().len());
    result.push('\n');
    result.extend(wanted.into_iter().filter_map(|(key, value)| Some(line_of(key, value?))));
    let (is_member, own_key) = (running.has_server(server), format!("server.{}=", server.id));
    let entries = running.entries.iter().filter(|entry| is_member || !entry.starts_with(&own_key));
    result.extend(entries.flat_map(|entry| [entry, "\n"]));
    if !is_member {
        result += &(server.entry(true) + "\n");
    }
    Some(result)
}

pub(crate) fn client_cfg(inventory: &Inventory, client: &ClientRecord) -> String {
    let file = |name| escaped_value(&join(&client.install_dir, name));
    let (own, ca, servers) = (file(CLIENT_PEM), file(CA_PEM), inventory.connection_string());
    let who =
        if client.super_user { "the superuser".to_owned() } else { format!("the client x509:CN={}", client.name) };
    format!(
        "# Connects zkd's commands and Apache's Java client as {who}.
# If you move this directory, change the two locations.
zookeeper.client.secure=true
zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty
zookeeper.ssl.keyStore.location={own}
zookeeper.ssl.keyStore.type=PEM
zookeeper.ssl.trustStore.location={ca}
zookeeper.ssl.trustStore.type=PEM
# The servers for zkd's commands, unless others are named. Apache's client ignores this line.
{SERVERS_LINE}{servers}
"
    )
}

/// A client's configuration with the current servers. The user's other changes stay.
pub(crate) fn with_current_servers(inventory: &Inventory, client_cfg: &str) -> String {
    let current = format!("{SERVERS_LINE}{}\n", inventory.connection_string());
    client_cfg.split_inclusive('\n').map(|line| if line.starts_with(SERVERS_LINE) { &*current } else { line }).collect()
}
