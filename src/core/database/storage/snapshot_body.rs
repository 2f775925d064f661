//! The body of a snapshot: sessions, ACL table, znodes and a terminator (storage.md 3.2).
//!
//! A leader sends the same bytes after SNAP. So the parser accepts chunks of any size and tells when it needs more: it
//! works for files and for sockets.

use std::fmt;

use bytes::BufMut;

use crate::database::tree::StoredStat;
use crate::wire::ids::SessionId;
use crate::wire::jute::{JuteError, JuteWrite, Parsed, buffer, int, long, text};
use crate::wire::proto::AclBytes;

/// Receives the content of a snapshot, in the order of the file.
pub trait SnapshotSink {
    /// Called first, with the size of the snapshot in bytes, if that is known.
    fn expect_bytes(&mut self, _bytes: u64) {}

    /// A session and its timeout, ms.
    fn session(&mut self, id: SessionId, timeout_ms: i32);

    /// An entry of the ACL table. The key is valid only in this snapshot.
    fn acl(&mut self, key: i64, acl: AclBytes<'_>);

    /// A znode; its parent comes before it. The path of the root is empty. The znode replaces a built-in one of the
    /// same path.
    ///
    /// # Errors
    /// Why the znode does not fit. The whole snapshot is then bad.
    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String>;

    /// Several znodes at once, for a sink that parses them itself with [`each_znode`].
    ///
    /// # Errors
    /// As [`each_znode`].
    fn znodes(&mut self, records: &[u8]) -> Result<(), (usize, SnapshotBodyFault)> {
        each_znode(records, |path, data, acl_key, stat| self.znode(path, data, acl_key, stat))
    }

    /// There are no more znodes.
    ///
    /// # Errors
    /// Why an earlier znode does not fit, if that was found only now.
    fn end(&mut self) -> Result<(), String> {
        Ok(())
    }
}

/// Why a body cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub enum SnapshotBodyFault {
    /// A record cannot be parsed.
    Record(JuteError),
    /// The [`SnapshotSink`] has refused a znode.
    Refused(String),
}

impl fmt::Display for SnapshotBodyFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotBodyFault::Record(error) => error.fmt(f),
            SnapshotBodyFault::Refused(reason) => f.write_str(reason),
        }
    }
}

/// Whether the whole body was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyProgress {
    /// The bytes end inside a record: call again with the rest of the record and more.
    More,
    /// The terminator was read.
    Done,
}

/// Parses a body chunk by chunk.
#[derive(Debug, Default)]
pub struct SnapshotBodyReader {
    section: Section,
}

#[derive(Clone, Copy, Debug, Default)]
enum Section {
    #[default]
    SessionCount,
    Sessions(i32),
    AclCount,
    Acls(i32),
    Nodes,
    Done,
}

impl SnapshotBodyReader {
    /// A parser at the first byte of a body.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads all complete records of `input`. Returns how many bytes they have.
    ///
    /// # Errors
    /// The number of good bytes, and what is wrong after them.
    pub fn read(
        &mut self,
        input: &[u8],
        sink: &mut impl SnapshotSink,
    ) -> Result<(usize, BodyProgress), (usize, SnapshotBodyFault)> {
        let mut rest = input;
        loop {
            if matches!(self.section, Section::Nodes) {
                let start = input.len() - rest.len();
                let records = whole_znodes(rest);
                if !records.is_empty() {
                    sink.znodes(records).map_err(|(offset, fault)| (start + offset, fault))?;
                    rest = &rest[records.len()..];
                }
            }
            match self.record(rest, sink) {
                Ok(Some(left)) => rest = left,
                Ok(None) => {
                    let progress =
                        if matches!(self.section, Section::Done) { BodyProgress::Done } else { BodyProgress::More };
                    return Ok((input.len() - rest.len(), progress));
                }
                Err(fault) => return Err((input.len() - rest.len(), fault)),
            }
        }
    }

