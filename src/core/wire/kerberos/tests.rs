//! Logins between the initiator and the acceptor, with tickets that these tests make as a KDC does.

use std::sync::Arc;
use std::time::Duration;

use der::asn1::Any;
use der::{Decode, Tag};

use super::der_types::{Application, Flags, Unsigned};
use super::encryption::KeyUsage;
use super::messages::{
    ApRep, ApReq, Authenticator, EncApRepPart, EncTicketPart, EncTicketPartFields, EncryptedData, KeyFields,
    PrincipalName, TicketFields, VERSION, decode, encode,
};
use super::random::RandomBytes;
use super::time::time_field;
use super::{token, *};
use crate::time::{Millis, WallTime};

pub const NOW: WallTime = WallTime::from_unix_millis(1_800_000_000_123);
const MINUTE: Millis = Millis(60_000);
const CLOCK_SKEW: Duration = Duration::from_secs(300);

pub fn principal(name: &str) -> Principal {
    Principal::parse(name, Some("EXAMPLE.COM")).unwrap()
}

pub fn key(encryption_type: EncryptionType, seed: u8) -> EncryptionKey {
    EncryptionKey::random(encryption_type, &mut RandomBytes::new([seed; 32]))
}

/// A service with one key, and the KDC that makes tickets for it.
pub struct Service {
    name: Principal,
    version: u32,
    key: EncryptionKey,
}

impl Service {
    pub fn new(name: &str, encryption_type: EncryptionType) -> Self {
        Self { name: principal(name), version: 2, key: key(encryption_type, 1) }
    }

    /// A keytab as the program `ktutil` writes it.
    pub fn keytab_file(&self) -> Vec<u8> {
        let mut entry = u16::try_from(self.name.components().len()).unwrap().to_be_bytes().to_vec();
        for text in [self.name.realm()].into_iter().chain(self.name.components().iter().map(String::as_str)) {
            entry.extend(u16::try_from(text.len()).unwrap().to_be_bytes());
            entry.extend(text.bytes());
        }
        entry.extend([0, 0, 0, 1, 0, 0, 0, 0]);
        entry.push(self.version.to_be_bytes()[3]);
        entry.extend(u16::try_from(self.key.encryption_type().number()).unwrap().to_be_bytes());
        entry.extend(u16::try_from(self.key.bytes().len()).unwrap().to_be_bytes());
        entry.extend(self.key.bytes());
        entry.extend(self.version.to_be_bytes());
        let length = u32::try_from(entry.len()).unwrap().to_be_bytes();
        // A deleted entry comes first.
        [&[5, 2, 0xff, 0xff, 0xff, 0xfd, 9, 9, 9][..], &length, &entry].concat()
    }

    pub fn acceptor(&self) -> Acceptor {
        let keytab = Keytab::parse(&self.keytab_file()).expect("a good keytab");
        Acceptor::new(Arc::new(keytab), Some(self.name.clone()), CLOCK_SKEW)
    }

    /// A ticket of 10 hours.
    pub fn ticket(&self, client: &str) -> ServiceTicket {
        let client = principal(client);
        let session_key = key(self.key.encryption_type(), 2);
        let (starts_at, expires_at) = (NOW, NOW + 600 * MINUTE);
        let encrypted: EncTicketPart = Application(EncTicketPartFields {
            flags: Flags(0),
            key: KeyFields::new(&session_key),
            client_realm: client.realm().into(),
            client: PrincipalName::new(&client),
            transited: Any::new(Tag::Sequence, []).unwrap(),
            auth_time: time_field(starts_at),
            start_time: None,
            end_time: time_field(expires_at),
            renew_till: None,
            addresses: None,
            authorization_data: None,
        });
        let mut encrypted = EncryptedData::new(&self.key, KeyUsage::TICKET, [3; 16], &encrypted);
        encrypted.key_version = Some(Unsigned(self.version));
        let ticket = Application(TicketFields {
            version: VERSION,
            realm: self.name.realm().into(),
            service: PrincipalName::new(&self.name),
            encrypted,
        });
        let service = self.name.clone();
        ServiceTicket { client, service, starts_at, expires_at, renewable_until: None, session_key, ticket }
    }
}

