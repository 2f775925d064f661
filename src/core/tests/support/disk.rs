//! A simulated disk. A power cut loses, tears or keeps unflushed data at random. Names are flushed with their
//! directory, and content with its file. The machine can crash between any two operations.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read, Write};

use zkd_core::database::storage::disk::temporary_name;
use zkd_core::database::storage::{Dir, Disk};

type Name = (Dir, String);

#[derive(Clone, Default)]
struct Inode {
    /// The content that programs read.
    live: Vec<u8>,
    /// The content that survives every power cut.
    flushed: Vec<u8>,
}

impl Inode {
    /// Whether the unflushed bytes go on for the length of a small record after their first sector.
    fn could_get_hole(&self) -> bool {
        let end = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        end(&self.live) > (end(&self.flushed) + 1).next_multiple_of(SECTOR) + 64
    }
}

/// A change of a directory that is not flushed yet.
enum Pending {
    Put(Name, usize),
    Remove(Name),
    Rename(Name, Name, usize),
}

#[derive(Default)]
struct State {
    inodes: Vec<Inode>,
    names: BTreeMap<Name, usize>,
    flushed_names: BTreeMap<Name, usize>,
    pending: Vec<Pending>,
    /// The number of operations until the machine crashes.
    fuse: Option<u32>,
    dead: bool,
    full: bool,
}

/// One machine's disk.
#[derive(Default)]
pub(crate) struct SimDisk {
    state: RefCell<State>,
}

impl State {
    /// Counts an operation that changes the disk. Fails if the machine has crashed.
    fn step(&mut self) -> io::Result<()> {
        if let Some(fuse) = &mut self.fuse {
            if *fuse == 0 {
                self.dead = true;
                self.fuse = None;
            } else {
                *fuse -= 1;
            }
        }
        if self.dead { Err(io::Error::other("the machine has died")) } else { Ok(()) }
    }

    fn inode(&self, name: &Name) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::Error::new(ErrorKind::NotFound, format!("no file {}", name.1)))
    }

    fn put(&mut self, name: Name, bytes: Vec<u8>) -> usize {
        let inode = self.inodes.len();
        self.inodes.push(Inode { live: bytes, flushed: Vec::new() });
        self.names.insert(name.clone(), inode);
        self.pending.push(Pending::Put(name, inode));
        inode
    }

    fn rename(&mut self, from: Name, to: Name) -> io::Result<()> {
        let inode = self.inode(&from)?;
        self.names.remove(&from);
        self.names.insert(to.clone(), inode);
        self.pending.push(Pending::Rename(from, to, inode));
        Ok(())
    }

    fn flush_names(&mut self, dir: Dir) {
        let (now, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.pending).into_iter().partition(|pending| pending.dir() == dir);
        self.pending = later;
        for pending in now {
            pending.apply(&mut self.flushed_names);
        }
    }
}

impl Pending {
    fn dir(&self) -> Dir {
        match self {
            Self::Put((dir, _), _) | Self::Remove((dir, _)) | Self::Rename((dir, _), _, _) => *dir,
        }
    }

    fn apply(self, names: &mut BTreeMap<Name, usize>) {
        match self {
            Self::Put(name, inode) => {
                names.insert(name, inode);
            }
            Self::Remove(name) => {
                names.remove(&name);
            }
            Self::Rename(from, to, inode) => {
                names.remove(&from);
                names.insert(to, inode);
            }
        }
    }
}

impl SimDisk {
    /// A disk with the files that this one has now, all flushed.
    pub(crate) fn copy(&self) -> Self {
        let (state, mut copy) = (self.state.borrow(), State::default());
        for (name, inode) in &state.names {
            let content = &state.inodes[*inode].live;
            copy.names.insert(name.clone(), copy.inodes.len());
            copy.inodes.push(Inode { live: content.clone(), flushed: content.clone() });
        }
        copy.flushed_names = copy.names.clone();
        Self { state: RefCell::new(copy) }
    }

    /// Lets the machine crash after this many operations.
    pub(crate) fn set_fuse(&self, operations: Option<u32>) {
        self.state.borrow_mut().fuse = operations;
    }

    /// Whether the machine has crashed.
    pub(crate) fn is_dead(&self) -> bool {
        self.state.borrow().dead
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.state.borrow().full
    }

    pub(crate) fn set_full(&self, full: bool) {
        self.state.borrow_mut().full = full;
    }

