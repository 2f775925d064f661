//! Reads the options of a JVM as Java does: from its variables, its command line, and the files that these name.
//!
//! zkServer.sh, the image and `zkd migrate check` all use this module, so they agree on which options Apache has.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use zkd_core::config::{is_zookeeper_property, jvm_property};

/// The JVM's own variable whose options come first.
pub const TOOL_VARIABLE: &str = "JAVA_TOOL_OPTIONS";
/// The launcher puts these options before those on its command line.
const LAUNCHER_VARIABLE: &str = "JDK_JAVA_OPTIONS";
/// The JVM's own variable that takes precedence over its command line.
const LAST_VARIABLE: &str = "_JAVA_OPTIONS";
/// The variables that every JVM reads.
pub const JVM_VARIABLES: [&str; 3] = [TOOL_VARIABLE, LAUNCHER_VARIABLE, LAST_VARIABLE];

/// A larger file is not one with options.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Gets the value of an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;
/// Says where a file that the JVM names is seen from this process.
pub type Locate<'a> = &'a dyn Fn(&str) -> PathBuf;

/// The options of one JVM.
#[derive(Debug, Default)]
pub struct JvmOptions {
    /// Later options take precedence.
    pub options: Vec<String>,
    /// Why there may be more options. No entry contains the value of an option, which can be a password.
    pub unreadable: Vec<String>,
    /// The files that options were read from.
    pub files: Vec<PathBuf>,
}

impl JvmOptions {
    /// The options of a JVM that has these `arguments` before its main class.
    pub fn of_jvm(arguments: &[String], variable: Variables<'_>, locate: Locate<'_>) -> Self {
        let mut jvm = Self::default();
        for word in jvm.words_of_variable(TOOL_VARIABLE, variable) {
            jvm.add_option(word, locate);
        }
        for word in jvm.words_of_variable(LAUNCHER_VARIABLE, variable) {
            jvm.add_argument(word, locate);
        }
        for word in arguments {
            jvm.add_argument(word.clone(), locate);
        }
        for word in jvm.words_of_variable(LAST_VARIABLE, variable) {
            jvm.add_option(word, locate);
        }
        jvm
    }

    /// The options of a JVM that a script starts in this directory, with the variables `names` on its command line.
    pub fn of_script(names: &[&str], variable: Variables<'_>) -> Self {
        Self::of_script_at(names, variable, &|file| PathBuf::from(file))
    }

    /// Like [`Self::of_script`], for a script that runs elsewhere.
    pub fn of_script_at(names: &[&str], variable: Variables<'_>, locate: Locate<'_>) -> Self {
        let mut arguments = Vec::new();
        let mut unreadable = Vec::new();
        for name in names {
            // The script expands the variable without quotes. So the shell splits it, and removes no quote from it.
            for word in variable(name).unwrap_or_default().split([' ', '\t', '\n']) {
                if let Some(property) = quoted_property(word) {
                    unreadable.push(format!(
                        "{name} has quotes around -D{property}, which Java would not recognise as an option; remove \
                         them"
                    ));
                }
                arguments.push(word.to_owned());
            }
        }
        let mut jvm = Self::of_jvm(&arguments, variable, locate);
        jvm.unreadable.extend(unreadable);
        jvm
    }

    /// All system properties. Without `=`, a value is empty.
    pub fn properties(&self) -> Vec<(String, String)> {
        self.options.iter().filter_map(|option| jvm_property(option)).collect()
    }

    /// The system properties that are settings of ZooKeeper.
    pub fn settings(&self) -> Vec<(String, String)> {
        let mut settings = self.properties();
        settings.retain(|(name, _)| is_zookeeper_property(name));
        settings
    }

