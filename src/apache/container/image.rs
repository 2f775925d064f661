//! Detects which image the environment variables were written for, converts them with that image's module, and reports unknown
//! variables.

use std::fs;

use super::variables::{ContainerConfig, Variables, is_link};
use super::{bitnami, confluent, official};

/// The image whose variables are set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Image {
    Official,
    Bitnami,
    Confluent,
}

impl Image {
    /// Detects the image from the variables that are set.
    pub(super) fn of(variables: &Variables) -> Self {
        if variables.all.keys().any(|name| bitnami::is_own(name)) || bitnami::has_own_servers(variables) {
            Self::Bitnami
        } else if variables.get("ZOO_MY_ID").is_none()
            && variables.get("ZOO_SERVERS").is_none()
            && confluent::are_set(variables)
        {
            Self::Confluent
        } else {
            Self::Official
        }
    }

    /// The image's data and transaction log directories, where users mount volumes.
    pub(super) const fn directories(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::Official => ("/data", Some("/datalog")),
            Self::Bitnami => ("/bitnami/zookeeper/data", None),
            Self::Confluent => ("/var/lib/zookeeper/data", Some("/var/lib/zookeeper/log")),
        }
    }
}

/// Converts the variables to a configuration.
///
/// # Errors
/// If a security-related variable is unknown, or asks for something that zkd cannot do.
pub(super) fn container_config(variables: &mut Variables) -> Result<ContainerConfig, String> {
    read_files(variables)?;
    let image = Image::of(variables);
    let mut settings = match image {
        Image::Official => official::container_config(variables),
        Image::Bitnami => bitnami::container_config(variables)?,
        Image::Confluent => confluent::container_config(variables)?,
    };
    for (name, value) in &variables.all {
        let is_known = match name.split_once('_').map(|(prefix, _)| prefix) {
            Some("ZOO") => official::knows(name) || image == Image::Bitnami && bitnami::knows(name),
            Some("ZOOKEEPER") => image == Image::Confluent && confluent::knows(name),
            _ => true,
        };
        let is_known = is_known || is_link(name, value) || OF_OTHER_PROGRAMS.contains(&name.as_str());
        if !is_known && protects(name, value) {
            return Err(format!(
                "{name} looks like a security setting, but zkd does not know this variable, so the server is not started; remove it; {UNKNOWN}"
            ));
        }
        if !is_known && !value.is_empty() {
            settings.warnings.push(format!("{name} has no effect, because zkd does not know this variable; {UNKNOWN}"));
        }
    }
    Ok(settings)
}

/// Replaces each variable `NAME_FILE` by `NAME` with the content of that file. This is how containers receive secrets.
fn read_files(variables: &mut Variables) -> Result<(), String> {
    let named: Vec<_> =
        variables.all.iter().filter_map(|(name, file)| Some((name.strip_suffix("_FILE")?, file))).collect();
    let named = named.into_iter().filter(|(name, file)| bitnami::knows(name) && !file.is_empty());
    let named: Vec<_> = named.map(|(name, file)| (name.to_owned(), file.clone())).collect();
    for (name, file) in named {
        let text = fs::read_to_string(&file).map_err(|error| format!("{name}_FILE: read {file}: {error}"))?;
        variables.all.remove(&format!("{name}_FILE"));
        variables.all.insert(name, text.trim_end_matches('\n').to_owned());
    }
    Ok(())
}

/// Variables for other programs: Kafka's image uses one to log in, and scripts use the others.
const OF_OTHER_PROGRAMS: [&str; 3] = ["ZOOKEEPER_HOME", "ZOOKEEPER_SASL_ENABLED", "ZOOKEEPER_VERSION"];

const UNKNOWN: &str =
    "to change a setting of zoo.cfg, add KEY=VALUE to ZOO_CFG_EXTRA, or mount a zoo.cfg at /conf/zoo.cfg";

/// Whether a variable appears to enable authentication, encryption or access control.
fn protects(name: &str, value: &str) -> bool {
    const WORDS: [&str; 8] = ["AUTH", "TLS", "SSL", "SASL", "PASSWORD", "SECURE", "ACL", "KERBEROS"];
    let is_off = value.is_empty() || ["0", "no", "false", "none"].iter().any(|no| value.eq_ignore_ascii_case(no));
    !is_off && WORDS.iter().any(|word| name.contains(word))
}

/// Whether a line of zoo.cfg enables authentication or encryption.
pub(super) fn line_protects(line: &str) -> bool {
    const KEYS: [&str; 8] = [
        "authProvider.",
        "java.security.auth.login.config",
        "quorum.auth.",
        "secureClientPort",
        "sessionRequireClientSASLAuth",
        "ssl.clientAuth",
        "ssl.quorum.clientAuth",
        "sslQuorum",
    ];
    let value = line.split_once('=').map_or("", |(_, value)| value);
    !["false", "none"].contains(&value) && KEYS.iter().any(|key| line.starts_with(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container_config(all: &[(&str, &str)]) -> Result<ContainerConfig, String> {
        super::container_config(&mut Variables::of(all))
    }

    #[test]
    fn the_image_is_recognised_by_its_variables() {
        let image = |all: &[(&str, &str)]| Image::of(&Variables::of(all));
        assert_eq!(image(&[("PATH", "/bin"), ("ZOO_TICK_TIME", "5")]), Image::Official);
        assert_eq!(image(&[("ALLOW_ANONYMOUS_LOGIN", "yes")]), Image::Bitnami);
        assert_eq!(image(&[("ZOO_SERVERS", "a:2888:3888,b:2888:3888")]), Image::Bitnami);
        assert_eq!(image(&[("ZOO_SERVERS", "server.1=a:2888:3888;2181")]), Image::Official);
        assert_eq!(image(&[("ZOOKEEPER_CLIENT_PORT", "2181")]), Image::Confluent);
        assert_eq!(image(&[("ZOOKEEPER_CLIENT_PORT", "2181"), ("ZOO_MY_ID", "1")]), Image::Official);
        assert_eq!(image(&[("ZOOKEEPER_CLIENT_PORT", "tcp://10.0.0.1:2181")]), Image::Official, "a link to a service");
    }

    #[test]
    fn unknown_variables_that_may_protect_the_server_are_refused() {
        for name in ["ZOO_KERBEROS_REALM", "ZOOKEEPER_SSL_SOMETHING", "ZOO_MY_PASSWORD"] {
            assert!(container_config(&[(name, "x")]).expect_err(name).starts_with(name));
            assert!(container_config(&[(name, "false")]).is_ok());
        }
        assert!(
            container_config(&[("ZOO_COLOUR", "red")]).expect("no harm").warnings[0]
                .starts_with("ZOO_COLOUR has no effect")
        );
        let links = [("ZOOKEEPER_SERVICE_HOST", "10.0.0.1"), ("ZOOKEEPER_PORT_2181_TCP_ADDR", "10.0.0.1")];
        assert_eq!(container_config(&links).expect("no harm").warnings, Vec::<String>::new());
    }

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
}
