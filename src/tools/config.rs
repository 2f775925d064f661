//! `zkd config`: shows and changes the settings that an ensemble shares.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use serde::Serialize;
use zkd_client::admin_api::overview::server_names;
use zkd_client::admin_api::{
    Action, AdoptProtections, GetSetting, ListSettings, ListedSetting, SetPassword, SetSetting, SettingsChanged,
    UnsetSetting,
};
use zkd_core::config::{HIDDEN, Key, KeyDefault, SharedSettings, ValueContext, key_value};
use zkd_io::disk::replace_file;
use zkd_io::terminal::safe_text::{Safe, json_document};
use zkd_io::terminal::{print_error_line, print_text};

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::deployment::{SUPER_AUTH, new_super_login, update_directory};
use crate::common::remote::{any_member, value_context};
use crate::common::table::align;
use crate::common::values::{self, read_logins};

#[derive(Debug, Args)]
pub struct SettingsArgs {
    #[command(subcommand)]
    command: SettingsCommand,
}

#[derive(Debug, Subcommand)]
enum SettingsCommand {
    /// List the settings that can be shared or must match, and where each value comes from.
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Print the value of one key that is in effect, or its default.
    ///
    /// The exit status is 1, and no value is printed, if the key has none, if it is a secret, or if the members that respond have
    /// different values.
    Get {
        /// A key of zoo.cfg.
        #[arg(id = "setting", value_name = "KEY")]
        key: String,
        /// Ask only this member.
        #[arg(long, value_name = "ID")]
        member: Option<i64>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Set a value for all members, present and future. It takes precedence over their own configuration.
    #[command(after_help = format!(
        "Keys: {}.\n\nExamples:\n  zkd config set maxClientCnxns=200\n  zkd config set audit.enable true",
        Key::names_of(|key| key.is_shared).join(", ")
    ))]
    Set {
        /// A key of zoo.cfg, or KEY=VALUE.
        #[arg(id = "setting", value_name = "KEY")]
        key: String,
        /// The value, as in zoo.cfg.
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        /// Proceed even if a member is down, would ignore the setting or be locked out by it, or if a value of sessionSecret is dropped.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: SettingsChangeArgs,
    },
    /// Remove a shared value, so that each member's own value applies again.
    Unset {
        /// The key.
        #[arg(id = "setting", value_name = "KEY")]
        key: String,
        /// Proceed even if a password or an operator in a member's zoo.cfg applies again, or if a value of sessionSecret is dropped.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: SettingsChangeArgs,
    },
    /// Change the superuser's password on all members.
    ///
    /// The new password is random, unless you use --from. It replaces super.auth beside the client configuration; if there is no
    /// such file, a random one is printed.
    Password {
        /// Read the new login from this file, as digest:super:PASSWORD.
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
        /// Proceed even if a member is down, or would keep the old password.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: SettingsChangeArgs,
    },
    /// Store the security settings that members have kept from before a restore or repair, and that the ensemble lacks.
    ///
    /// zkd status says when this is needed. Without a KEY, it stores only revocations and rules that refuse more, and lists the
    /// remaining differences.
    Adopt {
        /// Also store this key as the member has it, even if that admits somebody. It needs --member.
        #[arg(id = "setting", value_name = "KEY", requires = "member")]
        keys: Vec<String>,
        /// Ask only this member.
        #[arg(long, value_name = "ID")]
        member: Option<i64>,
        /// Store nothing, and make the members forget what they have kept.
        #[arg(long, conflicts_with = "setting")]
        discard: bool,
        #[command(flatten)]
        change: SettingsChangeArgs,
    },
}

#[derive(Debug, Args)]
struct SettingsChangeArgs {
    /// Only check the change.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &SettingsArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        SettingsCommand::List { connect } => list(connect),
        SettingsCommand::Get { key, member, connect } => get(bare_key(key)?, *member, connect),
        SettingsCommand::Set { key, value, force, change } => {
            let (key, value) = match value {
                Some(value) => (key.trim_end_matches('=').to_owned(), value.clone()),
                None => key_value(key).map_err(anyhow::Error::msg)?,
            };
            // The server judges all other keys, because it may know more of them.
            let name = SharedSettings::key(&key);
            send(&change.connect, |context| {
                let value =
                    if SharedSettings::can_have(name) { values::setting(name, &value, context)? } else { value };
                Ok(SetSetting { key: key.clone(), value, force: *force, dry_run: change.dry_run })
            })
        }
        SettingsCommand::Unset { key, force, change } => send(&change.connect, |_| {
            Ok(UnsetSetting { key: bare_key(key)?.to_owned(), force: *force, dry_run: change.dry_run })
        }),
        SettingsCommand::Password { from, force, change } => change_password(from.as_ref(), *force, change),
        SettingsCommand::Adopt { keys, member, discard, change } => {
            let request = AdoptProtections { keys: keys.clone(), discard: *discard, dry_run: change.dry_run };
            adopt(&request, *member, &change.connect)
        }
    }
}

fn adopt(request: &AdoptProtections, member: Option<i64>, connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let remote = connect.open()?;
    let (results, is_complete) = remote.ask_members(&remote.overview()?, member, request)?;
    let mut lines = Vec::new();
    for (id, result) in &results {
        let server = id.map(|id| format!("Server {id}: ")).unwrap_or_default();
        lines.extend(result.message.lines().map(|line| format!("{server}{line}")));
    }
    let changed = results.iter().any(|(_, result)| result.changed);
    let outcome = Outcome::new(changed, lines.join("\n"));
    remote.report(if is_complete { outcome } else { outcome.failing(1, "not every member could be asked") })
}

