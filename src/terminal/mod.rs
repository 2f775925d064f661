//! What all commands need of their terminal: printing, tables, progress, escaping users' text, signals and exit statuses.

mod exit;
pub(crate) mod interrupt;
mod print;
pub(crate) mod progress;
pub(crate) mod safe_text;
pub(crate) mod signals;
mod table;

pub(crate) use exit::{INVOCATION_ERROR, exit_code, report_error};
pub(crate) use print::{print_error_line, print_text};
pub(crate) use table::{CLEAR, align};
