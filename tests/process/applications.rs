//! `zkd app` and `zkd cert revoke`.

use std::fs;
use std::process::Stdio;

use rustix::process::Signal;
use serde_json::{Value, json};
use zkd_client::{CreateMode, Watch};
use zkd_core::database::auth::digest_id;
use zkd_core::wire::proto::ErrorCode;

use crate::support::site::{Site, said};
use crate::support::{ADMIN_SERVER, Server, eventually, zkd};

fn site() -> Site {
    Site::start("--setting audit.enable=true")
}

fn logs(site: &Site) -> String {
    (1..=3).map(|id| site.log(id)).collect()
}

#[test]
#[ignore = "slow"]
fn an_application_is_set_up_listed_and_locked_out() {
    let mut site = site();
    site.succeed("app add orders --path /apps/orders --dry-run");
    assert!(!site.client_file("orders").exists());
    let mut add =
        site.command_as("admin", "app add orders --path /apps/orders/ --max-znodes 2 --max-bytes 1K --rate 500");
    let added = said(&add.env_remove("ZKD_CLIENT_CONFIGURATION").output().unwrap());
    assert!(added.contains(&format!("{}/apps/orders\n", site.client_endpoint(3))), "{added}");
    assert!(said(&site.run_as("admin", "app add reports --path /apps")).contains("orders has /apps/orders"));
    assert!(
        said(&site.run_as("admin", "app add ann --path /ann --identity x509:CN=ann,OU=operators"))
            .contains("is an operator")
    );
    site.succeed("app add reports --path /apps/reports --read-path /apps/orders");

    let [orders, reports] = ["orders", "reports"].map(|name| site.connect(name));
    let create = |path, mode| orders.create(path, Some(b"data"), mode).wait();
    create("/apps/orders/lock", CreateMode::Ephemeral).unwrap();
    assert!(create("/apps/orders/more", CreateMode::Persistent).unwrap_err().is(ErrorCode::QUOTA_EXCEEDED));
    assert!(reports.delete("/apps/orders/lock", -1).wait().unwrap_err().is(ErrorCode::NO_AUTH));
    let list: Value = serde_json::from_str(&site.succeed("app list --json")).unwrap();
    let (first, second) = (&list["applications"][0], &list["applications"][1]);
    let usage = json!({"path": "/apps/orders", "znodes": 2, "bytes": 4, "is_partial": false, "max_znodes": 2, "max_bytes": 1024});
    assert_eq!(first["subtrees"][0], usage);
    assert_eq!([&first["sessions"], &first["max_rate"], &second["violations"]], [1, 500, 1]);

    site.install("cert renew");
    for id in 1..=3 {
        site.stop(id, Signal::TERM);
        site.launch(id);
        site.wait_until_healthy();
    }
    assert_eq!(eventually("its session is back", || orders.get_ephemerals("/").wait().ok()), ["/apps/orders/lock"]);
    site.succeed("app remove orders");
    assert!(orders.get_data("/apps/orders", Watch::No).wait().unwrap_err().is(ErrorCode::CONNECTION_LOSS));
    eventually("a refusal", || logs(&site).contains("its application was removed").then_some(()));
    eventually("the data are still there", || reports.get_data("/apps/orders", Watch::No).wait().ok());
}

#[test]
fn an_operator_is_audited_by_name_and_revoked_alone() {
    let site = site();
    let last = site.run_as("admin", "cert revoke admin");
    assert!(String::from_utf8_lossy(&last.stderr).contains("no other operator"), "{last:?}");
    site.succeed("cert client ann --superuser");
    site.succeed("cert client backup --superuser");
    let key = site.client_file("ann").with_file_name("client.pem");
    let (session, leaked) = (site.connect("ann"), fs::read(&key).unwrap());
    site.succeed("cert renew ann");
    assert!(site.run_as("ann", "config set maxCnxns=99").status.success());
    eventually("an audit line", || {
        logs(&site).lines().find(|line| line.contains("operation=config_set") && line.contains("CN=ann,")).map(drop)
    });
    let output = fs::File::create(site.path("trace")).unwrap();
    let mut trace =
        site.command_as("ann", "trace /traced --duration 1h").stdout(output).stderr(Stdio::null()).spawn().unwrap();
    eventually("the trace runs", || {
        session.exists("/traced", Watch::No).wait().unwrap();
        fs::read_to_string(site.path("trace")).unwrap().contains("exists").then_some(())
    });

    site.succeed("cert revoke ann");
    assert!(session.exists("/", Watch::No).wait().is_err());
    eventually("the trace ends", || trace.try_wait().unwrap());
    trace.wait().unwrap();
    let works = |name| site.run_as(name, "config list").status.success();
    site.succeed("cert renew");
    assert_eq!(["ann", "backup"].map(works), [false, true]);
    site.succeed("cert renew ann");
    assert!(works("ann"));
    fs::write(key, leaked).unwrap();
    assert!(!works("ann"));
}

