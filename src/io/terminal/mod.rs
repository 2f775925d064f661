//! Terminal support for all commands: printing, escaping untrusted text, signals and exit statuses.

mod exit;
pub mod interrupt;
pub mod journal;
pub mod orphans;
mod print;
pub mod safe_text;
pub mod signals;

pub use exit::{INVOCATION_ERROR, exit_code, last_error, report_error, unless_output_is_lost};
pub use print::{LineBuffer, has_printed, is_output_closed, print_bytes, print_error_line, print_screen, print_text};
