//! Predicts whether zkd's service may read and write what the configuration names: by its sandbox, and by its user.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use zkd_core::config::{AcceptedLogins, Config, OwnLogin, TlsSettings};
use zkd_io::disk::access_control_list;

use super::accounts::Account;
use super::units::{ServiceUnit, unit_word};

const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
pub(super) const READ: u32 = 4;
const WRITE: u32 = 2;
pub(super) const ENTER: u32 = 1;
/// Linux follows no more links in one path.
const LINKS_MAX: usize = 40;

/// A file or directory that the server uses.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UsedPath {
    /// Without links.
    pub(super) path: PathBuf,
    /// The links on the way to it. The server must be able to see each.
    links: Vec<PathBuf>,
    is_written: bool,
}

impl UsedPath {
    pub(super) fn all(config: &Config, file: &Path) -> BTreeSet<Self> {
        let rewritten = fs::canonicalize(file).ok().filter(|_| config.reconfig && config.is_distributed());
        let written =
            [&config.data_dir, config.log_dir()].into_iter().chain(rewritten.as_deref().and_then(Path::parent));
        let stores = [&config.tls.client, &config.tls.quorum_settings, &config.prometheus.tls];
        let stores = stores.into_iter().flat_map(TlsSettings::stores);
        let stores =
            stores.flat_map(|store| [&store.location, &store.password_file]).flatten().map(|file| file.path.as_path());
        let services =
            [&config.sasl.logins, &config.sasl.quorum.accepted].into_iter().filter_map(|logins| match logins {
                Some(AcceptedLogins::Kerberos(service)) => Some(service.keytab.as_path()),
                _ => None,
            });
        let own = if let Some(OwnLogin::Kerberos(client)) = &config.sasl.quorum.own {
            client.keytab.as_deref()
        } else {
            None
        };
        let named = [&config.dynamic_file, &config.sasl.file, &config.kerberos.file, &config.quorum.oracle];
        let read =
            named.into_iter().filter_map(Option::as_deref).chain([file]).chain(stores).chain(services).chain(own);
        let mut all = BTreeSet::new();
        for dir in written {
            all.extend(Self::find(dir).map(Self::written));
            let database = dir.join("version-2");
            if database.is_symlink() {
                all.extend(Self::find(&database).map(Self::written));
            }
        }
        all.extend(read.filter_map(Self::find));
        all
    }

    /// `None` if it does not exist.
    pub(super) fn find(named: &Path) -> Option<Self> {
        let path = fs::canonicalize(named).ok()?;
        let mut links = Vec::new();
        let mut unresolved = vec![std::path::absolute(named).ok()?];
        while let Some(next) = unresolved.pop()
            && links.len() < LINKS_MAX
        {
            for link in next.ancestors().filter(|part| part.is_symlink()) {
                let directory = fs::canonicalize(link.parent()?).ok()?;
                let real = directory.join(link.file_name()?);
                if !links.contains(&real) {
                    unresolved.push(directory.join(fs::read_link(link).ok()?));
                    links.push(real);
                }
            }
        }
        Some(Self { path, links, is_written: false })
    }

    /// The links on the way, and the path itself.
    pub(super) fn places(&self) -> impl Iterator<Item = &PathBuf> {
        self.links.iter().chain([&self.path])
    }

    fn written(self) -> Self {
        Self { is_written: true, ..self }
    }

    pub(super) const fn verb(&self) -> &'static str {
        if self.is_written { "write to" } else { "read" }
    }

    /// The directives that the unit needs so that its sandbox allows this use.
    pub(super) fn sandbox_override(&self, unit: &ServiceUnit) -> Vec<String> {
        let mut lines = Vec::new();
        for place in self.places() {
            lines.extend(lines_that_show(unit, place));
        }
        if self.is_written && is_read_only(unit, &self.path) {
            lines.push(format!("ReadWritePaths={}", unit_word(&self.path.to_string_lossy())));
        }
        lines
    }

    /// The first file or directory whose permissions keep an account from this use. Root is an account like any other, because
    /// zkd's unit takes its capabilities away.
    pub(super) fn forbidden_for(&self, account: &Account) -> Option<PathBuf> {
        let lacks = |path: &Path, wanted: u32| {
            let is_denied = fs::metadata(path).is_ok_and(|file| rights(account, &file) & wanted != wanted);
            // An access control list may allow more than the mode.
            is_denied && access_control_list(path).is_none()
        };
        for place in self.places() {
            if place.ancestors().skip(1).any(|dir| lacks(dir, ENTER)) {
                return Some(place.clone());
            }
        }
        if !self.is_written {
            return lacks(&self.path, READ).then(|| self.path.clone());
        }
        let database = self.path.join("version-2");
        if let Some(dir) = [&self.path, &database].into_iter().find(|dir| lacks(dir, READ | WRITE | ENTER)) {
            return Some(dir.clone());
        }
        let files = fs::read_dir(&database).into_iter().flatten().flatten().map(|entry| entry.path());
        files.chain([self.path.join("myid")]).find(|file| lacks(file, READ))
    }
}

fn rights(account: &Account, file: &Metadata) -> u32 {
    if account.user == file.uid() {
        file.mode() >> 6
    } else if account.is_in(file.gid()) {
        file.mode() >> 3
    } else {
        file.mode()
    }
}

