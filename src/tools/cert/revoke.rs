//! `zkd cert revoke`: tells the ensemble to refuse the certificates that a client has got so far, or all but its last one.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use jiff::Timestamp;
use zkd_client::admin_api::overview::Overview;
use zkd_client::admin_api::parameters::UpTo;
use zkd_client::admin_api::sessions::{LIMIT_MAX, SessionRow};
use zkd_client::admin_api::{ListSessions, ListSettings, SetSetting};
use zkd_core::config::RevokedIdentity;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::deployment::authority::CLOCK_SKEW_S;
use crate::common::deployment::directory::{EnsembleDirectory, connect_as_operator};
use crate::common::deployment::templates::CLIENT_CFG;
use crate::common::remote::{Remote, any_member};

/// How many connected clients are named.
const NAMED_CLIENTS_MAX: usize = 20;
const KEY_NAME_CHARS_MAX: usize = 40;

#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// The client's name, or its identity, such as x509:CN=orders. An identity needs no directory.
    name: String,
    /// Keep the certificate that was issued last, and refuse only those before it.
    #[arg(long)]
    older: bool,
    /// The identity is that of a removed or replaced server. If its successor has the same one, only earlier certificates are refused.
    #[arg(long, conflicts_with = "older")]
    former_member: bool,
    /// Proceed even if a member is down, this is the last operator or a member, no connected client has the given identity, or other
    /// clients, or clients of a former member's host, have the same identity and are locked out too.
    #[arg(long)]
    force: bool,
    /// Only name the connected clients that would be cut off.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Clone, Copy)]
struct StoreOptions {
    force: bool,
    dry_run: bool,
}

impl RevokeArgs {
    const fn store_options(&self) -> StoreOptions {
        StoreOptions { force: self.force, dry_run: self.dry_run }
    }
}

pub(super) fn run(directory: &Path, args: &RevokeArgs) -> anyhow::Result<ExitCode> {
    match args.name.strip_prefix("x509:") {
        Some(_) if args.former_member => revoke_former_member(directory, args),
        None if args.former_member => bail!("--former-member needs an identity, such as x509:CN=server-3,OU=servers"),
        Some(_) => revoke_identity(directory, args),
        None => revoke_client(directory, args),
    }
}

/// Without the directory, nothing is known about the CA. So this refuses every certificate that is valid by now.
fn revoke_identity(directory: &Path, args: &RevokeArgs) -> anyhow::Result<ExitCode> {
    ensure!(!args.older, "--older needs the client's name, because only the directory knows its last certificate");
    let now = Timestamp::from_second(Timestamp::now().as_second())?;
    let revoked = RevokedIdentity::from_text(&format!("{now} for {}", args.name));
    let revoked = revoked.context("expected an identity as `zkd session list` shows it, such as x509:CN=orders")?;
    let remote = connect_as_operator(directory, &args.connect)?;
    let summary = format!(
        "all certificates of {} that are valid from {now} or earlier. `zkd cert` backdates certificates by an hour, so that \
         includes those that it issues within the next hour",
        revoked.id
    );
    let name = key_name(&revoked.id);
    // A mistyped identity would revoke nothing, and an operator's own would leave nobody to undo it.
    if !args.force && sessions_of(&remote, &remote.overview()?, &revoked.id)?.is_empty() {
        // The server's objections come first, because --force would overrule them unseen.
        let _checked = store(&remote, &name, &revoked, &summary, StoreOptions { force: false, dry_run: true })?;
        bail!(
            "no connected client has exactly the identity {}; `zkd access` shows the connected identities, and an \
             operator's identity ends with ,OU=operators. If the identity is right, and another operator remains, \
             add --force",
            Safe(&args.name)
        );
    }
    let result = store(&remote, &name, &revoked, &summary, args.store_options())?;
    remote.report(result)
}

