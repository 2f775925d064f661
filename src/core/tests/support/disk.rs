//! A simulated disk. A power cut loses, tears or keeps unflushed data at random. Names are flushed with their
//! directory, and content with its file. At any operation the machine can crash, and the disk can fill up or fail.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::rc::Rc;

use zkd_core::database::storage::disk::temporary_name;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::{DiskSpace, ServerDisk, VERSION_DIR};

/// The inode of a directory, and a name in it.
type Name = (usize, String);
/// Names that get or lose an inode, all or none.
type Change = Vec<(Name, Option<usize>)>;

#[derive(Clone, Default)]
struct Inode {
    /// The content that programs read.
    live: Vec<u8>,
    /// The content that survives every power cut.
    flushed: Vec<u8>,
    is_directory: bool,
}

impl Inode {
    /// Whether the unflushed bytes go on for the length of a small record after their first sector.
    fn could_get_hole(&self) -> bool {
        let end = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        end(&self.live) > (end(&self.flushed) + 1).next_multiple_of(SECTOR) + 64
    }
}

/// What happens at an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trouble {
    /// The machine or the process dies before it.
    Crash,
    /// It fails without any effect, and the disk works again afterwards.
    Error,
    /// From then on, not even the smallest new file fits.
    Full,
}

#[derive(Default)]
struct State {
    inodes: Vec<Inode>,
    names: BTreeMap<Name, usize>,
    flushed_names: BTreeMap<Name, usize>,
    /// The changes of directories that are not flushed yet.
    pending: Vec<Change>,
    /// The number of operations until there is trouble.
    fuse: Option<(u32, Trouble)>,
    dead: bool,
    /// How many operations have failed.
    errors: u32,
    /// On a full disk: the size of the largest new file that still fits, bytes.
    room: Option<u64>,
    lacks_exchange: bool,
}

/// One machine's disk, or a directory on it.
pub(crate) struct SimDisk {
    state: Rc<RefCell<State>>,
    /// `dataDir` and `dataLogDir`.
    roots: [usize; 2],
    /// The directory with the files, if that is not `version-2`.
    folder: Option<usize>,
}

impl State {
    /// Counts an operation that changes the disk, and fails if it has to.
    fn step(&mut self) -> io::Result<()> {
        match self.fuse.take() {
            Some((0, Trouble::Crash)) => self.dead = true,
            Some((0, Trouble::Error)) => return self.fail(ErrorKind::Other, "the disk fails"),
            Some((0, Trouble::Full)) => self.room = Some(0),
            fuse => self.fuse = fuse.map(|(left, trouble)| (left - 1, trouble)),
        }
        self.check_alive()
    }

    fn check_alive(&mut self) -> io::Result<()> {
        if self.dead { self.fail(ErrorKind::Other, "the machine has died") } else { Ok(()) }
    }

    fn check_room(&mut self, bytes: u64) -> io::Result<()> {
        if self.room.is_some_and(|room| bytes > room) { self.fail(ErrorKind::StorageFull, "no space") } else { Ok(()) }
    }

    fn fail(&mut self, kind: ErrorKind, reason: &str) -> io::Result<()> {
        self.errors += 1;
        Err(io::Error::new(kind, reason))
    }

    fn inode(&self, name: &Name) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::Error::new(ErrorKind::NotFound, format!("no file {}", name.1)))
    }

    fn names_in(&self, dir: usize) -> impl Iterator<Item = &String> {
        self.names.range((dir, String::new())..(dir + 1, String::new())).map(|((_, name), _)| name)
    }

    fn put(&mut self, name: Name, inode: Inode) -> usize {
        self.inodes.push(inode);
        self.change(vec![(name, Some(self.inodes.len() - 1))]);
        self.inodes.len() - 1
    }

    fn change(&mut self, change: Change) {
        apply(&change, &mut self.names);
        self.pending.push(change);
    }

    fn flush_names(&mut self, dir: usize) {
        for change in self.pending.extract_if(.., |change| change.iter().any(|((at, _), _)| *at == dir)) {
            apply(&change, &mut self.flushed_names);
        }
    }
}

fn apply(change: &Change, names: &mut BTreeMap<Name, usize>) {
    for (name, inode) in change {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new(Layout::default())
    }
}

/// How a machine's volumes are set up.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Layout {
    /// There is no separate `dataLogDir`.
    pub(crate) has_one_directory: bool,
    /// The file system cannot swap two directories in one step.
    pub(crate) lacks_exchange: bool,
}