    /// Creates an empty file.
    pub(crate) fn create(&self, dir: Dir, name: &str) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.step()?;
        state.put((dir, name.to_owned()), Vec::new());
        Ok(())
    }

    /// Writes into a file at `offset`. With `padded`, zeros follow.
    pub(crate) fn write_at(&self, dir: Dir, name: &str, offset: usize, bytes: &[u8], padded: bool) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.step()?;
        let inode = state.inode(&(dir, name.to_owned()))?;
        let live = &mut state.inodes[inode].live;
        let end = offset + bytes.len();
        let wanted = if padded { (end + PAD).div_ceil(PAD) * PAD } else { end };
        if live.len() < wanted {
            live.resize(wanted, 0);
        }
        live[offset..end].copy_from_slice(bytes);
        Ok(())
    }

    /// The files that a power cut could remove, or replace by an earlier file of their name.
    pub(crate) fn unflushed_names(&self) -> Vec<String> {
        let state = self.state.borrow();
        let unflushed = state.names.iter().filter(|(name, inode)| state.flushed_names.get(*name) != Some(inode));
        unflushed.map(|((_, name), _)| name.clone()).collect()
    }

    /// Renames a file.
    pub(crate) fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.step()?;
        state.rename((dir, from.to_owned()), (dir, to.to_owned()))
    }

    /// The process has ended. Its writes remain while the machine runs.
    pub(crate) fn process_ended(&self) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
    }

    /// The length of the part of a file that is flushed, without padding.
    pub(crate) fn flushed_length(&self, dir: Dir, name: &str) -> usize {
        let state = self.state.borrow();
        let inode = &state.inodes[state.inode(&(dir, name.to_owned())).expect("a file that exists")];
        let same = inode.live.iter().zip(&inode.flushed).take_while(|(a, b)| a == b).count();
        inode.flushed[..same].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
    }

    /// A bit flips in the flushed part of a file.
    pub(crate) fn flip(&self, dir: Dir, name: &str, at: usize, bit: u32) {
        let mut state = self.state.borrow_mut();
        let inode = state.inode(&(dir, name.to_owned())).expect("a file that exists");
        let inode = &mut state.inodes[inode];
        inode.live[at] ^= 1 << bit;
        inode.flushed[at] ^= 1 << bit;
    }

    /// A file reads as zeros from `at` on.
    pub(crate) fn zero_from(&self, dir: Dir, name: &str, at: usize) {
        let mut state = self.state.borrow_mut();
        let inode = state.inode(&(dir, name.to_owned())).expect("a file that exists");
        let inode = &mut state.inodes[inode];
        inode.live[at..].fill(0);
        inode.flushed[at..].fill(0);
    }

    /// A flush has failed: the content of the file is undefined.
    pub(crate) fn spoil(&self, dir: Dir, name: &str, random: &mut fastrand::Rng) {
        let mut state = self.state.borrow_mut();
        if let Ok(inode) = state.inode(&(dir, name.to_owned())) {
            let inode = &mut state.inodes[inode];
            inode.live = torn(inode, random);
        }
    }

    /// The power is cut, and all unflushed data is lost.
    #[allow(dead_code, reason = "the scenarios' power cuts")]
    pub(crate) fn lose_unflushed(&self) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
        state.pending.clear();
        state.names = state.flushed_names.clone();
        state.inodes.iter_mut().for_each(|inode| inode.live.clone_from(&inode.flushed));
    }

    /// The power is cut, and a file keeps all unflushed data except for its first sector.
    #[allow(dead_code, reason = "the scenarios' power cuts")]
    pub(crate) fn lose_first_unflushed_sector(&self, dir: Dir, name: &str) {
        let flushed = self.flushed_length(dir, name);
        {
            let mut state = self.state.borrow_mut();
            let inode = state.inode(&(dir, name.to_owned())).expect("a file that exists");
            let inode = &mut state.inodes[inode];
            inode.flushed.clone_from(&inode.live);
            inode.flushed[flushed..(flushed + 1).next_multiple_of(SECTOR)].fill(0);
        }
        self.lose_unflushed();
    }

    /// The power is cut: unflushed data is lost, torn or kept at random.
    pub(crate) fn power_cut(&self, random: &mut fastrand::Rng) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
        let mut names = std::mem::take(&mut state.flushed_names);
        let keeps = random.u32(0..=100);
        for pending in std::mem::take(&mut state.pending) {
            // A file must exist before it can be renamed.
            let possible = match &pending {
                Pending::Rename(..) | Pending::Put(..) => true,
                Pending::Remove(name) => names.contains_key(name),
            };
            if possible && random.u32(0..100) < keeps {
                pending.apply(&mut names);
            }
        }
        let kept: Vec<usize> = names.values().copied().collect();
        for inode in kept {
            let inode = &mut state.inodes[inode];
            if inode.live != inode.flushed {
                inode.live = torn(inode, random);
                inode.flushed.clone_from(&inode.live);
            }
        }
        state.names.clone_from(&names);
        state.flushed_names = names;
    }
}

/// The content of a file after a crash during a write.
fn torn(inode: &Inode, random: &mut fastrand::Rng) -> Vec<u8> {
    if random.bool() { any_sectors(inode, random) } else { prefix(inode, random) }
}

