//! Keeps the configuration files of a server with `reconfigEnabled` up to date. [`SavedMembers`] decides what is written.
//!
//! If a file cannot be written, the server continues, reports it, and tries again. After a restart with old files it depends on
//! another member to learn the new members.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use zkd_core::metrics::{Metrics, UnsavedMembers};
use zkd_core::replication::zab::{Membership, SavedMembers};
use zkd_core::wire::ids::Sid;
use zkd_io::disk::RealConfigFiles;

use crate::node::files::kept_files::KeptFiles;

/// The files of a server with `reconfigEnabled`.
#[derive(Debug)]
pub(crate) struct MemberFiles {
    /// The members that the files should contain.
    wanted: Membership,
    saved: SavedMembers,
    /// Why the last write has failed.
    unsaved: Option<UnsavedMembers>,
    metrics: Arc<Metrics>,
    kept: Arc<KeptFiles>,
}

impl MemberFiles {
    /// The files beside `config`, which contain `membership`. If zoo.cfg itself names the members, a copy of it is kept,
    /// because a reconfiguration rewrites it.
    pub(crate) fn new(
        config: PathBuf,
        me: Sid,
        membership: Membership,
        dynamic: Option<PathBuf>,
        metrics: Arc<Metrics>,
        kept: Arc<KeptFiles>,
    ) -> Self {
        if let Some(dynamic) = &dynamic {
            kept.keep_configuration(dynamic);
        }
        let saved = SavedMembers::new(config, me, &membership, dynamic);
        let mut files = Self { wanted: membership, saved, unsaved: None, metrics, kept };
        files.save();
        files
    }

    /// Writes the files that a membership change affects.
    pub(crate) fn update(&mut self, membership: &Membership) {
        self.wanted = membership.clone();
        self.save();
    }

    /// Writes what could not be written before.
    pub(crate) fn retry(&mut self) {
        if self.unsaved.is_some() {
            self.save();
        }
    }

    fn save(&mut self) {
        let before = self.saved.dynamic().map(Path::to_path_buf);
        let result = self.saved.save(&self.wanted, &RealConfigFiles);
        if let Some(dynamic) = self.saved.dynamic()
            && before.as_deref() != Some(dynamic)
        {
            if let Some(before) = before {
                self.kept.forget_configuration(&before);
            }
            self.kept.keep_configuration(dynamic);
        }
        self.report(result);
    }

