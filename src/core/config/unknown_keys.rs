//! Unknown keys that seem to be about TLS or logins. A newer Apache release may read them, so ignoring one can lock clients out
//! or let strangers in.

use super::Config;
use super::keys::is_unknown;

/// A key is about TLS or logins if one of its words begins with one of these.
const SECURITY_WORDS: [&str; 19] = [
    "acl", "https", "auth", "cert", "cipher", "digest", "fips", "jaas", "kerberos", "key", "login", "password", "sasl",
    "secur", "ssl", "super", "tls", "trust", "x509",
];

/// Whether zkd does not know this key or system property, and its name is about TLS or logins.
#[must_use]
pub fn is_unknown_security_key(key: &str) -> bool {
    let name = key.strip_prefix("zookeeper.").unwrap_or(key);
    let is_about_security =
        |word: &String| word != "author" && SECURITY_WORDS.iter().any(|start| word.starts_with(start));
    is_unknown(name) && words(name).iter().any(is_about_security)
}

/// Splits `sslQuorum.key_store` into `ssl`, `quorum`, `key` and `store`. Searching the whole name would find "ssl" in `accessLog`.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && follows_lower_case {
            spaced.push(' ');
        }
        follows_lower_case = letter.is_ascii_lowercase();
        spaced.push(if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

impl Config {
    /// The keys of this configuration for which [`is_unknown_security_key`] is true.
    pub fn unknown_security_keys(&self) -> impl Iterator<Item = &str> {
        self.written.effective().map(|(key, _)| key).filter(|key| is_unknown_security_key(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unknown_keys_about_tls_or_logins_are_found() {
        let found = [
            "ssl.peer.trustStore.location",
            "zookeeper.ssl.keystore.location",
            "metricsProvider.ssl.clientAuth",
            "requireTLS",
            "skipAcl",
            "quorum.auth.mechanism",
            "enforceOAuthLogin",
        ];
        for key in found {
            assert!(is_unknown_security_key(key), "{key}");
        }
        let known = ["ssl.keyStore.location", "authProvider.7", "zookeeper.sasl.client", "jaasLoginRenew"];
        let unrelated = ["accessLog", "ttlSeconds", "metricsProvider.numWorkerThreads", "uncertain", "author"];
        for key in known.into_iter().chain(unrelated) {
            assert!(!is_unknown_security_key(key), "{key}");
        }
    }
}