    /// A value for [`TOOL_VARIABLE`] that has these options.
    pub fn as_variable(&self) -> String {
        let quoted = |option: &String| format!("\"{}\"", option.replace('"', r#""'"'""#));
        self.options.iter().map(quoted).collect::<Vec<_>>().join(" ")
    }

    fn words_of_variable(&mut self, name: &str, variable: Variables<'_>) -> Vec<String> {
        let text = variable(name).unwrap_or_default();
        self.words_or_none(name, split(&text, Syntax::Variable))
    }

    fn words_of_file(&mut self, name: &str, syntax: Syntax, locate: Locate<'_>) -> Vec<String> {
        let file = locate(name);
        let words = read(&file).and_then(|text| split(&text, syntax));
        self.files.push(file);
        self.words_or_none(name, words)
    }

    fn words_or_none(&mut self, place: &str, words: Result<Vec<String>, String>) -> Vec<String> {
        words.unwrap_or_else(|why| {
            self.unreadable.push(format!("cannot read the JVM options in {place}: {why}"));
            Vec::new()
        })
    }

    /// Only the launcher knows `@FILE`.
    fn add_argument(&mut self, word: String, locate: Locate<'_>) {
        let words = match word.strip_prefix('@') {
            Some(file) => self.words_of_file(file, Syntax::ArgumentFile, locate),
            None => vec![word],
        };
        for word in words {
            self.add_option(word, locate);
        }
    }

    fn add_option(&mut self, word: String, locate: Locate<'_>) {
        let words = match word.strip_prefix("-XX:VMOptionsFile=") {
            Some(file) => self.words_of_file(file, Syntax::Variable, locate),
            None => vec![word],
        };
        for word in words {
            if word.starts_with('@') || word.starts_with("-XX:VMOptionsFile=") {
                self.unreadable.push(format!("Java does not read {word} in that place; write its options instead"));
            } else if word.starts_with('-') {
                self.options.push(word);
            }
        }
    }
}

/// The words of an `@FILE`; `None` if zkd cannot read it.
pub fn argument_file(file: &Path) -> Option<Vec<String>> {
    read(file).and_then(|text| split(&text, Syntax::ArgumentFile)).ok()
}

/// The name of the setting in a word such as `"-Dzookeeper.KEY=VALUE"`.
fn quoted_property(word: &str) -> Option<String> {
    let (name, _) = jvm_property(word.strip_prefix(['"', '\''])?)?;
    is_zookeeper_property(&name).then_some(name)
}

fn read(file: &Path) -> Result<String, String> {
    // Opening a pipe would wait for a writer.
    if file.metadata().is_ok_and(|found| !found.is_file() || found.len() > FILE_BYTES_MAX) {
        return Err("it is not a regular file of at most 4 MiB".to_owned());
    }
    let mut bytes = Vec::new();
    File::open(file).and_then(|mut file| file.read_to_end(&mut bytes)).map_err(|error| error.to_string())?;
    if bytes.contains(&0) || bytes.starts_with("\u{feff}".as_bytes()) {
        return Err("save it as UTF-8 without a byte-order mark".to_owned());
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// In both syntaxes, white space ends a word unless it is in single or double quotes, and the quotes are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// Of the JVM's variables and of `-XX:VMOptionsFile`: no other character is special.
    Variable,
    /// Of `@FILE`: `#` begins a comment. Its escapes and its rules for half-written words are refused, not imitated.
    ArgumentFile,
}

fn split(text: &str, syntax: Syntax) -> Result<Vec<String>, String> {
    let is_file = syntax == Syntax::ArgumentFile;
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match (quote, c) {
            (Some(begun), _) if c == begun => quote = None,
            (Some(_), '\\' | '\n' | '\r') if is_file => return Err("it has \\ or a line end in quotes".to_owned()),
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, '#') if is_file && word.is_some() => return Err("it has # inside an option; quote that".to_owned()),
            (None, '#') if is_file => {
                rest.find(|c| matches!(c, '\n' | '\r'));
            }
            (None, _) if c.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err("a quote is not closed".to_owned());
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The options with one variable. FILE in its value is a file with this text.
    fn with(name: &str, value: &str, text: &str) -> JvmOptions {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("FILE"), text).expect("written");
        let variable = |asked: &str| (asked == name).then(|| value.to_owned());
        JvmOptions::of_script_at(&["JVMFLAGS"], &variable, &|file| dir.path().join(file))
    }

    /// `tests/system/tools/jvm_options.py` compares such forms with a real JVM.
    #[test]
    fn quotes_and_files_are_read_as_in_java() {
        for (name, value, text, expected) in [
            (TOOL_VARIABLE, "\"-Da=1\" -Db='2 3'\r\n-Dc=\\#", "", &["-Da=1", "-Db=2 3", "-Dc=\\#"][..]),
            ("JVMFLAGS", "-Da=\"1\" -cp x\n-Db", "", &["-Da=\"1\"", "-cp", "-Db"]),
            ("JVMFLAGS", "-Da @FILE -Dd", "-Db # -Dno\r\n#'\n-Dc=\"# x\"", &["-Da", "-Db", "-Dc=# x", "-Dd"]),
            (LAUNCHER_VARIABLE, "'@FILE'", "-Da", &["-Da"]),
            (LAST_VARIABLE, "-XX:VMOptionsFile=FILE", "-Da=#1 '-Db'", &["-Da=#1", "-Db"]),
        ] {
            let jvm = with(name, value, text);
            assert_eq!(jvm.options, expected, "{value}");
            assert_eq!(jvm.unreadable, [""; 0], "{value}");
            assert_eq!(with(TOOL_VARIABLE, &jvm.as_variable(), "").options, expected, "{value}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_named_without_its_value() {
        for (name, value, text) in [
            (TOOL_VARIABLE, "-Da='hush", ""),
            (TOOL_VARIABLE, "@FILE", "-Da=hush"),
            ("JVMFLAGS", "\"-Dzookeeper.superUser=hush\"", ""),
            ("JVMFLAGS", "@missing", ""),
            ("JVMFLAGS", "@.", ""),
            ("JVMFLAGS", "@FILE", "-Da=hush#1"),
            ("JVMFLAGS", "@FILE", "-Da=\"hush\\n\""),
            ("JVMFLAGS", "@FILE", "@FILE"),
            ("JVMFLAGS", "@FILE", "\u{feff}-Da=hush"),
        ] {
            let unreadable = with(name, value, text).unreadable;
            assert!(unreadable.len() == 1 && !unreadable[0].contains("hush"), "{value} {text}: {unreadable:?}");
        }
    }
}
