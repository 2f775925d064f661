//! Names the variables that an image ignores, and refuses to start if they leave the members or a login in doubt.

use anyhow::bail;

use super::config_files::JAAS_KEY;
use super::environment::Environment;
use super::image::{Image, Tag};
use super::{bitnami, confluent, logins, official};

/// Returns a warning for each ignored variable.
///
/// # Errors
/// If the server must not start without one of them.
pub(super) fn check(environment: &Environment) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for (name, value) in &environment.ignored.all {
        if value.is_empty() {
            continue;
        }
        let reason = reason(environment, name);
        if demands_login(environment, name, value) {
            bail!(
                "{name} requires authentication, but it would have no effect, so the server is not started; {reason}"
            );
        }
        // A tag knows that its image has ignored the variable too. The default tag cannot know which image it replaces.
        if environment.tag == Tag::Default {
            if looks_protective(name, value) || names_confluent_logins(environment, name, value) {
                bail!(
                    "{name} looks like a security setting, but it would have no effect, so the server is not started; {reason}"
                );
            }
            if names_other_members(environment, name, value) {
                bail!(
                    "{name} names the members of an ensemble, but it would have no effect, so the server is not started; {reason}"
                );
            }
        }
        warnings.push(format!("{name} has no effect; {reason}"));
    }
    Ok(warnings)
}

/// Why a variable is ignored, and what the user can do.
fn reason(environment: &Environment, name: &str) -> String {
    let own = environment.image;
    let owner = Image::ALL.into_iter().find(|image| *image != own && belongs_to(*image, name));
    let how = match own {
        Image::Official => "add KEY=VALUE to ZOO_CFG_EXTRA",
        Image::Bitnami => "set ZOO_CFG_key=VALUE",
        Image::Confluent => "add -Dzookeeper.KEY=VALUE to KAFKA_OPTS",
    };
    match (environment.tag, owner) {
        (Tag::Default, Some(owner)) => {
            format!(
                "it is for {}, but zkd reads the variables of {} here; {}; {}",
                owner.name(),
                own.name(),
                owner.advice(),
                own.advice()
            )
        }
        (Tag::Default, None) => format!("zkd does not know this variable; remove it; to change a setting, {how}"),
        (Tag::Of(_), Some(owner)) => {
            format!("{} does not read it either; {}; otherwise remove it, and {how}", own.name(), owner.advice())
        }
        (Tag::Of(_), None) => format!("{} does not read it either; remove it; to change a setting, {how}", own.name()),
    }
}

fn belongs_to(image: Image, name: &str) -> bool {
    match image {
        Image::Official => official::reads(name),
        Image::Bitnami => bitnami::reads(name),
        Image::Confluent => confluent::reads(name) || confluent::is_extension(name),
    }
}

fn demands_login(environment: &Environment, name: &str, value: &str) -> bool {
    if ["ZOO_ENABLE_AUTH", "ZOO_ENABLE_QUORUM_AUTH"].contains(&name) {
        return environment.ignored.is_yes(name);
    }
    // Files often have a setting twice: in a variable that was tried in vain, and in one that works.
    let read: Vec<_> = environment.variables.all.iter().map(|(name, value)| format!("{name}={value}")).collect();
    logins::dropped_demand(&format!("{name}={value}"), &read.join("\n")).is_some()
}

/// Whether a variable appears to enable authentication, encryption or access control.
fn looks_protective(name: &str, value: &str) -> bool {
    const WORDS: [&str; 8] = ["AUTH", "TLS", "SSL", "SASL", "PASSWORD", "SECURE", "ACL", "KERBEROS"];
    let is_off = ["0", "no", "false", "none"].iter().any(|no| value.eq_ignore_ascii_case(no));
    !is_off && WORDS.iter().any(|word| name.contains(word))
}

/// Whether Kafka's options name a JAAS configuration, and other variables for Confluent's image suggest that they are meant.
fn names_confluent_logins(environment: &Environment, name: &str, value: &str) -> bool {
    confluent::FLAGS.contains(&name) && value.contains(JAAS_KEY) && confluent::are_set(&environment.ignored)
}

/// Whether a variable lists an ensemble, and `ZOO_SERVERS` does not list the same hosts.
fn names_other_members(environment: &Environment, name: &str, value: &str) -> bool {
    // If ZOO_SERVERS is set, the default tag always reads it.
    if name != "ZOOKEEPER_SERVERS" {
        return false;
    }
    let ignored = hosts(value);
    ignored.len() > 1 && ignored != hosts(environment.variables.get("ZOO_SERVERS").unwrap_or_default())
}

