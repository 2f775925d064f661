//! Prints the output of the shell: lines, events, Stats, ACLs and hex dumps (ops-surface.md 4).

use std::fmt::Write as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use zkd_client::WatchedEvent;
use zkd_core::wire::proto::{Acl, Stat};
use zkd_io::terminal::print_text;
use zkd_io::terminal::safe_text::SafeLines;

/// How long the end of a session waits until the line editor has printed the last events.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// Prints a line to standard output. If that is closed, the line is lost.
pub(super) fn print_line(line: impl AsRef<str>) {
    print_text(&format!("{}\n", line.as_ref()));
}

/// Prints lines that end with a line break.
type LinePrinter = Box<dyn FnMut(String) + Send>;

/// Prints events on its own thread, so that the session keeps sending pings even if nobody reads the shell's output.
#[derive(Clone)]
pub(super) struct EventPrinter {
    queue: Sender<Printed>,
    /// The state of `printwatches`.
    is_on: Arc<AtomicBool>,
    /// Whether events are printed while the user edits a line.
    has_editor: Arc<AtomicBool>,
}

enum Printed {
    Event(String),
    /// Print later events with this function.
    Output(LinePrinter),
    /// The sender is dropped when everything before it is printed.
    Flush(Sender<()>),
}

impl EventPrinter {
    /// # Errors
    /// If the thread cannot be started.
    pub(super) fn start() -> io::Result<Self> {
        let (queue, printed) = channel();
        let print = move || {
            let mut output: LinePrinter = Box::new(|text| print_text(&text));
            for printed in printed {
                match printed {
                    Printed::Event(text) => output(text + "\n"),
                    Printed::Output(other) => output = other,
                    Printed::Flush(done) => drop(done),
                }
            }
        };
        std::thread::Builder::new().name("events".to_owned()).spawn(print)?;
        Ok(Self { queue, is_on: Arc::new(AtomicBool::new(true)), has_editor: Arc::default() })
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(super) fn switch(&self, on: bool) {
        self.is_on.store(on, Ordering::Relaxed);
    }

    pub(super) fn print(&self, event: &WatchedEvent) {
        if self.is_on() {
            let _gone = self.queue.send(Printed::Event(event_text(event)));
        }
    }

    /// Prints the following events with `output`, because the user edits a line in the terminal.
    pub(super) fn print_with(&self, mut output: LinePrinter) {
        let output: LinePrinter = Box::new(move |text| output(SafeLines(&text).to_string()));
        self.has_editor.store(true, Ordering::Relaxed);
        let _gone = self.queue.send(Printed::Output(output));
    }

    /// Waits until all events so far are printed. The line editor may hold some back until the next line is edited, so the wait
    /// for it is limited to one second.
    pub(super) fn flush(&self) {
        let (done, printed) = channel();
        let _gone = self.queue.send(Printed::Flush(done));
        let longest = if self.has_editor.load(Ordering::Relaxed) { FLUSH_MAX } else { Duration::MAX };
        let _dropped = printed.recv_timeout(longest);
    }
}

fn event_text(event: &WatchedEvent) -> String {
    let WatchedEvent { kind, state, path, zxid } = event;
    let path = path.as_deref().unwrap_or("null");
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:{kind} path:{path} zxid: {}", zxid.0)
}

/// A Stat in eleven lines.
pub(super) fn stat(stat: &Stat) -> String {
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    format!(
        "cZxid = {:#x}\nctime = {}\nmZxid = {:#x}\nmtime = {}\npZxid = {:#x}\ncversion = {}\ndataVersion = {}\n\
         aclVersion = {}\nephemeralOwner = {:#x}\ndataLength = {}\nnumChildren = {}",
        stat.czxid,
        date(stat.ctime, &zone),
        stat.mzxid,
        date(stat.mtime, &zone),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

/// A time in the format of Java's `Date`. A time that is out of range is printed as a number.
pub(crate) fn date(ms: i64, zone: &TimeZone) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) => time.to_zoned_datetime(zone.clone()).strftime("%a %b %d %H:%M:%S %Z %Y").to_string(),
        Err(_) => ms.to_string(),
    }
}

/// An entry of an ACL: scheme and id in the text form of jute records, then the permissions.
pub(super) fn acl(acl: &Acl<'_>) -> String {
    let perms: String = acl.perms.letters().collect();
    format!("{},{}\n: {perms}", jute_text(acl.scheme.as_deref()), jute_text(acl.id.as_deref()))
}

/// A string in the text form of jute records.
pub(crate) fn jute_text(text: Option<&str>) -> String {
    text.map_or(String::new(), |text| format!("'{}", escaped(text)))
}

/// Escapes a string like the text form of jute records.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if ['\0', '\n', '\r', ',', '}', '%'].contains(&letter) {
            let _infallible = write!(escaped, "%{:02X}", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// A table with sixteen bytes in each row, in hexadecimal and as characters. Empty for no bytes.
pub(super) fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let mut dump = String::from("         +-------------------------------------------------+\n         |");
    for column in 0..16 {
        let _infallible = write!(dump, "  {column:x}");
    }
    dump.push_str(" |\n+--------+-------------------------------------------------+----------------+");
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let text: String =
            bytes.iter().map(|byte| if (b' '..0x7f).contains(byte) { char::from(*byte) } else { '.' }).collect();
        let _infallible = write!(dump, "\n|{:08x}|{hex:<48} |{text:<16}|", row * 16);
    }
    dump.push_str("\n+--------+-------------------------------------------------+----------------+");
    dump
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::proto::Perms;

    use super::*;

    #[test]
    fn dates_have_the_format_of_java() {
        assert_eq!(date(1_763_797_247_123, &TimeZone::UTC), "Sat Nov 22 07:40:47 UTC 2025");
        assert_eq!(date(0, &TimeZone::UTC), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(date(i64::MAX, &TimeZone::UTC), i64::MAX.to_string());
    }

    #[test]
    fn a_hex_dump_is_a_table() {
        let dump = hex_dump(b"hello\n0123456789!");
        let rows: Vec<_> = dump.lines().collect();
        assert_eq!(rows[1], "         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |");
        assert_eq!(rows[3], "|00000000| 68 65 6c 6c 6f 0a 30 31 32 33 34 35 36 37 38 39 |hello.0123456789|");
        assert_eq!(rows[4], "|00000010| 21                                              |!               |");
        assert_eq!(rows.len(), 6);
        assert_eq!(hex_dump(b""), "");
    }

    #[test]
    fn acl_entries_are_escaped() {
        let entry = Acl { perms: Perms::ALL, scheme: Some("world".into()), id: Some("anyone".into()) };
        assert_eq!(acl(&entry), "'world,'anyone\n: cdrwa");
        let entry = Acl { perms: Perms::READ, scheme: Some("x509".into()), id: Some("CN=a,O=b%}\nx:y".into()) };
        assert_eq!(acl(&entry), "'x509,'CN=a%2CO=b%25%7D%0Ax:y\n: r");
    }
}
