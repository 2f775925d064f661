//! What `zkd init` and `zkd cert` write, and what they refuse. No server runs here.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;
use zkd_core::config::{Config, parse_properties};

use crate::support::hosts::resolve_host_names;
use crate::support::{binary, command};

/// A working directory, in which `zkd init` writes `zkd-ensemble`.
struct Workplace(TempDir);

impl Workplace {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn run(&self, line: &str) -> Output {
        command(&line.split(' ').collect::<Vec<_>>()).current_dir(self.0.path()).output().expect("zkd runs")
    }

    /// Runs zkd after a command of the shell.
    fn run_after(&self, setup: &str, line: &str) -> Output {
        let script = format!("{setup}; exec \"$0\" {line}");
        let mut shell = Command::new("sh");
        resolve_host_names(&mut shell);
        shell.args(["-c", &script, binary()]).current_dir(self.0.path()).output().expect("sh runs")
    }

    /// Returns all that the command prints.
    #[track_caller]
    fn succeed(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", said(&output));
        said(&output)
    }

    #[track_caller]
    fn refuse(&self, line: &str, reason: &str) {
        let before = files(self.0.path());
        let output = self.run(line);
        assert!(!output.status.success() && said(&output).contains(reason), "{line}: {}", said(&output));
        assert!(files(self.0.path()) == before, "{line} has changed files");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("zkd-ensemble").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn settings(&self, name: &str) -> BTreeMap<String, String> {
        parse_properties(name, &self.read(name)).expect("valid").into_iter().collect()
    }

    /// The first certificate in a file.
    fn certificate(&self, name: &str) -> Pem {
        Pem::iter_from_buffer(self.read(name).as_bytes()).flatten().find(|pem| pem.label == "CERTIFICATE").expect(name)
    }

    fn expiry(&self, name: &str) -> i64 {
        self.certificate(name).parse_x509().expect("valid").validity().not_after.timestamp()
    }
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// The mode and the text of everything below a directory.
fn files(directory: &Path) -> BTreeMap<PathBuf, (u32, String)> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(files(&path));
        }
        let mode = fs::metadata(&path).expect("it exists").permissions().mode() & 0o777;
        all.insert(path.clone(), (mode, fs::read_to_string(&path).unwrap_or_default()));
    }
    all
}

#[test]
fn secrets_are_private_and_the_keys_of_the_cas_stay_in_one_place() {
    let place = Workplace::new();
    let output = place.run_after("umask 0", "init zk1 zk2 zk3");
    assert!(output.status.success() && output.stderr.is_empty(), "{}", said(&output));
    place.succeed("cert client app");
    assert!(place.run_after("umask 0", "cert renew --ca").status.success());
    let password = place.read("clients/admin/super.auth").trim().replace("digest:super:", "");
    assert!(password.len() == 32 && !said(&output).contains(&password));
    let keys = ["ca/server-ca.key", "ca/client-ca.key"].map(|name| place.read(name));
    for (path, (mode, text)) in files(place.0.path()) {
        let is_secret = text.contains("PRIVATE KEY") || text.contains(&password);
        assert!(if path.is_dir() { mode == 0o700 } else { mode == 0o600 || mode == 0o644 && !is_secret }, "{path:?}");
        assert!(path.starts_with(place.path("ca")) || keys.iter().all(|key| !text.contains(key)), "{path:?}");
    }
}

