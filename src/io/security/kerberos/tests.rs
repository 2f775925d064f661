//! Logins at mock KDCs on the loopback address, which fail in many ways.

use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use futures_util::FutureExt;
use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use zkd_core::time::{Millis, WallTime};
use zkd_core::wire::kerberos::EncryptionType;
use zkd_core::wire::kerberos::kdc_tests::{cache_file, error, grant, is_login};
use zkd_core::wire::kerberos::tests::{Service, principal};

use super::*;
use crate::security::CacheLocation;
use crate::security::kerberos_files::tests::conf;
use crate::sockets::srv::tests::udp_and_tcp;

const HOUR: Millis = Millis(3_600_000);
const ONLY_TCP: &str = "udp_preference_limit = 1";

/// What a KDC does with a request.
#[derive(Clone)]
enum Reaction {
    Serve,
    Ignore,
    Send(Vec<u8>),
    /// Sends half of the response. Over TCP, it then closes the connection or keeps it open.
    Half {
        closes: bool,
    },
}

fn refuse(code: i32) -> Reaction {
    Reaction::Send(error(code, None))
}

struct MockKdc {
    address: SocketAddr,
    requests: Arc<AtomicUsize>,
}

impl MockKdc {
    /// `react` gets the request, and whether it came over TCP.
    async fn start(react: impl Fn(&[u8], bool) -> Reaction + Send + 'static) -> Self {
        let (udp, tcp, address) = udp_and_tcp().await;
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        // Returns the bytes to send, and whether the connection stays open.
        let respond = move |request: &[u8], is_tcp: bool| {
            counter.fetch_add(1, SeqCst);
            let frame = |message: Vec<u8>| match is_tcp {
                true => [u32::try_from(message.len()).unwrap().to_be_bytes().to_vec(), message].concat(),
                false => message,
            };
            match react(request, is_tcp) {
                Reaction::Serve => (frame(grant(request, wall_clock())), false),
                Reaction::Ignore => (Vec::new(), true),
                Reaction::Send(message) => (frame(message), false),
                Reaction::Half { closes } => (frame(grant(request, wall_clock()))[..50].to_vec(), !closes),
            }
        };
        tokio::spawn(async move {
            let (mut request, mut open) = ([0; 4096], Vec::new());
            loop {
                tokio::select! {
                    Ok((length, from)) = udp.recv_from(&mut request) => {
                        let (response, _) = respond(&request[..length], false);
                        if !response.is_empty() {
                            udp.send_to(&response, from).await.unwrap();
                        }
                    }
                    Ok((mut stream, _)) = tcp.accept() => {
                        let Ok(length) = stream.read_u32().await else { continue };
                        let request = &mut request[..length as usize];
                        stream.read_exact(request).await.unwrap();
                        let (response, stays_open) = respond(request, true);
                        if stream.write_all(&response).await.is_ok() && stays_open {
                            open.push(stream);
                        }
                    }
                }
            }
        });
        Self { address, requests }
    }

    async fn always(reaction: Reaction) -> Self {
        Self::start(move |_, _| reaction.clone()).await
    }

    fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }

    fn line(&self) -> String {
        format!("kdc = {}\n", self.address)
    }
}

/// The files of the user bob.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        fs::write(home.0.path().join("keytab"), Service::new("bob", EncryptionType::Aes256Sha1).keytab_file()).unwrap();
        home
    }

    fn kinit(&self, client: &str, wall: WallTime) {
        fs::write(self.0.path().join("cache"), cache_file(4, client, wall)).unwrap();
    }

    fn cache(&self) -> CacheLocation {
        CacheLocation::Named(self.0.path().join("cache"))
    }

    /// A login with the ticket cache and the keytab.
    fn login(&self, defaults: &str, realm: &str) -> KerberosLogin {
        let (path, cache) = (self.0.path().join("keytab"), Some(self.cache()));
        login_with(KerberosCredentials::Keytab { path, client: principal("bob"), cache }, defaults, realm)
    }
}

