//! What Apache's scripts have in common: they find the configuration file, and read the shell files beside it.

pub(crate) mod assignments;
pub(crate) mod cleanup;
mod environment;
pub(crate) mod initialize;
mod pid_file;
pub mod server;
mod status;

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use zkd_core::config::AppliedOptions;
use zkd_io::java::jvm_options::{JvmOptions, Locate, Variables};
use zkd_io::terminal::{print_error_line, print_text};

pub(crate) use self::environment::FILES;
use self::environment::ScriptContext;
use crate::common::client_args::{FLAGS, client_properties};

/// The variable in which `zkd container` names the JAAS configuration that applies unless another is named.
pub(crate) const DEFAULT_JAAS: &str = "ZKD_DEFAULT_JAAS_FILE";

/// The variables that zkServer.sh puts on the JVM's command line. The second takes precedence.
const SERVER_FLAGS: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];

/// The variables and paths that zkEnv.sh sets for all scripts.
#[derive(Debug, Default)]
struct ScriptEnv {
    /// The name by which the script was called, as the caller wrote it.
    called: String,
    /// The directory of the script.
    bin_dir: String,
    /// Variables that zookeeper-env.sh and java.env have set.
    assigned: BTreeMap<String, String>,
    /// Why those files could not be read. If set, no server may start, because the files may contain security settings.
    files_error: Option<String>,
    /// `ZOOCFGDIR`.
    config_dir: String,
    /// The path of the configuration file: `ZOOCFG` in that directory.
    config: String,
}

impl ScriptEnv {
    /// Removes `--config DIR` from the start of `args`.
    fn new(called: &str, args: &mut Vec<String>) -> Self {
        let bin_dir = bin_dir(called);
        let (config_dir, config) = (String::new(), String::new());
        let (assigned, files_error) = (BTreeMap::new(), None);
        let mut this = Self { called: called.to_owned(), bin_dir, assigned, files_error, config_dir, config };
        let is_given = args.len() > 1 && args[0] == "--config";
        this.config_dir = match is_given.then(|| args.drain(..2).next_back()).flatten() {
            Some(dir) => dir,
            None => this.variable("ZOOCFGDIR").unwrap_or_default(),
        };
        if this.config_dir.is_empty() {
            let beside = format!("{}/../conf", this.bin_dir);
            let otherwise = format!("{}/../etc/zookeeper", this.bin_dir);
            // The tarball's `conf` has only a sample, also where it is unpacked beside an `etc/zookeeper` that is in use.
            let is_used = |entry: std::fs::DirEntry| entry.file_name() != "zoo_sample.cfg";
            let is_in_use = std::fs::read_dir(&beside).map(|entries| entries.flatten().any(is_used));
            let is_beside =
                Path::new(&beside).exists() && !(is_in_use.is_ok_and(|used| !used) && Path::new(&otherwise).exists());
            this.config_dir = if is_beside { beside } else { otherwise };
        }
        let (bin_dir, config_dir) = (&this.bin_dir, &this.config_dir);
        match environment::variables(&ScriptContext { called, args, bin_dir, config_dir }) {
            Ok(variables) => this.assigned = variables,
            Err(error) => this.files_error = Some(error),
        }
        if let Some(dir) = this.assigned.get("ZOOCFGDIR").filter(|dir| !dir.is_empty()) {
            this.config_dir.clone_from(dir);
        }
        let name = this.variable("ZOOCFG").unwrap_or_else(|| "zoo.cfg".to_owned());
        this.config = this.config_named(&name);
        this
    }

    /// The path of a configuration file. A name without a slash is in the configuration directory.
    fn config_named(&self, name: &str) -> String {
        if name.contains('/') { name.to_owned() } else { format!("{}/{name}", self.config_dir.trim_end_matches('/')) }
    }

    /// The value of a variable in those files or the environment; `None` if it is empty.
    fn variable(&self, name: &str) -> Option<String> {
        let value = self.assigned.get(name).cloned().or_else(|| env::var(name).ok());
        value.filter(|value| !value.is_empty())
    }

    /// `ZOO_LOG_DIR`.
    fn log_dir(&self) -> String {
        self.variable("ZOO_LOG_DIR").unwrap_or_else(|| format!("{}/../logs", self.bin_dir))
    }

    /// The value of `dataDir` or `dataLogDir`. If the configuration has no `dataDir`, both come from the container's variables.
    fn directory(&self, text: &str, key: &str) -> Option<String> {
        let name = if key == "dataDir" { "ZOO_DATA_DIR" } else { "ZOO_DATA_LOG_DIR" };
        let is_left = setting(text, "dataDir").is_none();
        setting(text, key).or_else(|| self.variable(name).filter(|_| is_left))
    }

    /// The options that Apache's script would give the server's JVM.
    fn jvm_options(&self) -> JvmOptions {
        server_options(&|name| self.variable(name), &|file| PathBuf::from(file))
    }

    /// The server's settings from outside its configuration file. If a key occurs twice, the last value applies.
    fn settings(&self, text: &str) -> AddedSettings {
        let options = AppliedOptions::new(text, self.jvm_options().settings());
        [self.container_settings(text), options.settings].concat()
    }

