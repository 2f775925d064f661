//! `zkd migrate check` beside a process that looks like Apache's: what it takes for Apache's options, and what `--fix` writes.
//!
//! tests/system/deployment/takeover.py has real servers and services.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use tempfile::TempDir;
use zkd_core::config::{Config, Key, SettingEffect, SettingOrigin};
use zkd_core::database::auth::digest_id;
use zkd_tools::migrate::{CheckArgs, MigrationReport, check, fix};

use crate::migrate::sample;
use crate::shared_settings::with_stored;
use crate::support::{Server, admin_address, ask_admin, binary, eventually, succeed};

const LOGIN: &str = "-Dzookeeper.enforce.auth.schemes=digest";

/// A directory with Apache's data and a zoo.cfg, and perhaps a process with Apache's command line.
struct Host {
    root: TempDir,
    apache: Option<Child>,
    /// The file that the process has open, whose name shows the release.
    jar: Option<String>,
}

impl Host {
    fn new(lines: &str) -> Self {
        let host = Self { root: sample("393-standalone"), apache: None, jar: None };
        host.write("zoo.cfg", &format!("dataDir={}\nclientPort=2181\n{lines}", host.path("data").display()));
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("written");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect("there")
    }

    /// The lines of zoo.cfg with this text that are not comments.
    fn lines_with(&self, text: &str) -> Vec<String> {
        let file = self.read("zoo.cfg");
        file.lines().filter(|line| line.contains(text) && !line.starts_with('#')).map(str::to_owned).collect()
    }

    fn set_mode(&self, mode: u32) {
        fs::set_permissions(self.path("zoo.cfg"), fs::Permissions::from_mode(mode)).expect("its owner");
    }

    fn start(&mut self, options: &[&str], variables: &[(&str, &str)]) {
        self.stop();
        let mut command = Command::new("sh");
        let open = self.jar.as_ref().map(|jar| format!("exec 3>{jar}; ")).unwrap_or_default();
        command.arg0("java").args(["-c", &(open + "echo; read line"), "script"]).args(options);
        command.args(["org.apache.zookeeper.server.quorum.QuorumPeerMain", "zoo.cfg"]).current_dir(&self.root);
        command.env_clear().envs(variables.iter().copied());
        let mut apache = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("started");
        apache.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it runs");
        self.apache = Some(apache);
    }

    fn stop(&mut self) {
        if let Some(mut apache) = self.apache.take() {
            apache.wait().expect("it ends with its input");
        }
    }

    fn args(&self, file: &str) -> CheckArgs {
        CheckArgs { config: Some(self.path(file)), ..CheckArgs::default() }
    }

    fn check(&self) -> MigrationReport {
        check(&self.args("zoo.cfg")).expect("a report")
    }

    fn fix(&self) -> MigrationReport {
        fix(&self.args("zoo.cfg")).expect("writable")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop();
    }
}

#[track_caller]
fn assert_problem(report: &MigrationReport, text: &str) {
    assert!(!report.ready && report.problems.iter().any(|problem| problem.contains(text)), "{report}");
}

#[test]
fn options_for_the_jvm_alone_are_ready_in_a_short_report() {
    let mut host = Host::new("");
    host.write("logback.xml", "");
    host.start(&["-Xmx4g", "-XX:+UseG1GC", "-Dzookeeper.log.dir=/var/log"], &[]);
    let report = host.check();
    let notes = report.notes.concat();
    assert!(report.ready && notes.contains("-Xmx4g -XX:+UseG1GC: ") && notes.contains("logback.xml"), "{report:?}");
    assert!(!report.to_string().contains("keys:"), "{report}");
    let verbose = check(&CheckArgs { verbose: true, ..host.args("zoo.cfg") }).expect("a report");
    assert!(verbose.to_string().contains("\nkeys: 2 understood"), "{verbose}");
}

