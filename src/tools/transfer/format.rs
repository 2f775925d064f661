//! The file format of exports: JSON Lines, one znode a line, parents before children.
//!
//! ```text
//! {"zkd_export_format":2,"source":"zk1:2181","path":"/app","time":"2026-12-20T10:15:00Z"}
//! {"path":"/","data":"The exported znode itself is always /."}
//! {"path":"/mode","data":"fast","acl":["world:anyone:r","digest:bob:WMhuRHN9ZBJcsOhQx+LNvXSnNCE=:cdrwa"]}
//! {"path":"/key","data_base64":"3q2+7w=="}
//! {"path":"/null"}
//! {"path":"/jobs","data":"","container":true,"version":3,"next_sequence":42}
//! {"path":"/jobs/1","data":"","ttl_ms":60000}
//! {"end_of_export":true,"znodes":6}
//! ```
//!
//! The last line shows that the export was not cut short. The number in it may be wrong after the file was edited, so it must
//! be right only if the lines were reordered.
//! Files that people write by hand need neither the first nor the last line. Format 1 is the same without `version` and
//! `next_sequence`.

use std::borrow::Cow;
use std::io::{self, Write};
use std::num::NonZeroU64;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::BASE64_STANDARD;
use base64::{Engine, alphabet};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use zkd_core::database::tree::TTL_MAX_MS;
use zkd_core::wire::proto::{Acl, Perms, Stat};
use zkd_io::terminal::safe_text::{is_printable_ascii, json_line};

use super::objects::VALUES_MAX;
use crate::common::acl_text;

/// The number of the format that this program writes, and the newest that it reads.
pub(super) const FORMAT: u32 = 2;

/// The first line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Header {
    #[serde(rename = "zkd_export_format")]
    pub(super) format: u32,
    /// The servers, the data directory or the backup, as the user named it.
    #[serde(default)]
    pub(super) source: String,
    /// The exported znode.
    pub(super) path: String,
    /// The last txn that the export contains. An export from a running server has none, because it is not a consistent snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zxid: Option<String>,
    /// When the export began.
    #[serde(default)]
    pub(super) time: String,
}

/// The last line.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct ExportTrailer {
    end_of_export: bool,
    #[serde(default)]
    znodes: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    skipped_unreadable: Option<NonZeroU64>,
}

/// The fields that tell the first and the last line from a znode. Other fields are ignored there: a filter that changes every
/// znode also adds its fields to these lines.
#[derive(Deserialize)]
struct LineMarks {
    zkd_export_format: Option<IgnoredAny>,
    end_of_export: Option<IgnoredAny>,
    path: Option<IgnoredAny>,
}

/// How long a znode lives.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Lifetime {
    #[default]
    Persistent,
    /// The server deletes it some time after its last child.
    Container,
    /// The server deletes it if it has no children and has not changed for this many milliseconds.
    TtlMs(i64),
    /// It was ephemeral where it was exported. An import makes it persistent.
    Ephemeral,
}

/// The numbers of a znode that applications rely on. Both are 0 for a new znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counters {
    /// The version of its data.
    pub(super) version: i32,
    /// The number that its next child gets, if that is a sequential znode.
    pub(super) next_sequence: i32,
}

impl Counters {
    /// ZooKeeper numbers children by counting their creations. `cversion` counts creations and deletions, and may overflow.
    pub(super) const fn of_zookeeper(stat: &Stat) -> Self {
        let creations = stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2;
        Self { version: stat.version, next_sequence: creations.cast_signed() }
    }

    /// What an import needs on a znode to raise its counters to these.
    pub(super) fn needed_perms(self) -> Perms {
        let for_version = if self.version > 0 { Perms::WRITE } else { Perms(0) };
        if self.next_sequence > 0 { for_version | Perms::CREATE | Perms::DELETE } else { for_version }
    }
}

