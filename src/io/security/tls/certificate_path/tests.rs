use zkd_core::config::ClientIdentity;

use super::test_chains::*;
use super::*;
use crate::security::tls::certificate_names::{client_id, is_for_host};

/// `accepted`, or the message.
fn verdict(drafts: &[CertificateDraft], shown_by: ShownBy) -> String {
    IssuedChain::new(drafts).verify(shown_by).map_or_else(|fault| fault.to_string(), |_| "accepted".to_owned())
}

#[test]
fn name_constraints_apply_to_every_kind_of_name() {
    let (inside, outside, unclear) = (Some(true), Some(false), None);
    for (base, name, is_within) in [
        ("DNS:example.com", "DNS:a.b.EXAMPLE.com", inside),
        ("DNS:example.com", "DNS:a.example.com.", inside),
        ("DNS:example.com", "DNS:*.example.com", inside),
        ("DNS:example.com", "DNS:badexample.com", outside),
        ("DNS:example.com", "DNS:a.*.com", unclear),
        ("DNS:example.com", "DNS:evil.org\0.example.com", unclear),
        ("DNS:.example.com", "DNS:example.com", outside),
        ("DNS:", "DNS:example.com", inside),
        ("URI:example.com", "URI:spiffe://me:secret@Example.com:1/a", inside),
        ("URI:example.com", "URI:spiffe://a.example.com/", outside),
        ("URI:example.com", "URI:spiffe://example.com@evil.org/", outside),
        ("URI:example.com", "URI:spiffe://evil.org#@example.com/", outside),
        ("URI:example.com", "URI:spiffe://ex%61mple.com/", unclear),
        ("URI:example.com", "URI:urn:a://example.com", unclear),
        ("URI:.example.com", "URI:spiffe://a.example.com", inside),
        ("URI:.example.com", "URI:spiffe://example.com", outside),
        ("URI:spiffe://example.com", "URI:spiffe://example.com/a", unclear),
        ("email:example.com", "email:me@example.com", inside),
        ("email:example.com", "email:me@a.example.com", outside),
        ("email:example.com", "email:example.com", unclear),
        ("email:me@example.com", "email:some@example.com", outside),
        ("IP:10.0.0.0/255.0.0.0", "IP:10.255.0.1", inside),
        ("IP:10.0.0.0/255.0.0.0", "IP:a00::1", outside),
        ("IP:10.0.0.0", "IP:10.0.0.0", unclear),
        ("dir:O=Example", "dir:o= example /CN=a", inside),
        ("dir:O=Example", "dir:CN=a/O=Example", outside),
        ("other:a", "other:a", unclear),
    ] {
        let refusals = match is_within {
            Some(true) => ["accepted", "excluded by"],
            Some(false) => ["not permitted by", "accepted"],
            None => ["not comparable with"; 2],
        };
        let (app, ca) = (leaf("").names(&[name]), authority("CN=ca"));
        let limited = [ca.clone().constraints(&[base], &[]), ca.constraints(&[], &[base])];
        for (ca, expected) in limited.into_iter().zip(refusals) {
            for chain in [&[app.clone(), ca.clone(), authority("CN=root")][..], &[app.clone(), ca.clone()]] {
                let said = verdict(chain, ShownBy::Client);
                assert!(said.contains(expected), "{name:?} under {base}, {} certificates: {said}", chain.len());
            }
        }
    }
}