/// The directives without which the sandbox hides a path.
fn lines_that_show(unit: &ServiceUnit, path: &Path) -> Vec<String> {
    let is_bound = depth(unit, &["BindPaths", "BindReadOnlyPaths"], "/", path).is_some();
    let mut lines = Vec::new();
    let hides_homes = match unit.value("ProtectHome") {
        Some("read-only") => false,
        Some("tmpfs") => !is_bound,
        Some(_) | None => unit.is_on("ProtectHome"),
    };
    if hides_homes && is_below(path, &HOMES) {
        lines.push("ProtectHome=read-only".to_owned());
    }
    if unit.is_on("PrivateTmp") && is_below(path, &["/tmp", "/var/tmp"]) && !is_bound {
        lines.push("PrivateTmp=false".to_owned());
    }
    if depth(unit, &["InaccessiblePaths", "InaccessibleDirectories"], "/", path).is_some() {
        lines.push("InaccessiblePaths=".to_owned());
    }
    lines
}

/// Of the directives that cover a path, the one for the deepest directory applies.
fn is_read_only(unit: &ServiceUnit, path: &Path) -> bool {
    let is_system = match unit.value("ProtectSystem") {
        Some("strict") => !is_below(path, &["/dev"]),
        Some("full") => is_below(path, &["/usr", "/boot", "/efi", "/etc"]),
        Some(_) | None => unit.is_on("ProtectSystem") && is_below(path, &["/usr", "/boot", "/efi"]),
    };
    let is_home = unit.is_on("ProtectHome") && is_below(path, &HOMES);
    let protected = (is_system || is_home).then_some(0);
    let read_only = depth(unit, &["ReadOnlyPaths", "ReadOnlyDirectories"], "/", path).or(protected);
    let writable = depth(unit, &["ReadWritePaths", "ReadWriteDirectories", "BindPaths"], "/", path);
    let state = depth(unit, &["StateDirectory"], "/var/lib", path);
    read_only > writable.max(state)
}

fn is_below(path: &Path, dirs: &[&str]) -> bool {
    dirs.iter().any(|dir| path.starts_with(dir))
}

/// The depth of the deepest directory in these directives that contains `path`. Relative ones are below `base`.
fn depth(unit: &ServiceUnit, keys: &[&str], base: &str, path: &Path) -> Option<usize> {
    let listed = keys.iter().flat_map(|key| unit.list(key));
    let dirs = listed.filter_map(|dir| {
        let name = dir.trim_start_matches(['-', '+']).split(':').next()?;
        fs::canonicalize(Path::new(base).join(name)).ok()
    });
    dirs.filter(|dir| path.starts_with(dir)).map(|dir| dir.components().count()).max()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_override_makes_a_directory_writable() {
        let shipped = include_str!("../../../conf/zkd.service");
        let lines = |more: &str, path: &str, is_written| {
            let unit = ServiceUnit::parse("", &format!("{shipped}\n[Service]\n{more}"));
            UsedPath { path: path.into(), links: Vec::new(), is_written }.sandbox_override(&unit).join("\n")
        };
        for path in ["/var/lib/zookeeper", "/tmp/zookeeper", "/opt/zk/data", "/usrdata"] {
            assert_eq!(lines("", path, true), "", "{path}");
        }
        assert_eq!(lines("", "/usr/local/zk", true), "ReadWritePaths=/usr/local/zk");
        assert_eq!(
            lines("", "/usr/local/zk/zoo.cfg", false) + &lines("ReadWritePaths=-/usr", "/usr/local/zk", true),
            ""
        );
        assert_eq!(lines("", "/home/a b", true), "ProtectHome=read-only\nReadWritePaths=\"/home/a b\"");
        assert_eq!(lines("", "/root/jaas.conf", false), "ProtectHome=read-only");
        assert_eq!(lines("ProtectHome=no", "/home/zk", true), "");
        assert_eq!(
            lines("PrivateTmp=yes\nProtectSystem=strict", "/tmp/zk", true),
            "PrivateTmp=false\nReadWritePaths=/tmp/zk"
        );
    }

    #[test]
    fn a_link_on_the_way_must_be_visible_too() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path().canonicalize().expect("there");
        for dir in ["hidden", "disk/data"] {
            fs::create_dir_all(root.join(dir)).expect("created");
        }
        for (target, link) in [("../disk", "hidden/link"), ("hidden/link", "first")] {
            std::os::unix::fs::symlink(target, root.join(link)).expect("linked");
        }
        let unit = ServiceUnit::parse("", &format!("[Service]\nInaccessiblePaths={}/hidden", root.display()));
        let lines = |path: &str| UsedPath::find(&root.join(path)).expect("there").sandbox_override(&unit);
        assert_eq!(lines("first/data"), ["InaccessiblePaths="]);
        assert_eq!(lines("disk/data"), [""; 0]);
    }

    #[test]
    fn a_user_needs_the_directory_and_its_files() {
        let root = tempfile::tempdir().expect("a directory");
        let (database, owner) = (root.path().join("version-2"), root.path().metadata().expect("there"));
        fs::create_dir(&database).and_then(|()| fs::write(database.join("log.1"), "")).expect("written");
        let forbidden = |modes: [u32; 3], groups: Vec<u32>| {
            for (path, mode) in [root.path(), &database, &database.join("log.1")].into_iter().zip(modes) {
                fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("its owner");
            }
            let account = Account { user: owner.uid() + 1, group: owner.gid() + 1, groups };
            UsedPath::find(root.path()).expect("there").written().forbidden_for(&account)
        };
        assert_eq!(forbidden([0o770, 0o770, 0o640], vec![owner.gid()]), None);
        assert_eq!(forbidden([0o777, 0o775, 0o644], Vec::new()), Some(database.clone()));
        assert_eq!(forbidden([0o777, 0o777, 0o640], Vec::new()), Some(database.join("log.1")));
    }
}
