//! The servers that a user names: addresses, connection strings, URLs and configuration files.

use std::fmt;

use zkd_core::config::{Config, HostPort, ServerRole, ServerSpec};

use super::{Endpoint, KnownMember, Overview};
use crate::DEFAULT_PORT;
use crate::admin_api::http_client::AdminUrl;

/// A port of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// A client port or an admin port, with or without TLS. Its response tells which.
    Any {
        /// A name or an address.
        host: String,
        /// The port.
        port: u16,
    },
    /// A client port.
    Client {
        /// A name or an address.
        host: String,
        /// The port.
        port: u16,
        /// Whether it needs TLS.
        secure: bool,
    },
    /// An admin server.
    Admin(AdminUrl),
}

impl Route {
    /// The host and the port.
    #[must_use]
    pub fn place(&self) -> (&str, u16) {
        match self {
            Self::Any { host, port } | Self::Client { host, port, .. } | Self::Admin(AdminUrl { host, port, .. }) => {
                (host, *port)
            }
        }
    }
}

impl From<&Endpoint> for Route {
    fn from(Endpoint { host, port, tls }: &Endpoint) -> Self {
        Self::Client { host: host.clone(), port: *port, secure: tls.is_some() }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, port) = self.place();
        HostPort::new(Some(host), port).fmt(f)
    }
}

/// One server that the user has named.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedServer {
    /// Its ports, the preferred one first. Only a configuration file gives more than one.
    pub routes: Vec<Route>,
    /// Its `myid`, if a configuration file gives it.
    pub id: Option<i64>,
}

/// All servers that the user has named.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Targets {
    /// The servers.
    pub servers: Vec<NamedServer>,
    /// The path after the addresses: a chroot for client ports, `admin.commandURL` for admin ports. Empty if there is none.
    pub path: String,
    /// The members in a configuration file, or those that were last seen. They are used if no server answers.
    pub configured: Vec<KnownMember>,
}

/// Text that names no server.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid server {0:?}: expected HOST:PORT[,HOST:PORT...], a URL such as https://HOST:PORT, or a zoo.cfg")]
pub struct InvalidTarget(String);

impl Targets {
    /// For a command that runs for long: it still finds the ensemble after the named servers have been replaced.
    pub fn remember(&mut self, overview: &Overview) {
        if !overview.known.is_empty() {
            self.configured.clone_from(&overview.known);
        }
    }

    /// Adds an address, a connection string, or URLs with commas between them.
    ///
    /// # Errors
    /// If the text is none of these.
    pub fn add(&mut self, text: &str) -> Result<(), InvalidTarget> {
        // A URL may have a password before its host.
        let invalid =
            || InvalidTarget(text.rsplit_once('@').map_or_else(|| text.to_owned(), |(_, rest)| format!("…@{rest}")));
        let list = match text.find('/').filter(|_| !text.contains("://")) {
            Some(slash) => {
                text[slash..].trim_end().trim_end_matches('/').clone_into(&mut self.path);
                &text[..slash]
            }
            None => text,
        };
        let route = |one: &str| match one.contains("://") {
            true => AdminUrl::parse(one).map(Route::Admin),
            false => HostPort::parse(one, DEFAULT_PORT).map(|HostPort { host, port }| Route::Any { host, port }),
        };
        let routes: Option<Vec<_>> =
            list.split([',', ' ', '\t', '\r', '\n']).filter(|one| !one.is_empty()).map(route).collect();
        let routes = routes.filter(|routes| !routes.is_empty()).ok_or_else(invalid)?;
        self.servers.extend(routes.into_iter().map(|route| NamedServer { routes: vec![route], id: None }));
        Ok(())
    }

    /// Adds the server that a configuration belongs to, as it is reached from its own host. Like zkServer.sh, it prefers the port
    /// without TLS.
    pub fn add_config(&mut self, config: &Config) {
        let here = |host: &Option<String>| Endpoint::on_this_machine(host.as_deref(), 0).host;
        let client =
            |host, port: Option<u16>, secure| port.map(|port| Route::Client { host: here(host), port, secure });
        let admin = &config.admin;
        let admin = admin.enabled.then(|| AdminUrl {
            commands: admin.command_url.clone(),
            ..AdminUrl::new(&here(&admin.host), admin.port, admin.has_tls())
        });
        let routes = [
            client(&config.client_host, config.client_port, false),
            client(&config.tls.client_host, config.tls.client_port, true),
            admin.map(Route::Admin),
        ];
        let routes: Vec<_> = routes.into_iter().flatten().filter(|route| route.place().1 != 0).collect();
        if !routes.is_empty() {
            let id = config.my_id.map(|id| id.0).filter(|_| config.is_distributed());
            self.servers.push(NamedServer { routes, id });
        }
        let known = |server: &ServerSpec| KnownMember {
            id: server.id,
            host: server.addresses.first().map(|address| address.host.clone()).unwrap_or_default(),
            client_address: server.client.as_ref().map(HostPort::to_string),
            voter: server.role == ServerRole::Participant,
            ..KnownMember::default()
        };
        if config.is_distributed() {
            self.configured = config.members.servers.values().map(known).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(Vec<String>, String), InvalidTarget> {
        let mut targets = Targets::default();
        targets.add(text)?;
        Ok((targets.servers.iter().map(|server| server.routes[0].to_string()).collect(), targets.path))
    }

    #[test]
    fn servers_are_read_as_people_type_them() {
        for (text, servers, path) in [
            ("zk1", &["zk1:2181"][..], ""),
            ("zk1:1, zk2:2,[::1]:3,/kafka/", &["zk1:1", "zk2:2", "[::1]:3"], "/kafka"),
            ("zk1:1 zk2:2\r\n", &["zk1:1", "zk2:2"], ""),
            ("https://zk1,http://zk2:81/admin", &["zk1:8080", "zk2:81"], ""),
        ] {
            let (found, found_path) = read(text).expect(text);
            assert_eq!((found.iter().map(String::as_str).collect::<Vec<_>>(), &*found_path), (servers.to_vec(), path));
        }
        for text in ["", ",", "/etc/zoo.cfg", "zk1:2181;zk2:2181", "zk1:99999", "zk1:0", "ssh://zk1"] {
            assert!(read(text).is_err(), "{text}");
        }
        assert!(!read("http://ann:secret@zk1").expect_err("a password").to_string().contains("secret"));
    }
}
