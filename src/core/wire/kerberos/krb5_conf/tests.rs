use super::*;

fn file(name: &str, text: &str) -> ConfFile {
    ConfFile { name: name.to_owned(), text: text.to_owned() }
}

fn parse(text: &str) -> Result<Krb5Conf, String> {
    let read = &mut |include: Include<'_>| match include {
        Include::File("/etc/loop.conf") => Ok(vec![file("/etc/loop.conf", "include /etc/loop.conf")]),
        Include::Directory("/etc/krb5.conf.d") => Ok(vec![
            file("a.conf", "[libdefaults]\ndefault_realm = INCLUDED"),
            file("b", "[realms]\nB = {\nkdc = b\n}"),
        ]),
        _ => Err("it cannot be read".to_owned()),
    };
    Krb5Conf::parse(&file("krb5.conf", text), read).map_err(|error| error.to_string())
}

fn addresses(conf: &Krb5Conf, realm: &str) -> Vec<String> {
    conf.kdcs(realm).iter().map(|kdc| kdc.address.clone()).collect()
}

#[test]
fn a_file_as_people_write_it() {
    let conf = parse(
        "\u{feff}# comment
module /usr/lib/example.so:init
includedir /etc/krb5.conf.d
[libdefaults]
  default_realm = EXAMPLE.COM   
  clockskew = 2m
  ticket_lifetime = 1d 2h
  udp_preference_limit = 1
  default_tkt_enctypes = arcfour-hmac aes128-cts, AES256-SHA2
  permitted_enctypes = DEFAULT -aes128-cts-hmac-sha1-96
[realms]
  EXAMPLE.COM = {
kdc = one.example.com
kdc = tcp/two.example.com:1088
kdc = [::1]:88 fe80::1 https://proxy.example.com/KdcProxy
admin_server = one.example.com
auth_to_local_names = {
  kdc = nobody
}
  }
  EMPTY.COM =
  {
default_domain = empty.com
  }
[domain_realm]
  .example.com = EXAMPLE.COM
  special.example.com = \"SPECIAL.COM\"
; the end",
    )
    .unwrap();
    assert_eq!(conf.default_realm(), Some("INCLUDED"));
    assert_eq!((conf.clock_skew.as_secs(), conf.ticket_lifetime.as_secs()), (120, 26 * 3600));
    assert_eq!(conf.udp_preference_limit, 1);
    assert_eq!(conf.login_types, [EncryptionType::Aes128Sha1, EncryptionType::Aes256Sha384]);
    assert_eq!(
        conf.ticket_types,
        [EncryptionType::Aes256Sha1, EncryptionType::Aes256Sha384, EncryptionType::Aes128Sha256]
    );
    let expected = ["one.example.com:88", "two.example.com:1088", "[::1]:88", "[fe80::1]:88"];
    assert_eq!(addresses(&conf, "EXAMPLE.COM"), expected);
    assert!(conf.kdcs("EXAMPLE.COM")[1].only_tcp);
    assert_eq!(addresses(&conf, "B"), ["b:88"]);
    assert_eq!(addresses(&conf, "EMPTY.COM"), [""; 0]);
    for (host, realm) in [
        ("a.example.com", "EXAMPLE.COM"),
        ("A.B.Example.com.", "EXAMPLE.COM"),
        ("special.example.com", "SPECIAL.COM"),
        ("example.com", "INCLUDED"),
        ("localhost", "INCLUDED"),
    ] {
        assert_eq!(conf.realm_of_host(host), Some(realm), "{host}");
    }
}

#[test]
fn errors_name_the_file_and_the_line() {
    for (text, error) in [
        ("[realms]\nA = {\nkdc = a\n", "krb5.conf, line 3: the } of A is missing"),
        ("[realms]\n}\n", "krb5.conf, line 2: there is a } without a {"),
        ("[libdefaults\n", "krb5.conf, line 1: a section has no ]"),
        ("[libdefaults]\n\ndefault_realm\n", "krb5.conf, line 3: the line does not have the form name = value"),
        ("include /nothing", "krb5.conf, line 1: it cannot be read"),
        ("include /etc/loop.conf", "/etc/loop.conf, line 1: files include each other"),
    ] {
        assert_eq!(parse(text), Err(error.to_owned()));
    }
}

#[test]
fn durations_have_three_forms() {
    for (text, seconds) in [
        ("300", Some(300)),
        ("5m", Some(300)),
        ("1h30m", Some(5400)),
        ("1d 2H 3s", Some(93_603)),
        ("1:30", Some(5400)),
        ("1:00:05", Some(3605)),
        ("1:2:3:4", None),
        ("m", None),
        ("5 minutes", None),
        ("99999999999999999999", None),
    ] {
        assert_eq!(duration(text).map(|duration| duration.as_secs()), seconds, "{text}");
    }
}

