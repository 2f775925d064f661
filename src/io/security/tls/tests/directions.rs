//! Separate stores for incoming and outgoing connections.

use tempfile::TempDir;

use super::*;

/// Stores with one CA for the certificates of accepting sides, and another for those of connecting sides.
struct TwoDirections {
    settings: TlsSettings,
    directory: TempDir,
}

fn for_accepting() -> CertificateDraft {
    leaf("CN=127.0.0.1").purposes(&[SERVER_AUTH])
}

fn for_connecting() -> CertificateDraft {
    leaf("CN=127.0.0.1").purposes(&[CLIENT_AUTH])
}

impl TwoDirections {
    fn new(accepting: CertificateDraft, connecting: CertificateDraft) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let second = directory.path().join("connecting");
        fs::create_dir(&second).expect("created");
        let common = settings_for(directory.path(), &[accepting, authority("CN=public")]);
        let own = settings_for(&second, &[connecting, authority("CN=private")]);
        let settings = TlsSettings { client_key_store: own.key_store, server_trust_store: own.trust_store, ..common };
        Self { settings, directory }
    }

    /// Replaces the certificate for connecting by one from a new CA, and trusts both CAs.
    fn renew_for_connecting(&self, draft: CertificateDraft) {
        let second = self.directory.path().join("connecting");
        let trust = second.join("trust.pem");
        let old_ca = fs::read_to_string(&trust).expect("readable");
        settings_for(&second, &[draft, authority("CN=renewed")]);
        // The file grows, so the change shows even if the times are coarse.
        fs::write(&trust, old_ca + &fs::read_to_string(&trust).expect("readable")).expect("written");
    }

    fn for_members(&self) -> TlsConfig {
        TlsConfig { quorum: true, quorum_settings: self.settings.clone(), ..TlsConfig::default() }
    }
}

/// Returns the accepted stream, if both sides accept each other.
async fn connect_client(server: &Tls, client: &ClientTls) -> Option<Stream> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
    let socket = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connects");
    let (accepted, _) = listener.accept().await.expect("accepts");
    let (accepted, connected) = tokio::join!(server.accept(accepted), client.connect(socket, "127.0.0.1"));
    connected.and(accepted).ok()
}

#[test]
fn members_use_each_store_in_its_own_direction_only() {
    let stores = TwoDirections::new(leaf("CN=127.0.0.1"), leaf("CN=127.0.0.1"));
    let right = &stores.settings;
    let quorum_tls = |settings: &TlsSettings| QuorumTls::new(servers(settings), true, false);
    let connects_with_servers_ca = TlsSettings { client_key_store: right.key_store.clone(), ..right.clone() };
    let accepts_with_callers_ca = TlsSettings { key_store: right.client_key_store.clone(), ..right.clone() };
    run(async {
        let (accepted, connected) = handshake(&quorum_tls(right), &quorum_tls(right), &[]).await;
        assert!(accepted.is_ok() && connected.is_ok());
        let (accepted, _) = handshake(&quorum_tls(right), &quorum_tls(&connects_with_servers_ca), &[]).await;
        assert!(accepted.is_err());
        let (_, connected) = handshake(&quorum_tls(&accepts_with_callers_ca), &quorum_tls(right), &[]).await;
        assert!(connected.is_err());
    });
}

#[test]
fn the_client_port_trusts_one_ca_and_the_admin_server_both_but_only_one_makes_a_member() {
    let stores = TwoDirections::new(leaf("CN=127.0.0.1"), for_connecting());
    let settings = &stores.settings;
    let of_private_ca = ClientTls::new(settings).expect("good files");
    let of_public_ca =
        ClientTls::new(&TlsSettings { client_key_store: settings.key_store.clone(), ..settings.clone() })
            .expect("good files");
    let client_port = Tls::for_clients(settings).expect("good files");
    let admin = Tls::for_admin(settings, true).expect("good files");
    let members = servers(settings);
    run(async {
        assert!(connect_client(&client_port, &of_private_ca).await.is_some());
        assert!(connect_client(&client_port, &of_public_ca).await.is_none());

        let stream = connect_client(&admin, &of_private_ca).await.expect("accepted");
        assert!(
            members.trusts_as_server(&stream).await.is_some() && client_port.trusts_as_server(&stream).await.is_none()
        );
        assert!(client_port.trusted_client_id(&stream).await.is_some());
        let stream = connect_client(&admin, &of_public_ca).await.expect("accepted");
        assert!(members.trusts_as_server(&stream).await.is_none());
        assert!(client_port.trusted_client_id(&stream).await.is_none());
    });
}

