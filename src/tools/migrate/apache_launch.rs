//! Apache's side of a migration: its running process, or else what is known without one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use md5::{Digest, Md5};
use zkd_core::config::Config;
use zkd_io::disk::read_text;
use zkd_io::java::jvm_options::{JvmOptions, argument_file};

use super::apache_release::ApacheRelease;
use super::apache_service::{is_own_unit, starts_apache};
use super::processes::{RunningProcess, file_name, is_same_file};
use super::shell_files::ShellVariables;
use super::units::ServiceUnit;
use crate::apache::script::{FILES, server_options};

/// The last parts of the names of main classes that start a server with a configuration file: Apache's two, and Pulsar's two.
const MAIN_CLASSES: [&str; 4] =
    [".QuorumPeerMain", ".ZooKeeperServerMain", ".ZooKeeperStarter", ".ConfigurationStoreStarter"];

/// The configuration of Debian's package.
pub(super) const DEBIAN_CONFIG: &str = "/etc/zookeeper/conf/zoo.cfg";
/// The script of its service.
pub(super) const DEBIAN_SCRIPT: &str = "/etc/init.d/zookeeper";
/// The unit that systemd makes of that script.
pub(super) const DEBIAN_UNIT: &str = "zookeeper.service";
/// The files that the script sources, in this order.
const DEBIAN_FILES: [&str; 2] = ["/etc/zookeeper/conf/environment", "/etc/default/zookeeper"];

/// An Apache server that runs on this host.
#[derive(Clone, Debug)]
pub(super) struct RunningApache {
    pub(super) process: RunningProcess,
    /// Its configuration file, as its command line names it.
    file: String,
    /// The words of its command line between the program and the main class.
    arguments: Vec<String>,
}

impl RunningApache {
    pub(super) fn all(processes: &[RunningProcess]) -> Vec<Self> {
        processes.iter().filter_map(Self::of).collect()
    }

    fn of(process: &RunningProcess) -> Option<Self> {
        let command = &process.command;
        // Wrappers such as sudo have the same arguments, but other variables.
        if command.program() != "java" {
            return None;
        }
        let words = command.words.get(1..)?;
        if let Some(class) = words.iter().position(|word| is_main_class(word)) {
            let file = words.get(class + 1)?.clone();
            return Some(Self { process: process.clone(), file, arguments: words[..class].to_vec() });
        }
        let mut expanded = Vec::new();
        for word in words {
            match word.strip_prefix('@') {
                Some(file) => expanded.extend(argument_file(&command.path(file))?),
                None => expanded.push(word.clone()),
            }
        }
        let class = expanded.iter().position(|word| is_main_class(word))?;
        Some(Self { process: process.clone(), file: expanded.get(class + 1)?.clone(), arguments: words.to_vec() })
    }

    /// The absolute path by which the server knows its configuration file.
    pub(super) fn config(&self) -> PathBuf {
        self.process.command.own_path(&self.file)
    }

    /// Where that file is seen from here.
    pub(super) fn config_from_here(&self) -> PathBuf {
        self.process.command.path(&self.file)
    }

    pub(super) fn uses_file(&self, file: &Path) -> bool {
        self.process.command.names(&self.file, file)
    }

    /// What its configuration file says now. All settings are defaults if that cannot be read.
    pub(super) fn settings(&self) -> Config {
        Config::valid_part(&self.file, &self.text().unwrap_or_default(), &[])
    }

    pub(super) fn text(&self) -> anyhow::Result<String> {
        let file = self.config_from_here();
        anyhow::ensure!(!file.exists() || file.is_file(), "{} is not a regular file", self.file);
        read_text(&file)
    }

    /// The jar with the server's classes.
    pub(super) fn jar(&self) -> Option<PathBuf> {
        let is_servers = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            name == "zookeeper.jar" || ApacheRelease::of_jar(&name).is_some()
        };
        self.process.open_files().into_iter().map(|open| open.name).find(is_servers)
    }
}

pub(super) fn is_main_class(word: &str) -> bool {
    word.starts_with("org.apache.") && MAIN_CLASSES.iter().any(|end| word.ends_with(end))
}

/// From where Apache's options are known.
#[derive(Debug, Default)]
pub(super) enum Evidence {
    /// The server runs, and shows them.
    Process(Box<RunningApache>),
    /// Debian's service is stopped, and takes them only from files that the check has read.
    DebianPackage,
    /// Apache may have any. Options in the files beside the configuration are only hints.
    #[default]
    Unseen,
}

/// How an Apache server is started.
#[derive(Debug, Default)]
pub(super) struct ApacheLaunch {
    pub(super) evidence: Evidence,
    pub(super) jvm: JvmOptions,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) directory: Option<PathBuf>,
    /// Where the options were found, for the report.
    pub(super) sources: Vec<String>,
    /// The name of its own systemd unit.
    pub(super) unit: Option<String>,
    /// Options that are in its files, but not in effect.
    pub(super) unused: Vec<String>,
}

