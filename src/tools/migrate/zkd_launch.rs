//! zkd's side of a migration: its running process, or the service that will start it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use zkd_core::config::{AppliedOptions, key_value};
use zkd_io::java::jvm_options::JvmOptions;
use zkd_server::hidden_settings;
use zkd_server::script_settings::RecordedCall;

use super::processes::{Invocation, RunningProcess, file_name};
use super::shell_files::ShellVariables;
use super::units::ServiceUnit;
use crate::apache::script::{FILES, server_options};

/// The unit of zkd's packages.
pub(super) const PACKAGE_UNIT: &str = "zkd.service";

/// How zkd is started.
#[derive(Debug, Default)]
pub(super) struct ZkdLaunch {
    /// Its service, if one is installed.
    pub(super) unit: Option<ServiceUnit>,
    /// Whether that service has to be changed, because it does not start zkd with this configuration.
    pub(super) starts_other_file: bool,
    /// Whether zkServer.sh may start it. That applies Apache's options, also those that Apache ignores.
    pub(super) may_use_script: bool,
    /// The settings from outside the file.
    pub(super) settings: Vec<(String, String)>,
    /// The `-D` options that zkServer.sh passes on.
    pub(super) script_options: ScriptOptions,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) directory: Option<PathBuf>,
    /// Why it may have more settings.
    pub(super) unreadable: Vec<String>,
}

/// The options that zkServer.sh gives zkd at its next start or reload.
#[derive(Debug, Default)]
pub(super) struct ScriptOptions {
    pub(super) settings: Vec<(String, String)>,
    /// Whether they were read from all of their sources. Otherwise they may be out of date, and `--fix` must not copy them.
    pub(super) is_certain: bool,
}

impl ScriptOptions {
    /// The script's files may have changed since the start of the server, whose `settings` are only the second choice.
    fn of_process(server: &Invocation, settings: &[(String, String)]) -> Self {
        let Some(RecordedCall { words, variables }) = RecordedCall::of_server(&server.variables) else {
            return Self::default();
        };
        let command = Invocation { words, variables, ..server.clone() };
        match ScriptCall::of(&command).map(|script| script.read_files(&command)) {
            Some(files) if files.is_complete() => Self { settings: files.jvm.settings(), is_certain: true },
            Some(_) | None => Self { settings: settings.to_vec(), is_certain: false },
        }
    }
}

impl ZkdLaunch {
    /// zkServer.sh passes its settings on in the server's command line and environment, so the process shows all of them.
    pub(super) fn of_process(process: &RunningProcess, units: &[ServiceUnit]) -> Self {
        let service = process.service();
        let unit = units.iter().find(|unit| Some(&unit.name) == service.as_ref() && is_zkd(&unit.command())).cloned();
        let launch = Self::of_command(&process.command);
        let script_options = ScriptOptions::of_process(&process.command, &launch.settings);
        Self { unit, script_options, ..launch }
    }

    /// The service that starts `config`, whose content is `text`.
    pub(super) fn of_service(config: &Path, text: &str, units: &[ServiceUnit]) -> Option<Self> {
        let starts_config =
            |command: &Invocation| started_file(command).is_some_and(|file| command.names(file, config));
        let unit = units.iter().find(|unit| starts_config(&unit.command()))?;
        let mut launch = Self::of_unit(unit);
        let command = unit.command();
        if let Some(script) = ScriptCall::of(&command) {
            let files = script.read_files(&command);
            launch.script_options = ScriptOptions { settings: files.jvm.settings(), is_certain: files.is_complete() };
            let ScriptFiles { shell, jvm } = files;
            launch.settings.extend(AppliedOptions::new(text, jvm.settings()).settings);
            launch.unreadable.extend(shell.unreadable.into_iter().chain(jvm.unreadable));
            launch.variables = shell.variables;
            launch.may_use_script = true;
        }
        Some(launch)
    }

    /// The package's service, which would start another file than the one that is checked.
    pub(super) fn of_other_service(units: &[ServiceUnit]) -> Option<Self> {
        let unit = units.iter().find(|unit| unit.name == PACKAGE_UNIT && unit.value("ExecStart").is_some())?;
        let mut launch = Self::of_unit(unit);
        // The new command will have no `--set`.
        launch.settings = hidden(&launch.variables);
        launch.starts_other_file = true;
        Some(launch)
    }

    /// Without a service, somebody starts zkd as this command was started, or through zkServer.sh.
    pub(super) fn by_hand() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let variables = env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
        let own = Invocation { variables, directory: env::current_dir().ok(), ..Invocation::default() };
        Self { may_use_script: true, ..Self::of_command(&own) }
    }

    fn of_unit(unit: &ServiceUnit) -> Self {
        let unreadable = unit.unreadable_files().into_iter().map(|file| format!("cannot read {file}")).collect();
        Self { unit: Some(unit.clone()), unreadable, ..Self::of_command(&unit.command()) }
    }

    fn of_command(command: &Invocation) -> Self {
        let mut settings = hidden(&command.variables);
        settings.extend(values_of(&command.words, &["--set"]).filter_map(|text| key_value(text).ok()));
        Self { settings, variables: command.variables.clone(), directory: command.directory.clone(), ..Self::default() }
    }
}

