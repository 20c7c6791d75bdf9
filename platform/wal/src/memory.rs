//! A disk in memory that simulates the faults of real disks, reproducibly.
//!
//! Used by this crate's tests and by the simulator. Handles are cheap to clone and share one disk; the
//! simulator keeps one handle, so that it can cut the power ([`MemoryDisk::crash`]) while a member uses
//! another handle. There is no randomness here: the caller passes `crash` a function that picks a number
//! below a bound, and faults come from a hook that sees every operation and returns an [`Injection`]. The
//! caller seeds both.
//!
//! The model of a crash:
//! - Unsynced data survives or is lost *per sector of 512 bytes*: a sector keeps its content as of the last
//!   sync, or as of any later write. A quarter of all crashes lose everything, a quarter keep everything.
//! - A file whose length changed since the last sync has either the old or the new length.
//! - Creations, renamings and removals since the last `sync_dir` are undone or kept one by one.
//! - If a sync *fails*, its sectors may be lost in a later crash, even if another sync succeeds in between. A
//!   real kernel would have marked them clean.
//! - Files that were open can no longer be used.
//!
//! A caller can also flip bits ([`MemoryDisk::flip`]) and make sectors unreadable ([`MemoryDisk::spoil`])
//! without the log's knowledge, and make the file system read-only ([`MemoryDisk::set_read_only`]).

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::disk::Disk;
use crate::memory_file::{Inode, MemoryFile};

/// A kind of disk operation into which a test can inject a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// [`Disk::list`]
    List,
    /// [`Disk::create`]
    Create,
    /// [`Disk::open`]
    Open,
    /// [`Disk::rename`]
    Rename,
    /// [`Disk::remove`]
    Remove,
    /// [`Disk::sync_dir`]
    SyncDir,
    /// A call of [`DiskFile::read_at`](crate::DiskFile::read_at) or of `DiskFile::size`.
    Read,
    /// [`DiskFile::write_at`](crate::DiskFile::write_at)
    Write,
    /// [`DiskFile::allocate`](crate::DiskFile::allocate)
    Allocate,
    /// [`DiskFile::sync`](crate::DiskFile::sync)
    Sync,
    /// [`DiskFile::punch`](crate::DiskFile::punch)
    Punch,
}

/// The fault, if any, that a test injects into a disk operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Injection {
    /// The operation succeeds.
    #[default]
    Pass,
    /// The operation fails with an input/output error and has no effect on the file. After a failed sync,
    /// [`MemoryDisk::crash`] may lose the sectors that it should have written, even if a later sync has
    /// succeeded.
    IoError,
    /// The operation fails because the disk is full.
    NoSpace,
    /// A write fails after this many of its bytes.
    Short(usize),
    /// A write or sync reports success without effect.
    Lose,
    /// A write reports success and is misdirected to another offset.
    Misdirect(u64),
    /// The power fails now: this and every later operation fails, until [`MemoryDisk::crash`].
    Halt,
}

/// Decides the outcome of each operation, given the operation, the file and the offset (0 if there is none).
type Hook = Box<dyn FnMut(Operation, &str, u64) -> Injection + Send>;

/// A creation, renaming or removal that no `sync_dir` has made durable yet.
#[derive(Clone, Debug)]
enum Naming {
    Link(String, u64),
    Rename(String, String, u64),
    Unlink(String, u64),
}

/// Everything on the disk.
pub(crate) struct State {
    pub(crate) inodes: BTreeMap<u64, Inode>,
    pub(crate) names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    namings: Vec<Naming>,
    next_inode: u64,
    /// The number of crashes; files opened before the last one are unusable.
    pub(crate) life: u64,
    pub(crate) capacity: u64,
    halted: bool,
    is_read_only: bool,
    hook: Option<Hook>,
}

impl State {
    /// Asks the fault-injection hook for the outcome of an operation. Returns `Err` if the operation fails
    /// outright. Otherwise returns the `Injection`, which the caller must carry out.
    pub(crate) fn judge(&mut self, operation: Operation, file: &str, offset: u64) -> io::Result<Injection> {
        if self.halted {
            return Err(io::Error::other("the power is off"));
        }
        match operation {
            // Allowed on a read-only disk. `Disk::open` checks for itself that the disk is writable.
            Operation::List | Operation::Open | Operation::Read => {}
            Operation::Sync if self.is_read_only => return Ok(Injection::IoError),
            _ => self.require_writable()?,
        }
        match self.hook.as_mut().map_or(Injection::Pass, |hook| hook(operation, file, offset)) {
            Injection::IoError if operation != Operation::Sync => Err(io_error()),
            Injection::NoSpace => Err(no_space()),
            Injection::Halt => {
                self.halted = true;
                Err(io::Error::other("the power has failed"))
            }
            injection => Ok(injection),
        }
    }

