//! The file of an import, in every encoding and layout: any bytes give a number of znodes or an error.
#![no_main]

use libfuzzer_sys::fuzz_target;
use zkd_tools::transfer::check_export;

fuzz_target!(|data: &[u8]| {
    let _ = check_export(data);
    let _ = check_export(&[&b"{\"zkd_export_format\":2,\"path\":\"/\"}\n{\"path\":\"/\","[..], data].concat());
});
