//! Splits a line into words, as Apache's shell does: blanks separate words, and quotes keep them together.

use super::command_error::CommandError;

/// Splits a line. A quote in the middle of a word is an ordinary character.
///
/// # Errors
/// If a quote is never closed. Apache's shell skips it, and so takes the first part of a path for the whole.
pub(super) fn split(line: &str) -> Result<Vec<String>, CommandError> {
    let chars: Vec<char> = line.chars().collect();
    let mut at = skip(&chars, 0, blank);
    if at == chars.len() {
        // In Apache's shell, the last character of a blank line is a word.
        return Ok(chars.last().map(char::to_string).into_iter().collect());
    }
    let mut words = Vec::new();
    while let Some(&first) = chars.get(at) {
        let (word, end) = if first == '"' || first == '\'' {
            let close = skip(&chars, at + 1, |c| c != first);
            if close == chars.len() {
                let column = at + 1;
                return Err(CommandError::Text(format!("The quote {first} in column {column} is not closed")));
            }
            (&chars[at + 1..close], close + 1)
        } else {
            let end = skip(&chars, at, |c| !blank(c));
            (&chars[at..end], end)
        };
        words.push(word.iter().collect());
        at = skip(&chars, end, blank);
    }
    Ok(words)
}

fn skip(chars: &[char], from: usize, what: impl Fn(char) -> bool) -> usize {
    from + chars[from..].iter().take_while(|c| what(**c)).count()
}

fn blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\u{b}' | '\u{c}' | '\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_quotes() {
        for (line, words) in [
            ("ls /", vec!["ls", "/"]),
            ("  ls\t/  ", vec!["ls", "/"]),
            ("set /a 'x y' \"\"", vec!["set", "/a", "x y", ""]),
            ("set /a 'x \" y'\"z\"q", vec!["set", "/a", "x \" y", "z", "q"]),
            ("a'b c'd", vec!["a'b", "c'd"]),
            (" ", vec![" "]),
            ("", vec![]),
            ("\u{e9} '\u{1f600} x'", vec!["\u{e9}", "\u{1f600} x"]),
        ] {
            assert_eq!(split(line).expect(line), words, "{line:?}");
        }
    }

    #[test]
    fn an_open_quote_is_refused() {
        for (line, column) in [("deleteall \"/jobs o", 11), ("ls '", 4), ("  \"abc d", 3), ("set '/a' 'b\"", 10)] {
            let error = split(line).expect_err(line).to_string();
            assert!(error.ends_with(&format!("in column {column} is not closed")), "{line}: {error}");
        }
    }
}