/// A znode in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExportedZnode<'a> {
    /// Its path below the exported znode, which is itself `/`.
    pub(super) path: Cow<'a, str>,
    /// `None` is null.
    pub(super) data: Option<Cow<'a, [u8]>>,
    /// `None` allows everything to everybody.
    pub(super) acl: Option<Vec<Acl<'a>>>,
    pub(super) lifetime: Lifetime,
    pub(super) counters: Counters,
}

/// What a line contains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ExportLine<'a> {
    Header(Header),
    Znode(ExportedZnode<'a>),
    /// With the number of znodes that were exported; 0 if it is not known.
    End {
        znodes: u64,
        /// Whether the export has left out znodes that it could not read.
        is_partial: bool,
    },
}

/// Why a line cannot be understood.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("{0}")]
    Json(String),
    #[error("it is not valid UTF-8; save the file with the encoding UTF-8 or UTF-16")]
    Encoding,
    #[error("{0}; the first line of an export has the form {{\"zkd_export_format\":{FORMAT},\"path\":\"/app\"}}")]
    Header(String),
    #[error("{0}; the last line of an export has the form {{\"end_of_export\":true,\"znodes\":6}}")]
    Trailer(String),
    #[error("acl has more than {VALUES_MAX} entries")]
    LongAcl,
    #[error(
        "format {0} is newer than this zkd supports: it reads formats up to {FORMAT}; import the file with a newer zkd"
    )]
    NewerFormat(u32),
    #[error("a znode has either data or data_base64, not both")]
    TwoData,
    #[error("data_base64 is not base64: {0}")]
    Base64(base64::DecodeError),
    #[error("acl: {0}")]
    Acl(#[from] acl_text::AclTextError),
    #[error("a znode is either a container, or ephemeral, or has a ttl_ms")]
    TwoLifetimes,
    #[error("ttl_ms must be between 1 and {TTL_MAX_MS}")]
    Ttl,
}

/// The fields of a znode.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ZnodeFields<'a> {
    #[serde(borrow)]
    path: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data_base64: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    acl: Option<AclField>,
    #[serde(default, skip_serializing_if = "is_false")]
    container: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "is_false")]
    ephemeral: bool,
    #[serde(default, skip_serializing_if = "is_zero")]
    version: i32,
    #[serde(default, skip_serializing_if = "is_zero")]
    next_sequence: i32,
}

/// An export has a list, because ids of the scheme x509 contain commas. People may also write one text, as in the shell.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected [\"SCHEME:ID:PERMISSIONS\", ...]")]
enum AclField {
    List(Vec<String>),
    Text(String),
}

const fn is_false(value: &bool) -> bool {
    !*value
}

const fn is_zero(value: &i32) -> bool {
    *value == 0
}

impl Header {
    /// Writes the line.
    ///
    /// # Errors
    /// Those of `out`.
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        write_line(self, out)
    }
}

/// Writes the last line of an export.
///
/// # Errors
/// Those of `out`.
pub(super) fn write_end(znodes: u64, unreadable: u64, out: &mut impl Write) -> io::Result<()> {
    write_line(&ExportTrailer { end_of_export: true, znodes, skipped_unreadable: NonZeroU64::new(unreadable) }, out)
}

impl ExportedZnode<'_> {
    /// Writes the line.
    ///
    /// # Errors
    /// Those of `out`.
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let text = self.data.as_deref().and_then(readable_text);
        let binary = self.data.as_deref().filter(|_| text.is_none());
        let fields = ZnodeFields {
            path: Cow::Borrowed(&self.path),
            data: text.map(Cow::Borrowed),
            data_base64: binary.map(|data| Cow::Owned(BASE64_STANDARD.encode(data))),
            acl: self.acl.as_ref().map(|acl| AclField::List(acl.iter().map(acl_text::entry_text).collect())),
            container: self.lifetime == Lifetime::Container,
            ttl_ms: if let Lifetime::TtlMs(ttl_ms) = self.lifetime { Some(ttl_ms) } else { None },
            ephemeral: self.lifetime == Lifetime::Ephemeral,
            version: self.counters.version,
            next_sequence: self.counters.next_sequence,
        };
        write_line(&fields, out)
    }
}