fn service() -> Service {
    Service::new("zookeeper/localhost", EncryptionType::Aes256Sha1)
}

fn token_at(wall: WallTime) -> Vec<u8> {
    Initiator::start(&service().ticket("bob"), wall, [4; 32], Proof::Mutual).0
}

/// Why the acceptor refuses the token.
fn refusal(acceptor: &Acceptor, token: &[u8], wall: WallTime) -> KerberosError {
    acceptor.accept(token, wall, [5; 32], &ReplayCache::default()).map(|accepted| accepted.client).unwrap_err()
}

#[test]
fn both_sides_share_a_context_after_a_login() {
    for encryption_type in EncryptionType::ALL {
        let service = Service::new("zookeeper/localhost", encryption_type);
        for proof in [Proof::Client, Proof::Mutual] {
            let (token, initiator) = Initiator::start(&service.ticket("bob"), NOW, [4; 32], proof);
            let accepted = service.acceptor().accept(&token, NOW, [5; 32], &ReplayCache::default()).unwrap();
            assert_eq!(accepted.client, principal("bob"));
            assert_eq!(accepted.reply.is_some(), proof == Proof::Mutual);
            let mut client = initiator.finish(accepted.reply.as_deref()).unwrap();
            let mut server = accepted.context;
            for protection in [Protection::Signed, Protection::Encrypted] {
                for length in [0, 1, 4, 15, 16, 17, 100] {
                    let message = vec![7; length];
                    assert_eq!(server.unwrap(&client.wrap(&message, protection)), Ok(message.clone()));
                    assert_eq!(client.unwrap(&server.wrap(&message, protection)), Ok(message));
                }
            }
        }
    }
}

#[test]
fn a_wrapped_message_is_accepted_once_in_order_and_unchanged() {
    let (token, initiator) = Initiator::start(&service().ticket("bob"), NOW, [4; 32], Proof::Client);
    let mut server = service().acceptor().accept(&token, NOW, [5; 32], &ReplayCache::default()).unwrap().context;
    let mut client = initiator.finish(None).unwrap();
    let first = client.wrap(b"first", Protection::Signed);
    let second = client.wrap(b"second", Protection::Encrypted);
    assert!(matches!(server.unwrap(&second), Err(KerberosError::Sequence { .. })));
    // Its own messages do not pass for the other side's.
    assert_eq!(client.unwrap(&first), Err(KerberosError::Signature));
    for token in [&first, &second] {
        for byte in 0..token.len() {
            let mut changed = token.clone();
            changed[byte] ^= 1;
            assert!(server.clone().unwrap(&changed).is_err(), "byte {byte}");
        }
        assert!(server.clone().unwrap(&token[..token.len() - 1]).is_err());
    }
    assert_eq!(server.unwrap(&first), Ok(b"first".to_vec()));
    assert!(matches!(server.unwrap(&first), Err(KerberosError::Sequence { .. })));
    // Some senders rotate what follows the header.
    let mut rotated = second;
    rotated[6..8].copy_from_slice(&28_u16.to_be_bytes());
    rotated[16..].rotate_right(28);
    assert_eq!(server.unwrap(&rotated), Ok(b"second".to_vec()));
}

#[test]
fn a_token_is_accepted_once() {
    let (acceptor, token, replays) = (service().acceptor(), token_at(NOW), ReplayCache::default());
    acceptor.accept(&token, NOW, [5; 32], &replays).unwrap();
    let again = acceptor.accept(&token, NOW + 5 * MINUTE - Millis(200), [5; 32], &replays);
    assert_eq!(again.map(|accepted| accepted.client), Err(KerberosError::Replay(principal("bob"))));
    let later = acceptor.accept(&token, NOW + 5 * MINUTE + Millis(1), [5; 32], &replays);
    assert!(matches!(later, Err(KerberosError::ClockSkew { seconds: -300, .. })));
    // Two logins of the same millisecond are different ones.
    let (other, _) = Initiator::start(&service().ticket("bob"), NOW, [6; 32], Proof::Client);
    acceptor.accept(&other, NOW, [5; 32], &replays).unwrap();
}

