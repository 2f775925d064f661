//! Every protection against every maintenance action: it holds, or the command or `zkd status` says that it does not.

use std::fs;

use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use zkd_core::database::auth::SavedSettings;
use zkd_core::wire::ids::SessionId;
use zkd_io::security::tls::ClientTls;

use crate::support::eventually;
use crate::support::site::{Site, said};

/// As messages name them.
const PROTECTIONS: [&str; 5] = ["rule", "revocation", "password", "quota", "session secret"];

struct ProtectedSite {
    site: Site,
    first_login: String,
}

impl ProtectedSite {
    /// The backup `early` is older than all protections.
    fn start() -> Self {
        let site = Site::start("--setting sessionSecret=none");
        let first_login =
            fs::read_to_string(site.client_file("admin").with_file_name("super.auth")).unwrap().trim().to_owned();
        for line in [
            "cert client other",
            "cert client stolen --superuser",
            "cli create /kafka",
            "backup early",
            "app add kafka --path /kafka --max-bytes 9B",
            "cert revoke stolen",
            "config password",
            &format!("config set sessionSecret={:032} --force", 7),
        ] {
            site.succeed(line);
        }
        Self { site, first_login }
    }

    fn has_secret_passwords(&self, id: u8) -> bool {
        let (tls, address) =
            (ClientTls::new(&self.site.client_config("other").tls).unwrap(), self.site.client_address(id));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut request = [0; 49];
        (request[3], request[18], request[31]) = (45, 40, 16);
        let connect = async || {
            let socket = tokio::net::TcpStream::connect(address).await.ok()?;
            let (mut stream, mut response) = (tls.connect(socket, &self.site.host(id).name()).await.ok()?, [0; 40]);
            stream.write_all(&request).await.and(stream.flush().await).ok()?;
            stream.read_exact(&mut response).await.ok().map(|_| response)
        };
        let response = eventually("a session", || runtime.block_on(connect()));
        let session = SessionId(i64::from_be_bytes(response[12..20].try_into().unwrap()));
        response[24..] != zkd_core::database::session::password(session)
    }

    /// Which of the `PROTECTIONS` hold at a member.
    fn holding(&self, id: u8) -> [bool; 5] {
        let (site, address) = (&self.site, self.site.client_endpoint(id));
        let cli = |client, line| said(&site.run_as(client, &format!("cli -server {address} {line}")));
        let works = |client, more: &str| {
            site.run_as(client, &format!("config get maxCnxns --member {id} --server {address}{more}")).status.success()
        };
        [
            cli("other", "get /kafka").contains("Insufficient permission"),
            !works("stolen", ""),
            !works("admin", &format!(" --auth {}", self.first_login)),
            cli("kafka", "create -e -s /kafka/large 0123456789").contains("Quota has exceeded"),
            self.has_secret_passwords(id),
        ]
    }

    /// `printed` is what the action has printed, and `lost` names what it is known to end.
    #[track_caller]
    fn check(&self, action: &str, printed: &str, lost: &[&str]) {
        self.site.wait_until_healthy();
        let mut failing = Vec::new();
        for id in self.site.servers.keys() {
            failing.extend(
                PROTECTIONS.into_iter().zip(self.holding(*id)).filter(|(_, holds)| !holds).map(|(name, _)| name),
            );
        }
        assert_eq!(
            PROTECTIONS.into_iter().filter(|name| failing.contains(name)).collect::<Vec<_>>(),
            lost,
            "{action}: {printed}"
        );
        if !lost.is_empty() {
            let told = printed.to_owned() + &said(&self.site.run_as("admin", "status"));
            assert!(lost.iter().all(|name| told.contains(name)), "{action}: {told}");
        }
    }

    fn run(&self, line: &str) -> String {
        said(&self.site.run_as("admin", line))
    }

    /// Runs a command with the files of all stopped members.
    fn offline(&mut self, line: &str) -> String {
        let ids: Vec<_> = self.site.servers.keys().copied().collect();
        ids.iter().for_each(|id| self.site.stop(*id, Signal::KILL));
        let files: Vec<_> = ids.iter().map(|id| format!("--config installed/{id}/zoo.cfg")).collect();
        let printed = self.site.succeed(&format!("{line} {}", files.join(" ")));
        ids.iter().for_each(|id| self.site.launch(*id));
        printed
    }

    fn reload_with(&self, id: u8, line: &str) -> String {
        let file = self.site.path(&format!("installed/{id}/zoo.cfg"));
        fs::write(&file, format!("{}\n{line}\n", fs::read_to_string(&file).unwrap())).unwrap();
        self.site.succeed(&format!("reload --pid {}", self.site.servers[&id].id()))
    }
}

