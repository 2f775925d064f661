//! Predicts whether zkd's service may read and write what the configuration names: by its sandbox, and by its user.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::units::ServiceUnit;
use crate::config::{AcceptedLogins, Config, OwnLogin, TlsSettings};

const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

/// The unit that zkd comes with.
pub(super) fn shipped_unit() -> ServiceUnit {
    ServiceUnit::parse("zkd.service", include_str!("../../../conf/zkd.service"))
}

/// A file or directory that the server uses.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UsedPath {
    /// Without links.
    path: PathBuf,
    is_written: bool,
}

impl UsedPath {
    fn all(config: &Config, file: &Path) -> BTreeSet<Self> {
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
        let written: Vec<_> = written.collect();
        let databases = written
            .iter()
            .map(|dir| dir.join("version-2"))
            .filter(|database| database.is_symlink())
            .collect::<Vec<_>>();
        let all = written
            .into_iter()
            .chain(databases.iter().map(PathBuf::as_path))
            .map(|path| (path, true))
            .chain(read.map(|path| (path, false)));
        all.filter_map(|(path, is_written)| Some(Self { path: fs::canonicalize(path).ok()?, is_written })).collect()
    }

    const fn verb(&self) -> &'static str {
        if self.is_written { "write to" } else { "read" }
    }
}

/// What the unit's sandbox forbids, each with the override that allows it.
pub(super) fn sandbox_problems(unit: &ServiceUnit, config: &Config, file: &Path) -> Vec<String> {
    let problem = |used: &UsedPath| {
        let (lines, name) = (sandbox_override(unit, used), &unit.name);
        let (verb, path) = (used.verb(), used.path.display());
        (!lines.is_empty()).then(|| {
            format!(
                "the service {name} may not {verb} {path}; run `systemctl edit {name}`, and add:\n[Service]\n{}",
                lines.join("\n")
            )
        })
    };
    UsedPath::all(config, file).iter().filter_map(problem).collect()
}

fn sandbox_override(unit: &ServiceUnit, used: &UsedPath) -> Vec<String> {
    let is_below = |dirs: &[&str]| dirs.iter().any(|dir| used.path.starts_with(dir));
    let is_on = |key: &str| unit.value(key).is_some_and(|value| !["no", "false", "off", "0"].contains(&value));
    // The depth of the deepest directory of these directives that contains the path.
    let depth = |keys: &[&str], base: &str| {
        let listed = keys.iter().flat_map(|key| unit.list(key));
        let paths = listed.filter_map(|path| {
            fs::canonicalize(Path::new(base).join(path.trim_start_matches(['-', '+']).split(':').next()?)).ok()
        });
        paths.filter(|dir| used.path.starts_with(dir)).map(|dir| dir.components().count()).max()
    };
    let is_bound = depth(&["BindPaths", "BindReadOnlyPaths"], "/").is_some();
    let mut lines = Vec::new();
    let home = unit.value("ProtectHome").filter(|_| is_on("ProtectHome") && is_below(&HOMES));
    if home.is_some_and(|how| how != "read-only" && !(how == "tmpfs" && is_bound)) {
        lines.push("ProtectHome=read-only".to_owned());
    }
    if is_on("PrivateTmp") && is_below(&["/tmp", "/var/tmp"]) && !is_bound {
        lines.push("PrivateTmp=false".to_owned());
    }
    if depth(&["InaccessiblePaths", "InaccessibleDirectories"], "/").is_some() {
        lines.push("InaccessiblePaths=".to_owned());
    }
    let is_protected = match unit.value("ProtectSystem").filter(|_| is_on("ProtectSystem")) {
        Some("strict") => !is_below(&["/dev"]),
        Some("full") => is_below(&["/usr", "/boot", "/efi", "/etc"]),
        Some(_) => is_below(&["/usr", "/boot", "/efi"]),
        None => false,
    };
    let read_only =
        depth(&["ReadOnlyPaths", "ReadOnlyDirectories"], "/").or_else(|| (is_protected || home.is_some()).then_some(0));
    let writable = depth(&["ReadWritePaths", "ReadWriteDirectories", "BindPaths"], "/")
        .max(depth(&["StateDirectory"], "/var/lib"));
    if used.is_written && read_only > writable {
        let path = used.path.display().to_string().replace('%', "%%");
        lines.push(if path.contains(' ') {
            format!("ReadWritePaths=\"{path}\"")
        } else {
            format!("ReadWritePaths={path}")
        });
    }
    lines
}

