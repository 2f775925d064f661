//! Name constraints (RFC 5280, section 4.2.1.10): the names that a CA permits or excludes in the certificates below it. If a
//! name cannot be compared with a constraint of its kind, the certificate is refused.

use std::borrow::Cow;
use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, Class, FromDer, Tag};
use x509_parser::extensions::{GeneralName, ParsedExtension};
use zkd_core::replication::zab::name_matches;

use super::certificate::{Certificate, NAME_CONSTRAINTS, number};
use super::{COMPARISONS_MAX, CertificateFault, ShownBy};
use crate::security::tls::certificate_names::{
    CanonicalName, common_name, for_message, has_alternative_hosts, ip, printable,
};

// The tags of the kinds of names in a `GeneralName`.
const EMAIL: u32 = 1;
const DNS: u32 = 2;
const DIRECTORY: u32 = 4;
const URI: u32 = 6;
const ADDRESS: u32 = 7;

/// A name of a certificate, or the base of a subtree of names.
enum ComparedName<'a> {
    Email(&'a str),
    Dns(&'a str),
    /// With its text for messages.
    Directory(CanonicalName, String),
    /// The host: constraints apply to no other part of a URI.
    UriHost(&'a str),
    /// An address; in a constraint it is followed by a mask.
    Address(Cow<'a, [u8]>),
    /// A name with this tag that is malformed, or whose kind has no rules for comparison.
    Opaque(u32),
}

/// Checks the certificates `below` a CA against its constraints. They begin with the end-entity certificate. `comparisons` counts
/// the work for the whole chain.
pub(super) fn check(
    authority: &Certificate<'_>,
    is_anchor: bool,
    below: &[&Certificate<'_>],
    shown_by: ShownBy,
    comparisons: &mut usize,
) -> Result<(), CertificateFault> {
    for extension in authority.x509.extensions().iter().filter(|one| number(one) == Some(NAME_CONSTRAINTS)) {
        let [permitted, excluded] = subtrees(extension.value).ok_or_else(|| CertificateFault::Malformed {
            certificate: authority.name(),
            part: "name constraints that are invalid, or have a minimum or maximum".to_owned(),
        })?;
        for (at, certificate) in below.iter().enumerate().filter(|(at, one)| *at == 0 || !one.is_self_issued()) {
            let mut names = names_of(certificate);
            if at == 0 {
                names.extend(host_in_subject(certificate, &names, is_anchor, shown_by));
            }
            *comparisons = comparisons.saturating_add(names.len().saturating_mul(permitted.len() + excluded.len()));
            if *comparisons > COMPARISONS_MAX {
                return Err(CertificateFault::TooComplex);
            }
            if let Some((name, verdict)) =
                names.iter().find_map(|name| Some((name, name.breaks(&permitted, &excluded)?)))
            {
                let (certificate, authority) = (certificate.name(), authority.name());
                return Err(CertificateFault::NameConstraint {
                    certificate,
                    name: name.describe(),
                    verdict,
                    authority,
                });
            }
        }
    }
    Ok(())
}

/// The permitted and the excluded subtrees. x509-parser's own reader skips what it does not understand, which would lift a
/// constraint.
fn subtrees(extension: &[u8]) -> Option<[Vec<ComparedName<'_>>; 2]> {
    let mut lists = [Vec::new(), Vec::new()];
    let [whole] = <[_; 1]>::try_from(elements(extension)?).ok().filter(|[whole]| whole.tag() == Tag::Sequence)?;
    for list in elements(whole.data)? {
        let bases = lists.get_mut(list.tag().0 as usize).filter(|_| list.class() == Class::ContextSpecific)?;
        for subtree in elements(list.data)? {
            // Some CAs write the default minimum, 0.
            let (b"" | [0x80, 1, 0], base) = GeneralName::from_der(subtree.data).ok()? else { return None };
            bases.push(match base {
                GeneralName::URI(host) if is_host(host) => ComparedName::UriHost(host),
                GeneralName::URI(_) => ComparedName::Opaque(URI),
                other => ComparedName::new(&other),
            });
        }
    }
    Some(lists)
}

fn elements(mut bytes: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (rest, element) = Any::from_der(bytes).ok()?;
        all.push(element);
        bytes = rest;
    }
    Some(all)
}

/// The subject and the alternative names. Without the latter, also the e-mail addresses in the subject.
fn names_of<'c>(certificate: &'c Certificate<'_>) -> Vec<ComparedName<'c>> {
    let subject = certificate.x509.subject();
    let mut names = Vec::new();
    if !certificate.subject.is_empty() {
        names.push(ComparedName::Directory(certificate.subject.clone(), "the subject".to_owned()));
    }
    let alternatives = certificate.extensions().find_map(|extension| match extension {
        ParsedExtension::SubjectAlternativeName(all) => Some(&all.general_names),
        _ => None,
    });
    for name in alternatives.into_iter().flatten() {
        names.push(ComparedName::new(name));
        // The check of host names takes ::ffff:10.0.0.1 for 10.0.0.1.
        if let GeneralName::IPAddress(bytes) = name
            && let Some(IpAddr::V6(address)) = ip(bytes)
        {
            names.extend(address.to_ipv4_mapped().map(|address| ComparedName::address(address.into())));
        }
    }
    if alternatives.is_none() {
        let addresses = subject.iter_email().map(|address| std::str::from_utf8(address.as_slice()));
        names.extend(addresses.map(|address| address.map_or(ComparedName::Opaque(EMAIL), ComparedName::Email)));
    }
    names
}

/// The common name, if it has to be treated as a host. Java does so whenever it looks like one and there is no alternative name
/// of its kind, but applies no constraints of a trusted certificate. zkd also does so when it would accept the name as a server's.
fn host_in_subject<'c>(
    certificate: &'c Certificate<'_>,
    names: &[ComparedName<'_>],
    is_anchor: bool,
    shown_by: ShownBy,
) -> Option<ComparedName<'c>> {
    let text = common_name(certificate.x509.subject())?;
    let has = |tag| names.iter().any(|name| name.tag() == tag);
    let is_label = |label: &str| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let (name, is_host_for_java) = match text.parse() {
        Ok(address) => (ComparedName::address(address), true),
        Err(_) if is_host(&text.replace('*', "x")) => {
            (ComparedName::Dns(text), text.contains('*') || text.split('.').all(is_label))
        }
        Err(_) => return None,
    };
    let names_server = shown_by == ShownBy::Server && !has_alternative_hosts(&certificate.x509);
    (names_server || is_host_for_java && !is_anchor && !has(name.tag())).then_some(name)
}

impl<'a> ComparedName<'a> {
    fn new(name: &GeneralName<'a>) -> Self {
        match name {
            GeneralName::RFC822Name(address) => Self::Email(address),
            GeneralName::DNSName(host) => Self::Dns(host),
            GeneralName::DirectoryName(name) => {
                Self::Directory(CanonicalName::new(name), format!("the directory name {}", for_message(name)))
            }
            GeneralName::URI(uri) => host_of(uri).map_or(Self::Opaque(URI), Self::UriHost),
            GeneralName::IPAddress(bytes) => Self::Address(Cow::Borrowed(bytes)),
            GeneralName::OtherName(..) => Self::Opaque(0),
            GeneralName::X400Address(_) => Self::Opaque(3),
            GeneralName::EDIPartyName(_) => Self::Opaque(5),
            GeneralName::RegisteredID(_) => Self::Opaque(8),
            GeneralName::Invalid(tag, _) => Self::Opaque(tag.0),
        }
    }

    fn address(address: IpAddr) -> Self {
        Self::Address(Cow::Owned(match address.to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        }))
    }

    const fn tag(&self) -> u32 {
        match self {
            Self::Email(_) => EMAIL,
            Self::Dns(_) => DNS,
            Self::Directory(..) => DIRECTORY,
            Self::UriHost(_) => URI,
            Self::Address(_) => ADDRESS,
            Self::Opaque(tag) => *tag,
        }
    }

    /// How this name breaks the constraints, if it does.
    fn breaks(&self, permitted: &[ComparedName<'_>], excluded: &[ComparedName<'_>]) -> Option<&'static str> {
        const UNCOMPARABLE: &str = "not comparable with";
        if !self.is_well_formed() {
            return permitted.iter().chain(excluded).any(|base| base.tag() == self.tag()).then_some(UNCOMPARABLE);
        }
        for base in excluded.iter().filter(|base| base.tag() == self.tag()) {
            // A wildcard must not stand for an excluded host.
            let reaches =
                matches!((self, base), (Self::Dns(name), ComparedName::Dns(base)) if name_matches(name, base));
            match self.is_within(base) {
                Some(false) if !reaches => {}
                Some(_) => return Some("excluded by"),
                None => return Some(UNCOMPARABLE),
            }
        }
        let mut verdict = None;
        for base in permitted.iter().filter(|base| base.tag() == self.tag()) {
            verdict = match self.is_within(base) {
                Some(true) => return None,
                Some(false) => Some("not permitted by"),
                None => verdict.or(Some(UNCOMPARABLE)),
            };
        }
        verdict
    }

    fn is_well_formed(&self) -> bool {
        match self {
            Self::Email(address) => address.rsplit_once('@').is_some_and(|(_, host)| is_host(host)),
            Self::Dns(name) => {
                let (first, rest) = name.split_once('.').unwrap_or((name, ""));
                is_host(&format!("{}{rest}", first.replace('*', "x")))
            }
            Self::Address(bytes) => ip(bytes).is_some(),
            Self::Directory(..) | Self::UriHost(_) | Self::Opaque(_) => true,
        }
    }

    /// Whether this name is in the subtree of `base`. `None` if they cannot be compared.
    fn is_within(&self, base: &ComparedName<'_>) -> Option<bool> {
        match (self, base) {
            (Self::Directory(name, _), ComparedName::Directory(base, _)) => Some(name.starts_with(base)),
            (Self::Dns(_), ComparedName::Dns("")) => Some(true),
            (Self::Dns(name), ComparedName::Dns(base)) => Some(is_host_within(name, base, true)),
            (Self::UriHost(host), ComparedName::UriHost(base)) => Some(is_host_within(host, base, false)),
            (Self::Email(_), ComparedName::Email("")) => None,
            (Self::Email(address), ComparedName::Email(base)) if base.contains('@') => {
                Some(address.eq_ignore_ascii_case(base))
            }
            (Self::Email(address), ComparedName::Email(base)) => {
                Some(is_host_within(address.rsplit_once('@')?.1, base, false))
            }
            (Self::Address(address), ComparedName::Address(base)) if matches!(base.len(), 8 | 32) => {
                let (network, mask) = base.split_at(base.len() / 2);
                let mut bytes = address.iter().zip(network).zip(mask);
                Some(address.len() == network.len() && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0))
            }
            _ => None,
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Email(address) => format!("the e-mail address {}", printable(address)),
            Self::Dns(host) => format!("the DNS name {}", printable(host)),
            Self::Directory(_, text) => text.clone(),
            Self::UriHost(host) => format!("the URI with the host {}", printable(host)),
            Self::Address(bytes) => {
                ip(bytes).map_or_else(|| "an IP address".to_owned(), |ip| format!("the IP address {ip}"))
            }
            Self::Opaque(URI) => "a URI without a valid host".to_owned(),
            Self::Opaque(0) => "an otherName".to_owned(),
            Self::Opaque(tag) => format!("an alternative name of type {tag}"),
        }
    }
}

/// Whether `host` is `base`, or is below a base that begins with a dot. `is_domain`: the hosts below any other base match too.
fn is_host_within(host: &str, base: &str, is_domain: bool) -> bool {
    let [host, base] = [host, base].map(|name| name.strip_suffix('.').unwrap_or(name).as_bytes());
    let Some((front, end)) = host.len().checked_sub(base.len()).map(|at| host.split_at(at)) else { return false };
    let is_boundary =
        if base.starts_with(b".") { !front.is_empty() } else { front.is_empty() || is_domain && front.ends_with(b".") };
    is_boundary && end.eq_ignore_ascii_case(base)
}

/// The host in `scheme://user@host:port/path`.
fn host_of(uri: &str) -> Option<&str> {
    let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host_and_port = authority.split_once('@').map_or(authority, |(_, rest)| rest);
    let (host, port) = host_and_port.split_once(':').unwrap_or((host_and_port, ""));
    let is_clear = is_host(host) && port.bytes().all(|digit| digit.is_ascii_digit()) && !authority.contains('\\');
    is_clear.then_some(host)
}

/// Whether the text has only the characters of host names, and is not longer than DNS allows.
fn is_host(text: &str) -> bool {
    (1..=255).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}
