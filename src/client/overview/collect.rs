//! Finds all members of an ensemble from the servers that the user names, and asks each of them.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::ask::ask;
use super::endpoint::is_wildcard;
use super::verdict::judge;
use super::{Endpoint, KnownMember, Member, MemberInfo, Overview};

/// A server that was asked.
#[derive(Clone, Debug)]
struct Asked {
    endpoint: Endpoint,
    /// The id of the member, if it is known.
    id: Option<u8>,
    /// Its response, or the reason why there is none.
    answer: Result<MemberInfo, String>,
}

/// The members in a configuration file. They are used if no server answers.
#[derive(Clone, Debug, Default)]
pub struct Configured {
    /// All members.
    pub members: Vec<KnownMember>,
    /// The id of the server that the file belongs to. Its address is the first one that is asked.
    pub own_id: Option<u8>,
}

/// Asks these servers, and all members that they know of.
pub async fn collect(named: Vec<Endpoint>, configured: Configured) -> Overview {
    let first = named.first().cloned();
    let mut asked = ask_all(named).await;
    // Prefer a server that is serving clients: any other may have missed a membership change.
    let knows = asked.iter().filter_map(|one| Some((one, one.answer.as_ref().ok()?)));
    let source = knows.filter(|(_, info)| !info.members.is_empty()).max_by_key(|(_, info)| info.serves);
    let known = source.map_or(configured.members, |(_, info)| info.members.clone());
    let from = source.map(|(one, _)| (one.endpoint.clone(), one.id)).or_else(|| Some((first?, configured.own_id)));
    for one in &mut asked {
        one.id = one.id.or_else(|| known.iter().find(|member| member.is_at(&one.endpoint)).map(|member| member.id));
    }
    if let Some((from, from_id)) = from {
        if let Some(first) = asked.first_mut().filter(|_| configured.own_id.is_some()) {
            first.id = first.id.or(configured.own_id);
        }
        let missing = known.iter().filter(|member| asked.iter().all(|one| one.id != Some(member.id)));
        let found = join_all(missing.map(|member| find(member, &from, from_id))).await;
        asked.extend(found);
    }
    let mut members = combine(asked, &known);
    let most = members.iter().filter_map(|member| Some(member.info.as_ref()?.zxid())).max().unwrap_or_default();
    for member in &mut members {
        member.behind = member.info.as_ref().filter(|info| !info.zxid.is_empty()).map(|info| behind(info.zxid(), most));
    }
    Overview { verdict: judge(&members), members }
}

async fn ask_all(endpoints: Vec<Endpoint>) -> Vec<Asked> {
    join_all(endpoints.into_iter().map(|endpoint| async {
        let answer = ask(&endpoint).await.map_err(|why| why.to_string());
        Asked { endpoint, id: answer.as_ref().ok().and_then(|info| info.id), answer }
    }))
    .await
}

/// Queries a member that the server `from` has listed. If its `server.N` entry has no client port, two ports are tried: the port
/// of `from`, and, for ensembles on one host (2181, 2182, 2183), that port plus the difference between the ids. A response with
/// another member's id is ignored.
async fn find(member: &KnownMember, from: &Endpoint, from_id: Option<u8>) -> Asked {
    let at = |host: &str, port| Endpoint { host: host.to_owned(), port, tls: from.tls.clone() };
    let stated = member.client_address.as_deref().and_then(Endpoint::parse);
    let stated = stated.map(|stated| {
        // The server listens on all addresses, so its entry does not say how to reach it.
        at(if is_wildcard(&stated.host) { &member.host } else { &stated.host }, stated.port)
    });
    let beside = from_id.and_then(|id| from.port.checked_add_signed(i16::from(member.id) - i16::from(id)));
    let guesses = [Some(from.port), beside].into_iter().flatten().map(|port| at(&member.host, port));
    let candidates: Vec<_> = if stated.is_some() { stated.into_iter().collect() } else { guesses.collect() };
    let id = Some(member.id);
    let mut silent = None;
    for one in ask_all(candidates).await {
        match (&one.answer, one.id) {
            (Ok(_), Some(other)) if other != member.id => {}
            (Ok(_), _) => return Asked { id, ..one },
            (Err(_), _) => silent = Some(Asked { id, ..one }),
        }
    }
    silent.unwrap_or_else(|| {
        let answer = Err("its client port is unknown: add its address to the list of servers".to_owned());
        Asked { endpoint: at(&member.host, from.port), id, answer }
    })
}

/// One entry for each member, by id, then servers that belong to no ensemble.
fn combine(asked: Vec<Asked>, known: &[KnownMember]) -> Vec<Member> {
    let mut by_id = BTreeMap::new();
    let mut others = Vec::new();
    for Asked { endpoint, id, answer } in asked {
        let known = known.iter().find(|member| Some(member.id) == id);
        let (info, error) = match answer {
            Ok(info) => (Some(info), None),
            Err(error) => (None, Some(error)),
        };
        let voter =
            known.map_or_else(|| info.as_ref().is_some_and(|info| info.role != "observer"), |member| member.voter);
        let entry = Member { id, address: endpoint.to_string(), voter, error, behind: None, info };
        match id {
            // The same member can have been asked twice. A response replaces an error.
            Some(id) if by_id.get(&id).is_none_or(|before: &Member| before.info.is_none()) => {
                by_id.insert(id, entry);
            }
            Some(_) => {}
            None => others.push(entry),
        }
    }
    by_id.into_values().chain(others).collect()
}

/// Transactions between two zxids. Where the epochs differ, those before the last election are not counted.
const fn behind(zxid: u64, most: u64) -> u64 {
    if zxid >> 32 == most >> 32 { most - zxid } else { most & 0xffff_ffff }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_listed_once_and_by_id() {
        let known = |id, host: &str| KnownMember { id, host: host.into(), client_address: None, voter: id < 4 };
        let known = [known(1, "a"), known(2, "b"), known(4, "d")];
        let at = |host: &str| Endpoint::parse(host).expect("an address");
        let info = || Ok(MemberInfo { role: "follower".into(), ..MemberInfo::default() });
        let one = |id, host, answer| Asked { endpoint: at(host), id: Some(id), answer };
        let asked = vec![one(4, "d", info()), one(2, "b", Err("no".into())), one(1, "a", info()), one(1, "a2", info())];
        let members = combine(asked, &known);
        let seen: Vec<_> = members.iter().map(|member| (member.id, member.voter, member.info.is_some())).collect();
        assert_eq!(seen, [(Some(1), true, true), (Some(2), true, false), (Some(4), false, true)]);
    }

    #[test]
    fn transactions_are_counted_within_an_epoch() {
        assert_eq!(behind(0x1_0000_0005, 0x1_0000_0008), 3);
        assert_eq!(behind(0x1_0000_0005, 0x2_0000_0002), 2);
    }
}