    /// Reads one record. Returns `None` if the record is not complete, or the body has ended.
    fn record<'a>(
        &mut self,
        input: &'a [u8],
        sink: &mut impl SnapshotSink,
    ) -> Result<Option<&'a [u8]>, SnapshotBodyFault> {
        match self.section {
            Section::SessionCount => {
                let Some((rest, count)) = whole(count(input))? else { return Ok(None) };
                self.section = Section::Sessions(count);
                Ok(Some(rest))
            }
            Section::Sessions(0) => {
                self.section = Section::AclCount;
                Ok(Some(input))
            }
            Section::Sessions(left) => {
                let Some((rest, (id, timeout_ms))) = whole(session(input))? else { return Ok(None) };
                sink.session(id, timeout_ms);
                self.section = Section::Sessions(left - 1);
                Ok(Some(rest))
            }
            Section::AclCount => {
                let Some((rest, count)) = whole(count(input))? else { return Ok(None) };
                self.section = Section::Acls(count);
                Ok(Some(rest))
            }
            Section::Acls(0) => {
                self.section = Section::Nodes;
                Ok(Some(input))
            }
            Section::Acls(left) => {
                let Some((rest, (key, acl))) = whole(acl(input))? else { return wait_for("an ACL", input) };
                sink.acl(key, acl);
                self.section = Section::Acls(left - 1);
                Ok(Some(rest))
            }
            Section::Nodes => self.after_znodes(input, sink),
            Section::Done => Ok(None),
        }
    }

    /// Reads what is not a whole znode: the terminator, the beginning of a record, or a damaged one.
    fn after_znodes<'a>(
        &mut self,
        input: &'a [u8],
        sink: &mut impl SnapshotSink,
    ) -> Result<Option<&'a [u8]>, SnapshotBodyFault> {
        let Some((rest, path)) = whole(text(input))? else { return wait_for("a path", input) };
        if path == TERMINATOR {
            sink.end().map_err(SnapshotBodyFault::Refused)?;
            self.section = Section::Done;
            return Ok(Some(rest));
        }
        // The znode is incomplete or damaged. It is parsed only to tell which.
        whole(znode(rest))?;
        Ok(None)
    }
}

/// The complete records of znodes at the beginning of `input`. This looks only at their lengths.
fn whole_znodes(input: &[u8]) -> &[u8] {
    fn skip(input: &[u8]) -> Option<&[u8]> {
        let (after_path, path) = buffer(input).ok()?;
        if path? == TERMINATOR.as_bytes() {
            return None;
        }
        let (after_data, _) = buffer(after_path).ok()?;
        // The key of the ACL and the stat have a fixed length.
        after_data.get(size_of::<i64>() + StoredStat::LENGTH..)
    }
    let mut rest = input;
    while let Some(after) = skip(rest) {
        rest = after;
    }
    &input[..input.len() - rest.len()]
}

/// Calls `take` like [`SnapshotSink::znode`] for each of the `records` that [`SnapshotSink::znodes`] has got.
///
/// # Errors
/// The position of a record in `records`, and why `take` has refused it.
pub fn each_znode(
    records: &[u8],
    mut take: impl FnMut(&str, Option<&[u8]>, i64, &StoredStat) -> Result<(), String>,
) -> Result<(), (usize, SnapshotBodyFault)> {
    let mut rest = records;
    while !rest.is_empty() {
        let offset = records.len() - rest.len();
        let damaged = |error: nom::Err<JuteError>| (offset, SnapshotBodyFault::Record(error.into()));
        let (after_path, path) = text(rest).map_err(damaged)?;
        let (after, ZnodeFields { data, acl_key, stat }) = znode(after_path).map_err(damaged)?;
        take(&path, data, acl_key, &stat).map_err(|reason| (offset, SnapshotBodyFault::Refused(reason)))?;
        rest = after;
    }
    Ok(())
}

/// Appends the number of sessions or ACLs that follow.
pub fn put_count(out: &mut impl BufMut, count: usize) {
    out.length(count);
}

/// Appends a session.
pub fn put_session(out: &mut impl BufMut, id: SessionId, timeout_ms: i32) {
    out.long(id.0);
    out.int(timeout_ms);
}

/// Appends an entry of the ACL table.
pub fn put_acl(out: &mut impl BufMut, key: i64, acl: AclBytes<'_>) {
    out.long(key);
    out.put_slice(acl.as_bytes());
}

/// Appends a znode. The path of the root is empty.
pub fn put_znode(out: &mut impl BufMut, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) {
    out.ustring(path);
    out.buffer(data);
    out.long(acl_key);
    stat.encode(out);
}

/// Appends the terminator of a body.
pub fn put_terminator(out: &mut impl BufMut) {
    out.ustring(TERMINATOR);
}

/// Returns `None` for a record that is not complete yet, and an error for one that stays wrong with more bytes.
fn whole<T>(parsed: Parsed<'_, T>) -> Result<Option<(&[u8], T)>, SnapshotBodyFault> {
    match parsed.map_err(JuteError::from) {
        Ok(record) => Ok(Some(record)),
        Err(JuteError::Short | JuteError::Length(0..)) => Ok(None),
        Err(error) => Err(SnapshotBodyFault::Record(error)),
    }
}

