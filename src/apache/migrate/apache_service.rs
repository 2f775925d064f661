//! Finds the systemd service that starts an Apache server, and the services that depend on it.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::apache_launch::{DEBIAN_CONFIG, DEBIAN_UNIT, is_main_class};
use super::processes::{Invocation, file_name, is_same_file};
use super::units::ServiceUnit;
use super::zkd_launch::is_zkd;

/// Directives with which a unit starts another one, or stops with it.
pub(super) const DEPENDENCIES: [&str; 4] = ["Requires", "Wants", "BindsTo", "PartOf"];
/// A wrapper around Apache's script is shorter.
const SCRIPT_BYTES_MAX: u64 = 64 << 10;

/// Whether a service's command starts an Apache server, itself or through a script of the operator.
pub(super) fn starts_apache(command: &Invocation) -> bool {
    if is_zkd(command) {
        return false;
    }
    let names_start = |text: &str| {
        let mut words = text.split(|c: char| c.is_whitespace() || "\"'".contains(c));
        words.any(|word| {
            let name = file_name(word);
            is_main_class(word) || name == "zkServer.sh" || name.starts_with("zookeeper-server-start")
        })
    };
    let scripts = command.words.iter().filter_map(|word| script_text(&command.path(word)));
    command.words.iter().cloned().chain(scripts).any(|text| names_start(&text))
}

fn script_text(file: &Path) -> Option<String> {
    if file.metadata().ok().is_none_or(|found| !found.is_file() || found.len() > SCRIPT_BYTES_MAX) {
        return None;
    }
    let mut text = String::new();
    File::open(file).and_then(|mut file| file.read_to_string(&mut text)).ok()?;
    text.starts_with("#!").then_some(text)
}

/// Whether to stop the service in which Apache runs means to stop Apache, and nothing else.
pub(super) fn is_own_unit(name: &str, units: &[ServiceUnit]) -> bool {
    let lower_case = name.to_ascii_lowercase();
    if lower_case.contains("zookeeper") || lower_case.starts_with("zk") {
        return true;
    }
    name != "rc-local.service" && units.iter().any(|unit| unit.name == name && starts_apache(&unit.command()))
}

/// The service that would start Apache with this file.
pub(super) fn service_of_file<'a>(file: &Path, units: &'a [ServiceUnit]) -> Option<&'a ServiceUnit> {
    let name = file.file_name()?;
    units.iter().find(|unit| {
        let command = unit.command();
        let is_file_or_its_directory =
            |word: &String| command.names(word, file) || command.names(Path::new(word).join(name), file);
        let is_script_beside = |word: &String| {
            file_name(word) == "zkServer.sh" && command.names(Path::new(word).with_file_name("../conf/zoo.cfg"), file)
        };
        let is_named = command.words.iter().any(|word| is_file_or_its_directory(word) || is_script_beside(word));
        let is_debians = unit.name == DEBIAN_UNIT && is_same_file(Path::new(DEBIAN_CONFIG), file);
        is_debians || is_named && starts_apache(&command)
    })
}

/// The services that stop with the unit `name`, or start it.
pub(super) fn dependants<'a>(name: &'a str, units: &'a [ServiceUnit]) -> impl Iterator<Item = &'a ServiceUnit> {
    let depends =
        move |unit: &ServiceUnit| DEPENDENCIES.iter().any(|key| unit.list(key).iter().any(|other| other == name));
    units.iter().filter(move |unit| depends(unit) && !is_zkd(&unit.command()))
}

/// The files in which those services name that unit.
pub(super) fn files_of_dependants(name: &str, units: &[ServiceUnit]) -> Vec<PathBuf> {
    let mut files: Vec<_> = dependants(name, units).flat_map(|unit| unit.files.clone()).collect();
    files.retain(|file| std::fs::read_to_string(file).is_ok_and(|text| text.contains(name)));
    files.sort();
    files.dedup();
    files
}