/// Refuses what a server that has left can have: any certificate of its identity, up to that of its successor.
fn revoke_former_member(directory: &Path, args: &RevokeArgs) -> anyhow::Result<ExitCode> {
    let now = Timestamp::from_second(Timestamp::now().as_second())?;
    let revoked = RevokedIdentity::from_text(&format!("{now} for {}", args.name));
    let mut revoked = revoked.context("expected an identity as `zkd member remove` prints it")?;
    let remote = connect_as_operator(directory, &args.connect)?;
    let overview = remote.overview()?;
    let mut users = Vec::new();
    for member in overview.members.iter().filter(|member| overview.belongs(member)) {
        let certificates = member.info.iter().flat_map(|info| &info.certificates);
        let valid_from = certificates.filter(|own| own.id == revoked.id).map(|own| own.not_before).min();
        users.extend(valid_from.map(|valid_from| (member.name(), valid_from)));
    }
    let id = &revoked.id;
    let summary = match &users[..] {
        [] => {
            // `zkd cert` backdates, so this spares a certificate that it issues later for a server with the same ID.
            if id.starts_with("CN=server-") && id.ends_with(",OU=servers") {
                revoked.until -= CLOCK_SKEW_S;
            }
            format!(
                "all certificates of {id} that are valid from {} or earlier",
                Timestamp::from_second(revoked.until)?
            )
        }
        [(member, valid_from)] => {
            revoked.until = valid_from - 1;
            format!(
                "the certificates of {id} that are valid from before {}. The certificate that {member} uses now \
                 stays valid, and so does any newer one. To revoke those too, first renew or replace that member, and repeat this",
                Timestamp::from_second(*valid_from)?
            )
        }
        [(first, _), (second, _), ..] => bail!(
            "{first} and {second} have this identity too, so the former member's certificate cannot be distinguished \
             from theirs. Block its host with a firewall, or renew theirs and then revoke the old one with `zkd \
             config set revokedClient.NAME`"
        ),
    };
    let name = key_name(&revoked.id);
    // An application may use its host's certificate.
    if !args.force && !args.dry_run && !clients_cut_off(&remote, &overview, &revoked)?.is_empty() {
        // This names them. The server's objections come first, because --force would overrule them unseen.
        let _checked = store(&remote, &name, &revoked, &summary, StoreOptions { force: false, dry_run: true })?;
        bail!(
            "nothing was changed: these clients have the identity {} too. Give them their own certificates, or add --force",
            Safe(&args.name)
        );
    }
    let result = store(&remote, &name, &revoked, &summary, args.store_options())?;
    remote.report(result)
}

/// The common name, so that the key is the one that a revocation by the client's name gets.
fn key_name(id: &str) -> String {
    let name = id.split(',').find_map(|part| part.strip_prefix("CN=")).unwrap_or(id);
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.');
    name.chars().map(|letter| if is_allowed(letter) { letter } else { '_' }).take(KEY_NAME_CHARS_MAX).collect()
}

fn revoke_client(directory: &Path, args: &RevokeArgs) -> anyhow::Result<ExitCode> {
    let ensemble = EnsembleDirectory::open(directory, None);
    let mut ensemble = ensemble.context("without the directory, name the identity instead, such as x509:CN=orders")?;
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
    for other in &mut ensemble.inventory.clients {
        if inventory.client_id(other) != id || other.issued > Some(until) {
            continue;
        }
        ensure!(
            other.name == *name || other.revoked || args.force,
            "the client {0} is {id} too; to revoke both, add --force, and then run `zkd cert renew {0}`",
            other.name
        );
        other.revoked = true;
    }
    // The server cuts off a revoked operator, perhaps before its response.
    let other_operator = ensemble.inventory.operator_file(&ensemble.root, CLIENT_CFG);
    ensure!(
        !client.super_user || other_operator.is_some() || args.force,
        "no other operator has a certificate in this directory; first issue one with `zkd cert client NAME --superuser`, or add --force"
    );
    let remote = connect_as_operator(directory, &args.connect.or_client_file(other_operator))?;
    let mut summary = if args.older {
        format!("all certificates of {id} but the last one. Clients that have it reconnect, and keep their sessions")
    } else {
        format!("all certificates of {id} so far. `zkd cert renew {name}` issues a valid one")
    };
    if client.super_user {
        summary += ".\nIf it knew the superuser's password, also run `zkd config password`";
    }
    let revoked = RevokedIdentity { id, until: until - CLOCK_SKEW_S };
    let result = store(&remote, &name.replace('@', "_"), &revoked, &summary, args.store_options())?;
    if !args.dry_run {
        // A certificate from the same second would be revoked too.
        ensemble.await_next_second();
        ensemble.commit()?;
    }
    remote.report(result)
}

