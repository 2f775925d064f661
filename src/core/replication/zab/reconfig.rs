//! Reconfiguration: turns a client's request into the next configuration, or into the error that an Apache server would return
//! (semantics.md 4.7). Also reads the configuration from a txn.

use std::collections::BTreeSet;

use super::{Ensemble, Membership};
use crate::config::{Config, DynamicConfig, ServerRole, ServerSpec, is_loopback, is_wildcard};
use crate::wire::ids::{Sid, Zxid};
use crate::wire::proto::{ErrorCode, OpCode, Reconfig};
use crate::wire::txn::{LogEntry, Txn};

/// The members that a request asks for. `zxid` is the txn that will propose them. `follows` tells whether a server follows this
/// leader and has its history; it is true for the leader itself.
///
/// Returns `None` if a new member has a negative id, or its session ids could collide with those of another. Apache servers accept it. zkd refuses such a
/// request, but only after it has checked that the client may reconfigure.
///
/// # Errors
/// The first check that fails, in the order of Apache's checks.
pub fn next_members(
    membership: &Membership,
    request: &Reconfig<'_>,
    zxid: Zxid,
    config: &Config,
    follows: impl Fn(Sid) -> bool,
) -> Result<Option<Ensemble>, ErrorCode> {
    if membership.pending().is_some() {
        return Err(ErrorCode::RECONFIG_IN_PROGRESS);
    }
    let current = membership.committed();
    if request.config_id != -1 && request.config_id != current.version() {
        return Err(ErrorCode::BAD_VERSION);
    }
    let members = match &request.new_members {
        Some(text) => all_members(text, config.standalone)?,
        None => match changed_members(current, request)? {
            Some(members) => members,
            None => return Ok(None),
        },
    };
    if !config.quorum.multi_address && members.servers.values().any(|server| server.addresses.len() > 1) {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    let voters_min = if config.standalone { 2 } else { 1 };
    if members.count(ServerRole::Participant) < voters_min {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    let sids = || members.servers.keys().copied();
    let collides =
        |new: Sid| current.server(new).is_none() && sids().any(|other| Sid::collision([new, other]).is_some());
    if sids().any(collides) {
        return Ok(None);
    }
    let mut next = Ensemble::from_members(members).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
    next.set_version(zxid.0);
    if next.is_quorum(follows) { Ok(Some(next)) } else { Err(ErrorCode::NEW_CONFIG_NO_QUORUM) }
}

/// Reads `newMembers`: all members, separated by line ends or commas.
fn all_members(text: &str, standalone_enabled: bool) -> Result<DynamicConfig, ErrorCode> {
    let members = DynamicConfig::parse("newMembers", &text.replace(',', "\n")).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
    let voters = members.count(ServerRole::Participant);
    let observers = members.count(ServerRole::Observer);
    // An Apache server has no error of its own for these, and returns this one.
    let is_unexpected = match voters {
        0 => !standalone_enabled || observers > 0,
        1 => standalone_enabled && observers > 0,
        _ => false,
    };
    if is_unexpected { Err(ErrorCode::MARSHALLING) } else { Ok(members) }
}

/// Applies `leavingServers` first, and then `joiningServers`, which may name members with another address or role.
fn changed_members(current: &Ensemble, request: &Reconfig<'_>) -> Result<Option<DynamicConfig>, ErrorCode> {
    if !current.is_majority() {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    let mut members = DynamicConfig::default();
    members.servers.extend(current.servers().map(|(sid, server)| (sid, server.clone())));
    for id in items(request.leaving.as_deref()) {
        let id: i64 = id.parse().map_err(|_| ErrorCode::MARSHALLING)?;
        members.servers.remove(&Sid(id));
    }
    for line in items(request.joining.as_deref()) {
        let parts: Vec<&str> = line.split('=').map(str::trim).filter(|part| !part.is_empty()).collect();
        let [name, text] = parts[..] else {
            return Err(ErrorCode::BAD_ARGUMENTS);
        };
        let after_last_dot = name.rsplit('.').next().unwrap_or(name);
        let id: i64 = after_last_dot.parse().map_err(|_| ErrorCode::MARSHALLING)?;
        let Some(Sid(id)) = Sid::new(id) else { return Ok(None) };
        let server = ServerSpec::parse(id, text).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let has_client = server.client.is_some() || server.secure_client.is_some();
        let others = members.servers.iter().filter(|(sid, _)| **sid != Sid(id)).map(|(_, other)| other);
        let shares_a_place = others.map(places).any(|other| !other.is_disjoint(&places(&server)));
        if !has_client || shares_a_place {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        members.servers.insert(Sid(id), server);
    }
    Ok(Some(members))
}

/// The items of a list with commas, without empty ones.
fn items(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The addresses at which a server listens, without those that every machine has.
fn places(server: &ServerSpec) -> BTreeSet<(&str, u16)> {
    server.places().filter(|(host, _)| !is_wildcard(host) && !is_loopback(host)).collect()
}

/// The members that a txn proposes, if it is a reconfiguration. Their version is the txn's zxid, whatever the text says.
///
/// # Errors
/// If its text is not a valid configuration.
pub fn reconfiguration(txn: &[u8]) -> Result<Option<Ensemble>, String> {
    const OP: std::ops::Range<usize> = 28..32;
    if txn.get(OP).is_none_or(|op| op != OpCode::RECONFIG.0.to_be_bytes()) {
        return Ok(None);
    }
    let entry = LogEntry::decode(txn).map_err(|error| error.to_string())?;
    let Txn::SetData(set) = &entry.txn else { return Ok(None) };
    let text = String::from_utf8_lossy(set.data.unwrap_or_default());
    let mut members = Ensemble::parse(&text).map_err(|error| error.to_string())?;
    members.set_version(entry.header.zxid.0);
    Ok(Some(members))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Membership {
        let servers = (1..=3).filter_map(|id| ServerSpec::parse(id, &format!("h{id}:1:2;3")));
        Membership::settled(Ensemble::new(7, servers))
    }

    fn asked(membership: &Membership, request: &Reconfig<'_>, standalone_enabled: bool) -> Result<String, ErrorCode> {
        let config = Config { standalone: standalone_enabled, ..Config::default() };
        let next = next_members(membership, request, Zxid(9), &config, |sid| sid.0 <= 4)?;
        let Some(next) = next else { return Ok("none".to_owned()) };
        let role = |sid| if next.is_observer(sid) { "o" } else { "" };
        Ok(next.servers().map(|(sid, _)| format!("{}{}", sid.0, role(sid))).collect::<Vec<_>>().join(" "))
    }

    fn change(joining: &str, leaving: &str) -> Result<String, ErrorCode> {
        let list = |text: &str| if text.is_empty() { None } else { Some(text.to_owned().into()) };
        let request = Reconfig { joining: list(joining), leaving: list(leaving), new_members: None, config_id: -1 };
        asked(&members(), &request, true)
    }

    fn replace(text: &str, standalone: bool) -> Result<String, ErrorCode> {
        let new_members = Some(text.to_owned().into());
        asked(&members(), &Reconfig { joining: None, leaving: None, new_members, config_id: -1 }, standalone)
    }

    #[test]
    fn leaving_servers_go_before_joining_servers_come() {
        assert_eq!(change("server.4=h4:1:2;3", "1, 99"), Ok("2 3 4".to_owned()));
        assert_eq!(change("server.1=h1:5:6:observer;3", "1"), Ok("1o 2 3".to_owned()));
        assert_eq!(change("server.2=h2:1:2:observer;3", ""), Ok("1 2o 3".to_owned()), "an update");
        assert_eq!(change("", ""), Ok("1 2 3".to_owned()), "no change, but a new version");
    }

    #[test]
    fn invalid_changes_get_apaches_errors() {
        for (joining, leaving, error) in [
            ("garbage", "", ErrorCode::BAD_ARGUMENTS),
            ("server.x=h:1:2;3", "", ErrorCode::MARSHALLING),
            ("server.4=h:1:2", "", ErrorCode::BAD_ARGUMENTS),
            ("server.4=h:1;3", "", ErrorCode::BAD_ARGUMENTS),
            ("server.4=h3:9:2;8", "", ErrorCode::BAD_ARGUMENTS),
            ("server.4=h4:1:2|h5:1:2;3", "", ErrorCode::BAD_ARGUMENTS),
            ("", "abc", ErrorCode::MARSHALLING),
            ("", "1,2", ErrorCode::BAD_ARGUMENTS),
            ("server.7=g:1:2;3,server.8=g:4:5;6,server.9=g:7:8;10", "1", ErrorCode::NEW_CONFIG_NO_QUORUM),
        ] {
            assert_eq!(change(joining, leaving), Err(error), "{joining} {leaving}");
        }
        assert_eq!(
            change("server.258=h:1:2;3", ""),
            Ok("none".to_owned()),
            "refused after the client's permissions are checked"
        );
        assert_eq!(change("server.1001=h:1:2;3", ""), Ok("1 2 3 1001".to_owned()));
        assert_eq!(change("server.4=127.0.0.1:1:2;3,server.5=127.0.0.1:1:2;3", ""), Ok("1 2 3 4 5".to_owned()));
    }

    #[test]
    fn new_members_replace_all() {
        assert_eq!(replace("server.3=h:1:2,server.4=h:3:4\nserver.5=h:5:6:observer", true), Ok("3 4 5o".to_owned()));
        assert_eq!(replace("server.3=h:1:2", false), Ok("3".to_owned()));
        for (text, standalone, error) in [
            ("garbage", true, ErrorCode::BAD_ARGUMENTS),
            ("server.3=h:1:2", true, ErrorCode::BAD_ARGUMENTS),
            ("server.3=h:1:2\nserver.4=h:1:3:observer", true, ErrorCode::MARSHALLING),
            ("server.4=h:1:3:observer", true, ErrorCode::MARSHALLING),
            ("", false, ErrorCode::MARSHALLING),
            ("server.8=h:1:2\nserver.9=h:1:3", true, ErrorCode::NEW_CONFIG_NO_QUORUM),
        ] {
            assert_eq!(replace(text, standalone), Err(error), "{text}");
        }
    }

    #[test]
    fn a_wrong_version_or_a_pending_reconfiguration_is_refused() {
        let mut membership = members();
        let request = |config_id| Reconfig { joining: None, leaving: None, new_members: None, config_id };
        assert_eq!(asked(&membership, &request(6), true), Err(ErrorCode::BAD_VERSION));
        assert!(asked(&membership, &request(7), true).is_ok());
        membership.propose(Ensemble::new(8, ServerSpec::parse(1, "h:1:2")));
        assert_eq!(asked(&membership, &request(6), true), Err(ErrorCode::RECONFIG_IN_PROGRESS));
    }
}
