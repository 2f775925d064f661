//! `zkd backup list`, and the table of backups and gaps that `zkd backup verify` prints too.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use indicatif::HumanBytes;
use serde_json::{Value, json};
use zkd_io::terminal::print_text;
use zkd_io::terminal::safe_text::{Safe, json_document};

use crate::backup::store::{Backup, Catalog, Location, Period, Timeline, show_keys};
use crate::common::contract::wants_json;
use crate::common::offline::zoned_time;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// The backup location: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[arg(value_name = "LOCATION")]
    pub(super) location: String,
    /// Print JSON [env: ZKD_JSON]
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) fn list(args: &ListArgs) -> anyhow::Result<ExitCode> {
    let catalog = Location::open(&args.location)?.catalog()?;
    print(args, &catalog, &catalog.backups.iter().map(|backup| (backup, None)).collect::<Vec<_>>())?;
    catalog.print_warnings();
    // A script would take the first of the list for the newest. A running backup lacks its manifest for a moment.
    if let Some(newer) = catalog.unreadable_after_latest().find(|folder| !folder.lacks_manifest()) {
        bail!("the list lacks {}, which may be the newest backup", Safe(newer.name()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints some backups of a catalog, with what was found in them.
pub(super) fn print(args: &ListArgs, catalog: &Catalog, backups: &[(&Backup, Option<String>)]) -> anyhow::Result<()> {
    let timeline = Timeline(&catalog.backups);
    if wants_json(args.json)? {
        let list: Vec<_> = backups.iter().map(|(backup, state)| to_json(timeline, backup, state.as_deref())).collect();
        print_text(&json_document(&list)?);
        return Ok(());
    }
    if backups.is_empty() {
        print_text(&format!("{}\n", catalog.no_backup()));
        return Ok(());
    }
    let mut text = format!("{:<18} {:<30} {:<30} {:<18} {:>11}", "BACKUP", "FROM", "TO", "LAST TXN", "SIZE");
    text.push_str(if backups.iter().any(|(_, state)| state.is_some()) { "  STATE\n" } else { "  SERVER\n" });
    for (backup, state) in backups {
        let [from, to] = [backup.first_time(), backup.complete_until()].map(|time| zoned_time(time.as_millisecond()));
        let last = backup.last_zxid().to_string();
        let size = HumanBytes(backup.bytes()).to_string();
        let end = Safe(state.as_deref().unwrap_or(&backup.manifest().server));
        let name = Safe(backup.name()).to_string();
        // A string takes all that is written to it.
        let _ = writeln!(text, "{name:<18} {from:<30} {to:<30} {last:<18} {size:>11}  {end}");
        if state.is_none() && !backup.manifest().recipients.is_empty() {
            let _ = writeln!(text, "  encrypted to {}", show_keys(&backup.manifest().recipients));
        }
        if state.is_none() && backup.manifest().is_suspect {
            text.push_str("  suspect: its server's tree had failed its digest check\n");
        }
        if let Some(gap) = timeline.gap_before(backup) {
            let older = timeline.older_than(backup).first();
            let is_other = older.is_some_and(|older| older.ensemble() != backup.ensemble());
            let note = if is_other { "; the backup below is of another ensemble" } else { "" };
            let _ = writeln!(text, "  gap {gap}{note}");
        }
    }
    print_text(&text);
    Ok(())
}

fn to_json(timeline: Timeline<'_>, backup: &Backup, state: Option<&str>) -> Value {
    let gap = timeline.gap_before(backup).map(|Period { from, to }| {
        json!({
            "from_time": from.0.to_string(),
            "from_zxid": from.1.to_string(),
            "to_time": to.0.to_string(),
            "to_zxid": to.1.to_string(),
        })
    });
    let mut value = json!({
        "name": backup.name(),
        "first_zxid": backup.first_zxid().to_string(),
        "last_zxid": backup.last_zxid().to_string(),
        "first_time": backup.first_time().to_string(),
        "last_time": backup.last_time().to_string(),
        "complete_until": backup.complete_until().to_string(),
        "gap_before": gap,
        "ensemble": backup.ensemble(),
        "recipients": backup.manifest().recipients,
        "suspect": backup.manifest().is_suspect,
        "bytes": backup.bytes(),
        "server": backup.manifest().server,
        "created": backup.manifest().created.to_string(),
    });
    if let Some(state) = state {
        value["state"] = state.into();
    }
    value
}
