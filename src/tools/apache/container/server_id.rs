//! Writes `myid`, and compares it with the variables.

use std::fs;
use std::path::Path;

use anyhow::{Context, bail};
use zkd_core::config::Config;
use zkd_core::wire::ids::Sid;
use zkd_io::terminal::safe_text::Safe;

use super::environment::Environment;
use super::image::{Image, Tag};
use super::variables::ContainerConfig;
use super::{user, warn};

/// Writes `myid` if it is missing. Confluent's image also replaces it at every start.
pub(super) fn write(
    environment: &Environment,
    data_dir: &Path,
    config: &Path,
    settings: &ContainerConfig,
) -> anyhow::Result<()> {
    let file = data_dir.join("myid");
    let named = settings.my_id.as_deref();
    if file.is_file() {
        let stored = Sid::parse(fs::read_to_string(&file).unwrap_or_default().trim());
        let wanted = named.and_then(|id| Sid::parse(id.trim()));
        if environment.image != Image::Confluent || wanted.is_none() || wanted == stored {
            return Ok(());
        }
        if let (Some(Sid(stored)), Some(Sid(wanted))) = (stored, wanted) {
            warn(&format!(
                "ZOOKEEPER_SERVER_ID changes myid from {stored} to {wanted}; check that this is the right volume"
            ));
        }
    }
    let own_host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let of_host = || number_of_host(&zkd_io::disk::read_text(config).unwrap_or_default(), &own_host);
    let of_pod = || number_of_pod(settings.first_id?, &own_host);
    let id = named.map(str::to_owned).or_else(of_host).or_else(of_pod).unwrap_or_else(|| "1".to_owned());
    // A new volume is empty, and may be mounted above this directory.
    let written = fs::create_dir_all(data_dir).and_then(|()| fs::write(&file, format!("{id}\n")));
    written.with_context(|| user::cannot_write(environment, &file))
}

/// Refuses to start a member whose `myid` contradicts a variable: two members could have the same ID.
pub(super) fn check(environment: &Environment, config: &Config) -> anyhow::Result<()> {
    let Some(Sid(actual)) = config.my_id else { return Ok(()) };
    let own = environment.image.id_variable();
    let file = config.data_dir.join("myid").display().to_string();
    let contradicts = |value: &str| Sid::parse(value.trim()).is_some_and(|id| id.0 != actual);
    // A standalone server's ID is in nobody's configuration.
    let is_member = config.members.servers.len() > 1;
    if let Some(value) = environment.variables.get(own) {
        if !contradicts(value) {
            return Ok(());
        }
        if is_member {
            bail!(
                "{own} is {value}, but {file} says {actual}, so the server is not started; if this is the volume of server {actual}, \
                 correct the variable or mount the right volume; otherwise remove that file"
            );
        }
        tracing::warn!(
            "the server ID in myid takes precedence: {} says {actual}, and {own} has no effect",
            Safe(&file)
        );
        return Ok(());
    }
    if !is_member || environment.tag != Tag::Default {
        return Ok(());
    }
    for image in Image::ALL {
        let name = image.id_variable();
        if let Some(value) = environment.ignored.get(name).filter(|value| contradicts(value)) {
            bail!(
                "{name} is {value}, but other variables are for {}, and {file} says {actual}, so the server is not started; correct \
                 or remove that file; {}",
                environment.image.name(),
                image.advice()
            );
        }
    }
    Ok(())
}

/// The id of the only server whose host has this name, with or without a domain: the pods of a StatefulSet differ only in
/// their host names.
fn number_of_host(config: &str, own_host: &str) -> Option<String> {
    let is_own = |host: &str| host == own_host || host.strip_prefix(own_host).is_some_and(|rest| rest.starts_with('.'));
    let mut own = config.lines().filter_map(|line| {
        let (number, server) = line.trim().strip_prefix("server.")?.split_once('=')?;
        let host = server.split(':').next().unwrap_or_default().trim();
        (!own_host.is_empty() && is_own(host)).then(|| number.trim().to_owned())
    });
    own.next().filter(|_| own.next().is_none())
}

/// The id of a StatefulSet's pod, whose name ends in its ordinal.
fn number_of_pod(first_id: i64, own_host: &str) -> Option<String> {
    let (_, ordinal) = own_host.split('.').next()?.rsplit_once('-')?;
    Some((first_id.checked_add(ordinal.parse::<u16>().ok()?.into())?).to_string())
}

#[cfg(test)]
mod tests {
    use super::{number_of_host, number_of_pod};

    #[test]
    fn a_pod_finds_its_number_by_its_ordinal() {
        for (host, number) in [("zk-0", Some("4")), ("a-1-12.b-3.svc", Some("16")), ("zk-a", None), ("zk", None)] {
            assert_eq!(number_of_pod(4, host).as_deref(), number, "{host}");
        }
    }

    #[test]
    fn a_server_finds_its_number_by_its_host_name() {
        let config =
            "tickTime=2000\nserver.1=zk-1.zk.ns.svc:2888:3888;2181\nserver.2 = zk-10.zk:2888:3888\nserver.3=ten:1:2\n";
        for (host, number) in [("zk-1", Some("1")), ("zk-10", Some("2")), ("ten", Some("3")), ("zk", None), ("", None)]
        {
            assert_eq!(number_of_host(config, host).as_deref(), number, "{host}");
        }
        assert_eq!(number_of_host("server.1=a:1:2\nserver.2=a:3:4", "a"), None, "several servers on one host");
    }
}
