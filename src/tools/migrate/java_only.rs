//! Finds what an Apache server does through its JVM, and so would end with a migration: agents, JMX, log files and Java's own
//! settings for security.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use zkd_core::config::Config;

use super::apache_launch::ApacheLaunch;
use super::report::MigrationReport;

const PORT_VARIABLES: [&str; 3] = ["JMXPORT", "JMX_PORT", "KAFKA_JMX_PORT"];
const LOG_CONFIGURATIONS: [&str; 4] = ["logback.xml", "log4j.properties", "log4j2.xml", "log4j2.properties"];
const LOG_OPTIONS: [&str; 3] = ["-Dlogback.configuration", "-Dlog4j.configuration", "-Dlog4j2.configuration"];
/// The beginnings of options for the heap, the garbage collector and their records.
const TUNING_OPTIONS: [&str; 6] = ["-Xm", "-XX:+Use", "-Xloggc", "-Xlog:gc", "-verbose:gc", "-XX:StartFlightRecording"];
/// The beginnings of options that change whom the JVM trusts or connects to.
const SECURITY_OPTIONS: [&str; 7] = [
    "-Djdk.tls.",
    "-Djava.security.properties",
    "-Djava.security.policy",
    "-Djavax.net.ssl.",
    "-Dcom.sun.net.ssl.checkRevocation",
    "-Djdk.net.hosts.file",
    "-DsocksProxyHost",
];
/// The properties with which Java fetches revocation lists and OCSP responses through a proxy.
const PROXY_PROPERTIES: [&str; 4] = ["http.proxyHost", "https.proxyHost", "proxyHost", "socksProxyHost"];
/// From this release on, Java's default charset is UTF-8 in every locale (JEP 400).
const JAVA_WITH_UTF_8: u32 = 18;
const METRICS: &str = "use zkd's own metrics instead (docs/reference/jmx.md lists them by their JMX names)";
const LOGS: &str = "zkd writes its log and its audit log to standard error; adapt whatever collects the files";

/// Looks at the server's options and variables, and at the files beside `config`.
pub(super) fn report(config: &Path, apache: &ApacheLaunch, report: &mut MigrationReport) {
    let options = &apache.jvm.options;
    let ports =
        PORT_VARIABLES.iter().filter_map(|name| Some(format!("{name}={}", apache.variables.get(*name)?.trim())));
    let warnings: BTreeSet<_> = options.iter().cloned().chain(ports).filter_map(|word| warning(&word)).collect();
    report.warnings.extend(warnings);

    let beginning_with = |prefixes: &[&str]| -> Vec<&str> {
        let has_prefix = |option: &&str| prefixes.iter().any(|prefix| option.starts_with(prefix));
        options.iter().map(String::as_str).filter(has_prefix).collect()
    };
    let mut logs = beginning_with(&LOG_OPTIONS);
    logs.extend(LOG_CONFIGURATIONS.iter().filter(|name| config.with_file_name(name).is_file()));
    if !logs.is_empty() {
        report.notes.push(format!("{} will have no effect: {LOGS}", logs.join(" and ")));
    }
    let tuning = beginning_with(&TUNING_OPTIONS);
    if !tuning.is_empty() {
        report.notes.push(format!("{}: zkd has no JVM; memoryMaxBytes limits its memory", tuning.join(" ")));
    }
}

/// zkd connects to a CA directly. If it cannot, it refuses every certificate.
pub(super) fn proxy_problem(apache: &ApacheLaunch, config: &Config) -> Option<String> {
    let sides = [&config.tls.client, &config.tls.quorum_settings];
    if !sides.iter().any(|side| side.crl || side.ocsp) {
        return None;
    }
    let has_value = |name: &&str| property(apache, name).is_some_and(|host| !host.is_empty());
    let name = PROXY_PROPERTIES.into_iter().find(has_value)?;
    Some(format!(
        "Apache checks certificates for revocation through a proxy (-D{name}), but zkd connects to the CA directly, and refuses a \
         certificate if it cannot; let this host reach the CA's addresses, restart Apache without that option, and check again"
    ))
}

