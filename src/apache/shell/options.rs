//! Parses the options of a command. They may be anywhere among its words (TO-13 to TO-24).
//!
//! The rules and error messages are those of Apache Commons CLI, which Apache's shell uses: `-sw` are two options, `-v3` and `-v=3`
//! are one with its argument, `--` ends the options, and any other word with a dash at its start is an error.

use super::command_error::CommandError;

/// An option of a command.
#[derive(Debug)]
pub(super) struct CommandOption {
    pub(super) name: &'static str,
    pub(super) takes_value: bool,
    /// The description, which is only printed if a required option of a group is missing.
    pub(super) about: &'static str,
}

/// An option without an argument.
pub(super) const fn flag(name: &'static str) -> CommandOption {
    CommandOption { name, takes_value: false, about: "" }
}

/// An option with an argument.
pub(super) const fn value(name: &'static str) -> CommandOption {
    CommandOption { name, takes_value: true, about: "" }
}

/// How many options of a command may be used together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OptionGroup {
    /// Any number.
    Any,
    /// At most one.
    AtMostOne,
    /// Exactly one.
    ExactlyOne,
}

/// A command: its words without the options, the name first, and its options.
#[derive(Debug, Default)]
pub(super) struct ParsedCommand {
    pub(super) words: Vec<String>,
    options: Vec<(&'static str, Option<String>)>,
}

impl ParsedCommand {
    pub(super) fn without_options(words: &[String]) -> Self {
        Self { words: words.to_vec(), options: Vec::new() }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(option, _)| *option == name)
    }

    /// The argument of an option. If the option occurs several times, the first one counts.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.options.iter().filter(|(option, _)| *option == name).find_map(|(_, value)| value.as_deref())
    }

    /// The word at a position; the name has position 0. Empty if there is none.
    pub(super) fn word(&self, at: usize) -> &str {
        self.words.get(at).map_or("", String::as_str)
    }
}

/// Separates the options from the other words.
///
/// # Errors
/// The message of Apache's shell if a command cannot be parsed.
pub(super) fn parse(
    options: &'static [CommandOption],
    group: OptionGroup,
    words: &[String],
) -> Result<ParsedCommand, CommandError> {
    let mut parser = OptionParser { options, group, found: ParsedCommand::default(), needs_value: false };
    let mut only_words = false;
    for word in words {
        if only_words {
            parser.found.words.push(word.clone());
        } else if word == "--" {
            only_words = true;
        } else if parser.needs_value && !parser.is_option(word) {
            parser.set_value(unquoted(word));
        } else if word.len() > 1 && word.starts_with('-') && !word.starts_with("--") {
            parser.parse_word(word)?;
        } else if word.starts_with("--") {
            return Err(unknown(word));
        } else {
            parser.found.words.push(word.clone());
        }
    }
    parser.expect_value()?;
    if group == OptionGroup::ExactlyOne && parser.found.options.is_empty() {
        let all: Vec<_> = options.iter().map(|option| format!("-{} {}", option.name, option.about)).collect();
        let missing = format!("Missing required option: [{}]", all.join(", "));
        return Err(complaint("MissingOption", &missing));
    }
    Ok(parser.found)
}

struct OptionParser {
    options: &'static [CommandOption],
    group: OptionGroup,
    found: ParsedCommand,
    /// Whether the next word is the argument of the last option.
    needs_value: bool,
}

