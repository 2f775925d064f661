//! Formats changes as a table, one per line. The output is streamed, so the columns have fixed widths.

use std::fmt::{self, Display, Formatter, Write};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use zkd_core::database::storage::read_until::LogGap;
use zkd_core::wire::proto::AclBytes;
use zkd_core::wire::txn::CreateKind;
use zkd_io::terminal::safe_text::{Safe, ShortData};

use super::change::{LoggedChange, MultiPosition, What};
use crate::common::acl_text::entry_text;
use crate::common::table::display_width;
use crate::common::values::show_time;

pub(super) const HEAD: &str = "TIME                     ZXID           SESSION             OPERATION        PATH                            DETAILS\n";

/// Writes lines of the table. Formatting a time is the slowest part, so the text of the last second is cached.
pub(super) struct TableWriter {
    with_data: bool,
    zone: TimeZone,
    second: i64,
    shown_second: String,
}

impl TableWriter {
    pub(super) fn new(with_data: bool) -> Self {
        Self { with_data, zone: TimeZone::system(), second: i64::MIN, shown_second: String::new() }
    }

    pub(super) fn change(&mut self, change: &LoggedChange<'_>, out: &mut String) -> fmt::Result {
        let LoggedChange { header, path, part, what, .. } = change;
        self.time(header.time_ms, out)?;
        write!(out, "  {:<13}  {:<18}  {:<15}", Padded(header.zxid), Padded(header.session), change.operation())?;
        write!(out, "  {:<30}  {}", Padded(Safe(path.unwrap_or("-"))), Details(what))?;
        if let Some(MultiPosition { number, of }) = part {
            let separator = if *what == What::Deleted { "" } else { ", " };
            write!(out, "{separator}part {number} of {of} of a multi")?;
        }
        if self.with_data
            && let What::Created { data: Some(data), .. } | What::Data { data: Some(data), .. } = what
        {
            write!(out, ": {}", ShortData(data))?;
        }
        out.truncate(out.trim_end_matches(' ').len());
        out.write_char('\n')
    }

    /// The same as [`show_time`].
    fn time(&mut self, time_ms: i64, out: &mut String) -> fmt::Result {
        let (second, ms) = (time_ms.div_euclid(1000), time_ms.rem_euclid(1000));
        if second != self.second {
            let Ok(time) = Timestamp::from_second(second) else { return out.write_str(&show_time(time_ms)) };
            self.second = second;
            self.shown_second = time.to_zoned_datetime(self.zone.clone()).strftime("%Y-%m-%d %H:%M:%S").to_string();
        }
        write!(out, "{}.{ms:03}", self.shown_second)
    }
}

/// The line for txns that are missing.
pub(super) fn gap(gap: LogGap, out: &mut String) -> fmt::Result {
    let LogGap { after, before } = gap;
    writeln!(
        out,
        "--- The txns between {after} and {before} are missing: this log cannot tell what they have changed. ---"
    )
}

struct Details<'a>(&'a What<'a>);

impl Display for Details<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let size = |data: &Option<&[u8]>| data.map_or(0, <[u8]>::len);
        match self.0 {
            What::Created { kind, data } => {
                match kind {
                    CreateKind::Persistent => f.write_str("persistent")?,
                    CreateKind::Ephemeral => f.write_str("ephemeral")?,
                    CreateKind::Container => f.write_str("container")?,
                    CreateKind::Ttl(ttl_ms) => write!(f, "TTL {ttl_ms} ms")?,
                }
                write!(f, ", {} bytes", size(data))
            }
            What::Deleted => Ok(()),
            What::DeletedWithSession => f.write_str("ephemeral of a session that has ended"),
            What::Data { data, version } => write!(f, "version {version}, {} bytes", size(data)),
            What::Acl { acl, version } => write!(f, "ACL version {version}: {}", Safe(&AclText(*acl).to_string())),
            What::Checked { version } => write!(f, "version {version}, not changed"),
            What::SessionCreated { timeout_ms } => write!(f, "timeout {timeout_ms} ms"),
            What::SessionClosed { ephemerals: Some(count) } => write!(f, "{count} ephemerals deleted"),
            What::SessionClosed { ephemerals: None } => {
                f.write_str("its ephemerals deleted, which the log does not name")
            }
            What::Failed(code) => write!(f, "nothing changed: {code:?}"),
        }
    }
}

/// An ACL as `zkCli.sh` takes it: `world:anyone:cdrwa`.
pub(super) struct AclText<'a>(pub(super) AclBytes<'a>);

impl Display for AclText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, (_, acl)) in self.0.iter().enumerate() {
            write!(f, "{}{}", if at > 0 { "," } else { "" }, entry_text(&acl))?;
        }
        Ok(())
    }
}

/// Pads a value to the width of a column, without allocating.
struct Padded<T>(T);

impl<T: Display> Display for Padded<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut counted = CountingWriter { to: f, columns: 0 };
        write!(counted, "{}", self.0)?;
        let (written, f) = (counted.columns, counted.to);
        match f.width() {
            Some(width) if width > written => write!(f, "{:1$}", "", width - written),
            _ => Ok(()),
        }
    }
}

struct CountingWriter<'a, 'f> {
    to: &'a mut Formatter<'f>,
    columns: usize,
}

impl Write for CountingWriter<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.columns += display_width(text);
        self.to.write_str(text)
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::{SessionId, Zxid};
    use zkd_core::wire::proto::{OPEN_ACL, OpCode};
    use zkd_core::wire::txn::TxnHeader;

    use super::*;

    #[test]
    fn a_line_has_what_changed_and_escapes_what_users_wrote() {
        let header = TxnHeader {
            session: SessionId(0x1_0000_1234_0000),
            cxid: 1,
            zxid: Zxid::new(1, 3),
            time_ms: 1_797_761_700_007,
            op: OpCode::CREATE,
        };
        let mut table = TableWriter::new(true);
        let mut line = |op, path, part, what| {
            let mut out = String::new();
            table.change(&LoggedChange { header: &header, op, path, part, what }, &mut out).expect("written");
            assert!(out.starts_with(&show_time(header.time_ms)), "{out}");
            out.split_off(23)
        };
        let created = What::Created { kind: CreateKind::Ephemeral, data: Some(b"a\nb") };
        let part = Some(MultiPosition { number: 2, of: 3 });
        assert_eq!(
            line(OpCode::CREATE, Some("/a"), part, created),
            "  0x100000003    0x1000012340000     create           /a                              ephemeral, 3 bytes, \
             part 2 of 3 of a multi: \"a\\nb\"\n"
        );
        let acl = What::Acl { acl: OPEN_ACL, version: 2 };
        assert!(line(OpCode::SET_ACL, Some("/\u{1b}"), None, acl).contains("  /\\u{1b}  "));
        assert!(line(OpCode::SET_ACL, Some("/a"), None, acl).ends_with("  ACL version 2: world:anyone:cdrwa\n"));
        assert!(line(OpCode::DELETE, Some("/a"), None, What::Deleted).ends_with("  /a\n"));
        assert!(line(OpCode::DELETE, Some("/a"), part, What::Deleted).ends_with("    part 2 of 3 of a multi\n"));
    }

    #[test]
    fn the_header_is_aligned_with_the_columns() {
        let places = [("TIME", 0), ("ZXID", 25), ("SESSION", 40), ("OPERATION", 60), ("PATH", 77), ("DETAILS", 109)];
        for (name, at) in places {
            assert_eq!(HEAD.find(name), Some(at), "{name}");
        }
    }
}
