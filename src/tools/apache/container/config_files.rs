//! Writes the configuration file and the files beside it, or checks those that the user has mounted.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use zkd_core::config::has_secret;
use zkd_io::disk::read_text;

use super::directories::Directories;
use super::environment::Environment;
use super::image::{Image, Tag};
use super::mounted_databases::database_files;
use super::mounts::{Mounts, Storage};
use super::variables::ContainerConfig;
use super::{confluent, logins, user, warn};
use crate::apache::script::setting;

pub(super) const JAAS_KEY: &str = "java.security.auth.login.config";
const JAAS_FILE: &str = "zoo_jaas.conf";
const CLIENT_FILE: &str = "client.cfg";
/// Begins a file that is written anew at every start.
const HEADER: &str = "# The container writes this file at every start.\n";

pub(super) struct ConfigFiles {
    pub(super) dir: PathBuf,
    /// The configuration file. It is in `dir`, unless the command names another.
    pub(super) config: PathBuf,
    /// The JAAS configuration with the variables' passwords, if the configuration names none.
    pub(super) default_jaas: Option<PathBuf>,
}

pub(super) fn write(
    environment: &Environment,
    directories: &Directories,
    settings: &ContainerConfig,
) -> anyhow::Result<ConfigFiles> {
    let config = config_file(environment);
    let generated = text_of(environment, &config, directories, settings);
    let existing = if config.is_file() { Some(read_text(&config)?) } else { None };
    let mut default_jaas = None;
    match existing {
        // Confluent's image writes the file at every start.
        Some(text) if environment.tag != Tag::Of(Image::Confluent) => {
            check_unused_files(environment, &config, &text)?;
            check_existing(environment, &config, &text, directories, settings)?;
            default_jaas = complete_existing(environment, &config, &text, settings)?;
        }
        replaced => {
            // A command that has appended to this container's own file does so again.
            let users_text = replaced.filter(|text| !is_own_file(&config, text));
            if let Some(key) = logins::dropped_demand(&users_text.unwrap_or_default(), &generated) {
                bail!(
                    "{} requires authentication with {key}, but it is replaced at every start, so the server is not \
                     started; mount it at {} instead",
                    config.display(),
                    confluent::TEMPLATE
                );
            }
            check_unused_files(environment, &config, &generated)?;
            if let Some(logins) = &settings.logins {
                write_private(environment, &config.with_file_name(JAAS_FILE), logins)?;
            }
            if !settings.client_lines.is_empty() {
                write_private(environment, &config.with_file_name(CLIENT_FILE), &joined(&settings.client_lines))?;
            }
            write_with_mode(environment, &config, &generated, mode_of_config(environment, &generated))?;
        }
    }
    let dir = config.parent().map(Path::to_owned).unwrap_or_default();
    Ok(ConfigFiles { dir, config, default_jaas })
}

/// Whether an earlier start of this container has written the file. A mounted one may be an edited copy, with the same header.
fn is_own_file(config: &Path, text: &str) -> bool {
    text.starts_with(HEADER) && Mounts::read().storage(config) != Storage::Volume
}

/// Checks the file that follows Bitnami's `run.sh` like a mounted zoo.cfg. As for zkServer.sh, a bare name is beside the `usual` one.
pub(super) fn use_named(
    environment: &Environment,
    directories: &Directories,
    settings: &ContainerConfig,
    usual: ConfigFiles,
    named: &Path,
) -> anyhow::Result<ConfigFiles> {
    let is_bare = named.components().count() == 1;
    let config = if is_bare { usual.dir.join(named) } else { named.to_owned() };
    let text = read_text(&config)?;
    check_existing(environment, &config, &text, directories, settings)?;
    let default_jaas = complete_existing(environment, &usual.config, &text, settings)?;
    Ok(ConfigFiles { config, default_jaas, ..usual })
}

