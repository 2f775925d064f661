use std::fs;
use std::path::Path;

use ::pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use der::oid::ObjectIdentifier;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zkd_core::config::{Secret, SettingSource};

use super::ber::{EXPLICIT, IMPLICIT, OCTET_STRING, SET};
use super::*;

const DATA: &str = "1.2.840.113549.1.7.1";

fn fixture(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/tls").join(name)).unwrap()
}

fn text(name: &str) -> String {
    String::from_utf8(fixture(name)).unwrap()
}

/// What `tests/data/tls/make-stores` has written, if its name begins with `prefix`.
fn variants(prefix: &str) -> Vec<(String, Vec<u8>)> {
    let all = text("stores.txt");
    let lines = all.lines().filter(|line| line.starts_with(prefix)).map(|line| line.split_once(' ').unwrap());
    let found: Vec<_> = lines.map(|(name, bytes)| (name.to_owned(), BASE64_STANDARD.decode(bytes).unwrap())).collect();
    assert!(!found.is_empty(), "{prefix}");
    found
}

fn variant(name: &str) -> Vec<u8> {
    variants(&format!("{name} ")).remove(0).1
}

/// The key, the certificate and the CA's certificate of server.pem.
fn server() -> [Vec<u8>; 3] {
    read_pem(&text("server.pem")).into_iter().map(|(_, der)| der).collect::<Vec<_>>().try_into().unwrap()
}

fn block(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

fn with_chain(label: &str, key: &[u8]) -> String {
    let [_, own, ca] = server();
    [block(label, key), block("CERTIFICATE", &own), block("CERTIFICATE", &ca)].concat()
}

fn saved(directory: &Path, name: &str, bytes: impl AsRef<[u8]>) -> Option<ConfiguredFile> {
    let path = directory.join(name);
    fs::write(&path, bytes).unwrap();
    Some(ConfiguredFile { path, key: "setting".to_owned(), place: SettingSource::CommandLine })
}

/// The certificates and the warnings, or the error.
type Outcome = Result<(Vec<Vec<u8>>, Vec<String>), String>;

fn read_keys(config: &StoreConfig) -> Outcome {
    let mut warnings = Vec::new();
    let keys = read_key_store(config, &mut warnings).map_err(|error| error.to_string())?;
    Ok((keys.chains().flatten().map(|der| der.to_vec()).collect(), warnings))
}

fn with_store<T>(bytes: impl AsRef<[u8]>, password: &str, work: impl FnOnce(StoreConfig) -> T) -> T {
    let directory = tempfile::tempdir().unwrap();
    let location = saved(directory.path(), "store", bytes);
    work(StoreConfig { location, password: Secret(password.to_owned()), ..StoreConfig::default() })
}

fn keys(bytes: impl AsRef<[u8]>, password: &str) -> Outcome {
    with_store(bytes, password, |config| read_keys(&config))
}

fn trusted(bytes: impl AsRef<[u8]>, password: &str) -> Outcome {
    with_store(bytes, password, |trust_store| {
        let mut warnings = Vec::new();
        let anchors = read_trust_store(&trust_store, &TlsSettings::default(), &mut warnings);
        Ok((anchors.map_err(|error| error.to_string())?.iter().map(|der| der.to_vec()).collect(), warnings))
    })
}

/// The outcome for a store with the server's key. A key is only accepted if it belongs to the certificate.
fn server_chain() -> Outcome {
    Ok((server()[1..].to_vec(), Vec::new()))
}

#[track_caller]
fn assert_refused(outcome: Outcome, cause: &str) {
    let error = outcome.map(drop).expect_err(cause);
    assert!(
        error.starts_with("command line: setting=/") && error.contains(cause) && !error.contains("hush"),
        "{error}"
    );
}

#[track_caller]
fn assert_warns(outcome: Outcome, certificates: usize, warning: &str) {
    let (found, warnings) = outcome.unwrap();
    let is_right = matches!(&warnings[..], [one] if one.contains("/store: ") && one.contains(warning));
    assert!(is_right && found.len() == certificates, "{warning}: {} certificates, {warnings:?}", found.len());
}

fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    ber::encode(tag, parts).to_vec()
}