impl OptionParser {
    fn find(&self, name: &str) -> Option<&'static CommandOption> {
        self.options.iter().find(|option| option.name == name)
    }

    /// Whether a word looks like an option of this command. Then it is not the argument of another option.
    fn is_option(&self, word: &str) -> bool {
        let Some(rest) = word.strip_prefix('-').filter(|rest| !rest.is_empty()) else { return false };
        let name = rest.split('=').next().unwrap_or_default();
        let first = name.chars().next().map(String::from);
        self.find(name).is_some() || first.is_some_and(|first| self.find(&first).is_some())
    }

    /// Parses a word that begins with a dash.
    fn parse_word(&mut self, word: &str) -> Result<(), CommandError> {
        let rest = &word[1..];
        if let Some(option) = self.find(rest) {
            return self.add(option);
        }
        if let Some((name, value)) = rest.split_once('=') {
            let option = self.find(name).filter(|option| option.takes_value && name.chars().count() == 1);
            self.add(option.ok_or_else(|| unknown(word))?)?;
            self.set_value(value);
            return Ok(());
        }
        for (at, letter) in rest.char_indices() {
            let option = self.find(letter.encode_utf8(&mut [0; 4])).ok_or_else(|| unknown(word))?;
            self.add(option)?;
            let rest_of_word = &rest[at + letter.len_utf8()..];
            if self.needs_value && !rest_of_word.is_empty() {
                self.set_value(rest_of_word);
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, option: &CommandOption) -> Result<(), CommandError> {
        self.expect_value()?;
        if self.group != OptionGroup::Any
            && let Some((other, _)) = self.found.options.first()
            && *other != option.name
        {
            let text = format!(
                "The option '{}' was specified but an option from this group has already been selected: '{other}'",
                option.name
            );
            return Err(complaint("AlreadySelected", &text));
        }
        self.needs_value = option.takes_value;
        let name = self.find(option.name).map_or("", |option| option.name);
        self.found.options.push((name, None));
        Ok(())
    }

    fn set_value(&mut self, value: &str) {
        if let Some((_, place)) = self.found.options.last_mut() {
            *place = Some(value.to_owned());
        }
        self.needs_value = false;
    }

    fn expect_value(&self) -> Result<(), CommandError> {
        match self.found.options.last() {
            Some((name, None)) if self.needs_value => {
                Err(complaint("MissingArgument", &format!("Missing argument for option: {name}")))
            }
            _ => Ok(()),
        }
    }
}

/// Removes the quotes around an argument.
fn unquoted(word: &str) -> &str {
    let inside = word.strip_prefix('"').and_then(|word| word.strip_suffix('"'));
    inside.filter(|inside| !inside.contains('"')).unwrap_or(word)
}

fn unknown(word: &str) -> CommandError {
    complaint("UnrecognizedOption", &format!("Unrecognized option: {word}"))
}

/// Apache's shell prints the class name of the exception, and programs look for it.
fn complaint(kind: &str, text: &str) -> CommandError {
    CommandError::Text(format!("org.apache.commons.cli.{kind}Exception: {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    static SOME: [CommandOption; 4] = [flag("s"), flag("w"), value("v"), value("file")];
    static GROUP: [CommandOption; 2] =
        [CommandOption { about: "soft", ..value("n") }, CommandOption { about: "hard", ..value("N") }];

    fn parsed(line: &str) -> Result<ParsedCommand, String> {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        parse(&SOME, OptionGroup::Any, &words).map_err(|error| error.to_string())
    }

    #[test]
    fn options_may_be_anywhere() {
        for line in ["get -s -v 3 /a", "get /a -s -v3", "get -sv3 /a", "get -v=3 -s /a", "get -sv 3 -- /a"] {
            let words = parsed(line).expect(line);
            assert_eq!(
                (words.words.as_slice(), words.value("v")),
                (["get", "/a"].map(str::to_owned).as_slice(), Some("3"))
            );
            assert!(words.has("s") && !words.has("w"), "{line}");
        }
        assert_eq!(parsed("get -file x").expect("understood").value("file"), Some("x"));
        assert_eq!(parsed("get -v -5 /a").expect("understood").value("v"), Some("-5"));
        assert_eq!(parsed("get -v 1 -v 2").expect("understood").value("v"), Some("1"));
        assert_eq!(parsed("get - x").expect("understood").words, ["get", "-", "x"]);
        assert_eq!(parsed("get -- -s").expect("understood").words, ["get", "-s"]);
    }

    #[test]
    fn errors_are_those_of_apaches_shell() {
        let complaint = |line: &str| parsed(line).expect_err(line).replace("org.apache.commons.cli.", "");
        for word in ["-q", "-sq", "--s", "-s=3", "-=", "-file=x", "-1"] {
            let expected = format!("UnrecognizedOptionException: Unrecognized option: {word}");
            assert_eq!(complaint(&format!("get {word} /a")), expected);
        }
        for line in ["get -v", "get -v -s", "get -v -w"] {
            assert_eq!(complaint(line), "MissingArgumentException: Missing argument for option: v");
        }
        let group = |line: &str, group| {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            parse(&GROUP, group, &words).map_err(|error| error.to_string())
        };
        assert!(group("q -n 1", OptionGroup::ExactlyOne).is_ok() && group("q", OptionGroup::AtMostOne).is_ok());
        assert!(
            group("q -n 1 -N 2", OptionGroup::ExactlyOne)
                .expect_err("two")
                .contains("AlreadySelectedException: The option 'N' was")
        );
        let missing = group("q", OptionGroup::ExactlyOne).expect_err("none");
        assert!(missing.ends_with("MissingOptionException: Missing required option: [-n soft, -N hard]"), "{missing}");
    }
}
