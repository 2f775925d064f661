//! Writes the members of the ensemble to the configuration files (storage.md 9): the committed members, and those
//! of a proposed reconfiguration. A restarted server reads them there.

use std::path::{Path, PathBuf};

use super::{Ensemble, Membership};
use crate::config::{ConfigFiles, ORIGINAL_SUFFIX, PROPOSED_SUFFIX, beside, dynamic_file_text, with_dynamic_file};
use crate::wire::ids::Sid;

/// What the files of a server with `reconfigEnabled` contain.
#[derive(Debug)]
pub struct SavedMembers {
    /// The absolute path of zoo.cfg.
    config: PathBuf,
    me: Sid,
    committed: Ensemble,
    proposed: Option<Ensemble>,
    /// Whether zoo.cfg itself names the members, and has not been copied to zoo.cfg.bak yet.
    needs_copy: bool,
    /// The dynamic configuration file that zoo.cfg names.
    dynamic: Option<PathBuf>,
}

impl SavedMembers {
    /// The files beside `config`, from which `membership` was read.
    #[must_use]
    pub fn new(config: PathBuf, me: Sid, membership: &Membership, dynamic: Option<PathBuf>) -> Self {
        Self {
            config,
            me,
            committed: membership.committed().clone(),
            proposed: membership.proposed().cloned(),
            needs_copy: dynamic.is_none(),
            dynamic,
        }
    }

    /// The committed members in the files.
    #[must_use]
    pub const fn committed(&self) -> &Ensemble {
        &self.committed
    }

    /// The dynamic configuration file that zoo.cfg names.
    #[must_use]
    pub fn dynamic(&self) -> Option<&Path> {
        self.dynamic.as_deref()
    }

    /// Writes the files that differ from `wanted`. If zoo.cfg itself names the members, a copy of it is kept first.
    ///
    /// # Errors
    /// The first operation that fails. Another call continues there.
    pub fn save<F: ConfigFiles>(&mut self, wanted: &Membership, files: &F) -> Result<(), F::Error> {
        if self.needs_copy {
            files.copy(&self.config, &beside(&self.config, ORIGINAL_SUFFIX))?;
            self.needs_copy = false;
        }
        let next = beside(&self.config, PROPOSED_SUFFIX);
        if let Some(proposed) = wanted.proposed()
            && self.proposed.as_ref() != Some(proposed)
        {
            files.replace(&next, &self.config, &dynamic_file_text(&proposed.text(), true))?;
        }
        let committed = wanted.committed();
        // Old files can have the same version with other addresses, because an edit of the hosts gets no new one.
        let has_changed = self.committed.version() != committed.version() || !self.committed.same_entries(committed);
        // Members without a version are those that an operator has written into the files.
        if has_changed && committed.version() != 0 {
            self.save_committed(committed, files)?;
        }
        if wanted.proposed().is_none() && files.is_file(&next) {
            files.remove(&next)?;
        }
        self.proposed = wanted.proposed().cloned();
        Ok(())
    }

    /// Writes committed members to a new dynamic file, and its name to zoo.cfg.
    fn save_committed<F: ConfigFiles>(&mut self, members: &Ensemble, files: &F) -> Result<(), F::Error> {
        let dynamic = beside(&self.config, &format!("dynamic.{:x}", members.version()));
        files.replace(&dynamic, &self.config, &dynamic_file_text(&members.text(), false))?;
        let text = files.read(&self.config)?;
        let dynamic = files.full_name(&dynamic)?;
        let old_entry = self.committed.server(self.me);
        let new_entry = members.server(self.me);
        let text = with_dynamic_file(&self.config.display().to_string(), &text, &dynamic, (old_entry, new_entry))?;
        files.replace(&self.config, &self.config, &text)?;
        self.dynamic = Some(dynamic.into());
        self.committed = members.clone();
        Ok(())
    }
}
