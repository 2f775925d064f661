//! Determines which member of the ensemble this server is, from the file `myid` and the matching `server.N` entry.

use std::net::IpAddr;

use super::values::listen_host;
use super::{Config, ConfigError, HostPort, NoteLevel, TlsConfig};
use crate::wire::ids::Sid;

/// Parses the content of the file `myid`.
///
/// # Errors
/// The first line is not a server id.
pub fn parse_myid(text: &str) -> Result<i64, MyIdError> {
    let line = text.lines().next().unwrap_or_default().trim();
    Sid::parse(line).map(|sid| sid.0).ok_or_else(|| MyIdError(line.chars().take(40).collect()))
}

/// An invalid `myid`, with the beginning of its first line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("myid contains {0:?}, expected {valid}", valid = Sid::VALID)]
pub struct MyIdError(pub String);

impl Config {
    /// Sets this server's id, and takes the client ports from its `server.N` entry. `my_id` is `None` if the data directory has no
    /// `myid`. `file` names the configuration in errors.
    ///
    /// # Errors
    /// A member of an ensemble has no id, or the client port in its `server.N` entry differs from `clientPort`.
    pub fn set_my_id(&mut self, file: &str, my_id: Option<i64>) -> Result<(), ConfigError> {
        let refuse = |reason: String| Err(ConfigError::Combination { file: file.to_owned(), reason });
        let Some(id) = my_id else {
            let path = self.data_dir.join("myid");
            let reason = || {
                format!(
                    "the file {} is missing; write this server's id into it (the N of its server.N entry)",
                    path.display()
                )
            };
            return if self.is_distributed() { refuse(reason()) } else { Ok(()) };
        };
        if self.extended_types && id > TTL_ID_MAX && self.is_distributed() {
            return refuse(format!("myid is {id}; with extendedTypesEnabled=true, ids go up to {TTL_ID_MAX}"));
        }
        self.my_id = Some(Sid(id));
        if self.is_not_a_member(id) {
            let text = format!("{file}: there is no server.{id} entry, so this server has no vote until one is added");
            self.note(NoteLevel::Warning, text);
        }
        let Some(server) = self.members.servers.get(&Sid(id)).or(self.own_server_entry.as_ref()).cloned() else {
            return Ok(());
        };
        if let Some(peer_role) = self.quorum.peer_role.filter(|role| *role != server.role) {
            let text =
                format!("{file}: peerType={peer_role} has no effect: the server.{id} entry says {}", server.role);
            self.note(NoteLevel::Warning, text);
        }
        if let Some(secure) = &server.secure_client
            && let Err(reason) = self.take_secure_port(secure)
        {
            self.note(
                NoteLevel::Warning,
                format!("{file}: the TLS port {secure} of server.{id} stays closed: {reason}"),
            );
        }
        let Some(client) = server.client else { return Ok(()) };
        let Ok(line_host) = listen_host(&client.host) else {
            return refuse(format!("server.{id}: {client}: expected a host name or an address before the client port"));
        };
        // Apache compares the addresses that names resolve to. The entry's host applies either way.
        let is_name = |host: &String| host.parse::<IpAddr>().is_err();
        let is_same_host = match (&self.client_host, &line_host) {
            (Some(own), Some(in_line)) => own == in_line || is_name(own) || is_name(in_line),
            (own, _) => own.is_none(),
        };
        if self.client_port.is_some_and(|port| port != client.port || !is_same_host) {
            return refuse(format!("clientPort differs from {client} in the server.{id} entry; remove clientPort"));
        }
        self.client_port = Some(client.port);
        self.client_host = line_host;
        Ok(())
    }

    /// An unusable port is no reason to refuse the start: a reconfiguration may have written it, and 0.2.0 ignored it.
    fn take_secure_port(&mut self, secure: &HostPort) -> Result<(), String> {
        match self.tls.client_port {
            Some(port) if port == secure.port => Ok(()),
            Some(port) => Err(format!("secureClientPort={port} takes precedence; remove it")),
            None => {
                let client_host =
                    listen_host(&secure.host).map_err(|_| "expected a host name or an address before it")?;
                let tls = TlsConfig {
                    client_port: Some(secure.port),
                    client_host,
                    is_port_from_entry: true,
                    ..self.tls.clone()
                };
                tls.check()?;
                self.tls = tls;
                Ok(())
            }
        }
    }
}