#[test]
fn the_reason_of_a_refusal_is_told() {
    let (service, token) = (service(), token_at(NOW));
    let reason = |acceptor: &Acceptor| refusal(acceptor, &token, NOW).to_string();
    let with_key = |change: fn(&mut Service)| {
        let mut other = self::service();
        change(&mut other);
        reason(&other.acceptor())
    };
    assert_eq!(
        refusal(&service.acceptor(), &token, NOW + 6 * MINUTE).to_string(),
        "clock skew too great: the clock of bob@EXAMPLE.COM differs by -360 s from this server's, and at most 300 s are allowed"
    );
    let expired = NOW + 610 * MINUTE;
    assert_eq!(
        refusal(&service.acceptor(), &token_at(expired), expired).to_string(),
        "the ticket of bob@EXAMPLE.COM expired 600 s ago"
    );
    let early = NOW - 10 * MINUTE;
    assert_eq!(
        refusal(&service.acceptor(), &token_at(early), early).to_string(),
        "the ticket of bob@EXAMPLE.COM becomes valid in 599 s"
    );
    assert_eq!(
        with_key(|other| other.key = key(EncryptionType::Aes256Sha1, 9)),
        "the key in the keytab does not decrypt the ticket for zookeeper/localhost@EXAMPLE.COM: export the keytab again"
    );
    assert!(
        with_key(|other| (other.version, other.key) = (3, key(EncryptionType::Aes256Sha1, 9)))
            .contains("needs version 2 of the key, and the keytab has only 3")
    );
    assert_eq!(
        with_key(|other| other.key = key(EncryptionType::Aes128Sha1, 1)),
        "the ticket for zookeeper/localhost@EXAMPLE.COM is encrypted with aes256-cts-hmac-sha1-96, for which the keytab has no \
         key"
    );
    let other = |name: &str| Service { name: principal(name), key: key(EncryptionType::Aes256Sha1, 9), version: 2 };
    assert_eq!(
        reason(&other("zookeeper/other").acceptor()),
        "the ticket is for zookeeper/localhost@EXAMPLE.COM, but this server is zookeeper/other@EXAMPLE.COM"
    );
    assert_eq!(
        reason(&other("zookeeper/localhost@OTHER.COM").acceptor()),
        "the ticket is for zookeeper/localhost@EXAMPLE.COM, but this server is in the realm OTHER.COM"
    );
    let keytab = Arc::new(Keytab::parse(&other("zookeeper/other").keytab_file()).unwrap());
    assert_eq!(
        reason(&Acceptor::new(keytab, None, CLOCK_SKEW)),
        "the ticket is for zookeeper/localhost@EXAMPLE.COM, which has no key in the keytab"
    );
}

#[test]
fn a_service_with_two_names_and_one_key_accepts_both() {
    let alias = Service { name: principal("zookeeper/alias"), ..service() };
    let accepted = alias.acceptor().accept(&token_at(NOW), NOW, [5; 32], &ReplayCache::default());
    assert_eq!(accepted.unwrap().client, principal("bob"));
}

/// A keytab with these names, versions and seeds of keys for AES-256.
fn keytab_of(entries: &[(&str, u32, u8)]) -> Keytab {
    let entry = |(name, version, seed): &(&str, u32, u8)| {
        let key = key(EncryptionType::Aes256Sha1, *seed);
        Service { name: principal(name), version: *version, key }.keytab_file().split_off(2)
    };
    Keytab::parse(&[5, 2].into_iter().chain(entries.iter().flat_map(entry)).collect::<Vec<_>>()).unwrap()
}

