//! The four-letter words, and which of them are allowed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use zkd_core::config::FOUR_LETTER_WORDS;
use zkd_core::database::pipeline::{ClientConnection, ClientPortKind};
use zkd_core::replication::peer::Mode;
use zkd_io::net::{FourLetterWords, WordResponse};

use self::WordHandler::{Sliced, Whole};
use super::path_reader::PathReader;
use super::sliced::{ReportForm, ReportWriter, SlicedReport};
use super::view::ServerView;
use super::{connections, environment, keeper_words, member_info, monitor, sessions, status, watches};

/// The client that has sent a word.
struct Asker {
    port: ClientPortKind,
    reader: PathReader,
}

#[derive(Clone, Copy)]
enum WordHandler {
    Whole(fn(&ServerView, &Asker) -> String),
    /// For a response that grows with the number of clients, watches or znodes.
    Sliced(for<'a> fn(&'a ServerView, &'a Asker, &'a mut ReportWriter) -> BoxFuture<'a, ()>),
}

/// The handlers of all [`FOUR_LETTER_WORDS`] except `stmk`, which has an argument.
const WORDS: [(&[u8; 4], WordHandler); 19] = [
    (b"conf", Whole(|view, _| status::conf(view))),
    (b"cons", Sliced(|view, asker, out| Box::pin(connections::cons(view, asker.port, out)))),
    (b"crst", Whole(|view, asker| connections::crst(view, asker.port))),
    (b"dirs", Whole(|view, _| status::dirs(view))),
    (b"dump", Sliced(|view, asker, out| Box::pin(sessions::dump(view, &asker.reader, out)))),
    (b"envi", Whole(|view, _| environment::envi(view))),
    (b"gtmk", Whole(|view, _| view.trace_mask.load(Relaxed).to_string())),
    (b"hash", Whole(|view, _| status::hash(view))),
    (b"info", Whole(|view, asker| member_info::info(view, &asker.reader))),
    (b"isro", Whole(|view, _| isro(view))),
    (b"lgif", Whole(|view, _| keeper_words::lgif(view))),
    (b"mntr", Whole(|view, asker| monitor::mntr(view, &asker.reader))),
    (b"ruok", Whole(|_, _| "imok".to_owned())),
    (b"srst", Whole(|view, _| monitor::srst(view))),
    (b"srvr", Whole(|view, _| status::srvr(view))),
    (b"stat", Sliced(|view, asker, out| Box::pin(status::stat(view, asker.port, out)))),
    (b"wchc", Sliced(|view, asker, out| Box::pin(watches::by_session(view, &asker.reader, ReportForm::Text, out)))),
    (b"wchp", Sliced(|view, asker, out| Box::pin(watches::by_path(view, &asker.reader, ReportForm::Text, out)))),
    (b"wchs", Whole(|view, _| watches::wchs(view))),
];

/// The words that a server also answers while it does not serve clients (ops-surface.md 1.1).
const ALWAYS: [&[u8; 4]; 5] = [b"ruok", b"info", b"isro", b"envi", b"gtmk"];

/// The response to all other words while the server does not serve clients.
pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

fn isro(view: &ServerView) -> String {
    match view.mode() {
        Mode::Looking => "null".to_owned(),
        Mode::ReadOnly => "ro".to_owned(),
        Mode::Standalone | Mode::Leader | Mode::Follower | Mode::Observer => "rw".to_owned(),
    }
}

/// The bytes that telnet sends when the user interrupts it. They get no response.
const TELNET_CLOSE: [u8; 4] = [0xff, 0xf4, 0xff, 0xfd];

/// Replaces the characters that a terminal could execute or would not show. Clients can put them into paths that they watch.
pub(super) fn printable(text: String) -> String {
    let is_harmful = |c: char| zkd_core::wire::text::is_harmful(c) && !['\n', '\t'].contains(&c);
    if text.contains(is_harmful) { text.replace(is_harmful, "?") } else { text }
}

/// Answers four-letter words.
#[derive(Clone)]
pub struct FourLetterCommands {
    view: Arc<ServerView>,
}

impl FourLetterCommands {
    /// Creates a handler that reports the data of `view`.
    #[must_use]
    pub fn new(view: ServerView) -> Self {
        Self { view: Arc::new(view) }
    }

    /// Whether `4lw.commands.whitelist` has a word; `srvr` is always allowed, and so is `info`, which reveals little
    /// more. Clients of a read-only server use `isro` to find a better one (ops-surface.md 1.1).
    fn is_allowed(&self, word: &str) -> bool {
        let config = self.view.settings.get();
        ["srvr", "info"].contains(&word)
            || word == "isro" && config.quorum.read_only_mode
            || config.words.iter().any(|allowed| allowed == "*" || allowed == word)
    }
}

impl FourLetterWords for FourLetterCommands {
    fn answer(&self, word: [u8; 4], rest: &[u8], client: &ClientConnection) -> WordResponse {
        if word == TELNET_CLOSE {
            return WordResponse::Text(String::new());
        }
        let known = WORDS.iter().find(|(name, _)| **name == word);
        let Some(name) = FOUR_LETTER_WORDS.into_iter().find(|name| name.as_bytes() == word) else {
            return WordResponse::NotAWord;
        };
        if !self.is_allowed(name) {
            let refusal = format!("{name} is not executed because it is not in the whitelist.\n");
            return WordResponse::Text(refusal);
        }
        // Probes take the mode in these two for a sign of service, and a member with a suspect tree has a role but takes no clients.
        let takes_no_clients = self.view.mode() != Mode::ReadOnly && self.view.role_status.read().no_service.is_some();
        let is_withheld = takes_no_clients && [b"srvr", b"stat"].contains(&&word);
        if known.is_some() && !ALWAYS.contains(&&word) && (self.view.mode() == Mode::Looking || is_withheld) {
            let end = if &word == b"hash" { "" } else { "\n" };
            return WordResponse::Text(format!("{NOT_SERVING}{end}"));
        }
        let reader = PathReader::Client(client.lock().identities().into());
        let asker = Asker { port: client.port_kind, reader };
        match (known, rest.first_chunk::<8>()) {
            (Some(&(_, Sliced(write))), _) => {
                let report = SlicedReport::new(ServerView::clone(&self.view), move |view, out| {
                    Box::pin(async move { write(view, &asker, out).await })
                });
                WordResponse::Sliced(Box::new(report))
            }
            (Some(&(_, Whole(answer))), _) => {
                let view = Arc::clone(&self.view);
                WordResponse::Deferred(Box::new(move || printable(answer(&view, &asker))))
            }
            (None, Some(mask)) => {
                let mask = i64::from_be_bytes(*mask);
                self.view.trace_mask.store(mask, Relaxed);
                WordResponse::Text(mask.to_string())
            }
            (None, None) => WordResponse::Incomplete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_that_settings_accept_are_those_with_a_handler() {
        let mut handled: Vec<_> = WORDS.iter().map(|(name, _)| &name[..]).chain([&b"stmk"[..]]).collect();
        handled.sort_unstable();
        assert_eq!(handled, FOUR_LETTER_WORDS.map(str::as_bytes));
    }
}