#[test]
fn the_options_are_those_of_the_process_and_not_of_the_files_beside_it() {
    let mut host = Host::new("");
    host.write("java.env", "JVMFLAGS=-Dzookeeper.skipACL=yes");
    host.write("jvm.options", "-Dzookeeper.snapCount=5000   # for repairs: -Dzookeeper.skipACL=yes");
    let variables = [("JAVA_TOOL_OPTIONS", "\"-Djute.maxbuffer=5000\"")];
    host.start(&["-javaagent:exporter.jar", "-Dzookeeper.superUser=a b", "@jvm.options"], &variables);
    let report = host.check();
    assert_eq!(report.lines_to_add, ["jute.maxbuffer=5000", "zookeeper.snapCount=5000", "zookeeper.superUser=a b"]);
    let warnings = report.warnings.concat();
    assert!(warnings.contains("-Dzookeeper.skipACL") && warnings.contains("-javaagent:exporter.jar: "), "{report}");
}

#[test]
fn options_that_the_check_has_not_seen_are_a_problem_until_they_are_stated() {
    let mut host = Host::new("");
    host.write("java.env", &format!("JVMFLAGS={LOGIN}\ntouch {}", host.path("executed").display()));
    let with = |host: &Host, key: &str, value: &str| {
        let overrides = vec![(key.to_owned(), value.to_owned())];
        check(&CheckArgs { overrides, ..host.args("zoo.cfg") }).expect("a report")
    };
    assert_problem(&host.check(), "its options are unknown");
    assert!(host.fix().fixed.is_empty(), "a file beside zoo.cfg may be a leftover");
    assert_problem(&with(&host, "memoryMaxBytes", "1GiB"), "its options are unknown");
    assert!(with(&host, "enforce.auth.schemes", "digest").ready);

    host.start(&["@deleted.options"], &[]);
    assert_problem(&host.check(), "cannot read the JVM options in deleted.options");
    assert!(with(&host, "enforce.auth.schemes", "digest").ready);
    assert!(!host.path("executed").exists());
}

#[test]
fn another_file_for_the_same_data_is_ready_only_if_it_is_a_copy() {
    let mut host = Host::new("maxClientCnxns=7\n");
    host.write("copy.cfg", &format!("# A copy\n{}", host.read("zoo.cfg")));
    host.write("stock.cfg", &host.read("zoo.cfg").replace("maxClientCnxns=7", ""));
    host.start(&[LOGIN], &[]);
    assert!(fix(&host.args("copy.cfg")).expect("writable").ready);
    let stock = fix(&host.args("stock.cfg")).expect("a report");
    assert_problem(&stock, "has other values for maxClientCnxns");
    assert!(stock.fixed.is_empty() && stock.next[0].ends_with(&host.path("zoo.cfg").display().to_string()), "{stock}");
}

#[test]
fn data_are_zkds_own_only_until_apache_has_written_to_them() {
    let mut server = Server::standalone("");
    let args = CheckArgs { config: Some(server.config_file()), ..CheckArgs::default() };
    server.connect().create("/a", "").expect("created");
    let running = check(&args).expect("a report");
    assert!(running.ready && running.next.concat().contains("zkd already runs"), "{running}");
    server.kill();
    let stopped = check(&args).expect("a report");
    assert!(
        stopped.ready && stopped.next.iter().all(|step| step.starts_with('#')),
        "its options are unknown: {stopped}"
    );
    // Apache begins a new log when it has started.
    let database = server.data_dir().join("version-2");
    fs::copy(database.join("log.1"), database.join("log.100")).expect("copied");
    assert_problem(&check(&args).expect("a report"), "its options are unknown");
}

#[test]
fn shared_settings_from_before_a_rollback_are_compared_with_apaches_values() {
    const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";
    let [second, fourth] = [digest_id(b"super:second"), digest_id(b"super:fourth")];
    let mut server =
        with_stored(&format!("{SUPER_DIGEST}={second}\nmaxClientCnxns=7\nmaxWatchesPerSession=9\n"), false);
    server.stop();
    let host_with = |lines: &str, digest: &str| {
        let mut host = Host::new(&format!("dataDir={}\n{lines}\n", server.data_dir().display()));
        host.set_mode(0o600);
        host.start(&[&format!("-Dzookeeper.{SUPER_DIGEST}={digest}")], &[]);
        host
    };

    let ignore = format!("sharedSettings.ignore=maxCnxns,{SUPER_DIGEST},maxClientCnxns");
    let differing = host_with("sharedSettings=true\nsharedSettings.ignore=maxCnxns", &fourth).fix();
    assert_problem(&differing, &format!("Apache's values: {SUPER_DIGEST}=(hidden), maxClientCnxns=7;"));
    assert_problem(&differing, &format!("write {ignore} in the file"));
    assert!(differing.warnings.concat().contains("zkd will: maxWatchesPerSession"), "{differing}");

    for (lines, digest) in [
        (format!("sharedSettings=true\n{ignore}"), &fourth),
        ("sharedSettings=true\nmaxClientCnxns=7".to_owned(), &second),
        (String::new(), &fourth),
    ] {
        let report = host_with(&lines, digest).fix();
        assert!(report.ready, "{lines}: {report}");
    }
}