#[test]
fn java_s_system_properties_replace_the_file() {
    let conf = Krb5Conf::default().with_realm("EXAMPLE.COM", "one:two");
    assert_eq!(conf.default_realm(), Some("EXAMPLE.COM"));
    assert_eq!(addresses(&conf, "EXAMPLE.COM"), ["one:88", "two:88"]);
}

fn merged(texts: &[&str]) -> Krb5Conf {
    let files: Vec<_> = texts.iter().map(|text| file("krb5.conf", text)).collect();
    Krb5Conf::parse_all(&files, &mut |_| Ok(Vec::new())).unwrap()
}

#[test]
fn the_first_file_takes_precedence_and_kdcs_add_up_unless_they_are_final() {
    let later = "[libdefaults]\ndefault_realm = B\nclockskew = 7\n[realms]\nA = {\nkdc = two\n}";
    let conf = merged(&["[libdefaults]\ndefault_realm = A\n[realms]\nA = {\nkdc = one\n}", later]);
    assert_eq!((conf.default_realm(), conf.clock_skew.as_secs()), (Some("A"), 7));
    assert_eq!(addresses(&conf, "A"), ["one:88", "two:88"]);
    for first in [
        "[realms]*\nA = {\nkdc = one\n}",
        "[realms]\nA* = {\nkdc = one\n}",
        "[realms]\nA = {\nkdc* = one\n}",
        "[realms]\nA = {\nkdc = one\n}*",
    ] {
        let conf = merged(&[first, later]);
        assert_eq!(addresses(&conf, "A"), ["one:88"], "{first}");
        assert_eq!(conf.default_realm(), Some("B"), "{first}");
    }
}

#[test]
fn line_ends_comments_and_braces_do_not_change_the_meaning() {
    let clean = "[libdefaults]\ndefault_realm = A\n[realms]\nA = {\nkdc = one\n}\n";
    for text in [
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', " # a remark\n"),
        clean.replace('\n', "\t; a remark\n"),
        clean.replace(" = ", "\t=\t"),
        clean.replace("{\n", "\n{ "),
        clean.replace("= A", "= \"A\" # a remark"),
        clean.replace("[realms]", "[ Realms ]"),
        clean.replace("one", "one:"),
        format!("\u{feff}  {clean}"),
    ] {
        assert_eq!(merged(&[&text]), merged(&[clean]), "{text:?}");
    }
}

#[test]
fn a_realm_has_its_own_limits_and_primary_kdcs() {
    let conf = merged(&["[libdefaults]\nkdc_timeout = 2500\nmax_retries = 2\nudp_preference_limit = 9\n[realms]\n\
         A = {\nkdc_timeout = 4s\nmax_retries = 0\nudp_preference_limit = 1\nmaster_kdc = old\nprimary_kdc = new\n}\n\
         B = {\nmaster_kdc = old:750\n}"]);
    let limits = |realm| (conf.kdc_timeout(realm), conf.max_retries(realm), conf.udp_limit(realm));
    assert_eq!(limits("A"), (Some(Duration::from_secs(4)), Some(2), 1));
    assert_eq!(limits("C"), (Some(Duration::from_millis(2500)), Some(2), 9));
    assert_eq!(conf.primary_kdcs("A"), [KdcAddress::parse("new").unwrap()]);
    assert_eq!(conf.primary_kdcs("B"), [KdcAddress::parse("old:750").unwrap()]);
}

#[test]
fn dns_is_used_unless_it_is_switched_off() {
    for (lines, expected) in [
        ("", true),
        ("dns_lookup_kdc = False", false),
        ("dns_fallback = no", false),
        ("dns_fallback = no\ndns_lookup_kdc = yes", true),
        ("dns_fallback = off\ndns_lookup_kdc = perhaps", false),
    ] {
        assert_eq!(merged(&[&format!("[libdefaults]\n{lines}")]).dns_lookup_kdc, expected, "{lines}");
    }
}

#[test]
fn lists_of_encryption_types_are_read_as_mit_reads_them() {
    for (list, expected) in [
        ("DEFAULT", &[18, 17, 20, 19][..]),
        ("aes128-sha2 +AES", &[19, 18, 17, 20]),
        ("default -aes128-cts,-aes256-sha2 -rc4", &[18, 19]),
        ("DEFAULT -aes aes128-sha1", &[17]),
        ("rc4-hmac des3 camellia", &[]),
    ] {
        let conf = merged(&[&format!("[libdefaults]\npermitted_enctypes = {list}")]);
        let numbers: Vec<_> = conf.permitted_types.iter().map(|known| known.number()).collect();
        assert_eq!(numbers, expected, "{list}");
        assert_eq!((&conf.login_types, &conf.ticket_types), (&conf.permitted_types, &conf.permitted_types));
    }
}
