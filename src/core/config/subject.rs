//! The subject of a certificate in Java's notation, which is its id in the scheme `x509`, and the notations that people copy:
//!
//! ```text
//! CN=kafka,O=Acme\, Inc.                  Java
//! Owner: CN=kafka, O="Acme, Inc."         keytool
//! subject=O = "Acme, Inc.", CN = kafka    OpenSSL 3.0
//! subject=O=Acme, Inc., CN=kafka          later versions of OpenSSL
//! subject=CN=kafka,O=Acme\, Inc.          OpenSSL with -nameopt RFC2253
//! /O=Acme, Inc./CN=kafka                  OpenSSL's option -subj, and LibreSSL
//! ```

use der::asn1::AnyRef;
use der::{Encode, Tag};

use super::client_name::starts_with_scheme;
use super::sasl::without_prefix;

/// Object identifiers, their names, and how a value is encoded. Java prints those without a fixed encoding by their first name, and
/// all other attributes as an object identifier with the encoded value.
const ATTRIBUTES: [(&str, &[&str], Option<Tag>); 12] = [
    ("2.5.4.3", &["CN", "commonName"], None),
    ("2.5.4.6", &["C"], None),
    ("2.5.4.7", &["L"], None),
    ("2.5.4.8", &["ST", "S"], None),
    ("2.5.4.10", &["O"], None),
    ("2.5.4.11", &["OU"], None),
    ("2.5.4.9", &["STREET"], None),
    ("0.9.2342.19200300.100.1.25", &["DC"], None),
    ("0.9.2342.19200300.100.1.1", &["UID"], None),
    ("1.2.840.113549.1.9.1", &["emailAddress", "email", "E"], Some(Tag::Ia5String)),
    ("2.5.4.5", &["serialNumber"], Some(Tag::PrintableString)),
    ("2.5.4.46", &["dnQualifier", "DNQ"], Some(Tag::PrintableString)),
];

/// One attribute in Java's notation. `text` is its value if that is a string, and `encoded` returns the value in DER.
#[must_use]
pub fn java_attribute(oid: &str, text: Option<&[u8]>, encoded: impl FnOnce() -> Option<Vec<u8>>) -> Option<String> {
    let keyword =
        ATTRIBUTES.iter().find(|(known, _, tag)| *known == oid && tag.is_none()).map(|(_, names, _)| names[0]);
    if let Some(keyword) = keyword
        && let Some(text) = text
    {
        return Some(format!("{keyword}={}", escape(text)));
    }
    Some(format!("{}=#{}", keyword.unwrap_or(oid), hex::encode(encoded()?)))
}

/// As in Java, every kind of string is read as UTF-8, whatever its encoding is.
fn escape(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    // Spaces and carriage returns are escaped only at the beginning and at the end.
    let inner_start = text.len() - text.trim_start_matches([' ', '\r']).len();
    let inner_end = text.trim_end_matches([' ', '\r']).len();
    let inner = inner_start..inner_end;
    let letters = text.char_indices().map(|(at, letter)| match letter {
        '\0' => "\\00".to_owned(),
        _ if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) => format!("\\{letter}"),
        _ => letter.to_string(),
    });
    letters.collect()
}

/// A subject that somebody has typed or copied.
pub(super) struct TypedSubject {
    /// In Java's notation.
    pub(super) id: String,
    /// The program whose order of attributes was assumed, if the text may also be in the opposite order.
    pub(super) assumed_order: Option<&'static str>,
    /// Whether it has common names with other attributes between them, as a list of subjects has.
    pub(super) repeats_common_name: bool,
}

impl TypedSubject {
    /// Reads any of the notations above. A text in Java's notation stays as it is. The error says why it is no subject.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let labelled = ["subject=", "Subject:", "Owner:"]
            .into_iter()
            .find_map(|label| Some((label, without_prefix(text, label)?)));
        let (label, text) = labelled.unwrap_or(("", text));
        let text = text.trim_start();
        let is_from_openssl = ["subject=", "Subject:"].contains(&label);
        let has_slashes = text.starts_with('/');
        let mut rest = text.strip_prefix('/').unwrap_or(text);
        // A part has several attributes if `+` joins them.
        let mut parts: Vec<Vec<String>> = Vec::new();
        let mut separator: Option<char> = None;
        let mut has_spaces = false;
        loop {
            let (name, after) = attribute_name(rest).ok_or("it does not begin with an attribute such as CN=")?;
            let (attribute, after) = read_attribute(name, after.trim_start(), has_slashes, is_from_openssl)?;
            match parts.last_mut() {
                Some(part) if separator == Some('+') => part.push(attribute),
                _ => parts.push(vec![attribute]),
            }
            let mut letters = after.chars();
            separator = letters.next();
            rest = letters.as_str();
            has_spaces |= rest.starts_with(' ');
            if separator.is_none() {
                break;
            }
        }
        let is_spaced_out = text.split('=').next().is_some_and(|name| name.ends_with(' '));
        let is_reversed = has_slashes || (label != "Owner:" && is_spaced_out) || (is_from_openssl && has_spaces);
        let assumed_order = match label {
            _ if parts.len() == 1 || has_slashes => None,
            // Most certificates have their common name last.
            "" | "Subject:" if is_reversed => parts[0][0].starts_with("CN=").then_some("OpenSSL"),
            "" if has_spaces => Some("keytool"),
            _ => None,
        };
        if is_reversed {
            parts.reverse();
        } else if is_from_openssl {
            for part in &mut parts {
                part.reverse();
            }
        }
        let runs = parts.chunk_by(|one, next| one[0].starts_with("CN=") == next[0].starts_with("CN="));
        let repeats_common_name = runs.filter(|run| run[0][0].starts_with("CN=")).count() > 1;
        Ok(Self {
            id: parts.iter().map(|part| part.join("+")).collect::<Vec<_>>().join(","),
            assumed_order,
            repeats_common_name,
        })
    }
}

