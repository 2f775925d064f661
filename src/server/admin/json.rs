//! Prints JSON as Apache does: keys in the given order, spaces around colons, arrays on one line.

use std::io::{self, Write};

use serde::ser::{Serialize, SerializeMap, SerializeSeq, Serializer};
use serde_json::ser::{CharEscape, Formatter};
use zkd_core::metrics::format_java_double;
use zkd_core::wire::text::is_harmful;

/// The members of an object, in the order in which they are printed.
pub(super) type Fields = Vec<(String, Json)>;

/// A JSON value.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Int(i64),
    Real(f64),
    Text(String),
    List(Vec<Json>),
    Object(Fields),
}

impl From<bool> for Json {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<i32> for Json {
    fn from(value: i32) -> Self {
        Self::Int(value.into())
    }
}

impl From<i64> for Json {
    fn from(value: i64) -> Self {
        Self::Int(value)
    }
}

/// Java has no unsigned numbers, so a number that does not fit becomes the largest one that does.
impl From<u64> for Json {
    fn from(value: u64) -> Self {
        Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Json {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl From<&str> for Json {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<String> for Json {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

impl From<Fields> for Json {
    fn from(fields: Fields) -> Self {
        Self::Object(fields)
    }
}

impl FromIterator<Json> for Json {
    fn from_iter<T: IntoIterator<Item = Self>>(values: T) -> Self {
        Self::List(values.into_iter().collect())
    }
}

/// One member of an object.
pub(super) fn field(name: &str, value: impl Into<Json>) -> (String, Json) {
    (name.to_owned(), value.into())
}

/// Prints a document.
pub(super) fn print(document: &Json) -> Vec<u8> {
    let mut out = Vec::new();
    let mut serializer = serde_json::Serializer::with_formatter(&mut out, Style::default());
    // Writing to a Vec cannot fail, nor can the serialization of these values.
    let _printed = document.serialize(&mut serializer);
    out
}

/// A value that holds others.
#[derive(Clone, Copy, Debug)]
pub(super) enum JsonContainer {
    List,
    Object,
}

/// Prints a document piece by piece. A value has a name if it is in an object.
#[derive(Default)]
pub(super) struct JsonPrinter {
    style: Style,
    /// The open containers, the innermost last, and whether each is still empty.
    open: Vec<(JsonContainer, bool)>,
}

impl JsonPrinter {
    pub(super) fn value(&mut self, out: &mut Vec<u8>, name: Option<&str>, value: &Json) -> io::Result<()> {
        self.begin_value(out, name)?;
        self.put(out, value)
    }

    pub(super) fn open(&mut self, out: &mut Vec<u8>, name: Option<&str>, container: JsonContainer) -> io::Result<()> {
        self.begin_value(out, name)?;
        self.open.push((container, true));
        match container {
            JsonContainer::List => self.style.begin_array(out),
            JsonContainer::Object => self.style.begin_object(out),
        }
    }

    pub(super) fn close(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        let Some((container, is_empty)) = self.open.pop() else { return Ok(()) };
        self.style.has_value = !is_empty;
        match container {
            JsonContainer::List => self.style.end_array(out),
            JsonContainer::Object => self.style.end_object(out),
        }
    }

    fn begin_value(&mut self, out: &mut Vec<u8>, name: Option<&str>) -> io::Result<()> {
        let Some(is_first) = self.open.last_mut().map(|(_, is_empty)| std::mem::take(is_empty)) else { return Ok(()) };
        let Some(name) = name else { return self.style.begin_array_value(out, is_first) };
        self.style.begin_object_key(out, is_first)?;
        self.put(out, &name)?;
        self.style.begin_object_value(out)
    }

    fn put(&self, out: &mut Vec<u8>, value: &impl Serialize) -> io::Result<()> {
        Ok(value.serialize(&mut serde_json::Serializer::with_formatter(out, self.style))?)
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Int(value) => serializer.serialize_i64(*value),
            Self::Real(value) if value.is_nan() => serializer.serialize_str("NaN"),
            Self::Real(value) => serializer.serialize_f64(*value),
            Self::Text(value) => serializer.serialize_str(value),
            Self::List(values) => {
                let mut list = serializer.serialize_seq(Some(values.len()))?;
                values.iter().try_for_each(|value| list.serialize_element(value))?;
                list.end()
            }
            Self::Object(fields) => {
                let mut object = serializer.serialize_map(Some(fields.len()))?;
                fields.iter().try_for_each(|(name, value)| object.serialize_entry(name, value))?;
                object.end()
            }
        }
    }
}

/// The layout of Apache's pretty printer.
#[derive(Clone, Copy, Default)]
struct Style {
    depth: usize,
    has_value: bool,
}

impl Style {
    fn new_line(&self, out: &mut (impl Write + ?Sized)) -> io::Result<()> {
        out.write_all(b"\n")?;
        (0..self.depth).try_for_each(|_| out.write_all(b"  "))
    }
}

impl Formatter for Style {
    fn write_f64<W: Write + ?Sized>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        out.write_all(format_java_double(value).as_bytes())
    }

    fn write_char_escape<W: Write + ?Sized>(&mut self, out: &mut W, escape: CharEscape) -> io::Result<()> {
        match escape {
            CharEscape::Quote => out.write_all(b"\\\""),
            CharEscape::ReverseSolidus => out.write_all(b"\\\\"),
            CharEscape::Solidus => out.write_all(b"/"),
            CharEscape::Backspace => out.write_all(b"\\b"),
            CharEscape::FormFeed => out.write_all(b"\\f"),
            CharEscape::LineFeed => out.write_all(b"\\n"),
            CharEscape::CarriageReturn => out.write_all(b"\\r"),
            CharEscape::Tab => out.write_all(b"\\t"),
            CharEscape::AsciiControl(byte) => write!(out, "\\u{byte:04X}"),
        }
    }

    /// Escapes the harmful characters that serde leaves unchanged. Clients can put them into names of znodes, and a terminal
    /// could execute them.
    fn write_string_fragment<W: Write + ?Sized>(&mut self, out: &mut W, fragment: &str) -> io::Result<()> {
        let mut rest = fragment;
        while let Some(at) = rest.find(is_harmful) {
            out.write_all(&rest.as_bytes()[..at])?;
            let mut chars = rest[at..].chars();
            if let Some(harmful) = chars.next() {
                harmful.encode_utf16(&mut [0; 2]).iter().try_for_each(|unit| write!(out, "\\u{unit:04X}"))?;
            }
            rest = chars.as_str();
        }
        out.write_all(rest.as_bytes())
    }

    fn begin_array_value<W: Write + ?Sized>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b" " } else { b", " })
    }

