//! The outcome of a command that writes into an ensemble's directory. It has the same fields whether the command has written, would
//! write, or has found nothing to change.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::directory::EnsembleDirectory;
use super::inventory::{ClientRecord, Inventory, ServerRecord};
use super::names::join;
use super::steps::print_note;
use crate::common::contract::{DRY_RUN, Outcome};

/// The servers and clients that a command is about.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holders {
    pub(crate) ids: Vec<i64>,
    pub(crate) clients: Vec<String>,
}

impl Holders {
    pub(crate) fn server(id: i64) -> Self {
        Self { ids: vec![id], clients: Vec::new() }
    }

    pub(crate) fn client(name: &str) -> Self {
        Self { ids: Vec::new(), clients: vec![name.to_owned()] }
    }

    /// The outcome if the directory already has them as requested.
    pub(crate) fn unchanged(&self, inventory: &Inventory, root: &str, message: String) -> Outcome {
        Outcome::new(false, message).with(&self.fields(inventory, root, &[]))
    }

    /// Writes the changes of `ensemble`, unless this is a dry run. `report` words what was written.
    pub(crate) fn commit(
        &self,
        ensemble: EnsembleDirectory,
        dry_run: bool,
        report: impl FnOnce(&Inventory) -> anyhow::Result<String>,
    ) -> anyhow::Result<Outcome> {
        let files = ensemble.changed_files();
        let fields = self.fields(&ensemble.inventory, &ensemble.root, &files);
        let message = if dry_run {
            ensemble.notes.iter().for_each(|note| print_note(note));
            format!("{DRY_RUN} These files in {} would be written:\n  {}", ensemble.root, files.join("\n  "))
        } else {
            report(&ensemble.commit()?)?
        };
        Ok(Outcome::new(true, message).with(&fields))
    }

    fn fields(&self, inventory: &Inventory, root: &str, files: &[String]) -> Value {
        let servers = inventory.servers_with(&self.ids).map(|server| server_fields(server, root));
        let clients = inventory.clients.iter().filter(|client| self.clients.contains(&client.name));
        json!({
            "directory": root,
            "files": files,
            "servers": servers.collect::<Vec<_>>(),
            "clients": clients.map(|client| client_fields(client, root)).collect::<Vec<_>>(),
            "connection_string": inventory.connection_string(),
        })
    }
}

fn server_fields(server: &ServerRecord, root: &str) -> Value {
    json!({
        "id": server.id,
        "host": server.host,
        "entry": server.entry(server.observer),
        "directory": join(root, &server.directory),
        "install_dir": server.install_dir,
        "data_dir": server.data_dir,
        "expires": time(server.certificate.expires),
    })
}

fn client_fields(client: &ClientRecord, root: &str) -> Value {
    json!({
        "name": client.name,
        "directory": join(root, &client.directory()),
        "expires": time(client.certificate.expires),
    })
}

fn time(seconds: i64) -> Option<String> {
    Timestamp::from_second(seconds).ok().map(|time| time.to_string())
}
