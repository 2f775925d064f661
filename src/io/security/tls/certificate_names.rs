//! The names in a certificate: its subject in Java's notation, the client that it identifies, and the hosts that it is for.

use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, Oid, Tag, ToDer};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Name};
use zkd_core::config::{ClientIdentity, java_attribute};
use zkd_core::replication::zab::CertifiedHosts;
use zkd_core::wire::text::is_harmful;

/// The kinds of attribute values that are text.
const TEXTS: [Tag; 7] = [
    Tag::PrintableString,
    Tag::Utf8String,
    Tag::T61String,
    Tag::Ia5String,
    Tag::GeneralString,
    Tag::BmpString,
    Tag::UniversalString,
];
/// Printing an object identifier takes quadratic time, and real ones are far shorter.
const OID_BYTES_MAX: usize = 128;
/// How much of a name a message shows.
const SHOWN_CHARACTERS_MAX: usize = 200;

/// A distinguished name in the form in which names are compared: as in Java, letter case, repeated spaces and the order within a
/// multi-valued part make no difference. Text is read as in [`subject`], so two names with the same id are equal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CanonicalName(Vec<Vec<CanonicalAttribute>>);

/// The type, the tag of a value that is not text, and the value.
type CanonicalAttribute = (Vec<u8>, Option<u32>, Vec<u8>);

impl CanonicalName {
    pub(super) fn new(name: &X509Name<'_>) -> Self {
        let attribute = |attribute: &AttributeTypeAndValue<'_>| {
            let (kind, value) = (attribute.attr_type().as_bytes().to_vec(), attribute.attr_value());
            match std::str::from_utf8(value.as_bytes()) {
                Ok(text) if TEXTS.contains(&value.tag()) => {
                    let words: Vec<_> = text.split_ascii_whitespace().collect();
                    (kind, None, words.join(" ").to_uppercase().to_lowercase().into_bytes())
                }
                _ => (kind, Some(value.tag().0), value.as_bytes().to_vec()),
            }
        };
        let parts = name.iter_rdn().map(|part| {
            let mut attributes: Vec<_> = part.iter().map(attribute).collect();
            attributes.sort_unstable();
            attributes
        });
        Self(parts.collect())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this name is `base`, or below it in the directory.
    pub(super) fn starts_with(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

/// The id of a client in the ACL scheme x509. An alternative name is used only if it has a form that no subject has.
///
/// # Errors
/// Why the certificate identifies nobody.
pub(super) fn client_id(certificate: &[u8], kind: ClientIdentity) -> Result<String, &'static str> {
    const INVALID: &str = "it is not a valid certificate";
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| INVALID)?;
    let subject = || java_notation(certificate.subject()).ok_or(INVALID);
    if kind == ClientIdentity::Subject {
        return subject();
    }
    let alternatives = certificate.subject_alternative_name().map_err(|_| INVALID)?;
    let alternatives = alternatives.iter().flat_map(|extension| &extension.value.general_names);
    let mut names = alternatives.filter_map(|name| match (kind, name) {
        (ClientIdentity::Uri, GeneralName::URI(uri)) => Some((*uri).to_owned()),
        (ClientIdentity::Dns, GeneralName::DNSName(host)) => Some(host.to_ascii_lowercase()),
        (ClientIdentity::Uri, GeneralName::Invalid(Tag(6), _))
        | (ClientIdentity::Dns, GeneralName::Invalid(Tag(2), _)) => Some(String::new()),
        _ => None,
    });
    match names.next() {
        // SPIFFE allows one URI. DNS names often come in numbers, with the host's own name first.
        Some(_) if kind == ClientIdentity::Uri && names.next().is_some() => Err("it has more than one URI"),
        Some(name) if kind.is_alternative_name(&name) => Ok(name),
        Some(_) => Err("its alternative name is malformed"),
        None if certificate.subject().iter_rdn().next().is_none() => {
            Err("it has neither an alternative name of that kind nor a subject")
        }
        None => subject(),
    }
}

/// The subject as `X500Principal.getName()` prints it (semantics.md 3). `None` if the bytes are not a certificate.
pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    java_notation(X509Certificate::from_der(certificate).ok()?.1.subject())
}

/// A distinguished name for a message, in quotes.
pub(super) fn for_message(name: &X509Name<'_>) -> String {
    format!("'{}'", printable(&java_notation(name).unwrap_or_default()))
}

/// Text from a certificate, shortened and without control characters.
pub(super) fn printable(text: &str) -> String {
    let mut shown = String::new();
    for (count, letter) in text.chars().enumerate() {
        if count == SHOWN_CHARACTERS_MAX {
            return shown + "…";
        } else if is_harmful(letter) {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    shown
}

/// An object identifier in dotted notation. `None` if it is unreasonably long, or padded or cut off: names are compared by their
/// bytes, so a second encoding of the same text would evade name constraints.
pub(super) fn oid_text(oid: &Oid<'_>) -> Option<String> {
    let (bytes, ends_arc) = (oid.as_bytes(), |byte: &u8| byte & 0x80 == 0);
    let is_der = bytes.last().is_some_and(ends_arc) && bytes.split_inclusive(ends_arc).all(|arc| arc[0] != 0x80);
    (is_der && bytes.len() <= OID_BYTES_MAX).then(|| oid.to_id_string())
}

fn java_notation(name: &X509Name<'_>) -> Option<String> {
    let mut names: Vec<String> = Vec::new();
    for name in name.iter_rdn() {
        let pieces = name.iter().map(|piece| attribute(&oid_text(piece.attr_type())?, piece.attr_value()));
        names.push(pieces.collect::<Option<Vec<_>>>()?.join("+"));
    }
    names.reverse();
    Some(names.join(","))
}

fn attribute(oid: &str, value: &Any<'_>) -> Option<String> {
    java_attribute(oid, TEXTS.contains(&value.tag()).then(|| value.as_bytes()), || value.to_der_vec().ok())
}

/// The hosts for which a certificate is valid. The subject alternative names decide. The common name is used only if there are
/// none.
pub(super) fn certified_hosts(certificate: &[u8]) -> CertifiedHosts {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return CertifiedHosts::default() };
    let (mut names, mut addresses) = alternative_hosts(&certificate);
    if let Some(name) = common_name(certificate.subject()).filter(|_| !has_alternative_hosts(&certificate)) {
        names.push(name);
        addresses.extend(name.parse::<IpAddr>());
    }
    CertifiedHosts { names: names.into_iter().map(str::to_owned).collect(), addresses }
}

/// Whether the certificate is valid for `host`, a name or an address.
pub(super) fn is_for_host(certificate: &[u8], host: &str) -> bool {
    certified_hosts(certificate).contains(host)
}

/// The DNS names among the subject alternative names, without wildcards.
pub(super) fn exact_dns_names(certificate: &[u8]) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let (names, _addresses) = alternative_hosts(&certificate);
    names.into_iter().filter(|name| !name.contains('*')).map(str::to_owned).collect()
}

