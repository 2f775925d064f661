//! What a rollback to Apache needs, and what Apache would no longer enforce.

use std::collections::BTreeSet;

use zkd_core::config::Config;

use super::apache_launch::ApacheLaunch;
use super::apache_release::ApacheRelease;
use super::comparison::{SettingsComparison, property_of, shown};
use super::data::TreeFindings;

const FACTORY: &str = "zookeeper.serverCnxnFactory";

/// One sentence for each thing to know. If the `release` is unknown, the advice is for all.
pub(super) fn advice(
    config: &Config,
    tree: &TreeFindings,
    comparison: &SettingsComparison,
    apache: &ApacheLaunch,
    release: Option<ApacheRelease>,
) -> Vec<String> {
    let may_be_before_3_10 = release.is_none_or(|release| release < ApacheRelease::V3_10);
    let mut advice = Vec::new();
    let value = |key: &str| config.written.effective().find(|(name, _)| *name == key).map(|(_, value)| value);
    let has_netty = value("serverCnxnFactory").into_iter().map(str::to_owned);
    let mut has_netty = has_netty
        .chain(apache.jvm.properties().into_iter().filter(|(name, _)| name == FACTORY).map(|(_, class)| class));
    if may_be_before_3_10 && config.tls.serves_clients() && !has_netty.any(|class| class.contains("Netty")) {
        advice.push(
            "Apache needs this line for TLS: serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"
                .to_owned(),
        );
    }
    let is_refused = |key: &&str| match (*key, value(key)) {
        ("autopurge.purgeInterval", Some(text)) if may_be_before_3_10 => text.parse::<i32>().is_err(),
        ("autopurge.purgeInterval", Some(text)) => without_unit_of_3_10(text).parse::<i32>().is_err(),
        (_, text) => text == Some("0"),
    };
    let refused = ["autopurge.purgeInterval", "snapSizeLimitInKb"].into_iter().filter(is_refused);
    advice.extend(
        refused.map(|key| format!("Apache does not work with this value of {key}; write a whole number above 0")),
    );
    if may_be_before_3_10 && config.members.servers.values().any(|server| server.secure_client.is_some()) {
        advice.push("Apache before 3.10 refuses a server.N entry with a TLS port; use secureClientPort".to_owned());
    }
    for one in comparison.others.iter().filter(|one| one.apache.is_none()) {
        let Some(value) = value(&one.key) else { continue };
        advice.push(match property_of(&one.key) {
            Some(property) => format!("Apache must have the option -D{}", shown(&property, value)),
            None => format!("Apache needs the line {}", shown(&one.key, value)),
        });
    }
    if tree.has_session_secret {
        advice.push("sessions expire when they move to Apache, unless you first change sessionSecret to none; see docs/operator-guide/security.md".to_owned());
    }
    let list = |keys: BTreeSet<&str>| Some(Vec::from_iter(keys).join(", ")).filter(|list| !list.is_empty());
    advice.extend(
        list(comparison.view.own_lines().collect())
            .map(|keys| format!("Apache does not enforce zkd's own settings: {keys}")),
    );
    let in_effect = tree.shared.iter().map(|(key, _)| key).filter(|key| config.sharing.accepts(key));
    advice.extend(list(in_effect.collect()).map(|keys| {
        format!("Apache does not enforce the shared settings, so earlier passwords and revoked keys work again: {keys}")
    }));
    advice
}

/// Apache 3.10 accepts one of these units, in either letter case.
fn without_unit_of_3_10(interval: &str) -> String {
    let interval = interval.to_ascii_lowercase();
    let number = ["ms", "s", "m", "h", "d"].iter().find_map(|unit| interval.strip_suffix(unit));
    number.unwrap_or(&interval).to_owned()
}
