//! Certificate revocation lists. The input is a certificate, that of its issuer, and the list.
#![no_main]

mod certificates;

use libfuzzer_sys::fuzz_target;
use zkd_io::security::tls::inspection::revocation_by_list;

use self::certificates::{ALGORITHMS, NOW_S, parts};

fuzz_target!(|input: &[u8]| {
    if let Ok(parts) = parts(input).try_into() {
        let _ = revocation_by_list(parts, &ALGORITHMS, NOW_S.into());
    }
});
