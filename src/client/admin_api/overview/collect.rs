//! Finds all members of an ensemble from the servers that the user names, and asks each of them.

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::sleep;
use zkd_core::config::{is_loopback, is_wildcard};
use zkd_core::replication::peer::Mode;
use zkd_io::sockets::resolve::locate;

use super::ask::{NoResponse, Reached, ask};
use super::catch_up::time_catch_up;
use super::distrust::note_distrust;
use super::kinship::{are_two_processes, is_of_ensemble};
use super::links::note_failed_links;
use super::verdict::judge_named;
use super::{Absence, Endpoint, KnownMember, Member, MemberInfo, MemberPorts, Overview, Route, Targets};
use crate::admin_api::http_client::{AdminUrl, Connector, ExpectedServer, HostSocket};

/// How much later the next port of a server is tried.
const NEXT_ROUTE_DELAY: Duration = Duration::from_millis(150);
/// A zxid is not compared with those that were reported this much later, after waiting for a silent server.
const COMPARABLE_WITHIN: Duration = Duration::from_millis(900);

/// A server that was asked.
#[derive(Clone, Debug)]
struct Asked {
    /// Where it was asked, the preferred port first. After a response, that is the one that has responded.
    routes: Vec<Route>,
    /// The id of the member, if it is known.
    id: Option<i64>,
    named: bool,
    /// Whether its port was guessed.
    is_guess: bool,
    /// Whether it has answered at a member's address, and belongs to another ensemble.
    is_foreign: bool,
    /// For a server whose id is unknown: whether the member that it stands for votes.
    votes: Option<bool>,
    /// Its response, or the reason why there is none.
    answer: Result<Reached, NoResponse>,
    /// The response that came from this member's own host and port, but with the id of another member.
    stranger: Option<MemberInfo>,
    ended: Instant,
}

impl Asked {
    fn new(routes: Vec<Route>, id: Option<i64>, answer: Result<Reached, NoResponse>) -> Self {
        Self {
            routes,
            id,
            named: false,
            is_guess: false,
            is_foreign: false,
            votes: None,
            answer,
            stranger: None,
            ended: Instant::now(),
        }
    }

    fn info(&self) -> Option<&MemberInfo> {
        self.answer.as_ref().ok().map(|reached| &reached.info)
    }

    fn has_answered_tls_client(&self) -> bool {
        matches!(&self.answer, Ok(Reached { client: Some(Endpoint { tls: Some(_), .. }), .. }))
    }

    /// Whether it was asked where the other members expect this one.
    fn is_at(&self, member: &KnownMember) -> bool {
        let place = self.routes.first().map(Route::place);
        self.id == Some(member.id) && stated_routes(member).iter().any(|route| Some(route.place()) == place)
    }
}

/// Asks these servers, and all members that they know of.
pub async fn collect(connector: &Connector, targets: &Targets) -> Overview {
    let asked = targets.servers.iter().map(|server| async {
        let asked = ask_any(connector, server.routes.clone(), &targets.path, None).await;
        Asked { id: asked.id.or(server.id), named: true, ..asked }
    });
    complete(connector, join_all(asked).await, &targets.configured).await
}

/// For a server: asks all other members that it knows of. `own` is its own state.
pub async fn collect_around(connector: &Connector, own: MemberInfo) -> Overview {
    let host = own.members.iter().find(|member| Some(member.id) == own.id).map_or("localhost", |member| &member.host);
    let routes = own.ports.as_ref().map(|ports| routes(ports, host)).unwrap_or_default();
    let admin = routes.iter().find_map(admin_url);
    let own = Asked { named: true, ..Asked::new(routes, own.id, Ok(Reached { info: own, client: None, admin })) };
    complete(connector, vec![own], &[]).await
}

