//! Decoders: one nom parser for each jute type.

use std::borrow::Cow;

use nom::error::{ErrorKind, ParseError};
use nom::{Err, IResult, Needed};

/// Why bytes are not a valid record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JuteError {
    /// The input ends inside a field.
    #[error("the record ends inside a field")]
    Short,
    /// A length is negative (except -1, which is null), or exceeds the input.
    #[error("unreasonable length {0}")]
    Length(i32),
    /// A required field is null.
    #[error("a required field is null")]
    Null,
    /// A value is invalid for its field.
    #[error("unreasonable value {0}")]
    Value(i32),
}

impl ParseError<&[u8]> for JuteError {
    fn from_error_kind(_: &[u8], _: ErrorKind) -> Self {
        JuteError::Short
    }

    fn append(_: &[u8], _: ErrorKind, other: Self) -> Self {
        other
    }
}

impl From<Err<JuteError>> for JuteError {
    fn from(error: Err<JuteError>) -> Self {
        match error {
            Err::Error(error) | Err::Failure(error) => error,
            Err::Incomplete(Needed::Unknown | Needed::Size(_)) => JuteError::Short,
        }
    }
}

/// The result of all decoders: the rest of the input, and the value.
pub type Parsed<'a, T> = IResult<&'a [u8], T, JuteError>;

/// The result of a decoder that fails.
pub(crate) fn fail<T>(error: JuteError) -> Parsed<'static, T> {
    Err(Err::Error(error))
}

fn array<const N: usize>(input: &[u8]) -> Parsed<'_, [u8; N]> {
    match input.split_first_chunk::<N>() {
        Some((head, rest)) => Ok((rest, *head)),
        None => fail(JuteError::Short),
    }
}

/// Decodes one byte.
///
/// # Errors
/// [`JuteError::Short`], as for all decoders below.
pub fn byte(input: &[u8]) -> Parsed<'_, u8> {
    let (input, [value]) = array::<1>(input)?;
    Ok((input, value))
}

/// Decodes a boolean. Every byte except 0 is true.
///
/// # Errors
/// See [`byte`].
pub fn boolean(input: &[u8]) -> Parsed<'_, bool> {
    let (input, value) = byte(input)?;
    Ok((input, value != 0))
}

/// Decodes an integer of four bytes.
///
/// # Errors
/// See [`byte`].
pub fn int(input: &[u8]) -> Parsed<'_, i32> {
    let (input, bytes) = array::<4>(input)?;
    Ok((input, i32::from_be_bytes(bytes)))
}

/// Decodes an integer of eight bytes.
///
/// # Errors
/// See [`byte`].
pub fn long(input: &[u8]) -> Parsed<'_, i64> {
    let (input, bytes) = array::<8>(input)?;
    Ok((input, i64::from_be_bytes(bytes)))
}

/// Decodes bytes; `None` is null.
///
/// # Errors
/// [`JuteError::Length`] for a length that is below -1 or exceeds the input.
pub fn buffer(input: &[u8]) -> Parsed<'_, Option<&[u8]>> {
    let (input, length) = int(input)?;
    match usize::try_from(length) {
        Ok(length_left) => match input.split_at_checked(length_left) {
            Some((value, rest)) => Ok((rest, Some(value))),
            None => fail(JuteError::Length(length)),
        },
        Err(_) if length == -1 => Ok((input, None)),
        Err(_) => fail(JuteError::Length(length)),
    }
}

/// Decodes a string; `None` is null. Invalid UTF-8 becomes U+FFFD, as in Java. Two encoded surrogates (CESU-8) become their
/// character.
///
/// # Errors
/// See [`buffer`].
#[inline]
pub fn ustring(input: &[u8]) -> Parsed<'_, Option<Cow<'_, str>>> {
    let (input, value) = buffer(input)?;
    Ok((input, value.map(decode_utf8)))
}

/// Decodes a string that must not be null.
///
/// # Errors
/// [`JuteError::Null`], or see [`buffer`].
pub fn text(input: &[u8]) -> Parsed<'_, Cow<'_, str>> {
    match ustring(input)? {
        (input, Some(value)) => Ok((input, value)),
        (_, None) => fail(JuteError::Null),
    }
}

/// Decodes a vector; `None` is null. Other negative counts give an empty vector. A large count alone reserves no memory.
///
/// # Errors
/// Those of `item`.
pub fn vector<'a, T>(item: impl Fn(&'a [u8]) -> Parsed<'a, T>) -> impl Fn(&'a [u8]) -> Parsed<'a, Option<Vec<T>>> {
    move |input| {
        let (mut input, count) = int(input)?;
        if count == -1 {
            return Ok((input, None));
        }
        let count = usize::try_from(count).unwrap_or(0);
        let mut items = Vec::with_capacity(count.min(input.len() / 4).min(64));
        for _ in 0..count {
            let (rest, value) = item(input)?;
            items.push(value);
            input = rest;
        }
        Ok((input, Some(items)))
    }
}

#[inline]
fn decode_utf8(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(decode_cesu8(bytes)),
    }
}

/// Decodes UTF-8 that may contain surrogates of three bytes each: Java sends two of them for a character above U+FFFF.
fn decode_cesu8(mut bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    loop {
        match std::str::from_utf8(bytes) {
            Ok(rest) => {
                out.push_str(rest);
                return out;
            }
            Err(error) => {
                let (good, bad) = bytes.split_at(error.valid_up_to());
                out.push_str(std::str::from_utf8(good).unwrap_or_default());
                let (c, used) = match surrogate_pair(bad) {
                    Some(c) => (c, 6),
                    None => (char::REPLACEMENT_CHARACTER, malformed_length(bad, error.error_len())),
                };
                out.push(c);
                bytes = &bad[used..];
            }
        }
    }
}

/// The number of bytes that become one U+FFFD. A single surrogate is one invalid sequence in Java, but three in Rust.
fn malformed_length(bad: &[u8], rust: Option<usize>) -> usize {
    if surrogate(bad).is_some() { 3 } else { rust.unwrap_or(bad.len()) }
}

fn surrogate(bytes: &[u8]) -> Option<u32> {
    match bytes {
        [0xed, b @ 0xa0..=0xbf, c @ 0x80..=0xbf, ..] => Some(0xd000 | u32::from(b & 0x3f) << 6 | u32::from(c & 0x3f)),
        _ => None,
    }
}

fn surrogate_pair(bytes: &[u8]) -> Option<char> {
    let high = surrogate(bytes)?;
    let low = surrogate(bytes.get(3..)?)?;
    if !(0xd800..0xdc00).contains(&high) || !(0xdc00..0xe000).contains(&low) {
        return None;
    }
    char::from_u32(0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
}
