//! The checks for `/livez` (should the server be restarted?) and `/readyz` (should it get clients?).

use std::fmt::Write;

use zkd_core::config::SettingsTrust;
use zkd_core::operations::health::{MemberState, Trouble};
use zkd_core::replication::peer::Mode;
use zkd_core::time::{Millis, SessionTimeout};
use zkd_io::net::DrainPhase;

use super::view::ServerView;

/// This server's state, without its zxid: a probe must not wait for the lock of the database.
pub(super) fn own_state(view: &ServerView) -> MemberState {
    let (role_status, drain) = (view.role_status.read(), view.connections.drain.phase());
    MemberState {
        mode: role_status.mode,
        serves: role_status.serves,
        hangs: view.pulse.hangs(view.clock.now().instant).is_some(),
        is_cut_off: role_status.is_cut_off,
        stalls: view.pulse.are_writes_stalled(),
        lags: harmful_lag(view).is_some(),
        disk_full: view.pulse.disk_is_full(),
        draining: drain != DrainPhase::Off,
        drain_paused: drain == DrainPhase::Paused,
        ..MemberState::default()
    }
}

/// This server's lag, if it can cost a session. A client that reconnects waits for it twice: for the session and for the claim. So
/// that is more than half of the shortest session timeout. Less than a second may be only a busy host.
pub(super) fn harmful_lag(view: &ServerView) -> Option<Millis> {
    let (shortest_ms, _) = view.settings.get().session_timeouts_ms();
    let harmless = (SessionTimeout(shortest_ms).duration() / 2).max(Millis(1000));
    view.metrics.lag.at(view.clock.now().instant).filter(|lag| *lag > harmless)
}

/// The results of all checks of one probe.
#[derive(Debug)]
pub(super) struct Checks {
    name: &'static str,
    results: Vec<(&'static str, Result<(), String>)>,
}

impl Checks {
    /// Should the server be restarted? `view` is `None` while the server loads its data; then it should not.
    pub(super) fn live(view: Option<&ServerView>) -> Self {
        let result = view.and_then(|view| view.pulse.hangs(view.clock.now().instant)).map_or(Ok(()), Err);
        Self { name: "livez", results: vec![("progress", result)] }
    }

    /// Should it get clients?
    pub(super) fn ready(view: Option<&ServerView>) -> Self {
        let Some(view) = view else {
            return Self { name: "readyz", results: vec![("data", Err("the server is loading its data".to_owned()))] };
        };
        let state = own_state(view);
        let check = |trouble, why: &str| {
            if state.unready().any(|found| found == trouble) { Err(why.to_owned()) } else { Ok(()) }
        };
        let no_leader = match state.mode {
            Mode::ReadOnly => "there is no quorum: the server is read-only",
            _ => "the server is looking for a leader",
        };
        let disk = check(Trouble::DiskFull, "the disk is full: writes are blocked");
        let drain = check(Trouble::Draining, "the server is draining; `zkd member resume` ends that");
        let mut results = Self::live(Some(view)).results;
        let quorum = check(Trouble::NoLeader, no_leader)
            .and_then(|()| check(Trouble::CutOff, "the server hears nothing from its quorum"))
            .and_then(|()| check(Trouble::Stalls, "writes are not being committed"))
            .and_then(|()| check(Trouble::Lags, "the server lags behind its leader"));
        results.extend([("data", Ok(())), ("quorum", quorum), ("disk", disk)]);
        let is_lost = view.settings_health.lock().trust == SettingsTrust::Lost;
        results.extend(is_lost.then(|| ("settings", Err("the shared settings cannot be read".to_owned()))));
        results.extend(state.draining.then_some(("drain", drain)));
        Self { name: "readyz", results }
    }

    pub(super) fn passed(&self) -> bool {
        self.results.iter().all(|(_, result)| result.is_ok())
    }

    /// `ok`, or one line for each check, as the servers of Kubernetes print them.
    pub(super) fn text(&self, verbose: bool) -> String {
        if self.passed() && !verbose {
            return "ok".to_owned();
        }
        let mut text = String::new();
        for (check, result) in &self.results {
            let _ = match result {
                Ok(()) => writeln!(text, "[+]{check} ok"),
                Err(why) => writeln!(text, "[-]{check} failed: {why}"),
            };
        }
        let _ = writeln!(text, "{} check {}", self.name, if self.passed() { "passed" } else { "failed" });
        text
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::member_view;
    use super::*;

    #[test]
    fn a_member_that_loads_or_looks_for_a_leader_lives_and_is_not_ready() {
        let looking = member_view(Mode::Looking, None);
        looking.pulse.beat(looking.clock.now().instant, false);
        let text = "[+]progress ok\n[+]data ok\n[-]quorum failed: the server is looking for a leader\n[+]disk ok\n\
                    readyz check failed\n";
        assert_eq!(
            (Checks::live(Some(&looking)).text(false), Checks::ready(Some(&looking)).text(false)),
            ("ok".into(), text.into())
        );
        assert!(Checks::live(None).passed() && !Checks::ready(None).passed());
        let follower = member_view(Mode::Follower, None);
        follower.pulse.beat(follower.clock.now().instant, false);
        assert_eq!(Checks::ready(Some(&follower)).text(true).lines().last(), Some("readyz check passed"));
    }
}
