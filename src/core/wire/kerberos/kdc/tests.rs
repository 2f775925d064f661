//! Exchanges with a KDC that answers as the tests want.

use der::{Encode, Tag};

use super::*;
use crate::time::{Millis, WallTime};
use crate::wire::kerberos::messages::{KeyFields, TicketFields};
use crate::wire::kerberos::tests::{NOW, Service, key, mutate, principal};

const HOUR: Millis = Millis(3_600_000);

fn conf() -> Krb5Conf {
    Krb5Conf::default()
}

pub fn error(code: i32, data: Option<Vec<u8>>) -> Vec<u8> {
    encode(&Application::<30, _>(KrbErrorFields {
        version: VERSION,
        message_type: 30,
        client_time: None,
        client_microseconds: None,
        time: time_field(NOW + HOUR),
        microseconds: 0,
        code,
        client_realm: None,
        client: None,
        realm: "EXAMPLE.COM".into(),
        service: PrincipalName::new(&principal("krbtgt/EXAMPLE.COM")),
        text: Some("TEXT\n".into()),
        data: data.map(Octets),
    }))
}

/// The KDC wants a proof, and has keys of these types.
fn wants_proof(types: &[i32]) -> Vec<u8> {
    let known = |&encryption_type: &i32| KnownType { encryption_type, salt: None, parameters: None };
    let types: Vec<_> = types.iter().map(known).collect();
    let method = PaData { data_type: PA_ETYPE_INFO2, value: Octets(encode(&types)) };
    error(PREAUTH_REQUIRED, Some(encode(&vec![method])))
}

/// A response with a ticket for `service`.
fn reply<const PART: u32>(
    client: &Principal,
    service: &Principal,
    nonce: Unsigned,
    key: &EncryptionKey,
    usage: KeyUsage,
    wall: WallTime,
) -> KdcReply {
    let part = Application::<PART, _>(EncKdcRepPart {
        key: KeyFields::new(&session_key()),
        last_request: Any::new(Tag::Sequence, []).unwrap(),
        nonce,
        key_expiration: None,
        flags: Flags(0),
        auth_time: time_field(wall),
        start_time: None,
        end_time: time_field(wall + 10 * HOUR),
        renew_till: None,
        service_realm: service.realm().into(),
        service: PrincipalName::new(service),
        addresses: None,
        encrypted_pre_authentication: None,
    });
    let ticket = TicketFields {
        version: VERSION,
        realm: service.realm().into(),
        service: PrincipalName::new(service),
        encrypted: EncryptedData::new(key, KeyUsage::TICKET, [0; 16], &nonce.0),
    };
    KdcReply {
        version: VERSION,
        message_type: 11,
        pre_authentication: None,
        client_realm: client.realm().into(),
        client: PrincipalName::new(client),
        ticket: Application(ticket),
        encrypted: EncryptedData::new(key, usage, [0; 16], &part),
    }
}

fn session_key() -> EncryptionKey {
    key(EncryptionType::Aes128Sha1, 7)
}

/// Whether a request is a login, and not an exchange of tickets.
pub fn is_login(request: &[u8]) -> bool {
    decode::<Application<10, KdcRequest>>("", request).is_ok()
}

/// What a working KDC responds. Every client has the key of a [`Service`] of the type `Aes256Sha1`.
pub fn grant(request: &[u8], wall: WallTime) -> Vec<u8> {
    let name = |name: Option<PrincipalName>| name.unwrap().principal(&"EXAMPLE.COM".into()).unwrap();
    if let Ok(Application(KdcRequest { pre_authentication, body, .. })) = decode::<Application<10, _>>("", request) {
        if pre_authentication.is_none() {
            return wants_proof(&[18]);
        }
        let (client, service, key) = (name(body.client), name(body.service), key(EncryptionType::Aes256Sha1, 1));
        return encode(&Application::<11, _>(reply::<25>(
            &client,
            &service,
            body.nonce,
            &key,
            KeyUsage::LOGIN_REPLY,
            wall,
        )));
    }
    let Application(KdcRequest { pre_authentication, body, .. }) = decode::<Application<12, _>>("", request).unwrap();
    let Application(proof) =
        decode::<Application<14, ApReqFields>>("", &pre_authentication.unwrap()[0].value.0).unwrap();
    let plain = proof.authenticator.decrypt(&session_key(), KeyUsage::TICKET_REQUEST_AUTHENTICATOR).unwrap();
    let Application(authenticator) = decode::<Application<2, AuthenticatorFields>>("", &plain).unwrap();
    let (client, service) = (name(Some(authenticator.client)), name(body.service));
    encode(&Application::<13, _>(reply::<26>(
        &client,
        &service,
        body.nonce,
        &session_key(),
        KeyUsage::TICKET_REPLY,
        wall,
    )))
}

/// A ticket cache with a TGT of 10 hours that [`grant`] accepts.
pub fn cache_file(version: u8, client: &str, wall: WallTime) -> Vec<u8> {
    let data = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    let name = |name: &Principal| {
        let mut bytes = vec![0, 0, 0, 1, 0, 0, 0, name.components().len().try_into().unwrap()];
        bytes.extend(data(name.realm().as_bytes()));
        bytes.extend(name.components().iter().flat_map(|text| data(text.as_bytes())));
        bytes
    };
    let (client, service) = (principal(client), principal("krbtgt/EXAMPLE.COM"));
    let ticket = reply::<25>(&client, &service, Unsigned(0), &session_key(), KeyUsage::LOGIN_REPLY, wall).ticket;
    let (header, key_type) =
        if version == 3 { (vec![5, 3], vec![0, 17, 0, 17]) } else { (vec![5, 4, 0, 0], vec![0, 17]) };
    let times = [wall, WallTime::UNIX_EPOCH, wall + 10 * HOUR, WallTime::UNIX_EPOCH];
    let times = times.map(|time| u32::try_from(time.unix_seconds()).unwrap().to_be_bytes());
    let start = [header, name(&client), name(&client), name(&service), key_type, data(session_key().bytes())];
    [start.concat(), times.concat(), vec![0; 13], data(&encode(&ticket)), data(&[])].concat()
}

