//! Principals, the names of users and services: `zookeeper/host.example.com@EXAMPLE.COM`.

use std::fmt;

/// The most components and bytes of a name. Real names have two or three components.
const COMPONENTS_MAX: usize = 16;
const BYTES_MAX: usize = 1024;

/// A user or a service of a realm. Two are equal if their components and realms are: the name type is ignored.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Principal {
    /// The part before the `@`, split at each `/`. There is at least one component.
    components: Vec<String>,
    realm: String,
}

/// Why a text or a message does not name a principal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PrincipalError {
    /// There is no `@REALM`, and no default realm.
    #[error("the name has no realm, and there is no default realm")]
    NoRealm,
    /// There is no name, an empty realm, or more than one `@`.
    #[error("the name does not have the form name/instance@REALM")]
    Syntax,
    /// Control characters, or bytes that are not UTF-8.
    #[error("the name has unprintable characters")]
    Unprintable,
    /// More than 16 components or 1024 bytes.
    #[error("the name is too long")]
    Long,
}

impl Principal {
    /// A name from its components.
    ///
    /// # Errors
    /// See [`PrincipalError`].
    pub fn new(components: Vec<String>, realm: String) -> Result<Self, PrincipalError> {
        let texts = || components.iter().chain([&realm]);
        if components.is_empty() || components[0].is_empty() || realm.is_empty() {
            return Err(PrincipalError::Syntax);
        }
        if components.len() > COMPONENTS_MAX || texts().map(String::len).sum::<usize>() > BYTES_MAX {
            return Err(PrincipalError::Long);
        }
        if texts().any(|text| text.contains(char::is_control)) {
            return Err(PrincipalError::Unprintable);
        }
        Ok(Self { components, realm })
    }

    /// Parses `name/instance@REALM`. A backslash before `/`, `@` or `\` makes that character part of the name.
    ///
    /// # Errors
    /// See [`PrincipalError`].
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Self, PrincipalError> {
        let mut parts = vec![String::new()];
        let mut has_realm = false;
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '/' if !has_realm => parts.push(String::new()),
                '@' if has_realm => return Err(PrincipalError::Syntax),
                '@' => {
                    has_realm = true;
                    parts.push(String::new());
                }
                _ => {
                    let character = if character == '\\' { characters.next() } else { Some(character) };
                    let part = parts.last_mut().ok_or(PrincipalError::Syntax)?;
                    part.push(character.ok_or(PrincipalError::Syntax)?);
                }
            }
        }
        let realm = if has_realm { parts.pop() } else { default_realm.map(str::to_owned) };
        Self::new(parts, realm.ok_or(PrincipalError::NoRealm)?)
    }

    /// The ticket-granting service of `realm`, for clients of `client_realm`.
    #[must_use]
    pub fn ticket_granting(realm: &str, client_realm: &str) -> Self {
        Self { components: vec![TICKET_GRANTING.to_owned(), realm.to_owned()], realm: client_realm.to_owned() }
    }

    /// For `krbtgt/OTHER@REALM` the realm `OTHER`.
    #[must_use]
    pub fn granted_realm(&self) -> Option<&str> {
        match &*self.components {
            [service, realm] if service == TICKET_GRANTING => Some(realm),
            _ => None,
        }
    }

    /// The components before the `@`. There is at least one.
    #[must_use]
    pub fn components(&self) -> &[String] {
        &self.components
    }

    /// The part after the `@`.
    #[must_use]
    pub fn realm(&self) -> &str {
        &self.realm
    }
}

const TICKET_GRANTING: &str = "krbtgt";

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, component) in self.components.iter().enumerate() {
            if number > 0 {
                f.write_str("/")?;
            }
            write_escaped(f, component, &['/', '@', '\\'])?;
        }
        f.write_str("@")?;
        write_escaped(f, &self.realm, &['@', '\\'])
    }
}

fn write_escaped(f: &mut fmt::Formatter<'_>, text: &str, special: &[char]) -> fmt::Result {
    for character in text.chars() {
        if special.contains(&character) {
            f.write_str("\\")?;
        }
        write!(f, "{character}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_and_printed() {
        let parse = |text: &str| Principal::parse(text, None).map(|name| (name.components.join("|"), name.realm));
        assert_eq!(parse("bob@EXAMPLE.COM"), Ok(("bob".into(), "EXAMPLE.COM".into())));
        assert_eq!(parse("zookeeper/host@EXAMPLE.COM"), Ok(("zookeeper|host".into(), "EXAMPLE.COM".into())));
        assert_eq!(parse(r"a\/b\@c\\/d@R/S"), Ok((r"a/b@c\|d".into(), "R/S".into())));
        assert_eq!(parse("bob"), Err(PrincipalError::NoRealm));
        for text in ["", "@R", "bob@", "bob@R@S", "/host@R", "bob@R\\"] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert_eq!(parse("bob\n@R"), Err(PrincipalError::Unprintable));
        assert_eq!(parse(&"a/".repeat(17)), Err(PrincipalError::NoRealm));
        assert_eq!(parse(&format!("{}@R", "a/".repeat(17))), Err(PrincipalError::Long));
        for text in ["bob@EXAMPLE.COM", "zookeeper/host@EXAMPLE.COM", r"a\/b\@c\\/d@R/S"] {
            assert_eq!(Principal::parse(text, None).unwrap().to_string(), text);
        }
        assert_eq!(Principal::parse("bob", Some("R")).unwrap().to_string(), "bob@R");
    }
}