impl SimDisk {
    pub(crate) fn new(layout: Layout) -> Self {
        let inodes = vec![Inode { is_directory: true, ..Inode::default() }; 2];
        let state = State { inodes, lacks_exchange: layout.lacks_exchange, ..State::default() };
        let disk = Self { state: Rc::new(state.into()), roots: [0, (!layout.has_one_directory).into()], folder: None };
        disk.create_directories().expect("a new disk");
        disk
    }

    /// Creates `version-2` where it is missing, as a server or a command does before it locks the directories.
    pub(crate) fn create_directories(&self) -> io::Result<()> {
        [Dir::DataRoot, Dir::LogRoot].into_iter().try_for_each(|root| self.subdirectory(root, VERSION_DIR).map(drop))
    }

    fn directory(&self, dir: Dir) -> io::Result<usize> {
        let root = self.roots[usize::from(matches!(dir, Dir::Logs | Dir::LogRoot))];
        match dir {
            Dir::DataRoot | Dir::LogRoot => Ok(root),
            Dir::Snapshots | Dir::Logs => {
                self.folder.map_or_else(|| self.state.borrow().inode(&(root, VERSION_DIR.to_owned())), Ok)
            }
        }
    }

    fn name(&self, dir: Dir, name: &str) -> io::Result<Name> {
        Ok((self.directory(dir)?, name.to_owned()))
    }

    fn inode(&self, dir: Dir, name: &str) -> io::Result<usize> {
        self.state.borrow().inode(&self.name(dir, name)?)
    }

    /// Runs `edit` on a file. That is no operation of the server.
    fn edit<T>(&self, dir: Dir, name: &str, edit: impl FnOnce(&mut Inode) -> T) -> io::Result<T> {
        let inode = self.inode(dir, name)?;
        Ok(edit(&mut self.state.borrow_mut().inodes[inode]))
    }

    fn step(&self) -> io::Result<()> {
        self.state.borrow_mut().step()
    }

    fn change(&self, change: Change) -> io::Result<()> {
        self.step().map(|()| self.state.borrow_mut().change(change))
    }

    /// A disk with the files that this one has now, all flushed.
    pub(crate) fn copy(&self) -> Self {
        let state = self.state.borrow();
        let mut inodes = vec![Inode::default(); state.inodes.len()];
        for number in state.names.values() {
            let inode = &state.inodes[*number];
            inodes[*number] = Inode { flushed: inode.live.clone(), ..inode.clone() };
        }
        let (names, flushed_names) = (state.names.clone(), state.names.clone());
        let copy = State { inodes, names, flushed_names, lacks_exchange: state.lacks_exchange, ..State::default() };
        Self { state: Rc::new(copy.into()), ..*self }
    }

    /// Cancels the trouble that was arranged, if it has not happened yet.
    pub(crate) fn cancel_trouble(&self) {
        self.state.borrow_mut().fuse = None;
    }

    /// Arranges some trouble, after fewer than `operations`.
    pub(crate) fn risk_trouble(&self, operations: u32, random: &mut fastrand::Rng) {
        let trouble = [Trouble::Crash, Trouble::Crash, Trouble::Error, Trouble::Full][random.usize(..4)];
        self.state.borrow_mut().fuse = Some((random.u32(..operations), trouble));
    }

    /// Whether the machine has crashed.
    pub(crate) fn is_dead(&self) -> bool {
        self.state.borrow().dead
    }

    /// How many operations have failed so far.
    pub(crate) fn errors(&self) -> u32 {
        self.state.borrow().errors
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.state.borrow().room.is_some()
    }

    /// A full disk still has room for an epoch file.
    pub(crate) fn set_full(&self, full: bool) {
        self.state.borrow_mut().room = full.then_some(16);
    }

    /// Creates an empty file.
    pub(crate) fn create(&self, dir: Dir, name: &str) -> io::Result<()> {
        let name = self.name(dir, name)?;
        self.step()?;
        self.state.borrow_mut().put(name, Inode::default());
        Ok(())
    }

    /// Writes into a file at `offset`. With `padded`, zeros follow.
    pub(crate) fn write_at(&self, dir: Dir, name: &str, offset: usize, bytes: &[u8], padded: bool) -> io::Result<()> {
        self.step()?;
        let end = offset + bytes.len();
        let wanted = if padded { (end + PAD).div_ceil(PAD) * PAD } else { end };
        self.edit(dir, name, |Inode { live, .. }| {
            live.resize(live.len().max(wanted), 0);
            live[offset..end].copy_from_slice(bytes);
        })
    }