impl ApacheLaunch {
    pub(super) fn running(&self) -> Option<&RunningApache> {
        match &self.evidence {
            Evidence::Process(server) => Some(server),
            Evidence::DebianPackage | Evidence::Unseen => None,
        }
    }

    pub(super) const fn is_seen(&self) -> bool {
        !matches!(self.evidence, Evidence::Unseen)
    }

    pub(super) fn of_process(server: RunningApache, units: &[ServiceUnit]) -> Self {
        let RunningProcess { id, command, is_readable } = &server.process;
        let mut jvm = JvmOptions::of_jvm(&server.arguments, &|name| command.variable(name), &|file| command.path(file));
        if !is_readable {
            jvm.unreadable.push(format!("only root and its own user can read the environment of process {id}"));
        }
        for file in &jvm.files {
            if server.process.started_before_edit_of(file) {
                let name = file.file_name().unwrap_or_default().display();
                jvm.unreadable.push(format!("the options in {name} have changed since Apache started"));
            }
        }
        let mut unused = Self::from_files_beside(&server.config_from_here()).jvm.options;
        unused.retain(|option| !jvm.options.contains(option));
        Self {
            jvm,
            variables: command.variables.clone(),
            directory: command.directory.clone(),
            sources: vec![format!("the running server, process {id}")],
            unit: server.process.service().filter(|name| is_own_unit(name, units)),
            unused,
            evidence: Evidence::Process(Box::new(server)),
        }
    }

    pub(super) fn stopped(config: &Path, units: &[ServiceUnit]) -> Self {
        Self::of_debian_package(config, units).unwrap_or_else(|| Self::from_files_beside(config))
    }

    /// `None` unless Debian's unchanged script is all that starts Apache with `config`, and its files only assign variables.
    fn of_debian_package(config: &Path, units: &[ServiceUnit]) -> Option<Self> {
        let is_added = |unit: &ServiceUnit| {
            let command = unit.command();
            if unit.name == DEBIAN_UNIT {
                command.words != [DEBIAN_SCRIPT, "start"] || !command.variables.is_empty()
            } else {
                starts_apache(&command)
            }
        };
        if !has_debians_script() || units.iter().any(is_added) {
            return None;
        }
        let shell = ShellVariables::read(DEBIAN_FILES.map(PathBuf::from), BTreeMap::new());
        let value = |name: &str| shell.variables.get(name).map_or("", String::as_str);
        let is_plain_java = file_name(value("JAVA")) == "java" && is_main_class(value("ZOOMAIN"));
        if !shell.unreadable.is_empty() || !is_plain_java || !is_same_file(Path::new(value("ZOOCFG")), config) {
            return None;
        }
        let jvm = JvmOptions::of_script_at(&["JAVA_OPTS"], &|name| shell.variables.get(name).cloned(), &|file| {
            Path::new("/").join(file)
        });
        let mut unused = Self::from_files_beside(config).jvm.options;
        unused.retain(|option| !jvm.options.contains(option));
        Some(Self {
            evidence: Evidence::DebianPackage,
            jvm,
            variables: shell.variables,
            directory: Some("/".into()),
            sources: shell.sources,
            unit: Some(DEBIAN_UNIT.to_owned()),
            unused,
        })
    }

    /// What the plain assignments in Debian's and Apache's shell files suggest.
    fn from_files_beside(config: &Path) -> Self {
        let mut files: Vec<_> =
            ["environment"].into_iter().chain(FILES).map(|name| config.with_file_name(name)).collect();
        if is_same_file(config, Path::new(DEBIAN_CONFIG)) {
            files.extend(DEBIAN_FILES.last().map(PathBuf::from));
        }
        let shell = ShellVariables::read(files, BTreeMap::new());
        let variable = |name: &str| shell.variables.get(name).cloned();
        let locate = |file: &str| config.with_file_name(file);
        let debians = JvmOptions::of_script_at(&["JAVA_OPTS"], &variable, &locate);
        let options = [debians.options, server_options(&variable, &locate).options].concat();
        let jvm = JvmOptions { options, ..JvmOptions::default() };
        Self { jvm, variables: shell.variables, sources: shell.sources, ..Self::default() }
    }
}

/// Whether the package `zookeeperd` has installed its script, and nobody has edited that.
pub(super) fn has_debians_script() -> bool {
    let (Ok(script), Ok(packages)) = (fs::read(DEBIAN_SCRIPT), fs::read("/var/lib/dpkg/status")) else { return false };
    let sum: String = Md5::digest(script).iter().map(|byte| format!("{byte:02x}")).collect();
    String::from_utf8_lossy(&packages).contains(&format!("\n {DEBIAN_SCRIPT} {sum}"))
}