async fn complete(connector: &Connector, mut asked: Vec<Asked>, configured: &[KnownMember]) -> Overview {
    let mut known = configured.to_vec();
    // A second round is needed if the first source was a file, or a server that has missed a membership change, or if an id has
    // come into doubt.
    for _ in 0..2 {
        let source = best_source(&asked);
        if let Some(Asked { answer: Ok(reached), .. }) = source {
            known.clone_from(&reached.info.members);
        }
        let Some(from) = source.or_else(|| asked.first()).cloned() else { break };
        let is_asked = |one: &Asked, member: &KnownMember| {
            let is_accepted = one.answer.is_ok() && (one.is_at(member) || !is_in_doubt(member.id, &asked));
            one.id == Some(member.id)
                && (is_accepted || stated_routes(member).iter().all(|route| one.routes.contains(route)))
        };
        let missing = known.iter().filter(|member| !asked.iter().any(|one| is_asked(one, member)));
        let mut found = join_all(missing.map(|member| find(connector, member, &from))).await;
        for one in &mut found {
            one.is_foreign = one.info().is_some_and(|info| is_foreign(info, &asked));
        }
        asked.extend(found);
    }
    reject_wrong_ids(&mut asked, &known);
    identify(&mut asked).await;
    let mut asked = combine(asked);
    replace_failed_guesses(&mut asked, &known);
    let lags: Vec<_> = asked.iter().map(|one| lag(one, &asked)).collect();
    time_lags(connector, &mut asked, &lags).await;
    let is_trusted = !connector.has_servers_certificates && asked.iter().any(Asked::has_answered_tls_client);
    let mut members = join_all(asked.into_iter().map(|one| async {
        let may_reject = is_trusted && one.answer.is_ok() && !one.has_answered_tls_client();
        let mut member = member(connector, one, &known).await;
        if may_reject {
            member.rejects_caller = rejection_at_client_port(connector, &member).await;
        }
        member
    }))
    .await;
    for (member, lag) in members.iter_mut().zip(lags) {
        member.behind = lag;
    }
    note_distrust(&mut members);
    note_failed_links(&mut members);
    Overview { verdict: judge_named(&members, &known), members, known }
}

/// Gives a lag in time to the learners that report none. `behind` has the txns that each server lacks.
async fn time_lags(connector: &Connector, asked: &mut [Asked], behind: &[Option<u64>]) {
    let leaders =
        asked.iter().filter_map(|one| Some((one.info()?, one.ended))).filter(|(info, _)| info.role == Mode::Leader);
    let Some((zxid, seen_at)) = leaders.map(|(info, ended)| (info.zxid(), ended)).max() else { return };
    let timings = asked.iter_mut().zip(behind).map(|(one, behind)| async move {
        let (Ok(Reached { info, client, admin }), Some(behind)) = (&mut one.answer, behind) else { return };
        if info.lag_ms.is_some() || !info.role.has_quorum() || one.is_foreign {
            return;
        }
        let route = client.as_ref().map(Route::from).or_else(|| admin.clone().map(Route::Admin));
        // A server's own state has not come by a route.
        let route = route.or_else(|| one.routes.first().cloned());
        if *behind == 0 {
            info.lag_ms = Some(0);
        } else if let Some(route) = route {
            time_catch_up(connector, &route, zxid, seen_at, info).await;
        }
    });
    join_all(timings).await;
}

/// Whether a server that was found belongs to none of the ensembles of those that were asked before. If none of them has
/// listed members, its address is from the user's own file. Apache's servers tell too little, and take no actions.
fn is_foreign(found: &MemberInfo, asked: &[Asked]) -> bool {
    let trusted = asked.iter().filter(|one| !one.is_foreign).filter_map(Asked::info);
    let listing: Vec<_> = trusted.filter(|info| !info.members.is_empty()).collect();
    found.ports.is_some() && !listing.is_empty() && !listing.iter().any(|known| is_of_ensemble(known, found))
}

/// A member that answers at its admin port may still lock out its clients, because the two ports have different trust stores.
async fn rejection_at_client_port(connector: &Connector, member: &Member) -> Option<String> {
    let Endpoint { host, port, .. } = member.client.clone().filter(|endpoint| endpoint.tls.is_some())?;
    match ask(connector, &Route::Client { host, port, secure: true }, "").await {
        Err(NoResponse::RejectsCertificate(why)) => Some(why),
        _ => None,
    }
}

/// Whether a server that has answered with this id may not be that member. Usually it is, at whatever address the user has
/// reached it, and asking the member's own address as well would cost a timeout behind a NAT.
fn is_in_doubt(id: i64, asked: &[Asked]) -> bool {
    let is_outside_quorum = |info: &MemberInfo| info.id == Some(id) && !info.role.has_quorum();
    let is_misplaced = |info: &MemberInfo| info.id == Some(id);
    asked.iter().any(|one| one.info().is_some_and(is_outside_quorum) || one.stranger.as_ref().is_some_and(is_misplaced))
}

/// Discards the responses of servers that have another member's id, so that they neither hide that member nor speak for it.
fn reject_wrong_ids(asked: &mut [Asked], known: &[KnownMember]) {
    let wrong_ids: Vec<_> = asked.iter().map(|one| wrong_id(one, asked, known)).collect();
    for (one, wrong_id) in asked.iter_mut().zip(wrong_ids) {
        let Some(id) = wrong_id else { continue };
        if one.id == Some(id) {
            one.id = None;
        }
        one.answer = Err(NoResponse::WrongId(id));
    }
}