    /// Logs only what is new, because a failed write is repeated every second.
    fn report(&mut self, saved: anyhow::Result<()>) {
        let is_outdated = !self.saved.committed().servers().eq(self.wanted.committed().servers());
        let unsaved = saved.err().map(|error| UnsavedMembers { reason: format!("{error:#}"), is_outdated });
        if self.unsaved == unsaved {
            return;
        }
        self.unsaved.clone_from(&unsaved);
        self.metrics.files.unsaved.lock().clone_from(&unsaved);
        match unsaved {
            Some(UnsavedMembers { reason, .. }) => tracing::error!(
                "cannot save the ensemble's membership: {reason}; make the file and its directory writable for this server"
            ),
            None => tracing::info!("the ensemble's membership is saved now"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use zkd_core::replication::zab::Ensemble;

    use super::*;

    const STATIC: &str = "# mine\ndataDir=/d\nclientPort=2181\nserver.1=a:1:2\nserver.2=b:1:2";
    const TWO: &str = "server.1=a:1:2:participant\nserver.2=b:1:2:participant";
    const THREE: &str = "server.10=c:1:2:observer\nserver.1=a:1:2:participant;0.0.0.0:2181\nserver.2=b:1:2:participant";

    fn ensemble(version: i64, text: &str) -> Ensemble {
        Ensemble::parse(&format!("{text}\nversion={version:x}")).expect("an ensemble")
    }

    struct Files {
        dir: tempfile::TempDir,
        files: MemberFiles,
    }

    impl Files {
        fn new(name: &str, text: &str) -> Self {
            let dir = tempfile::tempdir().expect("a directory");
            let config = dir.path().join(name);
            fs::write(&config, text).expect("writes");
            fs::set_permissions(&config, fs::Permissions::from_mode(0o640)).expect("changes");
            let files = MemberFiles::new(
                config,
                Sid(1),
                Membership::settled(ensemble(0, TWO)),
                None,
                Arc::default(),
                Arc::default(),
            );
            Self { dir, files }
        }

        fn members(&mut self, committed: Ensemble, proposed: Option<Ensemble>) {
            self.files.update(&Membership::with_proposed(committed, proposed));
        }

        /// All files, their paths as `DIR`.
        fn all(&self) -> BTreeMap<String, String> {
            let dir = fs::canonicalize(self.dir.path()).expect("there");
            let entries = fs::read_dir(&dir).expect("lists").map(|entry| entry.expect("reads"));
            let text = |path| fs::read_to_string(path).expect("reads").replace(dir.to_str().expect("UTF-8"), "DIR");
            entries.map(|entry| (entry.file_name().into_string().expect("UTF-8"), text(entry.path()))).collect()
        }
    }

    fn named(files: &[(&str, &str)]) -> BTreeMap<String, String> {
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn proposed_and_committed_members_are_written() {
        let mut files = Files::new("zoo.cfg", STATIC);
        assert_eq!(files.all(), named(&[("zoo.cfg", STATIC), ("zoo.cfg.bak", STATIC)]));

        files.members(ensemble(0, TWO), Some(ensemble(0x1_0000_0000, TWO)));
        let next = format!("{TWO}\nversion=100000000");
        let expected = [("zoo.cfg", STATIC), ("zoo.cfg.bak", STATIC), ("zoo.cfg.dynamic.next", &next)];
        assert_eq!(files.all(), named(&expected));

        files.members(ensemble(0x1_0000_0000, TWO), None);
        let pointing = "# mine\ndataDir=/d\nclientPort=2181\ndynamicConfigFile=DIR/zoo.cfg.dynamic.100000000\n";
        let expected = [("zoo.cfg", pointing), ("zoo.cfg.bak", STATIC), ("zoo.cfg.dynamic.100000000", TWO)];
        assert_eq!(files.all(), named(&expected));

        files.members(ensemble(0x1_0000_0007, THREE), None);
        let all = files.all();
        assert_eq!(all["zoo.cfg"], "# mine\ndataDir=/d\ndynamicConfigFile=DIR/zoo.cfg.dynamic.100000007\n");
        assert_eq!((all["zoo.cfg.dynamic.100000007"].as_str(), all.len()), (THREE, 4), "older files stay");
    }

    #[test]
    fn other_addresses_with_the_same_version_are_written() {
        let mut files = Files::new("zoo.cfg", STATIC);
        files.members(ensemble(5, TWO), None);
        let moved = TWO.replace("=b:", "=moved:");
        files.members(ensemble(5, &moved), None);
        assert!(files.all()["zoo.cfg.dynamic.5"].contains("=moved:"));
    }

    #[test]
    fn a_new_proposal_replaces_a_failed_one() {
        let mut files = Files::new("zoo.cfg", STATIC);
        files.members(ensemble(0, TWO), Some(ensemble(5, TWO)));
        files.members(ensemble(0, TWO), Some(ensemble(6, THREE)));
        assert_eq!(files.all()["zoo.cfg.dynamic.next"], format!("{THREE}\nversion=6"));
        files.members(ensemble(0, TWO), None);
        assert!(!files.all().contains_key("zoo.cfg.dynamic.next"));
    }

    #[test]
    fn files_have_the_permissions_of_the_configuration() {
        let mut files = Files::new("zoo.cfg", STATIC);
        files.members(ensemble(5, TWO), None);
        for name in files.all().keys() {
            let mode = fs::metadata(files.dir.path().join(name)).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, 0o640, "{name}");
        }
    }

    #[test]
    fn a_toml_configuration_names_a_dynamic_file_in_apaches_form() {
        let mut files = Files::new("zkd.toml", "dataDir = \"/d\"\n[server]\n1 = \"a:1:2\"\n2 = \"b:1:2\"\n");
        files.members(ensemble(5, TWO), None);
        let all = files.all();
        assert_eq!(all["zkd.toml"], "dataDir = \"/d\"\ndynamicConfigFile = \"DIR/zkd.toml.dynamic.5\"\n");
        assert_eq!(all["zkd.toml.dynamic.5"], TWO);
    }

    #[test]
    fn a_comment_in_another_encoding_does_no_harm() {
        let mut files = Files::new("zoo.cfg", STATIC);
        let text = [b"# f\xfcr alle\n".as_slice(), STATIC.as_bytes()].concat();
        fs::write(files.dir.path().join("zoo.cfg"), text).expect("writes");
        files.members(ensemble(5, TWO), None);
        let text = &files.all()["zoo.cfg"];
        assert_eq!(text.lines().last(), Some("dynamicConfigFile=DIR/zoo.cfg.dynamic.5"), "{text}");
    }

    #[test]
    fn a_failed_write_is_reported_and_repeated() {
        let mut files = Files::new("zoo.cfg", STATIC);
        let config = files.dir.path().join("zoo.cfg");
        let metrics = Arc::clone(&files.files.metrics);
        let state = || (metrics.files.notice().is_some(), metrics.files.warnings().len());
        fs::remove_file(&config).expect("removes");
        files.members(ensemble(5, TWO), None);
        assert_eq!(state(), (true, 0), "only the version has changed");
        files.members(ensemble(6, THREE), None);
        assert_eq!(state(), (false, 1));
        fs::write(&config, STATIC).expect("writes");
        files.files.retry();
        assert_eq!((state(), files.all()["zoo.cfg.dynamic.6"].as_str()), ((false, 0), THREE));
    }

    #[test]
    fn a_missing_configuration_is_not_written_again() {
        let mut files = Files::new("zoo.cfg", STATIC);
        fs::remove_file(files.dir.path().join("zoo.cfg")).expect("removes");
        files.members(ensemble(5, TWO), Some(ensemble(6, THREE)));
        files.members(ensemble(6, THREE), None);
        assert_eq!(files.all().into_keys().collect::<Vec<_>>(), ["zoo.cfg.bak"]);
    }
}