#[test]
#[ignore = "slow"]
fn each_protection_outlasts_each_maintenance_action_or_is_named() {
    let mut it = ProtectedSite::start();
    it.check("nothing", "", &[]);
    it.check("a recursive change of ACLs", &it.site.succeed("cli setAcl -R / world:anyone:cdrwa"), &[]);
    it.check(
        "a deletion",
        &(it.run("cli deleteall /zookeeper/settings") + &it.run("cli delete /zookeeper/settings/values")),
        &[],
    );
    fs::write(it.site.path("all.jsonl"), it.site.run_as("admin", "export /").stdout).unwrap();
    it.check("an import", &it.site.succeed("import all.jsonl"), &[]);

    it.site.stop(3, Signal::KILL);
    ["data/3", "installed/3"].into_iter().for_each(|dir| fs::remove_dir_all(it.site.path(dir)).unwrap());
    let printed = it.site.install("cert reinstall 3");
    it.site.launch(3);
    it.check("a reinstallation", &printed, &[]);

    let printed = it.offline("recover --backup early --yes");
    it.check("a recovery", &printed, &[]);
    let printed = it.offline("restore early --force");
    it.check("a restore", &printed, &["quota"]);
    it.site.succeed("app add kafka --max-bytes 9B --force");

    let steps = it.site.install(&format!("cert server {}", it.site.host(4).name()));
    it.site.launch(4);
    let add = steps
        .lines()
        .find_map(|line| line.trim().strip_prefix("zkd ").filter(|line| line.starts_with("member add")))
        .unwrap();
    it.check("a new member", &it.site.succeed(&format!("{add} --wait 60s")), &[]);

    it.check("a reload", &it.reload_with(1, "maxCnxns=99"), &[]);
    // Older releases ignore the settings in the same way; tests/system/mixed/shared_settings.py runs them.
    let printed = it.reload_with(1, "sharedSettings.ignore=*");
    it.check("a member that ignores them", &printed, &["rule", "revocation", "password", "session secret"]);
    assert!(it.run("app list").contains("Server 1 does not enforce the shared rules"));
    it.reload_with(1, "sharedSettings.ignore=");

    let printed = it.offline("restore early --force --old-protections");
    it.site.wait_until_healthy();
    assert!(printed.lines().any(|line| line.contains("revokedClient.") && line.contains(" goes back: ")), "{printed}");
    assert!(printed.contains("this revocation is undone") && it.holding(1) == [false; 5], "{printed}");
}

#[test]
fn a_revocation_that_a_survivor_gains_does_not_go_back() {
    let mut site = Site::start("");
    site.succeed("cert client stolen --superuser");
    site.succeed("config set maxCnxns=99");
    eventually("server 1 has saved its copy", || site.path("data/1/version-2/sharedSettings").exists().then_some(()));
    site.stop(1, Signal::TERM);
    eventually("a leader", || site.run_as("admin", "cli sync /").status.success().then_some(()));
    site.succeed("cert revoke stolen --force");
    [2, 3].into_iter().for_each(|id| site.stop(id, Signal::TERM));

    site.succeed("recover --config installed/2/zoo.cfg --yes");
    fs::write(site.path("archive"), site.run_as("admin", "recover --config installed/2/zoo.cfg --send").stdout)
        .unwrap();
    let mut receive = site.command_as("admin", "recover --config installed/1/zoo.cfg --receive 1 --yes");
    let printed = said(&receive.stdin(fs::File::open(site.path("archive")).unwrap()).output().unwrap());
    assert!(printed.contains(" changes: (not set) -> ") && !printed.contains("goes back"), "{printed}");
}