    /// Like `judge`, but identifies the file by its inode, because an open file may have been renamed.
    pub(crate) fn judge_inode(
        &mut self,
        operation: Operation,
        inode: u64,
        offset: u64,
    ) -> io::Result<Injection> {
        if self.hook.is_none() {
            return self.judge(operation, "", offset);
        }
        let name = self.names.iter().find(|(_, id)| **id == inode).map(|(name, _)| name.clone());
        self.judge(operation, &name.unwrap_or_default(), offset)
    }

    /// Returns true if the files may grow by `more` bytes.
    pub(crate) fn has_room(&self, more: u64) -> bool {
        self.used_bytes() + more <= self.capacity
    }

    fn require_writable(&self) -> io::Result<()> {
        if self.is_read_only { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(()) }
    }

    fn used_bytes(&self) -> u64 {
        self.inodes.values().map(Inode::used_bytes).sum()
    }

    fn find(&self, file: &str) -> io::Result<u64> {
        self.names.get(file).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn forget_unnamed(&mut self) {
        let State { inodes, names, durable_names, .. } = self;
        inodes.retain(|id, _| names.values().chain(durable_names.values()).any(|named| named == id));
    }
}

/// The Unix error number of a failing device.
pub(crate) const EIO: i32 = 5;

/// Returns the error of a failing device.
pub(crate) fn io_error() -> io::Error {
    io::Error::from_raw_os_error(EIO)
}

/// Returns the error of a full device.
pub(crate) fn no_space() -> io::Error {
    io::ErrorKind::StorageFull.into()
}

/// A handle to a disk in memory. Clones share the disk.
#[derive(Clone)]
pub struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

impl Default for MemoryDisk {
    fn default() -> Self {
        let state = State {
            inodes: BTreeMap::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            namings: Vec::new(),
            next_inode: 1,
            life: 0,
            capacity: u64::MAX,
            halted: false,
            is_read_only: false,
            hook: None,
        };
        MemoryDisk { state: Arc::new(Mutex::new(state)) }
    }
}

impl fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.lock();
        let files = state.names.iter().map(|(name, id)| (name, state.inodes.get(id).map_or(0, Inode::size)));
        f.debug_map().entries(files).finish()
    }
}

impl MemoryDisk {
    /// Creates an empty disk without limits or faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets `hook` decide the outcome of every operation from now on. The hook must not use the disk.
    pub fn set_hook(&self, hook: impl FnMut(Operation, &str, u64) -> Injection + Send + 'static) {
        self.lock().hook = Some(Box::new(hook));
    }

    /// Removes the fault-injection hook: every operation succeeds again.
    pub fn clear_hook(&self) {
        self.lock().hook = None;
    }

    /// Injects the fault `injection` once, into the `nth` (from 0) future operation of the kind `operation`.
    pub fn strike(&self, operation: Operation, nth: u64, injection: Injection) {
        let mut left = Some(nth);
        self.set_hook(move |seen, _, _| match left {
            Some(0) if seen == operation => {
                left = None;
                injection
            }
            Some(n) if seen == operation => {
                left = Some(n - 1);
                Injection::Pass
            }
            _ => Injection::Pass,
        });
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: u64) {
        self.lock().capacity = bytes;
    }

