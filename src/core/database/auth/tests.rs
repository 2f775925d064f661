use std::borrow::Cow;

use super::*;
use crate::wire::proto::{Acl, AclBytes, AclSummary, Perms, StoredAcl};

fn entry<'a>(perms: i32, scheme: &'a str, id: &'a str) -> Acl<'a> {
    Acl { perms: Perms(perms), scheme: Some(scheme.into()), id: Some(id.into()) }
}

fn fix(entries: &[Acl<'_>], identities: &[Identity]) -> Result<Vec<u8>, ErrorCode> {
    let bytes = AclBytes::encode_list(entries);
    AuthConfig::default().fix_up(AclBytes::decode(&bytes).unwrap().1, identities).map(Cow::into_owned)
}

#[test]
fn alternative_names_are_ids_only_by_the_setting() {
    use crate::config::ClientIdentity::{Dns, Subject, Uri};
    let config = |x509_identity, name: &str| AuthConfig {
        x509_enabled: true,
        x509_identity,
        x509_super: Some(name.into()),
        ..AuthConfig::default()
    };
    for (id, valid_with) in [
        ("CN=a", &[Subject, Uri, Dns][..]),
        ("spiffe://example.com/a", &[Uri]),
        ("a.example.com", &[Dns]),
        ("A.example.com", &[]),
        ("spiffe://example.com/a b", &[]),
    ] {
        for kind in [Subject, Uri, Dns] {
            let acl = AclBytes::encode_list(&[entry(1, "x509", id)]);
            let is_valid = config(kind, "").fix_up(AclBytes::decode(&acl).unwrap().1, &[]).is_ok();
            assert_eq!(is_valid, valid_with.contains(&kind), "{id}, {kind:?}");
        }
    }
    let is_super = |kind, name, id| config(kind, name).certificate_identities(id).len() == 2;
    assert!(is_super(Dns, "Admin.example.com", "admin.example.com") && is_super(Uri, "spiffe://a/b", "spiffe://a/b"));
    assert!(!is_super(Uri, "spiffe://a/B", "spiffe://a/b") && !is_super(Dns, "CN=Admin", "CN=admin"));
}

#[test]
fn auth_entries_become_the_identities_of_the_connection() {
    let identities = [Identity::new("ip", "127.0.0.1"), Identity::new("digest", "a:h"), Identity::new("super", "")];
    let fixed = fix(&[entry(31, "auth", "x"), entry(31, "auth", "x")], &identities);
    assert_eq!(fixed, Ok(AclBytes::encode_list(&[entry(31, "digest", "a:h")])));
    assert_eq!(fix(&[entry(31, "auth", "")], &identities[..1]), Err(ErrorCode::INVALID_ACL));
}

#[test]
fn entries_of_unavailable_schemes_are_invalid() {
    for (scheme, id) in [("super", ""), ("sasl", "a"), ("world", "all"), ("digest", "a"), ("ip", "1.2.3")] {
        assert_eq!(fix(&[entry(1, scheme, id)], &[]), Err(ErrorCode::INVALID_ACL), "{scheme}:{id}");
    }
    let null = Acl { perms: Perms(1), scheme: Some("world".into()), id: None };
    assert_eq!(fix(&[null], &[]), Err(ErrorCode::MARSHALLING));
    assert_eq!(fix(&[], &[]), Err(ErrorCode::INVALID_ACL));
}

#[test]
fn the_scheme_key_needs_its_provider() {
    let config = AuthConfig { key_provider: true, ..AuthConfig::default() };
    let packet = Auth { scheme: Some(KEY.into()), auth: Some(b"15") };
    let tree = Tree::new(crate::database::tree::TreeOptions::default());
    let identities = config.authenticate_by_key(&packet, &tree).unwrap();
    assert_eq!(identities, [Identity::new("key", "")]);
    assert_eq!(config.authenticate_by_key(&Auth { auth: None, ..packet.clone() }, &tree), None);
    assert_eq!(AuthConfig::default().authenticate_by_key(&packet, &tree), None);
    let acl = AclBytes::encode_list(&[entry(31, "auth", "")]);
    let (_, sent) = AclBytes::decode(&acl).unwrap();
    let fixed = config.fix_up(sent, &identities).map(Cow::into_owned);
    assert_eq!(fixed, Ok(AclBytes::encode_list(&[entry(31, "key", "")])));
    let fixed = fixed.unwrap();
    let (_, acl) = AclBytes::decode(&fixed).unwrap();
    assert!(config.allows(acl, Perms(0), Perms::READ, &identities));
    assert!(!config.allows(acl, Perms(0), Perms::READ, &[Identity::new("digest", "")]));
    assert_eq!(fix(&[entry(31, "key", "")], &[]), Err(ErrorCode::INVALID_ACL));
}

#[test]
fn a_certificates_subject_is_an_identity_if_tls_is_configured() {
    let config = AuthConfig { x509_enabled: true, x509_super: Some("CN=root".into()), ..AuthConfig::default() };
    let allows = |config: &AuthConfig, subject: &str| {
        let acl = AclBytes::encode_list(&[entry(31, "x509", "CN=a,O=b")]);
        config.allows(AclBytes::decode(&acl).unwrap().1, Perms(0), Perms::READ, &config.certificate_identities(subject))
    };
    assert!(allows(&config, "CN=a,O=b") && !allows(&config, "CN=a, O=b") && !allows(&config, "CN=other"));
    assert!(allows(&config, "CN=root"));
    assert!(!allows(&AuthConfig::default(), "CN=a,O=b"), "without TLS the scheme x509 is not available");
    let fixed = |config: &AuthConfig, entries: &[Acl<'_>]| {
        let bytes = AclBytes::encode_list(entries);
        let identities = [Identity::ip([127, 0, 0, 1].into()), Identity::x509("CN=a")];
        config.fix_up(AclBytes::decode(&bytes).unwrap().1, &identities).map(Cow::into_owned)
    };
    let mine = AclBytes::encode_list(&[entry(31, "x509", "CN=a")]);
    assert_eq!(fixed(&config, &[entry(31, "auth", "")]), Ok(mine));
    assert!(fixed(&config, &[entry(1, "x509", "CN=a,O=b")]).is_ok());
    assert_eq!(fixed(&config, &[entry(1, "x509", "nobody")]), Err(ErrorCode::INVALID_ACL));
    assert_eq!(fixed(&AuthConfig::default(), &[entry(1, "x509", "CN=a")]), Err(ErrorCode::INVALID_ACL));
    let auth = Auth { scheme: Some("x509".into()), auth: None };
    let known = [Identity::x509("CN=a")];
    assert_eq!(config.authenticate(&auth, [127, 0, 0, 1].into(), &known), Some(known.to_vec()));
    assert_eq!(config.authenticate(&auth, [127, 0, 0, 1].into(), &[]), None);
}

#[test]
fn an_index_gives_the_same_permissions_as_the_entries() {
    const SCHEMES: [&str; 8] = [DIGEST, X509, SASL, KEY, IP, WORLD, SUPER, "other"];
    const IDS: [&str; 9] = ["a:h", "b:h", "any", "super", "anyone", "10.0.0.1", "10.1.2.3/8", "::/0", "::1"];
    let sasl = ClientLoginConfig { provider: true, any_user_id: Some("any".into()), ..ClientLoginConfig::default() };
    let config = AuthConfig { x509_enabled: true, sasl, key_provider: true, ..AuthConfig::default() };
    let mut random = fastrand::Rng::with_seed(1);
    let mut allowed = 0;
    for round in 0..5000 {
        let mut draw = || (SCHEMES[random.usize(..SCHEMES.len())], IDS[random.usize(..IDS.len())], random.i32(0..32));
        let entries: Vec<_> =
            (0..round % 12).map(|_| draw()).map(|(scheme, id, perms)| entry(perms, scheme, id)).collect();
        let identities: Vec<_> =
            (0..round % 4).map(|_| draw()).map(|(scheme, id, _)| Identity::new(scheme, id)).collect();
        let bytes = AclBytes::encode_list(&entries);
        let list = AclBytes::decode(&bytes).unwrap().1;
        let summary = AclSummary::of(list, 1);
        for perms in [Perms::READ, Perms::WRITE, Perms::READ | Perms::ADMIN] {
            let by_entries = config.allows(list, summary.world, perms, &identities);
            let by_index = config.allows_stored(StoredAcl { list, summary: &summary }, perms, &identities);
            assert_eq!(by_entries, by_index, "{entries:?} {identities:?}");
            allowed += u32::from(by_index);
        }
    }
    assert!((2000..13_000).contains(&allowed), "{allowed}");
}

#[test]
fn the_super_digest_gives_the_super_identity() {
    let config =
        AuthConfig { super_digest: Some("super:g9oN2HttPfn8MMWJZ2r45Np/LIA=".into()), ..AuthConfig::default() };
    let auth = Auth { scheme: Some("digest".into()), auth: Some(b"super:superpw") };
    let identities = config.authenticate(&auth, [127, 0, 0, 1].into(), &[]).unwrap();
    assert_eq!(identities[1], Identity::new("super", ""));
    let acl = AclBytes::encode_list(&[entry(0, "world", "anyone")]);
    let acl = AclBytes::decode(&acl).unwrap().1;
    assert!(config.allows(acl, Perms(0), Perms::READ, &identities));
    assert!(!config.allows(acl, Perms(0), Perms::READ, &identities[..1]));
}