#[test]
fn hosts_get_the_layout_of_the_package() {
    let place = Workplace::new();
    let text =
        place.succeed("init ZK1.example.org.,10.0.0.2:2281 [2001:DB8::3]:1:2 ca --observer zk5 --alt-name 2=two");
    assert!(text.contains("4 voters tolerate no more failures than 3"), "{text}");
    assert!(text.contains("/2001_db8__3 '[2001:db8::3]:zkd-server'"), "{text}");
    let entries = ["zk1.example.org:2888:3888", "10.0.0.2:2888:3888", "[2001:db8::3]:1:2", "ca:2888:3888"];
    for (id, directory) in (1..).zip(["zk1.example.org", "10.0.0.2", "2001_db8__3", "4", "zk5"]) {
        assert_eq!(place.read(&format!("{directory}/myid")), format!("{id}\n"));
        let settings = place.settings(&format!("{directory}/zoo.cfg"));
        assert_eq!([1, 2, 3, 4].map(|id| &*settings[&format!("server.{id}")]), entries);
        assert_eq!(settings["server.5"], "zk5:2888:3888:observer");
        assert_eq!(settings["secureClientPort"], if id == 2 { "2281" } else { "2181" });
        assert_eq!(settings["dataDir"], "/var/lib/zookeeper");
        assert_eq!(settings["ssl.keyStore.location"], "/etc/zookeeper/conf/server.pem");
        assert!(!settings.contains_key("clientPort") && settings["autopurge.purgeInterval"] == "1");
    }
    let list = place.succeed("cert list");
    assert!(list.contains("10.0.0.2, localhost, 127.0.0.1, ::1, two\n") && list.matches("two").count() == 1, "{list}");
}

#[test]
fn servers_on_one_machine_get_their_own_ports_and_directories() {
    for hosts in ["--local 3", "localhost localhost localhost", "127.0.0.1 127.0.0.2 ::1"] {
        let place = Workplace::new();
        place.succeed(&format!("init {hosts} --setting tickTime=500 --setting dataLogDir=/a\\é"));
        for id in 1..=3 {
            let text = place.read(&format!("{id}/zoo.cfg"));
            let config = Config::parse("zoo.cfg", &text, &[]).expect("valid");
            assert_eq!((config.tls.client_port, config.admin.port), (Some(2180 + id), 8079 + id));
            assert_eq!(fs::read_to_string(config.data_dir.join("myid")).expect("myid"), format!("{id}\n"));
            assert_eq!(config.data_log_dir, Some("/a\\é".into()));
            assert!(
                text.is_ascii() && text.matches("tickTime").count() == 1 && text.contains("tickTime=500"),
                "{text}"
            );
        }
    }
}

#[test]
fn one_script_installs_a_host_and_one_line_renews_it() {
    let place = Workplace::new();
    place.succeed("init zk1 zk2 zk3 --setting skipACL=yes");
    let commands = |text: String| text.lines().filter(|line| line.starts_with("     s")).count();
    assert_eq!(commands(place.succeed("cert server zk4 --offline")), 2);
    assert_eq!(commands(place.succeed("cert renew --ca")), 4);
    let calls = said(&install(&place, "zk4"));
    assert!(place.0.path().join("host/etc/zookeeper/conf/server.pem").is_file(), "{calls}");
    assert!(calls.ends_with("restart zkd\n"), "{calls}");
}

/// Runs a server's install.sh with the directory `host` as its root. Calls of systemctl are only printed.
fn install(place: &Workplace, server: &str) -> Output {
    let host = place.0.path().join("host").display().to_string();
    let script = place.read(&format!("{server}/install.sh")).replace(" -o zookeeper -g zookeeper", "");
    let script = script.replace("/etc/", &format!("{host}/etc/")).replace("/var/", &format!("{host}/var/"));
    let script = format!("sudo() {{ \"$@\"; }}; systemctl() {{ echo \"$@\"; }}\n{script}");
    Command::new("sh").args(["-c", &script]).arg(place.path(server).join("install.sh")).output().expect("sh runs")
}