    /// The server's files and directories that a power cut could remove, or replace by earlier ones of their name.
    pub(crate) fn unflushed_names(&self) -> Vec<String> {
        let dirs = [Dir::Snapshots, Dir::Logs].map(|dir| self.directory(dir).ok());
        let state = self.state.borrow();
        let in_use = state.names.iter().filter(|((dir, name), _)| dirs.contains(&Some(*dir)) || name == VERSION_DIR);
        let unflushed = in_use.filter(|(name, inode)| state.flushed_names.get(*name) != Some(inode));
        unflushed.map(|((_, name), _)| name.clone()).collect()
    }

    /// The content of each snapshot and log, in whichever directory.
    pub(crate) fn data_files(&self) -> Vec<Vec<u8>> {
        let state = self.state.borrow();
        let files =
            state.names.iter().filter(|((_, name), _)| name.starts_with("snapshot.") || name.starts_with("log."));
        files.map(|(_, inode)| state.inodes[*inode].live.clone()).collect()
    }

    /// Whether one of the next operations is going to fail.
    pub(crate) fn risks_trouble(&self) -> bool {
        self.state.borrow().fuse.is_some()
    }

    /// The process has ended. Its writes remain while the machine runs.
    pub(crate) fn process_ended(&self) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
    }

    /// The length of the part of a file that is flushed, without padding.
    pub(crate) fn flushed_length(&self, dir: Dir, name: &str) -> usize {
        let length = |inode: &mut Inode| {
            let same = inode.live.iter().zip(&inode.flushed).take_while(|(a, b)| a == b).count();
            inode.flushed[..same].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
        };
        self.edit(dir, name, length).expect("a file that exists")
    }

    /// A bit flips in the flushed part of a file.
    pub(crate) fn flip(&self, dir: Dir, name: &str, at: usize, bit: u32) {
        let flip = |inode: &mut Inode| [&mut inode.live, &mut inode.flushed].map(|bytes| bytes[at] ^= 1 << bit);
        self.edit(dir, name, flip).expect("a file that exists");
    }

    /// A file reads as zeros from `at` on.
    pub(crate) fn zero_from(&self, dir: Dir, name: &str, at: usize) {
        let zero = |inode: &mut Inode| [&mut inode.live, &mut inode.flushed].map(|bytes| bytes[at..].fill(0));
        self.edit(dir, name, zero).expect("a file that exists");
    }

    /// A flush has failed: the content of the file is undefined.
    pub(crate) fn spoil(&self, dir: Dir, name: &str, random: &mut fastrand::Rng) {
        let _may_be_gone = self.edit(dir, name, |inode| inode.live = torn(inode, random));
    }

    /// The power is cut, and all unflushed data is lost.
    pub(crate) fn lose_unflushed(&self) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
        state.pending.clear();
        state.names = state.flushed_names.clone();
        state.inodes.iter_mut().for_each(|inode| inode.live.clone_from(&inode.flushed));
    }

    /// The power is cut, and a file keeps all unflushed data except for its first sector.
    pub(crate) fn lose_first_unflushed_sector(&self, dir: Dir, name: &str) {
        let flushed = self.flushed_length(dir, name);
        let lose = |inode: &mut Inode| {
            inode.flushed.clone_from(&inode.live);
            inode.flushed[flushed..(flushed + 1).next_multiple_of(SECTOR)].fill(0);
        };
        self.edit(dir, name, lose).expect("a file that exists");
        self.lose_unflushed();
    }

    /// The power is cut: unflushed data is lost, torn or kept at random.
    pub(crate) fn power_cut(&self, random: &mut fastrand::Rng) {
        let mut state = self.state.borrow_mut();
        (state.dead, state.fuse) = (false, None);
        let mut names = std::mem::take(&mut state.flushed_names);
        let keeps = random.u32(0..=100);
        for change in std::mem::take(&mut state.pending) {
            if random.u32(0..100) < keeps {
                apply(&change, &mut names);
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
    // A disk writes a sector whole, or not at all.
    let is_one_sector_rewritten = inode.live.len() == inode.flushed.len() && inode.live.len() < SECTOR;
    if is_one_sector_rewritten {
        return [&inode.live, &inode.flushed][random.usize(..2)].clone();
    }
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
        Ok(self.state.borrow().names_in(self.directory(dir)?).cloned().collect())
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        self.edit(dir, name, |inode| inode.live.len() as u64)
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut cursor = Cursor::new(self.edit(dir, name, |inode| inode.live.clone())?);
        cursor.set_position(offset);
        Ok(Box::new(cursor))
    }

    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        let mut live = Vec::new();
        fill(&mut live)?;
        let (size, temporary) = (live.len() as u64, temporary_name(name));
        let entry = self.name(dir, &temporary)?;
        self.step()?;
        self.state.borrow_mut().check_room(size)?;
        self.state.borrow_mut().put(entry, Inode { live, ..Inode::default() });
        let flushed = self.step().and_then(|()| self.edit(dir, &temporary, |inode| inode.flushed = inode.live.clone()));
        flushed
            .and_then(|()| self.rename(dir, &temporary, name))
            .inspect_err(|_| drop(self.remove(dir, &temporary)))?;
        self.sync_dir(dir)?;
        Ok(size)
    }

    /// This happens so often that it would use up most fuses, so it is no operation at which trouble begins.
    fn overwrite(&self, dir: Dir, name: &str, bytes: &[u8]) -> io::Result<()> {
        let name = self.name(dir, name)?;
        let mut state = self.state.borrow_mut();
        state.check_alive()?;
        let inode = state.inode(&name).unwrap_or_else(|_| state.put(name, Inode::default()));
        let live = &mut state.inodes[inode].live;
        live.splice(..bytes.len().min(live.len()), bytes.iter().copied());
        Ok(())
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        if self.edit(dir, name, |inode| inode.is_directory)? {
            return Err(ErrorKind::IsADirectory.into());
        }
        self.change(vec![(self.name(dir, name)?, None)])
    }

    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()> {
        self.step()?;
        self.edit(dir, name, |inode| {
            inode.live.resize(size as usize, 0);
            inode.flushed.clone_from(&inode.live);
        })
    }

    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()> {
        // Few flushes can leave a hole before a whole record, so a fuse does not let one pass.
        if self.edit(dir, name, |inode| inode.could_get_hole())?
            && let Some((left, Trouble::Crash)) = &mut self.state.borrow_mut().fuse
        {
            *left = 0;
        }
        self.step()?;
        self.edit(dir, name, |inode| inode.flushed.clone_from(&inode.live))
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        let dir = self.directory(dir)?;
        self.step().map(|()| self.state.borrow_mut().flush_names(dir))
    }
}