/// Before a flush, a disk stores sectors in any order: each has its old or its new content. The file's length is stored separately.
fn any_sectors(inode: &Inode, random: &mut fastrand::Rng) -> Vec<u8> {
    let mut bytes = inode.flushed.clone();
    bytes.resize(inode.live.len(), 0);
    let changed = bytes.chunks_mut(SECTOR).zip(inode.live.chunks(SECTOR)).filter(|(stored, written)| stored != written);
    let loses_only_first = random.bool();
    for (index, (stored, written)) in changed.enumerate() {
        let is_stored = if loses_only_first { index > 0 } else { random.bool() };
        if is_stored {
            stored.copy_from_slice(written);
        }
    }
    if inode.flushed.len() < bytes.len() && random.u32(0..4) == 0 {
        bytes.truncate(random.usize(inode.flushed.len()..bytes.len()));
    }
    bytes
}

/// The new bytes up to a random place, perhaps with some garbage.
fn prefix(inode: &Inode, random: &mut fastrand::Rng) -> Vec<u8> {
    let same = inode.live.iter().zip(&inode.flushed).take_while(|(a, b)| a == b).count();
    let kept = match random.u32(0..4) {
        0 => same,
        1 => inode.live.len(),
        _ => random.usize(same..=inode.live.len()),
    };
    let mut bytes = inode.live[..kept].to_vec();
    if kept > same && kept < inode.live.len() && random.u32(0..4) == 0 {
        let from = same.max(kept.saturating_sub(16));
        bytes[from..].iter_mut().for_each(|byte| *byte = random.u8(..));
    }
    if inode.flushed.len() > bytes.len() {
        bytes.extend_from_slice(&inode.flushed[bytes.len()..]);
    } else if random.bool() {
        bytes.resize(inode.live.len(), 0);
    }
    bytes
}

/// The smallest unit that a disk writes, bytes.
const SECTOR: usize = 512;
/// Padded files grow in units of this size, bytes.
const PAD: usize = 512;

impl Disk for SimDisk {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        Ok(self.state.borrow().names.keys().filter(|(at, _)| *at == dir).map(|(_, name)| name.clone()).collect())
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        let state = self.state.borrow();
        Ok(state.inodes[state.inode(&(dir, name.to_owned()))?].live.len() as u64)
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let state = self.state.borrow();
        let mut cursor = Cursor::new(state.inodes[state.inode(&(dir, name.to_owned()))?].live.clone());
        cursor.set_position(offset);
        Ok(Box::new(cursor))
    }

    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        let mut bytes = Vec::new();
        fill(&mut bytes)?;
        let size = bytes.len() as u64;
        let temporary = temporary_name(name);
        let inode = {
            let mut state = self.state.borrow_mut();
            state.step()?;
            if state.full && dir == Dir::Snapshots && size > EPOCH_FILE_BYTES {
                return Err(io::Error::new(ErrorKind::StorageFull, "no space"));
            }
            state.put((dir, temporary.clone()), bytes)
        };
        {
            let mut state = self.state.borrow_mut();
            state.step()?;
            let inode = &mut state.inodes[inode];
            inode.flushed.clone_from(&inode.live);
        }
        self.rename(dir, &temporary, name)?;
        self.sync_dir(dir)?;
        Ok(size)
    }

    /// A thread of its own does this in a real server, so it is no step at which the machine crashes.
    fn overwrite(&self, dir: Dir, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (mut state, name) = (self.state.borrow_mut(), (dir, name.to_owned()));
        let inode = state.inode(&name).unwrap_or_else(|_| state.put(name, Vec::new()));
        state.inodes[inode].live = bytes.to_vec();
        Ok(())
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let name = (dir, name.to_owned());
        state.inode(&name)?;
        state.step()?;
        state.names.remove(&name);
        state.pending.push(Pending::Remove(name));
        Ok(())
    }

    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.step()?;
        let inode = state.inode(&(dir, name.to_owned()))?;
        let inode = &mut state.inodes[inode];
        inode.live.resize(usize::try_from(size).map_err(io::Error::other)?, 0);
        inode.flushed.clone_from(&inode.live);
        Ok(())
    }

    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        // Few flushes can leave a hole before a whole record, so a fuse does not let one pass.
        if state.fuse.is_some() && state.inodes[state.inode(&(dir, name.to_owned()))?].could_get_hole() {
            state.fuse = Some(0);
        }
        state.step()?;
        let inode = state.inode(&(dir, name.to_owned()))?;
        let inode = &mut state.inodes[inode];
        inode.flushed.clone_from(&inode.live);
        Ok(())
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.step()?;
        state.flush_names(dir);
        Ok(())
    }
}

/// Epoch files fit even on a full disk. Their maximum size, bytes.
const EPOCH_FILE_BYTES: u64 = 16;
