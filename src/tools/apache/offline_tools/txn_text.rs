//! Formats a txn as `TxnLogToolkit` does. Fields use jute's text format, except in create and setData txns.

use std::fmt::Write;

use jiff::tz::TimeZone;
use zkd_core::wire::jute::{JuteError, buffer, int, vector};
use zkd_core::wire::proto::{Acl, AclBytes, OpCode};
use zkd_core::wire::txn::{CreateKind, CreateTxn, SetAclTxn, SetDataTxn, Txn, TxnHeader};

use super::java_text::{decode, short_date};
use crate::apache::shell::print::jute_text;

/// Formats a txn as one line. Data and paths are not escaped, so they may add line breaks.
///
/// # Errors
/// If the bytes are not a valid txn.
pub(super) fn txn_line(bytes: &[u8], zone: &TimeZone) -> Result<String, JuteError> {
    let (record, header) = TxnHeader::decode(bytes)?;
    let TxnHeader { session, cxid, zxid, time_ms, op } = header;
    let mut line = format!(
        "{} session 0x{:x} cxid 0x{:x} zxid 0x{:x} {} ",
        short_date(time_ms, zone),
        session.0,
        i64::from(cxid),
        zxid.0,
        op_text(op)
    );
    if op == OpCode::MULTI {
        put_multi(record, &mut line)?;
    } else {
        put_txn(&Txn::decode(op, record)?.1, &mut line);
    }
    if !line.ends_with('\n') {
        line.push('\n');
    }
    Ok(line)
}

fn op_text(op: OpCode) -> String {
    op.name().map_or_else(|| format!("unknown {}", op.0), str::to_owned)
}

/// The parts of a multi are printed as their encoded bytes.
fn put_multi(record: &[u8], line: &mut String) -> Result<(), JuteError> {
    let part = |input| {
        let (input, op) = int(input)?;
        let (input, data) = buffer(input)?;
        Ok((input, (OpCode(op), data)))
    };
    let (_, parts) = vector(part)(record)?;
    for (at, (op, data)) in parts.unwrap_or_default().into_iter().enumerate() {
        put(line, format_args!("{}{}:", if at > 0 { ";" } else { "" }, op_text(op)));
        decode(data.unwrap_or_default(), line);
    }
    Ok(())
}

fn put_txn(txn: &Txn<'_>, line: &mut String) {
    match txn {
        Txn::Create(CreateTxn { path, data, acl, kind, parent_cversion }) => {
            put(line, format_args!("{path},"));
            decode(data.unwrap_or_default(), line);
            put(line, format_args!(",{},", list_text(*acl)));
            match kind {
                CreateKind::Persistent => put(line, format_args!("false,{parent_cversion}")),
                CreateKind::Ephemeral => put(line, format_args!("true,{parent_cversion}")),
                CreateKind::Container => put(line, format_args!("{parent_cversion}")),
                CreateKind::Ttl(ttl_ms) => put(line, format_args!("{parent_cversion},{ttl_ms}")),
            }
        }
        Txn::SetData(SetDataTxn { path, data, version }) => {
            put(line, format_args!("{path},"));
            decode(data.unwrap_or_default(), line);
            put(line, format_args!(",{version}"));
        }
        Txn::Delete(path) => put(line, format_args!("{}", jute_text(Some(path)))),
        Txn::SetAcl(SetAclTxn { path, acl, version }) => {
            let entries: Vec<_> = acl.entries().iter().map(|entry| format!("s{{{}}}", entry_text(entry))).collect();
            put(line, format_args!("{},v{{{}}},{version}", jute_text(Some(path)), entries.join(",")));
        }
        Txn::CloseSession(Some(paths)) => {
            let paths: Vec<_> = paths.iter().map(|path| jute_text(Some(path))).collect();
            put(line, format_args!("v{{{}}}", paths.join(",")));
        }
        Txn::CreateSession(timeout_ms) => put(line, format_args!("{timeout_ms}")),
        Txn::Error(code) => put(line, format_args!("{}", code.0)),
        // The last two are only parts of others.
        Txn::CloseSession(None) | Txn::Check(..) | Txn::Multi(_) => {}
    }
}

