//! Options that name a moment in the history of a database: a time, a transaction, or the deletion of a znode.

use clap::Args;

use super::values::{path, time, zxid};
use crate::tools::offline::Moment;
use crate::wire::ids::Zxid;

/// The moment that a user asks for; without an option, the latest.
#[derive(Debug, Default, Args)]
#[group(multiple = false)]
pub(super) struct PointInTimeArgs {
    /// At this time: 2026-12-20T10:15:00Z, or 2026-12-20 10:15 in the time zone of this machine.
    #[arg(long, value_name = "TIME", value_parser = time)]
    time: Option<i64>,
    /// Right after this transaction.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    zxid: Option<Zxid>,
    /// Right before this transaction.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    before: Option<Zxid>,
    /// Before this znode, and what was below it, was deleted for the last time.
    #[arg(long, value_name = "PATH", value_parser = path)]
    before_delete: Option<String>,
}

impl PointInTimeArgs {
    /// The moment.
    pub(super) fn point(&self) -> Moment {
        match self {
            Self { time: Some(time_ms), .. } => Moment::Time(*time_ms),
            Self { zxid: Some(zxid), .. } => Moment::After(*zxid),
            Self { before: Some(zxid), .. } => Moment::Before(*zxid),
            Self { before_delete: Some(path), .. } => Moment::BeforeDelete(path.clone()),
            _ => Moment::Latest,
        }
    }
}