/// What the permissions of the files forbid the unit's user.
pub(super) fn user_problems(unit: &ServiceUnit, config: &Config, file: &Path) -> Vec<String> {
    let (Some(user), name) = (unit.value("User"), &unit.name) else { return Vec::new() };
    let owner = fs::metadata(&config.data_dir).ok().filter(|data| data.uid() != 0);
    let other_user = |own: Option<u32>| match owner.as_ref().filter(|data| Some(data.uid()) != own) {
        Some(data) => format!(
            "; to run it as the owner of dataDir, run `systemctl edit {name}`, and add:\n[Service]\nUser={}\nGroup={}",
            output("id", &["-un", &data.uid().to_string()]).unwrap_or_else(|| data.uid().to_string()),
            data.gid()
        ),
        None => format!("; give the user {user} access"),
    };
    let Some(account) = ServiceAccount::of(unit, user) else {
        return vec![format!("the service {name} runs as the user {user}, who does not exist{}", other_user(None))];
    };
    let problem = |used: &UsedPath| {
        let path = account.forbidden(used)?;
        Some(format!(
            "the service {name} runs as {user}, who may not {} {}{}",
            used.verb(),
            path.display(),
            other_user(Some(account.user))
        ))
    };
    UsedPath::all(config, file).iter().filter_map(problem).collect()
}

struct ServiceAccount {
    user: u32,
    groups: Vec<u32>,
}

impl ServiceAccount {
    /// Asks the system's programs, because a static binary does not see users from LDAP.
    fn of(unit: &ServiceUnit, user: &str) -> Option<Self> {
        let group = |name: &str| {
            name.parse().ok().or_else(|| output("getent", &["group", name])?.split(':').nth(2)?.parse().ok())
        };
        let own = output("id", &["-G", "--", user]).unwrap_or_default();
        let added = [unit.list("Group"), unit.list("SupplementaryGroups")].concat();
        let groups = own
            .split(' ')
            .chain(added.iter().map(String::as_str))
            .filter(|name| !name.is_empty())
            .filter_map(group)
            .collect();
        Some(Self { user: user.parse().ok().or_else(|| output("id", &["-u", "--", user])?.parse().ok())?, groups })
    }

    /// The first file or directory that keeps this user from using a path.
    fn forbidden(&self, used: &UsedPath) -> Option<PathBuf> {
        let database = used.path.join("version-2");
        let mut needs: Vec<_> = used.path.ancestors().skip(1).map(|dir| (dir.to_owned(), ENTER)).collect();
        if used.is_written {
            let files = fs::read_dir(&database).into_iter().flatten().flatten().map(|entry| entry.path());
            needs.extend([&used.path, &database].map(|dir| (dir.clone(), READ | WRITE | ENTER)));
            needs.extend(files.chain([used.path.join("myid")]).map(|file| (file, READ)));
        } else {
            needs.push((used.path.clone(), READ));
        }
        // An access control list may allow more than the mode.
        let has_list = |path: &Path| rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok();
        let is_forbidden = |(path, wanted): &(PathBuf, u32)| {
            fs::metadata(path).is_ok_and(|file| self.rights(&file) & wanted != *wanted) && !has_list(path)
        };
        needs
            .into_iter()
            .find(is_forbidden)
            .map(|(path, wanted)| if wanted == ENTER { used.path.clone() } else { path })
    }

    fn rights(&self, file: &Metadata) -> u32 {
        match self.user {
            0 => READ | WRITE | ENTER,
            user if user == file.uid() => file.mode() >> 6,
            _ if self.groups.contains(&file.gid()) => file.mode() >> 3,
            _ => file.mode(),
        }
    }
}

fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let ended = Command::new(program).args(arguments).output().ok().filter(|ended| ended.status.success())?;
    Some(String::from_utf8_lossy(&ended.stdout).trim().to_owned())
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
            sandbox_override(&unit, &UsedPath { path: path.into(), is_written }).join("\n")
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
    fn a_user_needs_the_directory_and_its_files() {
        let root = tempfile::tempdir().expect("a directory");
        let (database, owner) = (root.path().join("version-2"), root.path().metadata().expect("there"));
        fs::create_dir(&database).and_then(|()| fs::write(database.join("log.1"), "")).expect("written");
        let forbidden = |modes: [u32; 3], groups: Vec<u32>| {
            for (path, mode) in [root.path(), &database, &database.join("log.1")].into_iter().zip(modes) {
                fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("its owner");
            }
            ServiceAccount { user: owner.uid() + 1, groups }
                .forbidden(&UsedPath { path: root.path().into(), is_written: true })
        };
        assert_eq!(forbidden([0o770, 0o770, 0o640], vec![owner.gid()]), None);
        assert_eq!(forbidden([0o777, 0o775, 0o644], Vec::new()), Some(database.clone()));
        assert_eq!(forbidden([0o777, 0o777, 0o640], Vec::new()), Some(database.join("log.1")));
    }
}