impl ServerDisk for SimDisk {
    fn subdirectory(&self, dir: Dir, name: &str) -> io::Result<Self> {
        if self.inode(dir, name).is_err() {
            self.state.borrow_mut().check_room(1)?;
            self.create(dir, name)?;
            self.edit(dir, name, |inode| inode.is_directory = true)?;
            self.sync_dir(dir)?;
        }
        let (roots, folder) = ([self.directory(dir)?; 2], Some(self.inode(dir, name)?));
        Ok(Self { state: Rc::clone(&self.state), roots, folder })
    }

    fn remove_subdirectory(&self, dir: Dir, name: &str) -> io::Result<()> {
        if self.state.borrow().names_in(self.inode(dir, name)?).next().is_some() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        self.change(vec![(self.name(dir, name)?, None)])
    }

    fn move_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()> {
        self.change(vec![(self.name(dir, name)?, None), (other.name(dir, name)?, Some(self.inode(dir, name)?))])
    }

    fn link_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()> {
        self.change(vec![(other.name(dir, name)?, Some(self.inode(dir, name)?))])
    }

    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        self.change(vec![(self.name(dir, from)?, None), (self.name(dir, to)?, Some(self.inode(dir, from)?))])
    }

    fn exchange(&self, dir: Dir, one: &str, other: &str) -> io::Result<()> {
        if self.state.borrow().lacks_exchange {
            return Err(ErrorKind::Unsupported.into());
        }
        let gets = |name, inode_of| io::Result::Ok((self.name(dir, name)?, Some(self.inode(dir, inode_of)?)));
        self.change(vec![gets(one, other)?, gets(other, one)?])
    }

    fn has_one_directory(&self) -> io::Result<bool> {
        Ok(self.roots[0] == self.roots[1])
    }

    /// So small that a repair cannot always keep all files.
    fn space(&self, _: Dir) -> io::Result<DiskSpace> {
        Ok(DiskSpace { free_bytes: self.state.borrow().room.unwrap_or(100_000), total_bytes: 200_000 })
    }

    fn describe(&self, _: Dir, name: &str) -> String {
        name.to_owned()
    }
}
