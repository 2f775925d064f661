//! `zkServer.sh status`: finds the client port in the configuration files, and asks the server for its mode.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use zkd_client::admin_api::overview::Endpoint;
use zkd_core::config::is_zookeeper_property;

use super::{ScriptEnv, print_error_line, print_text, setting};
use crate::common::client_args::client_properties;
use crate::status::{ask_mode, not_running, tls_for_status};

#[derive(Clone, PartialEq, Eq, Debug)]
struct ConfiguredPort {
    port: String,
    address: String,
    tls: bool,
}

pub(super) fn run(env: &ScriptEnv, text: &str) -> ExitCode {
    let read = |file: &str| zkd_io::disk::read_text(Path::new(file)).ok();
    let (words, found) = find(text, &env.directory(text, "dataDir").unwrap_or_default(), &read);
    for word in words {
        print_text(&format!("{word}\n"));
    }
    let Some(found) = found else { return ExitCode::FAILURE };
    let ConfiguredPort { port, address, tls } = &found;
    print_text(&format!("Client port found: {port}. Client address: {address}. Client SSL: {tls}.\n"));
    match client_port(env, text, &found).and_then(|port| ask_mode(&port)) {
        Ok(Some(mode)) => {
            print_text(&format!("{mode}\n"));
            ExitCode::SUCCESS
        }
        Ok(None) => not_running(),
        Err(error) => {
            if *tls {
                print_error_line(format!("zkd: {error:#}"));
            }
            not_running()
        }
    }
}

/// For TLS it uses the key store and trust store of the server, unless `CLIENT_JVMFLAGS` names others.
fn client_port(env: &ScriptEnv, text: &str, found: &ConfiguredPort) -> anyhow::Result<Endpoint> {
    let mut tls = None;
    if found.tls {
        let mut client = client_properties(&["CLIENT_JVMFLAGS"], &|name| env.variable(name));
        client.retain(|(name, _)| is_zookeeper_property(name));
        tls = Some(tls_for_status(Path::new(&env.config), env.settings(text), client)?);
    }
    let host = found.address.trim_matches(['[', ']']).to_owned();
    Ok(Endpoint { host, port: found.port.parse()?, tls: tls.map(Arc::new) })
}

/// Finds the client port. Also returns the messages that Apache's script prints on the way.
fn find(
    text: &str,
    data_dir: &str,
    read: &dyn Fn(&str) -> Option<String>,
) -> (Vec<&'static str>, Option<ConfiguredPort>) {
    let mut words = Vec::new();
    let mut address = setting(text, "clientPortAddress");
    let mut port = setting(text, "clientPort");
    let (secure_port, mut tls) = (setting(text, "secureClientPort"), false);
    if !port.as_deref().is_some_and(is_number) {
        let my_id = read(&format!("{data_dir}/myid")).map(|id| id.trim().to_owned()).filter(|id| is_number(id));
        match my_id {
            None => {
                words.push("myid could not be determined, will not able to locate clientPort in the server configs.");
            }
            Some(my_id) => {
                let own = |text: &str| {
                    let line = setting(text, &format!("server.{my_id}"))?;
                    // A third part is the port for TLS.
                    let mut ports = line.split(';').skip(1).map(|client| client.trim().to_owned()).zip([false, true]);
                    ports.find(|(client, is_tls)| !(client.is_empty() || *is_tls && secure_port.is_some()))
                };
                let in_dynamic = |words: &mut Vec<_>| {
                    words.push("Client port not found in static config file. Looking in dynamic config file.");
                    own(&read(&setting(text, "dynamicConfigFile")?)?)
                };
                match own(text).or_else(|| in_dynamic(&mut words)) {
                    None => words.push("Client port not found in the server configs"),
                    Some((client, is_tls)) => {
                        tls = is_tls;
                        let (host, own_port) = client.rsplit_once(':').unwrap_or(("", &client));
                        if !host.is_empty() {
                            address = Some(host.trim_matches(['[', ']']).to_owned());
                        }
                        port = Some(own_port.to_owned());
                    }
                }
            }
        }
    }
    if port.is_none() {
        words.push("Client port not found. Looking for secureClientPort in the static config.");
        port = secure_port;
        address = setting(text, "secureClientPortAddress");
        tls = true;
    }
    let Some(port) = port else {
        words.push("Unable to find either secure or unsecure client port in any configs. Terminating.");
        return (words, None);
    };
    let address = address.unwrap_or_else(|| "localhost".to_owned());
    (words, Some(ConfiguredPort { port, address, tls }))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> (Vec<&'static str>, Option<(String, String, bool)>) {
        let read = |file: &str| match file {
            "/d/myid" => Some("2\n".to_owned()),
            "/dynamic" => Some("server.1=a:1:2;3\nserver.2=b:1:2:observer;[::1]:5\n".to_owned()),
            _ => None,
        };
        let (words, found) = find(text, &setting(text, "dataDir").unwrap_or_default(), &read);
        (words.iter().map(|word| &word[..word.len().min(20)]).collect(), found.map(|f| (f.port, f.address, f.tls)))
    }

    fn at(port: &str, address: &str, tls: bool) -> Option<(String, String, bool)> {
        Some((port.to_owned(), address.to_owned(), tls))
    }

    #[test]
    fn the_client_port_is_found_in_all_files() {
        assert_eq!(found("clientPort=1\nclientPortAddress=h"), (vec![], at("1", "h", false)));
        assert_eq!(found("clientPort=1\nsecureClientPort=2"), (vec![], at("1", "localhost", false)));
        assert_eq!(found("dataDir=/d\nserver.2=b:1:2;7"), (vec![], at("7", "localhost", false)));
        assert_eq!(found("dataDir=/d\nserver.2=b:1:2;7;8"), (vec![], at("7", "localhost", false)));
        assert_eq!(found("dataDir=/d\nserver.2=b:1:2;h:7;[::1]:8"), (vec![], at("7", "h", false)));
        assert_eq!(found("dataDir=/d\nserver.2=b:1:2;;h:8"), (vec![], at("8", "h", true)));
        assert_eq!(found("dataDir=/d\nserver.2=b:1:2;0.0.0.0:7"), (vec![], at("7", "0.0.0.0", false)));
    }

    #[test]
    fn missing_ports_are_reported_as_by_apaches_script() {
        const STATIC: &str = "Client port not foun";
        const MYID: &str = "myid could not be de";
        assert_eq!(found("dataDir=/d\ndynamicConfigFile=/dynamic"), (vec![STATIC], at("5", "::1", false)));
        assert_eq!(found("dataDir=/d\nserver.1=b:1:2;7"), (vec![STATIC, STATIC, STATIC, "Unable to find eithe"], None));
        assert_eq!(found("dataDir=/n\nsecureClientPort=8"), (vec![MYID, STATIC], at("8", "localhost", true)));
        let both = "dataDir=/n\nsecureClientPort=8\nsecureClientPortAddress=s\nclientPortAddress=c";
        assert_eq!(found(both), (vec![MYID, STATIC], at("8", "s", true)));
    }
}