/// Whether the extended key usage lets a server present this certificate.
pub(super) fn allows_server_auth(certificate: &[u8]) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return false };
    match certificate.extended_key_usage() {
        Ok(Some(usage)) => usage.value.server_auth || usage.value.any,
        Ok(None) => true,
        Err(_) => false,
    }
}

/// The hosts that a certificate is valid for, for a message.
pub(super) fn hosts(certificate: &[u8]) -> String {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return "no host".to_owned() };
    let (names, addresses) = alternative_hosts(&certificate);
    let all: Vec<_> = names.into_iter().map(str::to_owned).chain(addresses.iter().map(IpAddr::to_string)).collect();
    if all.is_empty() {
        return printable(common_name(certificate.subject()).unwrap_or("no host"));
    }
    printable(&all.join(", "))
}

/// Whether the certificate has a valid DNS name or IP address. Otherwise its common name counts as its host.
pub(super) fn has_alternative_hosts(certificate: &X509Certificate<'_>) -> bool {
    let (names, addresses) = alternative_hosts(certificate);
    !names.is_empty() || !addresses.is_empty()
}

fn alternative_hosts<'c>(certificate: &'c X509Certificate<'_>) -> (Vec<&'c str>, Vec<IpAddr>) {
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    let (mut names, mut addresses) = (Vec::new(), Vec::new());
    for name in alternatives.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(name) => names.push(*name),
            GeneralName::IPAddress(bytes) => addresses.extend(ip(bytes)),
            _ => {}
        }
    }
    (names, addresses)
}

/// The most specific common name.
pub(super) fn common_name<'n>(subject: &'n X509Name<'_>) -> Option<&'n str> {
    std::str::from_utf8(subject.iter_common_name().last()?.as_slice()).ok()
}

pub(super) fn ip(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::super::key_stores::read_pem;
    use super::*;

    fn certificate(name: &str) -> Vec<u8> {
        let text = match name {
            "odd" => include_str!("../../../../tests/data/tls/odd.pem"),
            _ => include_str!("../../../../tests/data/tls/server.pem"),
        };
        read_pem(text).into_iter().find(|(label, _)| *label == "CERTIFICATE").expect("has one").1
    }

    #[test]
    fn subjects_have_javas_notation() {
        // Printed by Java 17.
        let odd = "CN=\\#Jörg\\\\x,L=\\ lead trail,2.5.4.5=#13023432,1.2.840.113549.1.9.1=#160e6d65406578616d706c652e636f6d,\
                   UID=u1,DC=example,STREET=Way 1,OU=two,OU=one,O=Plus\\+Eq\\=Lt\\<Gt\\>\\#\\;q,ST=a\\\\\\,b,C=DE";
        assert_eq!(subject(&certificate("odd")).as_deref(), Some(odd));
        assert_eq!(subject(&certificate("server")).as_deref(), Some("O=zkd,CN=server"));
        assert_eq!(subject(b"nothing"), None);
    }

    #[test]
    fn an_attribute_type_has_only_one_encoding() {
        let text = |bytes: &[u8]| oid_text(&Oid::new(bytes.into()));
        assert_eq!(text(b"\x55\x04\x0b").as_deref(), Some("2.5.4.11"));
        assert_eq!(text(b"\x55\x04\x81\x80\x00").as_deref(), Some("2.5.4.16384"));
        for other in [&b"\x55\x04\x80\x0b"[..], b"\x55\x04\x8b", b"\x80\x55\x04\x0b", b""] {
            assert_eq!(text(other), None, "{other:?}");
        }
    }

    #[test]
    fn hosts_come_from_the_alternative_names() {
        let server = certificate("server");
        for good in ["localhost", "LOCALHOST", "a.example.com", "127.0.0.1", "::1", "[::1]", "::ffff:127.0.0.1"] {
            assert!(is_for_host(&server, good), "{good}");
        }
        assert!(is_for_host(&server, "localhost.") && is_for_host(&server, "a.example.com."));
        for bad in
            ["server", "example.com", "a.b.example.com", "127.0.0.2", "::2", "localhost..", "127.0.0.1.", ".", ""]
        {
            assert!(!is_for_host(&server, bad), "{bad}");
        }
    }

    #[test]
    fn the_common_name_counts_only_without_alternative_names() {
        assert!(is_for_host(&certificate("odd"), "#Jörg\\x"));
        assert!(!is_for_host(&certificate("odd"), "example"));
    }
}