#[test]
fn a_service_finds_its_key_as_java_does() {
    const NAME: &str = "zookeeper/localhost";
    // The ticket's version, the keytab, and whether the login succeeds. The key with the seed 1 is the right one.
    for (version, entries, expected) in [
        (2, &[(NAME, 1, 1)][..], true),
        (2, &[(NAME, 7, 1), (NAME, 1, 9)], true),
        (2, &[(NAME, 7, 9), (NAME, 1, 1)], false),
        (2, &[(NAME, 2, 9), (NAME, 3, 1)], false),
        (2, &[(NAME, 2, 9), (NAME, 2, 1), (NAME, 3, 9)], true),
        (2, &[(NAME, 0, 1), (NAME, 3, 9)], true),
        (0, &[(NAME, 1, 1), (NAME, 3, 9)], true),
        (300, &[(NAME, 300, 1), (NAME, 301, 9)], true),
        (257, &[(NAME, 255, 9), (NAME, 1, 1)], true),
        (2, &[("ZooKeeper/LOCALHOST@example.com", 2, 1)], true),
        (2, &[(NAME, 1, 9), ("zookeeper/LOCALHOST", 2, 1)], true),
        (2, &[(NAME, 2, 9), ("zookeeper/other", 2, 1)], false),
    ] {
        let ticket = Service { version, ..service() }.ticket("bob");
        let (token, _) = Initiator::start(&ticket, NOW, [4; 32], Proof::Client);
        for own in [Some(principal(NAME)), None] {
            let acceptor = Acceptor::new(Arc::new(keytab_of(entries)), own, CLOCK_SKEW);
            let accepted = acceptor.accept(&token, NOW, [5; 32], &ReplayCache::default());
            assert_eq!(accepted.is_ok(), expected, "{version} {entries:?}");
        }
    }
}

#[test]
fn a_client_logs_in_with_its_newest_key() {
    let first =
        |entries: &[(&str, u32, u8)]| keytab_of(entries).login_keys(&principal("bob"), &EncryptionType::ALL).remove(0);
    for entries in [
        &[("bob", 3, 1), ("bob", 2, 9)][..],
        &[("bob", 1, 9), ("bob", 1, 1)],
        &[("BOB", 1, 1)],
        &[("bob", 1, 1), ("BOB", 2, 9)],
    ] {
        assert_eq!(first(entries), key(EncryptionType::Aes256Sha1, 1), "{entries:?}");
    }
    let (old, new) = (
        Service { version: 1, ..Service::new("bob", EncryptionType::Aes128Sha1) },
        Service::new("bob", EncryptionType::Aes256Sha1),
    );
    let keytab = Keytab::parse(&[old.keytab_file(), new.keytab_file().split_off(2)].concat()).unwrap();
    assert_eq!(keytab.login_keys(&old.name, &EncryptionType::ALL), [new.key]);
    assert_eq!(keytab.login_keys(&old.name, &[EncryptionType::Aes128Sha1]), [old.key]);
}

#[test]
fn entries_that_cannot_be_used_do_not_spoil_a_keytab() {
    let good = service().keytab_file().split_off(2);
    let changed = |at: usize, byte: u8| {
        let mut entry = good.clone();
        entry[at] = byte;
        entry
    };
    // The realm begins after a hole and three lengths; the type is followed by the key's length, the key and the version.
    let (realm_at, type_at) = (7 + 4 + 2 + 2, good.len() - 4 - 32 - 2 - 1);
    let parse = |parts: &[&[u8]]| Keytab::parse(&[&[5, 2][..], &parts.concat()].concat());
    for other in [changed(realm_at, 0xe4), changed(type_at, 23), changed(type_at, 17), vec![0; 4]] {
        assert_eq!(parse(&[&other, &good]).unwrap().entries().len(), 1, "{other:?}");
    }
    for end in [&b"\n"[..], b"\r\n", b"\0\0\0\0half an entry"] {
        assert_eq!(parse(&[&good, end]).unwrap().entries().len(), 1, "{end:?}");
    }
    assert_eq!(
        parse(&[&changed(type_at, 23), &good]).unwrap().unsupported_types(&service().name),
        [EncryptionTypeName(23)]
    );
    assert!(matches!(parse(&[&good, &good[..20]]), Err(KeytabError::Damaged(_))), "it may be half written");
}

#[test]
fn a_session_key_must_have_a_permitted_type() {
    let only = |permitted| service().acceptor().permitting(&[permitted]);
    let error = KerberosError::ForbiddenType { client: principal("bob"), encryption_type: EncryptionType::Aes256Sha1 };
    assert_eq!(refusal(&only(EncryptionType::Aes256Sha384), &token_at(NOW), NOW), error);
    only(EncryptionType::Aes256Sha1).accept(&token_at(NOW), NOW, [5; 32], &ReplayCache::default()).unwrap();
}