#[test]
fn a_fix_keeps_the_admin_port_of_3_10_off_the_network() {
    let enabled = "-Dzookeeper.admin.enableServer=true";
    for (release, lines, option, added) in [
        ("3.10.0", "", "-Xmx1g", Some("admin.serverAddress=127.0.0.1")),
        ("3.10.0", "admin.serverAddress=0.0.0.0\n", "-Xmx1g", Some("admin.enableServer=false")),
        ("3.10.0", "admin.enableServer=true\n", "-Xmx1g", None),
        ("3.10.0", "", enabled, None),
        ("3.9.3", "", "-Xmx1g", None),
    ] {
        // No other program has this port.
        let mut host = Host::new(&format!("admin.serverPort=1\n{lines}"));
        host.jar = Some(format!("zookeeper-{release}.jar"));
        host.start(&[option], &[]);
        let before = host.check();
        assert_eq!(
            (before.ready, before.next.concat().contains("--fix")),
            (added.is_none(), added.is_some()),
            "{before}"
        );
        let fixed = host.fix();
        assert!(fixed.ready && !fixed.warnings.concat().contains("has changed"), "{fixed}");
        assert_eq!(fixed.fixed.first(), added.map(|line| format!("added {line}")).as_ref());
        assert!(added.is_none_or(|line| host.lines_with(line) == [line]) && host.fix().fixed.is_empty());
    }
}

#[test]
fn a_fix_trusts_the_acl_of_the_root_only_if_it_is_restricted() {
    let holder = format!("digest:{}:cdrwa", digest_id(b"backup:hush"));
    let operator = format!("admin.operators=digest:{}\n", digest_id(b"backup:hush"));
    for (acl, lines, is_named, is_fixed) in [
        (format!("{holder},world:anyone:r"), "", true, true),
        (format!("{holder},world:anyone:ra"), "", true, false),
        (format!("{holder},ip:0.0.0.0/0:cdrwa"), "", true, false),
        (holder.clone(), "skipACL=yes\n", true, false),
        (holder.clone(), "admin.backup.allowAnonymous=false\n", false, false),
        (holder, &operator, false, false),
        ("world:anyone:cdrwa".to_owned(), "", false, false),
    ] {
        let server = Server::standalone(&format!("admin.enableServer=true\n{lines}"));
        succeed(&["cli", "-server", &server.client_address().to_string(), "setAcl", "/", &acl]);
        let args = CheckArgs { config: Some(server.config_file()), ..CheckArgs::default() };
        let report = check(&args).expect("a report");
        let warnings = report.warnings.concat();
        assert!(report.ready && warnings.contains("admin.operators=digest:backup:HASH") == is_named, "{acl}: {report}");
        let fixed = fix(&args).expect("writable");
        let file = fs::read_to_string(server.config_file()).expect("there");
        assert_eq!(file.contains("\nadmin.backup.allowAnonymous=true\n"), is_fixed, "{acl}: {fixed}");
        assert_eq!(fixed.warnings.concat().contains("only to operators"), is_named && !is_fixed, "{fixed}");
    }
}

#[test]
fn the_metrics_of_a_running_server_show_users_of_snapshot() {
    let server = Server::standalone("admin.enableServer=true\nadmin.backup.allowAnonymous=true\n");
    server.configure("admin.enableServer=true\n");
    let args = CheckArgs { config: Some(server.config_file()), ..CheckArgs::default() };
    let is_named = || check(&args).expect("a report").warnings.concat().contains("snapshot_rate_limited_count");
    assert!(!is_named());
    for _ in 0..2 {
        ask_admin(admin_address(&server), "GET", "snapshot?streaming=false", "", b"");
    }
    assert!(is_named());
}