/// The id with which this server has answered, if that is known to be another server's.
fn wrong_id(one: &Asked, all: &[Asked], known: &[KnownMember]) -> Option<i64> {
    let info = one.info().or(one.stranger.as_ref())?;
    let member = known.iter().find(|member| Some(member.id) == info.id)?;
    let mut at_own_address = all.iter().filter(|other| other.is_at(member));
    if let Some(real) = at_own_address.clone().find_map(Asked::info) {
        return are_two_processes(real, info).then_some(member.id);
    }
    // Silence at the member's address proves nothing alone: the user may reach it through a forwarded port.
    let is_absent = at_own_address.any(|other| {
        matches!(other.answer, Err(NoResponse::Refused | NoResponse::Late(_) | NoResponse::Unreachable(_)))
    });
    let mut strangers = all.iter().filter_map(|other| other.stranger.as_ref());
    let is_misplaced = strangers.any(|stranger| stranger.id == info.id && !are_two_processes(stranger, info));
    (is_absent && is_misplaced).then_some(member.id)
}

/// The server whose list of members is the most recent.
fn best_source(asked: &[Asked]) -> Option<&Asked> {
    let knows =
        asked.iter().filter(|one| !one.is_foreign).filter_map(|one| Some((one, &one.answer.as_ref().ok()?.info)));
    let knows = knows.filter(|(_, info)| !info.members.is_empty());
    knows.max_by_key(|(_, info)| (info.serves, info.role == Mode::Leader, info.zxid())).map(|(one, _)| one)
}

/// Asks a server at its ports, one shortly after the other, and takes the first response. A response from another member than
/// `expected` is ignored.
async fn ask_any(connector: &Connector, mut routes: Vec<Route>, path: &str, expected: Option<i64>) -> Asked {
    let attempt = |(at, route): (usize, Route)| async move {
        sleep(NEXT_ROUTE_DELAY * at as u32).await;
        (at, ask(connector, &route, path).await)
    };
    let mut attempts: FuturesUnordered<_> = routes.clone().into_iter().enumerate().map(attempt).collect();
    let mut failures = BTreeMap::new();
    let mut stranger = None;
    while let Some((at, answer)) = attempts.next().await {
        let why = match answer {
            Ok(reached) => match (reached.info.id, expected) {
                (Some(id), Some(expected)) if id != expected => {
                    stranger = Some(reached.info);
                    NoResponse::OtherServer(id)
                }
                (id, _) => {
                    routes.swap(0, at);
                    return Asked::new(routes, id.or(expected), Ok(reached));
                }
            },
            Err(why) => why,
        };
        failures.insert(at, why);
    }
    // Any sign of life at one port says more than a refusal at another.
    let why = failures.into_values().min_by_key(|why| match why {
        NoResponse::Loading => 0,
        NoResponse::Late(_) => 1,
        NoResponse::Refused => 3,
        NoResponse::NeedsTls | NoResponse::OtherServer(_) => 4,
        _ => 2,
    });
    Asked { stranger, ..Asked::new(routes, expected, Err(why.unwrap_or_else(unknown_port))) }
}

fn unknown_port() -> NoResponse {
    NoResponse::Other("its client port is unknown: add its address to the list of servers".to_owned())
}

