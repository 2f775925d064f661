//! Settings of the admin server.

use super::values::{ValueResult, ValueText, choice, expected, most_similar, names};
use super::{AdminConfig, TlsSettings};

/// The four-letter words that a server knows.
pub const FOUR_LETTER_WORDS: [&str; 20] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "info", "isro", "lgif", "mntr", "ruok", "srst",
    "srvr", "stat", "stmk", "wchc", "wchp", "wchs",
];

/// `admin.console`: what the web console may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsoleAccess {
    /// There is no console.
    Off,
    /// The console is read-only.
    Read,
    /// Authenticated users can also change data, subject to ACLs.
    Write,
}

impl AdminConfig {
    /// Whether the port accepts HTTPS. It uses the stores of `ssl.quorum.*`.
    #[must_use]
    pub const fn has_tls(&self) -> bool {
        self.enabled && (self.port_unification || self.force_https)
    }

    /// Finds missing TLS settings.
    pub(super) fn check(&self, stores: &TlsSettings) -> Result<(), String> {
        if !self.has_tls() {
            return Ok(());
        }
        let needed_by = if self.force_https { "admin.forceHttps" } else { "admin.portUnification" };
        stores.check(needed_by, "ssl.quorum.", self.needs_certificates)
    }
}

/// Parses `4lw.commands.whitelist`.
pub(super) fn four_letter_words(value: &mut ValueText<'_>) -> ValueResult<Vec<String>> {
    let words = names(value, str::to_ascii_lowercase);
    if let Some(unknown) = words.iter().find(|word| *word != "*" && !FOUR_LETTER_WORDS.contains(&word.as_str())) {
        let advice = match most_similar(unknown, FOUR_LETTER_WORDS) {
            Some(word) => format!("did you mean {word}?"),
            None => format!("expected *, or a list of {}", FOUR_LETTER_WORDS.join(", ")),
        };
        value.unusable(format!("zkd has no four-letter word {unknown}; {advice}"));
    }
    Ok(words)
}

pub(super) fn console(value: &mut ValueText<'_>) -> ValueResult<ConsoleAccess> {
    use ConsoleAccess::{Off, Read, Write};
    // YAML reads `off` as false.
    choice(value, &[("off", Off), ("false", Off), ("read", Read), ("write", Write)])
}

/// Parses `admin.commandURL`, and removes trailing slashes.
pub(super) fn url(value: &mut ValueText<'_>) -> ValueResult<String> {
    if !value.text.starts_with('/') || value.text.contains(['?', '#', ' ', '"', '<']) {
        return expected("a path like /commands");
    }
    Ok(value.text.trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    #[test]
    fn https_for_the_admin_server_needs_stores() {
        let set = |text: &str| {
            let text = format!("dataDir=/d\nadmin.needClientAuth=true\n{text}");
            Config::parse("z", &text, &[]).map_err(|error| error.to_string())
        };
        assert!(!set("").expect("http").admin.has_tls(), "without HTTPS, no certificates are needed");
        let why = set("admin.forceHttps=true").unwrap_err();
        assert!(why.starts_with("z: admin.forceHttps needs ssl.quorum.keyStore.location"), "{why}");
        let key = "ssl.quorum.keyStore.location=/k.pem\nadmin.portUnification=true\n";
        let why = set(key).unwrap_err();
        assert!(why.starts_with("z: admin.portUnification needs ssl.quorum.trustStore.location"), "{why}");
        assert!(set(&format!("{key}admin.needClientAuth=false")).expect("no trust store is needed").admin.has_tls());
        assert!(set(&format!("{key}ssl.quorum.trustStore.location=/t.pem")).is_ok());
        assert!(set("admin.forceHttps=true\nadmin.enableServer=false").is_ok());
    }
}
