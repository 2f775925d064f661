//! Tables of text, and clearing the screen to show them again.

use std::fmt::Write;

/// Clears the terminal.
pub(crate) const CLEAR: &str = "\x1b[H\x1b[2J\x1b[3J";

/// Lines of columns that are as wide as their longest cell.
pub(crate) fn align(lines: &[Vec<String>]) -> String {
    let columns = lines.first().map_or(0, Vec::len);
    let widths: Vec<_> =
        (0..columns).map(|at| lines.iter().map(|line| line[at].chars().count()).max().unwrap_or(0)).collect();
    let mut text = String::new();
    for cells in lines {
        let mut line = String::new();
        for (cell, width) in cells.iter().zip(&widths) {
            let _ = write!(line, "{cell:width$}  ");
        }
        text += line.trim_end();
        text.push('\n');
    }
    text
}
