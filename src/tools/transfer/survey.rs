//! The first pass through the file of an import: it checks every line, and learns what the next passes need to know.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use anyhow::{Context, bail};
use aws_lc_rs::digest::{self, SHA256};

use super::format::{Counters, ExportLine, Header};
use super::identities::SessionIdentities;
use super::import_file::{ImportFile, checked, place};
use crate::terminal::interrupt::Interrupt;
use crate::wire::path::split;
use crate::wire::proto::Perms;

/// What the import does with the znode of a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Steps(u8);

impl Steps {
    /// Other znodes of the file are below it.
    pub(super) const HAS_CHILDREN: Self = Self(1);
    /// Create it.
    pub(super) const CREATE: Self = Self(2);
    /// Replace its data.
    pub(super) const SET_DATA: Self = Self(4);
    /// Set its ACL when all znodes are created.
    pub(super) const SET_ACL: Self = Self(8);

    pub(super) const fn has(self, step: Self) -> bool {
        self.0 & step.0 != 0
    }

    pub(super) const fn add(&mut self, step: Self) {
        self.0 |= step.0;
    }

    /// Forgets what to do, but not whether there are children.
    pub(super) const fn reset(&mut self) {
        self.0 &= Self::HAS_CHILDREN.0;
    }
}

/// What is known about a file after the first pass. This takes about 40 bytes for each znode.
pub(super) struct Survey {
    pub(super) header: Option<Header>,
    pub(super) znodes: u64,
    /// How many of them have a version or a sequence number.
    pub(super) znodes_with_counters: u64,
    /// For each line, by its number.
    pub(super) steps: Vec<Steps>,
    /// Parents that the file does not have, and the first line that needs each.
    pub(super) missing_parents: HashMap<String, usize>,
    /// Whether some ACL may forbid the import to read a znode, to create its children, or to raise its counters.
    pub(super) has_strict_acls: bool,
    /// A hash of all lines but the first. Only somebody who has the file knows it.
    pub(super) fingerprint: String,
    /// The line of each path. The hashes differ from run to run, so nobody can prepare a file in which two paths have the same.
    lines: HashMap<u64, u32>,
    hasher: RandomState,
}

impl Survey {
    /// Reads the whole file.
    ///
    /// # Errors
    /// The first line that is wrong, or that the end is missing.
    pub(super) fn read(
        file: &mut ImportFile,
        identities: &SessionIdentities,
        interrupt: &Interrupt,
    ) -> anyhow::Result<Self> {
        let mut survey = Self {
            header: None,
            znodes: 0,
            znodes_with_counters: 0,
            steps: Vec::new(),
            missing_parents: HashMap::new(),
            has_strict_acls: false,
            fingerprint: String::new(),
            lines: HashMap::new(),
            hasher: RandomState::new(),
        };
        let mut content = digest::Context::new(&SHA256);
        let mut has_ended = false;
        let name = file.name().to_owned();
        file.each_line(|number, line| {
            interrupt.check()?;
            survey.steps.resize(number + 1, Steps::default());
            has_ended |= survey.read_line(number, line, identities).with_context(|| place(&name, number))?;
            if number > 1 {
                content.update(line);
            }
            Ok(())
        })?;
        interrupt.check()?;
        if survey.header.is_some() && !has_ended {
            bail!(
                "{} is not complete: an export ends with the line {{\"end_of_export\":true}}. Export again, or add this line if you \
                 have removed it",
                file.name()
            );
        }
        if survey.znodes == 0 {
            bail!("{} has no znodes", file.name());
        }
        survey.fingerprint = hex::encode(content.finish());
        Ok(survey)
    }

    /// Returns whether this is the end of an export.
    fn read_line(&mut self, number: usize, line: &[u8], identities: &SessionIdentities) -> anyhow::Result<bool> {
        match ExportLine::parse(line)? {
            ExportLine::Header(_) if self.header.is_some() || self.znodes > 0 => {
                bail!("another export begins here; import one file at a time")
            }
            ExportLine::Header(header) => self.header = Some(header),
            ExportLine::End => return Ok(true),
            ExportLine::Znode(znode) => {
                let znode = checked(znode, identities)?;
                let needed = Perms::READ | Perms::CREATE | znode.counters.needed_perms();
                self.has_strict_acls |= !identities.have(needed, znode.acl.as_deref());
                self.znodes_with_counters += u64::from(znode.counters != Counters::default());
                self.add(number, &znode.path)?;
            }
        }
        Ok(false)
    }

    fn add(&mut self, number: usize, path: &str) -> anyhow::Result<()> {
        let line = u32::try_from(number)?;
        if let Some(first) = self.lines.insert(self.hasher.hash_one(path), line) {
            bail!("{path} is already in line {first}");
        }
        if let Some(child) = self.missing_parents.get(path) {
            bail!("{path} must come before line {child}, which is below it");
        }
        self.znodes += 1;
        let Some((parent, _)) = split(path).filter(|_| path != "/") else { return Ok(()) };
        match self.lines.get(&self.hasher.hash_one(parent)) {
            Some(parent) => self.steps[*parent as usize].add(Steps::HAS_CHILDREN),
            None => {
                self.missing_parents.entry(parent.to_owned()).or_insert(number);
            }
        }
        Ok(())
    }

    /// Whether the file has this path.
    pub(super) fn contains(&self, path: &str) -> bool {
        self.lines.contains_key(&self.hasher.hash_one(path))
    }
}