#[test]
fn an_edit_of_the_jaas_configuration_since_apaches_start_is_a_warning() {
    let mut host = Host::new("");
    host.write("jaas.conf", "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };");
    host.start(&["-Djava.security.auth.login.config=jaas.conf"], &[]);
    let is_warned = || host.check().warnings.concat().contains("jaas.conf has changed");
    assert!(!is_warned());
    let later = SystemTime::now() + Duration::from_secs(60);
    fs::File::open(host.path("jaas.conf")).and_then(|file| file.set_modified(later)).expect("its owner");
    assert!(is_warned());
}

#[test]
fn an_emptied_server_is_ready_only_while_apache_runs() {
    let mut host = Host::new("");
    fs::remove_dir_all(host.path("data/version-2")).expect("removed");
    fs::create_dir(host.path("data/version-2")).expect("created");
    let stopped = host.check();
    assert_problem(&stopped, "there is no snapshot or log");
    assert!(stopped.to_string().contains(": valid, but there are no data to take over\n"), "{stopped}");
    host.start(&[], &[]);
    assert!(host.check().ready);
    host.stop();
    // A record from before a rollback does not make the empty directory zkd's.
    host.write("data/version-2/lastLoggedZxid", "zxid=0x1\nepoch=0\n");
    assert_problem(&host.check(), "");
}

#[test]
fn another_programs_lock_on_the_data_is_no_sign_of_zkd() {
    let mut host = Host::new("");
    host.start(&[LOGIN], &[]);
    let lock = fs::File::open(host.path("data/version-2")).expect("opened");
    lock.lock().expect("locked");
    assert_problem(&host.check(), "Apache runs with enforce.auth.schemes=digest");
    host.stop();
    assert_problem(&host.check(), "its options are unknown");
}

#[test]
fn an_option_that_only_zkd_applies_is_a_difference() {
    let mut host = Host::new("");
    host.start(&["-Dzookeeper.maxClientCnxns=1"], &[]);
    assert_problem(&host.check(), "Apache ignores its option for maxClientCnxns");
    assert!(host.fix().ready && host.read("zoo.cfg").ends_with("\nzookeeper.maxClientCnxns=60\n"));
}

#[test]
fn a_fix_follows_the_contract_for_scripts() {
    let mut host = Host::new("");
    host.start(&["-Dzookeeper.superUser=ann"], &[]);
    let (file, before) = (host.path("zoo.cfg"), host.read("zoo.cfg"));
    let run = |options: &[&str]| {
        let words = ["migrate", "check", "--fix", "--json", "--config", file.to_str().expect("UTF-8")];
        let output = crate::support::zkd(&[&words, options].concat());
        let result: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        (output.status.code(), result["changed"].as_bool(), result["error"].is_string())
    };
    assert_eq!(run(&["--dry-run"]), (Some(2), Some(true), true), "it is not ready yet");
    assert_eq!(host.read("zoo.cfg"), before);
    assert_eq!([run(&[]), run(&[])], [(Some(0), Some(true), false), (Some(0), Some(false), false)]);
}

#[test]
fn a_fix_follows_a_later_change_of_an_option_and_changes_nothing_twice() {
    let mut host = Host::new("zookeeper.skipACL=yes\n");
    host.start(&["-Dzookeeper.superUser=ann"], &[]);
    assert_problem(&host.check(), "Apache ignores the line of zookeeper.skipACL");
    let before = host.read("zoo.cfg");
    assert!(host.fix().ready && host.fix().fixed.is_empty());
    assert_eq!(host.read("zoo.cfg.before-zkd"), before);

    host.start(&["-Dzookeeper.superUser=bob"], &[]);
    assert_problem(&host.check(), "Apache runs with superUser=bob");
    assert!(host.fix().ready && host.path("zoo.cfg.before-zkd.2").is_file());
    let text = host.read("zoo.cfg");
    let settings: Vec<_> = text.lines().skip(2).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    assert_eq!(settings, ["zookeeper.superUser=bob"]);
}

