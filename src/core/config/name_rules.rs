//! `security.auth_to_local`: rules that turn the name of a Kerberos principal into the name of a user.
//!
//! ```text
//! RULE:[2:$1@$0](zk.*@EXAMPLE\.COM)s/@.*//     zk1/host.example.com@EXAMPLE.COM ─► zk1@EXAMPLE.COM ─► zk1
//!       │ │      │                  └ replaced in that text; a g at the end replaces all matches, /L converts to lowercase
//!       │ │      └ the rule applies if the whole text matches this
//!       │ └ the text: $0 is the realm, $1 and $2 are the components before it
//!       └ the rule is for names with this number of components
//! DEFAULT                                       bob@REALM ─► bob in the default realm
//! ```
//!
//! The first matching rule applies.

use std::sync::Arc;

use regex_lite::{Captures, Regex};

use super::values::Expected;

/// The parsed rules.
#[derive(Clone, Debug)]
pub struct NameRules {
    text: String,
    rules: Arc<[Rule]>,
}

impl PartialEq for NameRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Default for NameRules {
    /// `DEFAULT`.
    fn default() -> Self {
        Self { text: "DEFAULT".to_owned(), rules: [Rule::Default].into() }
    }
}

#[derive(Debug)]
enum Rule {
    Default,
    Pattern(Box<PatternRule>),
}

#[derive(Debug)]
struct PatternRule {
    /// How many components a name must have.
    components: usize,
    /// The template that formats the name. [`TemplatePart::Group`] is a component, 0 is the realm.
    format: Vec<TemplatePart>,
    /// What the whole text must match.
    condition: Option<Regex>,
    substitution: Option<Substitution>,
    is_lower_case: bool,
}

#[derive(Debug)]
struct Substitution {
    pattern: Regex,
    replacement: Vec<TemplatePart>,
    is_repeated: bool,
}

/// A part of a template.
#[derive(Debug)]
enum TemplatePart {
    Text(String),
    Group(usize),
}

impl NameRules {
    /// Parses a sequence of rules, optionally separated by spaces. They mean the same as in Java, except for the `L` at the end of a
    /// rule, which only Hadoop has. Regular expressions with lookahead, backreferences or possessive quantifiers are rejected.
    pub(super) fn parse(text: &str) -> Result<Self, Expected> {
        let mut rest = text.trim();
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest).map_err(|reason| {
                let rule = rest.split_whitespace().next().unwrap_or_default();
                Expected(format!(
                    "rules like RULE:[2:$1@$0](zk.*@EXAMPLE.COM)s/@.*// or DEFAULT, separated by spaces; in {rule} {reason}"
                ))
            })?;
            rules.push(rule);
            rest = after.trim_start();
        }
        Ok(Self { text: text.to_owned(), rules: rules.into() })
    }

    /// Maps a principal with these components to a user. `None` if no rule matches, or if the first match produces a name with `/`
    /// or `@`.
    #[must_use]
    pub fn user(&self, components: &[String], realm: &str, default_realm: Option<&str>) -> Option<String> {
        let user = self.rules.iter().find_map(|rule| match rule {
            Rule::Default if default_realm == Some(realm) => components.first().cloned(),
            Rule::Default => None,
            Rule::Pattern(rule) => rule.apply(components, realm),
        });
        user.filter(|user| !user.contains(['/', '@']))
    }
}

impl Rule {
    /// Parses the rule at the beginning of `text`, and returns the text after it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            // Hadoop accepts the flag here, and ignores it.
            return Ok((Self::Default, lower_case_flag(rest).1));
        }
        let rest = text.strip_prefix("RULE:[").ok_or("there is no RULE:[ or DEFAULT")?;
        let (components, rest) = rest.split_once(':').ok_or("there is no colon after the number of components")?;
        let components: usize = components.parse().map_err(|_| "there is no number of components after RULE:[")?;
        let (format, mut rest) = rest.split_once(']').ok_or("there is no ]")?;
        let format = parse_format(format, components)?;
        let mut condition = None;
        if let Some(after) = rest.strip_prefix('(') {
            let (pattern, after) = after.split_once(')').ok_or("there is no )")?;
            // The pattern is checked alone first, so that an error shows it as it was written.
            compile(pattern)?;
            // Not `^` and `$`: the pattern may contain `|`.
            condition = Some(compile(&format!(r"\A(?:{pattern})\z"))?);
            rest = after;
        }
        let mut substitution = None;
        if let Some(after) = rest.strip_prefix("s/") {
            let incomplete = "s/ is not followed by a pattern, /, a replacement and /";
            let (pattern, after) = after.split_once('/').ok_or(incomplete)?;
            let (replacement, after) = after.split_once('/').ok_or(incomplete)?;
            let pattern = compile(pattern)?;
            let replacement = parse_replacement(replacement, &pattern)?;
            let is_repeated = after.starts_with('g');
            rest = after.strip_prefix('g').unwrap_or(after);
            substitution = Some(Substitution { pattern, replacement, is_repeated });
        }
        let (is_lower_case, rest) = lower_case_flag(rest);
        let rule = PatternRule { components, format, condition, substitution, is_lower_case };
        Ok((Self::Pattern(Box::new(rule)), rest))
    }
}