/// Whether a backslash before this text is an escape of a subject: it precedes a comma within a value, or a byte of UTF-8.
pub(super) fn is_escape(text: &str) -> bool {
    let byte = text.strip_prefix('x').unwrap_or(text).get(..2).filter(|two| *two == two.to_ascii_uppercase());
    let is_in_value = |rest: &str| {
        // Java's own files have `\=` and `\:`.
        let next: String = rest.chars().take(64).filter(|letter| *letter != '\\').collect();
        attribute_name(&next).is_none() && !starts_with_scheme(next.trim_start())
    };
    text.strip_prefix(',').is_some_and(is_in_value)
        || byte.is_some_and(|two| u8::from_str_radix(two, 16).is_ok_and(|byte| byte >= 0x80))
}

/// Whether a setting names a certificate.
pub(super) fn has_subject(key: &str, value: &str) -> bool {
    key.contains("X509AuthenticationProvider.") || value.to_ascii_lowercase().contains("x509:")
}

/// The `NAME=` at the beginning of a text, and what follows it.
fn attribute_name(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    let (name, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '.')?);
    if name.is_empty() {
        return None;
    }
    let value = rest.trim_start().strip_prefix('=')?;
    Some((name, value))
}

fn known_attribute(name: &str) -> Option<(&'static str, Option<Tag>)> {
    let has_name =
        |(oid, names, _): &&(&str, &[&str], _)| names.iter().chain([oid]).any(|it| it.eq_ignore_ascii_case(name));
    ATTRIBUTES.iter().find(has_name).map(|(oid, _, tag)| (*oid, *tag))
}

/// Reads the value at the beginning of `text`. Returns the attribute in Java's notation, and the text from the next separator on.
fn read_attribute<'t>(
    name: &str,
    text: &'t str,
    has_slashes: bool,
    is_printed: bool,
) -> Result<(String, &'t str), String> {
    let name = without_prefix(name, "OID.").unwrap_or(name);
    let known = known_attribute(name);
    let separators = if has_slashes { "/+" } else { ",;+" };
    let quoted = if has_slashes { None } else { text.strip_prefix('"') };
    let mut rest = quoted.unwrap_or(text);
    let mut is_quoted = quoted.is_some();
    let mut bytes: Vec<u8> = Vec::new();
    // The length of `bytes` without the spaces before a separator.
    let mut kept = 0;
    while let Some(letter) = rest.chars().next() {
        let after = &rest[letter.len_utf8()..];
        if letter == '\\' {
            rest = unescape(after, has_slashes, &mut bytes);
            kept = bytes.len();
            continue;
        } else if is_quoted && letter == '"' {
            is_quoted = false;
            rest = after;
            continue;
        } else if !is_quoted && separators.contains(letter) && attribute_name(after).is_some() {
            break;
        } else if !is_quoted && !is_printed {
            let ends_with_separator = separators.contains(letter) && after.trim().is_empty();
            let needs_quotes = ",;".contains(letter) && !has_slashes;
            if ends_with_separator || needs_quotes {
                return Err(format!("no attribute follows `{letter}`; put a value that contains it in double quotes"));
            }
            let follows_word = " /".contains(letter) && !after.starts_with(' ');
            if follows_word
                && let Some((next, _)) = attribute_name(after)
                && known_attribute(next).is_some()
            {
                return Err(format!("a comma is missing before {next}="));
            }
        }
        bytes.extend(rest[..letter.len_utf8()].bytes());
        if is_quoted || letter != ' ' {
            kept = bytes.len();
        }
        rest = after;
    }
    bytes.truncate(kept);
    if is_quoted {
        return Err("a closing quote is missing".to_owned());
    }
    let encoded = if text.starts_with('#') { hex::decode(&bytes[1..]).ok() } else { None };
    let is_oid = name.contains('.') && !name.contains(char::is_alphabetic);
    let attribute = match (known, encoded) {
        (known, Some(encoded)) if known.is_some() || is_oid => {
            java_attribute(known.map_or(name, |it| it.0), None, || Some(encoded))
        }
        (Some((oid, tag)), _) => java_attribute(oid, Some(&bytes), || AnyRef::new(tag?, &bytes).ok()?.to_der().ok()),
        (None, _) => None,
    };
    match attribute {
        Some(attribute) => Ok((attribute, rest)),
        None => Err(format!("its ID depends on how the certificate encodes the attribute {name}")),
    }
}

/// Adds the byte or letter that the text after a backslash stands for, and returns the rest.
fn unescape<'t>(text: &'t str, has_slashes: bool, bytes: &mut Vec<u8>) -> &'t str {
    let digits = if has_slashes { text.strip_prefix('x') } else { Some(text) };
    if let Some(digits) = digits
        && let Some((two, rest)) = digits.split_at_checked(2)
        && let Ok(byte) = hex::decode(two)
    {
        bytes.extend(byte);
        return rest;
    }
    match text.chars().next() {
        Some(letter) if !letter.is_alphanumeric() => {
            let (literal, rest) = text.split_at(letter.len_utf8());
            bytes.extend(literal.bytes());
            rest
        }
        // The backslash begins no escape, and stands for itself.
        _ => {
            bytes.push(b'\\');
            text
        }
    }
}
