//! A login, as `addauth` takes it on the client port and the header `Authorization` on the admin port.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The scheme of the header `Authorization` for a password that Apache's syntax cannot carry.
pub const DIGEST_IN_BASE64: &str = "digest-base64";

/// A scheme and its data. `Debug` hides the data.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// For example `digest`.
    pub scheme: String,
    /// For example `USER:PASSWORD`; empty for `ip` and `x509`.
    pub data: String,
}

impl Credentials {
    /// A user of the scheme `digest`.
    #[must_use]
    pub fn digest(user: &str, password: &str) -> Self {
        Self { scheme: "digest".to_owned(), data: format!("{user}:{password}") }
    }

    /// Parses `SCHEME:DATA`, `SCHEME DATA`, `ip` or `x509`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim_start();
        let (scheme, data) = match text.find([':', ' ', '\t']) {
            Some(at) if text[at..].starts_with(':') => (&text[..at], &text[at + 1..]),
            Some(at) => (&text[..at], text[at..].trim()),
            None => (text, ""),
        };
        let is_whole = text.contains(':') || !data.is_empty() || ["ip", "x509"].contains(&scheme);
        (is_whole && !scheme.is_empty()).then(|| Self { scheme: scheme.to_owned(), data: data.to_owned() })
    }

    /// The digest login in a header `Authorization`, if it has one.
    #[must_use]
    pub fn password_in_header(header: &str) -> Option<Self> {
        let data = match header.trim_end().split_once(' ')? {
            ("digest", data) => data.to_owned(),
            (DIGEST_IN_BASE64, data) => String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok()?,
            _ => return None,
        };
        Some(Self { scheme: "digest".to_owned(), data })
    }

    /// The value of the header `Authorization`.
    pub fn header(&self) -> String {
        let Self { scheme, data } = self;
        if data.is_empty() {
            scheme.clone()
        } else if scheme == "digest" && data.contains(|c: char| c == ' ' || c.is_control()) {
            format!("{DIGEST_IN_BASE64} {}", BASE64_STANDARD.encode(data))
        } else {
            format!("{scheme} {data}")
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:(hidden)", self.scheme)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_syntaxes_give_the_same_header() {
        let header = |text| Credentials::parse(text).map(|credentials| credentials.header());
        for text in ["digest:ann:a:b", "digest ann:a:b", " digest\t ann:a:b\n"] {
            assert_eq!(header(text).as_deref(), Some("digest ann:a:b"), "{text:?}");
        }
        assert_eq!(header("digest:ann:a b").as_deref(), Some("digest-base64 YW5uOmEgYg=="));
        assert_eq!([header("ip"), header("x509:")], [Some("ip".to_owned()), Some("x509".to_owned())]);
        assert_eq!([header(""), header("secret"), header(":a")], [None, None, None]);
    }
}
