//! Parses command-line options as `DefaultParser` of Apache Commons CLI does, with the same error messages. Apache's shell and
//! its offline tools both use that parser.
//!
//! Options may appear anywhere. `-sw` is two options, and `-v3` and `-v=3` are one option with its argument. A long name takes one
//! or two dashes and may be abbreviated. `--` ends the options; any other unknown word that starts with a dash is an error.

/// An option that a command accepts.
#[derive(Debug)]
pub(super) struct CommandOption {
    /// The name after a single dash. It may have several letters, as in `-file`.
    pub(super) name: &'static str,
    /// Only the offline tools have long names.
    pub(super) long: Option<&'static str>,
    pub(super) takes_value: bool,
    pub(super) required: bool,
    /// The description, printed only when a required group is missing.
    pub(super) about: &'static str,
}

/// An option without an argument.
pub(super) const fn flag(name: &'static str) -> CommandOption {
    CommandOption { name, long: None, takes_value: false, required: false, about: "" }
}

/// An option with an argument.
pub(super) const fn value(name: &'static str) -> CommandOption {
    CommandOption { takes_value: true, ..flag(name) }
}

impl CommandOption {
    pub(super) const fn with_long(self, long: &'static str) -> Self {
        Self { long: Some(long), ..self }
    }

    pub(super) const fn required(self) -> Self {
        Self { required: true, ..self }
    }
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

/// A command line, separated into its options and its other words.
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

    /// The argument of an option. If the option occurs several times, the first one applies.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.options.iter().filter(|(option, _)| *option == name).find_map(|(_, value)| value.as_deref())
    }

    /// The word at a position, or an empty string. In the shell, word 0 is the name of the command.
    pub(super) fn word(&self, at: usize) -> &str {
        self.words.get(at).map_or("", String::as_str)
    }
}

/// An invalid command line, in the form of the exception that Commons CLI throws.
#[derive(Debug)]
pub(super) struct OptionError {
    /// The simple name of the exception's class.
    pub(super) class: &'static str,
    pub(super) message: String,
}

/// Separates the options from the other words.
///
/// # Errors
/// An option is unknown, ambiguous or missing, lacks its argument, or conflicts with another one in its group.
pub(super) fn parse(
    options: &[CommandOption],
    group: OptionGroup,
    words: &[String],
) -> Result<ParsedCommand, OptionError> {
    let mut parser = OptionParser { options, group, found: ParsedCommand::default(), needs_value: false };
    let mut words = words.iter();
    for word in words.by_ref() {
        if word == "--" {
            break;
        }
        if parser.needs_value && !parser.is_option(word) {
            parser.set_value(unquoted(word));
        } else if word.len() > 1 && word.starts_with('-') {
            parser.parse_option(word)?;
        } else {
            parser.found.words.push(word.clone());
        }
    }
    parser.found.words.extend(words.cloned());
    parser.check_value()?;
    parser.check_required()?;
    Ok(parser.found)
}

struct OptionParser<'a> {
    options: &'a [CommandOption],
    group: OptionGroup,
    found: ParsedCommand,
    /// Whether the last option still needs its argument.
    needs_value: bool,
}

