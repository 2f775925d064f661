//! Finds requests that stop or crash an Apache server (docs/reference/compatibility.md). zkd refuses them and never forwards them
//! to its leader, whether that is an Apache server or not.

use crate::database::tree::is_quota_of_root;
use crate::wire::proto::{Create, ErrorCode, OpCode, Request};

/// Returns the error for a write that must not be forwarded. The parts of a multi are not checked here: the leader
/// refuses them.
#[must_use]
pub fn refuse_unsafe_for_apache(op: OpCode, body: &[u8]) -> Option<ErrorCode> {
    match Request::decode(op, body) {
        Ok((_, Request::Create(create))) if is_unsafe(&create) => Some(ErrorCode::BAD_ARGUMENTS),
        Ok(_) => None,
        Err(_) => Some(ErrorCode::MARSHALLING),
    }
}

fn is_unsafe(create: &Create<'_>) -> bool {
    let has_ttl_flag = create.mode().is_some_and(|mode| mode.ttl);
    let lacks_ttl = create.op == OpCode::CREATE_TTL && !has_ttl_flag;
    lacks_ttl || create.path.as_deref().is_some_and(is_quota_of_root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::jute::JuteWrite;
    use crate::wire::proto::OPEN_ACL;

    fn create(path: &str, flags: i32, ttl_ms: Option<i64>) -> Vec<u8> {
        let mut body = Vec::new();
        body.ustring(path);
        body.buffer(Some(b""));
        body.extend_from_slice(OPEN_ACL.as_bytes());
        body.int(flags);
        if let Some(ttl_ms) = ttl_ms {
            body.long(ttl_ms);
        }
        body
    }

    #[test]
    fn writes_that_crash_apache_are_refused() {
        let refused = |op, body: &[u8]| refuse_unsafe_for_apache(op, body);
        let good = create("/a", 0, None);
        assert_eq!(refused(OpCode::CREATE, &good), None);
        assert_eq!(refused(OpCode::CREATE, &good[..good.len() - 1]), Some(ErrorCode::MARSHALLING));
        let limits = create("/zookeeper/quota/zookeeper_limits", 0, None);
        assert_eq!(refused(OpCode::CREATE2, &limits), Some(ErrorCode::BAD_ARGUMENTS));
        assert_eq!(refused(OpCode::CREATE, &create("/zookeeper/quota/a/zookeeper_limits", 0, None)), None);
        assert_eq!(refused(OpCode::CREATE_TTL, &create("/a", 5, Some(1000))), None);
        assert_eq!(refused(OpCode::CREATE_TTL, &create("/a", 0, Some(-1))), Some(ErrorCode::BAD_ARGUMENTS));
        assert_eq!(refused(OpCode::CLOSE_SESSION, &[]), None);
    }
}
