//! Reads PEM (RFC 7468). Like Apache, it finds the BEGIN and END marks anywhere in a line and in any letter case, so files may be
//! joined without a line end.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use zeroize::Zeroizing;

use super::ber::{BerError, BerReader, EXPLICIT, OCTET_STRING, SEQUENCE};
use super::pbe::PasswordEncrypted;
use super::{SecretBytes, Store, StoreAccess, StoreRefusal, StoreRole};

/// As lenient as Java's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);
const LABEL_BYTES_MAX: usize = 64;
/// The extended key usages for TLS servers, for TLS clients, and for anything.
const TLS_USAGES: [&str; 3] = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2", "2.5.29.37.0"];

/// A BEGIN or END mark.
struct PemMark<'a> {
    is_begin: bool,
    label: &'a str,
    line: usize,
    /// The text since the previous mark.
    before: &'a [u8],
}

/// The marks of a text, and the text after the last one that was returned.
struct PemMarks<'a> {
    rest: &'a [u8],
    line: usize,
}

impl<'a> Iterator for PemMarks<'a> {
    type Item = PemMark<'a>;

    fn next(&mut self) -> Option<PemMark<'a>> {
        let text = self.rest;
        for (at, byte) in text.iter().enumerate() {
            self.line += usize::from(*byte == b'\n' || *byte == b'\r' && text.get(at + 1) != Some(&b'\n'));
            // A hyphen in a word, as in "front-end", begins no mark.
            if *byte != b'-' || text[..at].last().is_some_and(u8::is_ascii_alphanumeric) {
                continue;
            }
            let after = |word: &[u8]| {
                let (found, after) = text[at + 1..].split_at_checked(word.len())?;
                (found.eq_ignore_ascii_case(word) && !after.first().is_some_and(u8::is_ascii_alphanumeric))
                    .then_some(after)
            };
            let (is_begin, after) = match (after(b"BEGIN"), after(b"END")) {
                (Some(after), _) => (true, after),
                (None, Some(after)) => (false, after),
                (None, None) => continue,
            };
            let is_in_label = |byte: &&u8| **byte != b'-' && (byte.is_ascii_graphic() || b" \t".contains(byte));
            let (label, after) = after.split_at(after.iter().take(LABEL_BYTES_MAX).take_while(is_in_label).count());
            // The last dash stays, since it may also begin the next mark.
            self.rest = &after[after.iter().take_while(|byte| **byte == b'-').count().saturating_sub(1)..];
            let label = str::from_utf8(label).unwrap_or_default().trim();
            return Some(PemMark { is_begin, label, line: self.line, before: &text[..at] });
        }
        None
    }
}

pub(super) struct PemBlock<'a> {
    pub(super) label: &'a str,
    line: usize,
    /// The text between the marks, or why the block is unusable.
    body: Result<&'a [u8], &'static str>,
    has_end: bool,
}

/// The blocks of a text. An END mark without a BEGIN mark is a block too, so that it is reported.
pub(super) fn blocks(text: &[u8]) -> impl Iterator<Item = PemBlock<'_>> {
    let mut marks = PemMarks { rest: text, line: 1 };
    let mut next = marks.next();
    std::iter::from_fn(move || {
        let PemMark { is_begin, label, line, before } = next.take()?;
        next = marks.next();
        if !is_begin {
            return Some(PemBlock { label, line, body: Err("it has an END mark, but no BEGIN mark"), has_end: true });
        }
        let body = next.as_ref().map_or(marks.rest, |mark| mark.before);
        let has_end = next.as_ref().is_some_and(|mark| !mark.is_begin);
        if has_end {
            next = marks.next();
        }
        let is_comment = before.iter().rfind(|byte| !b"- \t".contains(byte)) == Some(&b'#');
        Some(PemBlock { label, line, body: if is_comment { Err("it is commented out") } else { Ok(body) }, has_end })
    })
}

/// White space, and the bytes of byte order marks and no-break spaces.
fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace() || [0xef, 0xbb, 0xbf, 0xff, 0xfe, 0xc2, 0xa0].contains(&byte)
}