fn login_with(credentials: KerberosCredentials, defaults: &str, realm: &str) -> KerberosLogin {
    let text = format!("[libdefaults]\ndns_lookup_kdc = false\n{defaults}\n[realms]\nEXAMPLE.COM = {{\n{realm}\n}}\n");
    KerberosLogin::new(conf(&text), credentials)
}

fn service() -> Principal {
    principal("zookeeper/zk1")
}

/// Whether the last fetch for [`service`] is followed by a pause, and ends that pause.
fn end_pause(login: &KerberosLogin) -> bool {
    login.services.lock().get_mut(&service()).unwrap().fetch_at.take().is_some()
}

/// Makes the pauses after the next fetch for [`service`] longer than any test.
fn lengthen_pause(login: &KerberosLogin) {
    login.services.lock().entry(service()).or_default().pause = Duration::from_secs(3600);
}

#[tokio::test]
async fn the_next_kdc_serves_whatever_is_wrong_with_the_first() {
    let garbage = Reaction::Send(b"HTTP/1.1 400".to_vec());
    let halves = [Reaction::Half { closes: true }, Reaction::Half { closes: false }];
    let reactions = [Reaction::Ignore, garbage].into_iter().chain(halves).chain([29, 37, 52, 60, 68].map(refuse));
    let cases = reactions.flat_map(|reaction| [(reaction.clone(), ""), (reaction, ONLY_TCP)]).enumerate();
    join_all(cases.map(async |(case, (reaction, defaults))| {
        let (home, bad, good) = (Home::new(), MockKdc::always(reaction).await, MockKdc::always(Reaction::Serve).await);
        let login = home.login(defaults, &(bad.line() + &good.line()));
        let ticket = login.service_ticket(&service()).await.unwrap_or_else(|error| panic!("case {case}: {error}"));
        assert_eq!((ticket.client, ticket.service), (principal("bob"), service()));
        let asked = bad.requests();
        login.service_ticket(&principal("zookeeper/zk2")).await.unwrap();
        assert!(asked > 0 && bad.requests() == asked, "case {case}: the KDC that works should be asked first");
    }))
    .await;
}

#[tokio::test]
async fn tcp_is_used_if_udp_is_blocked_or_too_small() {
    for over_udp in [Reaction::Ignore, refuse(52)] {
        let kdc = MockKdc::start(move |_, is_tcp| if is_tcp { Reaction::Serve } else { over_udp.clone() }).await;
        let home = Home::new();
        let login = home.login("", &format!("kdc = 127.0.0.1:no-port\n{}", kdc.line()));
        login.service_ticket(&service()).await.unwrap();
    }
}

#[tokio::test]
async fn an_outage_names_each_kdc_and_is_not_retried_at_once() {
    let (silent, cut) =
        (MockKdc::always(Reaction::Ignore).await, MockKdc::always(Reaction::Half { closes: true }).await);
    let home = Home::new();
    let login = home.login(&format!("{ONLY_TCP}\nkdc_timeout = 3\nmax_retries = 1"), &(cut.line() + &silent.line()));
    lengthen_pause(&login);
    let failure = login.service_ticket(&service()).await.unwrap_err();
    let expected = format!(
        "cannot reach any KDC for the realm EXAMPLE.COM ({} over TCP: it closed the connection without a complete \
         response; {} over TCP: no response within 1 s)",
        cut.address, silent.address
    );
    assert_eq!(failure.to_string(), expected);
    assert_eq!((login.service_ticket(&service()).await.unwrap_err(), cut.requests()), (failure, 1));
}

#[tokio::test]
async fn the_primary_kdc_decides_if_a_replica_refuses() {
    let (home, primary) = (Home::new(), MockKdc::always(Reaction::Serve).await);
    for code in [6, 7, 24] {
        let replica = MockKdc::always(refuse(code)).await;
        let without = home.login("", &replica.line()).service_ticket(&service()).await;
        assert!(without.unwrap_err().to_string().contains(&format!("(error {code}")));
        let login = home.login("", &format!("{}master_{}", replica.line(), primary.line()));
        login.service_ticket(&service()).await.unwrap();
    }
}