/// The property with which zkCli.sh logs in as `ZOO_CLIENT_USER`, as in Bitnami's image. `docker exec` bypasses the entry point,
/// so the shell has to ask.
pub(crate) fn client_login() -> Option<(String, String)> {
    let environment = Environment::read().ok()?;
    environment.variables.get("ZOO_CLIENT_USER")?;
    let file = config_file(&environment).with_file_name(JAAS_FILE);
    if !environment.variables.is_yes("ZOO_ENABLE_AUTH") || !file.is_file() {
        return None;
    }
    Some((JAAS_KEY.to_owned(), file.display().to_string()))
}

fn config_file(environment: &Environment) -> PathBuf {
    let usual = Path::new(environment.image.config_file());
    let is_usual = match (environment.tag, environment.image) {
        (_, Image::Official) | (Tag::Default, Image::Confluent) => false,
        // The default tag lacks this directory. A user has mounted it: with a zoo.cfg, or because the rest is read-only.
        (Tag::Default, Image::Bitnami) => usual.parent().is_some_and(Path::is_dir),
        (Tag::Of(_), _) => true,
    };
    if is_usual { usual.to_owned() } else { Path::new(environment.official_directory("ZOO_CONF_DIR")).join("zoo.cfg") }
}

fn text_of(environment: &Environment, config: &Path, directories: &Directories, settings: &ContainerConfig) -> String {
    let mut lines = directory_lines(environment, directories, settings);
    if settings.logins.is_some() {
        lines.push(format!("{JAAS_KEY}={}", config.with_file_name(JAAS_FILE).display()));
    }
    lines.extend(settings.lines.iter().cloned());
    let header = if environment.tag == Tag::Of(Image::Confluent) { HEADER } else { "" };
    format!("{header}{}", joined(&lines))
}

fn directory_lines(environment: &Environment, directories: &Directories, settings: &ContainerConfig) -> Vec<String> {
    let log_line = |dir: &PathBuf| format!("dataLogDir={}", dir.display());
    // Among Confluent's settings only a template has a dataDir, and a template is the whole file.
    if environment.image == Image::Confluent
        && let Some(data) = setting(&joined(&settings.lines), "dataDir")
    {
        // Earlier releases added the directory for the logs, so their logs are there.
        let has_logs = |dir: &Path| database_files(dir).iter().any(|name| name.starts_with("log."));
        let used = directories.log.iter().filter(|dir| has_logs(dir) && !has_logs(Path::new(&data)));
        return used.map(log_line).collect();
    }
    let mut lines = vec![format!("dataDir={}", directories.data.display())];
    lines.extend(directories.log.iter().map(log_line));
    lines
}

fn joined(lines: &[String]) -> String {
    lines.join("\n") + "\n"
}

/// Looks for a configuration that is mounted where another image would read it. The server reads `config`, which has `text`.
fn check_unused_files(environment: &Environment, config: &Path, text: &str) -> anyhow::Result<()> {
    let mut files = Vec::from(Image::ALL.map(|image| (image.config_file(), image)));
    if environment.image != Image::Confluent {
        files.push((confluent::TEMPLATE, Image::Confluent));
    }
    for (file, image) in files {
        if Path::new(file) == config || !Path::new(file).is_file() {
            continue;
        }
        let reason = format!("the server reads {}; {}", config.display(), image.advice());
        // What this user cannot read is not meant for the server.
        let unused = read_text(Path::new(file)).unwrap_or_default();
        if let Some(key) = logins::dropped_demand(&unused, text) {
            bail!(
                "{file} requires authentication with {key}, but it would have no effect, so the server is not \
                 started; {reason}"
            );
        }
        warn(&format!("{file} has no effect; {reason}"));
    }
    Ok(())
}