impl PemBlock<'_> {
    pub(super) fn decode(&self) -> Result<SecretBytes, String> {
        let body = self.body?;
        if body.windows(9).any(|word| word == b"DEK-Info:") {
            return Err("it has OpenSSL's traditional encryption; convert it with openssl pkcs8 -topk8".to_owned());
        }
        let mut text = Zeroizing::new(Vec::with_capacity(body.len()));
        text.extend(body.iter().copied().filter(|byte| !is_blank(*byte)));
        let is_text = |byte: &u8| *byte != b'-';
        let text =
            &text[text.iter().position(is_text).unwrap_or(0)..text.iter().rposition(is_text).map_or(0, |at| at + 1)];
        let mut der = Zeroizing::new(Vec::with_capacity(text.len() + 3));
        let is_decoded = BASE64.decode_vec(text, &mut der).is_ok();
        let is_regular = self.has_end && !text.is_empty() && text.len().is_multiple_of(4);
        if is_decoded && (is_regular || BerReader(&der).any().is_ok()) {
            return Ok(der);
        }
        Err(match text.iter().find(|byte| !byte.is_ascii_alphanumeric() && !b"+/=".contains(byte)) {
            _ if !self.has_end => "it is truncated: the END mark is missing".to_owned(),
            Some(b'\\') => "it contains backslashes; replace each \\n with a line end".to_owned(),
            Some(byte) => format!("it is damaged: '{}' is not a base64 character", byte.escape_ascii()),
            None => "it is damaged: its base64 text has the wrong length or padding".to_owned(),
        })
    }
}

/// `None` if the file has no block.
pub(super) fn read(file: &[u8], access: &mut StoreAccess<'_>) -> Result<Option<Store>, StoreRefusal> {
    // PEM is ASCII, so this decodes UTF-16 in both byte orders, even where it is joined with UTF-8.
    let mut text = Zeroizing::new(Vec::with_capacity(file.len()));
    text.extend(file.iter().copied().filter(|byte| *byte != 0));
    let mut store = Store::default();
    let mut key = None;
    for block in blocks(&text) {
        let label = block.label.to_ascii_uppercase();
        let place = store.next_place(|_| format!("the block {label:?} at line {}", block.line))?;
        if label.contains("PRIVATE") && label.contains("KEY") {
            match (access.role, block.decode()) {
                (StoreRole::Trust, _) => store.skip_key(place),
                (StoreRole::Keys, Err(cause)) => store.skip(place, cause),
                (StoreRole::Keys, Ok(_)) if key.is_some() => store.skip(place, "only a PEM file's first key is used"),
                (StoreRole::Keys, Ok(der)) => key = Some((place, decrypt(der, access))),
            }
        } else if label.contains("CERTIFICATE") && !label.contains("REQUEST") {
            match block.decode() {
                Ok(der) if access.role == StoreRole::Trust && rejects_tls(&der) == Ok(true) => {
                    store.skip(place, "its OpenSSL trust settings reject it for TLS");
                }
                Ok(der) => store.add_certificate(place, &der)?,
                Err(cause) => store.skip(place, cause),
            }
        } else if label.contains("PKCS7") {
            store.skip(place, "zkd does not read PKCS#7; convert it with openssl pkcs7 -print_certs");
        } else if access.role == StoreRole::Trust {
            store.skip(place, "it is not a certificate");
        } else if !label.ends_with("PARAMETERS") {
            store.skip(place, "it is neither a private key nor a certificate");
        }
    }
    if let Some((place, key)) = key {
        store.add_key(place, key, store.certificates.iter().map(|(_, der)| der.clone()).collect());
    }
    Ok((store.entry_count > 0).then_some(store))
}

/// Decrypts a key if it is encrypted: it then begins with an algorithm, not with a version. Apache ignores the label too.
fn decrypt(der: SecretBytes, access: &mut StoreAccess<'_>) -> Result<SecretBytes, StoreRefusal> {
    let info = BerReader(&der).enter(SEQUENCE)?;
    if !info.next_is(SEQUENCE) {
        return Ok(der);
    }
    let key = PasswordEncrypted::parse(info, OCTET_STRING, &mut access.budget)?.decrypt(access.password);
    key.ok_or_else(|| access.wrong_password())
}

/// Whether a `TRUSTED CERTIFICATE` is marked as distrusted. OpenSSL appends a list of trusted and a list of rejected usages.
fn rejects_tls(der: &[u8]) -> Result<bool, BerError> {
    let mut input = BerReader(der);
    input.any()?;
    let mut settings = input.enter(SEQUENCE)?;
    if settings.next_is(SEQUENCE) {
        settings.any()?;
    }
    let mut rejected = settings.enter(EXPLICIT)?;
    while !rejected.is_empty() {
        if TLS_USAGES.contains(&rejected.oid()?.as_str()) {
            return Ok(true);
        }
    }
    Ok(false)
}
