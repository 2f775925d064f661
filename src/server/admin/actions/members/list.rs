//! The route `members`: the configuration, and the state of each member.

use zkd_client::admin_api::overview::{Absence, Endpoint, Member, Overview};
use zkd_client::admin_api::{ListMembers, ListedMember, MemberList};
use zkd_core::config::{ServerAddress, ServerRole, ServerSpec, is_wildcard};
use zkd_core::operations::health::Liveness;
use zkd_core::operations::member_change::host_of;
use zkd_core::wire::ids::Sid;

use super::super::survey::{committed, liveness};
use super::super::{ActionCall, ApiResult};

pub(in crate::admin) async fn run(call: &ActionCall, _: ListMembers) -> ApiResult<MemberList> {
    let (Some(me), settings) = (call.view.info.my_id, call.view.settings.get()) else {
        let message = "This is a standalone server: it has no members.".to_owned();
        return Ok(MemberList { message, ..MemberList::default() });
    };
    let overview = call.overview().await;
    let (current, live) = (committed(&call.view)?, liveness(&call.view, &overview));
    let mut message = if settings.reconfig {
        format!("Configuration version {}.", current.zxid())
    } else {
        format!("Static configuration of server {} (reconfigEnabled=false).", me.0)
    };
    if call.view.role_status.read().leader.is_none() {
        message += &format!(" Server {} has no leader, so its list may be out of date.", me.0);
    }
    let members: Vec<_> = current.servers().map(|(_, server)| describe(server, &overview, &live)).collect();
    Ok(MemberList {
        message,
        config_version: Some(current.zxid().to_string()),
        reconfig_enabled: settings.reconfig,
        leader: live.leader.map(|leader| leader.0),
        members,
    })
}

fn describe(server: &ServerSpec, overview: &Overview, live: &Liveness) -> ListedMember {
    let member = overview.member(server.id);
    let info = member.and_then(|member| member.info.as_ref());
    let known = overview.members.iter().filter_map(|other| other.info.as_ref()).flat_map(|other| &other.members);
    let mut announced = known.filter(|known| known.id == server.id).filter_map(|known| known.ports.as_ref());
    let ports = info.and_then(|info| info.ports.as_ref()).or_else(|| announced.next());
    let (client, secure_client) = match ports {
        Some(ports) => (ports.client.clone(), ports.secure_client.clone()),
        None => {
            let reached = info.and(member).map(|member| member.address.clone());
            let [client, secure] =
                [&server.client, &server.secure_client].map(|at| at.as_ref().map(ToString::to_string));
            (client.or(reached), secure)
        }
    };
    let with_host = |address: String| match Endpoint::parse(&address) {
        Some(at) if is_wildcard(&at.host) => Endpoint { host: host_of(server).to_owned(), ..at }.to_string(),
        Some(_) | None => address,
    };
    let addresses =
        |port: fn(&ServerAddress) -> u16| server.addresses.iter().map(|at| at.at(port(at))).collect::<Vec<_>>();
    // Only this release reports a priority and a drain.
    let current_info = info.filter(|info| info.ports.is_some());
    ListedMember {
        id: server.id,
        voter: server.role == ServerRole::Participant,
        state: state(member, live.following.contains(&Sid(server.id))).to_owned(),
        error: member.and_then(|member| member.error.clone()),
        behind: member.and_then(|member| member.behind),
        quorum_addresses: addresses(|at| at.quorum_port),
        election_addresses: addresses(|at| at.election_port),
        client_address: client.map(with_host),
        secure_client_address: secure_client.map(with_host),
        admin: member.and_then(|member| member.admin.as_ref()).map(ToString::to_string),
        leader_priority: current_info.map(|info| info.leader_priority),
        draining: current_info.map(|info| info.draining),
        entry: format!("server.{}={server}", server.id),
    }
}

fn state(member: Option<&Member>, is_following: bool) -> &str {
    match member.map(|member| (&member.info, member.absence)) {
        Some((Some(info), _)) => info.role.name(),
        Some((None, Absence::Silent)) => "not responding",
        _ if is_following => "connected",
        Some((None, Absence::Down)) => "down",
        Some((None, Absence::NotAsked | Absence::BadCertificate | Absence::WrongId)) | None => "unknown",
    }
}
