//! `zkServer.sh`, `zkd migrate check` and `zkd container` as an operator runs them.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use zkd_core::database::auth::digest_id;
use zkd_core::wire::ids::Sid;

use crate::support::{Server, binary, eventually};

/// A directory with a configuration. The script starts and stops its server.
struct Place {
    server: Server,
}

impl Place {
    fn new(lines: &str) -> Self {
        Self { server: Server::new(lines) }
    }

    fn dir(&self) -> PathBuf {
        self.server.config_file().parent().expect("a directory").to_owned()
    }

    fn pid_file(&self) -> PathBuf {
        self.server.data_dir().join("zookeeper_server.pid")
    }

    fn script(&self, action: &str) -> Output {
        let mut command = Command::new(binary());
        command.arg0("/opt/zk/bin/zkServer.sh").arg("--config").arg(self.dir()).arg(action);
        command.env("ZOO_LOG_DIR", self.dir().join("log")).env("USER", "operator").env_remove("JVMFLAGS");
        command.stdin(Stdio::null()).output().expect("the script runs")
    }

    fn start(&self) {
        let started = self.script("start");
        assert!(text(&started.stdout).ends_with("STARTED\n"), "{started:?}\n{}", self.out());
        eventually("the server serves", || self.server.mode());
    }

    fn stop(&self) {
        assert!(text(&self.script("stop").stdout).ends_with("STOPPED\n"));
        assert_eq!(self.server.mode(), None, "it still serves");
    }

    fn out_file(&self) -> PathBuf {
        let mut files = fs::read_dir(self.dir().join("log")).expect("a log directory").flatten();
        files.next().expect("a file").path()
    }

