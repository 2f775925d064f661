//! Finds users of the admin commands `snapshot`, `restore` and `shed_connections`. Apache, and zkd up to 0.6.0, allow these by the
//! ACL of `/`. Now they need an operator, or `admin.backup.allowAnonymous`.

use std::path::Path;

use serde_json::Value;
use zkd_client::admin_api::http_client::{AdminUrl, Connector};
use zkd_client::admin_api::overview::Endpoint;
use zkd_core::config::Config;
use zkd_core::database::tree::Tree;
use zkd_core::wire::proto::Perms;

use super::cron_jobs;
use super::report::MigrationReport;

pub(super) const ALLOW_KEY: &str = "admin.backup.allowAnonymous";
/// With their aliases.
const COMMANDS: [&str; 6] = ["snapshot", "snap", "restore", "rest", "shed_connections", "shed"];
/// Nobody sets these unless they use the commands, except to turn them off.
const KEYS: [&str; 3] = ["admin.snapshot.enabled", "admin.restore.enabled", "admin.rateLimiterIntervalInMS"];
/// Only the commands raise these. A `snapshot` that succeeds raises no metric of its own.
const METRICS: [&str; 4] =
    ["cnt_restore_time", "restore_error_count", "restore_rate_limited_count", "snapshot_rate_limited_count"];

/// What the ACL of `/` gives to callers at the admin port.
#[derive(Debug, Default)]
pub(super) struct RootAcl {
    /// The schemes and IDs that have all permissions. The admin port knows no other schemes than these three.
    holders: Vec<(String, String)>,
    /// Whether everybody has all permissions, or can get them.
    is_open: bool,
}

impl RootAcl {
    pub(super) fn of(tree: &Tree) -> Self {
        let mut found = Self::default();
        let Some(root) = tree.find("/") else { return found };
        for entry in root.acl().entries().iter() {
            let (scheme, id) = (entry.scheme.as_deref().unwrap_or_default(), entry.id.as_deref().unwrap_or_default());
            if scheme == "world" || scheme == "ip" && id.ends_with("/0") {
                found.is_open |= entry.perms.intersects(Perms::ADMIN);
            } else if ["digest", "ip", "x509"].contains(&scheme) && entry.perms == Perms::ALL {
                found.holders.push((scheme.to_owned(), id.to_owned()));
            }
        }
        found
    }
}

/// The superusers and the operators, as schemes and IDs.
fn operators(config: &Config) -> Vec<(String, String)> {
    let mut all = config.admin.operators.clone();
    all.extend(config.super_digest.iter().map(|id| ("digest".to_owned(), id.clone())));
    all.extend(config.x509_super.iter().map(|id| ("x509".to_owned(), id.clone())));
    all
}

/// An identity as `admin.operators` takes it, without the hash of its password.
fn shown((scheme, id): &(String, String)) -> String {
    match id.split_once(':') {
        Some((user, _)) if scheme == "digest" => format!("digest:{user}:HASH"),
        Some(_) | None => format!("{scheme}:{id}"),
    }
}

/// The response to `monitor` of the server that has the admin port in `config`.
pub(super) fn ask_metrics(config: &Config) -> Option<Value> {
    let admin = &config.admin;
    let host = Endpoint::on_this_machine(admin.host.as_deref(), admin.port).host;
    let url = AdminUrl { commands: admin.command_url.clone(), ..AdminUrl::new(&host, admin.port, admin.force_https) };
    let connector = if url.secure { Connector::of_server(&config.tls).0 } else { Connector::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    runtime.block_on(connector.get(&url, "monitor")).ok()
}

/// Reports the signs of use. `config` includes the shared settings, and the jobs are below `root`.
pub(super) fn report(root: &Path, config: &Config, acl: &RootAcl, metrics: &Value, report: &mut MigrationReport) {
    if !config.admin.enabled || config.admin.allow_anonymous || config.admin.operators_by_root_acl {
        return;
    }
    let operators = operators(config);
    let holders: Vec<_> = acl.holders.iter().filter(|holder| !operators.contains(holder)).map(shown).collect();
    let is_set = |key: &str| config.written.effective().any(|(name, _)| name == key);
    // With `false` in the file, the owner has decided.
    let is_undecided = !is_set(ALLOW_KEY);
    let may_trust_acl = is_undecided && !holders.is_empty() && !acl.is_open && !config.skip_acl;
    // A second line would replace the first.
    let naming = if config.admin.operators.is_empty() {
        format!("admin.operators={}", holders.join(","))
    } else {
        format!("{} to admin.operators", holders.join(","))
    };
    let advice = if may_trust_acl {
        report.additions.push((ALLOW_KEY, "true"));
        format!("add {ALLOW_KEY}=true, which --fix does, or add {naming}")
    } else if holders.is_empty() {
        "name the caller with admin.operators=digest:USER:HASH, or with ip:ADDRESS or x509:SUBJECT".to_owned()
    } else {
        format!("add {naming}")
    };
    let finding = |sign: &str| {
        format!("{sign}, and zkd allows snapshot, restore and shed_connections only to operators; {advice}")
    };

    let mut signs = Vec::new();
    for job in cron_jobs::jobs(root) {
        let text = cron_jobs::texts(root, &job).concat();
        let Some(command) = called_command(&text, &config.admin.command_url) else { continue };
        let sign = format!("{} calls the admin command {command}", job.display());
        match is_operator(&text, &operators) {
            Some(true) => {}
            Some(false) => {
                report.problems.push(finding(&sign));
                report.fix_solves_problem |= may_trust_acl;
            }
            None => signs.push(sign),
        }
    }
    if !holders.is_empty() {
        signs.push(format!("the ACL of / gives all permissions to {}", holders.join(", ")));
    }
    // These do not say who calls, so they matter only while nobody could.
    if operators.is_empty() {
        let keys = config.written.effective().filter(|(key, value)| KEYS.contains(key) && *value != "false");
        signs.extend(keys.map(|(key, _)| format!("{key} is set")));
        let raised = METRICS.iter().filter(|name| metrics[**name].as_f64().is_some_and(|count| count > 0.0));
        signs.extend(raised.map(|name| format!("the metric {name} shows calls")));
    }
    if is_undecided && !signs.is_empty() {
        report.warnings.push(finding(&signs.join(", ")));
    }
}

/// The first of the [`COMMANDS`] that is in a URL in `text`. `prefix` is `admin.commandURL`.
fn called_command(text: &str, prefix: &str) -> Option<&'static str> {
    // A script may have the start of the URL in a variable. Only the header then tells the command from a directory.
    let has_login = text.to_ascii_lowercase().contains("authorization");
    let is_url = |word: &&str| has_login && word.contains('$') || word.contains(':');
    for word in text.split_whitespace().filter(is_url) {
        let Some((start, end)) = word.split('?').next().unwrap_or(word).rsplit_once('/') else { continue };
        let name = end.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let is_variable = has_login && start.starts_with('$') && !start.contains('/') && text.contains(prefix);
        if let Some(command) = COMMANDS.into_iter().find(|command| *command == name)
            && (start.ends_with(prefix) || is_variable)
        {
            return Some(command);
        }
    }
    None
}

