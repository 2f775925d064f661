//! Metrics for Prometheus over HTTP and HTTPS.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::support::Server;

const REQUEST: &[u8] = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// A key and a certificate for `localhost`, and the authority that has signed it.
fn test_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls").join(name)
}

fn settings(lines: &str) -> String {
    format!(
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
         metricsProvider.httpHost=127.0.0.1\n{lines}"
    )
}

fn https_settings(key_store: &Path) -> String {
    settings(&format!(
        "metricsProvider.httpsPort=0\nmetricsProvider.ssl.need.client.auth=false\n\
         metricsProvider.ssl.keyStore.location={}\n",
        key_store.display()
    ))
}

/// The address that the log names.
fn metrics_address(server: &Server) -> SocketAddr {
    server.logged_address("metrics for Prometheus")
}

fn scrape(mut stream: impl Read + Write) -> String {
    stream.write_all(REQUEST).expect("sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("an answer");
    String::from_utf8(answer).expect("text")
}

/// Connects with TLS, and trusts only the tests' authority.
fn connect_with_tls(address: SocketAddr) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(test_file("ca.pem")).expect("readable")).expect("a certificate");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().expect("versions");
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let connection = ClientConnection::new(config, "localhost".try_into().expect("a name")).expect("a client");
    StreamOwned::new(connection, TcpStream::connect(address).expect("connected"))
}

fn assert_has_metrics(answer: &str) {
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("\nznode_count "), "{answer}");
}

#[test]
fn prometheus_scrapes_over_https() {
    let server = Server::standalone(&https_settings(&test_file("localhost.pem")));
    let address = metrics_address(&server);
    assert_has_metrics(&scrape(connect_with_tls(address)));

    let mut plain = TcpStream::connect(address).expect("connected");
    plain.write_all(REQUEST).expect("sent");
    let mut answer = Vec::new();
    // The server may reset the connection instead of closing it.
    let _ = plain.read_to_end(&mut answer);
    assert!(!answer.starts_with(b"HTTP/"), "the port accepts TLS only");
}

#[test]
fn one_port_accepts_http_and_https() {
    let lines = https_settings(&test_file("localhost.pem")) + "metricsProvider.httpPort=0\n";
    let server = Server::standalone(&lines);
    let address = metrics_address(&server);
    assert_has_metrics(&scrape(connect_with_tls(address)));
    assert_has_metrics(&scrape(TcpStream::connect(address).expect("connected")));
}

#[test]
fn prometheus_scrapes_over_http() {
    let server = Server::standalone(&settings("metricsProvider.httpPort=0\n"));
    assert_has_metrics(&scrape(TcpStream::connect(metrics_address(&server)).expect("connected")));
}

#[test]
fn a_server_with_an_invalid_key_store_names_it_and_does_not_start() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("empty.pem");
    fs::write(&file, "no key\n").expect("a file");
    for file in [file, directory.path().join("missing.pem")] {
        let mut server = Server::new(&https_settings(&file));
        server.launch();
        assert!(!server.wait_until_ended().success());
        let (log, setting) = (server.log(), format!("metricsProvider.ssl.keyStore.location={}", file.display()));
        assert!(log.contains(&setting), "{log}");
    }
}