#[test]
fn a_fix_writes_a_password_only_into_a_private_file_and_never_prints_it() {
    let mut host = Host::new("");
    host.set_mode(0o644);
    host.start(&[LOGIN], &[("JAVA_TOOL_OPTIONS", "-Dzookeeper.ssl.keyStore.password=hush")]);
    let public = host.fix();
    assert_problem(&public, "other users can read the file");
    assert!(!host.read("zoo.cfg").contains("hush") && host.read("zoo.cfg").contains("enforce.auth.schemes"));
    assert!(public.next.concat().contains("chmod 600"), "{public}");

    host.set_mode(0o600);
    let private = host.fix();
    assert!(private.ready && host.read("zoo.cfg").ends_with("\nzookeeper.ssl.keyStore.password=hush\n"), "{private}");
    assert!(!format!("{public:?} {private:?}").contains("hush"));
}

#[test]
fn with_reconfiguration_a_password_needs_a_private_directory() {
    let mut host = Host::new("reconfigEnabled=true\n");
    host.set_mode(0o600);
    let set_directory_mode = |host: &Host, mode| fs::set_permissions(&host.root, fs::Permissions::from_mode(mode));
    set_directory_mode(&host, 0o755).expect("its owner");
    host.start(&["-Dzookeeper.ssl.keyStore.password=hush"], &[]);
    assert_problem(&host.fix(), "other users can read the file after a reconfiguration");
    set_directory_mode(&host, 0o700).expect("its owner");
    assert!(host.fix().ready);
}

#[test]
fn a_relative_data_directory_is_the_one_in_apaches_directory_before_and_after_a_fix() {
    let mut host = Host::new("dataDir=./data\n");
    host.start(&[], &[]);
    for report in [host.check(), host.fix()] {
        assert_eq!(report.data.as_ref().map(|data| PathBuf::from(&data.data_dir)), Some(host.path("data")), "{report}");
    }
    assert!(host.check().ready);
    assert_eq!(host.lines_with("dataDir"), [format!("dataDir={}", host.path("data").display())]);
}

#[test]
fn two_spellings_with_different_values_are_a_problem_that_a_fix_solves_as_apache_does() {
    for (lines, kept) in [
        ("snapCount=7\nzookeeper.snapCount=5\n", "snapCount=7"),
        ("zookeeper.snapCount=5\nsnapCount=7\n", "snapCount=7"),
    ] {
        let mut host = Host::new(lines);
        let unseen = fix(&CheckArgs { no_jvm_options: true, ..host.args("zoo.cfg") }).expect("a report");
        assert_problem(&unseen, "two lines give one setting different values");
        host.start(&[], &[]);
        assert!(host.check().next.concat().ends_with(" --fix"), "{lines}");
        assert!(host.fix().ready, "{lines}");
        assert_eq!(host.lines_with("snapCount"), [kept]);
    }

    let mut host = Host::new("snapCount=7\nzookeeper.snapCount=7\n");
    host.start(&[], &[]);
    assert!(host.check().ready);

    // As an earlier fix has left it.
    let absolute = format!("dataDir={}", host.path("data").display());
    host.write("zoo.cfg", &format!("dataDir=data\nclientPort=2181\nzookeeper.{absolute}\n"));
    assert!(host.fix().ready);
    assert_eq!(host.lines_with("dataDir"), [absolute]);
}

/// Kills its process when it is dropped.
struct Foreground(Child);

impl Drop for Foreground {
    fn drop(&mut self) {
        let _has_ended = (self.0.kill(), self.0.wait());
    }
}