/// Names the clients that lose their connections, and stores the revocation. Returns the result to print.
fn store(
    remote: &Remote,
    name: &str,
    revoked: &RevokedIdentity,
    summary: &str,
    options: StoreOptions,
) -> anyhow::Result<Outcome> {
    let overview = remote.overview()?;
    let member = any_member(&overview, None)?;
    let id = &revoked.id;
    let key = setting_key(name, id);
    // The server refuses to shorten a revocation. A wider one does what was asked, so it is repeated instead.
    let stored = stored_revocation(remote, &overview, name, id)?;
    let later = stored.filter(|stored| stored.covers(revoked) && stored != revoked);
    let revoked = later.as_ref().unwrap_or(revoked);
    name_clients(remote, &overview, revoked)?;

    let until = Timestamp::from_second(revoked.until)?;
    let value = format!("{until} for x509:{id}");
    let request = SetSetting { key: key.clone(), value, force: options.force, dry_run: options.dry_run };
    let (result, mut json) = remote.act(member, &request)?;
    let done = match (&later, options.dry_run) {
        (Some(_), _) => format!(
            "A wider revocation is already in force: all certificates of {id} that are valid from {until} or \
             earlier. It stays in force, and may include the latest certificate in this directory."
        ),
        (None, _) if !result.changed => format!("This revocation is already in force: {summary}."),
        (None, true) => format!("Would revoke {summary}."),
        (None, false) => format!("Revoked {summary}."),
    };
    json["message"] = [vec![done], result.exceptions].concat().join("\n").into();
    json["key"] = key.into();
    Ok(Outcome::of_response(result.changed, &json))
}

/// A name can be forgotten and used again with another identity. That must not replace its entry.
fn setting_key(name: &str, id: &str) -> String {
    format!("revokedClient.{name}.{:08x}", simd_adler32::adler32(&id.as_bytes()))
}

/// What an earlier command has stored for this name and identity.
fn stored_revocation(
    remote: &Remote,
    overview: &Overview,
    name: &str,
    id: &str,
) -> anyhow::Result<Option<RevokedIdentity>> {
    let settings = remote.act(any_member(overview, None)?, &ListSettings { own: false })?.0.settings;
    let key = setting_key(name, id);
    let stored = settings.iter().find(|setting| setting.key == key);
    Ok(stored.and_then(|setting| RevokedIdentity::from_text(setting.value.as_ref()?)))
}

/// The sessions whose clients have a certificate with exactly this identity.
fn sessions_of(remote: &Remote, overview: &Overview, id: &str) -> anyhow::Result<Vec<SessionRow>> {
    let identity = format!("x509:{id}");
    let request = ListSessions {
        sort: None,
        limit: Some(UpTo(LIMIT_MAX)),
        path: None,
        address: None,
        user: Some(identity.clone()),
        ids: Vec::new(),
        detached: false,
    };
    let lists = remote.ask_members(overview, None, &request)?.0;
    let mut rows = request.merge(lists.into_iter().map(|(_, list)| list)).sessions;
    rows.retain(|row| row.identities.contains(&identity));
    Ok(rows)
}

/// The connected clients that the revocation refuses, or may refuse.
fn clients_cut_off(remote: &Remote, overview: &Overview, revoked: &RevokedIdentity) -> anyhow::Result<Vec<SessionRow>> {
    let mut rows = sessions_of(remote, overview, &revoked.id)?;
    rows.retain(|row| row.certificate_valid_from.is_none_or(|valid_from| valid_from <= revoked.until));
    Ok(rows)
}

/// Prints the connected clients that the revocation refuses, on standard error.
fn name_clients(remote: &Remote, overview: &Overview, revoked: &RevokedIdentity) -> anyhow::Result<()> {
    let rows = clients_cut_off(remote, overview, revoked)?;
    for row in rows.iter().take(NAMED_CLIENTS_MAX) {
        let verb = if row.certificate_valid_from.is_some() { "cuts off" } else { "may cut off" };
        let address = row.address.as_deref().unwrap_or_default();
        let line = format!("This {verb} the client at {address}, with session {}.", row.id.0);
        print_error_line(Safe(&line).to_string());
    }
    if rows.len() > NAMED_CLIENTS_MAX {
        print_error_line(format!("It also cuts off {} more clients.", rows.len() - NAMED_CLIENTS_MAX));
    }
    Ok(())
}
