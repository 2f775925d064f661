//! `zkd container`: replaces the entry points of three container images: the official one (ops-surface.md 4.2), Bitnami's and
//! Confluent's.
//!
//! It writes the configuration and `myid` from environment variables, and then executes the command that it was given. A pod's
//! command can bypass the entry point, so the checks of the volumes are made by the server itself, in [`check_server`].

mod accepted_losses;
mod bitnami;
mod config_files;
mod confluent;
mod directories;
mod environment;
mod first_snapshot;
mod ignored;
mod image;
mod logins;
mod misplaced_data;
mod mounted_databases;
mod mounts;
mod official;
mod server_id;
mod user;
mod variables;

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, io};

use anyhow::Context;
use clap::Args;
use zkd_core::config::Config;
use zkd_io::terminal::report_error;

use self::accepted_losses::AcceptedLosses;
pub(crate) use self::config_files::client_login;
use self::directories::Directories;
use self::environment::Environment;
use self::image::{Image, Tag};
use self::mounts::Mounts;
use super::script::DEFAULT_JAAS;
use super::script_names;

#[derive(Debug, Args)]
pub struct ContainerArgs {
    /// Command to run afterwards: zkServer.sh, zkCli.sh, zkd or any other program. Default: zkServer.sh start-foreground.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// The programs that start the server in other images. They are replaced by the default command, and pass their arguments on.
const STARTERS: [&str; 3] = ["/run.sh", "/opt/bitnami/scripts/zookeeper/run.sh", "/etc/confluent/docker/run"];

/// The entry point.
pub fn run(command: &[OsString]) -> ExitCode {
    let Err(error) = write_files_and_execute(command);
    report_error(&error);
    ExitCode::FAILURE
}

/// Kafka's `zookeeper-server-start FILE`, with which Confluent's image starts the server. It writes no files.
pub(crate) fn start_like_kafka(args: &[OsString]) -> ExitCode {
    let Err(error) = execute_with_kafkas_flags(args);
    report_error(&error);
    ExitCode::FAILURE
}

/// Refuses to start a server in one of zkd's images if its ID or its directories contradict the container's variables or volumes.
/// Elsewhere it does nothing.
pub fn check_server(config: &Config) -> anyhow::Result<()> {
    if env::var_os(Tag::VARIABLE).is_none() {
        return Ok(());
    }
    let environment = Environment::read()?;
    let directories = Directories { data: config.data_dir.clone(), log: config.data_log_dir.clone() };
    let losses = AcceptedLosses { environment: &environment, own: &directories, server: config.my_id };
    losses.write_name_from_variable()?;
    misplaced_data::check(&environment, &directories, &Mounts::read(), &losses)?;
    user::check_access(&environment, &directories)?;
    server_id::check(&environment, config)
}

/// Gives a new database the ACLs that Bitnami's image sets with `ZOO_ENABLE_AUTH`. Without that variable it does nothing.
pub fn prepare_database(config: &Config) -> anyhow::Result<()> {
    let has_variable = ["ZOO_ENABLE_AUTH", "ZOO_ENABLE_AUTH_FILE"].iter().any(|name| env::var_os(name).is_some());
    // Without SASL, as in a temporary server in the same container, nobody could use the tree.
    if !has_variable || config.sasl.logins.is_none() {
        return Ok(());
    }
    let environment = Environment::read()?;
    let owners = bitnami::owners_of_root(&environment.variables);
    if environment.image != Image::Bitnami || owners.is_empty() {
        return Ok(());
    }
    first_snapshot::write_if_new(config, &owners).context("set the ACL of / in the new database")
}

/// Returns only if it fails.
fn write_files_and_execute(command: &[OsString]) -> anyhow::Result<Infallible> {
    let is_default = command.first().is_none_or(|word| STARTERS.iter().any(|starter| word == starter));
    let arguments = command.get(1..).unwrap_or_default();
    if is_default && let [_, unused, ..] = arguments {
        anyhow::bail!(
            "the only argument of the start script is a configuration file, so {} would have no effect",
            unused.display()
        );
    }
    let default = [&["zkServer.sh".into(), "start-foreground".into()], arguments].concat();
    let words = if is_default { &default } else { command };
    let environment = Environment::read()?;
    let directories = Directories::of(&environment, &Mounts::read());
    if script_names::is_server(name(&words[0])) {
        user::leave_root(&environment, &directories, command)?;
    }
    // With Confluent's tag, `start_like_kafka` follows, and names them.
    if environment.tag != Tag::Of(Image::Confluent) {
        ignored::check(&environment)?.iter().for_each(|warning| warn(warning));
    }
    let settings = environment.container_config().map_err(anyhow::Error::msg)?;
    settings.warnings.iter().for_each(|warning| warn(warning));
    let mut files = config_files::write(&environment, &directories, &settings)?;
    if is_default && let Some(named) = arguments.first() {
        files = config_files::use_named(&environment, &directories, &settings, files, Path::new(named))?;
    }
    server_id::write(&environment, &directories.data, &files.config, &settings)?;

    let mut command = command_of(words)?;
    if environment.reads("ZOO_DATA_DIR") {
        // If zoo.cfg has no dataDir, the scripts use these directories.
        command.env("ZOO_DATA_DIR", &directories.data);
        command.env("ZOO_DATA_LOG_DIR", directories.log.unwrap_or_default());
    }
    environment.pass_jvm_flags(&mut command);
    if let Some(file) = files.default_jaas {
        command.env(DEFAULT_JAAS, file);
    }
    // The image sets ZOOCFGDIR to its own directory. Another value is the user's.
    let is_moved = files.dir != Path::new(environment.official_directory("ZOO_CONF_DIR"));
    if env::var_os("ZOOCFGDIR").is_none() || is_moved {
        command.env("ZOOCFGDIR", files.dir);
    }
    Err(command.exec()).with_context(|| format!("run {}", words[0].display()))
}

/// Returns only if it fails.
fn execute_with_kafkas_flags(args: &[OsString]) -> anyhow::Result<Infallible> {
    let (action, file) = match args {
        [file] => ("start-foreground", file),
        [option, file] if option == "-daemon" => ("start", file),
        _ => anyhow::bail!("usage: zookeeper-server-start [-daemon] zookeeper.properties"),
    };
    let environment = Environment::read()?;
    ignored::check(&environment)?.iter().for_each(|warning| warn(warning));
    // zkServer.sh would look for a bare name in its own directory.
    let file = std::path::absolute(file).context("find the configuration file")?;
    let mut command = command_of(&["zkServer.sh".into(), action.into(), file.into()])?;
    environment.pass_jvm_flags(&mut command);
    Err(command.exec()).context("run zkServer.sh")
}

/// The command to execute. For zkd and Apache's scripts it is this binary; other programs are searched in `PATH`.
fn command_of(words: &[OsString]) -> io::Result<Command> {
    let is_own = script_names::is_own(name(&words[0]));
    let mut command = Command::new(if is_own { env::current_exe()?.into() } else { words[0].clone() });
    command.arg0(&words[0]).args(&words[1..]);
    Ok(command)
}

fn name(program: &OsString) -> &OsStr {
    Path::new(program).file_name().unwrap_or_default()
}

/// Prints a warning of the entry point, which has no log.
fn warn(text: &str) {
    report_error(&anyhow::anyhow!("{text}"));
}