fn write_line(line: &impl Serialize, out: &mut impl Write) -> io::Result<()> {
    out.write_all(json_line(line)?.as_bytes())
}

/// The data as text, if people can read and edit it: without control characters except for tabs and line ends.
pub(super) fn readable_text(data: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(data).ok()?;
    let is_readable = |letter: char| !letter.is_control() || matches!(letter, '\n' | '\r' | '\t');
    (is_printable_ascii(text) || text.chars().all(is_readable)).then_some(text)
}

impl<'a> ExportLine<'a> {
    /// Reads a JSON object.
    ///
    /// # Errors
    /// See [`LineError`].
    pub(super) fn parse(line: &'a [u8]) -> Result<Self, LineError> {
        let fields: ZnodeFields<'a> = match serde_json::from_slice(line) {
            Ok(fields) => fields,
            Err(_) if std::str::from_utf8(line).is_err() => return Err(LineError::Encoding),
            Err(error) => {
                return Self::parse_first_or_last(line).unwrap_or_else(|| Err(LineError::Json(json_fault(&error))));
            }
        };
        let data = match (fields.data, fields.data_base64) {
            (Some(_), Some(_)) => return Err(LineError::TwoData),
            (Some(Cow::Owned(text)), None) => Some(Cow::Owned(text.into_bytes())),
            (Some(Cow::Borrowed(text)), None) => Some(Cow::Borrowed(text.as_bytes())),
            (None, Some(text)) => Some(Cow::Owned(decode_base64(&text).map_err(LineError::Base64)?)),
            (None, None) => None,
        };
        let acl = match fields.acl {
            None => None,
            Some(AclField::List(entries)) => Some(acl_text::parse_list(entries.iter().map(String::as_str))?),
            Some(AclField::Text(text)) if text.split(',').nth(VALUES_MAX).is_some() => return Err(LineError::LongAcl),
            Some(AclField::Text(text)) => Some(acl_text::parse_list(text.split(','))?),
        };
        let lifetime = match (fields.container, fields.ttl_ms, fields.ephemeral) {
            (false, None, false) => Lifetime::Persistent,
            (true, None, false) => Lifetime::Container,
            (false, None, true) => Lifetime::Ephemeral,
            (false, Some(ttl_ms), false) if (1..=TTL_MAX_MS).contains(&ttl_ms) => Lifetime::TtlMs(ttl_ms),
            (false, Some(_), false) => return Err(LineError::Ttl),
            _ => return Err(LineError::TwoLifetimes),
        };
        let counters = Counters { version: fields.version, next_sequence: fields.next_sequence };
        Ok(Self::Znode(ExportedZnode { path: fields.path, data, acl, lifetime, counters }))
    }

    /// `None` if the line is valid JSON, and neither the first nor the last one of an export.
    fn parse_first_or_last(line: &[u8]) -> Option<Result<Self, LineError>> {
        let marks: LineMarks = match serde_json::from_slice(line) {
            Ok(marks) => marks,
            // Read as a znode, such a line fails earlier, at its first field.
            Err(syntax) => return Some(Err(LineError::Json(json_fault(&syntax)))),
        };
        if marks.zkd_export_format.is_some() {
            return Some(match serde_json::from_slice::<Header>(line) {
                Ok(header) if header.format <= FORMAT => Ok(Self::Header(header)),
                Ok(header) => Err(LineError::NewerFormat(header.format)),
                Err(error) => Err(LineError::Header(json_fault(&error))),
            });
        }
        marks.end_of_export.map(|_| match serde_json::from_slice::<ExportTrailer>(line) {
            Ok(_) if marks.path.is_some() => Err(LineError::Trailer("it has both end_of_export and a path".to_owned())),
            Ok(trailer) => Ok(Self::End { znodes: trailer.znodes, is_partial: trailer.skipped_unreadable.is_some() }),
            Err(error) => Err(LineError::Trailer(json_fault(&error))),
        })
    }
}

