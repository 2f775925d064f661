//! The changes as JSON, one object on each line.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use serde::Serialize;
use zkd_core::database::storage::read_until::LogGap;
use zkd_core::wire::txn::CreateKind;
use zkd_io::terminal::safe_text::json_line;

use super::change::{LoggedChange, What};
use super::table::AclText;

#[derive(Default, Serialize)]
struct JsonLine<'a> {
    /// In UTC.
    time: String,
    zxid: String,
    session: String,
    cxid: i32,
    operation: Cow<'static, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<&'a str>,
    /// The place in a multi, from 1, and the number of its parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    multi: Option<[usize; 2]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a str>,
    /// Instead of `data`, if the data is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ephemerals: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(super) fn change(change: &LoggedChange<'_>, with_data: bool) -> serde_json::Result<String> {
    let LoggedChange { header, path, part, what, .. } = change;
    let mut line = JsonLine {
        time: Timestamp::from_millisecond(header.time_ms).map_or_else(|_| String::new(), |time| time.to_string()),
        zxid: header.zxid.to_string(),
        session: header.session.to_string(),
        cxid: header.cxid,
        operation: change.operation(),
        path: *path,
        multi: part.map(|part| [part.number, part.of]),
        ..JsonLine::default()
    };
    match what {
        What::Created { kind, data } => {
            line.set_data(*data, with_data);
            line.kind = Some(match kind {
                CreateKind::Persistent => "persistent",
                CreateKind::Ephemeral => "ephemeral",
                CreateKind::Container => "container",
                CreateKind::Ttl(ttl_ms) => {
                    line.ttl_ms = Some(*ttl_ms);
                    "ttl"
                }
            });
        }
        What::Deleted => {}
        What::DeletedWithSession => line.kind = Some("ephemeral"),
        What::Data { data, version } => {
            line.set_data(*data, with_data);
            line.version = Some(*version);
        }
        What::Acl { acl, version } => {
            (line.acl, line.version) = (Some(AclText(*acl).to_string()), Some(*version));
        }
        What::Checked { version } => line.version = Some(*version),
        What::SessionCreated { timeout_ms } => line.timeout_ms = Some(*timeout_ms),
        What::SessionClosed { ephemerals } => line.ephemerals = *ephemerals,
        What::Failed(code) => line.error = Some(format!("{code:?}")),
    }
    json_line(&line)
}

pub(super) fn gap(gap: LogGap) -> serde_json::Result<String> {
    #[derive(Serialize)]
    struct Gap {
        missing_after: String,
        missing_before: String,
    }
    json_line(&Gap { missing_after: gap.after.to_string(), missing_before: gap.before.to_string() })
}

impl<'a> JsonLine<'a> {
    fn set_data(&mut self, data: Option<&'a [u8]>, with_data: bool) {
        self.bytes = Some(data.map_or(0, <[u8]>::len));
        match data.filter(|_| with_data).map(|data| (data, std::str::from_utf8(data))) {
            None => {}
            Some((_, Ok(text))) => self.data = Some(text),
            Some((data, Err(_))) => self.data_base64 = Some(BASE64_STANDARD.encode(data)),
        }
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::{SessionId, Zxid};
    use zkd_core::wire::proto::OpCode;
    use zkd_core::wire::txn::TxnHeader;

    use super::*;

    #[test]
    fn an_object_has_only_what_belongs_to_its_change() {
        let header =
            TxnHeader { session: SessionId(9), cxid: 1, zxid: Zxid(3), time_ms: 1_797_761_700_007, op: OpCode::CREATE };
        let create = What::Created { kind: CreateKind::Ttl(5), data: Some(b"\xff") };
        let shown = LoggedChange { header: &header, op: OpCode::CREATE, path: Some("/a"), part: None, what: create };
        assert_eq!(
            change(&shown, true).expect("an object"),
            "{\"time\":\"2026-12-20T10:15:00.007Z\",\"zxid\":\"0x3\",\"session\":\"0x9\",\"cxid\":1,\"operation\":\"create\",\
             \"path\":\"/a\",\"kind\":\"ttl\",\"ttl_ms\":5,\"bytes\":1,\"data_base64\":\"/w==\"}\n"
        );
        let delete = LoggedChange { op: OpCode::DELETE, what: What::Deleted, ..shown };
        assert!(change(&delete, true).expect("an object").ends_with("\"path\":\"/a\"}\n"));
    }
}
