use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use rustls::crypto::aws_lc_rs;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::answer_cache::{Expires, RECHECK_FETCHES_MAX};
use super::*;
use crate::security::tls::key_stores::read_pem;

/// 2030-01-01, when all of the files are valid.
const NOW_S: i64 = 1_893_456_000;

fn file(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/tls/revocation").join(name))
        .expect("a file of the tests")
}

fn certificate(name: &str) -> Vec<u8> {
    let text = String::from_utf8(file(name)).expect("PEM");
    read_pem(&text).into_iter().next().expect("has one").1
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    aws_lc_rs::default_provider().signature_verification_algorithms
}

fn list(name: &str, issuer: &str) -> Result<RevocationList, String> {
    RevocationList::read(&file(name), &certificate(issuer), &algorithms(), NOW_S, None)
}

#[test]
fn a_list_says_which_certificates_were_revoked() {
    let list = list("list.crl", "ca.pem").expect("valid");
    for (name, expected) in [("good.pem", None), ("revoked.pem", Some(1_577_836_800))] {
        let der = certificate(name);
        let (_, parts) = X509Certificate::from_der(&der).expect("valid");
        let [(address, point)] = distribution_points(&parts)[..] else { panic!("{name} names one list") };
        assert_eq!(address, "http://127.0.0.1/list.crl");
        assert_eq!(list.revocation_s(&parts, point), Ok(expected), "{name}");
    }
}

#[test]
fn lists_that_prove_nothing_are_refused() {
    let reason = |name, issuer| list(name, issuer).err().expect("refused");
    assert!(reason("expired.crl", "ca.pem").contains("expired at 2020-01-02T00:00:00Z"));
    assert!(reason("forged.crl", "ca.pem").contains("signature"));
    assert!(reason("list.crl", "good.pem").contains("another issuer"));
    assert!(reason("good.pem", "ca.pem").contains("not a revocation list"));
}

/// What the response in this file says about a certificate.
fn status(name: &str, answer: &[u8]) -> Result<Option<i64>, String> {
    let der = certificate(&format!("{name}.pem"));
    let (_, parts) = X509Certificate::from_der(&der).expect("valid");
    let question = StatusQuestion::new(&parts, &certificate("ca.pem")).expect("valid");
    question.read_answer(answer, &algorithms(), NOW_S).map(|status| status.revocation_s)
}

#[test]
fn questions_for_responders_are_those_of_openssl() {
    let der = certificate("good.pem");
    let (_, parts) = X509Certificate::from_der(&der).expect("valid");
    assert_eq!(responder(&parts), Some("http://127.0.0.1/ocsp"));
    let question = StatusQuestion::new(&parts, &certificate("ca.pem")).expect("valid");
    assert_eq!(question.encode(), Some(file("good.question")));
}

#[test]
fn answers_count_if_the_issuer_or_its_responder_has_signed_them() {
    assert_eq!(status("good", &file("good.answer")), Ok(None));
    assert_eq!(status("good", &file("by-ca.answer")), Ok(None));
    assert_eq!(status("revoked", &file("revoked.answer")), Ok(Some(1_577_836_800)));
    let reason = |name, answer: &[u8]| status(name, answer).expect_err("refused");
    assert!(reason("unknown", &file("unknown.answer")).contains("does not know"));
    assert!(reason("revoked", &file("impostor.answer")).contains("not signed by"));
    assert!(reason("revoked", &file("good.answer")).contains("about other certificates"));
    let mut changed = file("good.answer");
    let serial = changed.windows(2).position(|two| two == [0x80, 0x01]).expect("the serial number");
    changed[serial + 1] = 0x02;
    assert!(reason("revoked", &changed).contains("not signed by"));
    for length in 0..changed.len() {
        assert!(status("good", &file("good.answer")[..length]).is_err(), "the first {length} bytes");
    }
}

/// Answers one request with these bytes. Returns its address.
async fn answer_once(answer: &str) -> String {
    let answer = answer.to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
    let address = format!("http://{}/list", listener.local_addr().expect("has one"));
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.expect("accepts");
        let _count = socket.read(&mut [0; 4096]).await.expect("reads");
        socket.write_all(answer.as_bytes()).await.expect("writes");
    });
    address
}