fn login(keys: &[EncryptionKey]) -> KeytabLogin {
    KeytabLogin::start(principal("bob"), keys.to_vec(), &conf(), NOW, [1; 32]).unwrap().1
}

fn answer_to(login: &KeytabLogin, client: &str, key: &EncryptionKey) -> Vec<u8> {
    let service = principal("krbtgt/EXAMPLE.COM");
    let reply = reply::<25>(&principal(client), &service, login.body.nonce, key, KeyUsage::LOGIN_REPLY, NOW);
    encode(&Application::<11, _>(reply))
}

#[test]
fn a_login_proves_the_key_that_the_kdc_knows() {
    let keys = [key(EncryptionType::Aes256Sha1, 1), key(EncryptionType::Aes128Sha1, 1)];
    let mut login = login(&keys);
    let KdcStep::Send(request) = login.on_answer(&wants_proof(&[23, 17])).unwrap() else { panic!("no proof") };
    let Application(request) = decode::<Application<10, KdcRequest>>("", &request).unwrap();
    let proof = decode::<EncryptedData>("", &request.pre_authentication.unwrap()[0].value.0).unwrap();
    let time = proof.decrypt(&keys[1], KeyUsage::LOGIN_TIME).expect("the key of type 17");
    assert_eq!(decode::<EncryptedTime>("", &time).unwrap().time, time_field(NOW));

    let KdcStep::Done(ticket) = login.on_answer(&answer_to(&login, "bob", &keys[1])).unwrap() else {
        panic!("no ticket")
    };
    assert_eq!((ticket.client.clone(), ticket.service.granted_realm()), (principal("bob"), Some("EXAMPLE.COM")));
    let is_old = |hours: u64| ticket.is_old(NOW + hours * HOUR);
    assert_eq!((is_old(7), is_old(8), ticket.is_expired(NOW + 10 * HOUR)), (false, true, true));
}

#[test]
fn a_failed_login_tells_its_reason() {
    let keys = [key(EncryptionType::Aes256Sha1, 1)];
    let reason = |answer: &[u8]| login(&keys).on_answer(answer).unwrap_err();
    assert_eq!(reason(&error(6, None)).to_string(), "the KDC does not know this client (error 6: TEXT )");
    assert_eq!(
        reason(&error(37, None)).to_string(),
        "clock skew too great (error 37: TEXT ): the KDC's clock differs by 3600 s from this host's"
    );
    assert_eq!(reason(&error(RESPONSE_TOO_BIG, None)), KdcError::TooLongForUdp);
    assert_eq!(reason(&wants_proof(&[17])), KdcError::KeyTypes(principal("bob")));
    assert_eq!(reason(&answer_to(&login(&keys), "alice", &keys[0])), KdcError::OtherRequest);
    assert_eq!(
        reason(&answer_to(&login(&keys), "bob", &key(EncryptionType::Aes256Sha1, 9))),
        KdcError::WrongKey(principal("bob"))
    );
    let start = |keys: &[EncryptionKey], conf: &Krb5Conf| {
        KeytabLogin::start(principal("bob"), keys.to_vec(), conf, NOW, [1; 32]).unwrap_err()
    };
    let mut only_rc4 = conf();
    only_rc4.login_types.clear();
    assert_eq!(start(&[], &conf()), KdcError::NoKey(principal("bob")));
    assert_eq!(start(&keys, &only_rc4), KdcError::ForbiddenTypes(principal("bob")));
}

#[test]
fn a_ticket_is_for_the_wanted_service_or_another_realm() {
    let granting = Service::new("krbtgt/EXAMPLE.COM", EncryptionType::Aes256Sha1).ticket("bob");
    let wanted = principal("zookeeper/localhost");
    let (request, pending) = TicketRequest::start(&granting, Wanted::Service(&wanted), &conf(), NOW, [1; 32]);
    let Application(request) = decode::<Application<12, KdcRequest>>("", &request).unwrap();
    assert_eq!(request.body.service, Some(PrincipalName::new(&wanted)));
    let answer = |service: &str| {
        let reply = reply::<26>(
            &granting.client,
            &principal(service),
            pending.nonce,
            &granting.session_key,
            KeyUsage::TICKET_REPLY,
            NOW,
        );
        encode(&Application::<13, _>(reply))
    };
    for service in ["zookeeper/localhost", "krbtgt/OTHER.COM"] {
        assert_eq!(pending.finish(&answer(service)).unwrap().service, principal(service));
    }
    assert_eq!(pending.finish(&answer("zookeeper/other")).unwrap_err(), KdcError::OtherRequest);

    let mut random = fastrand::Rng::with_seed(2);
    let (answer, methods) = (answer("zookeeper/localhost"), wants_proof(&[18]));
    for _round in 0..2000 {
        if let Ok(ticket) = pending.finish(&mutate(&answer, &mut random)) {
            assert_eq!(ticket.service, wanted);
            ticket.ticket.to_der().unwrap();
        }
        let _ = login(std::slice::from_ref(&granting.session_key)).on_answer(&mutate(&methods, &mut random));
    }
}