#[test]
fn the_client_in_the_authenticator_is_the_one_in_the_ticket() {
    let ticket = ServiceTicket { client: principal("admin"), ..service().ticket("bob") };
    let (token, _) = Initiator::start(&ticket, NOW, [4; 32], Proof::Client);
    let error = KerberosError::Client { ticket: principal("bob"), authenticator: principal("admin") };
    assert_eq!(refusal(&service().acceptor(), &token, NOW), error);
}

#[test]
fn the_service_proves_that_it_can_read_the_ticket() {
    let ticket = service().ticket("bob");
    let (token, initiator) = Initiator::start(&ticket, NOW, [4; 32], Proof::Mutual);
    let accepted = service().acceptor().accept(&token, NOW, [5; 32], &ReplayCache::default()).unwrap();
    let reply = accepted.reply.unwrap();
    assert_eq!(initiator.clone().finish(None).unwrap_err(), KerberosError::NoProof);
    let (_, other) = Initiator::start(&ticket, NOW + Millis(1000), [4; 32], Proof::Mutual);
    assert_eq!(other.finish(Some(&reply)).unwrap_err(), KerberosError::OtherLogin);
    let stranger = ServiceTicket { session_key: key(EncryptionType::Aes256Sha1, 9), ..ticket };
    let (_, stranger) = Initiator::start(&stranger, NOW, [4; 32], Proof::Mutual);
    assert_eq!(stranger.finish(Some(&reply)).unwrap_err(), KerberosError::SessionKey("service's response"));
    initiator.finish(Some(&reply)).unwrap();
}

#[test]
fn other_mechanisms_are_named() {
    let spnego = [0x60, 10, 6, 6, 0x2b, 6, 1, 5, 5, 2, 0xa0, 0];
    assert_eq!(refusal(&service().acceptor(), &spnego, NOW), KerberosError::Mechanism);
    assert_eq!(refusal(&service().acceptor(), b"NTLMSSP\0", NOW), KerberosError::Syntax("token"));
    assert_eq!(
        refusal(&service().acceptor(), &[0x60; TOKEN_BYTES_MAX + 1], NOW),
        KerberosError::Long(TOKEN_BYTES_MAX + 1)
    );
}

/// Changes, removes or repeats some bytes.
pub fn mutate(bytes: &[u8], random: &mut fastrand::Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _change in 0..random.usize(1..4) {
        let at = random.usize(..bytes.len().max(1));
        match random.u8(..5) {
            0 => bytes.truncate(at),
            1 => bytes.extend_from_within(at.min(bytes.len())..),
            2 if at < bytes.len() => {
                bytes.remove(at);
            }
            3 if at < bytes.len() => bytes[at] = *random.choice(&[0, 1, 0x7f, 0x80, 0x84, 0xff]).unwrap(),
            _ if at < bytes.len() => bytes[at] = random.u8(..),
            _ => {}
        }
    }
    bytes
}