/// Waits for the rest of a path or an ACL that begins with `input`, unless it is already too long.
fn wait_for<T>(what: &str, input: &[u8]) -> Result<Option<T>, SnapshotBodyFault> {
    if input.len() > PATH_OR_ACL_BYTES_MAX {
        return Err(SnapshotBodyFault::Refused(format!("{what} is longer than {PATH_OR_ACL_BYTES_MAX} bytes")));
    }
    Ok(None)
}

fn count(input: &[u8]) -> Parsed<'_, i32> {
    match int(input)? {
        (_, negative @ ..0) => crate::wire::jute::fail(JuteError::Value(negative)),
        good => Ok(good),
    }
}

fn session(input: &[u8]) -> Parsed<'_, (SessionId, i32)> {
    let (input, id) = long(input)?;
    let (input, timeout_ms) = int(input)?;
    Ok((input, (SessionId(id), timeout_ms)))
}

fn acl(input: &[u8]) -> Parsed<'_, (i64, AclBytes<'_>)> {
    let (input, key) = long(input)?;
    let (input, acl) = AclBytes::decode(input)?;
    Ok((input, (key, acl)))
}

/// What the record of a znode has after the path.
struct ZnodeFields<'a> {
    data: Option<&'a [u8]>,
    acl_key: i64,
    stat: StoredStat,
}

fn znode(input: &[u8]) -> Parsed<'_, ZnodeFields<'_>> {
    let (input, data) = buffer(input)?;
    let (input, acl_key) = long(input)?;
    let (input, stat) = StoredStat::decode(input)?;
    Ok((input, ZnodeFields { data, acl_key, stat }))
}

const TERMINATOR: &str = "/";
/// The longest path or ACL that is buffered, bytes: 32 times the default limit of a whole request. Only data can be longer.
const PATH_OR_ACL_BYTES_MAX: usize = 32 << 20;

/// Discards all content: the snapshot is read only for its checksums and its trailer.
#[derive(Debug)]
pub struct Discard;

impl SnapshotSink for Discard {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::OPEN_ACL;

    #[derive(Default, PartialEq, Debug)]
    struct Seen(Vec<String>);

    impl SnapshotSink for Seen {
        fn session(&mut self, id: SessionId, timeout_ms: i32) {
            self.0.push(format!("session {id} {timeout_ms}"));
        }

        fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
            self.0.push(format!("acl {key} {}", acl.entries().len()));
        }

        fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, _: &StoredStat) -> Result<(), String> {
            self.0.push(format!("node {path:?} {data:?} {acl_key}"));
            if path == "/bad" { Err("no such parent".to_owned()) } else { Ok(()) }
        }
    }

    fn body(paths: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        put_count(&mut out, 1);
        put_session(&mut out, SessionId(5), 4000);
        put_count(&mut out, 1);
        put_acl(&mut out, 1, OPEN_ACL);
        for path in paths {
            put_znode(&mut out, path, Some(b"data"), 1, &StoredStat::default());
        }
        put_terminator(&mut out);
        out
    }

    #[test]
    fn a_body_can_be_parsed_in_chunks_of_any_size() {
        let body = body(&["", "/a", "/\u{1f600}"]);
        let mut at_once = Seen::default();
        assert_eq!(SnapshotBodyReader::new().read(&body, &mut at_once), Ok((body.len(), BodyProgress::Done)));
        assert_eq!(at_once.0.len(), 5);
        let mut reader = SnapshotBodyReader::new();
        let mut bit_by_bit = Seen::default();
        let mut start = 0;
        for end in 0..=body.len() {
            let (used, progress) = reader.read(&body[start..end], &mut bit_by_bit).expect("a good body");
            start += used;
            assert_eq!(progress == BodyProgress::Done, end == body.len());
        }
        assert_eq!(bit_by_bit, at_once);
    }

    #[test]
    fn a_znode_that_the_sink_refuses_is_an_error_at_its_record() {
        let body = body(&["", "/bad"]);
        let fault = SnapshotBodyReader::new().read(&body, &mut Seen::default());
        assert!(matches!(fault, Err((offset, SnapshotBodyFault::Refused(_))) if offset < body.len() - 80));
    }

    #[test]
    fn a_negative_count_is_a_fault() {
        let fault = SnapshotBodyReader::new().read(&[0xff; 40], &mut Seen::default());
        assert_eq!(fault, Err((0, SnapshotBodyFault::Record(JuteError::Value(-1)))));
    }
}