/// Whether the header `Authorization` in a job's `text` is that of one of the `operators`. `None` if the text does not show it.
fn is_operator(text: &str, operators: &[(String, String)]) -> Option<bool> {
    if operators.is_empty() {
        return Some(false);
    }
    let (_, header) = text.split_once("Authorization:")?;
    let mut words = header.split_whitespace();
    let has_scheme = |wanted: &str| operators.iter().any(|(scheme, _)| scheme == wanted);
    match words.next()? {
        "digest" => {
            let (user, _) = words.next()?.split_once(':').filter(|(user, _)| !user.contains('$'))?;
            let start = format!("{user}:");
            Some(operators.iter().any(|(scheme, id)| scheme == "digest" && id.starts_with(&start)))
        }
        "ip" => Some(has_scheme("ip") || has_scheme("x509") && text.contains("--cert")),
        "x509" => Some(has_scheme("x509")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

    /// How many problems and warnings a host with this script, these lines in zoo.cfg and these metrics has.
    fn findings(script: &str, lines: &str, metrics: &Value) -> [usize; 2] {
        let root = tempfile::tempdir().expect("a directory");
        let units = root.path().join("etc/systemd/system");
        fs::create_dir_all(&units).expect("created");
        fs::write(units.join("save.service"), "[Service]\nExecStart=/save.sh\n").expect("written");
        fs::write(root.path().join("save.sh"), format!("#!/bin/sh\n{script}\n")).expect("written");
        let mut found = MigrationReport::default();
        let acl = RootAcl { holders: Vec::new(), is_open: true };
        report(root.path(), &Config::valid_part("zoo.cfg", lines, &[]), &acl, metrics, &mut found);
        assert!(found.additions.is_empty() && !format!("{found:?}").contains("hush"), "{found:?}");
        [found.problems.len(), found.warnings.len()]
    }

    #[test]
    fn a_job_is_a_problem_unless_it_is_an_operator() {
        let call =
            |login: &str| format!("curl -H 'Authorization: {login}' 'localhost:8080/commands/snap?streaming=true'");
        for (login, lines, expected) in [
            ("ip", "", [1, 0]),
            ("ip", SUPER, [1, 0]),
            ("ip", "admin.operators=ip:127.0.0.1", [0, 0]),
            ("ip", "admin.backup.allowAnonymous=true", [0, 0]),
            ("ip", "admin.enableServer=false", [0, 0]),
            ("digest ann:hush", SUPER, [1, 0]),
            ("digest super:hush", SUPER, [0, 0]),
            ("$LOGIN", "", [1, 0]),
            ("$LOGIN", SUPER, [0, 1]),
        ] {
            assert_eq!(findings(&call(login), lines, &Value::Null), expected, "{login} {lines}");
        }
        let script = "URL=http://zk:8080/commands\ncurl -X POST -H \"Authorization: ip\" \"${URL}/restore\"";
        assert_eq!(findings(script, "", &Value::Null), [1, 0]);
    }

    #[test]
    fn other_jobs_are_no_finding() {
        for script in [
            "curl localhost:8080/commands/stat",
            "# curl localhost:8080/commands/snapshot",
            "/opt/commands/snapshot; cp -r $DIR/snapshot /backup",
            "curl -H 'Authorization: Bearer x' https://db/api/snapshot $API/restore",
        ] {
            assert_eq!(findings(script, "", &Value::Null), [0, 0], "{script}");
        }
    }

    #[test]
    fn settings_and_metrics_are_a_warning_while_there_is_no_operator() {
        let used = json!({"cnt_restore_time": 1});
        assert_eq!(findings("", "", &used), [0, 1]);
        assert_eq!(findings("", "admin.snapshot.enabled=true", &Value::Null), [0, 1]);
        assert_eq!(findings("", SUPER, &used), [0, 0]);
        assert_eq!(findings("", "admin.snapshot.enabled=false", &json!({"cnt_restore_time": 0})), [0, 0]);
    }
}
