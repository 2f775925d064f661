//! The identities by which settings name clients. They are brought into the form that a login proves, because they are compared
//! letter by letter.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::ClientIdentity;
use super::sasl::without_prefix;
use super::subject::TypedSubject;
use super::values::{Remark, ValueResult, ValueText, expected};
use crate::wire::proto::Network;

const SCHEMES: [&str; 4] = ["digest:", "ip:", "sasl:", "x509:"];
/// MD5 has the shortest hash. A password in its place would never match.
const HASH_BYTES_MIN: usize = 16;

/// Splits `SCHEME:ID`. `whoami` prints a space after the colon.
pub(super) fn split_identity(text: &str) -> Option<(String, &str)> {
    let (scheme, id) = text.split_once(':')?;
    let id = id.trim();
    if id.is_empty() {
        return None;
    }
    Some((scheme.trim().to_ascii_lowercase(), id))
}

pub(super) fn starts_with_scheme(text: &str) -> bool {
    SCHEMES.iter().any(|scheme| without_prefix(text, scheme).is_some())
}

/// Parses `SCHEME:ID` into scheme and id. A digest id has the hash of a password only `with_hash`.
pub(super) fn identity(value: &mut ValueText<'_>, text: &str, with_hash: bool) -> Option<(String, String)> {
    let (scheme, typed) = split_identity(text)?;
    let id = match &*scheme {
        "ip" if Network::parse(typed).is_some() => typed.to_owned(),
        "x509" => certificate_id(value, typed),
        "sasl" => user(value, typed),
        "digest" if with_hash => {
            if hash_bytes(typed)? < HASH_BYTES_MIN {
                return None;
            }
            check_hash(value, typed);
            typed.to_owned()
        }
        // An id that is copied from an ACL has the hash after the name.
        "digest" if hash_bytes(typed).is_none() && names_several(value, typed) => typed.split(':').next()?.to_owned(),
        "digest" => user(value, typed.split(':').next()?),
        _ => return None,
    };
    if id == typed && !text.trim_start().starts_with(&format!("{scheme}:{id}")) {
        let name = if scheme == "digest" && with_hash { "USER:HASH" } else { &id };
        value.remarks.push(Remark::Respelt(format!("{scheme}:{name}")));
    }
    Some((scheme, id))
}

/// Notes an id that contains another identity. That may have a hash, so no remark may show the id.
fn names_several(value: &mut ValueText<'_>, id: &str) -> bool {
    let why = match id.split([',', ';', ' ', '\t']).position(starts_with_scheme) {
        None if hash_bytes(id).is_none_or(|bytes| bytes < HASH_BYTES_MIN) => return false,
        None | Some(0) => "the identity belongs to another scheme, or repeats its scheme, so it matches nobody",
        Some(_) => {
            "it names several identities as one, and matches nobody; give each identity a key or a list item of its own"
        }
    };
    value.unusable(why);
    true
}

fn user(value: &mut ValueText<'_>, name: &str) -> String {
    if names_several(value, name) {
        return name.to_owned();
    }
    let looks_like_list = name.contains([',', ';']) && !name.contains('=');
    if looks_like_list || name.contains('*') {
        value.unusable(format!(
            "the identity {name} is not read as a list or a pattern, and matches nobody; name one user in each key"
        ));
    } else if name.contains(' ') {
        value
            .remarks
            .push(Remark::Ambiguous(format!("\"{name}\" is read as one user; use a separate key for each user")));
    }
    name.to_owned()
}

/// The id that `typed` stands for in the scheme `x509`. If there is none, the text stays as it is.
fn certificate_id(value: &mut ValueText<'_>, typed: &str) -> String {
    if names_several(value, typed) {
        return typed.to_owned();
    }
    // OpenSSL prints the kind of an alternative name before it.
    let name = ["URI:", "DNS:"].into_iter().find_map(|label| typed.strip_prefix(label)).unwrap_or(typed);
    let host = name.to_ascii_lowercase();
    let kind = value.context.client_identity;
    let alternatives = [(ClientIdentity::Uri, name), (ClientIdentity::Dns, &host)];
    let is_literal = !value.setting.name().ends_with("Pattern");
    let alternative = alternatives
        .into_iter()
        .find(|(its, name)| its.is_alternative_name(name) && kind.is_none_or(|kind| kind == *its));
    let id = match (TypedSubject::parse(typed), alternative) {
        (Ok(subject), _) if is_literal && (subject.id.clone() + ",").contains("=*,") => {
            Err("* is not a wildcard here".to_owned())
        }
        (Err(_), Some((ClientIdentity::Uri, uri))) if is_literal && uri.ends_with('*') => {
            Err("* is not a wildcard here".to_owned())
        }
        (Ok(TypedSubject { id, assumed_order: Some(program), repeats_common_name: false }), _) => {
            value.remarks.push(Remark::Ambiguous(format!(
                "the identity {typed} is read in the order of {program}, as {id}; keytool and OpenSSL print subjects in opposite \
                 orders, so keep their label `Owner:` or `subject=` in front, or write the ID in this form"
            )));
            return id;
        }
        (Ok(subject), _) if subject.repeats_common_name => {
            value.remarks.push(Remark::Ambiguous(format!(
                "{typed} is read as one subject; two certificates need an identity each"
            )));
            Ok(subject.id)
        }
        (Ok(subject), _) => Ok(subject.id),
        (Err(_), Some((_, name))) => Ok(name.to_owned()),
        (Err(why), None) => Err(why),
    };
    match &id {
        Ok(id) if id != typed => value.remarks.push(Remark::Respelt(format!("the x509 ID {id}"))),
        Ok(_) => {}
        Err(why) => value.unusable(format!(
            "the identity {typed} matches no certificate: {why}; expected a subject such as CN=kafka,O=Acme, or the name that \
             ssl.clientIdentity selects; `zkd cli whoami` prints a client's ID"
        )),
    }
    id.unwrap_or_else(|_| typed.to_owned())
}