#[test]
fn damaged_messages_and_files_are_errors_and_nothing_worse() {
    let service = service();
    let (token, initiator) = Initiator::start(&service.ticket("bob"), NOW, [4; 32], Proof::Mutual);
    let accepted = service.acceptor().accept(&token, NOW, [5; 32], &ReplayCache::default()).unwrap();
    let reply = accepted.reply.unwrap();
    let mut context = accepted.context;
    let (_, request) = token::unframe(&token).unwrap();
    let Application(request) = decode::<ApReq>("", &request).unwrap();
    let ticket = request.ticket.0.encrypted.decrypt(&service.key, KeyUsage::TICKET).unwrap();
    let session_key = key(EncryptionType::Aes256Sha1, 2);
    let authenticator = request.authenticator.decrypt(&session_key, KeyUsage::AUTHENTICATOR).unwrap();
    let (_, answer) = token::unframe(&reply).unwrap();
    let proof =
        decode::<ApRep>("", &answer).unwrap().0.encrypted.decrypt(&session_key, KeyUsage::ACCEPTOR_REPLY).unwrap();
    let keytab = service.keytab_file();
    let mut client = initiator.clone().finish(Some(&reply)).unwrap();
    let wrapped = client.wrap(b"message", Protection::Encrypted);

    /// Reads a damaged part. What is still valid must survive being written.
    fn reread<'a, T: Decode<'a> + der::Encode>(bytes: &'a [u8]) {
        if let Ok(message) = decode::<T>("", bytes) {
            encode(&message);
        }
    }
    let mut random = fastrand::Rng::with_seed(1);
    for _round in 0..2000 {
        let changed = mutate(&token, &mut random);
        if changed != token {
            // What is not encrypted names the service and versions. Whatever that says, the client stays the same.
            if let Ok(accepted) = service.acceptor().accept(&changed, NOW, [5; 32], &ReplayCache::default()) {
                assert_eq!(accepted.client, principal("bob"));
            }
        }
        let _ = initiator.clone().finish(Some(&mutate(&reply, &mut random)));
        let _ = context.unwrap(&mutate(&wrapped, &mut random));
        reread::<EncTicketPart>(&mutate(&ticket, &mut random));
        reread::<Authenticator>(&mutate(&authenticator, &mut random));
        reread::<EncApRepPart>(&mutate(&proof, &mut random));
        let _ = Keytab::parse(&mutate(&keytab, &mut random));
    }
}

/// Files and tokens of other programs.
struct Recorded(&'static str);

impl Recorded {
    const LOGINS: Self = Self(include_str!("../../../../tests/data/vectors/kerberos/logins.txt"));

    fn text(&self, name: &str) -> &'static str {
        let value = |line: &'static str| line.strip_prefix(name).and_then(|line| line.strip_prefix(' '));
        self.0.lines().find_map(value).unwrap_or_else(|| panic!("{name} is missing"))
    }

    fn bytes(&self, name: &str) -> Vec<u8> {
        hex::decode(self.text(name)).unwrap()
    }
}

#[test]
fn tokens_of_java_and_mit_are_accepted() {
    let recorded = Recorded::LOGINS;
    let keytab = Keytab::parse(&recorded.bytes("keytab")).unwrap();
    let service = principal("zookeeper/localhost");
    let found: Vec<_> = keytab.newest_keys(&service).iter().map(|entry| entry.key.encryption_type()).collect();
    assert_eq!(found, [EncryptionType::Aes256Sha1, EncryptionType::Aes128Sha1]);
    let acceptor = Acceptor::new(Arc::new(keytab), Some(service), CLOCK_SKEW);
    let wall = WallTime::from_unix_millis(recorded.text("time").parse().unwrap());
    for client in ["java", "mit"] {
        let login = recorded.bytes(&format!("{client}_login"));
        let mut accepted = acceptor.accept(&login, wall, [5; 32], &ReplayCache::default()).unwrap();
        assert_eq!((accepted.client, accepted.reply), (principal("bob"), None));
        assert_eq!(accepted.context.unwrap(&recorded.bytes(&format!("{client}_message"))), Ok(b"hello".to_vec()));
    }
}

#[test]
fn a_credential_cache_of_kinit_has_a_login() {
    let file = Recorded::LOGINS.bytes("cache");
    let cache = CredentialCache::parse(&file).unwrap();
    assert_eq!(cache.client, principal("bob"));
    let login = cache.login().unwrap();
    assert_eq!(login.service, principal("krbtgt/EXAMPLE.COM"));
    assert_eq!(login.expires_at.since(login.starts_at), 600 * MINUTE);
    assert!(login.renewable_until > Some(login.expires_at));

    assert_eq!(CredentialCache::parse(b"\x05\x03").unwrap_err(), CredentialCacheError::Format);
    assert!(matches!(CredentialCache::parse(&file[..file.len() - 1]), Err(CredentialCacheError::Damaged(_))));
    let mut random = fastrand::Rng::with_seed(3);
    for _round in 0..2000 {
        let _ = CredentialCache::parse(&mutate(&file, &mut random));
    }
}
