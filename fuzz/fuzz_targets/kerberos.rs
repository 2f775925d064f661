//! Kerberos: tokens of clients and services, answers of a KDC, keytabs, credential caches and krb5.conf. The first byte chooses.
#![no_main]

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use zkd_core::wire::kerberos::{
    Acceptor, ConfFile, CredentialCache, Initiator, Keytab, KeytabLogin, Krb5Conf, Proof, ReplayCache, ServiceTicket,
    TicketRequest, Wanted,
};

const RECORDED: &str = include_str!("../../tests/data/vectors/kerberos/logins.txt");

static KEYTAB: LazyLock<Arc<Keytab>> =
    LazyLock::new(|| Arc::new(Keytab::parse(&recorded("keytab")).expect("a good keytab")));
static TICKET: LazyLock<ServiceTicket> = LazyLock::new(|| {
    let cache = CredentialCache::parse(&recorded("cache")).expect("a good cache");
    cache.login().expect("a ticket").clone()
});

fn recorded(name: &str) -> Vec<u8> {
    let line = RECORDED.lines().find_map(|line| line.strip_prefix(name)).expect("a line of this name").trim();
    (0..line.len() / 2)
        .map(|byte| u8::from_str_radix(&line[2 * byte..2 * byte + 2], 16).expect("hexadecimal"))
        .collect()
}

fuzz_target!(|bytes: &[u8]| {
    let Some((choice, bytes)) = bytes.split_first() else { return };
    let (now, conf) = (TICKET.starts_at, Krb5Conf::default());
    match choice % 7 {
        0 => {
            let acceptor = Acceptor::new(KEYTAB.clone(), None, Duration::from_secs(300));
            let _ = acceptor.accept(bytes, now, [1; 32], &ReplayCache::default());
        }
        1 => {
            let (_, initiator) = Initiator::start(&TICKET, now, [1; 32], Proof::Mutual);
            let _ = initiator.finish(Some(bytes));
        }
        2 => {
            let (_, initiator) = Initiator::start(&TICKET, now, [1; 32], Proof::Client);
            let _ = initiator.finish(None).expect("no answer is needed").unwrap(bytes);
        }
        3 => {
            let keys = KEYTAB.entries().iter().map(|entry| entry.key.clone()).collect();
            let (_, mut login) =
                KeytabLogin::start(TICKET.client.clone(), keys, &conf, now, [1; 32]).expect("it has keys");
            let _ = login.on_answer(bytes);
            let (_, request) = TicketRequest::start(&TICKET, Wanted::Renewal, &conf, now, [1; 32]);
            let _ = request.finish(bytes);
        }
        4 => drop(Keytab::parse(bytes)),
        5 => drop(CredentialCache::parse(bytes)),
        _ => {
            let file = ConfFile { name: "krb5.conf".to_owned(), text: String::from_utf8_lossy(bytes).into_owned() };
            let _ = Krb5Conf::parse(&file, &mut |_| Err("nothing is included".to_owned()));
        }
    }
});
