//! Turns the bytes of an export into UTF-8: it may be compressed with gzip, and Windows saves text as UTF-16.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use zkd_core::config::Compression;

use crate::common::source::file_kind::{HEAD_BYTES, binary_kind};

const BUFFER_BYTES: usize = 256 << 10;

type ByteStream<'a> = Box<dyn Read + 'a>;

/// Returns the text of `source` in UTF-8, without a byte-order mark.
///
/// # Errors
/// Those of `source`, and if it is a known kind of file that is not text.
pub(super) fn decoded<'a>(source: impl Read + 'a) -> io::Result<impl BufRead + 'a> {
    let (mut head, mut rest) = split_head(Box::new(source))?;
    if head.starts_with(Compression::Gz.magic()) {
        (head, rest) = split_head(Box::new(GzipText(MultiGzDecoder::new(Cursor::new(head).chain(rest)))))?;
    }
    if let Some(kind) = binary_kind(&head) {
        return Err(invalid(format!("it is {kind}")));
    }
    let (encoding, mark_bytes) = Encoding::for_bom(&head).unwrap_or((UTF_8, 0));
    let mut text: ByteStream<'a> = Box::new(Cursor::new(head.split_off(mark_bytes)).chain(rest));
    if encoding != UTF_8 {
        let decoder = Some(encoding.new_decoder_without_bom_handling());
        text = Box::new(Utf16Text { source: BufReader::new(text), decoder });
    }
    Ok(BufReader::with_capacity(BUFFER_BYTES, text))
}

fn split_head(mut source: ByteStream<'_>) -> io::Result<(Vec<u8>, ByteStream<'_>)> {
    let mut head = Vec::new();
    (&mut source).take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok((head, source))
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

/// Names gzip in the errors of its decoder.
struct GzipText<R>(MultiGzDecoder<R>);

impl<R: Read> Read for GzipText<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::InvalidInput => {
                invalid(format!("the gzip data is damaged or incomplete ({error})"))
            }
            _ => error,
        })
    }
}

/// Converts UTF-16 to UTF-8. Damage is an error: a replacement character would end up in a znode.
struct Utf16Text<'a> {
    source: BufReader<ByteStream<'a>>,
    /// `None` after the end.
    decoder: Option<Decoder>,
}

impl Read for Utf16Text<'_> {
    /// `out` is the buffer of a [`BufReader`], so it has room for any character.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let bytes = self.source.fill_buf()?;
            let is_at_end = bytes.is_empty();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, out, is_at_end);
            self.source.consume(read);
            if matches!(result, DecoderResult::Malformed(..)) {
                return Err(invalid("it begins as UTF-16, but is damaged or continues in another encoding"));
            }
            self.decoder.take_if(|_| is_at_end);
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}