impl<'a> OptionParser<'a> {
    fn find(&self, name: &str) -> Option<&'a CommandOption> {
        self.options.iter().find(|option| option.name == name)
    }

    fn find_letter(&self, letter: char) -> Option<&'a CommandOption> {
        self.find(letter.encode_utf8(&mut [0; 4]))
    }

    /// The option with exactly this long name, or else all options whose long name starts with it.
    fn find_long(&self, name: &str) -> Vec<&'a CommandOption> {
        match self.options.iter().find(|option| option.long == Some(name)) {
            Some(option) => vec![option],
            None => {
                self.options.iter().filter(|option| option.long.is_some_and(|long| long.starts_with(name))).collect()
            }
        }
    }

    /// Whether a word is an option rather than the argument of the previous one. Negative numbers are arguments, because no
    /// option starts with a digit.
    fn is_option(&self, word: &str) -> bool {
        let Some(rest) = word.strip_prefix('-').filter(|rest| !rest.is_empty()) else { return false };
        let name = rest.split('=').next().unwrap_or_default();
        self.find(name).is_some()
            || name.chars().next().is_some_and(|first| self.find_letter(first).is_some())
            || !self.find_long(name.trim_start_matches('-')).is_empty()
    }

    /// Parses a word that starts with a dash.
    fn parse_option(&mut self, word: &str) -> Result<(), OptionError> {
        let has_one_dash = !word.starts_with("--");
        let name = word.trim_start_matches('-');
        let (name, value) = name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value)));
        let option = match self.find(name) {
            // A single letter after one dash is never an abbreviation.
            option if has_one_dash && name.chars().count() == 1 => option,
            // Commons CLI accepts `-file x`, but not `-file=x`.
            Some(option) if has_one_dash && value.is_none() => Some(option),
            _ => match self.find_long(name).as_slice() {
                [] => None,
                [option] => Some(*option),
                several => return Err(ambiguous(word, several)),
            },
        };
        match (option, value) {
            (Some(option), None) => self.add(option),
            (Some(option), Some(value)) if option.takes_value => {
                self.add(option)?;
                self.set_value(value);
                Ok(())
            }
            (None, None) if has_one_dash => self.parse_bundle(word),
            _ => Err(unknown(word)),
        }
    }

    /// Parses single-letter options that share a dash. The last one may be followed by its argument: `-ry`, `-ryz7`.
    fn parse_bundle(&mut self, word: &str) -> Result<(), OptionError> {
        let letters = &word[1..];
        for (at, letter) in letters.char_indices() {
            let option = self.find_letter(letter).ok_or_else(|| unknown(word))?;
            self.add(option)?;
            let rest = &letters[at + letter.len_utf8()..];
            if self.needs_value && !rest.is_empty() {
                self.set_value(rest);
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, option: &CommandOption) -> Result<(), OptionError> {
        self.check_value()?;
        if self.group != OptionGroup::Any
            && let Some((other, _)) = self.found.options.first()
            && *other != option.name
        {
            let message = format!(
                "The option '{}' was specified but an option from this group has already been selected: '{other}'",
                option.name
            );
            return Err(OptionError { class: "AlreadySelectedException", message });
        }
        self.needs_value = option.takes_value;
        self.found.options.push((option.name, None));
        Ok(())
    }

    fn set_value(&mut self, value: &str) {
        if let Some((_, slot)) = self.found.options.last_mut() {
            *slot = Some(value.to_owned());
        }
        self.needs_value = false;
    }

    fn check_value(&self) -> Result<(), OptionError> {
        match self.found.options.last() {
            Some((name, None)) if self.needs_value => {
                let message = format!("Missing argument for option: {name}");
                Err(OptionError { class: "MissingArgumentException", message })
            }
            _ => Ok(()),
        }
    }

    fn check_required(&self) -> Result<(), OptionError> {
        let missing = self.options.iter().filter(|option| option.required && !self.found.has(option.name));
        let mut missing: Vec<_> = missing.map(|option| option.name.to_owned()).collect();
        if self.group == OptionGroup::ExactlyOne && self.found.options.is_empty() {
            let all: Vec<_> = self.options.iter().map(|option| format!("-{} {}", option.name, option.about)).collect();
            missing.push(format!("[{}]", all.join(", ")));
        }
        if missing.is_empty() {
            return Ok(());
        }
        let plural = if missing.len() > 1 { "s" } else { "" };
        let message = format!("Missing required option{plural}: {}", missing.join(", "));
        Err(OptionError { class: "MissingOptionException", message })
    }
}

/// Removes the double quotes around an argument, unless it contains another one.
fn unquoted(word: &str) -> &str {
    let inside = word.strip_prefix('"').and_then(|word| word.strip_suffix('"'));
    inside.filter(|inside| !inside.contains('"')).unwrap_or(word)
}

fn unknown(word: &str) -> OptionError {
    OptionError { class: "UnrecognizedOptionException", message: format!("Unrecognized option: {word}") }
}

fn ambiguous(word: &str, options: &[&CommandOption]) -> OptionError {
    let names: Vec<_> = options.iter().filter_map(|option| option.long).map(|long| format!("'{long}'")).collect();
    let message = format!("Ambiguous option: '{word}'  (could be: {})", names.join(", "));
    OptionError { class: "AmbiguousOptionException", message }
}

#[cfg(test)]
mod tests {
    use super::*;

    static SOME: [CommandOption; 4] = [flag("s"), flag("w"), value("v"), value("file")];
    static GROUP: [CommandOption; 2] =
        [CommandOption { about: "soft", ..value("n") }, CommandOption { about: "hard", ..value("N") }];

    fn parsed(line: &str) -> Result<ParsedCommand, String> {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        parse(&SOME, OptionGroup::Any, &words).map_err(|error| format!("{}: {}", error.class, error.message))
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
        let error_of = |line: &str| parsed(line).expect_err(line);
        for word in ["-q", "-sq", "--s", "-s=3", "-=", "-file=x", "-1"] {
            let expected = format!("UnrecognizedOptionException: Unrecognized option: {word}");
            assert_eq!(error_of(&format!("get {word} /a")), expected);
        }
        for line in ["get -v", "get -v -s", "get -v -w"] {
            assert_eq!(error_of(line), "MissingArgumentException: Missing argument for option: v");
        }
        let group = |line: &str, group| {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            parse(&GROUP, group, &words).map_err(|error| format!("{}: {}", error.class, error.message))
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

    const TOOL: [CommandOption; 4] = [
        flag("r").with_long("recover"),
        flag("y").with_long("yes"),
        value("z").with_long("zxid"),
        flag("x").with_long("yellow"),
    ];

    fn parsed_by_tool(line: &str) -> Result<ParsedCommand, String> {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        parse(&TOOL, OptionGroup::Any, &words).map_err(|error| error.message)
    }

    #[test]
    fn all_missing_required_options_are_named() {
        let options = [value("l").required(), flag("d"), value("r").required()];
        let message = |words: &[String]| parse(&options, OptionGroup::Any, words).expect_err("missing").message;
        assert_eq!(message(&[]), "Missing required options: l, r");
        assert_eq!(message(&["-lx".to_owned()]), "Missing required option: r");
    }

    #[test]
    fn only_a_single_pair_of_quotes_is_removed() {
        assert_eq!(parsed_by_tool(r#"-z "7""#).expect("valid").value("z"), Some("7"));
        assert_eq!(parsed_by_tool(r#"-z "a"b""#).expect("valid").value("z"), Some(r#""a"b""#));
    }

    #[test]
    fn options_may_be_bundled_shortened_and_anywhere() {
        for line in [
            "-r -y -z 7 log",
            "log -ryz7",
            "-ryz 7 log",
            "--recover --yes --zxid=7 log",
            "--rec -y -z=7 -- log",
            "-recover log -yes -zxid 7",
        ] {
            let found = parsed_by_tool(line).expect(line);
            assert!(found.has("r") && found.has("y") && !found.has("x"), "{line}");
            assert_eq!((found.value("z"), found.words.as_slice()), (Some("7"), &["log".to_owned()][..]), "{line}");
        }
        assert_eq!(parsed_by_tool("-z -5").expect("a number").value("z"), Some("-5"));
    }

    #[test]
    fn errors_have_the_words_of_commons_cli() {
        for (line, expected) in [
            ("-q", "Unrecognized option: -q"),
            ("-rq", "Unrecognized option: -rq"),
            ("--nothing", "Unrecognized option: --nothing"),
            ("--yes=1", "Unrecognized option: --yes=1"),
            ("-z", "Missing argument for option: z"),
            ("-z -r", "Missing argument for option: z"),
            ("--ye", "Ambiguous option: '--ye'  (could be: 'yes', 'yellow')"),
        ] {
            assert_eq!(parsed_by_tool(line).expect_err(line), expected);
        }
    }
}
