//! `zkd cert revoke`: tells the ensemble to refuse the certificates that a client has got so far, or all but its last one.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use jiff::Timestamp;

use super::authority::CLOCK_SKEW_S;
use super::directory::{EnsembleDirectory, connect_as_operator};
use super::inventory::ClientRecord;
use super::templates::CLIENT_CFG;
use crate::client::api::SetSetting;
use crate::tools::connect_args::ConnectArgs;
use crate::tools::remote::any_member;

#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// The client's name.
    name: String,
    /// Keep the certificate that was issued last, and refuse only those before it.
    #[arg(long)]
    older: bool,
    /// Proceed even if a member is down, this is the last operator, or other clients have the same identity and are locked out too.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) fn run(directory: &Path, args: &RevokeArgs) -> anyhow::Result<ExitCode> {
    let mut ensemble = EnsembleDirectory::open(directory, None)?;
    let inventory = ensemble.inventory.clone();
    let client = inventory.clients.iter().find(|client| client.is_called(args.name.trim().trim_end_matches('/')));
    let client = client.with_context(|| format!("there is no client {:?}; `zkd cert list` shows them", args.name))?;
    let (name, id) = (&client.name, inventory.client_id(client));
    let now = Timestamp::now().as_second();
    let until = match client.issued.filter(|_| !client.revoked) {
        // This host's clock may have been set back.
        issued if !args.older => now.max(issued.unwrap_or(now)),
        Some(issued) => issued - 1,
        None => bail!("first issue a new certificate with `zkd cert renew {name}`, and deploy it"),
    };
    let is_affected = |other: &&mut ClientRecord| inventory.client_id(other) == id && other.issued <= Some(until);
    for other in ensemble.inventory.clients.iter_mut().filter(is_affected) {
        ensure!(
            other.name == *name || other.revoked || args.force,
            "the client {0} is {id} too; to revoke both, add --force, and then run `zkd cert renew {0}`",
            other.name
        );
        other.revoked = true;
    }
    let value = format!("{} for x509:{id}", Timestamp::from_second(until - CLOCK_SKEW_S)?);
    // A name can be forgotten and used again with another identity. That must not replace this entry.
    let key = format!("revokedClient.{}.{:08x}", name.replace('@', "_"), simd_adler32::adler32(&id.as_bytes()));
    // The server cuts off a revoked operator, perhaps before its response.
    let other_operator = ensemble.inventory.operator_file(&ensemble.root, CLIENT_CFG);
    ensure!(
        !client.super_user || other_operator.is_some() || args.force,
        "no other operator has a certificate in this directory; first issue one with `zkd cert client NAME --superuser`, or add --force"
    );
    let remote = connect_as_operator(directory, &args.connect.or_client_file(other_operator))?;
    let request = SetSetting { key, value, force: args.force, dry_run: false };
    let (result, mut json) = remote.act(any_member(&remote.overview()?, None)?, &request)?;
    // A certificate from the same second would be revoked too.
    ensemble.await_next_second();
    ensemble.commit()?;
    let mut lines = vec![match args.older {
        true => format!(
            "Revoked all certificates of {id} but the last one. Clients that have it reconnect, and keep their sessions."
        ),
        false => format!("Revoked all certificates of {id} so far. `zkd cert renew {name}` issues a valid one."),
    }];
    lines.extend(
        client.super_user.then(|| "If it knew the superuser's password, also run `zkd config password`.".to_owned()),
    );
    json["message"] = [lines, result.exceptions].concat().join("\n").into();
    remote.finish(&json)
}
