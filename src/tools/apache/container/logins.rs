//! Recognises settings that demand a login, in texts that the server will not read.

/// If one of these keys is true, clients or other servers must log in.
const KEYS: [&str; 5] = [
    "enforce.auth.enabled",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
    "sessionRequireClientSASLAuth",
    "sslQuorum",
];

/// The keys with which `text` demands a login. It compares only letters, so it finds a key in a configuration file, in a
/// template, in options for a JVM, and in the name of a variable.
pub(super) fn demands(text: &str) -> Vec<&'static str> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', '!']));
    let lines: Vec<_> = lines.map(letters).collect();
    let is_demanded = |key: &&str| {
        let wanted = letters(key) + "true";
        lines.iter().any(|line| line.contains(&wanted))
    };
    KEYS.into_iter().filter(is_demanded).collect()
}

/// A key with which `wanted` demands a login, and `actual` does not.
pub(super) fn dropped_demand(wanted: &str, actual: &str) -> Option<&'static str> {
    let kept = demands(actual);
    demands(wanted).into_iter().find(|key| !kept.contains(key))
}

fn letters(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demand_is_found_in_any_spelling() {
        for text in [
            "tickTime=1\nsessionRequireClientSASLAuth = true",
            "KAFKA_OPTS=-Xmx1g -Dzookeeper.sessionRequireClientSASLAuth=\"true\"",
            "ZOOKEEPER_SESSION_REQUIRE_CLIENT_SASL_AUTH=TRUE",
        ] {
            assert_eq!(demands(text), ["sessionRequireClientSASLAuth"], "{text}");
        }
        for text in ["# sslQuorum=true", "sslQuorum=false\nx=true", "requireClientAuthScheme=sasl"] {
            assert_eq!(demands(text), [""; 0], "{text}");
        }
        assert_eq!(dropped_demand("sslQuorum=true", "sslQuorum=false"), Some("sslQuorum"));
        assert_eq!(dropped_demand("sslQuorum=true", "zookeeper.sslQuorum=true"), None);
    }
}
