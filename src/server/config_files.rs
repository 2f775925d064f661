//! Reads a server's configuration files. `config` parses them.

use std::env;
use std::path::Path;

use anyhow::Context;
use zeroize::Zeroizing;
use zkd_core::config::{self, Config, JavaProperties, ORIGINAL_SUFFIX};
use zkd_io::disk::{RealConfigFiles, read_text};
use zkd_io::java::login_files::{locate_login_files, system_properties};

use super::{hidden_settings, misread_directories, script_settings};

/// Reads the configuration file and `myid`, and the other files that belong to them if they exist: the dynamic configuration, a
/// proposed one, and the passwords. Fails if the data are under another spelling of `dataDir` or `dataLogDir`.
pub fn load(file: Option<&Path>, overrides: &[(String, String)]) -> anyhow::Result<Config> {
    load_with(file, overrides, &mut all_logins)
}

/// Like [`load`], for a server that gets this ID if it has no `myid` yet.
pub fn load_for_new_disk(file: &Path, new_id: Option<i64>) -> anyhow::Result<Config> {
    load_without_environment(Some(file), &hidden_settings::from_environment(), &mut all_logins, new_id)
}

/// Like [`load`], but calls `logins` to read the JAAS configuration.
pub fn load_with(
    file: Option<&Path>,
    overrides: &[(String, String)],
    logins: &mut dyn FnMut(&mut Config) -> anyhow::Result<()>,
) -> anyhow::Result<Config> {
    load_without_environment(file, &[&hidden_settings::from_environment(), overrides].concat(), logins, None)
}

/// Like [`load`], for a running server. If zkServer.sh has started it, the script's settings are determined again, and replace
/// `overrides`.
pub fn load_again(file: Option<&Path>, overrides: &[(String, String)]) -> anyhow::Result<Config> {
    match script_settings::read_again()? {
        Some(settings) => load_without_environment(file, &settings, &mut all_logins, None),
        None => load(file, overrides),
    }
}

fn load_without_environment(
    file: Option<&Path>,
    overrides: &[(String, String)],
    logins: &mut dyn FnMut(&mut Config) -> anyhow::Result<()>,
    new_id: Option<i64>,
) -> anyhow::Result<Config> {
    let name = file.map_or_else(|| "embedded defaults".to_owned(), |file| file.display().to_string());
    let bytes = file.map(RealConfigFiles::read_bytes).transpose()?.unwrap_or_default();
    let mut config = match file {
        Some(_) => Config::parse(&name, &config::decode(&bytes), overrides)?,
        None => Config::parse_embedded(overrides)?,
    };
    // This must precede the check for `myid`, which would be in the other directory as well.
    misread_directories::check(&mut config, &name, &bytes, overrides)?;
    config.read_members(&name, &RealConfigFiles)?;
    logins(&mut config)?;
    let my_id = my_id(&config)?.or(new_id);
    if let Some(id) = my_id {
        config.read_own_entry(&name, id, &RealConfigFiles).with_context(|| format!("{name}.{ORIGINAL_SUFFIX}"))?;
    }
    config.set_my_id(&name, my_id)?;
    if let Some(file) = file {
        config.set_file(std::path::absolute(file).context("find the current directory")?, overrides);
    }
    Ok(config)
}

/// The system properties of an Apache server with this environment. `variable` gets the value of an environment variable.
pub fn server_properties(variable: &dyn Fn(&str) -> Option<String>) -> JavaProperties {
    system_properties(&["JAVA_OPTS", "SERVER_JVMFLAGS", "JVMFLAGS"], variable)
}

/// Reads the JAAS configuration, if there is one, and takes the sections that are valid. Returns what is wrong with the others.
pub fn read_logins(config: &mut Config, system: JavaProperties) -> Vec<anyhow::Error> {
    let properties = config.java_properties(system);
    if let Err(reason) = locate_login_files(&mut config.sasl.file, &mut config.kerberos, &properties) {
        return vec![anyhow::Error::msg(reason)];
    }
    let Some(jaas) = config.sasl.file.clone() else { return Vec::new() };
    match read_text(&jaas).map(Zeroizing::new) {
        Ok(text) => {
            let errors = config.merge_jaas_sections(&jaas.display().to_string(), &text, &properties);
            errors.into_iter().map(Into::into).collect()
        }
        Err(error) => vec![error.context("java.security.auth.login.config")],
    }
}

fn all_logins(config: &mut Config) -> anyhow::Result<()> {
    read_logins(config, server_properties(&|name| env::var(name).ok())).into_iter().next().map_or(Ok(()), Err)
}

/// The content of `myid`; `None` without that file.
fn my_id(config: &Config) -> anyhow::Result<Option<i64>> {
    let file = config.data_dir.join("myid");
    if !file.is_file() {
        if config.is_distributed() {
            // A user who may not look into the directory must not be told to write the file.
            file.try_exists().with_context(|| format!("read {}", file.display()))?;
        }
        return Ok(None);
    }
    match config::parse_myid(&read_text(&file)?) {
        // As for Apache, a server without `server.N` entries needs no id.
        Err(_) if config.members.is_empty() => Ok(None),
        my_id => my_id.map(Some).with_context(|| format!("read {}", file.display())),
    }
}
