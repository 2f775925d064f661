//! The sentences of a verdict, each with what it is about. The console colours its tiles by them, and judges nothing itself.

use serde::Serialize;
use zkd_core::metrics::WarningKind;

use super::Member;

/// One thing that needs an operator's attention.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct Finding {
    /// The `myid` of the member that it concerns. `None` for the whole ensemble, which a standalone server is.
    pub member: Option<i64>,
    /// What it is about.
    pub subject: Subject,
    /// How serious it is.
    pub severity: Severity,
    /// The sentence, as `zkd status` prints it.
    pub text: String,
}

impl Finding {
    /// `predicate` continues the member's name.
    pub(super) fn of_member(member: &Member, subject: Subject, severity: Severity, predicate: &str) -> Self {
        Self { member: member.id, subject, severity, text: format!("{} {predicate}.", member.name()) }
    }

    pub(super) const fn of_ensemble(subject: Subject, severity: Severity, text: String) -> Self {
        Self { member: None, subject, severity, text }
    }
}

/// The figure that a finding is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum Subject {
    /// Whether the ensemble is writable, and would stay so after a failure.
    Quorum,
    /// Whether a member serves clients.
    Service,
    /// How far a member is behind the leader.
    Lag,
    /// The time of a log flush.
    Flush,
    /// The free space or inodes of a disk.
    Disk,
    /// The znodes: their size, their quotas, and whether the members agree on them.
    Data,
    /// The memory of the watches.
    Watches,
    /// The age of the last backup.
    Backup,
    /// Anything that has no figure, such as a certificate or a setting.
    Other,
}

impl From<WarningKind> for Subject {
    fn from(kind: WarningKind) -> Self {
        match kind {
            WarningKind::ClientData | WarningKind::Tree => Self::Data,
            WarningKind::ClientWatches => Self::Watches,
            WarningKind::Lag => Self::Lag,
            WarningKind::Disk => Self::Disk,
            WarningKind::EndangersRestart
            | WarningKind::CannotReconnect
            | WarningKind::Revoked
            | WarningKind::Other => Self::Other,
        }
    }
}

/// How serious a finding is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum Severity {
    /// It leaves the verdict's level alone.
    Notice,
    /// The member or the ensemble still does its work.
    Warning,
    /// It does not.
    Failure,
}

#[cfg(test)]
mod tests {
    use zkd_core::metrics::Warning;

    use super::*;

    #[test]
    fn a_warning_is_about_the_figure_that_it_names() {
        let text = || "/a for watches".to_owned();
        let client = ([127, 0, 0, 1], 1).into();
        for (warning, expected) in [
            (Warning::DataNearLimit { percent: 90, max: 1, growing: Some((text(), 1)) }, Subject::Data),
            (Warning::WatchesNearLimit { percent: 90, max: 1, client, paths: 1 }, Subject::Watches),
            (Warning::FullQuota { name: "app".to_owned(), path: text() }, Subject::Data),
            (Warning::ShortOfSequenceNumbers { parent: text() }, Subject::Data),
            (Warning::Outvoted, Subject::Data),
            (Warning::DigestDiffers, Subject::Data),
            (Warning::Repairing { reason: text() }, Subject::Data),
            (Warning::Lags { lag: zkd_core::time::Millis(7000) }, Subject::Lag),
            (Warning::NeedsPurge, Subject::Disk),
            (Warning::NoRoomForSnapshot, Subject::Disk),
            (Warning::RetainsFewerSnapshots, Subject::Disk),
            (Warning::ShortOfInodes { free: 0 }, Subject::Disk),
            (Warning::ShortOfInodes { free: 7 }, Subject::Disk),
            (Warning::KeepsOldCertificate, Subject::Other),
        ] {
            assert_eq!(Subject::from(warning.kind()), expected, "{warning:?}");
        }
    }
}