/// TTL znodes have 255 in the top byte of `ephemeralOwner`, where session ids have the server's id.
const TTL_ID_MAX: i64 = 254;

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "initLimit=5\nsyncLimit=2\nserver.1=a:1:2;2181\nserver.2=b:1:2;127.0.0.1:2181\n\
                         server.3=c:1:2:observer\nserver.4=d:1:2;name:2181\nserver.255=e:1:2\n";

    fn identified(text: &str, my_id: Option<i64>) -> Result<Config, String> {
        let mut config = Config::parse("zoo.cfg", &format!("dataDir=/d\n{text}"), &[]).unwrap();
        config.set_my_id("zoo.cfg", my_id).map(|()| config).map_err(|error| error.to_string())
    }

    fn three(text: &str, my_id: i64) -> Result<Config, String> {
        identified(&format!("{THREE}{text}"), Some(my_id))
    }

    #[test]
    fn myid_is_a_number_in_the_first_line() {
        for (text, id) in [("1", 1), ("255\n", 255), (" 0 \r\nmore", 0), ("007", 7), ("1001", 1001)] {
            assert_eq!(parse_myid(text), Ok(id));
        }
        for text in ["", "\n1", "9223372036854775807", "-1", "one", "1 2", "0x1"] {
            assert!(parse_myid(text).is_err(), "{text}");
        }
        let long = parse_myid(&"x".repeat(1000)).unwrap_err().to_string();
        assert!(long.len() < 110 && long.ends_with(Sid::VALID), "{long}");
    }

    #[test]
    fn a_member_needs_an_id() {
        let error = identified(THREE, None).unwrap_err();
        assert_eq!(
            error,
            "zoo.cfg: the file /d/myid is missing; write this server's id into it (the N of its server.N entry)"
        );
        assert_eq!(identified("", None).unwrap().my_id, None);
        assert_eq!(three("", 1).unwrap().my_id, Some(Sid(1)));
        assert!(three("", 255).is_ok() && three("extendedTypesEnabled=true", 255).unwrap_err().contains("254"));
    }

    #[test]
    fn the_client_port_may_be_in_the_server_line() {
        let client = |text, id| three(text, id).map(|config| (config.client_port, config.client_host));
        assert_eq!(client("", 1), Ok((Some(2181), None)));
        assert_eq!(client("clientPort=2181", 2), Ok((Some(2181), Some("127.0.0.1".to_owned()))));
        assert_eq!(client("clientPort=2182", 3), Ok((Some(2182), None)));
        assert!(client("clientPort=2182", 1).unwrap_err().contains("differs from 0.0.0.0:2181 in the server.1 entry"));
        assert!(
            client("clientPort=2181\nclientPortAddress=127.0.0.2", 2).unwrap_err().contains("clientPort differs from")
        );
        assert_eq!(client("clientPortAddress=localhost\nclientPort=2181", 2), client("", 2));
        assert_eq!(client("", 4), Ok((Some(2181), Some("name".to_owned()))));
        assert_eq!(client("clientPort=2181\nclientPortAddress=name", 2), client("", 2));
        assert!(client("clientPort=2181\nclientPortAddress=name", 1).unwrap_err().contains("in the server.1 entry"));
        let alone = identified("server.1=a:1:2;2181", Some(1)).unwrap();
        assert_eq!(alone.client_port, Some(2181), "also for a server alone, as in the container image");
    }

    #[test]
    fn the_tls_port_may_be_in_the_server_line() {
        let stores = "ssl.keyStore.location=/k.pem\nssl.trustStore.location=/t.pem\n";
        let secure = |text: &str| {
            let config = three(&format!("server.5=f:1:2;;name:2281\n{text}"), 5).unwrap();
            let warns = config.notes.iter().any(|note| note.text.contains("name:2281 of server.5 stays closed"));
            (config.tls.client_port, config.tls.client_host, warns)
        };
        assert_eq!(secure(stores), (Some(2281), Some("name".to_owned()), false));
        assert_eq!(secure(&format!("{stores}secureClientPort=2281")), (Some(2281), None, false));
        assert_eq!(secure(&format!("{stores}secureClientPort=2282")), (Some(2282), None, true));
        assert_eq!(secure(""), (None, None, true));
    }

    #[test]
    fn a_server_that_will_be_added_finds_its_line_in_the_original_file() {
        let static_text = "dataDir=/d\ninitLimit=5\nsyncLimit=2\ndynamicConfigFile=d.1f\n";
        let mut config = Config::parse("zoo.cfg", static_text, &[]).unwrap();
        config.merge_dynamic("d.1f", "server.1=a:1:2;2181\nserver.2=b:1:2;2181").unwrap();
        assert!(config.is_not_a_member(4) && !config.is_not_a_member(1));
        config.find_own_server_entry("zoo.cfg", "dataDir=/d\nserver.1=a:1:2\nserver.4=d:1:2;2184\n", 4).unwrap();
        config.set_my_id("zoo.cfg", Some(4)).unwrap();
        let own = config.own_server_entry.as_ref().map(|line| line.addresses[0].host.as_str());
        assert_eq!((own, config.client_port, config.members.servers.len()), (Some("d"), Some(2184), 2));
        config.find_own_server_entry("zoo.cfg", "server.1=a:1:2", 4).unwrap();
        assert_eq!(config.own_server_entry, None);
    }

    #[test]
    fn the_role_in_the_server_line_overrides_peer_type() {
        let notes = |text, id| three(text, id).unwrap().notes.into_iter().map(|note| note.text).collect::<Vec<_>>();
        let other = "zoo.cfg: peerType=observer has no effect: the server.1 entry says participant".to_owned();
        assert!(notes("peerType=observer", 1).contains(&other));
        assert_eq!(notes("peerType=observer", 3), notes("", 1));
        assert!(notes("", 9).iter().any(|note| note.starts_with("zoo.cfg: there is no server.9 entry, ")));
    }
}