    /// Makes the disk read-only, as after `errors=remount-ro`, or writable again. While the disk is
    /// read-only, no file can be opened for writing, and every operation that would change the disk fails,
    /// even on a file that is already open. The setting survives a crash.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.lock().is_read_only = is_read_only;
    }

    /// Returns the total size of all files, without punched holes.
    pub fn used_bytes(&self) -> u64 {
        self.lock().used_bytes()
    }

    /// Cuts the power and switches it on again. `pick` makes the random choices of what survives: `pick(n)`
    /// must return a number below `n`. The fault-injection hook and the capacity limit stay in force.
    pub fn crash(&self, mut pick: impl FnMut(u64) -> u64) {
        let mut state = self.lock();
        state.life += 1;
        state.halted = false;
        let mut keep: Box<dyn FnMut(u64) -> u64> = match pick(4) {
            0 => Box::new(|_| 0),
            1 => Box::new(|choices| choices - 1),
            _ => Box::new(&mut pick),
        };
        for naming in std::mem::take(&mut state.namings) {
            if keep(2) == 1 {
                enact(&mut state.durable_names, naming);
            }
        }
        state.names = state.durable_names.clone();
        state.forget_unnamed();
        for inode in state.inodes.values_mut() {
            inode.crash(&mut *keep);
        }
    }

    /// Flips one bit of a file directly, bypassing the fault-injection hook and without a sync. Returns false
    /// if there is no such bit.
    pub fn flip(&self, file: &str, byte: u64, bit: u8) -> bool {
        let mut state = self.lock();
        let Ok(id) = state.find(file) else { return false };
        state.inodes.get_mut(&id).is_some_and(|inode| inode.flip(byte, bit))
    }

    /// Makes every sector that overlaps the byte range `offsets` unreadable (EIO) until it is written again.
    /// Returns false if the file does not exist or has no bytes in that range.
    pub fn spoil(&self, file: &str, offsets: Range<u64>) -> bool {
        let mut state = self.lock();
        let Ok(id) = state.find(file) else { return false };
        state.inodes.get_mut(&id).is_some_and(|inode| inode.spoil(offsets))
    }

    /// Returns the name and the length in bytes of each file, sorted by name, so that a test can choose a
    /// place to damage. Does not call the fault-injection hook.
    pub fn sizes(&self) -> Vec<(String, u64)> {
        let state = self.lock();
        let size = |id| state.inodes.get(id).map_or(0, Inode::size);
        state.names.iter().map(|(name, id)| (name.clone(), size(id))).collect()
    }

    pub fn content(&self, file: &str) -> Option<Vec<u8>> {
        let state = self.lock();
        let id = state.find(file).ok()?;
        state.inodes.get(&id).map(|inode| inode.bytes().to_vec())
    }

    /// Returns an independent copy of the disk, in which everything is durable. The copy has no
    /// fault-injection hook and no limit on its capacity.
    pub fn duplicate(&self) -> MemoryDisk {
        let copy = MemoryDisk::new();
        let state = self.lock();
        let mut target = copy.lock();
        target.names = state.names.clone();
        target.durable_names = state.names.clone();
        target.next_inode = state.next_inode;
        target.inodes = state.inodes.iter().map(|(id, inode)| (*id, inode.settled())).collect();
        target.forget_unnamed();
        drop(target);
        copy
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn handle(&self, state: &State, inode: u64) -> MemoryFile {
        MemoryFile::new(self.state.clone(), inode, state.life)
    }
}

/// Applies one creation, renaming or removal to the durable `names`. The crash may have undone earlier
/// changes of names, so a name is removed only if it still refers to the same inode.
fn enact(names: &mut BTreeMap<String, u64>, naming: Naming) {
    match naming {
        Naming::Link(name, inode) => {
            names.insert(name, inode);
        }
        Naming::Rename(from, to, inode) => {
            if names.get(&from) == Some(&inode) {
                names.remove(&from);
            }
            names.insert(to, inode);
        }
        Naming::Unlink(name, inode) => {
            if names.get(&name) == Some(&inode) {
                names.remove(&name);
            }
        }
    }
}

impl Disk for MemoryDisk {
    type File = MemoryFile;

    fn path(&self, file: &str) -> String {
        format!("memory/{file}")
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut state = self.lock();
        state.judge(Operation::List, "", 0)?;
        Ok(state.names.keys().cloned().collect())
    }

    fn create(&self, file: &str) -> io::Result<MemoryFile> {
        let mut state = self.lock();
        state.judge(Operation::Create, file, 0)?;
        let id = state.next_inode;
        state.next_inode += 1;
        state.inodes.insert(id, Inode::default());
        state.names.insert(file.to_owned(), id);
        state.namings.push(Naming::Link(file.to_owned(), id));
        Ok(self.handle(&state, id))
    }

    fn open(&self, file: &str) -> io::Result<MemoryFile> {
        self.lock().require_writable()?;
        self.open_read_only(file)
    }

    fn open_read_only(&self, file: &str) -> io::Result<MemoryFile> {
        let mut state = self.lock();
        state.judge(Operation::Open, file, 0)?;
        let id = state.find(file)?;
        Ok(self.handle(&state, id))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.judge(Operation::Rename, from, 0)?;
        let id = state.find(from)?;
        state.names.remove(from);
        state.names.insert(to.to_owned(), id);
        state.namings.push(Naming::Rename(from.to_owned(), to.to_owned(), id));
        Ok(())
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.judge(Operation::Remove, file, 0)?;
        let id = state.find(file)?;
        state.names.remove(file);
        state.namings.push(Naming::Unlink(file.to_owned(), id));
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.lock();
        match state.judge(Operation::SyncDir, "", 0)? {
            Injection::Lose => return Ok(()),
            _ => state.namings.clear(),
        }
        state.durable_names = state.names.clone();
        state.forget_unnamed();
        Ok(())
    }
}
