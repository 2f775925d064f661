//! What all actions of the admin server have in common: rights, parameters and the audit log.

use crate::support::{OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, eventually, zkd};

const CHANGES: [&str; 9] = [
    "leader_move",
    "member_add",
    "member_remove",
    "member_replace",
    "drain",
    "resume",
    "rebalance",
    "session_close",
    "reload",
];
/// The digest of `super:two words`.
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:598wB2h6sSpJ0oRkQjocry1C+LQ=\n";

#[test]
fn a_caller_on_another_machine_needs_a_login_and_is_audited() {
    let proxy = "IPAuthenticationProvider.usexforwardedfor=true\n";
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{proxy}audit.enable=true\n"));
    let admin = admin_address(&server);
    for action in CHANGES.into_iter().chain(["sessions", "session", "trace"]) {
        assert_eq!(ask_admin(admin, "POST", action, "X-Forwarded-For: 192.0.2.7\r\n", b"").status, 401, "{action}");
        let line = format!("ip=192.0.2.7\toperation={action}\tresult=failure");
        eventually("the refusal is in the audit log", || server.log().contains(&line).then_some(()));
    }
    assert_eq!(ask_admin(admin, "POST", "reload", "", b"").status, 200);
    for result in ["invoked", "success"] {
        let line = format!("ip=127.0.0.1\toperation=reload\tresult={result}");
        eventually("the action is in the audit log", || server.log().contains(&line).then_some(()));
    }
}

#[test]
fn a_mistake_in_a_request_changes_nothing() {
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}audit.enable=true\n"));
    let admin = admin_address(&server);
    for action in CHANGES {
        assert_eq!(ask_admin(admin, "GET", action, "", b"").status, 405, "{action}");
    }
    for (query, body, status) in [
        ("dryrun=true", "", 400),
        ("dry_run=maybe", "", 400),
        ("dry_run=true&dry_run=false", "", 400),
        ("myid=2", "", 421),
        ("", "dry_run=true", 200),
        ("", r#"{"dry_run": true}"#, 200),
    ] {
        let answer = ask_admin(admin, "POST", &format!("reload?{query}"), "", body.as_bytes());
        assert_eq!(answer.status, status, "{query}{body}: {}", answer.text());
    }
    assert!(!server.log().contains("result=invoked"), "{}", server.log());
}

#[test]
fn a_password_may_contain_a_space() {
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{SUPER}"));
    let address = server.client_address().to_string();
    assert!(zkd(&["cli", "-server", &address, "setAcl", "/", "world:anyone:r"]).status.success());
    let reload = |login| zkd(&["reload", "--timeout", "20s", "--server", &address, "--auth", login]);
    for login in ["digest:super:two words", "digest super:two words"] {
        let output = reload(login);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    let refused = reload("digest:super:other words");
    let said = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
    assert_eq!((refused.status.code(), said.contains("refuses the login")), (Some(1), true), "{said}");
}