#[test]
fn the_script_replaces_files_only_until_the_server_has_joined_its_ensemble() {
    let (place, other) = (Workplace::new(), Workplace::new());
    place.succeed("init zk1 zk2 zk3");
    let host = place.0.path().join("host");
    let (config, data) = (host.join("etc/zookeeper/conf/zoo.cfg"), host.join("var/lib/zookeeper"));
    let installs = || said(&install(&place, "zk1")).ends_with("\nrestart zkd\n");
    assert!(installs());
    fs::create_dir(data.join("version-2")).expect("created");
    fs::write(data.join("version-2/currentEpoch"), "0").expect("written");
    fs::write(&config, "a first attempt").expect("written");
    assert!(installs() && fs::read_to_string(&config).expect("a file") == place.read("zk1/zoo.cfg"));

    fs::write(data.join("version-2/currentEpoch"), "10").expect("written");
    let moved = host.join("moved");
    fs::rename(&data, &moved).expect("moved");
    fs::write(&config, format!("dataDir={}\n", moved.display())).expect("written");
    let before = files(&host);
    let repeated = install(&place, "zk1");
    assert!(repeated.status.success() && said(&repeated).ends_with("\nstart zkd\n"), "{}", said(&repeated));
    other.succeed("init zk1 zk2 zk3");
    fs::copy(other.path("zk3/ca.pem"), place.path("zk3/ca.pem")).expect("copied");
    fs::copy(place.path("zk1/install.sh"), place.path("zk3/install.sh")).expect("copied");
    for (server, reason) in [("zk2", "does not belong to server 2"), ("zk3", "another ca.pem")] {
        let refused = install(&place, server);
        assert!(!refused.status.success() && said(&refused).contains(reason), "{}", said(&refused));
    }
    assert!(files(&host) == before);

    fs::rename(moved.join("version-2"), host.join("old")).expect("moved as the refusal says");
    assert!(installs());
}

#[test]
fn a_refused_command_writes_nothing() {
    let place = Workplace::new();
    for (line, reason) in [
        ("init zk1 ../x", "invalid server \"../x\""),
        ("init ,", "at least one host that votes"),
        ("init zk1 localhost", "cannot reach a server at localhost"),
        ("init zk1:2888", "both the quorum port of server 1 and the client port of server 1"),
        ("init zk1:2181 zk1:2181", "both the client port of server 2"),
        ("init 1=zk1 1=zk2", "already belongs to the server on zk1"),
        ("init --local 2 --client-port 65535", "above 65535"),
        ("init zk1 --install-dir conf", "must be an absolute path"),
        ("init zk1 --data-dir /a\nskipACL=yes", "cannot carry"),
        ("init zk1 --alt-name zk2=other", "matches none"),
        ("init zk1 --valid-for 365", "the unit is missing"),
        ("init zk1 --setting dataDir=/a", "use --data-dir"),
        ("init zk1 --setting tickTime=soon --output a/b", "tickTime=soon"),
        ("cert renew", "--dir"),
    ] {
        place.refuse(line, reason);
    }
    place.succeed("init zk1 zk2 zk3");
    fs::create_dir(place.path("clients/mine")).expect("created");
    for (line, reason) in [
        ("init zk4", "already exists"),
        ("init zk4 --output zkd-ensemble/zk1/myid", "already exists"),
        ("cert client admin", "already has a certificate"),
        ("cert client mine", "already exists"),
        ("cert client super,OU=operators", "invalid client name"),
        ("cert client x --superuser --alt-name zk1", "cannot be used with"),
        ("cert client x --alt-name Superuser.invalid", "reserved for the superuser"),
        ("cert server ZK2 --observer", "already has server 2"),
        ("cert server 2=zk4", "already belongs"),
        ("cert renew zk1 zk9", "no server or client \"zk9\""),
    ] {
        place.refuse(line, reason);
    }
    fs::copy(place.path("ca/client-ca.key"), place.path("ca/server-ca.key")).expect("copied");
    place.refuse("cert renew", "is not the key of");
}

#[test]
fn a_failed_write_leaves_nothing_half_done() {
    let place = Workplace::new();
    // Keys fit into 512 bytes, and zoo.cfg does not.
    let output = place.run_after("trap '' XFSZ; ulimit -f 1", "init zk1 zk2 zk3");
    assert!(said(&output).contains("File too large"), "{}", said(&output));
    assert_eq!(files(place.0.path()), BTreeMap::new());

    assert!(!place.run_after("ulimit -c 0; ulimit -f 1", "init zk1 zk2 zk3").status.success());
    place.succeed("init zk1 zk2 zk3");
    fs::remove_file(place.path("zk3/server.pem")).expect("removed");
    fs::create_dir(place.path("zk3/server.pem")).expect("created");
    place.refuse("cert renew", "zk3/server.pem");
}

