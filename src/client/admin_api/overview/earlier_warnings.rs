//! The warnings of releases that report only texts: those up to the early build of 0.6.0. Their wording can no longer change.

use zkd_core::metrics::WarningKind;

/// How the texts begin.
const STARTS: [(&str, WarningKind); 19] = [
    ("uses ", WarningKind::ClientData),
    ("is running out of sequence numbers", WarningKind::ClientData),
    ("refuses writes of ", WarningKind::ClientData),
    ("lags ", WarningKind::Lag),
    ("is filling its disk", WarningKind::Disk),
    ("has no room on its disk", WarningKind::Disk),
    ("keeps fewer snapshots", WarningKind::Disk),
    ("has no free inodes", WarningKind::Disk),
    ("has only ", WarningKind::Disk),
    ("has a disk that does not respond", WarningKind::Disk),
    ("has a tree ", WarningKind::Tree),
    ("has a damaged database", WarningKind::Tree),
    ("could not rejoin after a restart", WarningKind::EndangersRestart),
    ("has a certificate that clients refuse", WarningKind::EndangersRestart),
    ("does not use its new certificate", WarningKind::EndangersRestart),
    ("cannot read its changed keys or certificates", WarningKind::EndangersRestart),
    ("cannot reconnect to", WarningKind::CannotReconnect),
    ("no longer trusts its own certificate", WarningKind::CannotReconnect),
    ("has a revoked certificate", WarningKind::Revoked),
];

pub(super) fn kind_of(text: &str) -> WarningKind {
    // What follows a semicolon or a quotation mark can be the name of a znode.
    let own_words = text.split([';', '"']).next().unwrap_or_default();
    if own_words.starts_with("uses ") && own_words.ends_with(" for watches") {
        return WarningKind::ClientWatches;
    }
    let known = STARTS.into_iter().find(|(start, _)| text.starts_with(start));
    known.map_or(WarningKind::Other, |(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_earlier_releases_have_their_kinds() {
        for (text, expected) in [
            ("uses 90 % of the 1.0 MiB for data; \"/a for watches\" has grown to 0.9 MiB", WarningKind::ClientData),
            (
                "uses 90 % of the 1.0 MiB for watches; the client 127.0.0.1:1 watches 1 paths",
                WarningKind::ClientWatches,
            ),
            ("refuses writes of the application a, whose quota at \"/a\" is full", WarningKind::ClientData),
            ("has no room on its disk for another snapshot", WarningKind::Disk),
            ("has a tree that differs from that of a quorum, and does not repair itself", WarningKind::Tree),
            (
                "cannot read its changed keys or certificates: see its log before a restart",
                WarningKind::EndangersRestart,
            ),
            (
                "cannot reconnect to the other servers, because they refuse its certificate (x)",
                WarningKind::CannotReconnect,
            ),
            ("has a revoked certificate: give it a new one", WarningKind::Revoked),
            ("has a damaged file that its next start would need (uses a)", WarningKind::Other),
            ("has an expired certificate or CA", WarningKind::Other),
        ] {
            assert_eq!(kind_of(text), expected, "{text}");
        }
    }
}