/// Queries a member that the server `from` has listed. If it has announced no ports and its `server.N` entry has none, two are
/// tried: the port of `from`, and, for ensembles on one host (2181, 2182, 2183), that port plus the difference between the ids.
async fn find(connector: &Connector, member: &KnownMember, from: &Asked) -> Asked {
    let mut stated = stated_routes(member);
    if !stated.is_empty() {
        // The kind of port that has worked for one member probably works for the others.
        let by_admin = matches!(&from.answer, Ok(Reached { client: None, .. }));
        stated.sort_by_key(|route| matches!(route, Route::Admin(_)) != by_admin);
        // A loopback address that another machine has announced leads to a server on this one.
        let may_mislead = !is_loopback(&member.host) && stated.iter().any(|route| is_loopback(route.place().0));
        let asked = ask_any(connector, stated, "", Some(member.id)).await;
        return if may_mislead { Asked { stranger: None, ..asked } } else { asked };
    }
    let port = from.routes.iter().find(|route| !matches!(route, Route::Admin(_))).or_else(|| from.routes.first());
    let is_secure = matches!(port, Some(Route::Client { secure: true, .. }));
    let port = port.map(|route| route.place().1);
    let beside =
        port.zip(from.id).and_then(|(port, id)| port.checked_add_signed(member.id.checked_sub(id)?.try_into().ok()?));
    let guesses = [port, beside].into_iter().flatten().map(|port| match member.host.clone() {
        host if is_secure => Route::Client { host, port, secure: true },
        host => Route::Any { host, port },
    });
    let mut guesses: Vec<_> = guesses.collect();
    guesses.retain(|guess| from.routes.iter().all(|route| route.place() != guess.place()));
    if guesses.is_empty() {
        let routes = vec![Route::Any { host: member.host.clone(), port: port.unwrap_or_default() }];
        return Asked { is_guess: true, ..Asked::new(routes, Some(member.id), Err(unknown_port())) };
    }
    let mut asked = ask_any(connector, guesses, "", Some(member.id)).await;
    if let Err(why @ (NoResponse::Refused | NoResponse::Late(_) | NoResponse::Unreachable(_))) = &asked.answer {
        asked.answer = Err(NoResponse::Other(format!("{why} at {}, but its port is a guess", asked.routes[0])));
    }
    Asked { is_guess: true, stranger: None, ..asked }
}

/// The ports of a member as the others know them.
fn stated_routes(member: &KnownMember) -> Vec<Route> {
    let in_entry = MemberPorts { client: member.client_address.clone(), ..MemberPorts::default() };
    routes(member.ports.as_ref().unwrap_or(&in_entry), &member.host)
}

/// The ports of a server on `host`.
fn routes(ports: &MemberPorts, host: &str) -> Vec<Route> {
    let reach = |stated: String| if is_wildcard(&stated) { host.to_owned() } else { stated };
    let client = |address: &Option<String>, secure| {
        let Endpoint { host, port, .. } = Endpoint::parse(address.as_deref()?)?;
        Some(Route::Client { host: reach(host), port, secure })
    };
    let admin = ports.admin.as_deref().and_then(AdminUrl::parse);
    let admin = admin.map(|url| Route::Admin(AdminUrl { host: reach(url.host), ..url }));
    [client(&ports.client, false), client(&ports.secure_client, true), admin].into_iter().flatten().collect()
}

fn admin_url(route: &Route) -> Option<AdminUrl> {
    if let Route::Admin(url) = route { Some(url.clone()) } else { None }
}

/// Finds the ids of named servers that have not told theirs, by comparing their addresses with those of the members.
async fn identify(asked: &mut [Asked]) {
    let (mut nameless, members): (Vec<_>, Vec<_>) = asked.iter_mut().partition(|one| one.id.is_none());
    if nameless.is_empty() {
        return;
    }
    let of_members = join_all(members.iter().map(|one| sockets(&one.routes))).await;
    let of_nameless = join_all(nameless.iter().map(|one| sockets(&one.routes))).await;
    for later in 0..nameless.len() {
        let is_same =
            |at: &usize| is_one_server((nameless[*at], &of_nameless[*at]), (nameless[later], &of_nameless[later]));
        if let Some(first) = (0..later).find(is_same) {
            *nameless[later] = nameless[first].clone();
        }
    }
    for (one, own) in nameless.iter_mut().zip(of_nameless) {
        // A member can reject a client at one port, and answer it at another.
        let is_rejected = matches!(one.answer, Err(NoResponse::RejectsCertificate(_)));
        let behaves_alike = |member: &Asked| is_rejected || member.answer.is_ok() == one.answer.is_ok();
        let candidates = members.iter().zip(&of_members).filter(|(member, _)| behaves_alike(member));
        let mut same = candidates.filter(|(_, sockets)| sockets.iter().any(|socket| own.contains(socket)));
        one.id = same.next().and_then(|(member, _)| member.id);
    }
}

/// Whether a server without an id was named twice: by one port, by its client port and its admin port, or by loopback and
/// another address of this host.
fn is_one_server((one, own): (&Asked, &[(String, u16)]), (other, others): (&Asked, &[(String, u16)])) -> bool {
    let are_both_ports = matches!((&one.answer, &other.answer), (Ok(one), Ok(other))
        if one.client.is_some() != other.client.is_some() && one.info.ports.is_some() && one.info.ports == other.info.ports);
    let is_local =
        |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback() && UdpSocket::bind((ip, 0)).is_ok());
    let is_alias = |loopback: &[(String, u16)], own: &[(String, u16)]| {
        loopback.iter().any(|(host, port)| is_loopback(host) && own.iter().any(|at| at.1 == *port && is_local(&at.0)))
    };
    let has_same_role = one.info().zip(other.info()).is_some_and(|(one, other)| one.role == other.role);
    has_same_role && (is_alias(own, others) || is_alias(others, own))
        || one.answer.is_ok() == other.answer.is_ok()
            && own.iter().any(|(host, port)| others.iter().any(|at| at.0 == *host && (at.1 == *port || are_both_ports)))
}

