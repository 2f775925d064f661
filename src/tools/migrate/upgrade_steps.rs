//! Finds the changelog's upgrade steps that apply to this host, as far as its settings, files and jobs show.
//!
//! `data` finds those that concern the tree, and `admin_commands` the callers of `snapshot` and `restore`.

use std::fs;
use std::path::{Path, PathBuf};

use zkd_core::config::Config;
use zkd_core::database::storage::consent::INITIALIZE_FILE;
use zkd_core::database::storage::last_logged::read_last_logged;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::files::VERSION_DIR;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::ReadOnlyDisk;

use super::cron_jobs;
use super::report::MigrationReport;
use crate::backup::store::Location;
use crate::common::values;

/// How the modules were named in 0.6.0's filters, at their top level. `zkd::disk` and `zkd::net` still exist.
const REMOVED_MODULES: [&str; 7] =
    ["zkd::admin", "zkd::backup", "zkd::cli", "zkd::node", "zkd::peer", "zkd::pipeline", "zkd::zab"];

/// `config` includes the shared settings, the data end at `last_zxid`, and the jobs are below `root`.
pub(super) fn report(root: &Path, config: &Config, last_zxid: Option<Zxid>, report: &mut MigrationReport) {
    check_files(config, last_zxid, report);
    check_settings(config, report);
    let jobs = cron_jobs::jobs(root);
    let texts: Vec<_> = jobs.iter().map(|job| cron_jobs::texts(root, job).concat().replace("\\\n", " ")).collect();
    let encrypts = texts.iter().any(|text| text.contains("--recipient"));
    for (job, text) in jobs.iter().zip(&texts) {
        let findings = job_findings(text, config, encrypts);
        report.warnings.extend(findings.into_iter().map(|finding| format!("{} {finding}", job.display())));
    }
}

fn check_files(config: &Config, last_zxid: Option<Zxid>, report: &mut MigrationReport) {
    for saved in saved_directories(config) {
        if last_zxid.is_some_and(|last| last_txn_in(&saved) > Some(last.max(Zxid::ZERO))) {
            let effect = if config.is_distributed() {
                "this member would not vote until a leader has sent them"
            } else {
                "zkd would refuse to start, and name the command that serves them"
            };
            report.problems.push(format!(
                "{} has later transactions than {VERSION_DIR}, so {effect}; move it away if you do not need them",
                saved.display()
            ));
        }
    }
    let accept_tree = config.data_dir.join(VERSION_DIR).join("acceptTree");
    if accept_tree.exists() {
        report.warnings.push(format!("{} is ignored; {ACCEPT_A_LOSS}", accept_tree.display()));
    }
}

const ACCEPT_A_LOSS: &str = "to accept a loss, use the step that the server prints when it refuses";

/// The directories in which a server has saved its database, because its files were replaced while it ran.
fn saved_directories(config: &Config) -> Vec<PathBuf> {
    let entries = [&config.data_dir, config.log_dir()].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let start = format!("{VERSION_DIR}.saved.");
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&start)).map(|entry| entry.path()).collect()
}

fn last_txn_in(dir: &Path) -> Option<Zxid> {
    let disk = ReadOnlyDisk::with_files_in(dir.to_owned(), dir.to_owned()).ok()?;
    let snapshot = list_snapshots(&disk).ok()?.first().map(|file| file.zxid);
    snapshot.max(read_last_logged(&disk).ok()?.last.map(|logged| logged.zxid))
}

fn check_settings(config: &Config, report: &mut MigrationReport) {
    if let Some(module) = config.log_level.as_deref().and_then(removed_module) {
        report.warnings.push(format!("logLevel {}", matches_nothing(module)));
    }
    let admin = &config.admin;
    let has_https = admin.force_https || admin.port_unification;
    if config.tls.quorum && config.is_distributed() && admin.enabled && !has_https {
        report.notes.push(
            "the members use TLS and the admin server has no HTTPS, so the console sends no password to other members; set \
             admin.portUnification=true or admin.forceHttps=true"
                .to_owned(),
        );
    }
    if config.tls.quorum_settings.crl
        || config.tls.quorum_settings.ocsp
        || config.tls.client.crl
        || config.tls.client.ocsp
    {
        report.notes.push(
            "a certificate that its CA revokes also ends the connections that are open; replace any that is still in use".to_owned(),
        );
    }
    if config.quorum.peer_timeout_ms > Config::valid_part("", "", &[]).quorum.peer_timeout_ms {
        report.notes.push(
            "peerTimeoutMs is above its default, which delays a failover; outages of one member's link do not need that"
                .to_owned(),
        );
    }
}