fn hidden(variables: &BTreeMap<String, String>) -> Vec<(String, String)> {
    variables.get(hidden_settings::VARIABLE).map(|text| hidden_settings::from_lines(text)).unwrap_or_default()
}

/// The values of a flag, in the forms `FLAG VALUE` and `FLAG=VALUE`.
fn values_of<'a>(words: &'a [String], flags: &'a [&str]) -> impl Iterator<Item = &'a str> {
    words.iter().enumerate().filter_map(|(at, word)| match word.split_once('=') {
        Some((flag, value)) if flags.contains(&flag) => Some(value),
        None if flags.contains(&word.as_str()) => words.get(at + 1).map(String::as_str),
        Some(_) | None => None,
    })
}

/// The words from zkd's own name on. That may be the name of Apache's script, and may follow a wrapper such as `taskset`.
fn own_words(command: &Invocation) -> Option<&[String]> {
    let is_program = |(at, word): (usize, &String)| match file_name(word) {
        "zkServer.sh" => fs::canonicalize(command.path(word)).is_ok_and(|file| file.ends_with("zkd")),
        name if at == 0 => name.starts_with("zkd"),
        name => name == "zkd" && command.path(word).is_file(),
    };
    command.words.get(command.words.iter().enumerate().position(is_program)?..)
}

pub(super) fn is_zkd(command: &Invocation) -> bool {
    own_words(command).is_some()
}

/// The configuration with which a command starts a zkd server, as the command names it.
pub(super) fn started_file(command: &Invocation) -> Option<String> {
    if let Some(script) = ScriptCall::of(command) {
        return Some(script.config);
    }
    let words = own_words(command)?;
    let first = words.get(1)?;
    if first.starts_with('-') {
        values_of(words, &["--config", "-c"]).last().map(str::to_owned)
    } else {
        // Otherwise the first word is a command such as `backup`.
        command.path(first).is_file().then(|| first.clone())
    }
}

/// A call of `zkServer.sh start` or `zkd server start`, with the paths that zkEnv.sh derives.
struct ScriptCall {
    bin_dir: String,
    config_dir: String,
    config: String,
}

/// What a script has after it has read zookeeper-env.sh and java.env.
struct ScriptFiles {
    shell: ShellVariables,
    jvm: JvmOptions,
}

impl ScriptFiles {
    const fn is_complete(&self) -> bool {
        self.shell.unreadable.is_empty() && self.jvm.unreadable.is_empty()
    }
}

impl ScriptCall {
    fn read_files(self, command: &Invocation) -> ScriptFiles {
        let files = FILES.map(|name| command.own_path(&self.config_dir).join(name));
        let mut variables = command.variables.clone();
        variables.insert("ZOOCFGDIR".to_owned(), self.config_dir);
        variables.insert("ZOOKEEPER_PREFIX".to_owned(), format!("{}/..", self.bin_dir));
        variables.insert("ZOOBINDIR".to_owned(), self.bin_dir);
        let shell = ShellVariables::read(files, variables);
        let jvm = server_options(&|name| shell.variables.get(name).cloned(), &|file| command.path(file));
        ScriptFiles { shell, jvm }
    }

    fn of(command: &Invocation) -> Option<Self> {
        let (program, arguments) = own_words(command)?.split_first()?;
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        let arguments = match arguments.as_slice() {
            all if file_name(program) == "zkServer.sh" => all,
            ["server", rest @ ..] => rest,
            _ => return None,
        };
        let (given_dir, arguments) = match arguments {
            ["--config", dir, rest @ ..] => (Some((*dir).to_owned()), rest),
            all => (command.variable("ZOOCFGDIR"), all),
        };
        let given_name = match arguments {
            ["start" | "start-foreground" | "restart", name, ..] => Some((*name).to_owned()),
            ["start" | "start-foreground" | "restart"] => command.variable("ZOOCFG"),
            _ => return None,
        };
        let name = given_name.unwrap_or_else(|| "zoo.cfg".to_owned());
        let bin_dir = program.rsplit_once('/').map_or(".", |(bin, _)| bin).to_owned();
        let beside = format!("{bin_dir}/../conf");
        let config_dir = match given_dir {
            Some(dir) => dir,
            None if command.path(&beside).join(&name).is_file() => beside,
            None => format!("{bin_dir}/../etc/zookeeper"),
        };
        let config = if name.contains('/') { name } else { format!("{config_dir}/{name}") };
        Some(Self { bin_dir, config_dir, config })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_starts_a_server_has_a_file() {
        for (words, expected) in [
            ("/usr/bin/zkd --config /a", Some("/a")),
            ("zkd --set a=b --config=/a", Some("/a")),
            ("zkd server --config /conf start-foreground", Some("/conf/zoo.cfg")),
            ("zkd server --config /conf start /a", Some("/a")),
            ("zkd server --config /conf status", None),
            ("zkd backup --config /a", None),
            ("java --config /a", None),
        ] {
            let command = Invocation { words: words.split(' ').map(str::to_owned).collect(), ..Invocation::default() };
            assert_eq!(started_file(&command).as_deref(), expected, "{words}");
        }
    }
}
