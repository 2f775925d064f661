//! The client settings of zkCli.sh, from its file and its environment variables. All tools read them.

use std::env;
use std::path::{Path, PathBuf};

use zkd_core::config::{ClientConfig, is_zookeeper_property};
use zkd_io::disk::read_text;
use zkd_io::java::jvm_options::{JVM_VARIABLES, JvmOptions, Variables};
use zkd_io::java::login_files::{locate_login_files, system_properties};
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use super::connect_args::variable;

/// The environment variables with JVM flags for zkCli.sh. The second takes precedence.
pub(crate) const FLAGS: [&str; 2] = ["CLIENT_JVMFLAGS", "JVMFLAGS"];

/// The properties of ZooKeeper in [`FLAGS`].
pub(crate) fn flags_of_environment() -> Vec<(String, String)> {
    let mut flags = client_properties(&FLAGS, &|name| env::var(name).ok());
    flags.retain(|(name, _)| is_zookeeper_property(name));
    flags
}

/// The properties that these variables set for a client. Prints what cannot be read.
pub(crate) fn client_properties(names: &[&str], variable: Variables<'_>) -> Vec<(String, String)> {
    // On a server's host, the JVM's own variables usually hold the server's settings.
    let only_named = |name: &str| if JVM_VARIABLES.contains(&name) { None } else { variable(name) };
    let jvm = JvmOptions::of_script(names, &only_named);
    for why in &jvm.unreadable {
        print_error_line(format!("zkd: {}", Safe(why)));
    }
    let mut properties = Vec::new();
    for (name, value) in jvm.properties() {
        properties.retain(|(earlier, _)| *earlier != name);
        if !value.is_empty() {
            properties.push((name, value));
        }
    }
    properties
}

/// The file with a client's settings: the one on the command line, or else the one in the environment.
pub(crate) fn configuration_file(option: Option<&Path>) -> Option<PathBuf> {
    option.map(Path::to_owned).or_else(|| variable("ZKD_CLIENT_CONFIGURATION").map(PathBuf::from))
}

/// Reads a client's settings. Those in the file take precedence over the flags. Flags that are not ZooKeeper's only define
/// properties for the JAAS configuration.
///
/// # Errors
/// When the file cannot be read, or a setting is invalid.
pub(crate) fn read(file: Option<&Path>, mut flags: Vec<(String, String)>) -> anyhow::Result<ClientConfig> {
    let name = file.map(|file| file.display().to_string()).unwrap_or_default();
    let text = file.map(read_text).transpose()?;
    let file = text.as_deref().map(|text| (&*name, text));
    let mut properties = system_properties(&FLAGS, &|name| env::var(name).ok());
    flags.iter().for_each(|(name, value)| properties.set(name, value));
    flags.retain(|(name, _)| is_zookeeper_property(name));
    let mut config = ClientConfig::parse(&FLAGS.join(" or "), flags, file)?;
    locate_login_files(&mut config.sasl.file, &mut config.sasl.kerberos, &properties).map_err(anyhow::Error::msg)?;
    config.sasl.properties = properties;
    Ok(config)
}

/// Prints the warnings about a configuration, once.
pub(crate) fn print_warnings(config: &mut ClientConfig) {
    config.warnings.drain(..).for_each(|warning| print_error_line(format!("zkd: {}", Safe(&warning))));
}