/// The first module in a log filter, or in a text with one, that no longer exists.
fn removed_module(text: &str) -> Option<&'static str> {
    REMOVED_MODULES.into_iter().find(|module| {
        let mut rests = text.match_indices(module).map(|(at, _)| &text[at + module.len()..]);
        rests.any(|rest| !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_'))
    })
}

fn matches_nothing(module: &str) -> String {
    format!("names the module {module}, which matches nothing; use the names that the log lines have")
}

/// What no longer works in the `text` of a job and its scripts. `encrypts`: some job writes encrypted backups.
/// A location that cannot be read from here then counts as encrypted.
fn job_findings(text: &str, config: &Config, encrypts: bool) -> Vec<String> {
    let mut findings = Vec::from_iter(removed_module(text).map(matches_nothing));
    for command in text.split(['\n', '|', '&', ';']) {
        let words: Vec<_> = cron_jobs::words(command).collect();
        let has = |word: &str| words.contains(&word);
        if let Some(start) = words.iter().position(|word| is_zkd(word)) {
            findings.extend(refused_options(&words[start + 1..]));
            let has_key = has("--identity") || text.contains("ZKD_BACKUP_IDENTITY");
            let verifies = has("backup") && has("verify") && !has_key && !has("--checksums-only");
            if verifies && words[start + 1..].iter().find_map(|word| has_encrypted_backups(word)).unwrap_or(encrypts) {
                findings.push("verifies backups without a key, which fails for encrypted ones; add --identity or --checksums-only".to_owned());
            }
        }
        if deletes_several_paths(command) {
            findings.push(
                "gives the shell several paths to delete, which it refuses; remove all but the first, since 0.6.0 ignored the others".to_owned(),
            );
        }
        let names = |file: &str| words.iter().any(|word| Path::new(word).ends_with(file));
        let is_in_data = words.iter().any(|word| Path::new(word).starts_with(&config.data_dir));
        if names("acceptTree") || has("rm") && names("ensembleRecord") {
            findings.push(format!("creates acceptTree or deletes ensembleRecord; {ACCEPT_A_LOSS}"));
        } else if has("touch") && is_in_data && names(INITIALIZE_FILE) {
            findings.push(format!(
                "creates an empty {INITIALIZE_FILE}, which only declares a new database; {ACCEPT_A_LOSS}"
            ));
        }
    }
    let admits_addresses = config.admin.operators.iter().any(|(scheme, _)| scheme == "ip");
    // With that header, a client certificate is a login too.
    let has_only_address = text.contains("Authorization: ip") && !text.contains("--cert");
    if has_only_address && !admits_addresses && !config.admin.allow_anonymous {
        findings.push(
            "logs in by its address, which gives no operator rights unless admin.operators names it; use `sudo zkd`, or an \
             operator's password"
                .to_owned(),
        );
    }
    findings
}

/// Whether `command` passes a deletion to the shell with a surplus path, which 0.6.0 ignored.
fn deletes_several_paths(command: &str) -> bool {
    let before_redirections = command.split(['<', '>']).next().unwrap_or_default();
    let words = cron_jobs::words(before_redirections);
    let arguments = words.skip_while(|word| !is_zkd(word) && !word.ends_with("zkCli.sh"));
    let deletion = arguments.skip_while(|word| !["delete", "deleteall", "delquota"].contains(word));
    deletion.filter(|word| word.starts_with('/')).count() > 1
}

/// `None` unless `word` is a directory with backups. No bucket is asked, because the job's credentials are unknown.
fn has_encrypted_backups(word: &str) -> Option<bool> {
    if !word.starts_with('/') {
        return None;
    }
    let backups = Location::open(word).ok()?.catalog().ok()?.backups;
    (!backups.is_empty()).then(|| backups.iter().any(|backup| !backup.manifest().recipients.is_empty()))
}

/// Whether a word of a command is the binary, a variable named after it, or the one with the options of its backup service.
fn is_zkd(word: &str) -> bool {
    Path::new(word).ends_with("zkd") || ["$ZKD", "${ZKD}", "ZKD_BACKUP_OPTIONS"].contains(&word)
}

/// Why zkd would refuse these arguments, which 0.6.0 accepted.
fn refused_options(arguments: &[&str]) -> Vec<String> {
    let renews = arguments.windows(2).any(|pair| pair == ["cert", "renew"]);
    let refusal = |at: usize| {
        let option = arguments[at];
        let value = *arguments.get(at + 1)?;
        let is_literal = !value.contains('$');
        // The quotes are gone, so a time of day is a word of its own.
        let is_time_next = arguments.get(at + 2).is_some_and(|next| next.contains(':') || next.contains('$'));
        let why = match option {
            "--admin" => "write --server http://HOST:PORT".to_owned(),
            "--ca" if !renews => "write --cacert".to_owned(),
            "--timeout-ms" => "write --session-timeout, with a duration such as 30s".to_owned(),
            "--keep-for" if is_literal => values::retention(value).err()?.to_string(),
            "--zxid" | "--before" if is_literal => values::zxid(value).err()?.to_string(),
            "--time" if is_date(value) && !is_time_next => values::time(value).err()?.to_string(),
            _ => return None,
        };
        Some(format!("passes {option} in a form that zkd refuses: {why}"))
    };
    (0..arguments.len()).filter_map(refusal).collect()
}

