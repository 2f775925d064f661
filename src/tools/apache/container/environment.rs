//! Divides a container's variables into those that its image reads and those that it ignores.

use std::fs;
use std::process::Command;

use super::image::{Image, Tag};
use super::variables::{ContainerConfig, Variables, is_link};
use super::{bitnami, confluent, official};

/// The variables for the official image's directories, with their defaults. The default tag reads them beside any image's variables.
const DIRECTORIES: [(&str, &str); 4] =
    [("ZOO_CONF_DIR", "/conf"), ("ZOO_DATA_DIR", "/data"), ("ZOO_DATA_LOG_DIR", "/datalog"), ("ZOO_LOG_DIR", "/logs")];
/// The variables from which zkServer.sh takes options for the JVM.
const SCRIPT_FLAGS: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];
/// Variables for other programs: Kafka's image uses one to log in, and scripts use the others.
const OF_OTHER_PROGRAMS: [&str; 3] = ["ZOOKEEPER_HOME", "ZOOKEEPER_SASL_ENABLED", "ZOOKEEPER_VERSION"];

pub(super) struct Environment {
    pub(super) tag: Tag,
    /// The image whose variables are read.
    pub(super) image: Image,
    /// All variables but those in `ignored`.
    pub(super) variables: Variables,
    /// The variables that look like settings of a ZooKeeper server, but that this image does not read.
    pub(super) ignored: Variables,
}

impl Environment {
    pub(super) fn read() -> anyhow::Result<Self> {
        Self::of(Variables::from_environment()).map_err(anyhow::Error::msg)
    }

    pub(super) fn of(mut all: Variables) -> Result<Self, String> {
        let tag = Tag::of(&all)?;
        if matches!(tag, Tag::Default | Tag::Of(Image::Bitnami)) {
            read_files(&mut all)?;
        }
        let image = match tag {
            Tag::Default => Image::of(&all),
            Tag::Of(image) => image,
        };
        let mut this = Self { tag, image, variables: Variables::default(), ignored: Variables::default() };
        for (name, value) in all.all {
            if is_setting(&name, &value) && !this.reads(&name) {
                this.ignored.all.insert(name, value);
            } else {
                this.variables.all.insert(name, value);
            }
        }
        Ok(this)
    }

    pub(super) fn reads(&self, name: &str) -> bool {
        let is_default = self.tag == Tag::Default;
        if is_default && DIRECTORIES.iter().any(|(directory, _)| *directory == name) {
            return true;
        }
        if SCRIPT_FLAGS.contains(&name) {
            return self.tag != Tag::Of(Image::Confluent);
        }
        match self.image {
            Image::Official => official::reads(name),
            Image::Bitnami => bitnami::reads(name) || is_default && bitnami::is_extension(name),
            Image::Confluent => confluent::reads(name) || is_default && confluent::is_extension(name),
        }
    }

    /// The value of one of the official image's variables for directories, or its default.
    pub(super) fn official_directory(&self, name: &str) -> &str {
        if let Some(value) = self.variables.all.get(name) {
            return value;
        }
        DIRECTORIES.iter().find(|(directory, _)| *directory == name).map_or("", |(_, default)| default)
    }

    /// Converts the variables to a configuration.
    ///
    /// # Errors
    /// If they are incomplete, or ask for something that zkd cannot do.
    pub(super) fn container_config(&self) -> Result<ContainerConfig, String> {
        match self.image {
            Image::Official => Ok(official::container_config(&self.variables)),
            Image::Bitnami => bitnami::container_config(&self.variables, self.tag),
            Image::Confluent => confluent::container_config(&self.variables),
        }
    }

    /// Gives zkServer.sh the options that the image's JVM would get, and no others.
    pub(super) fn pass_jvm_flags(&self, command: &mut Command) {
        for name in SCRIPT_FLAGS {
            if !self.reads(name) {
                command.env_remove(name);
            }
        }
        let mut flags = Vec::from_iter(self.variables.get("JVMFLAGS"));
        flags.extend(confluent::FLAGS.iter().filter_map(|name| self.variables.get(name)));
        if !flags.is_empty() {
            command.env("JVMFLAGS", flags.join(" "));
        }
    }
}

/// Whether the user may have meant this variable for the server.
fn is_setting(name: &str, value: &str) -> bool {
    if SCRIPT_FLAGS.contains(&name) || confluent::FLAGS.contains(&name) || name == "ALLOW_ANONYMOUS_LOGIN" {
        return true;
    }
    let has_prefix = name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_");
    has_prefix && !is_link(name, value) && !OF_OTHER_PROGRAMS.contains(&name)
}

/// Replaces each of Bitnami's variables `NAME_FILE` by `NAME` with the content of that file. This is how containers receive secrets.
fn read_files(variables: &mut Variables) -> Result<(), String> {
    for (variable, file) in variables.all.clone() {
        let Some(name) = variable.strip_suffix("_FILE") else { continue };
        let is_known = bitnami::reads(name) || bitnami::is_extension(name) || name == "JVMFLAGS";
        if !is_known || file.is_empty() {
            continue;
        }
        let text = fs::read_to_string(&file).map_err(|error| format!("{variable}: read {file}: {error}"))?;
        variables.all.remove(&variable);
        variables.all.insert(name.to_owned(), text.trim_end_matches('\n').to_owned());
    }
    Ok(())
}

/// The configuration for these variables, with the warnings about those that are ignored.
#[cfg(test)]
pub(super) fn container_config(all: &[(&str, &str)]) -> Result<ContainerConfig, String> {
    let environment = Environment::of(Variables::of(all))?;
    let warnings = super::ignored::check(&environment).map_err(|error| error.to_string())?;
    let mut settings = environment.container_config()?;
    settings.warnings.extend(warnings);
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_read_from_files() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, "s3cret\n").expect("written");
        let path = file.path().display().to_string();
        let set = [("ZOO_ENABLE_AUTH", "yes"), ("ZOO_SERVER_USERS", "app"), ("ZOO_SERVER_PASSWORDS_FILE", &path)];
        assert!(container_config(&set).expect("good").logins.expect("passwords").contains("\"s3cret\""));
        let missing = [("ZOO_ENABLE_AUTH", "yes"), ("ZOO_SERVER_PASSWORDS_FILE", "/nowhere/x")];
        assert!(
            container_config(&missing).expect_err("refused").starts_with("ZOO_SERVER_PASSWORDS_FILE: read /nowhere/x")
        );
    }

    #[test]
    fn each_tag_passes_on_the_jvm_options_of_its_image() {
        let flags = |tag: &str| {
            let set = [
                (Tag::VARIABLE, tag),
                ("ZOOKEEPER_CLIENT_PORT", "2181"),
                ("JVMFLAGS", "-Da=1"),
                ("EXTRA_ARGS", "-Dc=3"),
                ("KAFKA_OPTS", "-Db=2"),
            ];
            let mut command = Command::new("zkServer.sh");
            Environment::of(Variables::of(&set)).expect("valid").pass_jvm_flags(&mut command);
            let (_, value) = command.get_envs().find(|(name, _)| *name == "JVMFLAGS").expect("set");
            value.expect("not removed").to_owned()
        };
        assert_eq!(flags("default"), "-Da=1 -Db=2 -Dc=3");
        assert_eq!(flags("confluent"), "-Db=2 -Dc=3");
        assert_eq!(flags("official"), "-Da=1");
    }
}
