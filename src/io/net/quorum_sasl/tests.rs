use tokio::net::{TcpListener, TcpStream};
use zkd_core::config::Secret;
use zkd_core::database::auth::sasl::NonceGenerator;
use zkd_core::replication::zab::{Ensemble, Membership};
use zkd_core::wire::ids::Sid;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

fn sasl(required: bool, own: Option<&str>) -> QuorumSasl {
    let secret = |text: &str| Secret(text.to_owned());
    QuorumSasl::new(QuorumLoginConfig {
        accepted: SaslLogins {
            mechanism: SaslMechanism::DigestMd5([("test".to_owned(), secret("mypassword"))].into()),
            nonces: NonceGenerator::new([3; 32]),
        },
        required,
        own: own.map(|password| {
            ShownLogin::Password(SaslCredentials { user: "test".to_owned(), password: secret(password) })
        }),
    })
}

fn members() -> EnsembleAddresses {
    let ensemble = Ensemble::parse("server.1=Host1:1:2\nserver.2=[::1]:1:2").expect("valid");
    EnsembleAddresses::new(Sid(1), false, None, Membership::settled(ensemble))
}

/// Connects two servers. `client` first sends `first`, then presents its password if it has one. Returns what the accepting side
/// has read instead of a password, and the result of the connecting side.
async fn log_in(server: &QuorumSasl, client: &QuorumSasl, first: &[u8]) -> (io::Result<Vec<u8>>, io::Result<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connected = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let (mut accepted, mut connected) = (Stream::Plain(accepted), Stream::Plain(connected));
    let connect = async {
        connected.write_all(first).await?;
        client.authenticate_to(&mut connected, &[], TIMEOUT).await?;
        connected.shutdown().await
    };
    let members = members();
    tokio::join!(server.accept(&mut accepted, &members, TIMEOUT), connect)
}

#[tokio::test]
async fn a_valid_password_is_accepted() {
    let (received, connected) = log_in(&sasl(true, None), &sasl(false, Some("mypassword")), b"").await;
    assert_eq!((received.unwrap(), connected.is_ok()), (Vec::new(), true));
}

#[tokio::test]
async fn a_wrong_password_is_refused_where_one_is_required() {
    let (received, connected) = log_in(&sasl(true, None), &sasl(false, Some("wrong")), b"").await;
    assert_eq!(received.unwrap_err().to_string(), "unknown user or wrong password");
    assert_eq!(connected.unwrap_err().to_string(), "the other server has refused the login; its log says why");
    let (received, connected) = log_in(&sasl(false, None), &sasl(false, Some("wrong")), b"").await;
    assert!(received.is_ok_and(|received| received.is_empty()) && connected.is_err());
}

#[tokio::test]
async fn without_a_password_the_first_bytes_are_returned() {
    let sent = b"12345678rest";
    let (received, connected) = log_in(&sasl(false, None), &sasl(false, None), sent).await;
    assert_eq!((received.unwrap(), connected.is_ok()), (b"12345678".to_vec(), true));
    let (received, _) = log_in(&sasl(false, None), &QuorumSasl::default(), b"").await;
    assert_eq!(received.unwrap(), Vec::<u8>::new(), "the other server may send nothing");
    let (received, _) = log_in(&sasl(true, None), &QuorumSasl::default(), sent).await;
    assert_eq!(received.unwrap_err().to_string(), "it has not logged in");
    let (received, _) = log_in(&QuorumSasl::default(), &QuorumSasl::default(), sent).await;
    assert_eq!(received.unwrap(), Vec::<u8>::new(), "without SASL nothing is read");
}

#[tokio::test]
async fn malformed_packets_are_refused() {
    for sent in [&b""[..], b"\0\0\0\x07\0\0\0\0", b"\0\0\0\0\x7f\xff\xff\xff", b"\0\0\0\0\xff\xff\xff\xff"] {
        let sent = [&AUTH_MAGIC[..], sent].concat();
        let server = sasl(true, None);
        let (received, _) = timeout(TIMEOUT, async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut connected = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            connected.write_all(&sent).await.unwrap();
            connected.shutdown().await.unwrap();
            (server.accept(&mut Stream::Plain(accepted), &members(), TIMEOUT).await, connected)
        })
        .await
        .unwrap();
        assert!(received.is_err(), "{sent:?}");
    }
}

#[test]
fn only_principals_with_the_host_of_a_server_are_servers() {
    let check = |name: &str, acts_as: &str| {
        let principal = SaslUser::Principal(Principal::parse(name, None).expect("valid"));
        check_user(&principal, acts_as, &members()).map_err(|failure| failure.to_string())
    };
    assert_eq!(check("zkquorum/host1@R", "zkquorum/host1@R"), Ok(()));
    assert_eq!(check("zkquorum/0:0:0:0:0:0:0:1@R", "zkquorum/0:0:0:0:0:0:0:1@R"), Ok(()));
    for name in ["zkquorum/host3@R", "bob@R", "host1@R", "a/host1/b@R"] {
        assert!(check(name, name).unwrap_err().starts_with(&format!("{name} is not the name of a server")), "{name}");
    }
    assert_eq!(check("zkquorum/host1@R", "bob@R"), Err(SaslError::Authorization.to_string()));
}

#[test]
fn the_other_server_has_the_name_of_its_last_host() {
    let conf = Krb5Conf::default().with_realm("R", "kdc");
    let at = |service: &str, last: &str| {
        let name = service_at(service, &["a:1".to_owned(), last.to_owned()], &conf);
        name.map(|name| name.to_string())
    };
    assert_eq!(at("zkquorum/_HOST", "Host.Example.COM:2"), Ok("zkquorum/host.example.com@R".to_owned()));
    assert_eq!(at("zkquorum/_HOST@EXAMPLE.COM", "b:2"), Ok("zkquorum/b@R".to_owned()));
    assert_eq!(at("zkquorum/localhost", "b:2"), Ok("zkquorum/localhost@R".to_owned()));
    assert_eq!(at("zk/_HOST", "[fe80::1]:3"), Ok("zk/fe80::1@R".to_owned()));
    assert_eq!(service_at("zk/_HOST", &[], &Krb5Conf::default()), Err(PrincipalError::NoRealm));
}