fn put(line: &mut String, text: std::fmt::Arguments<'_>) {
    let _infallible = line.write_fmt(text);
}

/// An ACL as a Java list prints it: each entry ends its line.
fn list_text(acl: AclBytes<'_>) -> String {
    if acl.is_null() {
        return "null".to_owned();
    }
    let entries: Vec<_> = acl.entries().iter().map(|entry| format!("{}\n", entry_text(entry))).collect();
    format!("[{}]", entries.join(", "))
}

fn entry_text(entry: &Acl<'_>) -> String {
    let Acl { perms, scheme, id } = entry;
    format!("{},s{{{},{}}}", perms.0, jute_text(scheme.as_deref()), jute_text(id.as_deref()))
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::{SessionId, Zxid};
    use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, Perms};
    use zkd_core::wire::txn::LogEntry;

    use super::*;

    /// The text after the name of the operation.
    fn shown(op: OpCode, txn: Txn<'_>) -> String {
        let header = TxnHeader { session: SessionId(7), cxid: -1, zxid: Zxid(9), time_ms: 1_797_761_700_007, op };
        let mut bytes = Vec::new();
        LogEntry { header, txn, digest: None }.encode(&mut bytes);
        let line = txn_line(&bytes, &TimeZone::UTC).expect("a good txn");
        let head = "12/20/26, 10:15:00 AM UTC session 0x7 cxid 0xffffffffffffffff zxid 0x9 ";
        let rest = line.strip_prefix(head).expect(&line);
        rest.strip_prefix(op.name().expect("a name")).expect(&line).to_owned()
    }

    #[test]
    fn txns_have_the_text_of_apache() {
        // Output of Apache 3.9.
        let create = |kind| CreateTxn { path: "/a".into(), data: Some(b"1"), acl: OPEN_ACL, kind, parent_cversion: 4 };
        let acl = " /a,1,[31,s{'world,'anyone}\n],";
        assert_eq!(shown(OpCode::CREATE, Txn::Create(create(CreateKind::Ephemeral))), format!("{acl}true,4\n"));
        assert_eq!(shown(OpCode::CREATE_TTL, Txn::Create(create(CreateKind::Ttl(5)))), format!("{acl}4,5\n"));
        assert_eq!(shown(OpCode::DELETE, Txn::Delete("/a,b".into())), " '/a%2Cb\n");
        let read = Acl { perms: Perms::READ, scheme: Some("digest".into()), id: Some("a:b}".into()) };
        let acl = AclBytes::encode_list(&[read]);
        let acl = AclBytes::decode(&acl).expect("a list").1;
        let set_acl = SetAclTxn { path: "/a".into(), acl, version: 1 };
        assert_eq!(shown(OpCode::SET_ACL, Txn::SetAcl(set_acl)), " '/a,v{s{1,s{'digest,'a:b%7D}}},1\n");
        let paths = Some(vec!["/a".into(), "/b".into()]);
        assert_eq!(shown(OpCode::CLOSE_SESSION, Txn::CloseSession(paths)), " v{'/a,'/b}\n");
        assert_eq!(shown(OpCode::CLOSE_SESSION, Txn::CloseSession(None)), " \n");
        let parts =
            vec![(OpCode::DELETE, Txn::Delete("/a".into())), (OpCode::ERROR, Txn::Error(ErrorCode::BAD_VERSION))];
        let multi = " delete:\0\0\0\u{2}/a;error:\u{fffd}\u{fffd}\u{fffd}\u{fffd}\n";
        assert_eq!(shown(OpCode::MULTI, Txn::Multi(parts)), multi);
    }
}
