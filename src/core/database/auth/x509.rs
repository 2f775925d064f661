//! The ACL scheme `x509`: an id is a distinguished name in Java's notation. It matches clients whose certificate has
//! that subject. Ids are compared character by character. With `ssl.clientIdentity`, alternative names are ids too:
//! see [`crate::config::ClientIdentity`].

/// The attributes that have a keyword in Java. All others are written as object identifiers.
const KEYWORDS: [&str; 21] = [
    "CN",
    "C",
    "L",
    "S",
    "ST",
    "O",
    "OU",
    "T",
    "IP",
    "STREET",
    "DC",
    "DNQUALIFIER",
    "DNQ",
    "SURNAME",
    "GIVENNAME",
    "INITIALS",
    "GENERATION",
    "EMAIL",
    "EMAILADDRESS",
    "UID",
    "SERIALNUMBER",
];
/// Characters that may follow a backslash.
const ESCAPABLE: &str = ",=\n+<>#;\\\" ";
/// Characters that need a backslash or quotes.
const SPECIAL: &str = ",+<>;\"";

/// Whether an ACL may contain this id: Java's `X500Principal` must accept it.
pub(super) fn is_valid(id: &str) -> bool {
    if id.is_empty() {
        return true;
    }
    // A distinguished name is a list of relative names, and each of those is a list of attributes.
    let is_relative_name = |name: &str| split_unquoted(name, &['+']).into_iter().all(is_attribute);
    split_unquoted(id, &[',', ';']).into_iter().all(is_relative_name)
}

/// Splits at separators that are neither quoted nor escaped.
fn split_unquoted<'a>(text: &'a str, separators: &[char]) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut from = 0;
    let mut quoted = false;
    let mut escaped = false;
    for (at, letter) in text.char_indices() {
        if escaped {
            escaped = false;
            continue;
        }
        match letter {
            '\\' => escaped = true,
            '"' => quoted = !quoted,
            _ if !quoted && separators.contains(&letter) => {
                parts.push(&text[from..at]);
                from = at + letter.len_utf8();
            }
            _ => {}
        }
    }
    parts.push(&text[from..]);
    parts
}

fn is_attribute(text: &str) -> bool {
    let Some((keyword, value)) = text.split_once('=') else { return false };
    is_keyword(keyword.trim()) && is_value(value.trim_start())
}

fn is_keyword(text: &str) -> bool {
    let upper = text.to_ascii_uppercase();
    KEYWORDS.contains(&upper.as_str()) || is_oid(upper.strip_prefix("OID.").unwrap_or(&upper))
}

/// An object identifier has at least two numbers. The first is 0, 1 or 2; after 0 and 1 the second is below 40.
fn is_oid(text: &str) -> bool {
    let is_number = |arc: &str| !arc.is_empty() && arc.bytes().all(|digit| digit.is_ascii_digit());
    let arcs: Vec<_> = text.split('.').collect();
    let [first, second, ..] = arcs[..] else { return false };
    if !arcs.iter().all(|arc| is_number(arc)) {
        return false;
    }
    match first {
        "0" | "1" => second.parse::<u8>().is_ok_and(|second| second < 40),
        "2" => true,
        _ => false,
    }
}

fn is_value(text: &str) -> bool {
    if let Some(hex) = text.strip_prefix('#') {
        let hex = hex.trim_end();
        return !hex.is_empty() && hex.len().is_multiple_of(2) && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
    }
    match text.strip_prefix('"') {
        Some(quoted) => {
            let Some(rest) = skip_to_special(quoted, "\"") else { return false };
            let Some(after_quote) = rest.strip_prefix('"') else { return false };
            after_quote.trim().is_empty()
        }
        None => skip_to_special(text, SPECIAL).is_some_and(str::is_empty),
    }
}

/// The rest of `text`, from the first unescaped character of `special`. `None` if a backslash is not followed by a valid
/// escape.
fn skip_to_special<'a>(text: &'a str, special: &str) -> Option<&'a str> {
    let mut left = text;
    while let Some(letter) = left.chars().next() {
        if special.contains(letter) {
            return Some(left);
        }
        left = &left[letter.len_utf8()..];
        if letter == '\\' {
            let escaped = left.chars().next()?;
            let is_hex = left.len() >= 2 && left.bytes().take(2).all(|digit| digit.is_ascii_hexdigit());
            if !is_hex && !ESCAPABLE.contains(escaped) {
                return None;
            }
            let escape_length = if is_hex { 2 } else { escaped.len_utf8() };
            left = &left[escape_length..];
        }
    }
    Some(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_valid_if_java_accepts_them() {
        for good in [
            "",
            "CN=a",
            "cn=a,o=b",
            "CN=a;O=b",
            "CN=a+OU=b",
            "CN=",
            "1.2.3=a",
            "OID.1.2.3=a",
            "1.2.3=#0c0161",
            "CN=#0c0161",
            "CN=a\\,b",
            "CN=\"a,b\"",
            "CN=a=b",
            "CN=a#b",
            "CN=a\\41",
            " CN = a , O = b ",
            "EMAILADDRESS=x@y",
            "1.2=a",
            "CN=a\nb",
            "CN=a\\ ",
            "SERIALNUMBER=1",
            "CN=ä",
            "CN=a b",
            "CN=\"a\" ",
            "CN=\"a\\\"b\"",
            "CN=\\#a",
            "OU=a\\;b",
            "C=toolong",
            "1.2.3=",
            "CN=a\\\\,O=b",
            "CN=\\,",
            "2.999.1=a",
            "T=x",
            "IP=1",
            "S=x",
            "DNQ=1",
            "EMAIL=a",
        ] {
            assert!(is_valid(good), "{good}");
        }
        for bad in [
            "CN=a,",
            ",CN=a",
            "CN",
            "X=a",
            "CN=#0c016",
            "CN=#zz",
            "CN=a\\",
            "CN=\"a",
            "CN=a<b",
            "CN=a>b",
            "CN=a\"b",
            "CN=a\\q",
            "CN=a\\4",
            "CN=a,,O=b",
            "E=x@y",
            "9.9.9=a",
            "1.x=a",
            "foo",
            "CN=a+",
            "CN=\"a\"b",
            "+CN=a",
            "CN=#",
            "=a",
            " =a",
            "CN=a, ",
            "1=a",
            "3.1.2=a",
            "1.40.1=a",
            "CN=a;",
        ] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
