//! The options of the shell itself, before the command (ops-surface.md 4).

use std::path::Path;
use std::time::Duration;

use zkd_client::{DEFAULT_PORT, InvalidConnectString, Options};
use zkd_core::config::ClientConfig;
use zkd_io::terminal::print_error_line;

use super::command_error::CommandError;
use crate::common::client_args;
use crate::common::connect_args::server_of_environment;

/// The options before the command.
#[derive(Clone, Debug)]
pub(super) struct ShellOptions {
    pub(super) server: String,
    timeout: Duration,
    read_only: bool,
    /// Whether the shell waits for a connection before it runs a command.
    pub(super) wait: bool,
    pub(super) help: bool,
    /// Whether it prints only the results of commands.
    pub(super) quiet: bool,
    client: ClientConfig,
}

/// The name by which the shell was called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CalledAs {
    ZkdCli,
    /// Scripts that were written for Apache may pass options that it ignores.
    ApachesScript,
}

const OPTIONS: &str = "-server, -timeout, -r, -waitforconnection, -client-configuration and -quiet";

/// Separates the options of the shell from the command, which begins with the first word without a dash. `flags` are the
/// properties for its JVM.
///
/// # Errors
/// When the argument of an option is invalid, or a setting of the client. `zkd cli` also refuses an unknown or incomplete option,
/// which may have been meant to name another server.
pub(super) fn parse(
    words: &[String],
    flags: Vec<(String, String)>,
    called_as: CalledAs,
) -> Result<(ShellOptions, Vec<String>), CommandError> {
    let mut settings = ShellOptions {
        server: format!("localhost:{DEFAULT_PORT}"),
        timeout: Duration::from_secs(30),
        read_only: false,
        wait: false,
        help: false,
        quiet: false,
        client: ClientConfig::default(),
    };
    let (mut command, mut file, mut server) = (Vec::new(), None, None);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "-server" | "--server" | "-timeout" | "-client-configuration" => {
                let Some(value) = words.next() else {
                    let text = format!("Error: no argument found for option {word}");
                    if called_as == CalledAs::ZkdCli {
                        return Err(CommandError::Configuration(text));
                    }
                    print_error_line(text);
                    break;
                };
                match word.as_str() {
                    "-server" | "--server" => server = Some(value.clone()),
                    "-timeout" => settings.timeout = milliseconds(value)?,
                    _ => file = Some(Path::new(value)),
                }
            }
            "-quiet" | "--quiet" => settings.quiet = true,
            option if let Some(("-server" | "--server", value)) = option.split_once('=') => {
                server = Some(value.to_owned())
            }
            "-r" => settings.read_only = true,
            "-waitforconnection" => settings.wait = true,
            "-h" | "-help" | "--help" => settings.help = true,
            option if option.starts_with('-') => {
                // A value may be a password.
                let name = option.split_once('=').map_or_else(|| option.to_owned(), |(name, _)| format!("{name}=…"));
                let text = format!("the shell has no option {name}; it has {OPTIONS}");
                if called_as == CalledAs::ZkdCli {
                    return Err(CommandError::Configuration(format!("zkd: {text}")));
                }
                print_error_line(format!("zkd: warning: {text}"));
            }
            _ => {
                command = std::iter::once(word).chain(words).cloned().collect();
                break;
            }
        }
    }
    // Apache's shell ignores these options. Here they have an effect if there is nothing else to do.
    settings.help &= command.is_empty();
    settings.client = client_args::read(client_args::configuration_file(file).as_deref(), flags)
        .map_err(|error| CommandError::Configuration(format!("{error:#}")))?;
    if !settings.client.secure
        && ["ZKD_CACERT", "ZKD_CERT"].iter().any(|name| std::env::var_os(name).is_some_and(|file| !file.is_empty()))
    {
        let text = "the shell ignores ZKD_CACERT and ZKD_CERT, and connects without TLS; use ZKD_CLIENT_CONFIGURATION";
        settings.client.warnings.push(text.to_owned());
    }
    if server.is_none() && !settings.help {
        server =
            server_of_environment().map_err(|error| CommandError::Configuration(format!("ZKD_SERVER: {error:#}")))?;
    }
    settings.server = server.or_else(|| settings.client.servers.clone()).unwrap_or(settings.server);
    Ok((settings, command))
}

fn milliseconds(text: &str) -> Result<Duration, CommandError> {
    match text.parse::<i32>() {
        Ok(ms) if ms > 0 => Ok(Duration::from_millis(ms.unsigned_abs().into())),
        _ => Err(CommandError::Text(format!("expected a positive number of milliseconds, not \"{text}\""))),
    }
}

impl ShellOptions {
    /// How to connect to the servers of a connect string. Prints warnings about the settings.
    ///
    /// # Errors
    /// When the connect string or a file for TLS or SASL cannot be used.
    pub(super) fn options(&mut self, text: &str) -> Result<Options, CommandError> {
        let connect_string =
            text.parse().map_err(|error: InvalidConnectString| CommandError::Text(error.to_string()))?;
        let mut options =
            Options { session_timeout: self.timeout, read_only: self.read_only, ..Options::new(connect_string) };
        options.configure(&mut self.client).map_err(|error| CommandError::Configuration(error.to_string()))?;
        client_args::print_warnings(&mut self.client);
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[String], flags: Vec<(String, String)>) -> Result<(ShellOptions, Vec<String>), CommandError> {
        super::parse(words, flags, CalledAs::ApachesScript)
    }

    fn parsed(line: &str) -> (ShellOptions, Vec<String>) {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        parse(&words, Vec::new()).expect("understood")
    }

    #[test]
    fn options_are_before_the_command() {
        let (settings, command) = parsed("-server a:1 -timeout 5000 -r -h -nothing -waitforconnection ls -s /");
        assert_eq!((settings.server.as_str(), settings.timeout), ("a:1", Duration::from_secs(5)));
        assert!(settings.read_only && settings.wait && !settings.help);
        assert_eq!(command, ["ls", "-s", "/"]);
        assert!(parsed("-help").0.help && parsed("").1.is_empty());
        assert!(parse(&["-timeout".to_owned(), "soon".to_owned()], Vec::new()).is_err());
    }

    #[test]
    fn a_client_configuration_and_flags_change_how_the_shell_connects() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("client.cfg");
        // Some editors write UTF-16.
        let text: Vec<_> =
            "\u{feff}zookeeper.request.timeout = 700\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&file, text).expect("written");
        let words = ["-client-configuration".to_owned(), file.display().to_string()];
        let flag = |key: &str, value: &str| (format!("zookeeper.{key}"), value.to_owned());
        let flags = vec![flag("request.timeout", "800"), flag("disableAutoWatchReset", "true")];
        let options = parse(&words, flags).and_then(|(mut settings, _)| settings.options("a:1")).expect("valid");
        assert_eq!((options.request_timeout, options.restores_watches), (Some(Duration::from_millis(700)), false));
        let refused =
            |flags| parse(&[], flags).and_then(|(mut settings, _)| settings.options("a:1")).expect_err("refused");
        let error = refused(vec![flag("client.secure", "true"), flag("ssl.trustStore.location", "/none.pem")]);
        assert!(error.exit_code() == 2 && error.to_string().contains("/none.pem: cannot be read"), "{error}");
    }
}
