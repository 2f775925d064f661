//! Sums up what the members have told about themselves.

use std::collections::BTreeSet;

use zkd_client::admin_api::http_client::AdminUrl;
use zkd_client::admin_api::overview::MemberInfo;
use zkd_core::config::is_loopback;
use zkd_core::database::storage::last_backup::BackupPlace;
use zkd_core::replication::peer::Mode;

use super::servers::Servers;
use crate::backup::store::BackupOrigin;

/// `urls` are the current admin servers, `ever_found` also the earlier ones, and `infos` their responses.
pub(super) fn origin_of(urls: &[AdminUrl], ever_found: &[AdminUrl], infos: &[(AdminUrl, MemberInfo)]) -> BackupOrigin {
    let mut members = BTreeSet::new();
    for url in urls {
        let info = infos.iter().find(|(at, _)| at == url).map(|(_, info)| info);
        let Some(source) = info.and_then(|info| info.backup_source.as_ref()) else {
            members.insert(Servers::name(url));
            continue;
        };
        members.insert(format!("host {}", source.host));
        if is_loopback(&url.host) {
            // Each host has this address, and a container gets a new host name whenever it is created again.
            members.extend(source.directory.as_ref().map(|directory| format!("directory {directory}")));
        } else {
            members.insert(Servers::name(url));
        }
    }
    let all = || infos.iter().map(|(_, info)| info);
    let locations = all().filter_map(|info| info.backup_source.as_ref()).flat_map(|source| &source.locations);
    let places: Vec<_> = locations.filter_map(|text| BackupPlace::parse(text)).collect();
    let mut serving = all().filter(|info| info.role != Mode::Looking).peekable();
    BackupOrigin {
        known_as: members.iter().cloned().chain(ever_found.iter().map(Servers::name)).collect(),
        members: members.into_iter().collect(),
        ensemble_id: all().filter(|info| info.role != Mode::Standalone).find_map(|info| info.ensemble_id.clone()),
        remembers_backup: !places.is_empty() || all().any(|info| info.backup.is_some()),
        places,
        is_suspect: serving.peek().is_some() && serving.all(is_suspect),
    }
}

/// Whether a member doubts its own tree.
pub(super) fn is_suspect(info: &MemberInfo) -> bool {
    info.backup_source.as_ref().is_some_and(|source| source.is_tree_suspect)
}