fn is_date(word: &str) -> bool {
    word.parse::<jiff::civil::Date>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(text: &str, lines: &str) -> Vec<String> {
        job_findings(text, &Config::valid_part("zoo.cfg", &format!("dataDir=/data\n{lines}"), &[]), true)
    }

    #[test]
    fn jobs_that_would_fail_are_named_with_the_step() {
        for (job, step) in [
            ("0 * * * * root /usr/bin/zkd backup /b --admin zk1:8080", "--server"),
            ("ExecStart=/usr/bin/zkd status --ca=/etc/ca.pem zk1:2281", "--cacert"),
            ("cd /b && $ZKD bench --timeout-ms 30000", "--session-timeout"),
            ("zkd backup /b --keep-for 6m > /dev/null", "--keep-for"),
            ("zkd export /b / --zxid 100000003", "--zxid"),
            ("zkd export /b / --time 2026-12-20 --output /e", "23:59"),
            ("/opt/zk/bin/zkCli.sh -server zk1 deleteall /a /b > /dev/null", "several paths"),
            ("zkd backup verify /b || mail root", "--identity"),
            ("Environment=RUST_LOG=info,zkd::peer::leading=debug", "zkd::peer"),
            ("touch /data/version-2/acceptTree", "accept a loss"),
            ("touch /data/initialize", "accept a loss"),
            ("rm -f $DIR/ensembleRecord", "accept a loss"),
            ("curl -H Authorization: ip -X POST localhost:8080/commands/drain", "admin.operators"),
        ] {
            let found = findings(job, "");
            assert!(found.len() == 1 && found[0].contains(step), "{job}: {found:?}");
        }
    }

    #[test]
    fn the_backup_service_and_scripts_without_a_path_are_read() {
        let root = tempfile::tempdir().expect("a directory");
        for (name, text) in [
            ("etc/default/zkd-backup", "ZKD_BACKUP_OPTIONS=\"--keep-for 6m\"\n"),
            ("etc/cron.d/zk", "0 1 * * * root nightly.sh\n0 2 * * * root zkd cli delete /a;/bin/true\n"),
            ("usr/local/bin/nightly.sh", "#!/bin/sh\nzkd backup /b --admin zk1:8080\n"),
        ] {
            let file = root.path().join(name);
            fs::create_dir_all(file.parent().expect("a parent")).and_then(|()| fs::write(file, text)).expect("written");
        }
        let mut found = MigrationReport::default();
        report(root.path(), &Config::valid_part("zoo.cfg", "dataDir=/data\n", &[]), None, &mut found);
        let has = |start: &str| found.warnings.iter().any(|warning| warning.contains(start));
        assert!(has("zkd-backup passes --keep-for") && has("cron.d/zk passes --admin"), "{:?}", found.warnings);
        assert!(!has("several paths"), "a semicolon ends the command");
    }

    #[test]
    fn jobs_that_go_on_working_are_not() {
        for job in [
            "zkd cert renew --ca --dir /etc/ca",
            "zkd init --admin-port 8080 zk1",
            "zkd backup /b --keep-for 30d; zkd backup /c --keep-for $DAYS",
            "zkd export /b / --time 2026-12-20 10:15; zkd export /b / --time 2026-12-20T10:15:00Z",
            "zkd export /b / --time 2026-12-20 $HOUR; zkd export /b / --time 2h ago",
            "zkd cli deleteall /a -b 100 > /dev/null 2> /var/log/errors",
            "other delete /a /b",
            "zkd backup verify /b --checksums-only",
            "ZKD_BACKUP_IDENTITY=/key\nzkd backup verify /b",
            "zkd status zk1:2181 | other --admin root --ca ca.pem",
            "RUST_LOG=zkd::client=debug,zkd::replication::peer=debug",
            "touch /var/lib/other/initialize",
            "curl --cert backup.pem -H Authorization: ip https://zk1:8080/commands/snapshot",
        ] {
            assert_eq!(findings(job, ""), [""; 0], "{job}");
        }
        assert_eq!(findings("curl -H Authorization: ip zk:8080", "admin.operators=ip:127.0.0.1"), [""; 0]);
    }
}