/// The parser gets one object at a time, so its line numbers are not those of the file.
fn json_fault(error: &serde_json::Error) -> String {
    let (text, line, column) = (error.to_string(), error.line(), error.column());
    match text.strip_suffix(&format!(" at line {line} column {column}")) {
        Some(fault) if line == 1 => format!("{fault} at character {column}"),
        Some(fault) => format!("{fault} in line {line} of the object"),
        None => text,
    }
}

/// Decodes base64. The padding may be missing.
fn decode_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let config = GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    GeneralPurpose::new(&alphabet::STANDARD, config).decode(text.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(znode: &ExportedZnode<'_>) -> String {
        let mut line = Vec::new();
        znode.write(&mut line).expect("memory");
        String::from_utf8(line).expect("text")
    }

    fn znode(path: &'static str, data: Option<&'static [u8]>) -> ExportedZnode<'static> {
        ExportedZnode {
            path: path.into(),
            data: data.map(Cow::Borrowed),
            acl: None,
            lifetime: Lifetime::Persistent,
            counters: Counters::default(),
        }
    }

    fn refusal(line: &str) -> String {
        ExportLine::parse(line.as_bytes()).expect_err(line).to_string()
    }

    #[test]
    fn null_empty_text_and_binary_data_look_different() {
        for (data, line) in [
            (None, r#"{"path":"/a"}"#),
            (Some(&b""[..]), r#"{"path":"/a","data":""}"#),
            (Some("h\u{e9}\n\"".as_bytes()), "{\"path\":\"/a\",\"data\":\"h\u{e9}\\n\\\"\"}"),
            (Some(b"\xff\x00"), r#"{"path":"/a","data_base64":"/wA="}"#),
            (Some(b"\x1b[2J"), r#"{"path":"/a","data_base64":"G1sySg=="}"#),
        ] {
            assert_eq!(written(&znode("/a", data)), format!("{line}\n"));
            assert_eq!(ExportLine::parse(line.as_bytes()).expect(line), ExportLine::Znode(znode("/a", data)));
        }
    }

    #[test]
    fn people_may_write_fields_in_any_order_and_acls_as_one_text() {
        let line = r#" { "ttl_ms": 5, "acl": "world:anyone:r, ip:10.0.0.1:cdrwa", "data": null, "path": "/a" } "#;
        let ExportLine::Znode(read) = ExportLine::parse(line.as_bytes()).expect("valid") else { panic!("a znode") };
        assert_eq!((read.data, read.lifetime), (None, Lifetime::TtlMs(5)));
        let acl: Vec<_> = read.acl.expect("a list").iter().map(acl_text::entry_text).collect();
        assert_eq!(acl, ["world:anyone:r", "ip:10.0.0.1:cdrwa"]);
        let unpadded = ExportLine::parse(br#"{"path":"/a","data_base64":"/wA"}"#).expect("valid");
        assert_eq!(unpadded, ExportLine::Znode(znode("/a", Some(b"\xff\x00"))));
    }

    #[test]
    fn the_next_sequence_number_is_found_after_cversion_has_overflowed() {
        for (created, num_children) in [(0, 0), (5, 5), (5, 0), (120, 3), (1_500_000_000, 7)] {
            let cversion = i32::wrapping_mul(created, 2).wrapping_sub(num_children);
            let stat = Stat { cversion, num_children, ..Stat::default() };
            assert_eq!(Counters::of_zookeeper(&stat).next_sequence, created);
        }
    }

    #[test]
    fn a_wrong_line_is_explained() {
        for (line, reason) in [
            ("{", "EOF while parsing an object at character 1"),
            (r#"{"data":"x"}"#, "missing field `path`"),
            (r#"{"path":"/a","acls":[]}"#, "unknown field `acls`, expected one of `path`, `data`"),
            (r#"{"path":"/a","data":5}"#, "invalid type: integer `5`, expected a string"),
            (r#"{"path":"/a","data":"x","data_base64":"eA=="}"#, "either data or data_base64"),
            (r#"{"path":"/a","data_base64":"?"}"#, "is not base64"),
            (r#"{"path":"/a","acl":[]}"#, "the list is empty"),
            (r#"{"path":"/a","acl":5}"#, "expected [\"SCHEME:ID:PERMISSIONS\", ...]"),
            (r#"{"path":"/a","acl":["world:anyone"]}"#, "does not have the form"),
            (r#"{"path":"/a","ttl_ms":0}"#, "ttl_ms must be between 1 and"),
            (r#"{"path":"/a","ttl_ms":1,"container":true}"#, "either a container"),
            (r#"{"zkd_export_format":3,"path":"/"}"#, "format 3 is newer than this zkd"),
        ] {
            assert!(refusal(line).contains(reason), "{line}: {}", refusal(line));
        }
    }

    #[test]
    fn the_first_and_the_last_line_are_recognized() {
        let header = Header {
            format: FORMAT,
            source: "a:1".to_owned(),
            path: "/x".to_owned(),
            zxid: Some("0x5".to_owned()),
            time: "2026-12-20T10:15:00Z".to_owned(),
        };
        let mut lines = Vec::new();
        header.write(&mut lines).expect("memory");
        write_end(7, 0, &mut lines).expect("memory");
        let lines: Vec<_> = lines.split(|byte| *byte == b'\n').collect();
        assert_eq!(ExportLine::parse(lines[0]).expect("valid"), ExportLine::Header(header));
        assert_eq!(ExportLine::parse(lines[1]).expect("valid"), ExportLine::End { znodes: 7, is_partial: false });
        // A znode whose data looks like one of them is still a znode.
        for text in ["zkd_export_format", "end_of_export", r#"{"end_of_export":true}"#] {
            let odd = ExportedZnode { data: Some(Cow::Borrowed(text.as_bytes())), ..znode("/a", None) };
            assert_eq!(ExportLine::parse(written(&odd).as_bytes()).expect(text), ExportLine::Znode(odd));
        }
    }

    #[test]
    fn every_znode_is_read_as_it_was_written() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let znode = random_znode(&mut random);
            let line = written(&znode);
            assert_eq!(line.matches('\n').count(), 1, "{line}");
            assert_eq!(ExportLine::parse(line.as_bytes()).expect(&line), ExportLine::Znode(znode), "{line}");
        }
    }

    fn random_text(random: &mut fastrand::Rng) -> String {
        let length = random.usize(..12);
        (0..length).map(|_| if random.bool() { random.char('\0'..='\u{7f}') } else { random.char(..) }).collect()
    }

    fn random_znode(random: &mut fastrand::Rng) -> ExportedZnode<'static> {
        let bytes: Vec<u8> = (0..random.usize(..9)).map(|_| random.u8(..)).collect();
        let data = [None, Some(bytes), Some(random_text(random).into_bytes())];
        let entries = (0..random.usize(..4)).map(|_| Acl {
            perms: Perms(if random.u8(..9) == 0 { random.i32(..) } else { random.i32(0..32) }),
            scheme: Some(random.choice(["world", "digest", "x509", "ip"]).expect("four").into()),
            id: Some(random_text(random).into()),
        });
        let acl: Vec<_> = entries.collect();
        let ttl_ms = random.i64(1..=TTL_MAX_MS);
        let lifetimes = [Lifetime::Persistent, Lifetime::Container, Lifetime::TtlMs(ttl_ms), Lifetime::Ephemeral];
        ExportedZnode {
            path: Cow::Owned(format!("/{}", random_text(random))),
            data: random.choice(data).expect("three").map(Cow::Owned),
            acl: (!acl.is_empty()).then_some(acl),
            lifetime: random.choice(lifetimes).expect("four"),
            counters: Counters { version: random.i32(0..3), next_sequence: random.i32(0..3) },
        }
    }
}
