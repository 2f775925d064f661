//! JKS stores. The input is a store without its hash, which is appended here so that changed bytes get past it.
#![no_main]

use libfuzzer_sys::fuzz_target;
use sha1::{Digest, Sha1};
use zkd_io::security::tls::Tls;

/// As in scripts/lib/fuzz-seeds-stores.
const PASSWORD: &str = "secret";

fuzz_target!(|body: &[u8]| {
    let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let hash = Sha1::new().chain_update(password).chain_update("Mighty Aphrodite").chain_update(body).finalize();
    let _ = Tls::count_store_entries(&[body, &hash[..]].concat(), PASSWORD, 0);
});
