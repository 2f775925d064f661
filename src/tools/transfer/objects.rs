//! Splits the text of an export into its JSON objects. They may be one per line, indented as by `jq .`, or in an array as by
//! `jq -s`. Only one object is in memory at a time.

use std::fmt;
use std::io::BufRead;

use anyhow::{Context, bail, ensure};
use memchr::memchr3;

/// The longest object: twice the longest request of a client. The largest znode of a server with the default settings needs 1.4 MB.
const OBJECT_BYTES_MAX: usize = 128 << 20;
/// The most values in an object. An ACL that fits a request of the default size has fewer entries.
pub(super) const VALUES_MAX: usize = 100_000;

/// Where an object is in its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct ObjectPlace {
    /// The line in which it begins, from 1.
    line: u32,
    /// How many objects begin before it in that line.
    earlier_in_line: u32,
}

impl fmt::Display for ObjectPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.earlier_in_line {
            0 => write!(f, "line {}", self.line),
            earlier => write!(f, "line {}, object {}", self.line, u64::from(earlier) + 1),
        }
    }
}

/// Calls `each` for every object of the file `name`. An object that is not closed is passed on as it is, for the parser to explain.
///
/// # Errors
/// Those of `text` and `each`, text between the objects, and objects that are too large.
pub(super) fn each_object(
    name: &str,
    mut text: impl BufRead,
    mut each: impl FnMut(ObjectPlace, &[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut splitter =
        ObjectSplitter { next: ObjectPlace { line: 1, earlier_in_line: 0 }, ..ObjectSplitter::default() };
    loop {
        let bytes = text.fill_buf().with_context(|| format!("cannot read {name}"))?;
        let is_at_end = bytes.is_empty();
        let (used, is_complete) = splitter.take(bytes).with_context(|| format!("{name}, {}", splitter.place))?;
        text.consume(used);
        if is_complete || is_at_end && splitter.depth > 0 {
            each(splitter.place, splitter.object.trim_ascii_end())?;
            splitter.object.clear();
            (splitter.depth, splitter.values, splitter.is_in_string, splitter.is_escaped) = (0, 0, false, false);
        }
        if is_at_end {
            ensure!(!splitter.is_in_array, "{name} is not complete: its JSON array has no end");
            return Ok(());
        }
    }
}

#[derive(Default)]
struct ObjectSplitter {
    object: Vec<u8>,
    /// Where `object` begins.
    place: ObjectPlace,
    /// The place that an object gets if it begins now.
    next: ObjectPlace,
    /// The open brackets of `object`; 0 between objects.
    depth: usize,
    values: usize,
    is_in_array: bool,
    is_in_string: bool,
    is_escaped: bool,
}

impl ObjectSplitter {
    /// Reads up to the end of an object. Returns how many bytes it has used, and whether the object has ended.
    fn take(&mut self, bytes: &[u8]) -> anyhow::Result<(usize, bool)> {
        let mut start = 0;
        while self.depth == 0 {
            let Some(&byte) = bytes.get(start) else { return Ok((start, false)) };
            self.between_objects(byte)?;
            start += 1;
        }
        let (count, is_complete) = self.in_object(&bytes[start..]);
        ensure!(self.values <= VALUES_MAX, "it has more than {VALUES_MAX} values");
        ensure!(self.object.len() + count <= OBJECT_BYTES_MAX, "it is longer than {OBJECT_BYTES_MAX} bytes");
        self.object.extend_from_slice(&bytes[start..start + count]);
        Ok((start + count, is_complete))
    }

    const fn begin_line(&mut self) {
        self.next = ObjectPlace { line: self.next.line.saturating_add(1), earlier_in_line: 0 };
    }

    fn between_objects(&mut self, byte: u8) -> anyhow::Result<()> {
        self.place = self.next;
        match (byte, self.is_in_array) {
            (b'{', _) => {
                self.object.push(byte);
                self.depth = 1;
                self.next.earlier_in_line = self.next.earlier_in_line.saturating_add(1);
            }
            (b'[', false) | (b']', true) => self.is_in_array = !self.is_in_array,
            (b',', true) => {}
            (b'\n', _) => self.begin_line(),
            _ if byte.is_ascii_whitespace() => {}
            _ => bail!(
                "expected a JSON object such as {{\"path\":\"/\",\"data\":\"text\"}}; zkd import reads the JSON Lines that zkd \
                 export writes"
            ),
        }
        Ok(())
    }

    /// Returns how many of the bytes belong to the object, and whether it has ended.
    fn in_object(&mut self, bytes: &[u8]) -> (usize, bool) {
        let mut begins_line = self.object.last() == Some(&b'\n');
        let mut used = 0;
        while used < bytes.len() {
            if self.is_in_string && !self.is_escaped {
                let Some(ordinary) = memchr3(b'"', b'\\', b'\n', &bytes[used..]) else { break };
                used += ordinary;
            }
            let byte = bytes[used];
            // Only a new object begins at the start of a line, so the one before it lacks its end.
            if byte == b'{' && begins_line {
                return (used, true);
            }
            used += 1;
            begins_line = byte == b'\n';
            if begins_line {
                self.begin_line();
            }
            let is_escaped = self.is_escaped;
            self.is_escaped = false;
            match (byte, self.is_in_string) {
                // A string cannot continue in the next line.
                (b'\n', true) => return (used, true),
                _ if is_escaped => {}
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{' | b'[', false) => (self.depth, self.values) = (self.depth + 1, self.values + 1),
                (b'}' | b']', false) => self.depth -= 1,
                (b',', false) => self.values += 1,
                _ => {}
            }
            if self.depth == 0 {
                return (used, true);
            }
        }
        (bytes.len(), false)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn objects_do_not_depend_on_where_a_read_ends() {
        let text = "{\"a\":\"}\\\"\\\\\"} {\n \"b\":[{}]\n}\n{\"open\":1\n{\"c\":\"cut\n\n{\"d\":\"";
        let expected = [
            "line 1: {\"a\":\"}\\\"\\\\\"}",
            "line 1, object 2: {\n \"b\":[{}]\n}",
            "line 4: {\"open\":1",
            "line 5: {\"c\":\"cut",
            "line 7: {\"d\":\"",
        ];
        for capacity in 1..=text.len() {
            let mut found = Vec::new();
            let each = |place, object: &[u8]| {
                found.push(format!("{place}: {}", String::from_utf8_lossy(object)));
                Ok(())
            };
            each_object("file", BufReader::with_capacity(capacity, text.as_bytes()), each).expect("split");
            assert_eq!(found, expected, "reads of {capacity} bytes");
        }
    }
}