fn hash_bytes(id: &str) -> Option<usize> {
    BASE64_STANDARD.decode(id.split_once(':')?.1).ok().map(|hash| hash.len())
}

fn check_hash(value: &mut ValueText<'_>, id: &str) {
    let algorithm = value.context.digest_algorithm;
    match hash_bytes(id).filter(|bytes| *bytes >= HASH_BYTES_MIN && !id.starts_with(':')) {
        None => value.unusable("expected USER:HASH; `zkd config password` computes it from a password"),
        Some(bytes) if algorithm.is_some_and(|algorithm| algorithm.hash_bytes() != bytes) => value.unusable(
            "the hash matches no password, because its length does not fit DigestAuthenticationProvider.digestAlg; expected \
             USER:HASH, with the hash of USER:PASSWORD in Base64",
        ),
        Some(_) => {}
    }
}

/// The id of a superuser, which people also write with its scheme, as in an ACL.
fn without_scheme<'a>(value: &mut ValueText<'a>, scheme: &str) -> &'a str {
    let mut id = value.text;
    if let Some(rest) = without_prefix(value.text, scheme).map(str::trim) {
        // `digest:HASH` is the id of a user with the name `digest`.
        let is_user_name = scheme == "digest:" && !rest.contains(':');
        if rest != "*" && !is_user_name {
            value.remarks.push(Remark::Respelt(format!("the same without {scheme}")));
            id = rest;
        }
    }
    value.means(id);
    id
}

pub(super) fn super_digest(value: &mut ValueText<'_>) -> ValueResult<String> {
    let id = without_scheme(value, "digest:");
    check_hash(value, id);
    Ok(id.to_owned())
}

pub(super) fn sasl_super(value: &mut ValueText<'_>) -> ValueResult<String> {
    let name = without_scheme(value, "sasl:");
    Ok(user(value, name))
}

/// An empty id would match every certificate without a subject.
pub(super) fn x509_super(value: &mut ValueText<'_>) -> ValueResult<Option<String>> {
    let typed = without_scheme(value, "x509:");
    if typed.is_empty() {
        return Ok(None);
    }
    let id = certificate_id(value, typed);
    value.means(&id);
    Ok(Some(id))
}

/// Returns what comes before and after the `*`.
pub(super) fn super_pattern(value: &mut ValueText<'_>) -> ValueResult<(String, String)> {
    let typed = without_scheme(value, "x509:");
    // A host name has no `*` within a label, so such a pattern is checked with a letter in its place.
    let is_host = value.context.client_identity.is_none_or(|kind| kind == ClientIdentity::Dns)
        && ClientIdentity::Dns.is_alternative_name(&typed.replace('*', "x"));
    let id = if is_host { typed.to_owned() } else { certificate_id(value, typed) };
    if typed.contains('*') && !id.contains('*') {
        value.remarks.clear();
        value.unusable("a * matches only within CN, C, DC, L, O, OU, ST, STREET or UID");
    } else {
        value.means(&id);
    }
    match value.normal.0.split_once('*') {
        Some((before, after)) if typed.len() > 1 && !after.contains('*') => Ok((before.to_owned(), after.to_owned())),
        _ => expected("a certificate's id with one * for a name, for example CN=*,OU=operators"),
    }
}

/// Parses `admin.operators`. A comma begins a new item only before a scheme, because subjects have commas too.
pub(super) fn operators(value: &mut ValueText<'_>) -> ValueResult<Vec<(String, String)>> {
    let mut items: Vec<String> = Vec::new();
    for part in value.text.split(',').filter(|part| !part.trim().is_empty()) {
        let begins_item = starts_with_scheme(part.trim_start()) || Network::parse(part.trim()).is_some();
        match items.last_mut() {
            Some(item) if !begins_item => item.extend([",", part]),
            _ => items.push(part.to_owned()),
        }
    }
    let all = items.iter().map(|item| identity(value, item, true).filter(|(scheme, _)| scheme != "sasl"));
    let Some(all) = all.collect::<Option<Vec<_>>>() else {
        return expected("a list of digest:USER:HASH, x509:SUBJECT or ip:NETWORK, with commas between them");
    };
    value.means(all.iter().map(|(scheme, id)| format!("{scheme}:{id}")).collect::<Vec<_>>().join(","));
    Ok(all)
}
