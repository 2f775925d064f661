//! Chooses the address from which a member calls another. The other checks certificates and entries against it, and the system may
//! prefer one that is in neither, such as a temporary IPv6 address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The first of `own` that this host has, and from which it has a route to `to`. `None` leaves the choice to the system: there is no
/// such address, as behind NAT, or the system would take one of `own` anyway.
pub(super) fn choose_source(own: &[SocketAddr], to: SocketAddr) -> Option<SocketAddr> {
    let fits = |from: &&SocketAddr| {
        let is_same_family = from.is_ipv4() == to.is_ipv4();
        is_same_family && !from.ip().is_unspecified() && from.ip().is_loopback() == to.ip().is_loopback()
    };
    let candidates: Vec<_> = own.iter().filter(fits).copied().collect();
    if candidates.is_empty() {
        return None;
    }
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let by_system = source_of_route(SocketAddr::new(any, 0), to);
    if candidates.iter().any(|from| Some(from.ip()) == by_system) {
        return None;
    }
    candidates.into_iter().find(|from| source_of_route(*from, to).is_some())
}

/// Connecting a datagram socket looks up the route, and sends nothing.
fn source_of_route(from: SocketAddr, to: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(from).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
