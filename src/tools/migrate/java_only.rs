//! Finds what an Apache server does through its JVM, and so would end with a migration: agents, JMX, log files and Java's own
//! settings for security.

use std::collections::BTreeSet;
use std::path::Path;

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
