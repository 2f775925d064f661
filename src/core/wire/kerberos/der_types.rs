//! ASN.1 types that are specific to Kerberos, for the `der` crate.

use der::{
    Decode, DecodeValue, Encode, EncodeValue, Error, ErrorKind, FixedTag, Header, Length, Reader, Result, Tag,
    TagNumber, Writer,
};

/// `[APPLICATION NUMBER] EXPLICIT`, which most messages start with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Application<const NUMBER: u32, T>(pub(super) T);

impl<const NUMBER: u32, T> FixedTag for Application<NUMBER, T> {
    const TAG: Tag = Tag::Application { constructed: true, number: TagNumber(NUMBER) };
}

impl<'a, const NUMBER: u32, T: Decode<'a, Error = Error>> DecodeValue<'a> for Application<NUMBER, T> {
    type Error = Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, _header: Header) -> Result<Self> {
        T::decode(reader).map(Self)
    }
}

impl<const NUMBER: u32, T: Encode> EncodeValue for Application<NUMBER, T> {
    fn value_len(&self) -> Result<Length> {
        self.0.encoded_len()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> Result<()> {
        self.0.encode(writer)
    }
}

/// `OCTET STRING`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Octets(pub(super) Vec<u8>);

/// `KerberosString`: a `GeneralString` of any bytes. Most programs write UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KerberosString(pub(super) Vec<u8>);

impl From<&str> for KerberosString {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

/// `[APPLICATION 0]` with bytes that are not DER: a token of GSS-API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GssToken(pub(super) Vec<u8>);

/// `KerberosFlags`: a `BIT STRING` whose first 32 bits are used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Flags(pub(super) u32);

/// `UInt32`. Some programs write those above 2^31 as negative numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Unsigned(pub(super) u32);

macro_rules! byte_string {
    ($name:ident, $tag:expr) => {
        impl FixedTag for $name {
            const TAG: Tag = $tag;
        }

        impl<'a> DecodeValue<'a> for $name {
            type Error = Error;

            fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> Result<Self> {
                reader.read_slice(header.length()).map(|bytes| Self(bytes.to_vec()))
            }
        }

        impl EncodeValue for $name {
            fn value_len(&self) -> Result<Length> {
                self.0.len().try_into()
            }

            fn encode_value(&self, writer: &mut impl Writer) -> Result<()> {
                writer.write(&self.0)
            }
        }
    };
}

byte_string!(Octets, Tag::OctetString);
byte_string!(KerberosString, Tag::GeneralString);
byte_string!(GssToken, Tag::Application { constructed: true, number: TagNumber(0) });

impl FixedTag for Flags {
    const TAG: Tag = Tag::BitString;
}

impl<'a> DecodeValue<'a> for Flags {
    type Error = Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> Result<Self> {
        let bytes = reader.read_slice(header.length())?;
        let (_unused_bits, bytes) = bytes.split_first().ok_or(ErrorKind::Length { tag: Self::TAG })?;
        let mut flags = [0; 4];
        // Old programs leave out zeros at the end.
        for (flag, byte) in flags.iter_mut().zip(bytes) {
            *flag = *byte;
        }
        Ok(Self(u32::from_be_bytes(flags)))
    }
}

impl EncodeValue for Flags {
    fn value_len(&self) -> Result<Length> {
        Ok(Length::new(5))
    }

    fn encode_value(&self, writer: &mut impl Writer) -> Result<()> {
        writer.write_byte(0)?;
        writer.write(&self.0.to_be_bytes())
    }
}

impl FixedTag for Unsigned {
    const TAG: Tag = Tag::Integer;
}

impl<'a> DecodeValue<'a> for Unsigned {
    type Error = Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> Result<Self> {
        let number = i64::decode_value(reader, header)?;
        let number = u32::try_from(number).or_else(|_| i32::try_from(number).map(i32::cast_unsigned));
        number.map(Self).map_err(|_| Self::TAG.value_error().into())
    }
}

impl EncodeValue for Unsigned {
    fn value_len(&self) -> Result<Length> {
        self.0.value_len()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> Result<()> {
        self.0.encode_value(writer)
    }
}
