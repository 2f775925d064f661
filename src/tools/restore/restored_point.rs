//! Says which point a restore has reached, and which command reaches the same one on another host.

use std::ops::ControlFlow;
use std::path::Path;

use jiff::Timestamp;
use serde_json::{Value, json};
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::read_until::each_txn;
use zkd_core::shell_word::quoted;
use zkd_core::wire::ids::Zxid;
use zkd_io::terminal::safe_text::Safe;

use super::RestoreArgs;
use super::operators::Operators;
use crate::backup::store::Backup;
use crate::common::load::ACCEPT_LOSS_VARIABLE;
use crate::common::offline::{PointInTime, zoned_time};

/// The end of the database that a restore has read.
pub(super) struct RestoredPoint {
    zxid: Zxid,
    /// `None` for a data directory whose log lacks that txn.
    time_ms: Option<i64>,
    /// `None` for a data directory.
    backup: Option<Backup>,
    /// Selects the same point at any later time.
    absolute: PointInTime,
}

impl RestoredPoint {
    /// `zxid` is the last txn that was read from `disk` for the point in `args`.
    pub(super) fn find(args: &RestoreArgs, disk: &dyn Disk, zxid: Zxid) -> anyhow::Result<Self> {
        let asked = args.point.point();
        let mut time_ms = None;
        // If a log that the database did not need is damaged, only the time of the txn stays unknown.
        let _gaps = each_txn(disk, zxid, |entry| {
            if entry.header.zxid == zxid {
                time_ms = Some(entry.header.time_ms);
            }
            ControlFlow::Break(())
        });
        let by_zxid = PointInTime::After(zxid);
        let Some(catalog) = args.source.catalog.get() else {
            // Apache's snapshots can have txns after the zxid in their names, so only the log pins a point.
            let absolute = if time_ms.is_some() { by_zxid } else { asked };
            return Ok(Self { zxid, time_ms, backup: None, absolute });
        };
        let found_by_zxid = catalog.backup_for(&by_zxid).ok();
        let backup = match &found_by_zxid {
            // Searching for the deletion again would download the whole log.
            Some(backup) if matches!(asked, PointInTime::BeforeDelete(_)) => backup.clone(),
            _ => catalog.backup_for(&asked)?,
        };
        // Two histories can have the same zxid, and the backup that begins with it may be damaged.
        let is_pinned = found_by_zxid.is_some_and(|other| other.name() == backup.name());
        Ok(Self {
            zxid,
            time_ms: Some(time_ms.unwrap_or_else(|| backup.first_time().as_millisecond())),
            backup: Some(backup),
            absolute: if is_pinned { by_zxid } else { asked },
        })
    }

    pub(super) fn describe(&self) -> String {
        let time = match self.time_ms {
            Some(time_ms) => format!("of {}", zoned_time(time_ms)),
            None => "whose time is not in the source".to_owned(),
        };
        let backup = self.backup.as_ref().map(|backup| format!(", from the backup {}", Safe(backup.name())));
        format!("the restore point is transaction {}, {time}{}\n", self.zxid, backup.unwrap_or_default())
    }

    /// The same for JSON.
    pub(super) fn fields(&self) -> Value {
        let time = self.time_ms.and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok());
        json!({
            "last_zxid": self.zxid.to_string(),
            "time": time.map(|time| time.to_string()),
            "backup": self.backup.as_ref().map(Backup::name),
        })
    }

    /// The command of `args`, with the absolute point, and the `operators` that were chosen: all hosts must choose alike.
    pub(super) fn command(&self, args: &RestoreArgs, operators: Option<Operators>, needs_force: bool) -> String {
        let option = |name: &str, path: &Path| format!("{name} {}", quoted(&path.to_string_lossy()));
        let mut words = Vec::new();
        if let Some(backup) = &self.backup
            && backup.manifest().is_suspect
        {
            words.push(format!("{ACCEPT_LOSS_VARIABLE}={}", backup.loss_name()));
        }
        words.extend(["zkd restore".to_owned(), quoted(&args.source.source)]);
        words.extend(args.source.data_log_dir.iter().map(|dir| option("--data-log-dir", dir)));
        for file in &args.source.identity.identity_files {
            // A pipe, as in `<(age -d key.age)`, has no name that could be used again.
            words.push(option("--identity", if file.is_file() { file } else { Path::new("KEY_FILE") }));
        }
        words.extend(point_option(&self.absolute));
        let configs = args.target.config.iter().map(|file| option("--config", file));
        words.extend(configs.chain(args.target.data_dir.iter().map(|dir| option("--data-dir", dir))));
        words.extend(operators.map(|operators| operators.option().to_owned()));
        if args.old_protections {
            words.push("--old-protections".to_owned());
        }
        if args.force || needs_force {
            words.push("--force".to_owned());
        }
        Safe(&words.join(" ")).to_string()
    }
}

fn point_option(point: &PointInTime) -> Option<String> {
    Some(match point {
        PointInTime::Latest => return None,
        PointInTime::After(zxid) => format!("--zxid {zxid}"),
        PointInTime::Before(zxid) => format!("--before {zxid}"),
        PointInTime::Time(time_ms) => format!("--time {}", Timestamp::from_millisecond(*time_ms).ok()?),
        PointInTime::BeforeDelete(path) => format!("--before-delete {}", quoted(path)),
    })
}
