//! Validates and splits znode paths (semantics.md 1.6).

use std::ops::RangeInclusive;

/// Why a path is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is empty.
    #[error("the path is empty")]
    Empty,
    /// The path does not begin with a slash.
    #[error("the path does not start with '/'")]
    Relative,
    /// The path ends with a slash, and is not the root.
    #[error("the path ends with '/'")]
    TrailingSlash,
    /// The path has two slashes in a row.
    #[error("the path has an empty component")]
    EmptyComponent,
    /// The path has a component `.` or `..`.
    #[error("the path has a relative component")]
    DotComponent,
    /// The path has a control character, a private-use character, U+FFF0 to U+FFFF, or one beyond the basic plane.
    #[error("the path has the forbidden character {0:?}")]
    Character(char),
}

/// Checks the path of a znode that a client creates or changes (semantics.md 1.6).
///
/// # Errors
/// The first rule that the path violates.
pub fn validate(path: &str) -> Result<(), PathError> {
    let Some(rest) = path.strip_prefix('/') else {
        return Err(if path.is_empty() { PathError::Empty } else { PathError::Relative });
    };
    if rest.is_empty() {
        return Ok(());
    }
    if rest.ends_with('/') {
        return Err(PathError::TrailingSlash);
    }
    for component in rest.as_bytes().split(|b| *b == b'/') {
        match component {
            b"" => return Err(PathError::EmptyComponent),
            b"." | b".." => return Err(PathError::DotComponent),
            name if name.iter().all(|b| PLAIN.contains(b)) => {}
            name => {
                let name = std::str::from_utf8(name).unwrap_or_default();
                if let Some(c) = name.chars().find(|&c| forbidden(c)) {
                    return Err(PathError::Character(c));
                }
            }
        }
    }
    Ok(())
}

/// Whether a path is `top` or is below it.
#[must_use]
pub fn is_inside(path: &str, top: &str) -> bool {
    top == "/" || path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Characters that are valid anywhere in a path.
const PLAIN: RangeInclusive<u8> = b' '..=b'~';

/// Splits a path into its parent and the last component. Returns `None` if there is no slash. The parent of the root's
/// children is `/`.
#[must_use]
pub fn split(path: &str) -> Option<(&str, &str)> {
    let slash = path.bytes().rposition(|byte| byte == b'/')?;
    let parent = if slash == 0 { "/" } else { &path[..slash] };
    Some((parent, &path[slash + 1..]))
}

/// The ancestors of `path`, from its parent to the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let mut at = path;
    std::iter::from_fn(move || {
        if at == "/" {
            return None;
        }
        at = split(at)?.0;
        Some(at)
    })
}

/// Whether `path` is `root` or is below it.
#[must_use]
pub fn covers(root: &str, path: &str) -> bool {
    root == "/" || path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn forbidden(c: char) -> bool {
    matches!(c, '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..='\u{ffff}')
        || c > '\u{ffff}'
}

/// Znodes that every database has. They cannot be deleted.
pub const RESERVED: [&str; 4] = ["/", "/zookeeper", QUOTA_ROOT, CONFIG];
/// Quotas are stored below this znode.
pub const QUOTA_ROOT: &str = "/zookeeper/quota";
/// This znode contains the configuration of the ensemble.
pub const CONFIG: &str = "/zookeeper/config";
/// A path prefix for getACL: the Stat in the response then has the stored owner, which identifies containers and TTL znodes.
/// Servers other than zkd respond with NoNode.
pub const STORED_OWNER: &str = "/zookeeper/stored-owner";
/// A path prefix for the operations of a multi: setData then sets the znode's version, and create sets the sequence number that
/// the parent has reached. Leaders other than zkd respond with NoNode.
pub const RAISE_COUNTER: &str = "/zookeeper/raise-counter";
/// No sequence counter is raised above this. It overflows at 2^31, which makes the znode unusable.
pub const NEXT_SEQUENCE_MAX: i32 = 2_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_are_refused() {
        for good in ["/", "/a", "/a/b", "/...", "/.a", "/a b", "/\u{e9}", "/a/\u{20ac}"] {
            assert_eq!(validate(good), Ok(()), "{good}");
        }
        assert_eq!(validate(""), Err(PathError::Empty));
        assert_eq!(validate("a"), Err(PathError::Relative));
        assert_eq!(validate("/a/"), Err(PathError::TrailingSlash));
        assert_eq!(validate("//a"), Err(PathError::EmptyComponent));
        assert_eq!(validate("/a/./b"), Err(PathError::DotComponent));
        assert_eq!(validate("/a/.."), Err(PathError::DotComponent));
        for c in ['\0', '\u{1f}', '\u{7f}', '\u{9f}', '\u{e000}', '\u{fffd}', '\u{1f600}'] {
            assert_eq!(validate(&format!("/a{c}")), Err(PathError::Character(c)));
        }
    }

    #[test]
    fn paths_are_split_and_have_ancestors() {
        assert_eq!(split("/a"), Some(("/", "a")));
        assert_eq!(split("/a/b"), Some(("/a", "b")));
        assert_eq!(split("/"), Some(("/", "")));
        assert_eq!(split("a"), None);
        assert_eq!(ancestors("/a/b/c").collect::<Vec<_>>(), ["/a/b", "/a", "/"]);
        assert!(covers("/v/p", "/v/p/x") && covers("/v/p", "/v/p") && !covers("/v/p", "/v/pp") && covers("/", "/a"));
    }
}