#[tokio::test]
async fn only_direct_and_small_answers_over_http_are_read() {
    let ask = async |address: &str| match fetch(address, FetchRequest::File { unless: None }, 5).await {
        Ok(FetchResponse::New { body, .. }) => Ok(body),
        Ok(FetchResponse::Unchanged) => Err("unchanged".to_owned()),
        Err(reason) => Err(reason),
    };
    let good = answer_once("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello").await;
    assert_eq!(ask(&good).await.as_deref(), Ok(&b"hello"[..]));
    let until_closed = answer_once("HTTP/1.0 200 OK\r\n\r\nhello").await;
    assert_eq!(ask(&until_closed).await.as_deref(), Ok(&b"hello"[..]));
    for (answer, reason) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello!", "at most 5 bytes"),
        ("HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n", "no redirects"),
        ("HTTP/1.0 200 OK\r\n\r\nhello!", "at most 5 bytes"),
        ("HTTP/1.1 304 Not Modified\r\n\r\n", "unchanged"),
        ("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "404"),
        ("hello\r\n\r\n", "HTTP"),
    ] {
        let refused = ask(&answer_once(answer).await).await.expect_err(answer);
        assert!(refused.contains(reason), "{refused}");
    }
    for address in ["https://127.0.0.1/", "ldap://127.0.0.1/", "file:///list", "http:/127.0.0.1/", "list"] {
        assert!(ask(address).await.expect_err(address).contains("http://"), "{address}");
    }
}

#[tokio::test]
async fn a_modification_time_is_relied_on_only_for_a_large_file_that_has_not_just_changed() {
    const LARGE: usize = 2 << 20;
    for (date, bytes, is_relied_on) in [
        ("Date: Tue, 01 Jan 2030 01:00:00 GMT\r\n", LARGE, true),
        ("Date: Tue, 01 Jan 2030 01:00:00 GMT\r\n", 1000, false),
        ("Date: Tue, 01 Jan 2030 00:00:00 GMT\r\n", LARGE, false),
        ("Date: today\r\n", LARGE, false),
        ("", LARGE, false),
    ] {
        let head = format!("HTTP/1.0 200 OK\r\n{date}Last-Modified: Tue, 01 Jan 2030 00:00:00 GMT\r\n\r\n");
        let address = answer_once(&(head + &"x".repeat(bytes))).await;
        let response = fetch(&address, FetchRequest::File { unless: None }, LIST_BYTES_MAX).await;
        let Ok(FetchResponse::New { modified, .. }) = response else { panic!("no file") };
        assert_eq!(modified.is_some(), is_relied_on, "{date:?}, {bytes} bytes");
    }
}

struct Valid(bool);

impl Expires for Valid {
    fn is_valid_at(&self, _now_s: i64) -> bool {
        self.0
    }
}

fn about(subject: &[u8]) -> Question<'_> {
    Question { address: "a", subject, has_fallback: false, occasion: Occasion::Handshake(Instant::now()) }
}

#[tokio::test]
async fn an_address_is_asked_once_for_all_who_wait() {
    let cache = ResponseCache::new(10, Duration::MAX);
    let count = Arc::new(AtomicUsize::new(0));
    let get = || {
        let count = Arc::clone(&count);
        cache.get(about(b""), move |_| async move {
            tokio::task::yield_now().await;
            count.fetch_add(1, SeqCst);
            Ok(Arc::new(Valid(true)))
        })
    };
    let (first, second) = tokio::join!(get(), get());
    assert!(first.is_ok() && second.is_ok() && get().await.is_ok());
    assert_eq!(count.load(SeqCst), 1);
}

#[tokio::test]
async fn an_old_answer_counts_until_it_expires_if_the_address_fails() {
    let cache = ResponseCache::new(10, Duration::ZERO);
    for (question, valid) in [(b"1", true), (b"2", false)] {
        let _first = cache.get(about(question), move |_| async move { Ok(Arc::new(Valid(valid))) }).await;
        assert_eq!(cache.has_failure(), !valid, "only the first question's address has failed before");
        assert!(!cache.is_unconfirmed(about(question).address, question));
        let second = cache.get(about(question), |_| async { Err("unreachable".to_owned()) }).await;
        assert!(cache.is_unconfirmed(about(question).address, question));
        assert_eq!(second.map(drop), if valid { Ok(()) } else { Err("unreachable".to_owned()) });
    }
}

/// Asks an address that never responds. `None` if the handshake waits for longer than this.
async fn ask_silent(
    cache: &ResponseCache<Valid>,
    question: Question<'_>,
    wait_ms: u64,
) -> Option<Result<Arc<Valid>, String>> {
    // Timers fire in their order, so a slow machine changes nothing.
    let answer = cache.get(question, |_| std::future::pending());
    tokio::time::timeout(Duration::from_millis(wait_ms), answer).await.ok()
}

