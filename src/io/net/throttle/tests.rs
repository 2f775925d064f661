use zkd_core::config::ThrottleConfig;
use zkd_core::time::Instant;

use super::*;

fn rules() -> ThrottleConfig {
    ThrottleConfig {
        tokens: 2,
        fill_ms: 10,
        drop_increase: 0.5,
        drop_decrease: 0.25,
        decrease_ratio: 0.5,
        weighted: true,
        global_weight: 1,
        ..ThrottleConfig::default()
    }
}

fn throttles(throttle: ThrottleConfig) -> Throttles {
    Throttles::new(&Config { throttle, ..Config::default() }, Arc::default())
}

#[test]
fn sessions_take_tokens_that_come_back_with_time() {
    let throttles = throttles(rules());
    let ask = |session, millis| throttles.admit(SessionId(session), Instant::from_millis(millis), 0.0);
    assert!(ask(0, 1) && ask(0, 1), "the bucket is full at first");
    assert!(!ask(0, 5) && !ask(0, 10), "then it is empty");
    assert!(ask(0, 11) && !ask(0, 12), "one token was added");
    assert!(!ask(7, 22), "a reconnect takes two tokens");
    assert!(ask(7, 33), "now there are two");
    assert!(!ask(0, 33));
    assert_eq!(throttles.metrics.counter(Counter::connection_request_count), 4);
    assert_eq!(throttles.metrics.basic(BasicSummary::connection_token_deficit).max(), 2);
}

#[test]
fn an_empty_bucket_raises_the_chance_to_be_refused() {
    let throttles = throttles(ThrottleConfig { freeze_ms: Some(0), ..rules() });
    let ask = |millis, dice| throttles.admit(SessionId::NONE, Instant::from_millis(millis), dice);
    assert!(ask(1, 0.0) && ask(2, 0.0), "the chance is 0 while there are tokens");
    assert!(!ask(3, 0.9));
    assert!((throttles.drop_chance() - 0.5).abs() < 1e-9);
    assert!(!ask(14, 0.2), "there is a token, but the client is refused by chance");
    assert!((throttles.drop_chance() - 0.25).abs() < 1e-9, "half of the bucket is missing, which lowers the chance");
    assert!(ask(15, 0.4));
}

#[test]
fn without_a_limit_all_sessions_are_admitted() {
    let throttles = throttles(ThrottleConfig { tokens: 0, ..rules() });
    assert!((0..1000).all(|_| throttles.admit(SessionId::NONE, Instant::from_millis(1), 0.0)));
}