    fn end_array<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        self.has_value = false;
        out.write_all(b"{")
    }

    fn begin_object_key<W: Write + ?Sized>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        if !first {
            out.write_all(b",")?;
        }
        self.new_line(out)
    }

    fn begin_object_value<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object_value<W: Write + ?Sized>(&mut self, _: &mut W) -> io::Result<()> {
        self.has_value = true;
        Ok(())
    }

    fn end_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        if self.has_value {
            self.new_line(out)?
        } else {
            out.write_all(b" ")?
        }
        out.write_all(b"}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_looks_as_apache_prints_it() {
        let inner = Json::Object(vec![field("a", 1), field("b", Json::List(Vec::new()))]);
        let document = Json::Object(vec![
            field("text", "\"\\\n\u{1f}ä\u{9b}2J\u{7f}"),
            field("mean", Json::Real(0.5)),
            field("none", Json::Object(Vec::new())),
            field("list", [inner.clone(), inner].into_iter().collect::<Json>()),
            field("numbers", [Json::Int(1), Json::Int(2)].into_iter().collect::<Json>()),
            field("error", Json::Null),
        ]);
        let expected = "{\n  \"text\" : \"\\\"\\\\\\n\\u001Fä\\u009B2J\\u007F\",\n  \"mean\" : 0.5,\n  \"none\" : { },\n  \
                        \"list\" : [ {\n    \"a\" : 1,\n    \"b\" : [ ]\n  }, {\n    \"a\" : 1,\n    \"b\" : [ ]\n  } ],\n  \
                        \"numbers\" : [ 1, 2 ],\n  \"error\" : null\n}";
        assert_eq!(String::from_utf8(print(&document)).expect("text"), expected);
    }
}
