//! What holds for every row of the table.

use zkd_core::config::{
    CheckedValue, Config, Key, KeyDefault, SettingOrigin, ValueContext, is_secret, is_zookeeper_property,
};

use super::config;

/// Each key accepts one of these as a value that is not its default.
const SAMPLES: [&str; 19] = [
    "true",
    "false",
    "7000000",
    "77",
    "0.5",
    "1G",
    "report",
    "QuotaExceeded",
    "debug",
    "mntr",
    "maxCnxns",
    "CN=a",
    "CN=*",
    "ip:10.0.0.1",
    "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=",
    "path=/a for sasl:a",
    "requests=1 for sasl:a",
    "2026-01-31T12:00:00Z for x509:CN=a",
    "0123456789abcdef0123456789abcdef",
];

/// A configuration that need not be complete.
fn with(key: &str, value: &str) -> Config {
    Config::valid_part("zoo.cfg", &format!("{key}={value}"), &[])
}

fn fields(config: Config) -> Config {
    Config { written: Default::default(), properties: Default::default(), notes: Vec::new(), ..config }
}

#[test]
fn every_spelling_belongs_to_one_row() {
    for key in Key::all().filter(|key| !key.is_membership()) {
        for name in &key.names {
            assert!(std::ptr::eq(Key::find(&format!("zookeeper.{name}")).expect(name), key), "{name}");
            assert_eq!(is_secret(name), key.is_secret, "{name}");
        }
        assert!(key.property().is_none_or(|property| is_zookeeper_property(&property)), "{}", key.name());
    }
    assert_eq!(Key::names_of(Key::is_membership), ["group.G", "server.N", "weight.N"]);
}

#[test]
fn a_default_is_the_value_that_applies() {
    for key in Key::all() {
        if let KeyDefault::Value(text) = key.default {
            let checked = CheckedValue::new(key.name(), text, ValueContext::of(&Config::default())).expect(text);
            assert_eq!(Config::default().value(key.name()), Some((checked.text, SettingOrigin::Default)));
            assert_eq!(fields(with(key.name(), text)), Config::default(), "{}", key.name());
        }
    }
}

#[test]
fn a_reload_applies_and_removes_exactly_the_reloadable_keys() {
    for key in Key::all().filter(|key| !key.is_membership()) {
        let name = key.name();
        let valid = SAMPLES.iter().filter(|value| CheckedValue::new(name, value, ValueContext::default()).is_ok());
        let Some(new) = valid.map(|value| with(name, value)).find(|new| fields(new.clone()) != Config::default())
        else {
            assert!(!key.is_reloadable, "{name} needs a sample");
            continue;
        };
        let (running, changes) = Config::default().reloaded(&new, None);
        assert_eq!(
            (changes.applied.len(), changes.needs_restart.len()),
            if key.is_reloadable { (1, 0) } else { (0, 1) },
            "{name}"
        );
        let expected = if key.is_reloadable { new } else { Config::default() };
        assert_eq!(running.value(name), expected.value(name), "{name}");
        assert_eq!(fields(running.clone()), fields(expected), "{name}");
        assert_eq!(fields(running.reloaded(&Config::default(), None).0), Config::default(), "{name}");
    }
}

#[test]
fn a_server_without_acls_does_not_begin_to_share_settings() {
    let (running, changes) = config("skipACL=yes").reloaded(&config("sharedSettings=true"), None);
    assert_eq!((changes.applied.len(), changes.needs_restart.len()), (0, 2));
    assert!(!running.sharing.is_enabled && running.settings_to_match()["sharedSettings"] == "false");
}

#[test]
fn a_reloaded_member_matches_a_restarted_one() {
    let [before, after] =
        ["CN=a, O=b", "CN=a,O=b"].map(|id| config(&format!("X509AuthenticationProvider.superUser={id}")));
    let (running, changes) = before.reloaded(&after, None);
    assert_eq!((changes.applied, running.secrets_to_match()), (vec![], after.secrets_to_match()));
}

#[test]
fn the_value_in_effect_has_its_normal_form() {
    for (line, key, value) in [
        ("maxClientCnxns=0x10", "maxClientCnxns", "16"),
        ("enforceQuota=TRUE", "enforceQuota", "true"),
        ("dataMaxBytes=100M", "dataMaxBytes", "100M"),
        ("largeRequestMaxBytes=1.5 GiB", "largeRequestMaxBytes", "1.5 GiB"),
        ("forceSync=false", "forceSync", "yes"),
        ("skipACL=true", "skipACL", "no"),
        ("autopurge.snapRetainCount=1", "autopurge.snapRetainCount", "3"),
        ("syncEnabled=true\nobserver.syncEnabled=false", "syncEnabled", "false"),
        ("tickTime=500", "maxSessionTimeout", "10000"),
        ("", "dataLogDir", "/d"),
    ] {
        assert_eq!(config(line).value(key).expect(key).0, value, "{line}");
    }
    assert_eq!(config("").value("snapCount"), None);
    let embedded = Config::parse_embedded(&[]).expect("valid");
    assert_eq!(embedded.value("tickTime"), Some(("2000".to_owned(), SettingOrigin::Default)));
}

proptest::proptest! {
    #![proptest_config(super::seeded())]

    #[test]
    fn a_normal_form_means_the_same_as_the_value(
        at in 0..Key::all().count(),
        value in "(path=/a for |writes=1 for |)(x509:|digest:|sasl:|)([-a-zA-Z0-9.:;|,/+*=# \"\\\\ä\\[\\]]|CN=|O=|E=|subject=|, ){0,9}",
    ) {
        let name = Key::all().nth(at).expect("a row").name();
        let read = |value: &str| fields(Config::valid_part("zoo.cfg", "", &[(name.to_owned(), value.trim().to_owned())]));
        let typed = read(&value);
        if let Ok(checked) = CheckedValue::new(name, &value, ValueContext::default()) {
            assert_eq!(read(&checked.text), typed, "{name}");
        }
    }
}