fn oid(text: &str) -> Vec<u8> {
    tagged(0x06, &[ObjectIdentifier::new(text).unwrap().as_bytes()])
}

fn number(value: u64) -> Vec<u8> {
    tagged(INTEGER, &[&value.to_be_bytes()])
}

fn octets(bytes: &[u8]) -> Vec<u8> {
    tagged(OCTET_STRING, &[bytes])
}

fn typed(kind: &str, value: &[u8]) -> Vec<u8> {
    tagged(SEQUENCE, &[&oid(kind), &tagged(EXPLICIT, &[value])])
}

fn bag(kind: u8, value: &[u8], attributes: &[&[u8]]) -> Vec<u8> {
    let kind = oid(&format!("1.2.840.113549.1.12.10.1.{kind}"));
    tagged(SEQUENCE, &[&kind, &tagged(EXPLICIT, &[value]), &tagged(SET, attributes)])
}

fn certificate_bag(der: &[u8], attributes: &[&[u8]]) -> Vec<u8> {
    bag(3, &typed("1.2.840.113549.1.9.22.1", &octets(der)), attributes)
}

fn attribute(kind: &str, value: &[u8]) -> Vec<u8> {
    tagged(SEQUENCE, &[&oid(kind), &tagged(SET, &[value])])
}

fn pfx(safes: &[u8], mac: &[u8]) -> Vec<u8> {
    tagged(SEQUENCE, &[&number(3), &typed(DATA, &octets(safes)), mac])
}

fn plain_safes(bags: &[&[u8]]) -> Vec<u8> {
    tagged(SEQUENCE, &[&typed(DATA, &octets(&tagged(SEQUENCE, bags)))])
}

fn mac(data: &[u8], iterations: u64) -> Vec<u8> {
    let key = derive_key_utf8::<Sha256>("secret", b"salt", Pkcs12KeyType::Mac, 1, 32).unwrap();
    let digest = Hmac::<Sha256>::new_from_slice(&key).unwrap().chain_update(data).finalize().into_bytes();
    let info = tagged(SEQUENCE, &[&tagged(SEQUENCE, &[&oid("2.16.840.1.101.3.4.2.1")]), &octets(&digest)]);
    tagged(SEQUENCE, &[&info, &octets(b"salt"), &number(iterations)])
}

/// The same elements with indefinite or padded lengths, and with strings in two levels of pieces.
fn as_ber(der: &[u8]) -> Vec<u8> {
    let indefinite = |tag: u8, content: &[u8]| [&[tag | 0x20, 0x80], content, &[0, 0]].concat();
    let padded = |tag: u8, content: &[u8]| [&[tag, 0x88], &(content.len() as u64).to_be_bytes()[..], content].concat();
    let (mut input, mut ber) = (BerReader(der), Vec::new());
    while let Some(&tag) = input.0.first() {
        let content = input.enter(tag).unwrap().0;
        ber.extend(match tag {
            OCTET_STRING | IMPLICIT => {
                let pieces: Vec<u8> = content.chunks(7).flat_map(|piece| padded(OCTET_STRING, piece)).collect();
                indefinite(tag, &indefinite(OCTET_STRING, &pieces))
            }
            SEQUENCE | SET | EXPLICIT => indefinite(tag, &as_ber(content)),
            _ => padded(tag, content),
        });
    }
    ber
}