async fn ask_quick(cache: &ResponseCache<Valid>) -> Arc<Valid> {
    cache.get(about(b""), |_| async { Ok(Arc::new(Valid(true))) }).await.expect("a response")
}

#[tokio::test(start_paused = true)]
async fn a_silent_address_delays_one_handshake_and_refuses_nobody_who_has_a_valid_answer() {
    let cache = ResponseCache::new(10, Duration::ZERO);
    let first = ask_quick(&cache).await;
    for wait_ms in [4100, 100, 100] {
        let answer = ask_silent(&cache, about(b""), wait_ms).await.expect("no long wait");
        assert!(Arc::ptr_eq(&answer.expect("the cached response"), &first));
    }
    // The fetch fails after a minute. The next one is not waited for.
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert!(ask_silent(&cache, about(b""), 100).await.expect("no wait").is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_has_hung_is_repeated_without_a_pause() {
    let cache = ResponseCache::new(10, Duration::from_secs(30));
    assert!(ask_silent(&cache, about(b""), 4100).await.expect("no long wait").is_err());
    tokio::time::sleep(Duration::from_secs(57)).await;
    assert!(ask_quick(&cache).await.0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_address_is_waited_for_again_once_it_has_responded() {
    let cache = ResponseCache::new(10, Duration::ZERO);
    ask_quick(&cache).await;
    let ask_slow = async |has_fallback| {
        let fresh = Arc::new(Valid(true));
        let response = Arc::clone(&fresh);
        let slow = async move {
            tokio::time::sleep(Duration::from_secs(3)).await;
            Ok(response)
        };
        let answer = cache.get(Question { has_fallback, ..about(b"") }, |_| slow).await;
        Arc::ptr_eq(&answer.expect("a response"), &fresh)
    };
    assert!(ask_slow(false).await && ask_slow(true).await);

    cache.get(about(b""), |_| async { Err("unreachable".to_owned()) }).await.expect("the cached response");
    assert!(!ask_slow(false).await, "the last attempt has failed");
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!(ask_slow(false).await);
}

#[tokio::test(start_paused = true)]
async fn several_silent_addresses_together_leave_time_for_the_handshake() {
    let cache = ResponseCache::new(10, Duration::ZERO);
    let checking_since = Instant::now();
    for subject in [b"1", b"2", b"3", b"4"] {
        let question = Question { has_fallback: true, occasion: Occasion::Handshake(checking_since), ..about(subject) };
        assert!(ask_silent(&cache, question, 4100).await.expect("a limited wait").is_err());
    }
    assert!(checking_since.elapsed() < Duration::from_secs(9));
}

#[tokio::test(start_paused = true)]
async fn rechecks_hold_few_sockets_at_a_silent_address_and_delay_nobody_else() {
    let cache = ResponseCache::<Valid>::new(1000, ASK_AGAIN);
    let fetches = AtomicUsize::new(0);
    let subjects: Vec<_> = (0..=u8::MAX).map(|subject| [subject]).collect();
    let rechecks = subjects.iter().map(|subject| {
        cache.get(Question { occasion: Occasion::Recheck, ..about(subject) }, |_| {
            fetches.fetch_add(1, SeqCst);
            std::future::pending()
        })
    });
    let began = Instant::now();
    futures_util::future::join_all(rechecks).await;
    assert_eq!(fetches.load(SeqCst), RECHECK_FETCHES_MAX);
    assert!(began.elapsed() < Duration::from_secs(5), "all have time to ask a CRL instead");

    ask_quick(&cache).await;
    let elsewhere = Question { address: "b", occasion: Occasion::Recheck, ..about(b"") };
    assert!(cache.get(elsewhere, |_| async { Ok(Arc::new(Valid(true))) }).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_evicts_only_what_is_no_longer_in_use() {
    let cache = ResponseCache::new(2, ASK_AGAIN);
    let ask = async |subject: u8| cache.get(about(&[subject]), |_| async { Ok(Arc::new(Valid(true))) }).await.is_ok();
    let cached = || (0..10).filter(|subject| cache.has_valid("a", &[*subject])).collect::<Vec<_>>();
    assert!(ask(0).await && ask(1).await && ask(2).await && ask(3).await);
    assert_eq!(cached(), [0, 1, 2, 3]);
    tokio::time::sleep(4 * ASK_AGAIN).await;
    assert!(ask(1).await && ask(4).await);
    assert_eq!(cached(), [1, 4]);
}