#[test]
fn a_refusal_names_its_cause() {
    let (app, ca, root) = (|| leaf("O=A/CN=an app"), || authority("O=A/CN=ca"), || authority("CN=root"));
    let with_maximum = tagged(0xa1, &sequence(&[general_name("DNS:a"), tagged(0x81, &[1])]));
    let mut twice = app();
    twice.extensions.extend(twice.extensions.clone());
    let no_ten = || ca().constraints(&[], &["IP:10.0.0.0/255.0.0.0"]);
    for (chain, expected) in [
        (vec![app().valid(2020, 2021), root()], "'CN=an app,O=A' expired at 2021-01-01T00:00:00Z"),
        (vec![app(), ca().valid(2031, 2040), root()], "'CN=ca,O=A' is not yet valid, only from 2031-01-01"),
        (vec![app().purposes(&[SERVER_AUTH]), root()], "'CN=an app,O=A' does not include clientAuth"),
        (vec![app(), ca().purposes(&[SERVER_AUTH]), root()], "'CN=ca,O=A' does not include clientAuth"),
        (vec![app().with("1.2.3.99", true, vec![5, 0]), root()], "unknown critical extension 1.2.3.99"),
        (vec![app().with("2.5.29.37", false, vec![5, 0]), root()], "an invalid extension 2.5.29.37"),
        (vec![app().with("2.5.29.31", false, vec![5, 0]), root()], "accepted"),
        (vec![twice, root()], "the same extension twice"),
        (vec![CertificateDraft { algorithm: ECDSA_SHA_1, ..app() }, root()], "weak or unsupported algorithm, SHA-1"),
        (vec![app(), CertificateDraft { algorithm: ECDSA_SHA_1, ..root() }], "accepted"),
        (vec![CertificateDraft { has_bad_signature: true, ..app() }, root()], "signed with another key"),
        (vec![CertificateDraft { has_bad_signature: true, ..app() }, ca(), root()], "not signed with the key of"),
        (vec![app(), CertificateDraft { issuer: Some("CN=x\n".to_owned()), ..ca() }, root()], "by 'CN=x\\n', which"),
        (vec![CertificateDraft { issuer: Some("o=a/CN=CA".to_owned()), ..app() }, ca(), root()], "accepted"),
        (vec![app(), leaf("CN=a pinned client")], "'CN=a pinned client' has signed another one, but is not a CA"),
        (vec![app(), ca().key_usage(0x80), root()], "does not include keyCertSign"),
        (vec![app(), authority("CN=b"), ca().path_length(0), root()], "path length constraint of the CA 'CN=ca,O=A'"),
        (vec![app(), ca(), ca().path_length(0), root()], "accepted"),
        (vec![app(), ca().policy_constraints(0, 0), root()], "no certificate policy"),
        (vec![app(), ca().constraints(&["dir:O=B"], &[]), root()], "the subject of the certificate 'CN=an app,O=A'"),
        (vec![app(), authority("O=B"), root().constraints(&["dir:O=A"], &[])], "certificate 'O=B' is not permitted"),
        (vec![app(), ca(), root().with("2.5.29.30", false, sequence(&[with_maximum]))], "minimum or maximum"),
        (vec![app().names(&["IP:::ffff:10.0.0.1"]), no_ten(), root()], "the IP address 10.0.0.1"),
        (vec![leaf("CN=10.0.0.1"), no_ten(), root()], "the IP address 10.0.0.1"),
    ] {
        let said = verdict(&chain, ShownBy::Client);
        assert!(said.contains(expected), "expected {expected:?}: {said}");
    }
}

#[test]
fn a_common_name_that_is_a_servers_host_keeps_to_the_constraints() {
    let root = || authority("CN=root").constraints(&["DNS:example.com"], &[]);
    for name in ["CN=zk1.other.org", "CN=*.other.org", "CN=zk_1"] {
        assert!(verdict(&[leaf(name), root()], ShownBy::Server).contains("not permitted"), "{name}");
        assert_eq!(verdict(&[leaf(name).names(&["DNS:example.com"]), root()], ShownBy::Server), "accepted");
    }
    let invalid_address =
        leaf("CN=zk1.other.org").with("2.5.29.17", false, sequence(&[tagged(0x87, &[10, 0, 0, 1, 1])]));
    assert_ne!(verdict(&[invalid_address, root()], ShownBy::Server), "accepted");
}