    /// The settings that a container's variables stand for.
    fn container_settings(&self, text: &str) -> AddedSettings {
        let directories =
            ["dataDir", "dataLogDir"].into_iter().filter_map(|key| Some((key.to_owned(), self.directory(text, key)?)));
        let jaas = self.variable(DEFAULT_JAAS).map(|file| ("java.security.auth.login.config".to_owned(), file));
        without_those_in(text, directories.chain(jaas).collect())
    }

    /// The text of the configuration file. If it cannot be read, prints the error and returns an empty text.
    fn config_text(&self) -> String {
        zkd_io::disk::read_text(Path::new(&self.config)).unwrap_or_else(|error| {
            print_error_line(format!("zkd: {error:#}"));
            String::new()
        })
    }
}

/// A container's defaults have no effect if the file sets the same key.
fn without_those_in(text: &str, mut settings: AddedSettings) -> AddedSettings {
    settings.retain(|(key, _)| {
        let bare = key.strip_prefix("zookeeper.").unwrap_or(key);
        [bare.to_owned(), format!("zookeeper.{bare}")].iter().all(|key| setting(text, key).is_none())
    });
    settings
}

/// The options that `zkServer.sh start` gives the JVM, if it has these variables after it has sourced [`FILES`].
pub(crate) fn server_options(variable: Variables<'_>, locate: Locate<'_>) -> JvmOptions {
    let mut jvm = JvmOptions::of_script_at(&SERVER_FLAGS, variable, locate);
    if variable("ZOO_DATADIR_AUTOCREATE_DISABLE").is_some_and(|value| !value.is_empty()) {
        jvm.options.insert(0, "-Dzookeeper.datadir.autocreate=false".to_owned());
    }
    jvm
}

/// The settings that this process's variables add to a configuration with this text, if it runs in a container.
pub(crate) fn container_settings(text: &str) -> AddedSettings {
    ScriptEnv::default().container_settings(text)
}

/// Keys and values.
type AddedSettings = Vec<(String, String)>;

/// The properties in the JVM flags of zkCli.sh, which come from zookeeper-env.sh, java.env and the environment. Removes
/// `--config DIR` from the start of `args`.
pub(crate) fn client_flags(called: &str, args: &mut Vec<String>) -> Vec<(String, String)> {
    let env = ScriptEnv::new(called, args);
    if let Some(why) = &env.files_error {
        print_error_line(format!("zkd: {why}"));
    }
    client_properties(&FLAGS, &|name| env.variable(name))
}

/// The directory of a script. If it was called without a directory, the shell has found it in `PATH`.
fn bin_dir(called: &str) -> String {
    let in_path = || {
        let path = env::var_os("PATH").unwrap_or_default();
        env::split_paths(&path).map(|dir| dir.join(called)).find(|file| file.is_file())
    };
    let file = if called.contains('/') { Some(PathBuf::from(called)) } else { in_path() };
    let file = file.map_or_else(env::current_exe, std::path::absolute).unwrap_or_default();
    file.parent().map_or_else(|| ".".to_owned(), |dir| dir.display().to_string())
}

/// The value of `key` in the text of a zoo.cfg, even if the rest is invalid. If the key occurs twice, the last value applies.
pub(crate) fn setting(text: &str, key: &str) -> Option<String> {
    let value = |line: &str| {
        let rest = line.trim_start().strip_prefix(key)?;
        let is_end = rest.starts_with(|c: char| c.is_whitespace() || c == '=' || c == ':');
        let rest = rest.trim_start();
        // Only one character separates key and value: an IPv6 address may begin with colons. Values in TOML have quotes.
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
        is_end.then(|| value.trim_matches('"').to_owned())
    };
    text.lines().filter_map(value).next_back().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_only_the_sample_does_not_hide_etc_zookeeper() {
        let root = tempfile::tempdir().expect("a directory");
        let config_after = |file: &str| {
            let file = root.path().join(file);
            std::fs::create_dir_all(file.parent().expect("below the root"))
                .and_then(|()| std::fs::write(file, ""))
                .expect("written");
            let config = ScriptEnv::new(&format!("{}/bin/zkServer.sh", root.path().display()), &mut Vec::new()).config;
            config.split_once("/../").expect("beside bin").1.to_owned()
        };
        let found = ["bin/zkd", "conf/zoo_sample.cfg", "etc/zookeeper/zoo.cfg", "conf/zoo.cfg"].map(config_after);
        assert_eq!(found, ["etc/zookeeper/zoo.cfg", "conf/zoo.cfg", "etc/zookeeper/zoo.cfg", "conf/zoo.cfg"]);
    }

    #[test]
    fn a_setting_is_found_as_grep_finds_it() {
        let text = "#dataDir=/no\ndataDirectory=/no\ndataDir = /a \nserver.1=h:1:2;3\n  dataLogDir=/l\nclientPort=";
        assert_eq!(setting(text, "dataDir").as_deref(), Some("/a"));
        assert_eq!(setting(text, "dataLogDir").as_deref(), Some("/l"));
        assert_eq!(setting(text, "server.1").as_deref(), Some("h:1:2;3"));
        assert_eq!(setting(text, "clientPort"), None);
        assert_eq!(setting("dataDir=/a\ndataDir=/b", "dataDir").as_deref(), Some("/b"));
        assert_eq!(setting("dataDir = \"/a\"", "dataDir").as_deref(), Some("/a"));
        assert_eq!(setting("clientPortAddress=::1", "clientPortAddress").as_deref(), Some("::1"));
    }
}
