//! Reads BER (X.690), which PKCS#12 allows and NSS and Bouncy Castle write. Unlike DER, it has indefinite lengths, lengths with
//! leading zeros, and strings in pieces.

use der::oid::ObjectIdentifier;
use zeroize::Zeroizing;

use super::{SecretBytes, StoreRefusal};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
pub(super) const BMP_STRING: u8 = 0x1e;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// `[0]` around other elements.
pub(super) const EXPLICIT: u8 = 0xa0;
/// `[0]` in place of a string's own tag.
pub(super) const IMPLICIT: u8 = 0x80;
/// The bit of a tag that says that the content consists of elements.
const CONSTRUCTED: u8 = 0x20;
/// Real files nest about ten levels. Each level reads the bytes within it once more, so this limit also keeps the work linear.
const DEPTH_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum BerError {
    #[error("an ASN.1 element is incomplete")]
    Truncated,
    #[error("an ASN.1 element is not of the expected type")]
    Unexpected,
    #[error("its ASN.1 elements are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
}

impl From<BerError> for StoreRefusal {
    fn from(error: BerError) -> Self {
        Self::Other(format!("it is damaged: {error}"))
    }
}

/// The elements that remain to be read.
#[derive(Clone, Copy)]
pub(super) struct BerReader<'a>(pub(super) &'a [u8]);

#[derive(Clone, Copy)]
pub(super) struct BerElement<'a> {
    pub(super) tag: u8,
    content: &'a [u8],
    /// The element with its tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> BerReader<'a> {
    pub(super) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn next_is(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The tag of the first element within the next one, which may be incomplete.
    pub(super) fn first_inner_tag(self) -> Option<u8> {
        header(self.0).ok()?.2.first().copied()
    }

    pub(super) fn any(&mut self) -> Result<BerElement<'a>, BerError> {
        let (tag, length, after_header) = header(self.0)?;
        let (content, rest) = match length {
            Some(length) => after_header.split_at_checked(length).ok_or(BerError::Truncated)?,
            None => until_end_mark(after_header)?,
        };
        let encoded = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Ok(BerElement { tag, content, encoded })
    }

    fn content(&mut self, tag: u8) -> Result<&'a [u8], BerError> {
        let element = self.any()?;
        if element.tag == tag { Ok(element.content) } else { Err(BerError::Unexpected) }
    }

    /// The elements within the next one.
    pub(super) fn enter(&mut self, tag: u8) -> Result<Self, BerError> {
        self.content(tag).map(Self)
    }

    /// An object identifier, with dots.
    pub(super) fn oid(&mut self) -> Result<String, BerError> {
        let oid = ObjectIdentifier::from_bytes(self.content(OID)?);
        Ok(oid.map_or_else(|_| "(unreadable)".to_owned(), |oid| oid.to_string()))
    }

    /// An integer without a sign. One that is too large becomes `u64::MAX`.
    pub(super) fn number(&mut self) -> Result<u64, BerError> {
        self.content(INTEGER).map(big_endian)
    }

    /// A string, with its pieces joined.
    pub(super) fn string(&mut self, tag: u8) -> Result<SecretBytes, BerError> {
        let element = self.any()?;
        if element.tag & !CONSTRUCTED == tag { element.joined() } else { Err(BerError::Unexpected) }
    }

    /// An `AlgorithmIdentifier`: the algorithm and its parameters.
    pub(super) fn algorithm(&mut self) -> Result<(String, Self), BerError> {
        let mut algorithm = self.enter(SEQUENCE)?;
        Ok((algorithm.oid()?, algorithm))
    }
}

impl BerElement<'_> {
    fn joined(self) -> Result<SecretBytes, BerError> {
        // A vector that grows would leave copies behind.
        let mut bytes = Zeroizing::new(Vec::with_capacity(self.content.len()));
        self.append_pieces(&mut bytes, 0)?;
        Ok(bytes)
    }

    fn append_pieces(self, bytes: &mut Vec<u8>, depth: usize) -> Result<(), BerError> {
        if self.tag & CONSTRUCTED == 0 {
            bytes.extend_from_slice(self.content);
            return Ok(());
        }
        let (mut pieces, depth) = (BerReader(self.content), deeper(depth)?);
        while !pieces.is_empty() {
            pieces.any()?.append_pieces(bytes, depth)?;
        }
        Ok(())
    }

    /// The element with the shortest definite lengths, and with its octet strings in one piece.
    pub(super) fn to_der(self) -> Result<SecretBytes, BerError> {
        self.to_der_at(0)
    }

    fn to_der_at(self, depth: usize) -> Result<SecretBytes, BerError> {
        if self.tag & CONSTRUCTED == 0 {
            return Ok(encode(self.tag, &[self.content]));
        }
        if self.tag == OCTET_STRING | CONSTRUCTED {
            return Ok(encode(OCTET_STRING, &[&self.joined()?]));
        }
        let (mut inner, depth) = (BerReader(self.content), deeper(depth)?);
        let mut parts = Vec::new();
        while !inner.is_empty() {
            parts.push(inner.any()?.to_der_at(depth)?);
        }
        Ok(encode(self.tag, &parts.iter().map(|part| part.as_slice()).collect::<Vec<_>>()))
    }
}

/// An element in DER with these parts as its content.
pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> SecretBytes {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let digits = length.to_be_bytes();
    let digits = &digits[length.leading_zeros() as usize / 8..];
    let mut der = Zeroizing::new(Vec::with_capacity(2 + digits.len() + length));
    if length < 0x80 {
        der.extend([tag, length as u8]);
    } else {
        der.extend([tag, 0x80 | digits.len() as u8]);
        der.extend_from_slice(digits);
    }
    parts.iter().for_each(|part| der.extend_from_slice(part));
    der
}

fn deeper(depth: usize) -> Result<usize, BerError> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(BerError::TooDeep) }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number: u64, byte| number.saturating_mul(256).saturating_add(u64::from(*byte)))
}

/// The tag, the length unless it is indefinite, and the bytes after them.
fn header(input: &[u8]) -> Result<(u8, Option<usize>, &[u8]), BerError> {
    let (&tag, mut rest) = input.split_first().ok_or(BerError::Truncated)?;
    if tag & 0x1f == 0x1f {
        // A tag number above 30 follows. It occurs only in elements that are skipped.
        rest = &rest[rest.iter().position(|byte| byte & 0x80 == 0).ok_or(BerError::Truncated)? + 1..];
    }
    let (&first, rest) = rest.split_first().ok_or(BerError::Truncated)?;
    match first {
        ..0x80 => Ok((tag, Some(first.into()), rest)),
        0x80 if tag & CONSTRUCTED == 0 => Err(BerError::Unexpected),
        0x80 => Ok((tag, None, rest)),
        _ => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f)).ok_or(BerError::Truncated)?;
            Ok((tag, Some(usize::try_from(big_endian(digits)).unwrap_or(usize::MAX)), rest))
        }
    }
}

/// Splits `input` into the content of an element of indefinite length, and the bytes after its end mark.
fn until_end_mark(input: &[u8]) -> Result<(&[u8], &[u8]), BerError> {
    let (mut rest, mut depth) = (input, 1);
    loop {
        if let [0, 0, after @ ..] = rest {
            depth -= 1;
            if depth == 0 {
                return Ok((&input[..input.len() - rest.len()], after));
            }
            rest = after;
            continue;
        }
        let (_, length, after_header) = header(rest)?;
        if length.is_none() {
            depth = deeper(depth)?;
        }
        rest = after_header.get(length.unwrap_or(0)..).ok_or(BerError::Truncated)?;
    }
}
