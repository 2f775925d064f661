//! Members of different releases compare their settings as texts. The expected texts are what a server of 0.6.0 reports in `info`.

use std::collections::BTreeMap;

use zkd_core::config::{Config, Key};

use super::config;

const DEFAULTS: &str = "closeSessionTxn.enabled=true digest.enabled=true emulate353TTLNodes=false enforceQuota=false \
    extendedTypesEnabled=false initLimit=none jute.maxbuffer=1048575 limitErrorCode=BadArguments localSessionsEnabled=false \
    maxEphemeralsPerSession=none peerTimeoutMs=1500 protectQuotasAndRoot=false reconfigEnabled=false sharedSettings=false \
    ssl.clientIdentity=subject syncLimit=none tickTime=3000";
const DEFAULTS_FOR_OPERATORS: &str = "DigestAuthenticationProvider.superDigest=3820012610 \
    SASLAuthenticationProvider.superPassword=3820012610 X509AuthenticationProvider.superUser=3820012610 \
    X509AuthenticationProvider.superUserPattern=3820012610 admin.operators=3820012610 audit.enable=false \
    sessionSecret=3820012610 skipACL=no superUser=3820012610";

/// A later release may compare more keys, because a key that only one member reports is no difference.
#[track_caller]
fn assert_reports(config: &Config, to_all: &str, to_operators: &str) {
    fn pinned(reported: &BTreeMap<&str, String>, expected: &str) -> String {
        let keys = expected.split(' ').filter_map(|entry| entry.split('=').next());
        keys.map(|key| format!("{key}={}", reported[key])).collect::<Vec<_>>().join(" ")
    }
    assert_eq!(pinned(&config.settings_to_match(), to_all), to_all);
    assert_eq!(pinned(&config.secrets_to_match(), to_operators), to_operators);
    assert!(config.secrets_to_match().keys().all(|key| !config.settings_to_match().contains_key(key)));
}

#[test]
fn defaults_have_the_texts_of_0_6_0() {
    assert_reports(&config(""), DEFAULTS, DEFAULTS_FOR_OPERATORS);
    let other_spellings = "maxEphemeralsPerSession=-1\nlimitErrorCode=-8\nssl.clientIdentity=\nskipACL=true\n\
                           X509AuthenticationProvider.superUser=\nadmin.operators=";
    assert_reports(&config(other_spellings), DEFAULTS, DEFAULTS_FOR_OPERATORS);
    assert_reports(&Config::parse_embedded(&[]).expect("valid"), "tickTime=2000", "skipACL=no");
}

#[test]
fn other_values_have_the_texts_of_0_6_0() {
    let lines = "tickTime=0x7d0\ninitLimit=+10\nsyncLimit=5\npeerTimeoutMs=700\nzookeeper.digest.enabled=FALSE\n\
        extendedTypesEnabled=True\nemulate353TTLNodes=true\ncloseSessionTxn.enabled=false\njute.maxbuffer=0x9fffff\n\
        reconfigEnabled=true\nlocalSessionsEnabled=true\nmaxEphemeralsPerSession=7\nlimitErrorCode=quota_exceeded\n\
        enforceQuota=true\nprotectQuotasAndRoot=true\nsharedSettings=true\nssl.clientIdentity=URI\naudit.enable=true\n\
        DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n\
        X509AuthenticationProvider.superUser=CN=admin, O=Acme\nX509AuthenticationProvider.superUserPattern=CN=*, OU=operators\n\
        SASLAuthenticationProvider.superPassword=hush\nsessionSecret=0123456789abcdef0123456789abcdef , none\n\
        superUser=zed\nsuperUser.1=ann, bob\n\
        admin.operators=x509:CN=ann, O=zkd,ip:10.0.0.0/8 , digest:joe:oesAybBun9icKJjQSTRN8OBueSc=,x509:O = Acme, CN = b,";
    assert_reports(
        &config(lines),
        "closeSessionTxn.enabled=false digest.enabled=false emulate353TTLNodes=true enforceQuota=true extendedTypesEnabled=true \
         initLimit=10 jute.maxbuffer=10485759 limitErrorCode=QuotaExceeded localSessionsEnabled=true maxEphemeralsPerSession=7 \
         peerTimeoutMs=700 protectQuotasAndRoot=true reconfigEnabled=true sharedSettings=true ssl.clientIdentity=uri syncLimit=5 \
         tickTime=2000",
        "DigestAuthenticationProvider.superDigest=2580538839 SASLAuthenticationProvider.superPassword=3699585468 \
         X509AuthenticationProvider.superUser=2532729059 X509AuthenticationProvider.superUserPattern=3790851760 \
         admin.operators=129948792 audit.enable=true sessionSecret=900224806 skipACL=no superUser=4171026725",
    );
    assert_reports(&config("skipACL=yes\nssl.clientIdentity=dns"), "ssl.clientIdentity=dns", "skipACL=yes");
}

#[test]
fn settings_that_decide_who_gets_in_are_compared_by_their_meaning() {
    let texts = |lines: &str| Config::valid_part("zoo.cfg", lines, &[]).settings_to_match();
    for line in [
        "enforce.auth.enabled=true",
        "enforce.auth.schemes=digest",
        "sessionRequireClientSASLAuth=true",
        "allowSaslFailedClients=true",
        "DigestAuthenticationProvider.enabled=false",
        "DigestAuthenticationProvider.digestAlg=SHA-256",
        "quorum.auth.serverRequireSasl=true",
        "ssl.clientAuth=none",
        "ssl.quorum.clientAuth=want",
    ] {
        assert_ne!(texts(line), texts(""), "{line}");
        let (key, _) = line.split_once('=').expect("a setting");
        assert!(!Key::find(key).expect("known").is_for_ensemble(), "a new member must keep its line of {key}");
    }
    assert_eq!(texts("enforce.auth.schemes=sasl, Digest"), texts("zookeeper.enforce.auth.schemes=digest,sasl"));
    assert_eq!(texts("enforce.auth.enabled=FALSE\nenforce.auth.schemes=\nssl.clientAuth=NEED"), texts(""));
}
