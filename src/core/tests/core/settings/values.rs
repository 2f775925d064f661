//! Values as people type them. Each is understood, or a command refuses it and a file gets a warning.

use zkd_core::config::{CheckedValue, SharedSettings, ValueContext, exact_size, java_attribute, parse_size};

use super::config;

const HASH: &str = "oesAybBun9icKJjQSTRN8OBueSc=";
const SUPER_USER: &str = "X509AuthenticationProvider.superUser";
const SUPER_PATTERN: &str = "X509AuthenticationProvider.superUserPattern";
const WORDS: &str = "4lw.commands.whitelist";

fn check(key: &str, value: &str) -> Result<CheckedValue, String> {
    CheckedValue::new(key, value, ValueContext::of(&config("")))
}

fn warnings(key: &str, value: &str) -> Vec<String> {
    config(&format!("{key}={}", value.replace('\\', "\\\\"))).notes.into_iter().map(|note| note.text).collect()
}

/// One certificate, as Java 17, OpenSSL 3.0 and OpenSSL 4.0 print it.
#[test]
fn a_subject_is_read_as_keytool_and_openssl_print_it() {
    let id =
        r#"2.5.4.5=#13023432,1.2.840.113549.1.9.1=#16046d654078,CN=Jörg \"J\" \#1,OU=a+OU=b\=c,O=Acme\, Inc.,C=DE"#;
    for typed in [
        id,
        r#"Owner: SERIALNUMBER=42, EMAILADDRESS=me@x, CN="Jörg \"J\" #1", OU=a + OU="b=c", O="Acme, Inc.", C=DE"#,
        r#"SERIALNUMBER=42, EMAILADDRESS=me@x, CN="Jörg \"J\" #1", OU=a + OU="b=c", O="Acme, Inc.", C=DE"#,
        r#"subject=C = DE, O = "Acme, Inc.", OU = a + OU = b=c, CN = J\C3\B6rg \"J\" #1, emailAddress = me@x, serialNumber = 42"#,
        r#"C = DE, O = "Acme, Inc.", OU = a + OU = b=c, CN = J\C3\B6rg \"J\" #1, emailAddress = me@x, serialNumber = 42"#,
        r#"Subject: C=DE, O=Acme, Inc., OU=a + OU=b=c, CN=Jörg "J" #1, emailAddress=me@x, serialNumber=42"#,
        r#"subject=serialNumber=42,emailAddress=me@x,CN=J\C3\B6rg \"J\" #1,OU=b=c+OU=a,O=Acme\, Inc.,C=DE"#,
        r#"subject= /C=DE/O=Acme, Inc./OU=a+OU=b=c/CN=J\xC3\xB6rg "J" #1/emailAddress=me@x/serialNumber=42"#,
    ] {
        let read = config(&format!("{SUPER_USER}={}", typed.replace('\\', "\\\\")));
        assert_eq!(read.x509_super.as_deref(), Some(id), "{typed}");
    }
}

