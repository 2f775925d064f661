//! Passes passwords to a server or a command in its environment, not on its command line: every user can read command lines, but
//! only the owner of a process and root can read its environment.

use std::env::{self, args_os};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{io, mem};

use zkd_core::config::{has_secret, is_secret, key_value};
use zkd_io::terminal::report_error;

/// The environment variable with more settings for the server, one KEY=VALUE on each line.
pub const VARIABLE: &str = "ZKD_SETTINGS";
/// Takes the place of any other argument with a password, which is then in the [`variable_of_word`].
const HIDDEN_WORD: &str = "(hidden)";

/// The settings in the environment of this process.
pub fn from_environment() -> Vec<(String, String)> {
    from_lines(&env::var(VARIABLE).unwrap_or_default())
}

/// The settings in a value of [`VARIABLE`].
pub fn from_lines(text: &str) -> Vec<(String, String)> {
    text.lines().filter_map(|line| key_value(line).ok()).collect()
}

/// Adds settings to the environment of a command, after those in the environment of this process.
pub fn add_to_environment(command: &mut Command, settings: &[(String, String)]) {
    if settings.is_empty() {
        return;
    }
    let lines =
        from_environment().into_iter().chain(settings.iter().cloned()).map(|(key, value)| format!("{key}={value}\n"));
    command.env(VARIABLE, lines.collect::<String>());
}

/// If there are passwords on the command line, executes this program again with them in its environment.
pub fn hide_secrets_of_command_line() {
    let (mut words, secret) = split(args_os());
    let variables = hide_words(&mut words);
    if secret.is_empty() && variables.is_empty() {
        return;
    }
    let error = env::current_exe().map(|program| {
        let mut command = Command::new(program);
        command.arg0(&words[0]).args(&words[1..]).envs(variables);
        add_to_environment(&mut command, &secret);
        command.exec()
    });
    let error: io::Error = error.unwrap_or_else(|error| error);
    report_error(
        &anyhow::Error::new(error)
            .context("cannot hide the passwords on the command line: every user of this machine can see them"),
    );
}

/// The command line of this process, with the arguments that [`hide_secrets_of_command_line`] has replaced.
pub fn command_line() -> impl Iterator<Item = OsString> {
    args_os().enumerate().map(|(position, word)| {
        if word == HIDDEN_WORD { env::var_os(variable_of_word(position)).unwrap_or(word) } else { word }
    })
}

fn variable_of_word(position: usize) -> String {
    format!("ZKD_HIDDEN_ARGUMENT_{position}")
}

/// Replaces the arguments that have passwords, and returns the variables that hold them.
fn hide_words(words: &mut [OsString]) -> Vec<(String, OsString)> {
    let texts: Vec<_> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let mut variables = Vec::new();
    for position in 1..words.len() {
        if texts[position] != HIDDEN_WORD && has_password(&texts[..position], &texts[position]) {
            variables.push((variable_of_word(position), mem::replace(&mut words[position], HIDDEN_WORD.into())));
        }
    }
    variables
}

/// Whether the `word` that follows the words `before` is a login, or a secret setting in any of its forms.
fn has_password(before: &[String], word: &str) -> bool {
    let previous = before.last().map_or("", String::as_str);
    // `split` has decided on these, and `zkd migrate check` reads the others in a server's command line.
    if previous == "--set" || word.starts_with("--set=") {
        return false;
    }
    let is_login = previous == "--auth"
        || word.starts_with("--auth=")
        || matches!(before, [.., command, _] if command == "addauth");
    // As in `zkd config set KEY VALUE`.
    let is_value = !word.starts_with('-') && has_secret(previous, word);
    // As in `KEY=VALUE` and `--setting=KEY=VALUE`.
    let is_setting = word.match_indices('=').take(2).any(|(at, _)| has_secret(&word[..at], &word[at + 1..]));
    is_login || is_value || is_setting
}

/// Separates the secret settings of `--set` from the rest of the command line.
fn split(words: impl Iterator<Item = OsString>) -> (Vec<OsString>, Vec<(String, String)>) {
    let (mut open, mut secret) = (Vec::new(), Vec::new());
    let setting = |text: &str| key_value(text).ok().filter(|(key, _)| is_secret(key));
    let mut words = words.peekable();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let behind =
            (text == "--set").then(|| words.peek().and_then(|next| setting(&next.to_string_lossy()))).flatten();
        if let Some(found) = behind {
            words.next();
            secret.push(found);
        } else if let Some(found) = text.strip_prefix("--set=").and_then(setting) {
            secret.push(found);
        } else {
            open.push(word);
        }
    }
    (open, secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_removed_from_the_command_line() {
        let words =
            "zkd --set a=1 --set ssl.keyStore.password=x --set=zookeeper.ssl.trustStore.password=y=z --config f";
        let (open, secret) = split(words.split(' ').map(OsString::from));
        assert_eq!(open.join(" ".as_ref()), "zkd --set a=1 --config f");
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(secret, [pair("ssl.keyStore.password", "x"), pair("zookeeper.ssl.trustStore.password", "y=z")]);
        let (open, secret) = split(["zkd", "--set"].map(OsString::from).into_iter());
        assert_eq!((open.len(), secret.len()), (2, 0));
    }

    #[test]
    fn only_the_arguments_with_passwords_are_replaced() {
        let hidden = |line: &str| {
            let mut words: Vec<_> = line.split(' ').map(OsString::from).collect();
            let variables = hide_words(&mut words);
            assert!(hide_words(&mut words).is_empty(), "the program would execute itself for ever");
            variables.into_iter().map(|(_, word)| word.into_string().expect("text")).collect::<Vec<_>>()
        };
        for (line, expected) in [
            ("zkd status --auth digest:a:b --json --auth=key:c", &["digest:a:b", "--auth=key:c"][..]),
            ("zkd config set sessionSecret x --force", &["x"]),
            ("zkd config set superDigest=super:x", &["superDigest=super:x"]),
            ("zkd init a --setting=sessionSecret=x", &["--setting=sessionSecret=x"]),
            ("zkCli.sh -server a:1 addauth digest a:b", &["a:b"]),
            ("zkd config password --from f --auth-file g --auth", &[]),
            ("zkd config set maxCnxns=1 --server a:1", &[]),
            ("zkd --config zoo.cfg --set maxCnxns=1", &[]),
        ] {
            assert_eq!(hidden(line), expected, "{line}");
        }
    }
}