/// The hosts in any image's list of servers.
fn hosts(list: &str) -> Vec<&str> {
    let mut hosts = Vec::new();
    for item in list.split([';', ',', ' ', '\n']) {
        let address = item.rsplit('=').next().unwrap_or_default();
        // A client port, with or without an address, has fewer colons.
        if address.matches(':').count() >= 2 {
            hosts.extend(address.split(':').next());
        }
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::super::environment::container_config;

    const PORT: (&str, &str) = ("ZOOKEEPER_CLIENT_PORT", "2181");
    const OPEN: (&str, &str) = ("ALLOW_ANONYMOUS_LOGIN", "yes");
    const CONFLUENT: (&str, &str) = ("ZKD_IMAGE", "confluent");
    const DEMAND: &str = "-Dzookeeper.sessionRequireClientSASLAuth=true";

    fn refusal(all: &[(&str, &str)]) -> String {
        container_config(all).expect_err("refused")
    }

    /// The names of the variables that cause a warning.
    fn ignored(all: &[(&str, &str)]) -> Vec<String> {
        let warnings = container_config(all).expect("started").warnings;
        warnings.iter().map(|text| text.split_once(" has no effect").expect("a name").0.to_owned()).collect()
    }

    #[test]
    fn the_default_tag_refuses_unknown_variables_that_may_protect_the_server() {
        for name in ["ZOO_KERBEROS_REALM", "ZOOKEEPER_SSL_SOMETHING", "ZOO_MY_PASSWORD"] {
            assert!(refusal(&[(name, "x")]).starts_with(name));
            assert_eq!(ignored(&[(name, "false")]), [name]);
        }
        assert_eq!(ignored(&[("ZOO_COLOUR", "red")]), ["ZOO_COLOUR"]);
        let links = [("ZOOKEEPER_SERVICE_HOST", "10.0.0.1"), ("ZOOKEEPER_PORT_2181_TCP_ADDR", "10.0.0.1")];
        assert_eq!(ignored(&links), [""; 0]);
    }

    #[test]
    fn the_default_tag_refuses_if_the_members_are_in_doubt() {
        let members = ("ZOOKEEPER_SERVERS", "a:2888:3888;b:2888:3888");
        for stray in [OPEN, ("ZOO_MY_ID", "1"), ("ZOO_SERVERS", "server.1=c:2888:3888;2181")] {
            let text = refusal(&[members, stray]);
            assert!(text.starts_with("ZOOKEEPER_SERVERS names the members") && text.contains("-confluent"), "{text}");
        }
        let same = ("ZOO_SERVERS", "server.1=a:2888:3888;2181 server.2=b:2888:3888;0.0.0.0:2181");
        assert_eq!(ignored(&[members, same]), ["ZOOKEEPER_SERVERS"]);
        assert_eq!(ignored(&[("ZOOKEEPER_SERVERS", "a:2888:3888"), OPEN]), ["ZOOKEEPER_SERVERS"]);
    }

    #[test]
    fn the_default_tag_refuses_if_the_passwords_are_in_doubt() {
        let passwords = ("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas.conf");
        assert!(refusal(&[PORT, OPEN, passwords]).starts_with("KAFKA_OPTS looks like a security setting"));
        assert_eq!(ignored(&[OPEN, passwords]), ["KAFKA_OPTS"]);
    }

    #[test]
    fn no_tag_drops_the_demand_for_a_login() {
        for all in [
            [PORT, OPEN, ("KAFKA_OPTS", DEMAND)],
            [PORT, ("ZOO_MY_ID", "1"), ("EXTRA_ARGS", DEMAND)],
            [PORT, CONFLUENT, ("JVMFLAGS", DEMAND)],
            [PORT, CONFLUENT, ("ZOO_ENABLE_AUTH", "yes")],
            [PORT, CONFLUENT, ("ZOOKEEPER_ENFORCE_AUTH_ENABLED", "true")],
        ] {
            assert!(refusal(&all).starts_with(&format!("{} requires authentication", all[2].0)), "{all:?}");
        }
        assert_eq!(ignored(&[OPEN, ("KAFKA_OPTS", "-Xmx1g")]), ["KAFKA_OPTS"]);
        assert_eq!(ignored(&[PORT, CONFLUENT, ("JVMFLAGS", DEMAND), ("KAFKA_OPTS", DEMAND)]), ["JVMFLAGS"]);
    }

    #[test]
    fn a_tag_names_what_its_image_does_not_read() {
        let mixed = |tag: &str| {
            let data_dir = ("ZOOKEEPER_DATA_DIR", "/d");
            ignored(&[("ZKD_IMAGE", tag), PORT, OPEN, data_dir, ("ZOO_MY_ID", "1"), ("ZOO_TICK_TIME", "9")]).join(" ")
        };
        assert_eq!(mixed("official"), "ALLOW_ANONYMOUS_LOGIN ZOOKEEPER_CLIENT_PORT ZOOKEEPER_DATA_DIR");
        assert_eq!(mixed("bitnami"), "ZOOKEEPER_CLIENT_PORT ZOOKEEPER_DATA_DIR ZOO_MY_ID");
        assert_eq!(mixed("confluent"), "ALLOW_ANONYMOUS_LOGIN ZOOKEEPER_DATA_DIR ZOO_MY_ID ZOO_TICK_TIME");
        let without_effect = ("ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME", "sasl");
        assert_eq!(ignored(&[PORT, CONFLUENT, without_effect]), [without_effect.0]);
    }
}