/// A key that claims to be encrypted with PBES2 and this key derivation.
fn encrypted_key(derivation: &str, numbers: &[u64]) -> Vec<u8> {
    let numbers: Vec<u8> = numbers.iter().copied().flat_map(number).collect();
    let derivation = tagged(SEQUENCE, &[&oid(derivation), &tagged(SEQUENCE, &[&octets(b"salt"), &numbers])]);
    let cipher = tagged(SEQUENCE, &[&oid("2.16.840.1.101.3.4.1.2"), &octets(&[0; 16])]);
    let scheme = tagged(SEQUENCE, &[&oid("1.2.840.113549.1.5.13"), &tagged(SEQUENCE, &[&derivation, &cipher])]);
    tagged(SEQUENCE, &[&scheme, &octets(&[0; 16])])
}

#[test]
fn every_format_gives_the_same_key_whatever_the_file_is_called() {
    for name in ["server.pem", "server-encrypted.pem", "server.jks", "server.p12"] {
        assert_eq!(keys([fixture(name), b"\nmore".to_vec()].concat(), "secret"), server_chain(), "{name}");
    }
    for (name, password) in [("ca.pem", ""), ("trust.jks", "secret"), ("trust.jks", ""), ("trust.p12", "secret")] {
        assert_eq!(trusted(fixture(name), password), Ok((server()[2..].to_vec(), Vec::new())), "{name}");
    }
}

#[test]
fn every_scheme_of_encryption_is_read() {
    let pem = |(name, key): (String, Vec<u8>)| (name, with_chain("ENCRYPTED PRIVATE KEY", &key).into_bytes());
    for (name, store) in variants("key-").into_iter().map(pem).chain(variants("p12-")) {
        assert_eq!(keys(&store, "secret"), server_chain(), "{name}");
        assert_refused(keys(&store, "hush"), "the password is wrong");
    }
    for (name, password) in [("empty-password", ""), ("unicode", "grü€"), ("unicode-legacy", "grü€")] {
        assert_eq!(keys(variant(name), password), server_chain(), "{name}");
    }
}

#[test]
fn pkcs12_may_be_in_ber_at_every_level() {
    let [key, own, ca] = server();
    let bags = [bag(1, &key, &[]), certificate_bag(&own, &[]), certificate_bag(&ca, &[])].concat();
    let plain = tagged(SEQUENCE, &[&typed(DATA, &octets(&as_ber(&tagged(SEQUENCE, &[&bags]))))]);
    let of_openssl = variant("p12-modern");
    let mut fields = BerReader(&of_openssl).enter(SEQUENCE).unwrap();
    fields.number().unwrap();
    let encrypted = fields.algorithm().unwrap().1.enter(EXPLICIT).unwrap().string(OCTET_STRING).unwrap();
    for safes in [&plain, &*encrypted] {
        let ber = as_ber(safes);
        assert_eq!(keys(as_ber(&pfx(&ber, &mac(&ber, 1))), "secret"), server_chain());
        assert_eq!(keys(as_ber(&pfx(&ber, &[])), "secret"), server_chain());
        assert_refused(keys(as_ber(&pfx(&ber, &mac(safes, 1))), "secret"), "is damaged");
    }
}

#[test]
fn a_key_finds_its_chain_without_attributes_and_among_other_bags() {
    let [key, own, ca] = server();
    let other = read_pem(&text("odd.pem")).remove(0).1;
    let certificates = [&other, &ca, &own].map(|der| certificate_bag(der, &[])).concat();
    let bags: [&[u8]; 3] = [&bag(99, &octets(b"?"), &[]), &certificates, &bag(1, &key, &[])];
    assert_eq!(keys(pfx(&plain_safes(&bags), &[]), ""), server_chain());
}

#[test]
fn pem_is_read_as_people_save_it() {
    let clean = text("server.pem");
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{clean}").encode_utf16().flat_map(unit).collect::<Vec<_>>();
    let texts = [
        clean.replace("-\n-", "--"),
        clean.replace("-----BEGIN", "\u{feff}-----BEGIN"),
        clean.replace("-\n-", "-\u{feff}-"),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', " "),
        clean.replace('\n', ""),
        clean.replace('\n', " \n\t\u{a0} "),
        clean.replace('=', ""),
        clean.replace("-----BEGIN", "# ----\nsubject=CN = front-end CA, O = Jörg\n-----BEGIN"),
        clean.replace("BEGIN CERTIFICATE", "begin  X509 Certificate").replace("-----", "---"),
        format!("{}{clean}", block("EC PARAMETERS", &oid("1.2.840.10045.3.1.7"))),
    ];
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]) {
        assert_eq!(keys(&bytes, ""), server_chain(), "{}", String::from_utf8_lossy(&bytes));
    }
}

