//! Checks paths before they are sent, with the messages of Apache's client.

/// Why a path cannot name a znode (semantics.md 1.6). The messages are those of Apache's client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidPath {
    /// There is no path.
    #[error("Path length must be > 0")]
    Empty,
    /// Paths are absolute.
    #[error("Path must start with / character")]
    Relative,
    /// Only the root ends with a slash.
    #[error("Path must not end with / character")]
    TrailingSlash,
    /// A component breaks a rule.
    #[error("Invalid path string \"{path}\" caused by {reason} @{at}")]
    Component {
        /// The whole path.
        path: String,
        /// The rule.
        reason: &'static str,
        /// Where the path breaks it, in UTF-16 units as Java counts.
        at: usize,
    },
}

/// Checks that `path` can name a znode.
///
/// # Errors
/// The first rule that it breaks.
pub fn validate(path: &str) -> Result<(), InvalidPath> {
    const SLASH: u16 = b'/' as u16;
    // The server has the same rules, and checks them without a copy. Only the message needs Java's positions.
    if zkd_core::wire::path::validate(path).is_ok() {
        return Ok(());
    }
    let units: Vec<u16> = path.encode_utf16().collect();
    match units.as_slice() {
        [] => Err(InvalidPath::Empty),
        [first, ..] if *first != SLASH => Err(InvalidPath::Relative),
        [_] => Ok(()),
        [.., SLASH] => Err(InvalidPath::TrailingSlash),
        units => match broken_rule(units) {
            Some((reason, at)) => Err(InvalidPath::Component { path: path.to_owned(), reason, at }),
            None => Ok(()),
        },
    }
}

/// The first rule that an absolute path breaks, and where.
fn broken_rule(units: &[u16]) -> Option<(&'static str, usize)> {
    const SLASH: u16 = b'/' as u16;
    const DOT: u16 = b'.' as u16;
    let ends_component = |at: usize| units.get(at + 1).is_none_or(|next| *next == SLASH);
    (1..units.len()).find_map(|at| {
        let before = units[at - 1];
        let reason = match units[at] {
            0 => "null character not allowed",
            SLASH if before == SLASH => "empty node name specified",
            DOT if before == DOT => {
                (at >= 2 && units[at - 2] == SLASH && ends_component(at)).then_some("relative paths not allowed")?
            }
            DOT => (before == SLASH && ends_component(at)).then_some("relative paths not allowed")?,
            1..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..=0xffff => "invalid character",
            _ => return None,
        };
        Some((reason, at))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_are_refused_in_the_words_of_apaches_client() {
        let refused = |path: &str| validate(path).expect_err(path).to_string();
        for good in ["/", "/a", "/a/..b", "/...", "/zookeeper/config", "/\u{e9}"] {
            assert!(validate(good).is_ok(), "{good}");
        }
        assert_eq!(refused(""), "Path length must be > 0");
        assert_eq!(refused("a"), "Path must start with / character");
        assert_eq!(refused("/a/"), "Path must not end with / character");
        assert_eq!(refused("/a/../b"), "Invalid path string \"/a/../b\" caused by relative paths not allowed @4");
        assert_eq!(refused("/."), "Invalid path string \"/.\" caused by relative paths not allowed @1");
        assert_eq!(refused("/a//b"), "Invalid path string \"/a//b\" caused by empty node name specified @3");
        assert_eq!(
            refused("/\u{e9}\u{1f600}"),
            "Invalid path string \"/\u{e9}\u{1f600}\" caused by invalid character @2"
        );
    }
}