/// Apache hashes a password in the JVM's default charset, and zkd in UTF-8. The data do not show whether a password is in ASCII.
pub(super) fn charset_warning(apache: &ApacheLaunch) -> Option<String> {
    let process = &apache.running()?.process;
    let variable = |name: &str| process.command.variable(name).filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(variable);
    let is_utf8 = hashes_utf8(property(apache, "file.encoding"), java_release(process.id), locale);
    (!is_utf8).then(|| {
        "Apache's JVM may have another default charset than UTF-8, as Java 17 and older have without a UTF-8 locale. A digest \
         password with a non-ASCII character then has another hash in zkd, which locks its owner out. If there is such a password, \
         replace it with one in ASCII before you migrate, in the client and in its ACLs"
            .to_owned()
    })
}

fn hashes_utf8(file_encoding: Option<String>, java_release: Option<u32>, locale: Option<String>) -> bool {
    let charset = match file_encoding {
        None if java_release >= Some(JAVA_WITH_UTF_8) => return true,
        Some(charset) if charset != "COMPAT" => charset,
        _ => locale.unwrap_or_default(),
    };
    charset.to_ascii_lowercase().replace('-', "").contains("utf8")
}

/// The major release of a running JVM, from the file `release` in its home directory. Java 8 calls itself 1.8.
fn java_release(process: u32) -> Option<u32> {
    let program = fs::read_link(format!("/proc/{process}/exe")).ok()?;
    let home = program.parent()?.parent()?.display();
    let release = fs::read_to_string(format!("/proc/{process}/root{home}/release")).ok()?;
    let version = release.lines().find_map(|line| line.strip_prefix("JAVA_VERSION=\""))?;
    version.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// The last value that Apache's options give to a system property.
fn property(apache: &ApacheLaunch, name: &str) -> Option<String> {
    apache.jvm.properties().into_iter().rfind(|(key, _)| key == name).map(|(_, value)| value)
}

/// The arguments of an agent and the values of Java's settings are left out, because they can contain a password.
fn warning(word: &str) -> Option<String> {
    let (option, value) = word.trim().split_once('=').unwrap_or((word, ""));
    let is_one_of = |prefixes: &[&str]| prefixes.iter().any(|prefix| option.starts_with(prefix));
    if is_one_of(&["-javaagent:", "-agentlib:", "-agentpath:"]) {
        Some(format!(
            "{option}: zkd runs no Java agents, so this one's ports and data will be gone; for monitoring, {METRICS}"
        ))
    } else if option == "-Dcom.sun.management.jmxremote.port" || PORT_VARIABLES.contains(&option) {
        (!value.is_empty()).then(|| format!("the JMX port {value} will be closed, because zkd has no JMX; {METRICS}"))
    } else if option == "-Dcom.sun.management.config.file" {
        Some(format!("{word} will have no effect, because zkd has no JMX; {METRICS}"))
    } else if is_one_of(&SECURITY_OPTIONS) {
        Some(format!(
            "{option} configures Java, and will have no effect; if you rely on it, see the ssl.* keys in docs/reference/configuration.md"
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_charset_follows_the_option_the_release_and_the_locale() {
        let owned = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        for (option, release, locale, is_utf8) in [
            ("", 17, "", false),
            ("", 17, "de_DE.ISO-8859-1", false),
            ("", 17, "C.utf8", true),
            ("UTF-8", 1, "", true),
            ("", 25, "", true),
            ("COMPAT", 25, "POSIX", false),
            ("ISO-8859-1", 25, "C.UTF-8", false),
        ] {
            assert_eq!(
                hashes_utf8(owned(option), Some(release), owned(locale)),
                is_utf8,
                "{option} {release} {locale}"
            );
        }
    }

    #[test]
    fn a_proxy_is_a_problem_only_with_checks_for_revocation() {
        for (option, line, is_problem) in [
            ("-Dhttp.proxyHost=proxy", "ssl.crl=true", true),
            ("-DsocksProxyHost=proxy", "ssl.quorum.ocsp=true", true),
            ("-Dhttp.proxyHost=proxy", "", false),
            ("-Dhttp.proxyHost=", "ssl.crl=true", false),
        ] {
            let mut apache = ApacheLaunch::default();
            apache.jvm.options.push(option.to_owned());
            let config = Config::valid_part("zoo.cfg", line, &[]);
            assert_eq!(proxy_problem(&apache, &config).is_some(), is_problem, "{option} {line}");
        }
    }
}
