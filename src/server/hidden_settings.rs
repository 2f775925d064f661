//! Passes passwords to a server in its environment, not on its command line: every user can read command lines, but only the owner
//! of a process and root can read its environment.

use std::env::{self, args_os};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use zkd_core::config::{is_secret, key_value};
use zkd_io::terminal::report_error;

/// The environment variable with more settings for the server, one KEY=VALUE on each line.
pub const VARIABLE: &str = "ZKD_SETTINGS";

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
    let (words, secret) = split(args_os());
    if secret.is_empty() {
        return;
    }
    let error = env::current_exe().map(|program| {
        let mut command = Command::new(program);
        command.arg0(&words[0]).args(&words[1..]);
        add_to_environment(&mut command, &secret);
        command.exec()
    });
    let error: io::Error = error.unwrap_or_else(|error| error);
    report_error(
        &anyhow::Error::new(error)
            .context("cannot hide the passwords on the command line: every user of this machine can see them"),
    );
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
}
