//! PEM stores. The input is a file, and also the content of a block, since changes to base64 rarely keep ASN.1 intact.
#![no_main]

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use libfuzzer_sys::fuzz_target;
use zkd_io::security::tls::Tls;

/// As in scripts/lib/fuzz-seeds-stores.
const PASSWORD: &str = "secret";
const ITERATIONS_MAX: u64 = 100;
const CERTIFICATE: &str = include_str!("../../tests/data/tls/ca.pem");

fuzz_target!(|bytes: &[u8]| {
    let _ = Tls::count_store_entries(bytes, PASSWORD, ITERATIONS_MAX);
    let content = BASE64_STANDARD.encode(bytes);
    for label in ["PRIVATE KEY", "TRUSTED CERTIFICATE"] {
        let text = format!("-----BEGIN {label}-----\n{content}\n-----END {label}-----\n{CERTIFICATE}");
        let (keys, anchors) = Tls::count_store_entries(text.as_bytes(), PASSWORD, ITERATIONS_MAX);
        assert!(keys <= 1 && anchors <= 2);
    }
});