/// These ports under all names and addresses of their hosts.
async fn sockets(routes: &[Route]) -> Vec<(String, u16)> {
    let mut sockets = Vec::new();
    for (host, port) in routes.iter().map(Route::place) {
        sockets.push((host.to_lowercase(), port));
        sockets.extend(addresses(host).await.into_iter().map(|ip| (ip.to_string(), port)));
    }
    sockets
}

async fn addresses(host: &str) -> Vec<IpAddr> {
    locate(host, 0).await.into_iter().flatten().map(|socket| socket.ip()).collect()
}

/// One entry for each member, by id, then servers that belong to no ensemble.
fn combine(asked: Vec<Asked>) -> Vec<Asked> {
    let response_rank = |one: &Asked| one.info().map(|info| info.role.has_quorum());
    let mut by_id = BTreeMap::<_, Asked>::new();
    let mut others: Vec<Asked> = Vec::new();
    for one in asked {
        match one.id.map(|id| (id, by_id.get_mut(&id))) {
            // The same member can have been asked twice. An error ranks lowest, and a response from within a quorum highest.
            Some((_, Some(before))) if response_rank(before) < response_rank(&one) => {
                *before = Asked { named: before.named || one.named, ..one };
            }
            Some((_, Some(before))) => before.named |= one.named,
            Some((id, None)) => drop(by_id.insert(id, one)),
            None if others.iter().any(|other| other.routes == one.routes) => {}
            None => others.push(one),
        }
    }
    by_id.into_values().chain(others).collect()
}

/// An Apache server tells no id, and may serve clients on another network than the one in its `server.N` entry. So if the user has
/// named as many such servers as there are members whose guessed port has failed, and their roles fit, they are those members.
fn replace_failed_guesses(asked: &mut Vec<Asked>, known: &[KnownMember]) {
    let is_failed = |one: &Asked| one.is_guess && !one.named && one.answer.is_err();
    let mut missing: Vec<_> = asked.iter().filter(|one| is_failed(one)).filter_map(|one| one.id).collect();
    let witness = best_source(asked).and_then(Asked::info).cloned().unwrap_or_default();
    let mut nameless: Vec<_> = (0..asked.len()).filter(|at| asked[*at].id.is_none()).collect();
    if missing.len() != nameless.len() {
        return;
    }
    let is_voter = |id: i64| known.iter().any(|member| member.id == id && member.voter);
    // A follower of an idle leader can report the zxid of an earlier epoch, but never that of a later one.
    let is_ahead_of_leader =
        |one: &MemberInfo, other: &MemberInfo| other.role == Mode::Leader && one.zxid() >> 32 > other.zxid() >> 32;
    let can_be = |one: &Asked, id: i64| match one.info() {
        Some(info) if is_ahead_of_leader(info, &witness) || is_ahead_of_leader(&witness, info) => false,
        Some(MemberInfo { role: Mode::Leader, .. }) => witness.leader.is_none_or(|leader| leader == id) && is_voter(id),
        Some(MemberInfo { role: Mode::Follower, .. }) => {
            is_voter(id) && witness.leader != Some(id) && (witness.role != Mode::Leader || witness.quorum.contains(&id))
        }
        Some(MemberInfo { role: Mode::Observer, .. }) => !is_voter(id),
        Some(MemberInfo { role: Mode::Standalone, .. }) => false,
        _ => true,
    };
    // Servers with a role choose first. The others take voters first, so that a failure is never taken for a harmless one.
    nameless.sort_by_key(|at| asked[*at].info().is_none_or(|info| !info.role.has_quorum()));
    missing.sort_by_key(|id| !is_voter(*id));
    let (mut pairs, mut open) = (Vec::new(), Vec::new());
    for at in nameless {
        let candidates: Vec<_> = missing.iter().copied().filter(|id| can_be(&asked[at], *id)).collect();
        let Some(&id) = candidates.first() else { return };
        let is_certain = candidates.len() == 1 && !open.iter().any(|other| can_be(&asked[at], *other));
        open.extend((!is_certain).then_some(id));
        missing.retain(|other| *other != id);
        pairs.push((at, is_certain.then_some(id), is_voter(id)));
    }
    for (at, id, votes) in pairs {
        (asked[at].id, asked[at].votes) = (id, Some(votes));
    }
    asked.retain(|one| !is_failed(one));
    asked.sort_by_key(|one| (one.id.is_none(), one.id));
}