#[test]
fn each_skipped_block_of_a_trust_store_is_reported_with_its_line() {
    let [key, own, ca] = server();
    let good = block("CERTIFICATE", &own);
    let settings = |tag| [own.clone(), tagged(SEQUENCE, &[&tagged(tag, &[&oid("1.3.6.1.5.5.7.3.2")])])].concat();
    let first = block("CERTIFICATE", &ca);
    for (bad, cause) in [
        (good.replacen("MII", "M*I", 1), "'*' is not a base64 character"),
        (good.replacen("MII", "MI", 1), "wrong length"),
        (good.replace('\n', "\\n"), "backslashes"),
        (good[..200].to_owned() + "\n", "truncated"),
        (format!("# {good}"), "commented out"),
        ("-----END CERTIFICATE-----\n".to_owned(), "no BEGIN mark"),
        (block("X509 CRL", &own), "not a certificate"),
        (block("CERTIFICATE REQUEST", &own), "not a certificate"),
        (block("PKCS7", &own), "-print_certs"),
        (block("ENCRYPTED PRIVATE KEY", &key), "private key"),
        (block("TRUSTED CERTIFICATE", &settings(EXPLICIT)), "reject it"),
    ] {
        let store = [first.as_str(), &bad, &first].concat().replace('\n', "\r\n");
        assert_warns(trusted(&store, ""), 2, "at line 4 is skipped: ");
        assert_warns(trusted(&store, ""), 2, cause);
        assert_refused(trusted(&bad, ""), cause);
    }
    assert_eq!(trusted(block("TRUSTED CERTIFICATE", &settings(SEQUENCE)), ""), Ok((vec![own.clone()], Vec::new())));
    assert_refused(trusted(first.clone() + &block("CERTIFICATE", &own[..99]), ""), "at line 4 is damaged");
    let (_, warnings) = trusted(first + &block("X", b"x").repeat(WARNINGS_MAX + 7), "").unwrap();
    assert!(warnings.len() == WARNINGS_MAX + 1 && warnings[WARNINGS_MAX].ends_with("skipped: 7"));
}

#[test]
fn a_certificate_that_cannot_be_an_anchor_is_skipped() {
    let [.., ca] = server();
    let odd = tagged(SEQUENCE, &[&tagged(SEQUENCE, &[]).repeat(2), &tagged(0x03, &[&[0]])]);
    assert_warns(trusted(block("CERTIFICATE", &odd) + &block("CERTIFICATE", &ca), ""), 1, "as a trust anchor");
}