/// A value after the key may be a secret, so the error does not show it.
fn bare_key(text: &str) -> anyhow::Result<&str> {
    ensure!(!text.contains('='), "expected only a key, without = and a value");
    Ok(SharedSettings::key(text))
}

fn send<A: Action<Response = SettingsChanged>>(
    connect: &ConnectArgs,
    request: impl FnOnce(ValueContext) -> anyhow::Result<A>,
) -> anyhow::Result<ExitCode> {
    let remote = connect.open()?;
    let overview = remote.overview()?;
    let member = any_member(&overview, None)?;
    remote.report(remote.change_settings(member, &request(value_context(member))?)?)
}

fn change_password(from: Option<&PathBuf>, force: bool, change: &SettingsChangeArgs) -> anyhow::Result<ExitCode> {
    let login = match from {
        None => new_super_login()?.to_string(),
        Some(file) => match &*read_logins(file)? {
            [login] if login.scheme == "digest" => login.data.to_string(),
            _ => bail!("{} must have one line of the form digest:super:PASSWORD", file.display()),
        },
    };
    let remote = change.connect.open()?;
    let overview = remote.overview()?;
    let member = any_member(&overview, None)?;
    let set = |dry_run| remote.change_settings(member, &SetPassword { login: login.clone(), force, dry_run });
    let checked = set(true)?;
    if change.dry_run {
        return remote.report(checked);
    }
    // The change may take effect although its response is lost, so the password is saved first.
    let line = format!("digest:{login}\n");
    let file = change.connect.client_file().map(|file| file.with_file_name(SUPER_AUTH));
    let Some(file) = file.filter(|file| file.is_file()) else {
        if from.is_none() {
            print_error_line(format!("The new login is {}", line.trim_end()));
        }
        return remote.report(set(false)?);
    };
    let new = file.with_extension("auth.new");
    replace_file(&new, &file, line.as_bytes()).with_context(|| format!("write {}", new.display()))?;
    let outcome = set(false).with_context(|| format!("the password in {} may not be in force", new.display()))?;
    fs::rename(&new, &file).with_context(|| format!("the new password is in force; rename {}", new.display()))?;
    update_directory(&file);
    print_error_line(format!("The new login is in {}.", file.display()));
    remote.report(outcome)
}

/// A value, and the members that have it from the same origin.
#[derive(Serialize)]
struct SettingRow {
    #[serde(flatten)]
    setting: ListedSetting,
    servers: Vec<i64>,
}

fn get(key: &str, member: Option<i64>, connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let row = Key::typed(key).map_err(anyhow::Error::msg)?;
    ensure!(!row.is_membership(), "{key} is part of the membership, which `zkd member list` shows");
    let remote = connect.open()?;
    let (mut all, mut is_hidden) = (BTreeMap::<_, Vec<_>>::new(), false);
    for (id, shown) in remote.ask_members(&remote.overview()?, member, &GetSetting { key: key.to_owned() })?.0 {
        is_hidden |= shown.hidden;
        all.entry(shown.setting.value).or_default().extend(id);
    }
    ensure!(!is_hidden, "{key} is set, but its value is a secret or contains one; `zkd config list` shows the rest");
    let describe = |(value, ids): (&Option<String>, &Vec<i64>)| {
        format!("{} on {}", value.as_deref().unwrap_or("not set"), server_names(ids))
    };
    ensure!(
        all.len() < 2,
        "{key} differs: {}; choose one with --member",
        all.iter().map(describe).collect::<Vec<_>>().join("; ")
    );
    let (value, servers) = all.pop_first().with_context(|| format!("no member has reported its value of {key}"))?;
    let value = value.with_context(|| match row.default {
        KeyDefault::Described(words) => format!("{key} is not set (default: {})", words.replace('`', "")),
        KeyDefault::Unset | KeyDefault::Value(_) => format!("{key} is not set"),
    })?;
    let json = serde_json::json!({ "key": key, "value": value, "servers": servers });
    print_text(&if remote.json { json_document(&json)? } else { format!("{}\n", Safe(&value)) });
    Ok(ExitCode::SUCCESS)
}

fn list(connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let remote = connect.open()?;
    let (lists, is_complete) = remote.ask_members(&remote.overview()?, None, &ListSettings { own: false })?;
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (id, list) in lists {
        for one in list.settings {
            all.entry(one).or_default().extend(id);
        }
    }
    let rows: Vec<_> = all.into_iter().map(|(setting, servers)| SettingRow { setting, servers }).collect();
    if remote.json {
        print_text(&json_document(&serde_json::json!({ "settings": rows }))?);
    } else if !rows.is_empty() {
        let head = ["KEY", "VALUE", "FROM", "SERVERS"].map(str::to_owned).to_vec();
        let lines: Vec<_> = std::iter::once(head).chain(rows.into_iter().map(cells)).collect();
        print_text(&format!("{}\nWhere a key is not listed, its default applies.\n", align(&lines)));
    }
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn cells(SettingRow { setting, servers }: SettingRow) -> Vec<String> {
    let servers = servers.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
    let value = setting.value.or(setting.redacted).unwrap_or_else(|| HIDDEN.to_owned());
    vec![setting.key, value, setting.origin.name().to_owned(), servers]
}