    fn out(&self) -> String {
        fs::read_to_string(self.out_file()).expect("a log")
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.pid_file().exists() {
            self.script("stop");
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn zkd() -> Command {
    let mut command = Command::new(binary());
    command.stdin(Stdio::null());
    command
}

/// A process of another program. It ends when this test ends, because then its input is closed.
fn other_program() -> Child {
    Command::new("cat").stdin(Stdio::piped()).spawn().expect("a process")
}

#[test]
fn a_stale_pid_file_never_stops_a_process_of_another_program() {
    let place = Place::new("");
    let mut other = other_program();
    fs::write(place.pid_file(), other.id().to_string()).expect("written");
    place.start();
    place.stop();
    fs::write(place.pid_file(), other.id().to_string()).expect("written");
    let stopped = place.script("stop");
    assert!(text(&stopped.stderr).contains("now belongs to"), "{stopped:?}");
    assert!(!place.pid_file().exists());
    assert!(other.try_wait().expect("a child").is_none(), "another program was ended");
    other.kill().and_then(|()| other.wait()).expect("a child");
}

#[test]
fn the_out_file_can_be_truncated_while_the_server_runs() {
    let place = Place::new("");
    place.start();
    let file = File::options().write(true).open(place.out_file()).expect("a log");
    assert!(file.metadata().expect("a file").len() > 0);
    file.set_len(0).expect("truncated");
    place.stop();
    assert!(place.out().contains("asked to stop") && !place.out().contains('\0'), "{:?}", place.out());
}

/// `super:secret`
const SUPER: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

#[test]
fn secrets_from_java_env_take_effect_and_stay_off_the_command_line() {
    let place = Place::new("");
    let lines = format!(
        "SERVER_JVMFLAGS=\"\n-Dzookeeper.maxCnxns=17\"\n\
         SERVER_JVMFLAGS+=\" -Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER}\"\n"
    );
    fs::write(place.dir().join("java.env"), lines).expect("written");
    place.start();
    let pid = fs::read_to_string(place.pid_file()).expect("a pid");
    let command_line = text(&fs::read(format!("/proc/{pid}/cmdline")).expect("it runs"));
    assert!(command_line.contains("maxCnxns=17") && !command_line.contains("super"), "{command_line}");
    let mut client = place.server.connect();
    client.set("/zookeeper/config", "x").expect_err("only the super user may do that");
    client.auth("digest", "super:secret").expect("known");
    client.set("/zookeeper/config", "x").expect("allowed");
    place.stop();
    fs::write(place.dir().join("java.env"), "if true; then\n").expect("written");
    let refused = place.script("start");
    assert!(!refused.status.success() && text(&refused.stderr).contains("java.env"), "{refused:?}");
    assert!(!place.pid_file().exists());
}

#[test]
fn passwords_are_removed_from_the_process_list() {
    let server = Server::new("");
    let mut command = zkd();
    command.arg("--config").arg(server.config_file()).args([
        "--set",
        "ssl.keyStore.password=hush",
        "--set",
        "maxCnxns=7",
    ]);
    let mut process = command.stderr(Stdio::null()).spawn().expect("zkd starts");
    eventually("the server serves", || server.mode());
    let command_line = text(&fs::read(format!("/proc/{}/cmdline", process.id())).expect("it runs"));
    process.kill().and_then(|()| process.wait()).expect("a child");
    assert!(command_line.contains("maxCnxns=7") && !command_line.contains("hush"), "{command_line}");
}

#[test]
fn a_login_is_removed_from_the_process_list_and_still_applies() {
    let server = Server::standalone("");
    let address = server.client_address().to_string();
    let mut owner = server.connect();
    owner.create("/a", "").expect("created");
    let acl = format!("digest:{}:cdrwa", digest_id(b"ann:hush"));
    assert!(zkd().args(["cli", "-server", &address, "setAcl", "/a", &acl]).output().expect("runs").status.success());
    let export = |login: &str| zkd().args(["export", &address, "/a", "--auth", login]).output().expect("zkd runs");
    assert!(export("digest:ann:hush").status.success() && !export("digest:ann:other").status.success());

    // It waits for its input.
    let mut command = zkd();
    command.args(["import", "-", "--server", &address, "--auth", "digest:ann:hush", "--auth=digest:bob:hush"]);
    let mut process = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("zkd starts");
    eventually("the passwords are gone", || {
        let command_line = text(&fs::read(format!("/proc/{}/cmdline", process.id())).expect("it runs"));
        (command_line.contains(&address) && !command_line.contains("hush")).then_some(())
    });
    process.kill().and_then(|()| process.wait()).expect("a child");
}

#[test]
fn database_files_are_not_readable_for_other_users() {
    let mut server = Server::standalone("");
    server.connect().create("/a", "x").expect("created");
    server.stop();
    let files: Vec<_> = fs::read_dir(server.data_dir().join("version-2")).expect("data").flatten().collect();
    for file in &files {
        let mode = file.metadata().expect("a file").permissions().mode();
        assert_eq!(mode & 0o027, 0, "{} has mode {mode:o}", file.path().display());
    }
    assert!(files.len() >= 2, "{files:?}");
}

#[test]
fn a_closed_output_pipe_is_no_error() {
    let server = Server::new("");
    fs::create_dir(server.data_dir().join("version-2")).expect("a new directory");
    for words in [&["migrate", "check"][..], &["migrate", "check", "--json"], &["status"]] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = zkd();
        command.args(words).arg("--config").arg(server.config_file()).stdout(writer);
        let ended = command.stderr(Stdio::piped()).output().expect("zkd runs");
        assert!(!text(&ended.stderr).contains("panicked"), "{words:?}: {ended:?}");
        assert!(ended.status.code().is_some_and(|code| code < 3), "{words:?}: {ended:?}");
    }
}

#[test]
fn the_script_reads_options_as_java_does_or_starts_no_server() {
    let place = Place::new("jute.maxbuffer=5000\nsnapCount=7\n");
    let options = place.dir().join("jvm.options");
    fs::write(&options, "-Djute.maxbuffer=8000 -Dzookeeper.snapCount=9 # -Dzookeeper.skipACL=yes").expect("written");
    let print_command = |name: &str, value: &str| {
        zkd()
            .arg("server")
            .arg("--config")
            .arg(place.dir())
            .arg("print-cmd")
            .arg(place.server.config_file())
            .env(name, value)
            .output()
            .expect("zkd runs")
    };
    let quoted = print_command("JAVA_TOOL_OPTIONS", "\"-Dzookeeper.enforce.auth.enabled=true\"");
    assert!(text(&quoted.stdout).contains("zookeeper.enforce.auth.enabled=true"), "{quoted:?}");
    let in_file = text(&print_command("SERVER_JVMFLAGS", &format!("@{}", options.display())).stdout);
    assert!(in_file.contains("jute.maxbuffer=8000"), "Apache ignores that line: {in_file}");
    assert!(!in_file.contains("snapCount") && !in_file.contains("skipACL"), "{in_file}");
    let missing = print_command("SERVER_JVMFLAGS", "@/no/such.options");
    assert!(!missing.status.success() && text(&missing.stderr).contains("/no/such.options"), "{missing:?}");
}

#[test]
fn zkd_refuses_to_start_beside_java_data_whose_directory_name_is_encoded_differently() {
    let server = Server::new("");
    let (ours, theirs) = (server.data_dir().join("données"), server.data_dir().join("donnÃ©es"));
    fs::create_dir_all(theirs.join("version-2")).expect("a new directory");
    fs::write(theirs.join("version-2/log.1"), "").expect("written");
    server.configure(&format!("dataDir={}\n", ours.display()));
    let refused = zkd().arg("--config").arg(server.config_file()).output().expect("zkd runs");
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(text(&refused.stderr).contains("donnÃ©es, because Apache servers"), "{refused:?}");
}

/// Runs the entry point of the container image with temporary directories, and with the command `env`.
fn container(root: &Path, variables: &[(&str, &str)]) -> Output {
    in_container(root, variables, &["env"])
}

fn in_container(root: &Path, variables: &[(&str, &str)], words: &[&str]) -> Output {
    let mut command = zkd();
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    for name in ["CONF", "DATA", "DATA_LOG", "LOG"] {
        let dir = root.join(name);
        fs::create_dir_all(&dir).expect("a directory");
        command.env(format!("ZOO_{name}_DIR"), dir);
    }
    command.envs(variables.iter().copied()).arg("container").args(words).output().expect("zkd runs")
}

#[test]
fn container_variables_enable_authentication_and_files_stay_private() {
    let root = tempfile::tempdir().expect("a directory");
    let user = [("ZOO_ENABLE_AUTH", "yes"), ("ZOO_SERVER_USERS", "app"), ("ZOO_SERVER_PASSWORDS", "s3cret")];
    let refused = container(root.path(), &user[..1]);
    assert!(!refused.status.success() && text(&refused.stderr).contains("ZOO_SERVER_USERS"), "{refused:?}");
    assert!(!root.path().join("CONF/zoo.cfg").exists());
    let good = container(root.path(), &user);
    assert!(good.status.success(), "{good:?}");
    for (name, part) in [("zoo.cfg", "sessionRequireClientSASLAuth=true"), ("zoo_jaas.conf", "\"user_app\"=\"s3cret\"")]
    {
        let file = root.path().join("CONF").join(name);
        assert!(fs::read_to_string(&file).expect("written").contains(part), "{name}");
        assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o7777 & !0o640, 0, "{name}");
    }
    assert!(container(root.path(), &user).status.success(), "a restart finds its files");
    fs::write(root.path().join("CONF/zoo.cfg"), "clientPort=2181\n").expect("written");
    let other = container(root.path(), &user);
    assert!(!other.status.success() && text(&other.stderr).contains("already exists and does not set it"), "{other:?}");
}

#[test]
fn container_passwords_also_apply_to_a_mounted_zoo_cfg() {
    let user = [("ZOO_ENABLE_AUTH", "yes"), ("ZOO_SERVER_USERS", "app"), ("ZOO_SERVER_PASSWORDS", "s3cret")];
    for (file, own, is_used) in [
        ("zoo.cfg", "", true),
        ("zoo.cfg", "java.security.auth.login.config=/mine", false),
        ("java.env", "JVMFLAGS=-Djava.security.auth.login.config=/mine", false),
        ("java.env", "# JVMFLAGS=-Djava.security.auth.login.config=/mine", true),
        ("java.env", "SERVER_JVMFLAGS=-Xmx1g", true),
        ("zookeeper-env.sh", "SERVER_JVMFLAGS=-Djava.security.auth.login.config=/mine", false),
    ] {
        let root = tempfile::tempdir().expect("a directory");
        let conf = root.path().join("CONF");
        fs::create_dir(&conf).expect("a directory");
        let (config, provider) = (conf.join("zoo.cfg"), "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        fs::write(&config, format!("dataDir=/none\nauthProvider.1={provider}\nsessionRequireClientSASLAuth=true\n"))
            .expect("written");
        let earlier = fs::read_to_string(conf.join(file)).unwrap_or_default();
        fs::write(conf.join(file), earlier + own).expect("written");
        let started = container(root.path(), &user);
        assert!(started.status.success(), "{started:?}");
        let jaas = conf.join("zoo_jaas.conf");
        assert!(!is_used || fs::read_to_string(&jaas).expect("written").contains("s3cret"));
        // The error names the file that applies.
        fs::write(jaas, "broken").expect("written");
        let checked =
            in_container(root.path(), &user, &["zkd", "migrate", "check", "--config", config.to_str().unwrap()]);
        assert!(text(&checked.stdout).contains(if is_used { "zoo_jaas.conf" } else { "/mine" }), "{own}: {checked:?}");
    }
}

#[test]
fn a_new_server_takes_its_own_line_from_zoo_cfg_bak_if_the_dynamic_file_lacks_it() {
    let mut server = Server::new("");
    let (config, own) = (server.config_file(), server.member_line(Sid(4)));
    let members = config.with_file_name("zoo.cfg.dynamic.100000000");
    let others = [Server::new(""), Server::new("")];
    let lines: String = (1..).zip(&others).map(|(sid, other)| other.member_line(Sid(sid))).collect();
    fs::write(server.data_dir().join("myid"), "4").expect("written");
    fs::write(&members, lines).expect("written");
    let lines = format!("initLimit=5\nsyncLimit=2\nreconfigEnabled=true\ndynamicConfigFile={}\n", members.display());
    server.configure(&lines);
    let refused = zkd().arg("--config").arg(&config).output().expect("zkd runs");
    assert!(!refused.status.success() && text(&refused.stderr).contains("zoo.cfg.bak"), "{refused:?}");
    fs::write(config.with_file_name("zoo.cfg.bak"), own).expect("written");
    let refused =
        zkd().arg("--config").arg(&config).args(["--set", "reconfigEnabled=false"]).output().expect("zkd runs");
    assert!(text(&refused.stderr).contains("but the configuration has no server."), "{refused:?}");
    server.launch();
    eventually("it looks for a leader", || server.four_letter_word("srvr").ok());
    server.kill();
}
