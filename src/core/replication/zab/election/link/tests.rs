//! Single decisions of a link. The simulator tries them together, at a distance.

use super::LinkStep::{Close, Dial, Keep, Report};
use super::*;

const INTERVAL: Millis = Millis(500);
const AT_HOME: Fit = Fit { is_proved: true, is_at_configured_address: true };
const ELSEWHERE: Fit = Fit { is_proved: true, is_at_configured_address: false };

const fn at(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

fn steps(link: &mut ElectionLink) -> Vec<LinkStep> {
    std::iter::from_fn(|| link.poll_step()).collect()
}

/// The link of server 1, whose request for a call back has taken 200 ms.
fn after_request() -> ElectionLink {
    let mut link = ElectionLink::new(Sid(1), Sid(2), INTERVAL);
    link.require(at(0));
    link.dial_succeeded(at(200));
    assert_eq!(steps(&mut link), [Dial]);
    link
}

#[test]
fn a_request_for_a_call_back_is_not_repeated_while_that_may_be_under_way() {
    let mut link = after_request();
    // The other server had dialled at the same time, and closes that connection when it reads the request.
    assert_eq!(link.called(at(210), AT_HOME, None), Ok(()));
    link.lost(at(300), true);
    link.require(at(1299));
    assert_eq!(steps(&mut link), [Report { is_reachable: true }, Keep, Close, Report { is_reachable: false }]);
}

#[test]
fn a_request_is_repeated_if_no_call_back_comes() {
    let mut link = after_request();
    link.require(at(1300));
    assert_eq!(steps(&mut link), [Dial]);
}

#[test]
fn a_refused_dial_is_repeated_at_once() {
    let mut link = ElectionLink::new(Sid(1), Sid(2), INTERVAL);
    link.require(at(0));
    link.dial_failed();
    link.require(at(200));
    assert_eq!(steps(&mut link), [Dial, Report { is_reachable: false }, Dial]);
}

#[test]
fn the_larger_id_replaces_its_connection_when_it_is_called() {
    let mut link = ElectionLink::new(Sid(2), Sid(1), INTERVAL);
    link.require(at(0));
    link.dial_succeeded(at(200));
    assert_eq!(link.called(at(300), AT_HOME, Some(AT_HOME)), Ok(()));
    assert_eq!(steps(&mut link), [Dial, Report { is_reachable: true }, Keep, Close, Dial]);
}

#[test]
fn a_clone_replaces_only_a_silent_connection_and_is_reported_once() {
    let mut link = ElectionLink::new(Sid(1), Sid(2), INTERVAL);
    assert_eq!(link.called(at(0), AT_HOME, None), Ok(()));
    for (millis, needs_warning) in [(100, false), (3000, true), (4000, false)] {
        link.heard(at(millis), None);
        let refusal = link.called(at(millis), ELSEWHERE, Some(AT_HOME));
        assert_eq!(refusal, Err(CallRefusal::Duplicate { needs_warning }));
    }
    assert_eq!(link.called(at(5000), ELSEWHERE, Some(AT_HOME)), Ok(()));
}

/// How long the link waits for the call back, if it asks at `from` through a proxy that accepts at once.
fn wait_behind_proxy(link: &mut ElectionLink, from: u64) -> u64 {
    link.require(at(from));
    link.dial_succeeded(at(from));
    steps(link);
    let asks_again = |link: &mut ElectionLink, wait: u64| {
        link.require(at(from + wait));
        !steps(link).is_empty()
    };
    let wait = (0..).step_by(100).find(|wait| asks_again(link, *wait)).expect("a wait that ends");
    link.dial_failed();
    wait
}

#[test]
fn the_wait_for_a_call_back_doubles_until_a_connection_has_lasted() {
    let mut link = ElectionLink::new(Sid(1), Sid(2), INTERVAL);
    let mut waits = Vec::new();
    for (attempt, lasts) in (0..).zip([100, 100, 100, 100, 100, 9000, 0]) {
        let from = attempt * 100_000;
        waits.push(wait_behind_proxy(&mut link, from));
        assert_eq!(link.called(at(from + 20_000), AT_HOME, None), Ok(()));
        link.lost(at(from + 20_000 + lasts), false);
    }
    assert_eq!(waits, [500, 1000, 2000, 4000, 8000, 8000, 500]);
}

#[test]
fn requests_to_a_server_that_is_down_do_not_lengthen_the_wait() {
    let mut link = ElectionLink::new(Sid(1), Sid(2), INTERVAL);
    assert_eq!([0, 10_000, 20_000].map(|from| wait_behind_proxy(&mut link, from)), [500; 3]);
}
