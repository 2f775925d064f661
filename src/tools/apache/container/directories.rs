//! Chooses the directories for snapshots and transaction logs.

use std::path::{Path, PathBuf};

use zkd_io::disk::VERSION_DIR;

use super::environment::Environment;
use super::image::{Image, Tag};
use super::mounts::{Mounts, Storage};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Directories {
    pub(super) data: PathBuf,
    /// `None` if the logs are in `data`.
    pub(super) log: Option<PathBuf>,
}

impl Directories {
    pub(super) fn of(environment: &Environment, mounts: &Mounts) -> Self {
        let official = Self {
            data: environment.official_directory("ZOO_DATA_DIR").into(),
            log: not_empty(environment.official_directory("ZOO_DATA_LOG_DIR")),
        };
        let mut own = Self::usual(environment.image);
        match (environment.tag, environment.image) {
            (_, Image::Official) => official,
            (Tag::Of(_), Image::Confluent) => own,
            (Tag::Of(_), Image::Bitnami) => {
                own.log = environment.variables.get("ZOO_DATA_LOG_DIR").map(PathBuf::from);
                own
            }
            (Tag::Default, _) => own.overridden_by(official).with_confluent_variables(environment, mounts),
        }
    }

    pub(super) fn usual(image: Image) -> Self {
        Self { data: image.data_dir().into(), log: image.log_dir().map(PathBuf::from) }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(self.data.as_path()).chain(self.log.as_deref())
    }

    /// The default tag always has the official image's variables, so only a changed one applies. And the first releases wrote to
    /// /data whichever variables were set, so a database there stays in use.
    fn overridden_by(mut self, official: Self) -> Self {
        let usual = Self::usual(Image::Official);
        // With another ZOO_DATA_DIR, the database can also be the result of the rules below, with its logs elsewhere.
        let is_official = official.data == usual.data || official.all().all(was_used);
        if is_official && was_used(&official.data) {
            return official;
        }
        if official.data != usual.data {
            self.data = official.data;
        }
        if official.log != usual.log {
            self.log = official.log;
        }
        self
    }

    /// Confluent's image ignores these two variables, but zkd 0.4.0 did not. So the data or the volumes decide.
    fn with_confluent_variables(self, environment: &Environment, mounts: &Mounts) -> Self {
        let data = environment.variables.get("ZOOKEEPER_DATA_DIR").map(PathBuf::from);
        let log = environment.variables.get("ZOOKEEPER_DATA_LOG_DIR").map(PathBuf::from);
        let named = Self { data: data.unwrap_or_else(|| self.data.clone()), log: log.or_else(|| self.log.clone()) };
        if named.all().all(was_used) {
            return named;
        }
        if was_used(&self.data) {
            return self;
        }
        let is_stored = |directories: &Self| directories.all().all(|dir| mounts.storage(dir) == Storage::Volume);
        let has_volume = mounts.storage(&self.data) == Storage::Volume;
        if has_volume && !is_stored(&named) { self } else { named }
    }
}

/// Whether a server has run with this directory.
pub(super) fn was_used(dir: &Path) -> bool {
    dir.join(VERSION_DIR).exists()
}

fn not_empty(dir: &str) -> Option<PathBuf> {
    if dir.is_empty() { None } else { Some(dir.into()) }
}
