//! Open connections, and CAs that revoke their certificates or fail.

use std::fs;

use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch::Sender;
use tokio::time::timeout;
use zkd_core::config::{ConfiguredFile, SettingSource, StoreConfig};

use super::*;
use crate::security::tls::{ClientTls, QuorumTls, Stream, Tls};

/// Only a failing test waits this long.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A CA and the web server for its CRL.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The root CA's certificate.
    trusted: String,
    address: String,
    /// Without a list, the web server closes each connection.
    list: Arc<Mutex<Option<Vec<u8>>>>,
    requests: Sender<usize>,
    directory: tempfile::TempDir,
}

fn parameters(serial: u8, issuer: Option<&Authority>) -> CertificateParams {
    let mut parameters = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    parameters.distinguished_name.push(DnType::CommonName, format!("number {serial}"));
    parameters.serial_number = Some(vec![serial].into());
    let points = issuer.map(|issuer| CrlDistributionPoint { uris: vec![issuer.address.clone()] });
    parameters.crl_distribution_points.extend(points);
    parameters
}

impl Authority {
    async fn new(serial: u8, root: Option<&Self>) -> Self {
        let mut own = parameters(serial, root);
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = match root {
            Some(root) => CertifiedIssuer::signed_by(own, key, &root.issuer).expect("signed"),
            None => CertifiedIssuer::self_signed(own, key).expect("signed"),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let authority = Self {
            trusted: root.map_or_else(|| issuer.pem(), |root| root.trusted.clone()),
            issuer,
            address: format!("http://{}/list", listener.local_addr().expect("has one")),
            list: Arc::default(),
            requests: Sender::new(0),
            directory: tempfile::tempdir().expect("a directory"),
        };
        authority.publish(&[]);
        tokio::spawn(serve_list(listener, Arc::clone(&authority.list), authority.requests.clone()));
        authority
    }

    fn publish(&self, revoked: &[u8]) {
        self.publish_dated(revoked, 2021, 2090);
    }

    fn publish_dated(&self, revoked: &[u8], revoked_in: i32, expires_in: i32) {
        let entry = |serial: &u8| RevokedCertParams {
            serial_number: vec![*serial].into(),
            revocation_time: date_time_ymd(revoked_in, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2021, 1, 1),
            next_update: date_time_ymd(expires_in, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        *self.list.lock() = Some(list.signed_by(&self.issuer).expect("signed").der().to_vec());
    }

    fn fail(&self) {
        *self.list.lock() = None;
    }

    /// Waits until what is published now has been fetched, and rechecks have had several rounds to act on it.
    async fn until_rechecked(&self) {
        let enough = *self.requests.borrow() + 4;
        let mut requests = self.requests.subscribe();
        timeout(WAIT_MAX, requests.wait_for(|count| *count >= enough)).await.expect("fetched").expect("served");
    }

    /// Settings with a new certificate and `ssl.crl=true`.
    fn issue(&self, serial: u8) -> TlsSettings {
        let store = |name: &str, text: &str| {
            let path = self.directory.path().join(format!("{name}-{serial}.pem"));
            fs::write(&path, text).expect("written");
            let file = ConfiguredFile { path, key: name.to_owned(), place: SettingSource::CommandLine };
            StoreConfig { location: Some(file), ..StoreConfig::default() }
        };
        let key = KeyPair::generate().expect("a key");
        let certificate = parameters(serial, Some(self)).signed_by(&key, &self.issuer).expect("signed");
        let key_store = store("keys", &[key.serialize_pem(), certificate.pem(), self.issuer.pem()].concat());
        TlsSettings { key_store, trust_store: store("trust", &self.trusted), crl: true, ..TlsSettings::default() }
    }
}

async fn serve_list(listener: TcpListener, list: Arc<Mutex<Option<Vec<u8>>>>, requests: Sender<usize>) {
    while let Ok((socket, _)) = listener.accept().await {
        let mut lines = BufReader::new(socket).lines();
        while lines.next_line().await.expect("a request").is_some_and(|line| !line.is_empty()) {}
        let list = list.lock().clone();
        if let Some(list) = list {
            let response = [b"HTTP/1.0 200 OK\r\n\r\n", &list[..]].concat();
            lines.into_inner().write_all(&response).await.expect("sent");
        }
        requests.send_modify(|count| *count += 1);
    }
}

/// Makes `tls` ask its CAs again after milliseconds.
fn impatient(mut tls: Tls) -> Tls {
    let checks = tls.revocation.take().expect("checks are on");
    let config = RevocationConfig { ask_again: Duration::from_millis(15), ..checks.config };
    tls.revocation = Some(Arc::new(RevocationChecks::new(config, checks.algorithms)));
    tls
}

fn client_port(authority: &Authority) -> Tls {
    impatient(Tls::for_clients(&authority.issue(100)).expect("good files"))
}

fn watched_paths(tls: &Tls) -> usize {
    tls.revocation.as_ref().expect("checks are on").watched.lock().len()
}

async fn socket_pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
    let connected = TcpStream::connect(listener.local_addr().expect("has one")).await.expect("connects");
    (listener.accept().await.expect("accepts").0, connected)
}

/// The server's end of a new connection.
async fn accept(server: &Tls, client: &TlsSettings) -> Stream {
    let client = ClientTls::new(&TlsSettings { crl: false, ..client.clone() }).expect("good files");
    let (accepted, connected) = socket_pair().await;
    tokio::join!(server.accept(accepted), client.connect(connected, "127.0.0.1")).0.expect("accepted")
}

async fn expect_revocation(watch: &RevocationWatch) {
    timeout(WAIT_MAX, watch.clone().revoked()).await.expect("the revocation is noticed");
    assert!(watch.is_revoked());
}

#[tokio::test]
async fn a_revocation_reaches_all_connections_of_that_certificate_and_no_others() {
    let authority = Authority::new(1, None).await;
    let (server, leaving) = (client_port(&authority), authority.issue(2));
    let (first, second) = (accept(&server, &leaving).await, accept(&server, &leaving).await);
    let staying = accept(&server, &authority.issue(3)).await;
    assert_eq!(watched_paths(&server), 2);

    authority.publish(&[2]);
    expect_revocation(&first.revocation()).await;
    assert!(second.revocation().is_revoked());
    authority.until_rechecked().await;
    assert!(!staying.revocation().is_revoked());

    // The CA lifts its hold, and later revokes the certificate for good.
    authority.publish(&[]);
    authority.until_rechecked().await;
    let third = accept(&server, &leaving).await;
    assert!(first.revocation().is_revoked() && !third.revocation().is_revoked());
    authority.publish(&[2]);
    expect_revocation(&third.revocation()).await;
}

#[tokio::test]
async fn only_a_definite_revocation_ends_a_connection() {
    let (authority, impostor) = (Authority::new(1, None).await, Authority::new(1, None).await);
    let server = client_port(&authority);
    let watch = accept(&server, &authority.issue(2)).await.revocation();
    impostor.publish(&[2]);
    let events: [(&str, &dyn Fn()); 4] = [
        ("an unreachable CA", &|| authority.fail()),
        ("an expired list", &|| authority.publish_dated(&[2], 2021, 2022)),
        ("a forged list", &|| authority.list.lock().clone_from(&impostor.list.lock())),
        ("a revocation in the future", &|| authority.publish_dated(&[2], 2089, 2090)),
    ];
    for (name, event) in events {
        event();
        authority.until_rechecked().await;
        assert!(!watch.is_revoked(), "{name}");
    }
    authority.publish(&[2]);
    expect_revocation(&watch).await;
}

#[tokio::test]
async fn an_unknown_status_ends_no_connection_and_hides_no_revocation() {
    for is_intermediate_revoked in [false, true] {
        let root = Authority::new(1, None).await;
        let issuing = Authority::new(2, Some(&root)).await;
        let (failing, revoking, serial) =
            if is_intermediate_revoked { (&issuing, &root, 2) } else { (&root, &issuing, 3) };
        let stream = accept(&client_port(&root), &issuing.issue(3)).await;
        let mut path = stream.certificates().to_vec();
        path.push(root.issuer.der().clone());

        // These checks have no cached list, which is the same as an expired one.
        let checks = client_port(&root).revocation.expect("checks are on");
        drop(stream);
        failing.fail();
        assert!(matches!(checks.check(&path).await, Err(RevocationError::Undetermined { .. })));
        let watch = checks.watch(path);
        failing.until_rechecked().await;
        assert!(!watch.is_revoked());
        revoking.publish(&[serial]);
        expect_revocation(&watch).await;
    }
}

#[tokio::test]
async fn a_certificate_is_checked_until_its_last_watch_is_dropped() {
    let authority = Authority::new(1, None).await;
    let server = client_port(&authority);
    let _kept = accept(&server, &authority.issue(2)).await.revocation();
    let dropped = accept(&server, &authority.issue(3)).await.revocation();
    authority.until_rechecked().await;
    assert_eq!(watched_paths(&server), 2);
    drop(dropped);
    authority.until_rechecked().await;
    assert_eq!(watched_paths(&server), 1);
}

#[tokio::test]
async fn a_login_at_the_admin_port_follows_the_settings_for_clients() {
    let authority = Authority::new(1, None).await;
    let admin = Tls::for_admin(&authority.issue(2), true).expect("good files");
    let stream = accept(&admin, &authority.issue(3)).await;
    assert_eq!(*authority.requests.borrow(), 0, "the handshake checks nothing");
    assert!(client_port(&authority).trusted_client_id(&stream).await.is_some());
    let login = stream.revocation();
    drop(stream);
    authority.publish(&[3]);
    expect_revocation(&login).await;
}

#[tokio::test]
async fn a_server_ends_its_connection_to_a_revoked_one_whichever_has_called() {
    for is_caller_revoked in [false, true] {
        let authority = Authority::new(1, None).await;
        let member = |serial| {
            let tls = impatient(Tls::for_servers(&authority.issue(serial)).expect("good files"));
            QuorumTls::new(Arc::new(tls), true, false)
        };
        let (called, caller) = (member(2), member(3));
        let (accepted, connected) = socket_pair().await;
        let (accepted, connected) = tokio::join!(called.accept(accepted, Vec::new()), caller.connect(connected, &[]));
        let (of_caller, of_called) = (accepted.expect("accepts").1, connected.expect("connects").1);

        authority.publish(&[if is_caller_revoked { 3 } else { 2 }]);
        let ended_by_called = async {
            tokio::select! {
                ended = called.until_revoked(&of_caller) => ended.is_err(),
                _ = caller.until_revoked(&of_called) => false,
            }
        };
        assert_eq!(timeout(WAIT_MAX, ended_by_called).await, Ok(is_caller_revoked));
    }
}
