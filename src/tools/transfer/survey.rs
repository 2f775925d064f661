//! The first pass through the file of an import: it checks every line, and learns what the next passes need to know.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use anyhow::{bail, ensure};
use aws_lc_rs::digest::{self, SHA256};
use zkd_core::wire::path::split;
use zkd_core::wire::proto::{AclBytes, Perms};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;

use super::encoding::decoded;
use super::format::{Counters, ExportLine, ExportedZnode, Header};
use super::identities::SessionIdentities;
use super::import_file::{ImportFile, checked, fault_at};
use super::objects::{ObjectPlace, each_object};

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
    /// The line is neither the first nor the last one of an export.
    pub(super) const IS_ZNODE: Self = Self(16);
    /// The file gives it a version above 0.
    const HAS_VERSION: Self = Self(32);
    /// The file gives it a version or a sequence number.
    const HAS_COUNTERS: Self = Self(64);

    pub(super) const fn has(self, step: Self) -> bool {
        self.0 & step.0 != 0
    }

    pub(super) const fn add(&mut self, step: Self) {
        self.0 |= step.0;
    }

    /// Forgets what to do, but not what the file says.
    pub(super) const fn reset(&mut self) {
        self.0 &= !(Self::CREATE.0 | Self::SET_DATA.0 | Self::SET_ACL.0);
    }
}

/// What is known about a file after the first pass. This takes about 50 bytes for each znode.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) header: Option<Header>,
    pub(super) znodes: u64,
    /// How many of them have a version or a sequence number.
    pub(super) znodes_with_counters: u64,
    /// The bytes of the paths, data and ACLs of all znodes, and of the largest one.
    pub(super) total_bytes: usize,
    pub(super) largest_bytes: usize,
    /// For each object, by its index.
    pub(super) steps: Vec<Steps>,
    /// Parents that the file does not have, and the index of the first znode that needs each.
    pub(super) missing_parents: HashMap<String, usize>,
    /// Whether some ACL may forbid the import to read a znode, to create its children, or to raise its counters.
    pub(super) has_strict_acls: bool,
    /// A hash of all lines but the first. Only somebody who has the file knows it.
    pub(super) fingerprint: String,
    /// The index of each path. The hashes differ from run to run, so nobody can prepare a file in which two paths have the same.
    indexes: foldhash::HashMap<u64, u32>,
    hasher: RandomState,
    /// For each object, by its index.
    places: Vec<ObjectPlace>,
    /// For each object: its `next_sequence`, less its children in the file.
    sequence_gaps: Vec<i32>,
    /// Whether the header is not the first object, as after sorting.
    is_reordered: bool,
    /// The number in the last line, if there is such a line.
    exported_znodes: Option<u64>,
    /// Whether the export has left out znodes that it could not read.
    pub(super) is_partial: bool,
}

