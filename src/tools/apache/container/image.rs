//! The images that zkd replaces, and zkd's tags for them.

use super::variables::Variables;
use super::{bitnami, confluent};

/// An image that zkd replaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Image {
    Official,
    Bitnami,
    Confluent,
}

/// Which of zkd's images this is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tag {
    /// It accepts the variables of all three images, as long as they do not contradict each other or the volumes.
    Default,
    /// It reads only what this image reads.
    Of(Image),
}

impl Tag {
    /// The Dockerfile sets this variable in every image.
    pub(super) const VARIABLE: &str = "ZKD_IMAGE";

    pub(super) fn of(variables: &Variables) -> Result<Self, String> {
        let name = variables.get(Self::VARIABLE).unwrap_or("default");
        if name == "default" {
            return Ok(Self::Default);
        }
        match Image::ALL.into_iter().find(|image| image.tag_suffix() == name) {
            Some(image) => Ok(Self::Of(image)),
            None => Err(format!("{}: expected default, official, bitnami or confluent, found {name}", Self::VARIABLE)),
        }
    }
}

impl Image {
    pub(super) const ALL: [Self; 3] = [Self::Official, Self::Bitnami, Self::Confluent];

    /// The image whose variables the default tag reads. The order is that of earlier releases, so that their data are found.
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

    /// Its name in messages.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Official => "the official image",
            Self::Bitnami => "Bitnami's image",
            Self::Confluent => "Confluent's image",
        }
    }

    const fn tag_suffix(self) -> &'static str {
        match self {
            Self::Official => "official",
            Self::Bitnami => "bitnami",
            Self::Confluent => "confluent",
        }
    }

    /// Tells the user which tag replaces this image.
    pub(super) fn advice(self) -> String {
        format!("to replace {}, use the tag {}-{}", self.name(), env!("CARGO_PKG_VERSION"), self.tag_suffix())
    }

    pub(super) const fn data_dir(self) -> &'static str {
        match self {
            Self::Official => "/data",
            Self::Bitnami => "/bitnami/zookeeper/data",
            Self::Confluent => "/var/lib/zookeeper/data",
        }
    }

    /// The directory of the transaction logs, if they have one of their own.
    pub(super) const fn log_dir(self) -> Option<&'static str> {
        match self {
            Self::Official => Some("/datalog"),
            Self::Bitnami => None,
            Self::Confluent => Some("/var/lib/zookeeper/log"),
        }
    }

    pub(super) const fn config_file(self) -> &'static str {
        match self {
            Self::Official => "/conf/zoo.cfg",
            Self::Bitnami => "/opt/bitnami/zookeeper/conf/zoo.cfg",
            Self::Confluent => "/etc/kafka/zookeeper.properties",
        }
    }

    /// The variable for the content of `myid`.
    pub(super) const fn id_variable(self) -> &'static str {
        match self {
            Self::Official => "ZOO_MY_ID",
            Self::Bitnami => "ZOO_SERVER_ID",
            Self::Confluent => "ZOOKEEPER_SERVER_ID",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_tag_recognises_the_image_by_its_variables() {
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
    fn an_unknown_tag_is_refused() {
        let tag = |name: &str| Tag::of(&Variables::of(&[(Tag::VARIABLE, name)]));
        assert_eq!(tag("bitnami"), Ok(Tag::Of(Image::Bitnami)));
        assert_eq!(tag(""), Ok(Tag::Default));
        assert!(tag("pravega").expect_err("refused").ends_with("found pravega"));
    }
}