#[test]
fn a_wildcard_in_a_common_name_matches_no_address() {
    let is_for =
        |subject, host| is_for_host(&IssuedChain::new(&[leaf(subject), authority("CN=root")]).presented[0], host);
    assert!(is_for("CN=10.0.0.1", "10.0.0.1") && is_for("CN=*.example.com", "zk1.example.com"));
    assert!(!is_for("CN=10.0.0.*", "10.0.0.1"));
}

#[test]
fn another_path_is_tried_if_one_fails() {
    let [key, ca_key, root_key] = [(); 3].map(|()| new_key());
    let ca = |draft: CertificateDraft| draft.sign(&ca_key, "CN=root", &root_key);
    let (expired, renewed) = (ca(authority("CN=ca").valid(2020, 2021)), ca(authority("CN=ca")));
    let roots = [&key, &root_key].map(|key| authority("CN=root").sign(key, "CN=root", key));
    let app = leaf("CN=app").sign(&key, "CN=ca", &ca_key);
    let chain = [app, roots[1].clone(), vec![1, 2, 3].into(), expired, renewed];
    assert_eq!(verify(&chain, roots.to_vec(), ShownBy::Client), Ok(3));
    assert!(matches!(verify(&chain[..4], roots.to_vec(), ShownBy::Client), Err(CertificateFault::Expired { .. })));
}

#[test]
fn the_work_for_a_chain_is_bounded() {
    // Each of these CAs has signed every other one.
    let keys = [(); 7].map(|()| new_key());
    let mut chain = vec![leaf("CN=app").sign(&keys[0], "CN=ca", &keys[0])];
    chain.extend(keys.iter().flat_map(|key| keys.iter().map(|signer| authority("CN=ca").sign(key, "CN=ca", signer))));
    assert_eq!(verify(&chain, Vec::new(), ShownBy::Client), Err(CertificateFault::TooComplex));

    let long = |count| {
        let authorities = (0..=count).map(|at| authority(&format!("CN=ca {at}")));
        IssuedChain::new(&[leaf("CN=app")].into_iter().chain(authorities).collect::<Vec<_>>()).verify(ShownBy::Client)
    };
    assert_eq!((long(9), long(10)), (Ok(11), Err(CertificateFault::TooComplex)));

    let many = [leaf("").names(&["DNS:a"; 501]), authority("CN=root").constraints(&[], &["DNS:b"; 500])];
    assert_eq!(IssuedChain::new(&many).verify(ShownBy::Client), Err(CertificateFault::TooComplex));
    assert!(
        verdict(&[leaf(&format!("CN={}", "a".repeat(9000))).valid(2020, 2021), authority("")], ShownBy::Client).len()
            < 300
    );
}

#[test]
fn a_client_is_identified_by_one_name() {
    use ClientIdentity::{Dns, Subject, Uri};
    for (subject, names, kind, expected) in [
        ("CN=a", &["URI:spiffe://x/a"][..], Subject, Some("CN=a")),
        ("", &["URI:spiffe://x/a"], Subject, Some("")),
        ("CN=a", &["DNS:b", "URI:spiffe://x/a"], Uri, Some("spiffe://x/a")),
        ("CN=a", &["URI:spiffe://x/a", "DNS:B.example.com", "DNS:localhost"], Dns, Some("b.example.com")),
        ("CN=a", &["DNS:b"], Uri, Some("CN=a")),
        ("", &["DNS:b"], Uri, None),
        ("CN=a", &["URI:spiffe://x/a", "URI:spiffe://x/b"], Uri, None),
        ("CN=a", &["URI:CN=admin"], Uri, None),
        ("CN=a", &["URI:CN=admin:1"], Uri, None),
        ("CN=a", &["URI:spiffe://x/a\n"], Uri, None),
        ("CN=a", &["DNS:CN=admin"], Dns, None),
        ("CN=a", &["DNS:"], Dns, None),
    ] {
        let chain = IssuedChain::new(&[leaf(subject).names(names), authority("CN=root")]);
        assert_eq!(client_id(&chain.presented[0], kind).ok().as_deref(), expected, "{subject}, {names:?}, {kind:?}");
    }
}