#[test]
fn an_existing_login_is_first_reported_and_then_confined() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}sharedSettings=true\naudit.enable=true\n"));
    let run = |line: &str| {
        let output =
            zkd(&format!("{line} --server {} --timeout 20s", server.client_address()).split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {}", said(&output));
        said(&output)
    };
    let (mut client, id) = (server.connect(), digest_id(b"etl:secret"));
    let add = format!("app add etl --path /etl --identity digest:{id}");
    let added = run(&format!("{add} --report --max-znodes 9"));
    assert!(
        added.contains("Quotas are not enforced") && added.contains(&format!("{}/etl", server.client_address())),
        "{added}"
    );
    client.create("/etl/anonymous", "").unwrap();
    assert!(run("app list").contains("may not create /etl/anonymous"));
    run(&add);
    assert_eq!(client.get("/etl"), Err(ErrorCode::NO_AUTH));
    client.auth("digest", "etl:secret").unwrap();
    assert_eq!((client.get("/etl").is_ok(), client.get("/")), (true, Err(ErrorCode::NO_AUTH)));
    run("app remove etl");
    assert_eq!(client.get("/etl"), Err(ErrorCode::CONNECTION_LOSS));
    assert_eq!(server.connect().auth("digest", "etl:secret"), Err(ErrorCode::AUTH_FAILED));
    let (locked_out, secret) = ("no longer be locked out", format!("config set sessionSecret={:032}", 1));
    for (line, reason) in [(add, locked_out), ("app add etl".to_owned(), locked_out), (secret, "NEW,OLD")] {
        let output = zkd(&format!("{line} --server {}", server.client_address()).split(' ').collect::<Vec<_>>());
        assert!(!output.status.success() && said(&output).contains(reason), "{}", said(&output));
    }
    run("app add etl --force");
    assert_eq!(server.connect().auth("digest", "etl:secret"), Ok(()));
    run("app remove etl");
    run(&format!("config set sessionSecret={:032},none", 1));
    assert!(![run("app list"), run("config list"), server.log()].concat().contains(&id[4..24]));
}

#[test]
fn a_command_changes_only_what_it_names_and_report_covers_the_limits() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}sharedSettings=true\nenforceQuota=true\n"));
    let run = |line: &str| {
        said(&zkd(&format!("{line} --server {} --timeout 20s", server.client_address()).split(' ').collect::<Vec<_>>()))
    };
    let after = |line: &str| {
        let text = run(line);
        text.lines().find_map(|line| line.strip_prefix("After:  digest:etl; ")).expect(&text).to_owned()
    };
    let mut client = server.connect();
    client.auth("digest", "etl:secret").unwrap();
    client.create("/etl", &"x".repeat(2000)).unwrap();
    let add =
        format!("app add etl --path /etl --read-path /r --identity digest:{} --max-bytes 1K", digest_id(b"etl:secret"));
    assert!(run(&add).contains("already has 2000 bytes"));
    assert_eq!(
        after(&format!("{add} --rate 1 --report")),
        "/etl (quota: 1K); /r (read-only); 1 requests/s; mode report"
    );
    assert!((0..100).all(|_| client.set("/etl", &"x".repeat(2001)).is_ok()));
    assert!(run("app show etl").contains("exceeds the quota of /etl"));
    assert_eq!(
        after("app add etl --path /etl --path /jobs --rate 0"),
        "/etl (quota: 1K); /jobs (quota: 1K); /r (read-only); no rate limit; mode report"
    );
    assert!(run("app add etl --enforce").contains("already has 2001 bytes"));
    assert_eq!(
        after("app add etl --enforce --no-read-paths --max-bytes 4K"),
        "/etl (quota: 4K); /jobs (quota: 4K); no rate limit; mode enforce"
    );

    // Even a quota that is still below the usage may be raised.
    after("app add etl --max-bytes 1K --force");
    assert!(after("app add etl --max-bytes 1500B").starts_with("/etl (quota: 1500"));
    after("app add etl --max-bytes 4K");

    let login = "--auth digest:etl:secret";
    let file = server.config_file().with_file_name("etl.jsonl");
    fs::write(
        &file,
        run(&format!("export /etl {login}"))
            .lines()
            .filter(|line| line.starts_with('{'))
            .collect::<Vec<_>>()
            .join("\n")
            + "\n",
    )
    .unwrap();
    client.delete("/etl").unwrap();
    let imported = run(&format!("import {} {login}", file.display()));
    assert_eq!(client.get("/etl").expect(&imported).0.len(), 2001);

    assert_eq!(client.create("/jobs/large", &"x".repeat(5000)), Err(ErrorCode::QUOTA_EXCEEDED));
    // Until the server measures again, it may name /etl, which was full a moment ago.
    eventually("the list names it", || run("app list").contains("etl cannot write below /jobs").then_some(()));
    assert!(run("status --json").contains("whose quota"));
    run("config unset appRule.etl");
    client.create("/jobs/large", &"x".repeat(5000)).unwrap();
}