#[test]
fn only_certificate_entries_of_java_stores_are_trusted() {
    let [key, own, ca] = server();
    let trust = attribute("2.16.840.1.113894.746875.1.1", &oid("1.3.6.1.5.5.7.3.1"));
    let alias = attribute("1.2.840.113549.1.9.20", &tagged(ber::BMP_STRING, &[b"\0a\0\n"]));
    for (other, warning) in [
        (certificate_bag(&own, &[&alias]), r#"entry 2 with the alias "a\n" is skipped: the certificate lacks"#),
        (bag(1, &key, &[]), "entry 2 is skipped: it is a private key"),
        (bag(4, &octets(b""), &[]), "entry 2 is skipped: it is not a certificate"),
    ] {
        assert_warns(trusted(pfx(&plain_safes(&[&certificate_bag(&ca, &[&trust]), &other]), &[]), ""), 1, warning);
    }
    assert_refused(trusted(variant("p12-modern"), "secret"), "keytool -importcert");
    assert_refused(trusted(fixture("server.jks"), ""), r#"entry 1 with the alias "server" is skipped"#);
}

#[test]
fn a_check_reports_both_stores_and_accepts_one_file_for_both() {
    let check = |bytes: String| {
        with_store(bytes, "", |store| {
            let settings = TlsSettings { key_store: store.clone(), trust_store: store, ..TlsSettings::default() };
            let StoreFindings { problems, warnings } = Tls::check_stores(&settings, true);
            (problems.len(), warnings.len())
        })
    };
    assert_eq!(check(text("server.pem")), (0, 0));
    assert_eq!(check(text("server.pem") + &block("X509 CRL", b"x")), (0, 2));
    assert_eq!(check(String::new()), (2, 0));
}

#[test]
fn a_refusal_names_the_cause_and_shows_no_password() {
    let [key, own, ca] = server();
    let (key_block, own_block) = (block("PRIVATE KEY", &key), block("CERTIFICATE", &own));
    let traditional =
        with_chain("EC PRIVATE KEY", &key).replacen("-\n", "-\nProc-Type: 4,ENCRYPTED\nDEK-Info: X,0\n\n", 1);
    for (bytes, cause) in [
        (fixture("server.jks"), "the password is wrong"),
        (fixture("server.jks")[..300].to_vec(), "the file is truncated"),
        (fixture("server.p12")[..300].to_vec(), "the file is truncated"),
        (as_ber(&fixture("server.p12"))[..300].to_vec(), "the file is truncated"),
        (fixture("ca.pem"), "it has no private key"),
        (b"\n".to_vec(), "the file is empty"),
        (b"text".to_vec(), "not a JKS, PKCS#12 or PEM file"),
        (JCEKS_MAGIC.to_vec(), "JCEKS"),
        (own, "a certificate in DER"),
        (key, "a private key in DER"),
        (BASE64_STANDARD.encode(fixture("server.jks")).into(), "base64 -d"),
        (traditional.into(), "openssl pkcs8 -topk8"),
        (
            with_chain("ENCRYPTED PRIVATE KEY", &variant("camellia")).into(),
            "1.2.392.200011.61.1.1.1.2 is not supported",
        ),
        (key_block.clone().into(), "no certificate for it"),
        ([key_block, block("CERTIFICATE", &ca), own_block].concat().into(), "put that one first"),
    ] {
        assert_refused(keys(bytes, "hush"), cause);
    }
    for name in ["server.jks", "server.p12", "server-encrypted.pem"] {
        assert_refused(keys(fixture(name), ""), "none is set");
    }
    for (mut store, from_end) in [(fixture("server.jks"), 1), (variant("p12-modern"), 20)] {
        let at = store.len() - from_end;
        store[at] ^= 1;
        assert_refused(keys(store, "secret"), "its integrity check fails");
    }
}

#[test]
fn an_unusable_key_is_skipped_if_there_is_another() {
    let [key, own, ca] = server();
    let bags =
        [bag(2, &variant("camellia"), &[]), bag(1, &key, &[]), certificate_bag(&own, &[]), certificate_bag(&ca, &[])];
    assert_warns(
        keys(pfx(&plain_safes(&[&bags.concat()]), &[]), ""),
        2,
        "entry 1 is skipped: its encryption algorithm",
    );
}

#[test]
fn files_beyond_a_limit_are_refused_before_the_work_is_done() {
    const PBKDF2: &str = "1.2.840.113549.1.5.12";
    let pem = |key: Vec<u8>| with_chain("ENCRYPTED PRIVATE KEY", &key).into_bytes();
    let scrypt = |numbers| pem(encrypted_key("1.3.6.1.4.1.11591.4.11", numbers));
    let many = |bag: Vec<u8>, count| pfx(&plain_safes(&[&bag.repeat(count)]), &[]);
    let nested_string = (0..40).fold(octets(b""), |inner, _| tagged(OCTET_STRING | 0x20, &[&inner]));
    for (bytes, cause) in [
        (pem(encrypted_key(PBKDF2, &[10_000_001])), "iteration count is 10000001"),
        (pem(encrypted_key(PBKDF2, &[0])), "iteration count is 0"),
        (pfx(&plain_safes(&[]), &mac(b"", 1 << 32 | 1)), "iteration count is 4294967297"),
        (many(bag(2, &encrypted_key(PBKDF2, &[10_000_000]), &[]), 6), "add up to more than the limit"),
        (scrypt(&[1 << 30, 8, 1]), "scrypt parameters"),
        (scrypt(&[2, 1 << 40, 1 << 40]), "scrypt parameters"),
        (scrypt(&[16, 0, 1]), "scrypt parameters"),
        (many(bag(1, &octets(b""), &[]), KEYS_MAX + 1), "limit of 1000 keys"),
        (b"-END\n".repeat(ENTRIES_MAX + 1), "limit of 100000 entries"),
        ([&[SEQUENCE, 0x80], &number(3)[..], &[SEQUENCE, 0x80].repeat(100_000)].concat(), "nested more than 32"),
        (tagged(SEQUENCE, &[&number(3), &typed(DATA, &nested_string)]), "nested more than 32"),
    ] {
        assert_refused(keys(bytes, "hush"), cause);
    }
    let endless =
        ConfiguredFile { path: "/dev/zero".into(), key: "setting".to_owned(), place: SettingSource::CommandLine };
    assert!(read_file(&endless, 200_000).unwrap_err().to_string().contains("larger than the limit"));
}

#[test]
fn damaged_files_do_not_panic() {
    let mut random = fastrand::Rng::with_seed(42);
    let [key, own, _] = server();
    let plain = as_ber(&pfx(&plain_safes(&[&bag(1, &key, &[]), &certificate_bag(&own, &[])]), &[]));
    for store in [fixture("server.jks"), fixture("server.pem"), variant("empty-password"), plain] {
        for _ in 0..40 {
            let mut bytes = store.clone();
            bytes[random.usize(..store.len())] = random.u8(..);
            let _no_panic = Tls::count_store_entries(&bytes, "", 100);
            let _no_panic = Tls::count_store_entries(&store[..random.usize(..store.len())], "", 100);
        }
    }
}

#[test]
fn the_key_of_a_crt_file_is_in_the_key_file_beside_it() {
    let [key, own, ca] = server();
    let directory = tempfile::tempdir().unwrap();
    let location = saved(directory.path(), "tls.crt", block("CERTIFICATE", &own) + &block("CERTIFICATE", &ca));
    let config = StoreConfig { location, ..StoreConfig::default() };
    assert_refused(read_keys(&config), "tls.crt: it has no private key");
    saved(directory.path(), "tls.key", &block("PRIVATE KEY", &key)[..60]);
    assert_refused(read_keys(&config), "tls.key: it has no private key; the block \"PRIVATE KEY\" at line 1");
    saved(directory.path(), "tls.key", block("PRIVATE KEY", &key));
    assert_eq!(read_keys(&config), server_chain());
}

#[test]
fn a_password_file_is_read_as_people_save_it() {
    let directory = tempfile::tempdir().unwrap();
    // The password file takes precedence over the password setting.
    let open = |store: Vec<u8>, password: &[u8]| {
        let password_file = saved(directory.path(), "password", password);
        with_store(store, "other", |config| read_keys(&StoreConfig { password_file, ..config }))
    };
    let utf16: Vec<u8> = "\u{feff}secret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for password in [&b"secret"[..], b"secret\n", b"\xef\xbb\xbfsecret\r\n\r\n", b" secret \n", &utf16] {
        assert_eq!(open(fixture("server.jks"), password), server_chain(), "{password:?}");
    }
    assert_eq!(open(variant("carriage-return"), b"secret\r\n"), server_chain(), "Apache keeps the carriage return");
    assert_refused(open(fixture("trust.jks"), b" \n"), "the password is wrong");
}
