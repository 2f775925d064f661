//! Path validation, and the names of an accepted certificate. The input is a chain, and then the trusted certificate.
#![no_main]

mod certificates;

use libfuzzer_sys::fuzz_target;
use rustls::pki_types::CertificateDer;
use zkd_core::config::ClientIdentity;
use zkd_core::wire::text::is_harmful;
use zkd_io::security::tls::inspection::check_chain;

use self::certificates::{ALGORITHMS, NOW_S, parts};

fuzz_target!(|input: &[u8]| {
    let parts: Vec<_> = parts(input).into_iter().map(CertificateDer::from).collect();
    let Some((trusted, chain)) = parts.split_last() else { return };
    for is_of_server in [false, true] {
        match check_chain(chain, vec![trusted.clone().into_owned()], is_of_server, &ALGORITHMS, NOW_S.into()) {
            Ok(accepted) => {
                assert_eq!((accepted.path.first(), accepted.path.last()), (chain.first(), Some(trusted)));
                assert!(!accepted.hosts.contains(is_harmful));
                // A subject never passes for an alternative name, nor the other way round.
                let subject = &accepted.ids[0];
                for (kind, id) in ClientIdentity::ALL.into_iter().zip(&accepted.ids) {
                    assert!(subject.as_ref().is_none_or(|subject| !kind.is_alternative_name(subject)));
                    assert!(id == subject || id.as_ref().is_none_or(|id| kind.is_alternative_name(id)));
                }
            }
            Err(message) => assert!(message.len() < 8192 && !message.contains(is_harmful), "{message:?}"),
        }
    }
});