#[test]
fn a_subject_can_be_pasted_into_a_file_with_its_backslashes() {
    for pasted in [
        r"CN=Jörg,O=Acme\, Inc.",
        r"CN=Jörg,O=Acme\\, Inc.",
        r"CN\=Jörg\,O\=Acme\\\, Inc.",
        r#"subject=O = "Acme, Inc.", CN = J\C3\B6rg"#,
        r"/O=Acme, Inc./CN=J\xC3\xB6rg",
    ] {
        assert_eq!(
            config(&format!("{SUPER_USER}={pasted}")).x509_super.as_deref(),
            Some(r"CN=Jörg,O=Acme\, Inc."),
            "{pasted}"
        );
    }
    assert_eq!(config(&format!(r"{SUPER_USER}=CN=a\,O=b")).x509_super.as_deref(), Some("CN=a,O=b"));
    assert_eq!(config(r"ssl.keyStore.password=x509:\C3\,").tls.client.key_store.password.0, "x509:C3,");
    let address = check(SUPER_USER, r#"Owner: CN=a, STREET="1 Main St #5""#).expect("no comment");
    assert_eq!(address.text, r"CN=a,STREET=1 Main St \#5");
}

#[test]
fn a_second_identity_does_not_vanish_in_a_subject() {
    for subject in ["CN=a,O=b", "/O=b/CN=a", "subject=O=b, CN=a"] {
        assert!(check("admin.operators", &format!("x509:{subject}, 10.0.8.0/24")).is_err(), "{subject}");
    }
    assert!(check(SUPER_USER, "CN=a,O=b;CN=c,O=b").expect("a subject").warnings[0].contains("read as one subject"));
}

#[test]
fn every_setting_reads_an_identity_in_the_same_way() {
    for typed in ["x509:CN=a, O=b", "X509: cn=a,o=b", "x509:O = b, CN = a", "x509:/O=b/CN=a", "x509:subject=O=b, CN=a"]
    {
        for (key, before, after) in [
            ("appRule.a", "path=/a for ", ""),
            ("rateLimit.a", "requests=1 for ", ""),
            ("revokedClient.a", "2026-01-31T12:00:00Z for ", ""),
            ("admin.operators", "ip:10.0.0.0/8,", ",x509:CN=c"),
        ] {
            let value = format!("{before}{typed}{after}");
            assert_eq!(check(key, &value).expect(&value).text, format!("{before}x509:CN=a,O=b{after}"));
            assert!(warnings(key, &value).concat().contains(" CN=a,O=b;"), "{value}");
        }
        assert_eq!(check(SUPER_USER, typed).expect(typed).text, "CN=a,O=b");
        assert_eq!(check(SUPER_PATTERN, &typed.replace('a', "*")).expect(typed).text, "CN=*,O=b");
    }
}

#[test]
fn a_subject_whose_order_is_unknown_has_a_warning() {
    let warns = |typed| !check(SUPER_USER, typed).expect(typed).warnings.is_empty();
    assert_eq!(["O=b, CN=a", "CN=a, O=b", "CN = a, O = b", "Subject: CN=a, O=b"].map(warns), [true; 4]);
    assert_eq!(["CN=a,O=b", "Owner: O=b, CN=a", "subject=CN=a, O=b", "O = b, CN = a", "CN = a"].map(warns), [false; 5]);
}

#[test]
fn lists_and_names_are_understood_and_stored_for_older_servers() {
    let digest = format!("super:{HASH}");
    for (key, typed, normal) in [
        (WORDS, "mntr ruok", "mntr,ruok"),
        (WORDS, "MNTR,RUOK", "mntr,ruok"),
        (WORDS, "mntr; ruok,", "mntr,ruok"),
        ("enforce.auth.schemes", "Digest ip", "digest,ip"),
        ("sharedSettings.ignore", "superDigest appRule.*", "superDigest,appRule.*"),
        ("ssl.enabledProtocols", "TLSv1.2 TLSv1.3", "TLSv1.2,TLSv1.3"),
        ("superUser", "sasl:bob", "bob"),
        (SharedSettings::SUPER_DIGEST, &format!("digest:{digest}"), &digest),
        ("rateLimit.a", "writes=1 for digest: bob", "writes=1 for digest:bob"),
        ("appRule.a", &format!("path=/a for Digest: {digest}"), &format!("path=/a for digest:{digest}")),
    ] {
        assert_eq!(check(key, typed).expect(typed).text, normal);
        let [warning] = &warnings(key, typed)[..] else { panic!("{typed}") };
        assert!(warning.contains("older servers") && !warning.contains(HASH), "{warning}");
    }
}

#[test]
fn what_cannot_work_is_refused_by_commands_and_still_starts_a_server() {
    let secret = "0123456789abcdef0123456789abcdef";
    for (key, typed, advice) in [
        (WORDS, "mnrt,ruok", "did you mean mntr?"),
        (WORDS, "all", "expected *, or a list of conf, cons"),
        (WORDS, "[mntr, ruok]", "did you mean mntr?"),
        (WORDS, "\"mntr\"", "quotes"),
        ("rateLimit.a", "requests=10 for digest:etl, digest:batch", "several identities"),
        ("rateLimit.a", &format!("requests=10 for digest:etl:{HASH} and sasl:batch"), "several identities"),
        ("rateLimit.a", "requests=10 for sasl:etl,batch", "one user in each key"),
        ("rateLimit.a", "requests=10 for digest:etl-*", "a list or a pattern"),
        ("rateLimit.a", "requests=10 for x509:CN=etl, batch", "double quotes"),
        ("appRule.a", &format!("path=/a for sasl:a digest:b:{HASH}"), "several identities"),
        ("appRule.a", "path=/a for x509:kafka", "such as CN=kafka"),
        ("appRule.a", "path=/a for x509:spiffe://example.org/kafka", "ssl.clientIdentity"),
        ("appRule.a", "path=/a for x509:CN=kafka O=Acme", "a comma is missing before O="),
        ("appRule.a", "path=/a for x509:CN=*", "not a wildcard"),
        ("appRule.a", "path=/a for x509:CN=a,title=boss", "zkd cli whoami"),
        ("appRule.a", "path=/a,/b for sasl:a", "path=/a path=/b"),
        ("appRule.a", "path=/a, path=/b for sasl:a", "path=/a path=/b"),
        ("appRule.a", "path=/a/* for sasl:a", "not as a list or a pattern"),
        ("admin.operators", "x509:CN=a ip:10.0.0.1", "several identities"),
        ("admin.operators", "digest:a:00112233445566778899aabbccddeeff00112233", "digestAlg"),
        ("admin.operators", "x509:CN=a,O=Acme, bob", "double quotes"),
        ("superUser", "x509:CN=ann", "another scheme"),
        ("superUser", &format!("super:{HASH}"), "another scheme"),
        (SUPER_USER, &format!("digest:ann:{HASH}"), "another scheme"),
        ("appRule.a", "path=/a for x509:spiffe://example.org/*", "matches no certificate"),
        ("jute.maxbuffer", "4", "write 4194304"),
        ("forceSync", "false", "the only value with an effect is no"),
        ("superUser", "ann, bob", "one user in each key"),
        (SUPER_USER, "admin", "such as CN=kafka"),
        (SUPER_PATTERN, "emailAddress=*@example.org,O=b", "only within CN"),
        (SharedSettings::SUPER_DIGEST, "super:hunter2", "USER:HASH"),
        ("sessionSecret", &format!("{secret} none"), "NEW,OLD"),
        ("sharedSettings.ignore", "superdigest", "did you mean superDigest?"),
        ("unreadAnswersMaxBytes", "512", "as in 512M"),
        ("largeRequestMaxBytes", "100", "as in 100M"),
        ("dataLogDir", "~/logs", "full path"),
        ("ssl.keyStore.location", "${ZK_HOME}/key.pem", "full path"),
    ] {
        let said = [vec![check(key, typed).expect_err(typed)], warnings(key, typed)].concat();
        assert!(said.len() == 2 && said.iter().all(|text| text.contains(key) && text.contains(advice)), "{said:?}");
        assert!([HASH, "hunter2", secret].iter().all(|secret| !said.concat().contains(secret)), "{said:?}");
    }
}

#[test]
fn right_values_pass_unchanged_and_without_a_warning() {
    for (context, key, value) in [
        ("", WORDS, "*"),
        ("", WORDS, ""),
        ("", "rateLimit.a", "requests=1 for sasl:kafka/host@EXAMPLE.COM"),
        ("", "rateLimit.a", "requests=1 for x509:*"),
        ("", "rateLimit.a", "requests=1 for ip:::1"),
        ("", "appRule.a", "path=/a,b read=/c%20d for x509:CN=*.example.org,O=Fit for use"),
        ("", "appRule.a", "path=/a for x509:2.5.4.12=#0c04626f7373,CN=a/b"),
        ("", "admin.operators", r"x509:CN=Doe\, John,O=Acme\, Inc.,ip:10.0.0.0/8"),
        ("", SharedSettings::SUPER_DIGEST, &format!("digest:{HASH}")),
        ("", "largeRequestMaxBytes", "100B"),
        ("", SUPER_USER, "CN=ann,CN=Users,DC=example"),
        ("", "dataLogDir", "/logs/a$b~"),
        ("ssl.clientIdentity=uri", "appRule.a", "path=/a for x509:spiffe://example.org/a?b=c"),
        ("ssl.clientIdentity=uri", SUPER_PATTERN, "spiffe://example.org/operators/*"),
        ("ssl.clientIdentity=dns", SUPER_USER, "admin.example.org"),
        ("ssl.clientIdentity=dns", SUPER_USER, "CN=admin"),
        ("ssl.clientIdentity=dns", SUPER_PATTERN, "admin-*.example.org"),
        ("DigestAuthenticationProvider.digestAlg=MD5", "admin.operators", "digest:a:AAAAAAAAAAAAAAAAAAAAAA=="),
    ] {
        for context in [ValueContext::of(&config(context)), ValueContext::default()] {
            let checked = CheckedValue::new(key, value, context).expect(value);
            assert_eq!((&*checked.text, checked.warnings), (value, vec![]));
        }
        // The setting that gives the value its meaning may come later.
        assert_eq!(config(&format!("{key}={}\n{context}", value.replace('\\', "\\\\"))).notes, []);
    }
    assert_eq!(warnings(WORDS, "mntr, ruok"), Vec::<String>::new());
}

#[test]
fn the_words_of_a_comment_allow_nothing() {
    assert_eq!(config(&format!("{WORDS}=mntr, ruok # or * for all")).words, ["mntr", "ruok # or * for all"]);
}

#[test]
fn what_an_earlier_release_has_shared_still_applies() {
    let stored = SharedSettings::parse(format!("{WORDS}=mnrt,ruok\nunreadAnswersMaxBytes=512\n").as_bytes());
    let (config, skipped) = config("sharedSettings=true").with_shared(&stored);
    assert_eq!((&config.words[1][..], config.memory.unread_bytes_max), ("ruok", Some(512)));
    assert_eq!((skipped.len(), config.shared_doubts().len()), (0, 2));
}

#[test]
fn a_removed_rule_that_now_matches_an_application_has_a_warning() {
    let stored = SharedSettings::parse(
        b"appRule.old=path=/a removed for x509:CN=a, O=b\nappRule.new=path=/b for x509:CN=a,O=b\n",
    );
    let doubts = config("sharedSettings=true").with_shared(&stored).0.shared_doubts();
    assert!(doubts.concat().contains("appRule.old locks out the application new"), "{doubts:?}");
}

#[test]
fn a_size_comes_back_as_it_was_given() {
    for text in ["536870912", "512m", "512M", "512Mi", "512 MiB", "512MB", "0.5g", "524288k"] {
        assert_eq!(parse_size(text), Some(512 << 20), "{text}");
    }
    for text in ["", "M", "-5M", "1.5", "12 apples", "1e9", "nanG", "99999999999T", "1,5G", "1iB"] {
        assert_eq!(parse_size(text), None, "{text}");
    }
    for text in ["100M", "1.5G", "500K", "2T", "1000M", "1500M", "1000000", "100", "0"] {
        assert_eq!(exact_size(parse_size(text).expect(text)), text);
    }
    assert!(check("memoryMaxBytes", "512").is_err() && check("dataMaxBytes", "512").is_err(), "the unit is missing");
}

proptest::proptest! {
    #![proptest_config(super::seeded())]

    /// An id that matched a certificate in 0.3.0 must match the same one.
    #[test]
    fn an_id_in_javas_notation_stays(values in proptest::collection::vec("([a-f0-9 ,;+=<#\"\\\\/ä:\\x00]|CN=){0,8}x", 1..4)) {
        let attributes = values.iter().map(|text| java_attribute("2.5.4.3", Some(text.as_bytes()), || None).expect("text"));
        let id = attributes.collect::<Vec<_>>().join(",");
        let config = zkd_core::config::Config::parse_embedded(&[(SUPER_USER.to_owned(), id.clone())]).expect("valid");
        assert_eq!((config.x509_super, config.notes), (Some(id), vec![]));
    }
}
