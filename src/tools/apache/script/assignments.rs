//! Reads a shell file that only assigns variables, without running it: for the container image without a shell, and for
//! `zkd migrate check`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use zkd_io::java::jvm_options::Variables;

/// Adds the assignments in `text` to `variables`. Stops before the first line that needs a shell, and returns its number as an
/// error. A value can also refer to the variables of the `environment`.
pub(crate) fn read(
    text: &str,
    variables: &mut BTreeMap<String, String>,
    environment: Variables<'_>,
) -> Result<(), usize> {
    for (number, line) in joined(text) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let exported = line.strip_prefix("export ").map(str::trim_start);
        if exported.is_some_and(is_name) {
            continue;
        }
        let known = |name: &str| variables.get(name).cloned().or_else(|| environment(name));
        match assignment(exported.unwrap_or(line), &known) {
            Some((name, value)) => variables.insert(name, value),
            None => return Err(number),
        };
    }
    Ok(())
}

/// Joins lines that end in a backslash with the next one, like a shell. Each result has the number of its first line.
fn joined(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut goes_on = false;
    for (number, line) in (1..).zip(text.split('\n')) {
        match lines.last_mut().filter(|_| goes_on) {
            Some((_, begun)) => {
                begun.pop();
                begun.push_str(line);
            }
            None => lines.push((number, line.to_owned())),
        }
        goes_on = lines.last().is_some_and(|(_, line)| ends_in_backslash(line));
    }
    lines
}

/// Whether a line ends in a backslash that continues it: not in a comment, not in single quotes, and not after another backslash.
fn ends_in_backslash(line: &str) -> bool {
    let (mut quote, mut before, mut rest) = (None, ' ', line.chars());
    while let Some(c) = rest.next() {
        match (quote, c) {
            (Some(begun), c) if c == begun => quote = None,
            (Some('\''), _) => {}
            (_, '\\') if rest.next().is_none() => return true,
            (None, '\'' | '"') => quote = Some(c),
            (None, '#') if before.is_whitespace() || before == ';' => return false,
            _ => {}
        }
        before = c;
    }
    false
}

fn assignment(line: &str, variables: Variables<'_>) -> Option<(String, String)> {
    let (name, value) = line.split_once('=')?;
    Some((is_name(name).then(|| name.to_owned())?, word(value, variables)?))
}

fn is_name(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.starts_with(|c: char| is_part(c) && !c.is_ascii_digit()) && text.chars().all(is_part)
}

/// Expands one word: removes quotes and inserts variables. `None` if it needs a shell, or if anything but a comment follows it.
fn word(text: &str, variables: Variables<'_>) -> Option<String> {
    let (mut word, mut quote, mut rest) = (String::new(), None, text.chars().peekable());
    while let Some(c) = rest.next() {
        match (quote, c) {
            (Some(begun), c) if c == begun => quote = None,
            (Some('\''), c) => word.push(c),
            (None, '\'' | '"') => quote = Some(c),
            (_, '$') => word.push_str(&variable(&mut rest, variables)?),
            (_, '\\') => {
                let next = rest.next()?;
                if quote.is_some() && !matches!(next, '$' | '`' | '"' | '\\') {
                    word.push('\\');
                }
                word.push(next);
            }
            (None, c) if c.is_whitespace() || c == ';' => {
                let behind: String = rest.collect();
                let behind = behind.trim();
                return (behind.is_empty() || behind.starts_with('#')).then_some(word);
            }
            // `*` is literal: shells do not expand globs in assignments.
            (_, '`') | (None, '|' | '&' | '<' | '>' | '(' | ')' | '~') => return None,
            (_, c) => word.push(c),
        }
    }
    quote.is_none().then_some(word)
}

/// The value of the variable whose name follows a `$`, with or without braces.
fn variable(rest: &mut Peekable<Chars<'_>>, variables: Variables<'_>) -> Option<String> {
    let braced = rest.next_if_eq(&'{').is_some();
    let mut name = String::new();
    while let Some(c) = rest.next_if(|c| c.is_ascii_alphanumeric() || *c == '_') {
        name.push(c);
    }
    let is_whole = is_name(&name) && (!braced || rest.next_if_eq(&'}').is_some());
    is_whole.then(|| variables(&name).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(text: &str) -> (Vec<(String, String)>, Result<(), usize>) {
        let mut variables = BTreeMap::new();
        let end = read(text, &mut variables, &|_| None);
        (variables.into_iter().collect(), end)
    }

    #[test]
    fn assignments_are_read_as_a_shell_reads_them() {
        let text = "# x\nA=1\nexport B=\"two $A \\\"\\n\"  # why\n C='$A'${A}3\nexport A\n\
                    D=\"a\\\n b\"\nE=$NOBODY_HAS_THIS.\nF=a\\ b;";
        let expected = [("A", "1"), ("B", "two 1 \"\\n"), ("C", "$A13"), ("D", "a b"), ("E", "."), ("F", "a b")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        assert_eq!(taken(text), (expected, Ok(())));
    }

    #[test]
    fn lines_are_joined_as_a_shell_joins_them() {
        let text = "# a path: C:\\\nA=1\nB=2 # why \\\n  #\\\nC=\"3\\\n4\"5\\\n6\nD='7' \\\n\nE=8\\\\\nF=\\#\\\n9";
        let expected = [("A", "1"), ("B", "2"), ("C", "3456"), ("D", "7"), ("E", "8\\"), ("F", "#9")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        assert_eq!(taken(text), (expected, Ok(())));
        assert_eq!(taken("A='1\\\n2'"), (vec![], Err(1)), "a value of two lines");
        assert_eq!(taken("A=1\\"), (vec![], Err(1)), "there is no next line");
    }

    #[test]
    fn the_first_line_that_needs_a_shell_is_reported() {
        for line in ["if true; then", "A=$(date)", "A=`date`", "A=b c", "A=${B:-c}", "1A=b", "A=\"b", "A=b|c", "A=~/x"]
        {
            let (taken, end) = taken(&format!("Z=1\\\n\n{line}\nY=2"));
            assert_eq!((taken, end), (vec![("Z".to_owned(), "1".to_owned())], Err(3)), "{line}");
        }
    }
}
