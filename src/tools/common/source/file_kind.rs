//! Recognizes files by their first bytes, so that a command can say what it was given instead of what it expected.

use zkd_core::config::{Compression, UNMARKED_UTF16, decode, is_unmarked_utf16};

/// How many bytes of a file are needed.
pub(crate) const HEAD_BYTES: u64 = 512;

/// Describes a file that is not text, and says what to do with it. Completes the sentence "It is …".
pub(crate) fn binary_kind(head: &[u8]) -> Option<&'static str> {
    let starts = |magics: &[&[u8]]| magics.iter().any(|magic| head.starts_with(magic));
    if starts(&[b"ZKLG", Compression::Plain.magic(), Compression::Snappy.magic()]) {
        Some(
            "a single snapshot or log file: zkd restore, export, log and snapshot read the directory that contains version-2, \
             or a backup location; zkTxnLogToolkit.sh and zkSnapShotToolkit.sh read single files",
        )
    } else if starts(&[b"PK\x03\x04", b"7z\xbc\xaf"]) || head.get(257..262) == Some(b"ustar") && head.contains(&0) {
        Some("an archive (tar, zip or 7z); unpack it first")
    } else if starts(&[b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh", Compression::Gz.magic()]) {
        Some("compressed (with zstd, xz, bzip2 or gzip); decompress it first")
    } else if starts(&[b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED"]) {
        Some("encrypted with age; decrypt it first, or specify the backup location if it is part of a backup")
    } else if starts(&[b"\xff\xfe\0\0", b"\0\0\xfe\xff"]) {
        Some("encoded in UTF-32; convert it to UTF-8 first")
    } else if is_unmarked_utf16(head) {
        Some(UNMARKED_UTF16)
    } else {
        None
    }
}

/// Whether a file looks like an export, even if it was edited or reformatted.
pub(super) fn is_export(head: &[u8]) -> bool {
    let text = decode(head);
    let is_json = text.trim_start().trim_start_matches('[').trim_start().starts_with('{');
    is_json && ["\"zkd_export_format\"", "\"end_of_export\"", "\"path\""].iter().any(|field| text.contains(field))
}