#[test]
fn a_survivor_that_gives_up_its_transactions_keeps_its_revocations() {
    let mut site = Site::start("");
    site.succeed("cert client stolen --superuser");
    let is_admitted = |site: &Site, id| {
        let address = site.client_endpoint(id);
        site.run_as("stolen", &format!("config get maxCnxns --member {id} --server {address}")).status.success()
    };
    assert!(is_admitted(&site, 1));
    site.stop(1, Signal::TERM);
    eventually("a leader", || site.run_as("admin", "cli sync /").status.success().then_some(()));
    site.succeed("cert revoke stolen --force");
    [2, 3].into_iter().for_each(|id| site.stop(id, Signal::TERM));

    site.succeed("recover --config installed/1/zoo.cfg --yes");
    fs::write(site.path("archive"), site.run_as("admin", "recover --config installed/1/zoo.cfg --send").stdout)
        .unwrap();
    for id in [2, 3] {
        let mut receive =
            site.command_as("admin", &format!("recover --config installed/{id}/zoo.cfg --receive {id} --yes"));
        let output = receive.stdin(fs::File::open(site.path("archive")).unwrap()).output().unwrap();
        assert!(output.status.success() && said(&output).contains("stays as it is there"), "{}", said(&output));
    }
    [1, 2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_until_healthy();
    eventually("the key is refused", || [1, 2, 3].into_iter().all(|id| !is_admitted(&site, id)).then_some(()));
}

#[test]
fn a_member_that_has_missed_changes_does_not_undo_them_after_a_restore() {
    let mut site = Site::start("");
    for line in ["backup early", "config password", "config set admin.operators=x509:CN=former"] {
        site.succeed(line);
    }
    site.stop(1, Signal::TERM);
    eventually("a leader", || site.run_as("admin", "cli sync /").status.success().then_some(()));
    site.succeed("config password --force");
    site.succeed("config unset admin.operators");
    [2, 3].into_iter().for_each(|id| site.stop(id, Signal::TERM));
    for id in [1, 2, 3] {
        site.succeed(&format!("restore early --force --config installed/{id}/zoo.cfg"));
        site.launch(id);
    }
    site.wait_until_healthy();
    for id in [1, 2, 3] {
        let file = site.path(&format!("data/{id}/version-2")).join(SavedSettings::FILE);
        let saved = || SavedSettings::parse(&fs::read(&file).unwrap()).unwrap();
        eventually("the member has stored what it kept", || saved().kept.is_none().then_some(()));
    }
    eventually("the newest password and operators", || {
        let output = site.run_as("admin", "config list");
        (output.status.success() && !said(&output).contains("admin.operators")).then_some(())
    });
}

fn is_operator_at(site: &Site, client: &str, id: u8) -> bool {
    let line = format!("config get maxCnxns --member {id} --server {}", site.client_endpoint(id));
    site.run_as(client, &line).status.success()
}

/// The key of the only revocation.
fn revocation_key(site: &Site) -> Option<String> {
    let list = said(&site.run_as("admin", "config list"));
    list.split_whitespace().find(|word| word.starts_with("revokedClient.")).map(str::to_owned)
}

#[test]
fn a_member_that_joins_late_does_not_bring_back_a_lifted_revocation() {
    let mut site = Site::start("");
    for line in ["cert client ann --superuser", "backup early", "cert revoke ann"] {
        site.succeed(line);
    }
    let key = revocation_key(&site).unwrap();
    for id in [1, 2, 3] {
        site.stop(id, Signal::TERM);
    }
    for id in [1, 2, 3] {
        site.succeed(&format!("restore early --force --config installed/{id}/zoo.cfg"));
    }
    [1, 2].into_iter().for_each(|id| site.launch(id));
    eventually("it is lifted", || site.run_as("admin", &format!("config unset {key}")).status.success().then_some(()));
    site.launch(3);
    site.wait_until_healthy();
    eventually("ann is admitted", || [1, 2, 3].into_iter().all(|id| is_operator_at(&site, "ann", id)).then_some(()));
    assert_eq!(revocation_key(&site), None);
}

#[test]
fn what_a_late_member_has_kept_is_named_once_an_operator_has_changed_the_protections() {
    let mut site = Site::start("");
    for line in ["cert client ann --superuser", "backup early", "cert revoke ann"] {
        site.succeed(line);
    }
    for id in [1, 2, 3] {
        site.stop(id, Signal::TERM);
    }
    for id in [1, 2] {
        fs::remove_dir_all(site.path(&format!("data/{id}/version-2"))).unwrap();
    }
    for id in [1, 2, 3] {
        site.succeed(&format!("restore early --force --config installed/{id}/zoo.cfg"));
    }
    [1, 2].into_iter().for_each(|id| site.launch(id));
    let set = "config set superUser=bob --force";
    eventually("a change", || site.run_as("admin", set).status.success().then_some(()));
    site.launch(3);
    let advice = "differ from the ensemble's (revocations, operators). Store them with `zkd config adopt`";
    eventually("a warning", || said(&site.run_as("admin", "status")).contains(advice).then_some(()));
    assert!(is_operator_at(&site, "ann", 1) && !is_operator_at(&site, "ann", 3));

    assert!(site.succeed("config adopt --dry-run").contains("Server 3: Would store revokedClient.ann"));
    assert!(is_operator_at(&site, "ann", 1));
    let printed = site.succeed("config adopt");
    assert!(printed.contains("superUser still differs: bob in the ensemble, (not set) on this member"), "{printed}");
    assert!(!is_operator_at(&site, "ann", 1));
    site.succeed("config adopt --discard");
    site.wait_until_healthy();
    assert!(!is_operator_at(&site, "ann", 3) && site.succeed("config get superUser").contains("bob"));
}

#[test]
#[ignore = "slow"]
fn a_refresh_from_another_ensemble_leaves_the_protections_as_they_are() {
    let mut staging = ProtectedSite::start();
    let production = Site::start("");
    production.succeed("config set superUser=bob");
    production.succeed("backup nightly");
    std::os::unix::fs::symlink(production.path("nightly"), staging.site.path("nightly")).unwrap();
    let printed = staging.offline("restore nightly --force");
    assert!(printed.contains("superUser of the source does not apply"), "{printed}");
    staging.site.wait_until_healthy();
    assert!(!is_operator_at(&staging.site, "stolen", 1));
    assert!(!staging.run("config list").contains("bob"));
}

/// The superuser's login in the client configuration.
fn super_login(site: &Site) -> String {
    fs::read_to_string(site.client_file("admin").with_file_name("super.auth")).unwrap().trim().to_owned()
}

fn is_operator_with(site: &Site, login: &str) -> bool {
    site.run_as("admin", &format!("config get maxCnxns --auth {login}")).status.success()
}

#[test]
fn staging_keeps_the_password_of_its_configuration_in_every_refresh() {
    let [mut production, mut staging] = [(); 2].map(|()| Site::start_servers(1, ""));
    [&production, &staging].into_iter().for_each(Site::wait_until_running_members_serve);
    std::os::unix::fs::symlink(production.path("nightly"), staging.path("nightly")).unwrap();
    for change in ["config set superUser=bob", "config set enforceQuota=true", "config set maxCnxns=77"] {
        for line in [change, "config password", "backup nightly"] {
            production.succeed(line);
        }
        staging.stop(1, Signal::TERM);
        let printed = staging.succeed("restore nightly --force --config installed/1/zoo.cfg");
        assert!(printed.contains("superUser of the source does not apply"), "{printed}");
        staging.launch(1);
        eventually("its own password applies", || is_operator_with(&staging, &super_login(&staging)).then_some(()));
        assert!(!is_operator_with(&staging, &super_login(&production)), "{printed}");
        assert!(!staging.succeed("config list").contains("bob"));
    }
    assert!(staging.succeed("config get maxCnxns").contains("77"));

    // That staging has no shared password is not meant for production.
    staging.succeed("backup clone");
    std::os::unix::fs::symlink(staging.path("clone"), production.path("clone")).unwrap();
    production.stop(1, Signal::TERM);
    production.succeed("restore clone --force --config installed/1/zoo.cfg");
    production.launch(1);
    eventually("its shared password stays", || is_operator_with(&production, &super_login(&production)).then_some(()));
}

#[test]
fn empty_hosts_at_other_addresses_must_be_told_whose_password_applies() {
    let [production, mut other] = [(); 2].map(|()| Site::start_servers(1, ""));
    [&production, &other].into_iter().for_each(Site::wait_until_running_members_serve);
    production.succeed("config password");
    production.succeed("backup nightly");
    std::os::unix::fs::symlink(production.path("nightly"), other.path("nightly")).unwrap();
    let logins = [super_login(&production), super_login(&other)];
    for (whose, expected) in [("source", [true, false]), ("target", [false, true])] {
        other.stop(1, Signal::TERM);
        fs::remove_dir_all(other.path("data/1/version-2")).unwrap();
        let restore = "restore nightly --config installed/1/zoo.cfg";
        let refused = other.run_as("admin", restore);
        assert!(!refused.status.success() && said(&refused).contains("nothing was changed"), "{}", said(&refused));
        other.succeed(&format!("{restore} --operators {whose}"));
        other.launch(1);
        eventually(whose, || {
            (logins.each_ref().map(|login| is_operator_with(&other, login)) == expected).then_some(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_restore_onto_rebuilt_hosts_keeps_the_protections_of_the_backup() {
    let mut it = ProtectedSite::start();
    it.site.succeed("backup late");
    for id in [1, 2, 3] {
        it.site.stop(id, Signal::KILL);
        fs::remove_dir_all(it.site.path(&format!("data/{id}/version-2"))).unwrap();
        fs::write(it.site.path(&format!("data/{id}/initialize")), "").unwrap();
    }
    [1, 2, 3].into_iter().for_each(|id| it.site.launch(id));
    let set = format!("config set maxClientCnxns=200 --auth {}", it.first_login);
    eventually("a setting", || it.site.run_as("admin", &set).status.success().then_some(()));
    // A loopback address does not identify a host.
    let has_names = it.site.host(1).name().ends_with("localhost");
    let printed =
        it.offline(if has_names { "restore late --force" } else { "restore late --force --operators source" });
    assert!(!printed.contains("undone"), "{printed}");
    it.check("a restore", &printed, &[]);
}

#[test]
fn the_check_says_whether_sessions_outlast_a_rollback() {
    let site = Site::start("");
    let warns =
        || said(&site.run_as("admin", "migrate check --config installed/1/zoo.cfg")).contains("sessions expire");
    assert!(warns());
    site.succeed("config set sessionSecret=none --force");
    eventually("no warning", || (!warns()).then_some(()));
}

#[test]
fn an_operator_gets_in_on_the_host_and_past_a_full_client_port() {
    let ProtectedSite { site, .. } = ProtectedSite::start();
    site.succeed("config set maxCnxns=1 --force");
    let _sessions = [1, 2, 3].map(|_| site.connect("other"));
    site.succeed("config unset maxCnxns");

    fs::remove_dir_all(site.path("zkd-ensemble")).unwrap();
    let mut on_host = site.command_as("admin", "config password --server installed/2/zoo.cfg");
    let output = on_host.env_remove("ZKD_CLIENT_CONFIGURATION").output().unwrap();
    assert!(output.status.success() && said(&output).contains("The new login is"), "{}", said(&output));
    eventually("the log names the user", || site.log(2).contains("user=\"uid:").then_some(()));
}

#[test]
fn a_key_is_replaced_without_an_outage() {
    let site = Site::start("");
    site.succeed("cert client ann --superuser");
    let key = site.client_file("ann").with_file_name("client.pem");
    let stolen = fs::read(&key).unwrap();
    site.succeed("cert renew ann");
    let session = site.connect("ann");
    session.create("/lock", None, zkd_client::CreateMode::Ephemeral).wait().unwrap();
    site.succeed("cert revoke ann --older");
    assert_eq!(eventually("its session is back", || session.get_ephemerals("/").wait().ok()), ["/lock"]);
    fs::write(key, stolen).unwrap();
    assert!(!site.run_as("ann", "config list").status.success());
}

#[test]
fn a_command_that_revokes_names_its_victims_and_readmits_nobody() {
    let site = Site::start("");
    site.succeed("cert client ann --superuser");
    let _old_session = site.connect("ann");
    // A revocation tells certificates apart by the second.
    let issued = jiff::Timestamp::now().as_second();
    eventually("the next second", || (jiff::Timestamp::now().as_second() > issued).then_some(()));
    site.succeed("cert renew ann");
    let _new_session = site.connect("ann");
    let inventory = site.path("zkd-ensemble/ca/ensemble.toml");
    let second_copy = fs::read(&inventory).unwrap();
    let victims = |line: &str| said(&site.run_as("admin", line)).matches("This cuts off the client at").count();
    assert_eq!(victims("cert revoke ann --older --dry-run"), 1);
    assert_eq!(victims("cert revoke ann --dry-run"), 2);
    assert_eq!((revocation_key(&site), fs::read(&inventory).unwrap()), (None, second_copy.clone()));

    site.succeed("cert revoke ann");
    fs::write(&inventory, second_copy).unwrap();
    assert!(site.succeed("cert revoke ann --older").contains("wider revocation is already in force"));
    let key = revocation_key(&site).unwrap();
    // As the command of 0.4.0 asks for it.
    let mut shorten = site.command_as("admin", &format!("config set --force {key}"));
    let output = shorten.arg("2020-01-01T00:00:00Z for x509:CN=ann,OU=operators").output().unwrap();
    assert!(!output.status.success() && said(&output).contains("would readmit"), "{}", said(&output));
    let output = site.run_as("admin", "config unset revokedClient.ann");
    assert!(!output.status.success() && said(&output).contains(&key), "{}", said(&output));
    assert!(!is_operator_at(&site, "ann", 1));

    site.succeed(&format!("config unset {key}"));
    assert!(is_operator_at(&site, "ann", 1));
    let output = site.run_as("admin", "cert --dir lost revoke x509:CN=ann");
    assert!(!output.status.success() && said(&output).contains("no connected client has exactly"), "{}", said(&output));
    site.succeed("cert --dir lost revoke x509:CN=ann,OU=operators --force");
    assert!(!is_operator_at(&site, "ann", 1) && is_operator_at(&site, "admin", 1));
    assert_eq!(revocation_key(&site), Some(key), "it is lifted like a revocation by name");
}
