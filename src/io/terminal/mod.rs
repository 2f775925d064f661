//! Terminal support for all commands: printing, tables, progress, escaping untrusted text, signals and exit statuses.

mod exit;
pub(crate) mod interrupt;
pub(crate) mod journal;
pub(crate) mod orphans;
mod print;
pub(crate) mod progress;
pub(crate) mod safe_text;
pub(crate) mod shell_word;
pub(crate) mod signals;
mod table;

pub(crate) use exit::{INVOCATION_ERROR, exit_code, report_error};
pub(crate) use print::{print_error_line, print_screen, print_text};
pub(crate) use table::{COLUMN_GAP, align, display_width};