/// Reads the end of a rule in Hadoop, where both the slash and the `L` are optional. Returns the text after it.
fn lower_case_flag(text: &str) -> (bool, &str) {
    let text = text.strip_prefix('/').unwrap_or(text);
    text.strip_prefix('L').map_or((false, text), |rest| (true, rest))
}

impl PatternRule {
    fn apply(&self, components: &[String], realm: &str) -> Option<String> {
        if components.len() != self.components {
            return None;
        }
        let text = join(&self.format, |number| match number.checked_sub(1) {
            None => realm,
            Some(at) => &components[at],
        });
        if self.condition.as_ref().is_some_and(|condition| !condition.is_match(&text)) {
            return None;
        }
        let user = match &self.substitution {
            Some(substitution) => substitution.apply(&text),
            None => text,
        };
        Some(if self.is_lower_case { user.to_lowercase() } else { user })
    }
}

impl Substitution {
    /// Replaces matches as Java does: unlike in Rust, an empty match may directly follow another match.
    fn apply(&self, text: &str) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut from = 0;
        while let Some(found) = self.pattern.captures_at(text, from)
            && let Some(whole) = found.get(0)
        {
            result.push_str(&text[copied..whole.start()]);
            result.push_str(&join(&self.replacement, |group| group_text(&found, group)));
            copied = whole.end();
            from = whole.end();
            if whole.is_empty() {
                // The next match starts after the next character.
                let Some(letter) = text[from..].chars().next() else { break };
                from += letter.len_utf8();
            }
            if !self.is_repeated {
                break;
            }
        }
        result + &text[copied..]
    }
}

fn group_text<'t>(captures: &Captures<'t>, group: usize) -> &'t str {
    captures.get(group).map_or("", |found| found.as_str())
}

fn join<'t>(parts: &'t [TemplatePart], group: impl Fn(usize) -> &'t str) -> String {
    let text = |part: &'t TemplatePart| match part {
        TemplatePart::Text(text) => text,
        TemplatePart::Group(number) => group(*number),
    };
    parts.iter().map(text).collect()
}

/// Parses the text in brackets, in which `$` and a number stand for a component.
fn parse_format(format: &str, components: usize) -> Result<Vec<TemplatePart>, String> {
    let mut pieces = format.split('$');
    let mut parts = vec![TemplatePart::Text(pieces.next().unwrap_or_default().to_owned())];
    for piece in pieces {
        let digits = piece.len() - piece.trim_start_matches(|letter: char| letter.is_ascii_digit()).len();
        let (number, text) = piece.split_at(digits);
        match number.parse() {
            Ok(number) if number <= components => parts.push(TemplatePart::Group(number)),
            _ => return Err(format!("a $ is not followed by a number from 0 to {components}")),
        }
        parts.push(TemplatePart::Text(text.to_owned()));
    }
    Ok(parts)
}

/// Parses a replacement, in which `$1` or `${name}` refers to a group of the pattern, and a backslash escapes the next character.
fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<TemplatePart>, String> {
    const NO_GROUP: &str =
        "a $ in the replacement is not followed by a group of the pattern; write \\$ for a literal dollar sign";
    let mut parts = Vec::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => {
                let ordinary = letters.next().ok_or("the replacement ends with a backslash")?;
                parts.push(TemplatePart::Text(ordinary.to_string()));
            }
            '$' if letters.next_if_eq(&'{').is_some() => {
                let name: String = letters.by_ref().take_while(|letter| *letter != '}').collect();
                let group = pattern.capture_names().position(|known| known == Some(name.as_str()));
                parts.push(TemplatePart::Group(group.ok_or(NO_GROUP)?));
            }
            '$' => {
                let digit = |letter: char| letter.to_digit(10).map(|digit| digit as usize);
                let is_group = |number: usize| number < pattern.captures_len();
                let mut group = letters.next().and_then(digit).filter(|first| is_group(*first)).ok_or(NO_GROUP)?;
                // More digits belong to the number only if there is such a group.
                while let Some(next) = letters.peek().copied().and_then(digit)
                    && is_group(group * 10 + next)
                {
                    group = group * 10 + next;
                    letters.next();
                }
                parts.push(TemplatePart::Group(group));
            }
            letter => parts.push(TemplatePart::Text(letter.to_string())),
        }
    }
    Ok(parts)
}

