//! Options that select a point in time in a database's history: a time, a transaction, or the deletion of a znode.

use clap::Args;
use zkd_core::wire::ids::Zxid;

use super::values::{path, time, zxid};
use crate::common::offline::PointInTime;

/// The point in time that the user requests; by default, the latest.
#[derive(Debug, Default, Args)]
#[group(multiple = false)]
pub(crate) struct PointInTimeArgs {
    /// Use the state at this time: 2026-12-20T10:15:00Z, "2026-12-20 10:15" in the local time zone,
    /// "2026-12-20 10:15 Europe/Berlin", "2h ago", or @1797761700 (Unix time).
    #[arg(long, value_name = "TIME", value_parser = time)]
    time: Option<i64>,
    /// Use the state immediately after this transaction, such as 0x100000003.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    zxid: Option<Zxid>,
    /// Use the state immediately before this transaction.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    before: Option<Zxid>,
    /// Use the state before the most recent deletion of this znode and its subtree.
    #[arg(long, value_name = "PATH", value_parser = path)]
    before_delete: Option<String>,
}

impl PointInTimeArgs {
    /// The selected point in time.
    pub(crate) fn point(&self) -> PointInTime {
        match self {
            Self { time: Some(time_ms), .. } => PointInTime::Time(*time_ms),
            Self { zxid: Some(zxid), .. } => PointInTime::After(*zxid),
            Self { before: Some(zxid), .. } => PointInTime::Before(*zxid),
            Self { before_delete: Some(path), .. } => PointInTime::BeforeDelete(path.clone()),
            _ => PointInTime::Latest,
        }
    }
}