/// An existing file is used unchanged, so refuse to start if it lacks a security setting that the variables ask for.
fn check_existing(
    environment: &Environment,
    config: &Path,
    text: &str,
    directories: &Directories,
    settings: &ContainerConfig,
) -> anyhow::Result<()> {
    let name = config.display();
    if let Some(dir) = setting(text, "dataDir").filter(|dir| Path::new(dir) != directories.data) {
        let usual = directories.data.display();
        warn(&format!("{name} sets dataDir={dir}, so the data are not in {usual}; check that {dir} is on a volume"));
    }
    let has_members = |text: &str| text.lines().any(|line| line.trim_start().starts_with("server."));
    if has_members(&joined(&settings.lines)) && !has_members(text) && setting(text, "dynamicConfigFile").is_none() {
        warn(&format!(
            "the servers in the variables have no effect, because {name} already exists; that file lists no servers"
        ));
    }
    let lines = last_of_each_key(&settings.lines);
    let mut wanted: Vec<&str> = logins::demands(&joined(&lines));
    // The official image has no variables for security, only ZOO_CFG_EXTRA, and documents that a mounted file replaces it.
    if environment.image != Image::Official {
        wanted.extend(lines.iter().filter_map(|line| protecting_key(line)));
    }
    if let Some(key) = wanted.into_iter().find(|key| setting(text, key).is_none()) {
        bail!(
            "the environment variables ask for {key}, but {name} already exists and does not set it; the server is not started; \
             add the setting, or remove the file to have it generated again"
        );
    }
    Ok(())
}

/// A later line replaces an earlier one with the same key.
fn last_of_each_key(lines: &[String]) -> Vec<String> {
    let by_key: BTreeMap<_, _> = lines.iter().map(|line| (line.split('=').next(), line)).collect();
    by_key.into_values().cloned().collect()
}

/// The key of a line of zoo.cfg, if that line enables authentication or encryption.
fn protecting_key(line: &str) -> Option<&str> {
    const KEYS: [&str; 8] = [
        "authProvider.",
        JAAS_KEY,
        "quorum.auth.",
        "secureClientPort",
        "sessionRequireClientSASLAuth",
        "ssl.clientAuth",
        "ssl.quorum.clientAuth",
        "sslQuorum",
    ];
    let (key, value) = line.split_once('=')?;
    let protects = !["false", "none"].contains(&value) && KEYS.iter().any(|start| key.starts_with(start));
    protects.then_some(key.trim())
}

/// Writes the files that are missing beside an existing zoo.cfg with this `text`. Returns the JAAS configuration with the
/// variables' passwords, unless another one is named.
fn complete_existing(
    environment: &Environment,
    config: &Path,
    text: &str,
    settings: &ContainerConfig,
) -> anyhow::Result<Option<PathBuf>> {
    let client_file = config.with_file_name(CLIENT_FILE);
    if !settings.client_lines.is_empty() && !client_file.exists() {
        write_private(environment, &client_file, &joined(&settings.client_lines))?;
    }
    let Some(logins) = &settings.logins else { return Ok(None) };
    let is_in_flags = environment.variables.all.values().any(|value| value.contains(JAAS_KEY));
    if is_in_flags || setting(text, JAAS_KEY).is_some() {
        return Ok(None);
    }
    let jaas_file = config.with_file_name(JAAS_FILE);
    // java.env may name another. If it does not, the server refuses to start without this one.
    if !jaas_file.exists()
        && let Err(error) = write_private(environment, &jaas_file, logins)
    {
        zkd_io::terminal::report_error(&error);
    }
    Ok(Some(jaas_file))
}

/// In the official image a health check runs as root, which may lack the capability to read other users' files.
fn mode_of_config(environment: &Environment, text: &str) -> u32 {
    let has_secrets = text.lines().filter_map(|line| line.split_once('=')).any(|(key, value)| has_secret(key, value));
    if environment.image == Image::Official && !has_secrets { 0o644 } else { 0o640 }
}

/// For a file with passwords.
fn write_private(environment: &Environment, path: &Path, text: &str) -> anyhow::Result<()> {
    write_with_mode(environment, path, text, 0o640)
}

fn write_with_mode(environment: &Environment, path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let failed = || user::cannot_write(environment, path);
    let owner = user::owner(path);
    let mut file =
        fs::OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(path).with_context(failed)?;
    if rustix::process::geteuid().is_root() {
        // A shell that root runs may go on to start the server as the directory's owner. Without capabilities, it stays root.
        let _stays_root = fchown(&file, owner, None);
    }
    file.write_all(text.as_bytes()).with_context(failed)
}
