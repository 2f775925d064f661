//! PKCS#12 stores. The MAC and the encryption are optional, and seeds without them lead to the parsers behind both.
#![no_main]

use libfuzzer_sys::fuzz_target;
use zkd_io::security::tls::Tls;

/// As in scripts/lib/fuzz-seeds-stores.
const PASSWORD: &str = "secret";
const ITERATIONS_MAX: u64 = 100;
/// A `ContentInfo` of the type data up to the pieces of its string, with three indefinite lengths.
const DATA: &[u8] = b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0\x80\x24\x80";

fn data(content: &[u8]) -> Vec<u8> {
    [DATA, b"\x04\x88", &(content.len() as u64).to_be_bytes(), content, &[0; 6]].concat()
}

fuzz_target!(|bytes: &[u8]| {
    let _ = Tls::count_store_entries(bytes, PASSWORD, ITERATIONS_MAX);
    // The same bytes as the bags of a safe. They can grow and shrink there without breaking the lengths around them.
    let safe = data(&[b"\x30\x80", bytes, b"\0\0"].concat());
    let safes = data(&[b"\x30\x80", &safe[..], b"\0\0"].concat());
    let _ =
        Tls::count_store_entries(&[b"\x30\x80\x02\x01\x03", &safes[..], b"\0\0"].concat(), PASSWORD, ITERATIONS_MAX);
});