async fn member(connector: &Connector, asked: Asked, known: &[KnownMember]) -> Member {
    let Asked { routes: mut all, id, named, is_foreign, votes, answer, .. } = asked;
    let known = known.iter().find(|member| Some(member.id) == id);
    let asked_at = all.first().map(Route::to_string).unwrap_or_default();
    let host = all.first().map_or("localhost", |route| route.place().0).to_owned();
    let (error, absence) = match &answer {
        Ok(_) => (None, Absence::default()),
        Err(why @ (NoResponse::Refused | NoResponse::Loading)) => (Some(why.to_string()), Absence::Down),
        Err(why @ (NoResponse::Late(_) | NoResponse::Unreachable(_))) => (Some(why.to_string()), Absence::Silent),
        Err(why @ NoResponse::WrongId(_)) => (Some(why.to_string()), Absence::WrongId),
        Err(why @ NoResponse::BadCertificate(_)) => (Some(why.to_string()), Absence::BadCertificate),
        Err(why) => (Some(why.to_string()), Absence::NotAsked),
    };
    let (info, client, admin) = answer.map_or((None, None, None), |one| (Some(one.info), one.client, one.admin));
    let told_by = client.as_ref().map(Route::from).or_else(|| admin.clone().map(Route::Admin));
    if let Some(ports) = info.as_ref().and_then(|info| info.ports.as_ref()) {
        all = routes(ports, &host);
    }
    // The loopback address of another machine would lead to a server on this one.
    if !is_loopback(&host)
        && all.iter().any(|route| is_loopback(route.place().0))
        && addresses(&host).await.into_iter().all(|ip| UdpSocket::bind((ip, 0)).is_err())
    {
        all.retain(|route| !is_loopback(route.place().0));
    }
    let usable = |route: &Route| match route {
        Route::Client { host, port, secure } if *secure || !connector.requires_tls => {
            connector.endpoint(host, *port, *secure).ok()
        }
        _ => None,
    };
    let client = client.or_else(|| all.iter().find_map(usable));
    let stated = all.iter().find(|route| matches!(route, Route::Client { .. })).map(Route::to_string);
    let is_given = named && admin.is_some();
    let mut admin = if is_foreign { None } else { admin.or_else(|| all.iter().find_map(admin_url)) };
    if let (Some(url), Some(info), Some(route)) = (&mut admin, &info, told_by) {
        url.host_socket = HostSocket::of(info, url, route.place()).map(Box::new);
        if !is_given && info.ports.is_some() {
            let (process, ensemble_id) = (info.host_socket.clone(), info.ensemble_id.clone());
            url.expected = Some(Box::new(ExpectedServer { process, ensemble_id, route }));
        }
    }
    Member {
        id,
        address: client.as_ref().map(Endpoint::to_string).or(stated).unwrap_or(asked_at),
        voter: match (known, &info) {
            (Some(member), _) => member.voter,
            // A server that lists the members, and is not one of them, has no vote.
            (None, info) => votes.unwrap_or_else(|| {
                info.as_ref().is_some_and(|info| info.role != Mode::Observer && info.members.is_empty())
            }),
        },
        error,
        absence,
        named,
        is_foreign,
        client,
        rejects_caller: None,
        admin,
        behind: None,
        info,
    }
}

fn lag(one: &Asked, all: &[Asked]) -> Option<u64> {
    let zxid = |of: &Asked| of.answer.as_ref().ok().filter(|at| !at.info.zxid.is_empty()).map(|at| at.info.zxid());
    let comparable = || all.iter().filter(|other| other.ended <= one.ended + COMPARABLE_WITHIN);
    let is_leader = |other: &&Asked| other.info().is_some_and(|info| info.role == Mode::Leader);
    // A member that was asked after the leader can seem to be ahead of it.
    let of_leader = comparable().filter(is_leader).filter_map(zxid).max();
    let newest = of_leader.or_else(|| comparable().filter_map(zxid).max())?;
    let own = zxid(one)?;
    Some(behind(own, newest.max(own)))
}

