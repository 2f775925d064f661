//! The terminal as a full screen: single keys, its size, and restoring it afterwards.

use std::fmt::Write as _;
use std::io::{self, Read, Write};
use std::thread;

// rustix reads the settings with TCGETS2, which qemu-user 7.2 lacks.
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, Termios, tcgetattr, tcsetattr};
use rustix::termios::tcgetwinsize;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::layout::{ScreenLine, ScreenSize};

/// Switches to the alternate screen, hides the cursor, and turns off line wrapping.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
const BOLD: &str = "\x1b[1m";
const NORMAL: &str = "\x1b[m";
/// For a terminal that does not report its size, such as a serial line.
const DEFAULT_SIZE: ScreenSize = ScreenSize { rows: 24, columns: 80 };
const CTRL_C: u8 = 3;

/// The terminal of standard output. Dropping this restores it.
pub(super) struct Screen {
    /// The earlier settings of standard input, if that is a terminal.
    saved: Option<Termios>,
    keys: mpsc::Receiver<u8>,
    resize: Signal,
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

/// What the user has done.
pub(super) enum ScreenEvent {
    Key(u8),
    Resized,
    /// Ctrl-C, or a signal that ends the program.
    Interrupted,
}

impl Screen {
    /// Must be called inside a runtime.
    ///
    /// # Errors
    /// If the system refuses a signal handler or a thread, or the terminal cannot be set up.
    pub(super) fn enter() -> io::Result<Self> {
        let (sender, keys) = mpsc::channel(16);
        let screen = Self {
            saved: tcgetattr(io::stdin()).ok(),
            keys,
            resize: signal(SignalKind::window_change())?,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
        };
        write(ENTER)?;
        if let Some(mut single_keys) = screen.saved.clone() {
            // Without ISIG, Ctrl-Z and Ctrl-\ cannot leave the terminal in this state.
            single_keys.local_flags -= LocalFlags::ICANON | LocalFlags::ECHO | LocalFlags::ISIG;
            single_keys.control_chars[SpecialCharacterIndices::VMIN as usize] = 1;
            single_keys.control_chars[SpecialCharacterIndices::VTIME as usize] = 0;
            tcsetattr(io::stdin(), SetArg::TCSANOW, &single_keys)?;
            let read =
                move || io::stdin().lock().bytes().map_while(Result::ok).try_for_each(|key| sender.blocking_send(key));
            thread::Builder::new().name("keys".to_owned()).spawn(read)?;
        }
        Ok(screen)
    }

    pub(super) async fn next_event(&mut self) -> ScreenEvent {
        tokio::select! {
            Some(key) = self.keys.recv() => if key == CTRL_C { ScreenEvent::Interrupted } else { ScreenEvent::Key(key) },
            _ = self.resize.recv() => ScreenEvent::Resized,
            _ = self.interrupt.recv() => ScreenEvent::Interrupted,
            _ = self.terminate.recv() => ScreenEvent::Interrupted,
            _ = self.hang_up.recv() => ScreenEvent::Interrupted,
        }
    }

    /// Replaces the screen's content with the lines that `layout` makes for its current size.
    ///
    /// # Errors
    /// If the terminal is closed.
    pub(super) fn draw(&mut self, layout: impl FnOnce(ScreenSize) -> Vec<ScreenLine>) -> io::Result<()> {
        let size = tcgetwinsize(io::stdout()).ok().filter(|size| size.ws_row > 0 && size.ws_col > 0);
        let size =
            size.map_or(DEFAULT_SIZE, |size| ScreenSize { rows: size.ws_row.into(), columns: size.ws_col.into() });
        let mut lines = layout(size).into_iter();
        let mut frame = String::new();
        for row in 1..=size.rows {
            let ScreenLine { text, is_title } = lines.next().unwrap_or_default();
            let (before, after) = if is_title { (BOLD, NORMAL) } else { ("", "") };
            let _infallible = write!(frame, "\x1b[{row};1H\x1b[2K{before}{text}{after}");
        }
        write(&frame)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // Both fail only if the terminal is gone.
        let _gone = write(LEAVE);
        if let Some(saved) = &self.saved {
            let _gone = tcsetattr(io::stdin(), SetArg::TCSANOW, saved);
        }
    }
}

fn write(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}