/// Checks the content of an export as an import does before it connects, and returns the number of znodes.
///
/// # Errors
/// The first fault.
pub fn check_export(content: &[u8]) -> anyhow::Result<u64> {
    let (name, mut survey) = ("the export", Survey::default());
    each_object(name, decoded(content)?, |place, object| {
        survey.read_object(place, object, &SessionIdentities::default()).map_err(|error| fault_at(name, place, &error))
    })?;
    survey.check_complete(name).map(|()| survey.znodes)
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
        let (name, mut survey) = (file.name().to_owned(), Self::default());
        let mut content = digest::Context::new(&SHA256);
        file.each_object(|place, object| {
            interrupt.check()?;
            if !survey.places.is_empty() {
                content.update(object);
            }
            survey.read_object(place, object, identities).map_err(|error| fault_at(&name, place, &error))
        })?;
        interrupt.check()?;
        survey.check_complete(&name)?;
        if let Some(exported) = survey.exported_znodes.filter(|exported| *exported > survey.znodes) {
            print_error_line(format!(
                "zkd: {name} has only {} of the {exported} znodes that were exported",
                survey.znodes
            ));
        }
        survey.fingerprint = hex::encode(content.finish());
        Ok(survey)
    }

    fn check_complete(&self, name: &str) -> anyhow::Result<()> {
        ensure!(
            self.header.is_none() || self.exported_znodes.is_some(),
            "{name} is not complete: an export ends with the line {{\"end_of_export\":true}}. Export again, or add this line if you \
             have removed it"
        );
        ensure!(
            !self.is_reordered || self.exported_znodes == Some(self.znodes),
            "{name} may not be complete: its lines are in another order, and it has {} znodes instead of the number in the line \
             with end_of_export. If that is intended, make the line with zkd_export_format the first line",
            self.znodes
        );
        ensure!(self.znodes > 0, "{name} has no znodes");
        Ok(())
    }

    fn read_object(&mut self, place: ObjectPlace, object: &[u8], identities: &SessionIdentities) -> anyhow::Result<()> {
        let index = self.places.len();
        self.places.push(place);
        self.steps.push(Steps::default());
        self.sequence_gaps.push(0);
        match ExportLine::parse(object)? {
            ExportLine::Header(_) if self.header.is_some() => {
                bail!("another export begins here; import one file at a time")
            }
            ExportLine::Header(header) => (self.header, self.is_reordered) = (Some(header), index > 0),
            ExportLine::End { znodes, is_partial } => {
                self.exported_znodes = Some(znodes);
                self.is_partial = is_partial;
            }
            ExportLine::Znode(znode) => {
                let znode = checked(znode, identities)?;
                let needed = Perms::READ | Perms::CREATE | znode.counters.needed_perms();
                self.has_strict_acls |= !identities.have(needed, znode.acl.as_deref());
                self.steps[index].add(Steps::IS_ZNODE);
                self.add_counters(index, znode.counters);
                self.add_size(&znode);
                self.add(index, &znode.path)?;
            }
        }
        Ok(())
    }

    fn add_counters(&mut self, index: usize, counters: Counters) {
        if counters != Counters::default() {
            self.znodes_with_counters += 1;
            self.steps[index].add(Steps::HAS_COUNTERS);
        }
        if counters.version > 0 {
            self.steps[index].add(Steps::HAS_VERSION);
        }
        self.sequence_gaps[index] = counters.next_sequence;
    }

    fn add_size(&mut self, znode: &ExportedZnode<'_>) {
        let acl_bytes = znode.acl.as_ref().map_or(0, |acl| AclBytes::encode_list(acl).len());
        let bytes = znode.path.len() + znode.data.as_ref().map_or(0, |data| data.len()) + acl_bytes;
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        self.largest_bytes = self.largest_bytes.max(bytes);
    }

    fn add(&mut self, index: usize, path: &str) -> anyhow::Result<()> {
        if let Some(first) = self.indexes.insert(self.hasher.hash_one(path), u32::try_from(index)?) {
            bail!("{path} is already in {}", self.place(first as usize));
        }
        if let Some(child) = self.missing_parents.get(path) {
            bail!(
                "{path} must come before {}, which is below it; jq -s 'sort_by(.path)' puts parents first",
                self.place(*child)
            );
        }
        self.znodes += 1;
        let Some((parent, _)) = split(path).filter(|_| path != "/") else { return Ok(()) };
        match self.index_of(parent) {
            Some(parent) => {
                self.steps[parent].add(Steps::HAS_CHILDREN);
                self.sequence_gaps[parent] = self.sequence_gaps[parent].saturating_sub(1);
            }
            None => {
                self.missing_parents.entry(parent.to_owned()).or_insert(index);
            }
        }
        Ok(())
    }

    /// Whether the counters of a znode can be lower than in the file after all znodes are written. A new znode counts the
    /// creations of its children by itself.
    pub(super) fn may_lack_counters(&self, index: usize) -> bool {
        let Some(steps) = self.steps.get(index) else { return false };
        match steps.has(Steps::CREATE) {
            true => steps.has(Steps::HAS_VERSION) || self.sequence_gaps[index] > 0,
            false => steps.has(Steps::HAS_COUNTERS),
        }
    }

    /// The index of the parent of the znode with this path.
    pub(super) fn parent_of(&self, path: &str) -> Option<usize> {
        if path == "/" { None } else { self.index_of(split(path)?.0) }
    }

    /// Where the object with this index is in the file.
    pub(super) fn place(&self, index: usize) -> ObjectPlace {
        self.places[index]
    }

    /// The index of the object with this path.
    fn index_of(&self, path: &str) -> Option<usize> {
        self.indexes.get(&self.hasher.hash_one(path)).map(|index| *index as usize)
    }

    /// Whether the file has this path.
    pub(super) fn contains(&self, path: &str) -> bool {
        self.indexes.contains_key(&self.hasher.hash_one(path))
    }
}
