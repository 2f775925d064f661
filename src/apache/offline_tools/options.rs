//! Parses the command line of a tool by the rules of Apache Commons CLI. Options may be anywhere, `-ry` are two of them, and long
//! names may be shortened, with one or two dashes.

use super::{ToolExit, ToolResult};

/// An option.
pub(super) struct ToolOption {
    pub(super) short: char,
    pub(super) long: &'static str,
    pub(super) takes_value: bool,
    pub(super) required: bool,
}

/// The options that were found, in their order, and the other words.
#[derive(Default, Debug, PartialEq, Eq)]
pub(super) struct ToolArguments {
    options: Vec<(char, Option<String>)>,
    pub(super) words: Vec<String>,
}

impl ToolArguments {
    pub(super) fn has(&self, short: char) -> bool {
        self.options.iter().any(|(option, _)| *option == short)
    }

    /// The argument of an option; the first one if there are several.
    pub(super) fn value(&self, short: char) -> Option<&str> {
        self.options.iter().find(|(option, _)| *option == short).and_then(|(_, value)| value.as_deref())
    }
}

/// Parses the words.
///
/// # Errors
/// The message of Apache Commons CLI.
pub(super) fn parse(options: &[ToolOption], args: &[String]) -> Result<ToolArguments, String> {
    let mut parser = Parser { options, found: ToolArguments::default(), waits: false };
    let mut words = args.iter();
    for word in words.by_ref() {
        if word == "--" {
            break;
        }
        if parser.waits && !parser.is_option(word) {
            parser.set_value(word.strip_prefix('"').and_then(|word| word.strip_suffix('"')).unwrap_or(word));
        } else if word.len() > 1 && word.starts_with('-') {
            parser.option(word)?;
        } else {
            parser.found.words.push(word.clone());
        }
    }
    parser.found.words.extend(words.cloned());
    parser.check_value()?;
    let missing: Vec<_> = options
        .iter()
        .filter(|option| option.required && !parser.found.has(option.short))
        .map(|option| option.short.to_string())
        .collect();
    match missing.len() {
        0 => Ok(parser.found),
        count => Err(format!("Missing required option{}: {}", if count > 1 { "s" } else { "" }, missing.join(", "))),
    }
}

struct Parser<'a> {
    options: &'a [ToolOption],
    found: ToolArguments,
    /// Whether the last option still needs its argument.
    waits: bool,
}

impl<'a> Parser<'a> {
    fn short(&self, name: char) -> Option<&'a ToolOption> {
        self.options.iter().find(|option| option.short == name)
    }

    /// The options whose long name begins like this; only one if a name is exactly this.
    fn long(&self, name: &str) -> Vec<&'a ToolOption> {
        match self.options.iter().find(|option| option.long == name) {
            Some(option) => vec![option],
            None => self.options.iter().filter(|option| option.long.starts_with(name)).collect(),
        }
    }

    /// Whether a word is an option, and so not the argument of the one before. Negative numbers are arguments.
    fn is_option(&self, word: &str) -> bool {
        let Some(rest) = word.strip_prefix('-').filter(|rest| !rest.is_empty() && word.parse::<f64>().is_err()) else {
            return false;
        };
        let name = rest.trim_start_matches('-').split('=').next().unwrap_or_default();
        !self.long(name).is_empty() || rest.chars().next().is_some_and(|first| self.short(first).is_some())
    }

    fn option(&mut self, word: &str) -> Result<(), String> {
        let unknown = || format!("Unrecognized option: {word}");
        let name = word.trim_start_matches('-');
        let (name, value) = name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value)));
        let mut letters = name.chars();
        let only = letters.next().filter(|_| letters.next().is_none());
        let option = match only.filter(|_| !word.starts_with("--")).map(|only| self.short(only)) {
            Some(option) => option,
            None => match self.long(name).as_slice() {
                [] => None,
                [option] => Some(*option),
                several => {
                    let names: Vec<_> = several.iter().map(|option| format!("'{}'", option.long)).collect();
                    return Err(format!("Ambiguous option: '{word}'  (could be: {})", names.join(", ")));
                }
            },
        };
        match (option, value) {
            (Some(option), None) => self.add(option),
            (Some(option), Some(value)) if option.takes_value => {
                self.add(option)?;
                self.set_value(value);
                Ok(())
            }
            (None, None) if !word.starts_with("--") => self.bundle(word),
            _ => Err(unknown()),
        }
    }

    /// Several options without arguments, or one with its argument: `-ry`, `-z7`.
    fn bundle(&mut self, word: &str) -> Result<(), String> {
        let letters = &word[1..];
        for (at, letter) in letters.char_indices() {
            let option = self.short(letter).ok_or_else(|| format!("Unrecognized option: {word}"))?;
            self.add(option)?;
            let rest = &letters[at + letter.len_utf8()..];
            if self.waits && !rest.is_empty() {
                self.set_value(rest);
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, option: &ToolOption) -> Result<(), String> {
        self.check_value()?;
        self.found.options.push((option.short, None));
        self.waits = option.takes_value;
        Ok(())
    }

    fn set_value(&mut self, value: &str) {
        if let Some((_, place)) = self.found.options.last_mut() {
            *place = Some(value.to_owned());
        }
        self.waits = false;
    }

    fn check_value(&self) -> Result<(), String> {
        match self.found.options.last() {
            Some((name, None)) if self.waits => Err(format!("Missing argument for option: {name}")),
            _ => Ok(()),
        }
    }
}

/// Parses an `int` as Java does.
pub(super) fn int(text: &str) -> ToolResult<i32> {
    text.parse().map_err(|_| ToolExit::Other(anyhow::anyhow!("{text:?} is no number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: [ToolOption; 4] = [
        ToolOption { short: 'r', long: "recover", takes_value: false, required: false },
        ToolOption { short: 'y', long: "yes", takes_value: false, required: false },
        ToolOption { short: 'z', long: "zxid", takes_value: true, required: false },
        ToolOption { short: 'x', long: "yellow", takes_value: false, required: false },
    ];

    fn parsed(line: &str) -> Result<ToolArguments, String> {
        parse(&OPTIONS, &line.split(' ').map(str::to_owned).collect::<Vec<_>>())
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
            let found = parsed(line).expect(line);
            assert!(found.has('r') && found.has('y') && !found.has('x'), "{line}");
            assert_eq!((found.value('z'), found.words.as_slice()), (Some("7"), &["log".to_owned()][..]), "{line}");
        }
        assert_eq!(parsed("-z -5").expect("a number").value('z'), Some("-5"));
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
            assert_eq!(parsed(line), Err(expected.to_owned()), "{line}");
        }
    }
}
