//! `--fix`: writes Apache's settings into zoo.cfg, without changing what Apache takes from it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use zkd_core::config::{Config, SettingDifference, has_secret, with_settings};
use zkd_io::disk::{access_control_list, replace_file};

use super::access::{ENTER, READ};
use super::accounts;
use super::comparison::line;
use super::takeover::Takeover;

const COPY_ENDING: &str = ".before-zkd";
const ADDITIONS_COMMENT: &str =
    "# Added by `zkd migrate check --fix`, so that the admin port admits the same callers as before.";

impl Takeover<'_> {
    /// Removes from the file the differences that a line can remove, and appends the `additions`. Returns what it has done,
    /// or would do.
    pub(super) fn fix(&self, additions: &[(&str, &str)], dry_run: bool) -> anyhow::Result<Vec<String>> {
        // The file would become a mixture of two servers' settings.
        if !self.keys_of_other_file().is_empty() {
            return Ok(Vec::new());
        }
        let mut differences = self.comparison.fixable.clone();
        if self.would_expose_secret() {
            differences.retain(|one| !is_secret(one));
        }
        let file = fs::canonicalize(&self.file).with_context(|| format!("find {}", self.file.display()))?;
        let old = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
        let mut new = with_settings(&old, &differences);
        let added: Vec<_> = additions.iter().map(|(key, value)| format!("{key}={value}")).collect();
        if !added.is_empty() {
            let end = if old.ends_with(b"\r\n") { "\r\n" } else { "\n" };
            // The empty line ends a last line that a backslash continues.
            let last_end = if new.ends_with(b"\n") { "" } else { end };
            new.extend(format!("{last_end}{end}{ADDITIONS_COMMENT}{end}{}{end}", added.join(end)).bytes());
        }
        if new == old {
            return Ok(Vec::new());
        }
        ensure!(
            !old.contains(&0),
            "{} is not in an encoding that Apache reads; add the lines yourself",
            file.display()
        );

        let mut steps = Vec::new();
        for one in &differences {
            steps.extend(one.lines.iter().map(|key| format!("made the line of {key} a comment")));
            let verb = if one.read_line.is_some() { "rewrote a line as" } else { "added" };
            steps.extend(line(one).map(|line| format!("{verb} {line}")));
        }
        steps.extend(added.iter().map(|line| format!("added {line}")));
        if !dry_run {
            let copy = keep_copy(&file, &old)?;
            write(&file, &file, &new)?;
            steps.push(format!("kept the old file as {}", copy.display()));
        }
        Ok(steps)
    }

    /// Whether a missing line has a secret, and others than root and the server's user could read it.
    pub(super) fn would_expose_secret(&self) -> bool {
        let (path, access) = self.guard_of_secrets();
        self.comparison.fixable.iter().any(is_secret) && !is_private(&path, access, self.servers_user())
    }

    /// What must be private before a secret is written, and the permission that others must lack.
    pub(super) fn guard_of_secrets(&self) -> (PathBuf, u32) {
        let file = fs::canonicalize(&self.file).unwrap_or_else(|_| self.absolute_file());
        // In a reconfiguration, Apache replaces the file by one that everybody can read.
        let is_rewritten = Config::valid_part(&self.file.to_string_lossy(), &self.text, &[]).reconfig;
        match file.parent() {
            Some(directory) if is_rewritten => (directory.to_owned(), ENTER),
            Some(_) | None => (file, READ),
        }
    }

    /// Apache's user, or else that of its data.
    pub(super) fn servers_user(&self) -> u32 {
        self.apaches_account().map_or(0, |account| account.user)
    }
}

fn is_secret(one: &SettingDifference) -> bool {
    one.line_value().is_some_and(|value| !value.is_empty() && has_secret(&one.key, value))
}

/// Whether only root and this user have this `access` to a file or directory.
fn is_private(path: &Path, access: u32, user: u32) -> bool {
    let Ok(file) = fs::metadata(path) else { return false };
    let is_trusted = |reader: &u32| [0, user].contains(reader);
    let is_open_to_others = file.mode() & access != 0;
    // With an access control list, these bits are the most that any of its entries allows.
    let is_open_to_group = (file.mode() >> 3) & access != 0;
    let group_is_trusted = access_control_list(path).is_none()
        && accounts::members(file.gid()).is_some_and(|members| members.iter().all(is_trusted));
    is_trusted(&file.uid()) && !is_open_to_others && (!is_open_to_group || group_is_trusted)
}

/// Writes the copy first, because it shows whether a new file can get the access rights of the old one.
fn keep_copy(file: &Path, content: &[u8]) -> anyhow::Result<PathBuf> {
    let copy = copies(file).find(|copy| copy.symlink_metadata().is_err()).unwrap_or_default();
    write(&copy, file, content)?;
    let rights = |path: &Path| {
        let found = fs::metadata(path).ok()?;
        Some((found.uid(), found.gid(), found.mode(), access_control_list(path)))
    };
    if rights(&copy) != rights(file) {
        let _may_stay = fs::remove_file(&copy);
        anyhow::bail!(
            "a new {} would have another owner or other permissions; run this as root, or add the lines yourself",
            file.display()
        );
    }
    // By this time, a later check knows that the copy is what Apache has read.
    let modified = fs::metadata(file).and_then(|file| file.modified());
    let _only_costs_a_warning = modified.and_then(|time| File::open(&copy)?.set_modified(time));
    Ok(copy)
}

/// The names for the copies of a file, the oldest first.
pub(super) fn copies(file: &Path) -> impl Iterator<Item = PathBuf> {
    (1..u32::MAX).map(move |number| {
        let mut name = file.as_os_str().to_owned();
        name.push(COPY_ENDING);
        if number > 1 {
            name.push(format!(".{number}"));
        }
        PathBuf::from(name)
    })
}

fn write(path: &Path, like: &Path, content: &[u8]) -> anyhow::Result<()> {
    replace_file(path, like, content)
        .with_context(|| format!("cannot write {}; run this as root, or add the lines yourself", path.display()))
}