#[test]
fn a_command_on_the_host_trusts_the_servers_certificate_and_presents_the_other() {
    let stores = TwoDirections::new(for_accepting(), for_connecting());
    let settings = TlsSettings { trust_store: StoreConfig::default(), ..stores.settings.clone() };
    let client_port = Tls::for_clients(&settings).expect("good files");
    run(async {
        assert!(connect_client(&client_port, &ClientTls::of_server(&settings).expect("good files")).await.is_some())
    });
}

#[test]
fn the_certificate_for_connecting_is_announced_to_expire_and_is_reloaded_unless_it_would_be_refused() {
    let stores = TwoDirections::new(for_accepting(), for_connecting().valid(2020, 2045));
    let year = |year: u32| format!("{year}-01-01T00:00:00Z").parse::<jiff::Timestamp>().expect("valid").as_second();
    assert_eq!(Tls::for_clients(&stores.settings).expect("good files").expiry_s(), Some(year(2045)));
    let tls = servers(&stores.settings);
    let peers = PeerDemands::new(&stores.for_members(), vec!["127.0.0.1".to_owned()]);
    for (draft, objection) in [(for_accepting(), "clientAuth"), (leaf("CN=127.0.0.2"), "not for 127.0.0.1")] {
        stores.renew_for_connecting(draft);
        tls.reload(&peers);
        assert_eq!(tls.expiry_s(), Some(year(2045)));
        assert!(format!("{:?}", tls.notices(0)).contains(objection), "{:?}", tls.notices(0));
    }
    stores.renew_for_connecting(for_connecting().valid(2020, 2046));
    tls.reload(&peers);
    assert_eq!((tls.expiry_s(), tls.notices(0)), (Some(year(2046)), Vec::new()));
}

#[test]
fn a_changed_trust_store_without_the_members_own_ca_is_reported() {
    let stores = TwoDirections::new(for_accepting(), for_connecting());
    let path = |store: &StoreConfig| store.location.as_ref().expect("a file").path.clone();
    let incoming = path(&stores.settings.server_trust_store);
    let right = fs::read_to_string(&incoming).expect("readable");
    // Twice, so that the change shows even if the times are coarse.
    let wrong = fs::read_to_string(path(&stores.settings.trust_store)).expect("readable").repeat(2);
    let tls = servers(&stores.settings);
    let peers = PeerDemands::new(&stores.for_members(), Vec::new());

    fs::write(&incoming, &wrong).expect("written");
    tls.reload(&peers);
    assert_eq!(tls.notices(0), [Warning::DistrustsOwnCertificate]);
    let trusting_only_others = servers(&stores.settings);
    fs::write(&incoming, wrong.repeat(2)).expect("written");
    trusting_only_others.reload(&peers);
    assert_eq!(trusting_only_others.notices(0), []);

    fs::write(&incoming, right).expect("written");
    tls.reload(&peers);
    assert_eq!(tls.notices(0), []);
}

#[test]
fn the_check_names_the_store_with_the_wrong_certificate() {
    let right = TwoDirections::new(for_accepting(), for_connecting());
    assert_eq!(own_certificate_problems(&right.for_members()), [""; 0]);
    let swapped = TwoDirections::new(for_connecting(), for_accepting());
    let problems = own_certificate_problems(&swapped.for_members());
    let keys: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
    assert_eq!(keys, ["ssl.quorum.keyStore.location", "ssl.quorum.client.keyStore.location"]);

    let other_host = TwoDirections::new(for_accepting(), leaf("CN=127.0.0.2"));
    let own = ["127.0.0.1".to_owned()];
    let host_problem =
        |stores: &TwoDirections| own_host_problem(&stores.for_members(), &own, &[[127, 0, 0, 1].into()], &own);
    assert_eq!(host_problem(&right), None);
    assert!(host_problem(&other_host).expect("a problem").starts_with("ssl.quorum.client.keyStore.location"));
}

#[test]
fn a_missing_store_prevents_the_start_unless_the_port_does_not_need_it() {
    let stores = TwoDirections::new(for_accepting(), for_connecting());
    let missing = || store(stores.directory.path().join("missing.pem"));
    let without_keys = TlsSettings { client_key_store: missing(), ..stores.settings.clone() };
    let without_cas = TlsSettings { server_trust_store: missing(), ..stores.settings.clone() };
    assert!(Tls::for_clients(&without_keys).is_ok());
    assert!(Tls::for_servers(&without_keys).is_err());
    assert!(Tls::for_clients(&without_cas).is_err() && Tls::for_servers(&without_cas).is_err());
    for settings in [without_keys, without_cas] {
        assert_eq!(Tls::check_stores(&settings, true).problems.len(), 1);
    }
}