#[test]
fn the_superuser_stays_one_if_dns_names_identify_clients() {
    let place = Workplace::new();
    place.succeed("init zk1 --setting ssl.clientIdentity=dns");
    let certificate = place.certificate("clients/admin/client.pem");
    let certificate = certificate.parse_x509().expect("valid");
    let names = &certificate.subject_alternative_name().expect("valid").expect("there").value.general_names;
    let super_user = &place.settings("zk1/zoo.cfg")["X509AuthenticationProvider.superUser"];
    assert_eq!(names, &[GeneralName::DNSName(super_user)]);
}

#[test]
fn a_renewed_key_stays_readable_for_its_group_and_for_nobody_else() {
    let place = Workplace::new();
    place.succeed("init zk1 zk2 zk3");
    let keys = ["zk1", "zk2", "zk3"].map(|host| place.path(host).join("server.pem"));
    for (key, mode) in keys.iter().zip([0o600, 0o640, 0o666]) {
        fs::set_permissions(key, fs::Permissions::from_mode(mode)).expect("changed");
    }
    place.succeed("cert renew");
    let after = files(place.0.path());
    assert_eq!(keys.map(|key| after[&key].0), [0o600, 0o640, 0o640]);
}

#[test]
fn no_certificate_outlives_its_ca_and_an_extended_ca_verifies_old_ones() {
    let place = Workplace::new();
    assert!(place.succeed("init zk1 zk2 zk3 --ca-valid-for 10d").contains("expire earlier than requested"));
    assert!(place.succeed("cert client app").contains("expire earlier than requested"));
    let end = place.expiry("zk1/ca.pem");
    assert_eq!(["zk1/server.pem", "clients/app/client.pem"].map(|name| place.expiry(name)), [end; 2]);
    let list = place.run("cert list");
    assert!(list.status.code() == Some(3) && said(&list).contains("zkd cert renew --ca"), "{}", said(&list));

    let old = ["zk1/ca.pem", "zk1/server.pem"].map(|name| place.certificate(name));
    // The directories may have been moved to their hosts.
    fs::remove_dir_all(place.path("zk1")).expect("removed");
    place.succeed("cert forget zk3");
    assert_eq!(place.settings("clients/app/client.cfg")["zkd.server"], "zk1:2181,zk2:2181");
    assert!(!place.succeed("cert renew --ca").contains("earlier than requested"));
    assert!(place.expiry("zk1/server.pem") > end + 700 * 86_400 && place.expiry("zk3/server.pem") == end);
    place.succeed("cert list");
    let new = ["zk1/ca.pem", "zk1/server.pem"].map(|name| place.certificate(name));
    for (ca, own) in [(&old[0], &new[1]), (&new[0], &old[1])] {
        let (ca, own) = (ca.parse_x509().expect("valid"), own.parse_x509().expect("valid"));
        assert!(own.issuer() == ca.subject() && own.verify_signature(Some(ca.public_key())).is_ok());
    }
}

#[test]
fn a_member_may_have_any_name_in_its_certificate_and_other_ports() {
    let place = Workplace::new();
    place.succeed("init zk1 zk2 zk3 zk4 --alt-name zk2=two.invalid");
    let record = place.read("ca/ensemble.toml");
    let set_members = |third: &str| {
        let entries = format!("'server.1=ZK1.:2888:3888', 'server.2=two.invalid:2888:3888', 'server.3={third}'");
        fs::write(place.path("ca/ensemble.toml"), format!("{record}[running]\nentries = [{entries}]\n"))
            .expect("written");
    };
    set_members("zk3:12888:13888:participant;2181");
    for line in ["cert list", "cert reinstall zk1", "cert reinstall zk2", "cert reinstall zk3", "cert reinstall zk4"] {
        assert!(!place.succeed(line).contains("does not match"), "{line}");
    }
    set_members("zk5:2888:3888:observer");
    for host in ["zk3", "zk4"] {
        place.refuse(&format!("cert reinstall {host}"), "Server 3 is on zk5, but this directory has it on zk3");
    }
    place.succeed("cert forget zk3");
    assert!(place.succeed("cert server 3=zk6").contains("zkd member replace 3 3=zk6:2888:3888:participant\n"));
    assert!(place.succeed("cert server zk7").contains("zkd member add 5=zk7:2888:3888\n"));
}