#[tokio::test]
async fn a_fetch_outlives_its_caller() {
    let (home, kdc) = (Home::new(), MockKdc::always(Reaction::Serve).await);
    let login = home.login(ONLY_TCP, &kdc.line());
    // The KDC cannot respond meanwhile: it runs on this thread.
    assert!(login.service_ticket(&service()).now_or_never().is_none());
    let mut fetch = login.services.lock()[&service()].fetch.as_ref().unwrap().subscribe();
    let _ended = fetch.changed().await;
    assert!(login.service_ticket(&service()).now_or_never().unwrap().is_ok());
    assert_eq!(kdc.requests(), 3);
}

#[tokio::test]
async fn a_refused_ticket_is_replaced_with_pauses() {
    static IS_DOWN: AtomicBool = AtomicBool::new(false);
    let kdc = MockKdc::start(|_, _| if IS_DOWN.load(SeqCst) { refuse(29) } else { Reaction::Serve }).await;
    let home = Home::new();
    let login = home.login(ONLY_TCP, &kdc.line());
    let ticket = async || login.service_ticket(&service()).await.unwrap();
    let first = ticket().await;
    login.on_accepted(&service(), &first);
    assert!(ticket().await.is_same(&first));
    assert!(login.on_refused(&service(), &first), "it used to work");
    lengthen_pause(&login);
    let second = ticket().await;
    assert!(!second.is_same(&first));
    assert!(!login.on_refused(&service(), &second), "it has never worked");
    assert!(ticket().await.is_same(&second) && end_pause(&login));
    let third = ticket().await;
    assert!(!third.is_same(&second));

    IS_DOWN.store(true, SeqCst);
    login.on_refused(&service(), &third);
    end_pause(&login);
    assert!(ticket().await.is_same(&third), "there is no better one");
}

#[tokio::test]
async fn a_refused_tgt_is_replaced() {
    static IS_REVOKED: AtomicBool = AtomicBool::new(true);
    let kdc = MockKdc::start(|request, _| {
        IS_REVOKED.fetch_and(!is_login(request), SeqCst);
        if IS_REVOKED.load(SeqCst) { refuse(31) } else { Reaction::Serve }
    })
    .await;
    let home = Home::new();
    home.kinit("bob", wall_clock());
    let login = home.login("", &kdc.line());
    login.service_ticket(&service()).await.expect("the keytab replaces the TGT of the cache");
    IS_REVOKED.store(true, SeqCst);
    login.service_ticket(&principal("zookeeper/zk2")).await.expect("and its own");
}

#[tokio::test]
async fn the_keytab_is_used_unless_the_cache_has_a_fresh_tgt_of_the_principal() {
    for (owner, age_hours, requests) in [("bob", 0, 1), ("admin", 0, 3), ("BOB", 0, 3), ("bob", 9, 3), ("bob", 11, 3)] {
        let (home, kdc) = (Home::new(), MockKdc::always(Reaction::Serve).await);
        home.kinit(owner, wall_clock() - age_hours * HOUR);
        let ticket = home.login(ONLY_TCP, &kdc.line()).service_ticket(&service()).await.unwrap();
        assert_eq!((ticket.client, kdc.requests()), (principal("bob"), requests), "{owner}, {age_hours} h");
    }
}

#[tokio::test]
async fn a_later_kinit_does_not_change_who_a_client_is() {
    let (home, kdc) = (Home::new(), MockKdc::always(Reaction::Serve).await);
    let login = login_with(KerberosCredentials::Cache { cache: home.cache(), client: None }, "", &kdc.line());
    assert!(login.service_ticket(&service()).await.unwrap_err().to_string().ends_with("run kinit"));
    home.kinit("bob", wall_clock() - 9 * HOUR);
    login.on_accepted(&service(), &login.service_ticket(&service()).await.unwrap());
    home.kinit("admin", wall_clock());
    assert_eq!(login.service_ticket(&principal("zookeeper/zk2")).await.unwrap().client, principal("bob"));
}
