//! Asks the running ensemble for its members and settings, so that the files of a new or reinstalled host are today's.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use zkd_client::Security;
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{Level, Targets};
use zkd_client::admin_api::{ListMembers, ListSettings, ListedSetting};
use zkd_core::config::{ServerAddress, ServerSpec, TlsSettings};
use zkd_io::security::tls::ClientTls;

use super::directory::{EnsembleDirectory, SERVER_CA, ca_file, read_inventory};
use super::inventory::{Inventory, ServerRecord};
use super::member_settings::MemberSettings;
use super::mismatch::report_missing_members;
use super::names;
use super::steps::print_note;
use super::templates::CLIENT_PEM;
use crate::common::connect_args::store;
use crate::common::remote::Remote;

/// What the ensemble reported when it was last asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunningEnsemble {
    /// The `server.N` lines.
    pub(crate) entries: Vec<String>,
    /// The leader's own values of the keys that must match or can be shared. zkd 0.2.0 does not report them.
    pub(crate) settings: Option<Vec<ListedSetting>>,
    /// The members' other settings.
    #[serde(default)]
    pub(crate) others: MemberSettings,
}

impl RunningEnsemble {
    /// Connects with the directory's own CA and superuser, so no other ensemble can answer.
    pub(crate) fn ask(root: &str, inventory: &Inventory) -> anyhow::Result<Self> {
        let tls = Some(Arc::new(ClientTls::new(&tls_settings(root, inventory))?));
        let timeout = crate::common::connect_args::timeout_of_environment()?;
        let connector =
            Connector { client_tls: tls.clone(), admin_tls: tls, requires_tls: true, timeout, ..Connector::default() };
        let mut targets = Targets::default();
        targets.add(&inventory.connection_string())?;
        let remote = Remote::new(connector, targets, Security::default(), Vec::new(), false)?;
        let overview = remote.survey();
        ensure!(overview.verdict.level != Level::SplitBrain, "it has two leaders");
        let leader = overview.leader().context("no leader answers")?;
        let (list, _) = remote.act(leader, &ListMembers {})?;
        let has_settings = leader.info.as_ref().is_some_and(|info| !info.settings.is_empty());
        let settings = has_settings.then(|| remote.act(leader, &ListSettings { own: true })).transpose()?;
        let members = overview.members.iter().filter(|member| overview.belongs(member) && member.serves());
        let others: Vec<_> =
            members.filter_map(|member| remote.act(member, &ListSettings { own: true }).ok()?.0.others).collect();
        Ok(Self {
            others: MemberSettings::of(&others),
            entries: list.members.into_iter().map(|member| member.entry).collect(),
            settings: settings.map(|(list, _)| list.settings),
        })
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = ServerSpec> {
        self.entries.iter().filter_map(|entry| {
            let (id, value) = entry.strip_prefix("server.")?.split_once('=')?;
            ServerSpec::parse(id.parse().ok()?, value)
        })
    }

    /// The ID of the member that this server is, which need not be the one in its record.
    pub(crate) fn id_of(&self, server: &ServerRecord) -> Option<i64> {
        let has_port = |address: &ServerAddress| address.quorum_port == server.ports.quorum;
        let host = |address: &ServerAddress| names::host(&address.host).unwrap_or_default();
        let is_exact = |address: &ServerAddress| host(address) == server.host && has_port(address);
        if let Some(member) = self.members().find(|member| member.addresses.iter().any(is_exact)) {
            return Some(member.id);
        }
        // An entry may have any name in the certificate, and a member may have changed its ports. But a new server with other
        // ports is not the member whose ID it has: it will replace that member.
        let is_own =
            |address: &ServerAddress| server.names.contains(&host(address)) && (has_port(address) || !server.joins);
        let member = self.members().find(|member| member.id == server.id)?;
        member.addresses.iter().any(is_own).then_some(member.id)
    }

    /// Whether this server is a member, with the ID in its record.
    pub(crate) fn has_server(&self, server: &ServerRecord) -> bool {
        self.id_of(server) == Some(server.id)
    }

    pub(crate) fn has_member(&self, id: i64) -> bool {
        self.entries.iter().any(|entry| entry.starts_with(&format!("server.{id}=")))
    }
}

/// Updates the directory of `zkd init`, if this file of a client is in one.
pub(crate) fn update_directory(client_file: &Path) {
    let Ok(file) = client_file.canonicalize() else { return };
    let Some(root) = file.ancestors().nth(3).filter(|root| read_inventory(&root.to_string_lossy()).is_ok()) else {
        return;
    };
    let updated = EnsembleDirectory::open(root, None).and_then(|mut directory| {
        directory.follow_ensemble();
        directory.commit()
    });
    match updated {
        Ok(inventory) => report_missing_members(&inventory, &root.to_string_lossy()),
        Err(error) => print_note(&format!("the files in {} are out of date: {error:#}", root.display())),
    }
}

/// The handshake shows a server's certificate even to a client without one, but the server would log a refusal.
pub(crate) fn tls_settings(root: &str, inventory: &Inventory) -> TlsSettings {
    let key = inventory.operator_file(root, CLIENT_PEM);
    TlsSettings {
        trust_store: store("--dir", ca_file(root, SERVER_CA, "pem").as_ref()),
        key_store: key.map(|file| store("--dir", &file)).unwrap_or_default(),
        ..TlsSettings::default()
    }
}
