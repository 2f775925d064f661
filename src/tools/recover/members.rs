//! The members of a recovered ensemble.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use zkd_core::config::ServerSpec;
use zkd_core::replication::zab::Ensemble;
use zkd_io::terminal::safe_text::Safe;

/// Parses the values of `--member`.
pub(super) fn parse_members(entries: &[String]) -> anyhow::Result<Option<Ensemble>> {
    if entries.is_empty() {
        return Ok(None);
    }
    let lines = entries.iter().flat_map(|text| text.split(','));
    let lines: Vec<_> = lines.map(|line| format!("server.{}", line.trim().trim_start_matches("server."))).collect();
    let members = Ensemble::parse(&lines.join("\n")).context("--member: expected ID=HOST:QUORUM_PORT:ELECTION_PORT")?;
    ensure!(members.servers().count() == lines.len(), "--member: an ID is repeated");
    ensure!(members.voters().next().is_some(), "--member: name at least one voter");
    Ok(Some(members))
}

/// The port in an entry is for clients without TLS, so a server that also has it as `secureClientPort` could not start.
pub(super) fn refuse_secure_port(named: &Ensemble, port: u16) -> anyhow::Result<()> {
    let is_taken = named.servers().any(|(_, server)| server.client.as_ref().is_some_and(|client| client.port == port));
    ensure!(!is_taken, "--member: {port} is the secureClientPort, which stays in zoo.cfg; leave out ;{port}");
    Ok(())
}

pub(super) fn describe(members: &Ensemble, in_data: Option<&Ensemble>) -> String {
    let list = |members: &Ensemble| {
        let lines =
            members.servers().map(|(sid, server)| format!("  server.{}={}\n", sid.0, Safe(&server.to_string())));
        lines.collect::<Vec<_>>().concat()
    };
    let earlier = in_data.filter(|earlier| earlier.version() > 0 && !earlier.same_members(members));
    let earlier = earlier.map(|earlier| format!("the last members in the data were:\n{}", list(earlier)));
    let effect = match members.version() {
        0 => "each server's configuration must list them",
        _ => "servers with reconfigEnabled=true take them from the data; to choose others, use --member",
    };
    format!("{}the members of the recovered ensemble are:\n{}{effect}\n", earlier.unwrap_or_default(), list(members))
}

/// Names the voters of the `earlier` ensembles that are no longer members. They never learn that they were removed.
pub(super) fn warn_of_left_out<'a>(members: &Ensemble, earlier: impl Iterator<Item = &'a Ensemble>) -> String {
    let voters = earlier.flat_map(Ensemble::voters);
    let left_out: BTreeSet<_> = voters.filter(|sid| members.server(*sid).is_none()).collect();
    if left_out.is_empty() {
        return String::new();
    }
    let ids: Vec<_> = left_out.iter().map(|sid| format!("server {}", sid.0)).collect();
    format!(
        "left out: {}. Unless this is a copy, never start these again, because they could serve the old data as a second ensemble\n",
        ids.join(", ")
    )
}

/// Names the members whose entries have no client port, although other entries have one. Their zoo.cfg may have none either: a
/// server that has learned that it was removed has lost the entry with its port.
pub(super) fn warn_of_missing_ports<'a>(members: &'a Ensemble, earlier: impl Iterator<Item = &'a Ensemble>) -> String {
    let has_port = |server: &ServerSpec| server.client.is_some() || server.secure_client.is_some();
    let mut entries = earlier.chain([members]).flat_map(Ensemble::servers);
    let entries_have_ports = entries.any(|(_, server)| has_port(server));
    let without_port = members.servers().filter(|(_, server)| !has_port(server));
    let ids: Vec<_> = without_port.map(|(sid, _)| format!("server {}", sid.0)).collect();
    if !entries_have_ports || ids.is_empty() {
        return String::new();
    }
    format!(
        "warning: no client port is known for {}. Unless its zoo.cfg has clientPort or secureClientPort, such a server serves no \
         clients; append the port to its --member, as in ;2181\n",
        ids.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use zkd_core::files::survivors::recovered_members;
    use zkd_core::wire::ids::Zxid;

    use super::*;

    #[test]
    fn members_without_a_client_port_are_named_if_entries_have_ports() {
        let of = |entries: &str| parse_members(&[entries.into()]).unwrap().unwrap();
        let split_off = of("1=a:1:2;2181");
        let warning = warn_of_missing_ports(&of("2=b:1:2,3=c:1:2"), [&split_off].into_iter());
        assert!(warning.starts_with("warning: no client port is known for server 2, server 3. "), "{warning}");
        assert_eq!(warn_of_missing_ports(&of("2=b:1:2;2181"), [&split_off].into_iter()), "");
        assert_eq!(warn_of_missing_ports(&of("2=b:1:2"), [&of("1=a:1:2")].into_iter()), "");
    }

    #[test]
    fn voters_that_are_left_out_are_named() {
        let of = |entries: &str| parse_members(&[entries.into()]).unwrap().unwrap();
        let earlier = [of("1=a:1:2,2=b:1:2,3=c:1:2,4=d:1:2:observer"), of("1=a:1:2,3=c:1:2")];
        assert!(warn_of_left_out(&of("1=a:1:2,5=e:1:2"), earlier.iter()).starts_with("left out: server 2, server 3. "));
        assert_eq!(warn_of_left_out(&earlier[0], earlier.iter()), "");
    }

    #[test]
    fn the_operator_decides_and_otherwise_the_last_reconfiguration() {
        let first = 0x1_0000_0000;
        let later = 0x1_0000_0005;
        let zxid = Zxid::new(0x2_0000, 0);
        let one = |id: i64, version: i64| Ensemble::parse(&format!("server.{id}=h:1:2\nversion={version:x}")).unwrap();
        let chosen = |named, configured: Option<i64>, in_data| {
            let configured = configured.map(|version| one(1, version));
            recovered_members(named, configured.iter(), Some(&one(2, in_data)), zxid).unwrap()
        };
        assert_eq!(chosen(None, Some(first), later), one(2, zxid.0));
        assert_eq!(chosen(None, Some(later), later), one(1, zxid.0));
        assert_eq!(chosen(None, Some(0), later), one(1, 0));
        assert_eq!(chosen(None, None, later), one(2, zxid.0));
        assert_eq!(chosen(None, None, first), one(2, 0));
        assert_eq!(chosen(parse_members(&[" server.3=h:1:2".into()]).unwrap(), Some(0), later), one(3, zxid.0));
        let (named, earlier) = (Some(one(1, 0)), Ensemble::parse("server.1=old:1:2;2181").unwrap());
        let moved = recovered_members(named, None.iter(), Some(&earlier), zxid).unwrap();
        assert!(moved.text().contains("h:1:2:participant;0.0.0.0:2181"), "{moved:?}");
        let bound = Ensemble::parse("server.1=h:1:2;10.0.0.1:2181").unwrap();
        let kept = recovered_members(Some(one(1, 0)), None.iter(), Some(&bound), zxid).unwrap();
        assert!(kept.text().contains("h:1:2:participant;10.0.0.1:2181"), "{kept:?}");
        assert!(refuse_secure_port(&earlier, 2181).is_err() && refuse_secure_port(&earlier, 2281).is_ok());
        for wrong in ["1=h:1:2,1=i:1:2", "1=h:1:2:observer", "h"] {
            assert!(parse_members(&[wrong.into()]).is_err(), "{wrong}");
        }
    }
}