/// Transactions between two zxids. Where the epochs differ, those before the last election are not counted.
const fn behind(zxid: u64, most: u64) -> u64 {
    if zxid >> 32 == most >> 32 { most - zxid } else { most & 0xffff_ffff }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    fn asked(id: Option<i64>, host: &str, answers: bool) -> Asked {
        let reached = Reached { info: MemberInfo::default(), client: None, admin: None };
        let answer = if answers { Ok(reached) } else { Err(NoResponse::Refused) };
        Asked { named: id.is_none(), ..Asked::new(vec![Route::Any { host: host.into(), port: 2181 }], id, answer) }
    }

    #[test]
    fn named_servers_replace_failed_guesses_only_if_they_fit() {
        use Mode::{Follower, Leader, Observer, Standalone};
        let known: Vec<_> = (1..=3).map(|id| KnownMember { id, voter: true, ..KnownMember::default() }).collect();
        let ids = |own: Mode, quorum: &[i64], named: &[(Mode, &str)]| {
            let serving = |id, role, zxid: &str| {
                let mut one = asked(id, "a", true);
                let info = MemberInfo { role, serves: true, zxid: zxid.to_owned(), ..MemberInfo::default() };
                one.answer.as_mut().expect("a response").info = info;
                one
            };
            let mut all = vec![serving(Some(1), own, "0x100000000")];
            let info = &mut all[0].answer.as_mut().expect("a response").info;
            (info.members, info.quorum, info.leader) =
                (known.clone(), quorum.to_vec(), Some(if own == Leader { 1 } else { 3 }));
            all.extend([2, 3].map(|id| Asked { is_guess: true, ..asked(Some(id), "peers", false) }));
            all.extend(named.iter().map(|(role, zxid)| serving(None, *role, zxid)));
            replace_failed_guesses(&mut all, &known);
            all.iter()
                .map(|one| one.id.filter(|_| one.answer.is_ok()).map_or('?', |id| char::from(b'0' + id as u8)))
                .collect::<String>()
        };
        let (now, other) = ("0x100000007", "0x900000000");
        assert_eq!(ids(Follower, &[], &[(Leader, now), (Follower, now)]), "123");
        assert_eq!(ids(Leader, &[1, 2, 3], &[(Follower, now), (Follower, now)]), "1??");
        assert_eq!(ids(Leader, &[1, 2], &[(Follower, now), (Follower, now)]), "1????", "one is named twice");
        for wrong in [(Observer, now), (Standalone, now), (Leader, now)] {
            assert_eq!(ids(Follower, &[], &[(Leader, now), wrong]), "1????");
        }
        assert_eq!(ids(Leader, &[1, 2, 3], &[(Follower, "0x0"), (Follower, other)]), "1????");
        assert_eq!(ids(Follower, &[], &[(Leader, now)]), "1???");
    }

    #[test]
    fn members_are_listed_once_and_by_id() {
        let all = [(4, "d", true), (2, "b", false), (1, "a", false), (1, "a2", true)];
        let members = combine(all.map(|(id, host, answers)| asked(Some(id), host, answers)).into());
        let seen: Vec<_> = members.iter().map(|member| (member.id, member.answer.is_ok())).collect();
        assert_eq!(seen, [(Some(1), true), (Some(2), false), (Some(4), true)]);
    }

    #[tokio::test]
    async fn a_dead_member_is_recognised_under_another_name() {
        let mut all = vec![
            asked(None, "localhost", false),
            asked(Some(2), "127.0.0.2", false),
            asked(Some(1), "127.0.0.1", false),
        ];
        identify(&mut all).await;
        let seen: Vec<_> = combine(all).iter().map(|member| (member.id, member.named)).collect();
        assert_eq!(seen, [(Some(1), true), (Some(2), false)]);
    }

    /// Three members on this host, of which the first leads, and a fourth port that belongs to none.
    struct Mocks {
        listeners: Vec<Option<TcpListener>>,
        addresses: Vec<String>,
    }

    impl Mocks {
        async fn new() -> Self {
            let mut mocks = Self { listeners: Vec::new(), addresses: Vec::new() };
            for _ in 0..4 {
                let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
                mocks.addresses.push(listener.local_addr().expect("an address").to_string());
                mocks.listeners.push(Some(listener));
            }
            mocks.serve(1, 1, Mode::Leader, "first");
            mocks
        }

        /// Answers at the port with this number, as the process with this name.
        fn serve(&mut self, port: usize, id: i64, role: Mode, process: &str) {
            let known = |(id, address): (i64, &String)| KnownMember {
                id,
                host: "127.0.0.1".to_owned(),
                client_address: Some(address.clone()),
                voter: true,
                ..KnownMember::default()
            };
            let members = (1..=3).zip(&self.addresses).map(known).collect();
            let host_socket = Some(process.to_owned());
            let info = MemberInfo { role, serves: role.has_quorum(), members, host_socket, ..MemberInfo::default() };
            let mut response = serde_json::to_value(info).expect("JSON");
            response["id"] = id.into();
            let listener = self.listeners[port - 1].take().expect("an unused port");
            tokio::spawn(async move {
                while let Ok((mut socket, _)) = listener.accept().await {
                    socket.read_exact(&mut [0; 5]).await.expect("a word");
                    socket.write_all(response.to_string().as_bytes()).await.expect("sent");
                }
            });
        }

        /// Closes the ports that nobody serves, and names these.
        async fn collect(&mut self, ports: &[usize]) -> Overview {
            self.listeners.clear();
            let mut targets = Targets::default();
            for port in ports {
                targets.add(&self.addresses[port - 1]).expect("an address");
            }
            collect(&Connector { timeout: Some(Duration::from_secs(60)), ..Connector::default() }, &targets).await
        }
    }

    fn wrong_ids(overview: &Overview) -> Vec<Option<i64>> {
        overview.members.iter().filter(|one| one.absence == Absence::WrongId).map(|one| one.id).collect()
    }

    #[tokio::test]
    async fn a_server_with_the_id_of_another_member_is_named_and_hides_nobody() {
        for is_real_one_up in [true, false] {
            let mut mocks = Mocks::new().await;
            if is_real_one_up {
                mocks.serve(2, 2, Mode::Follower, "second");
            }
            mocks.serve(3, 2, Mode::Looking, "third");
            for named in [&[1][..], &[3], &[1, 3], &[3, 2, 1]] {
                let overview = mocks.collect(named).await;
                let text = &overview.verdict.text;
                assert_eq!((overview.members.len(), wrong_ids(&overview)), (3, vec![Some(3)]), "{named:?}: {text}");
                assert_eq!(overview.member(2).map(Member::serves), Some(is_real_one_up), "{named:?}: {text}");
                assert!(text.contains("Server 3 answers with the myid 2,"), "{named:?}: {text}");
            }
        }
    }

    #[tokio::test]
    async fn a_copy_of_a_member_is_told_from_another_address_of_that_member() {
        for (process, expected) in [("copy", vec![None]), ("third", vec![])] {
            let mut mocks = Mocks::new().await;
            mocks.serve(2, 2, Mode::Follower, "second");
            mocks.serve(3, 3, Mode::Looking, "third");
            mocks.serve(4, 3, Mode::Looking, process);
            let overview = mocks.collect(&[4]).await;
            assert_eq!(wrong_ids(&overview), expected, "{}", overview.verdict.text);
            assert_eq!(overview.verdict.text.contains("answers with the myid 3"), process == "copy");
        }
    }

    #[tokio::test]
    async fn a_member_that_answers_only_at_a_forwarded_port_keeps_its_id() {
        let mut mocks = Mocks::new().await;
        mocks.serve(2, 2, Mode::Follower, "second");
        mocks.serve(4, 3, Mode::Looking, "third");
        let overview = mocks.collect(&[4]).await;
        assert!(overview.members.iter().all(|member| member.info.is_some()), "{}", overview.verdict.text);
    }

    #[test]
    fn writes_during_the_wait_for_a_silent_server_are_no_lag() {
        let began = Instant::now();
        let all = [(0, 10), (300, 15), (3000, 90_000), (3000, 12)].map(|(ms, zxid)| {
            let mut one = Asked { ended: began + Duration::from_millis(ms), ..asked(None, "a", true) };
            one.answer.as_mut().expect("a response").info.zxid = format!("{zxid:#x}");
            one
        });
        assert_eq!(all.each_ref().map(|one| lag(one, &all)), [5, 0, 0, 89_988].map(Some));
    }

    #[test]
    fn the_leader_is_never_behind() {
        let all = [(Mode::Leader, 20), (Mode::Follower, 25), (Mode::Observer, 12)].map(|(role, zxid)| {
            let mut one = asked(None, "a", true);
            let info = &mut one.answer.as_mut().expect("a response").info;
            info.role = role;
            info.zxid = format!("{zxid:#x}");
            one
        });
        assert_eq!(all.each_ref().map(|one| lag(one, &all)), [0, 0, 8].map(Some));
    }

    #[test]
    fn transactions_are_counted_within_an_epoch() {
        assert_eq!(behind(0x1_0000_0005, 0x1_0000_0008), 3);
        assert_eq!(behind(0x1_0000_0005, 0x2_0000_0002), 2);
    }
}
