//! What the admin server allows a caller without credentials. This makes up requests, and asks the code that admits real ones.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use zkd_core::config::{AdminConfig, is_loopback};

use super::port::Caller;
use super::rights::{Proof, Rights, Visitor};
use crate::admin::view::ServerView;

/// An address of this server. It is reserved for documentation.
const OWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// The values of `Authorization` that anybody can send.
const MADE_UP_LOGINS: [&str; 2] = ["ip", "digest anybody:anything"];

/// What a caller is allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::admin) struct StrangerRights {
    /// It may use the commands for the whole database, as far as they are enabled.
    pub(in crate::admin) database: bool,
    pub(in crate::admin) operator: bool,
}

/// Whether the admin port takes requests without a client certificate.
pub(in crate::admin) const fn hears_strangers(config: &AdminConfig) -> bool {
    let needs_certificate = config.force_https && !config.port_unification && config.needs_certificates;
    config.enabled && !needs_certificate
}

/// Whether other hosts can connect to the admin port.
pub(in crate::admin) fn is_open_to_network(config: &AdminConfig) -> bool {
    !config.host.as_deref().is_some_and(is_loopback)
}

/// The rights of a caller with this address, provided that it reaches the port.
pub(in crate::admin) async fn rights_of_stranger(view: &ServerView, address: IpAddr) -> StrangerRights {
    let mut rights = StrangerRights::default();
    let caller = Caller::new(SocketAddr::new(address, 1), OWN_ADDRESS.into());
    for login in MADE_UP_LOGINS {
        let visitor = Visitor::new(view, Proof { caller: caller.clone(), header: Some(login.to_owned()) }).await;
        rights.database |= visitor.check(Rights::Database).is_ok();
        rights.operator |= visitor.check(Rights::Operator).is_ok();
    }
    rights
}
