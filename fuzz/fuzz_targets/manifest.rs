//! The manifest of a backup: any bytes give a manifest or an error, and a manifest is read as it was written.
#![no_main]

use libfuzzer_sys::fuzz_target;
use zkd_tools::backup::store::Manifest;

/// A valid manifest up to the end of its snapshot. Random bytes would rarely get this far.
const START: &[u8] =
    br#"{"format":1,"server":"zk1:8080","created":"2026-12-20T10:15:00Z","files":[{"name":"snapshot.1.gz",
"bytes":1,"unpacked_bytes":1,"sha256":"0000000000000000000000000000000000000000000000000000000000000000",
"first_zxid":"0x1","last_zxid":"0x1","time":"2026-12-20T10:15:00Z"}"#;

fuzz_target!(|data: &[u8]| {
    for text in [data, &[START, data].concat()] {
        if let Ok(manifest) = Manifest::parse(text) {
            let _ = (manifest.snapshot(), manifest.log(), manifest.log_end());
            assert_eq!(Manifest::parse(&manifest.to_text()).ok(), Some(manifest));
        }
    }
});