/// Compiles a regular expression. Patterns that Java would interpret differently are rejected.
fn compile(pattern: &str) -> Result<Regex, String> {
    if repeats_repetition(pattern) {
        return Err(format!("the pattern {pattern} has a possessive quantifier, which zkd does not support"));
    }
    Regex::new(pattern).map_err(|error| format!("the pattern {pattern} is not valid: {error}"))
}

/// Whether a quantifier is followed by `+` or `*`, as in `a++`.
fn repeats_repetition(pattern: &str) -> bool {
    let mut is_in_class = false;
    let mut follows_quantifier = false;
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        if follows_quantifier && matches!(letter, '+' | '*') {
            return true;
        }
        follows_quantifier = !is_in_class && matches!(letter, '+' | '*' | '?' | '}');
        match letter {
            // The next character is escaped.
            '\\' => {
                letters.next();
            }
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The users that Apache ZooKeeper 3.9.5 with Java 17 maps four principals to; `-` if no rule matches.
    const USERS: &[(&str, [&str; 4])] = &[
        ("", ["-"; 4]),
        ("DEFAULT", ["bob", "-", "zk", "-"]),
        ("  DEFAULT\tDEFAULTDEFAULT ", ["bob", "-", "zk", "-"]),
        ("RULE:[1:$1]", ["bob", "bob", "-", "-"]),
        ("RULE:[1:$1@$0]", ["-"; 4]),
        ("RULE:[1:$1@$0](.*@OTHER)s/@.*//", ["-", "bob", "-", "-"]),
        ("RULE:[2:$1]", ["-", "-", "zk", "zookeeper"]),
        ("RULE:[2:$1](zoo.*)DEFAULT", ["bob", "-", "zk", "zookeeper"]),
        ("RULE:[2:$1;$2](^zk;.*$)s/;.*$//", ["-", "-", "zk", "-"]),
        (
            "RULE:[2:$1;$2](^zk;.*$)s/^.*$/keeper/ \n RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//\nDEFAULT",
            ["bob", "-", "keeper", "-"],
        ),
        ("RULE:[1:$1]s/b/x/", ["xob", "xob", "-", "-"]),
        ("RULE:[1:$1]s/b/x/g", ["xox", "xox", "-", "-"]),
        ("RULE:[1:$1]s/b*/x/g", ["xxoxx", "xxoxx", "-", "-"]),
        ("RULE:[1:$1]s/b?/-/g", ["--o--", "--o--", "-", "-"]),
        ("RULE:[1:$1]s//x/g", ["xbxoxbx", "xbxoxbx", "-", "-"]),
        ("RULE:[1:$1]s//x/", ["xbob", "xbob", "-", "-"]),
        ("RULE:[1:$1]s/$/x/g", ["bobx", "bobx", "-", "-"]),
        (r"RULE:[1:$1]s/\b/|/g", ["|bob|", "|bob|", "-", "-"]),
        ("RULE:[1:$1]s/(b)(o)/$2$1/", ["obb", "obb", "-", "-"]),
        ("RULE:[1:$1]s/(b)(o)/$12/", ["b2b", "b2b", "-", "-"]),
        ("RULE:[1:$1]s/(?<n>o)/<${n}>/", ["b<o>b", "b<o>b", "-", "-"]),
        (r"RULE:[1:$1]s/b/\$/", ["$ob", "$ob", "-", "-"]),
        ("RULE:[1:$1]s/(x)?b/[$1]/", ["[]ob", "[]ob", "-", "-"]),
        ("RULE:[1:$1](BOB)", ["-"; 4]),
        ("RULE:[1:$1](bo)DEFAULT", ["bob", "-", "zk", "-"]),
        ("RULE:[1:$1](bo|bob)", ["bob", "bob", "-", "-"]),
        (r"RULE:[1:$1](\w+)", ["bob", "bob", "-", "-"]),
        ("RULE:[1:$1]()", ["-"; 4]),
        ("RULE:[1:$1]s/bob//", ["", "", "-", "-"]),
        ("RULE:[1:a$1b$0c]", ["abobbEXAMPLE.COMc", "abobbOTHERc", "-", "-"]),
        ("RULE:[2:$2]", ["-", "-", "host.example.com", "h"]),
        ("RULE:[2:$1/$2]DEFAULT", ["bob", "-", "-", "-"]),
        ("RULE:[3:$1]DEFAULT", ["bob", "-", "zk", "-"]),
        ("RULE:[1:x](x)s/x/y/gRULE:[2:$1]", ["y", "y", "zk", "zookeeper"]),
        ("RULE:[1:$1]s/o/-/g RULE:[2:$1]s/./-/g", ["b-b", "b-b", "--", "---------"]),
    ];

    fn users(rules: &str) -> [String; 4] {
        let rules = NameRules::parse(rules).unwrap_or_else(|Expected(expected)| panic!("{rules}: {expected}"));
        let user = |components: &[&str], realm: &str| {
            let components: Vec<_> = components.iter().map(|text| (*text).to_owned()).collect();
            rules.user(&components, realm, Some("EXAMPLE.COM")).unwrap_or_else(|| "-".to_owned())
        };
        [
            user(&["bob"], "EXAMPLE.COM"),
            user(&["bob"], "OTHER"),
            user(&["zk", "host.example.com"], "EXAMPLE.COM"),
            user(&["zookeeper", "h"], "OTHER"),
        ]
    }

    #[test]
    fn rules_name_the_same_users_as_in_java() {
        for (rules, expected) in USERS {
            assert_eq!(users(rules), *expected, "{rules}");
        }
        assert_eq!(users("RULE:[1:$1]s/b/B/g/L RULE:[2:$0]/L"), ["bob", "bob", "example.com", "other"]);
        assert_eq!(NameRules::default(), NameRules::parse("DEFAULT").unwrap_or_else(|_| panic!("valid")));
    }

    #[test]
    fn the_flag_for_lower_case_has_all_of_hadoop_s_spellings() {
        for (rules, expected) in [
            ("RULE:[1:$1@$0]s/@EX.*/X/L", "bobx"),
            ("RULE:[1:$1X@$0](.*@EXAMPLE.COM)s/@.*//L DEFAULT", "bobx"),
            ("RULE:[1:$1X@$0]s/@.*///L", "bobx"),
            ("RULE:[1:$1]s/b/B/gL", "bob"),
            ("RULE:[1:$1X](.*)/LDEFAULT", "bobx"),
            ("RULE:[1:$1X]L", "bobx"),
            ("RULE:[1:$1X]/", "bobX"),
            ("RULE:[1:$1]s/b/L/", "Lob"),
            ("DEFAULT/L", "bob"),
        ] {
            assert_eq!(users(rules)[0], expected, "{rules}");
        }
    }

    #[test]
    fn invalid_rules_are_refused_with_a_reason() {
        for (rules, reason) in [
            ("garbage", "there is no RULE:["),
            ("DEFAULT,DEFAULT", "in ,DEFAULT there is no RULE:["),
            ("rule:[1:$1]", "there is no RULE:["),
            ("RULE:[:$1]", "no number of components"),
            ("RULE:[1:$1", "there is no ]"),
            ("RULE:[1:$2]", "not followed by a number from 0 to 1"),
            ("RULE:[1:$]", "not followed by a number"),
            ("RULE:[1:$1](a(b)c)", "the pattern a(b is not valid"),
            ("RULE:[1:$1](bob", "there is no )"),
            ("RULE:[1:$1]((?=b).*)", "is not valid"),
            ("RULE:[1:$1](a**)", "possessive"),
            ("RULE:[1:$1](b++ob)", "possessive"),
            ("RULE:[1:$1]s/b/x", "not followed by a pattern"),
            ("RULE:[1:$1]s/b/$9/", "not followed by a group"),
            ("RULE:[1:$1]s/b/$/", "not followed by a group"),
            (r"RULE:[1:$1]s/b/\/", "ends with a backslash"),
            ("RULE:[1:$1] s/b/x/", "in s/b/x/ there is no RULE:["),
        ] {
            let Err(Expected(expected)) = NameRules::parse(rules) else { panic!("{rules} was accepted") };
            assert!(expected.contains(reason), "{rules}: {expected}");
        }
        assert!(!repeats_repetition(r"[a+*]+\++x?"), "these are not possessive");
    }
}
