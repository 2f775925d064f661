//! How the records of a snapshot's znodes get into a tree. The I/O layer can do that on several threads.

use std::fmt::Debug;

use crate::database::storage::snapshot_body::each_znode;
use crate::database::tree::{ParsedZnodes, RECORD_BYTES, TreeBuilder, TreeOptions};

/// Adds the znodes of one snapshot to a tree. Until [`end`](Self::end) it may keep the content of the [`TreeBuilder`].
pub trait ZnodeLoader: Debug + Send {
    /// Adds the next records.
    ///
    /// # Errors
    /// Why one of these znodes, or an earlier one, does not fit.
    fn add(&mut self, tree: &mut TreeBuilder, records: &[u8]) -> Result<(), String>;

    /// Waits until all znodes are in the tree.
    ///
    /// # Errors
    /// Why a znode does not fit.
    fn end(&mut self, tree: &mut TreeBuilder) -> Result<(), String>;
}

/// Makes a loader for each snapshot.
pub type NewZnodeLoader = fn() -> Box<dyn ZnodeLoader>;

/// A loader that does all work on the caller's thread.
#[derive(Debug)]
pub struct SameThreadLoader;

impl SameThreadLoader {
    /// A [`NewZnodeLoader`].
    #[must_use]
    pub fn boxed() -> Box<dyn ZnodeLoader> {
        Box::new(Self)
    }
}

impl ZnodeLoader for SameThreadLoader {
    fn add(&mut self, tree: &mut TreeBuilder, records: &[u8]) -> Result<(), String> {
        tree.insert(parse_znodes(tree.options(), records)?).map_err(|error| error.to_string())
    }

    fn end(&mut self, tree: &mut TreeBuilder) -> Result<(), String> {
        tree.end().map_err(|error| error.to_string())
    }
}

/// Does the part of [`ZnodeLoader::add`] that needs no tree.
///
/// # Errors
/// Why a znode does not fit into any tree.
pub fn parse_znodes(options: TreeOptions, records: &[u8]) -> Result<ParsedZnodes, String> {
    /// Enough znodes for a usual batch; a record with much data must not reserve room for more.
    const CAPACITY_MAX: usize = 4096;
    let capacity = (records.len() / RECORD_BYTES as usize).min(CAPACITY_MAX);
    let mut znodes = ParsedZnodes::new(options, capacity);
    let parsed = each_znode(records, |path, data, acl_key, stat| {
        znodes.push(path, data, acl_key, stat).map_err(|error| error.to_string())
    });
    match parsed {
        Ok(()) => Ok(znodes),
        Err((_, fault)) => Err(fault.to_string()),
    }
}