#[test]
fn a_line_that_an_option_of_zkserver_sh_outranks_is_a_problem_until_it_is_fixed() {
    let server = Server::new("zookeeper.superUser=ann\n");
    let file = server.config_file();
    let set_option = |user: &str| {
        fs::write(file.with_file_name("java.env"), format!("JVMFLAGS=-Dzookeeper.superUser={user}\n"))
            .expect("written");
    };
    let args = CheckArgs { config: Some(file.clone()), ..CheckArgs::default() };
    set_option("ann");
    let mut script = Command::new(binary());
    script.args(["server", "--config"]).arg(file.with_file_name("")).arg("start-foreground").arg(&file);
    let script = Foreground(script.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the script runs"));
    eventually("it serves", || server.mode());
    server.connect().create("/a", "").expect("created");
    let same = check(&args).expect("a report");
    assert!(same.ready, "{same}");

    // The process still has the first option.
    set_option("bob");
    let changed = check(&args).expect("a report");
    assert_problem(&changed, "an option for superUser that overrides a line");
    assert!(changed.next.concat().ends_with(" --fix"), "{changed}");
    let fixed = fix(&args).expect("writable");
    let text = fs::read_to_string(&file).expect("there");
    assert!(fixed.ready && text.ends_with("remove its line too.\nzookeeper.superUser=bob\n"), "{fixed}{text}");
    assert!(text.contains("#zookeeper.superUser=ann"), "{text}");

    drop(script);
    assert!(check(&args).expect("a report").ready);
    set_option("eve");
    let stopped = fix(&args).expect("a report");
    assert_problem(&stopped, "an option for superUser that overrides a line");
    assert!(stopped.fixed.is_empty(), "a file beside zoo.cfg may be a leftover");
}

#[test]
fn two_spellings_are_a_problem_after_the_migration_too() {
    let mut server = Server::standalone("snapCount=7000\nzookeeper.snapCount=5000\n");
    server.connect().create("/a", "").expect("created");
    let args = CheckArgs { config: Some(server.config_file()), ..CheckArgs::default() };
    let report = fix(&args).expect("a report");
    assert_problem(&report, "zkd applies zookeeper.snapCount, and not snapCount");
    assert!(report.fixed.is_empty() && report.next[0].starts_with("# Solve each problem"), "{report}");
    server.stop();
    assert!(server.log().contains("two lines give one setting different values"), "{}", server.log());
}

/// For each key, one of these is valid and not its default.
const VALUES: [&str; 24] = [
    "true",
    "false",
    "yes",
    "no",
    "1777",
    "0.5",
    "gz",
    "SHA-256",
    "want",
    "TLSv1.2",
    "JKS",
    "/path",
    "/commands2",
    "host",
    "mntr",
    "CN=admin",
    "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
    "TLS_AES_128_GCM_SHA256",
    "RULE:[1:$1]",
    "77",
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "org.apache.zookeeper.audit.Slf4jAuditLogger",
    "digest",
    "x509",
];

/// The value that the key has with this text in zoo.cfg, and where that value is from.
fn value_in(text: &str, name: &str) -> Option<(String, SettingOrigin)> {
    Config::valid_part("zoo.cfg", text, &[]).value(name)
}

/// A value that takes effect for this key, and is not its default.
fn changed_value(name: &str) -> Option<&'static str> {
    let default = value_in("", name).map(|(value, _)| value);
    VALUES.into_iter().find(|value| {
        let line = format!("{name}={value}");
        let Some((new, SettingOrigin::File)) = value_in(&line, name) else { return false };
        let (_, effect) = &Config::setting_effects("zoo.cfg", &line).expect("a line")[0];
        *effect == SettingEffect::Full && Some(new) != default
    })
}

/// Each check reads all processes and services of the host, so one check has to cover all properties.
#[test]
fn every_system_property_makes_the_check_fail_until_the_file_is_fixed() {
    let mut options = Vec::new();
    let mut settings = Vec::new();
    for key in Key::all() {
        let Some(property) = key.property() else { continue };
        let name = key.name().replace(".N", ".1");
        let Some(value) = changed_value(&name) else {
            let ignored =
                ["authProvider", "allowReverseDnsLookup", "supplier.class", "sslProvider", "canonicalizeHostNames"];
            assert!(ignored.iter().any(|end| name.ends_with(end)), "none of VALUES has an effect on {name}");
            continue;
        };
        options.push(format!("-D{}={value}", property.replace(".N", ".1")));
        settings.push((name, value));
    }
    let mut host = Host::new("");
    host.set_mode(0o600);
    host.start(&options.iter().map(String::as_str).collect::<Vec<_>>(), &[]);

    let report = host.check();
    assert_eq!(report.lines_to_add.len(), settings.len(), "{report}");
    for line in &report.lines_to_add {
        assert_problem(&report, &format!("Apache runs with {},", line.trim_start_matches("zookeeper.")));
    }

    let fixed = host.fix();
    assert!(fixed.lines_to_add.is_empty() && !fixed.problems.concat().contains("Apache runs with"), "{fixed}");
    let after = Config::valid_part("zoo.cfg", &host.read("zoo.cfg"), &[]);
    for (name, value) in settings {
        // A relative path has become absolute.
        let found =
            after.value(&name).map(|(value, origin)| (value.replace(&host.path("").display().to_string(), ""), origin));
        assert_eq!(found, value_in(&format!("{name}={value}"), &name), "{name}");
    }
}