#[test]
fn a_rolling_restart_waits_for_the_members_and_not_for_a_full_quota() {
    let mut site = Site::start("");
    site.succeed("app add kafka --path /kafka --max-bytes 9B");
    let status = |site: &Site, options: &str| site.run_as("admin", &format!("status {options}"));
    eventually("a warning", || {
        site.run_as("kafka", "cli create -s /kafka/large 0123456789");
        said(&status(&site, "--json")).contains("quota").then_some(())
    });
    let output = status(&site, "--wait 30 --only-members");
    assert!(output.status.success() && said(&output).contains("is full"), "{}", said(&output));
    assert!(!status(&site, "--wait 1").status.success());
    site.stop(3, Signal::KILL);
    assert!(!status(&site, "--wait 1 --only-members").status.success());
}

#[test]
fn one_command_shows_who_can_get_in_and_no_secret() {
    let site = Site::start("");
    let deputy = digest_id(b"deputy:secret");
    for line in ["app add kafka --path /kafka", "cert client stolen", "cert revoke stolen"] {
        site.succeed(line);
    }
    site.succeed(&format!("config set admin.operators=digest:{deputy}"));
    let _sessions = [site.connect("kafka"), site.connect("kafka")];
    let list: Value = serde_json::from_slice(&site.run_as("admin", "access --json").stdout).unwrap();
    let entry = |kind: &str, identity: &str| {
        let mut entries = list["entries"].as_array().unwrap().iter();
        let found = entries.find(|entry| entry["kind"] == kind && entry["identity"] == identity);
        found.unwrap_or_else(|| panic!("no {kind} {identity} in {list}"))
    };
    for (kind, identity) in [
        ("operator", "digest:super"),
        ("operator", "digest:deputy"),
        ("operator", "x509:CN=*,OU=operators"),
        ("application", "x509:CN=kafka"),
        ("revocation", "x509:CN=stolen"),
    ] {
        assert_eq!(entry(kind, identity)["servers"], json!([1, 2, 3]));
    }
    let certificate = entry("certificate", "x509:CN=kafka");
    assert_eq!(certificate["connections"], 2);
    assert!(certificate["expires"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap() > jiff::Timestamp::now());
    assert!(!(list.to_string() + &site.succeed("access")).contains(&deputy["deputy:".len()..]));
    assert!(!site.run_as("kafka", "access").status.success());
}

#[test]
#[ignore = "slow"]
fn a_members_own_certificate_is_locked_out_only_by_force() {
    let site = Site::start("");
    let as_root = |id: u8| {
        let mut get = site
            .command_as("admin", &format!("config get maxClientCnxns --member {id} --server installed/{id}/zoo.cfg"));
        get.env_remove("ZKD_CLIENT_CONFIGURATION").output().unwrap()
    };
    for id in 1..=3 {
        let identity = format!("x509:CN=server-{id},OU=servers");
        site.succeed(&format!("app add host{id} --path /host{id} --identity {identity}"));
        for line in [format!("app remove host{id}"), format!("cert revoke {identity}")] {
            let output = site.run_as("admin", &line);
            let reason = format!("Server {id} has the identity {identity}");
            assert!(!output.status.success() && said(&output).contains(&reason), "{line}: {}", said(&output));
        }
        let output = as_root(id);
        assert!(output.status.success(), "{}", said(&output));
    }

    // Neither a member's earlier certificates nor those of a former member are in use.
    let earlier = "2001-01-01T00:00:00Z for x509:CN=server-1,OU=servers";
    let output =
        site.command_as("admin", "config set").arg(format!("revokedClient.earlier={earlier}")).output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
    assert!(!site.succeed("cert revoke x509:CN=server-4,OU=servers --force").contains("has the identity"));
    assert!(as_root(1).status.success());

    assert!(site.succeed("app remove host3 --force").contains("Server 3 has the identity"));
    assert!(!as_root(3).status.success());
}
