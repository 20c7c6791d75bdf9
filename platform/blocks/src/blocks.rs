//! `Blocks`, which stores the blocks on one disk. This module opens it, and reads and removes blocks. Writing
//! is in [`crate::append`].
//!
//! A block's space is freed only if the caller removes the block, or if a new copy of the block is durable. A
//! read never frees anything.
//!
//! Locks are taken in this order: `unloaded`, the index store's `files`, `turn` (the right to sync), `tail`,
//! `reclaiming`, `index`.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use quorate_page_cache::{Owner, PageCache};
use quorate_wal::{Disk, DiskFile};

use crate::append::{SyncTurn, Tail};
use crate::error::{BlockError, is_damage, is_exhaustion};
use crate::format::{Key, Location, MAX_PACK_BYTES, MAX_SLOTS, PackName};
use crate::index::{Doubt, Index, IndexOptions, IndexStore, Usage};
use crate::notice::Notice;
use crate::pack::Pack;

/// The size limits of new pack files. Existing pack files are read regardless of these options.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The maximum size of a pack, at most 1 GiB. A pack accepts its first block even if that exceeds this
    /// size.
    pub pack_bytes: u32,
    /// The maximum number of blocks in a pack, from 1 to 65,535.
    pub pack_blocks: u32,
}

impl Default for Options {
    fn default() -> Self {
        Options { pack_bytes: MAX_PACK_BYTES, pack_blocks: 16_383 }
    }
}

/// The blocks on one disk. The methods do blocking I/O, and any number of threads may call them.
/// "The disk" is that of the packs: every method that takes a key may read a page of the index.
pub struct Blocks<D: Disk> {
    pub(crate) disk: D,
    pub(crate) cluster: u64,
    pub(crate) options: Options,
    pub(crate) has_room: Box<dyn Fn() -> bool + Send + Sync>,
    pub(crate) turn: SyncTurn,
    pub(crate) tail: Mutex<Tail<D>>,
    /// Held while a thread changes and syncs a closed pack. Without this lock, one thread's sync could
    /// receive the error for another thread's writes.
    pub(crate) reclaiming: Mutex<()>,
    index: Mutex<Index<D>>,
    pub(crate) index_store: OnceLock<IndexStore<D>>,
    pub(crate) page_cache: Mutex<Option<(Arc<PageCache>, Owner)>>,
    /// The pack files that could not be loaded, in ascending order; `None` until the disk's files have been
    /// listed.
    pub(crate) unloaded: Mutex<Option<Vec<PackName>>>,
    pub(crate) has_unloaded: AtomicBool,
    /// Set once the first [`Blocks::load`] has ended.
    pub(crate) is_loaded: AtomicBool,
    pub(crate) notices: Mutex<Vec<Notice>>,
}

impl<D: Disk> Blocks<D> {
    /// Opens the block store. Nothing is created before the first write. A damaged or unreadable pack is not
    /// an error: see [`Blocks::take_notices`] and [`Blocks::load`].
    pub fn open(disk: D, cluster: u64, options: Options) -> Result<Self, BlockError> {
        let blocks = Blocks::unloaded(disk, cluster, options);
        blocks.load()?;
        Ok(blocks)
    }

    /// Creates the block store without touching the disk. It has no blocks, and accepts none, before
    /// [`Blocks::load`].
    pub fn unloaded(disk: D, cluster: u64, options: Options) -> Self {
        let options = Options {
            pack_bytes: options.pack_bytes.min(MAX_PACK_BYTES),
            pack_blocks: options.pack_blocks.clamp(1, MAX_SLOTS - 1),
        };
        Blocks {
            disk,
            cluster,
            options,
            has_room: Box::new(|| true),
            turn: SyncTurn::default(),
            tail: Mutex::new(Tail::after(None)),
            reclaiming: Mutex::default(),
            index: Mutex::new(Index::new()),
            index_store: OnceLock::new(),
            page_cache: Mutex::default(),
            unloaded: Mutex::default(),
            has_unloaded: AtomicBool::new(true),
            is_loaded: AtomicBool::new(false),
            notices: Mutex::default(),
        }
    }

    /// Keeps the index on `disk`, which must have no packs. Only the first call has an effect, and it must
    /// precede [`Blocks::load`]. `nonce` is a random number. `has_room` says whether that disk may take a
    /// number of bytes.
    pub fn set_index_disk(
        &self,
        disk: D,
        options: IndexOptions,
        nonce: u64,
        has_room: impl Fn(u64) -> bool + Send + Sync + 'static,
    ) {
        self.index_store.get_or_init(|| IndexStore::new(disk, options, nonce, Box::new(has_room)));
    }

    /// Keeps the pages of the index in this cache. Without one, each lookup reads a page.
    pub fn set_page_cache(&self, cache: &Arc<PageCache>) {
        *lock(&self.page_cache) = Some((Arc::clone(cache), cache.new_owner()));
    }

    /// Returns the number of blocks whose entries in the index are in memory.
    pub fn index_entries_in_memory(&self) -> u64 {
        self.index().entries_in_memory()
    }

    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Returns what was found while loading pack files (damage, for example) since the last call. The caller
    /// should log it.
    pub fn take_notices(&self) -> Vec<Notice> {
        std::mem::take(&mut lock(&self.notices))
    }

    /// Returns the damage that was found in the index's files since the last call. The caller should log it.
    pub fn take_index_warnings(&self) -> Vec<String> {
        self.index_store.get().map(IndexStore::take_warnings).unwrap_or_default()
    }

    /// Returns true if the block is durable and not [in doubt](crate#nothing-is-freed-on-a-guess). Returns
    /// false while its page of the index is damaged. May read that page, but never a pack.
    pub fn contains(&self, key: Key) -> bool {
        self.try_contains(key).unwrap_or(false)
    }

    /// Like [`Blocks::contains`], but fails at a damaged page of the index.
    pub fn try_contains(&self, key: Key) -> Result<bool, BlockError> {
        Ok(self.lookup(&key)?.sound().is_some())
    }

    /// Like [`Blocks::contains`], but also true for a block that is in doubt.
    pub fn is_listed(&self, key: Key) -> bool {
        matches!(self.find(&key), Ok(Some(_)))
    }

    /// Returns true if the disk may have blocks that the index lacks, because some pack files, or slots in
    /// their tables, could not be loaded, or because a page is damaged. Never waits for the disk.
    pub fn has_unlisted(&self) -> bool {
        self.has_unloaded.load(Ordering::Acquire) || self.index().is_incomplete()
    }

    /// Returns true if a read error hides packs or slots, which [`Blocks::load`] would try again. Never waits
    /// for the disk.
    pub fn has_unread(&self) -> bool {
        (self.is_loaded() && self.has_unloaded.load(Ordering::Acquire)) || self.index().has_unread()
    }

    /// Returns the number of blocks that are [in doubt](crate#nothing-is-freed-on-a-guess). Never
    /// waits for the disk.
    pub fn doubts(&self) -> u64 {
        self.index().doubts()
    }

    /// Returns up to `limit` keys, starting at `from`, in ascending order. This includes blocks that are in
    /// doubt, for example after a failed read, but not those of a damaged page of the index. May read pages,
    /// but never a pack.
    pub fn keys(&self, from: Key, limit: usize) -> Vec<Key> {
        self.scan(from, limit).0
    }

    /// Like [`Blocks::keys`], but fails at a damaged page of the index.
    pub fn try_keys(&self, from: Key, limit: usize) -> Result<Vec<Key>, BlockError> {
        let (keys, failure) = self.scan(from, limit);
        failure.map_or(Ok(keys), Err)
    }

    /// Returns the number and total size of the blocks. Never waits for the disk.
    pub fn usage(&self) -> Usage {
        self.index().usage()
    }

    /// Returns the total size of the blocks by the first four bytes of their keys, read as a big-endian
    /// number. Never waits for the disk.
    pub fn bytes_by_prefix(&self) -> BTreeMap<u32, u64> {
        self.index().bytes_by_prefix()
    }

    /// Returns the file that holds a block, and the offsets of its bytes there.
    pub fn locate(&self, key: Key) -> Option<(String, Range<u64>)> {
        let (name, location) = self.find(&key).ok()??;
        let start = u64::from(location.offset);
        Some((name.file(), start..start + u64::from(location.length)))
    }

    /// Reads a byte range of a block, cut off at the block's end. Returns `None` if the key is unknown. A
    /// failure puts the block [in doubt](crate#nothing-is-freed-on-a-guess), unless the process lacks
    /// descriptors or memory. A successful read of the whole block clears the doubt.
    pub fn read(&self, key: Key, offset: u32, length: u32) -> Result<Option<Bytes>, BlockError> {
        loop {
            let Some((name, location)) = self.find(&key)? else { return Ok(None) };
            let pack = Pack::open_read_only(&self.disk, name);
            let error = match pack.and_then(|pack| pack.read(&key, location, offset, length)) {
                Ok(data) => {
                    if data.len() == location.length as usize {
                        self.end_doubt(name, location, &data);
                    }
                    return Ok(Some(data));
                }
                Err(error) => error,
            };
            // If `add_doubt` returns false, the block was removed or replaced during the read: try again.
            if is_exhaustion(&error) || self.index().add_doubt(location, Doubt::Unread) {
                return Err(match is_damage(&error) {
                    true => BlockError::Damaged { path: self.disk.path(&name.file()) },
                    false => self.error(name, error),
                });
            }
        }
    }

    /// Like [`Blocks::read`], but through the page cache. That shows nothing about the disk, so it neither
    /// raises nor clears a doubt. Returns `None` if the block is in doubt, and after any failure.
    pub fn read_cached(&self, key: Key, offset: u32, length: u32) -> Option<Bytes> {
        let (name, location) = self.lookup(&key).ok()?.sound()?;
        let pack = Pack::open_read_only(&self.disk, name).ok()?;
        pack.read_with(D::File::read_cached_at, &key, location, offset, length).ok()
    }

    /// Clears the mark that a block is unreliable (*in doubt*). `data` is the whole block, and has passed its
    /// check. If the block may exist only in the page cache, it is first rewritten and synced.
    fn end_doubt(&self, name: PackName, location: Location, data: &Bytes) {
        let Some(doubt) = self.index().doubt(location) else { return };
        if doubt == Doubt::Unsynced {
            // A removal drops the block from the index, and then frees its space under this lock. So a block
            // that is still listed while the lock is held can be rewritten without writing into freed space.
            let _reclaiming = lock(&self.reclaiming);
            let sync = |pack: Pack<D>| pack.rewrite(location, data.clone()).and_then(|()| pack.file.sync());
            let is_listed = self.index().is_live(location);
            if !is_listed || Pack::open(&self.disk, name).and_then(sync).is_err() {
                return;
            }
        }
        self.index().clear_doubt(location);
    }

    /// Removes the blocks with these keys, intact or not, and frees their space. Unknown keys are ignored.
    /// The blocks leave the index even if this fails, but after a failure they may reappear intact at the
    /// next start. The blocks of a damaged page of the index stay, and cause an error.
    pub fn remove(&self, keys: &[Key]) -> Result<(), BlockError> {
        let mut looked_up = Ok(());
        let unlist = |key| {
            let mut lookup = self.lookup(key).map_err(|error| looked_up = Err(error)).ok()?;
            lookup.found.inspect(|(_, location)| lookup.index.remove(key, *location))
        };
        self.release_all(keys.iter().filter_map(unlist)).and(looked_up)
    }

    /// Frees the old copies of blocks that have been written again durably. If that fails, the
    /// next start frees them.
    pub(crate) fn release_replaced(&self) {
        let replaced = self.index().take_replaced();
        let _ = self.release_all(replaced);
    }

    fn release_all(&self, copies: impl IntoIterator<Item = (PackName, Location)>) -> Result<(), BlockError> {
        let mut packs: BTreeMap<u32, (PackName, Vec<Location>)> = BTreeMap::new();
        for (name, location) in copies {
            packs.entry(name.number).or_insert((name, Vec::new())).1.push(location);
        }
        let mut result = Ok(());
        for (name, locations) in packs.into_values() {
            match self.release(name, &locations) {
                Ok(()) => self.index().on_released(name.number, locations.len()),
                Err(error) => result = result.and(Err(self.error(name, error))),
            }
        }
        result
    }

    /// Frees the space of blocks that have left the index.
    fn release(&self, name: PackName, locations: &[Location]) -> io::Result<()> {
        if lock(&self.tail).is_open(name) {
            let turn = self.turn.take();
            if let Some(released) = self.release_in_open_pack(&turn, name, locations) {
                return released;
            }
        }
        self.release_in_closed_pack(name, locations)
    }

    pub(crate) fn release_in_closed_pack(&self, name: PackName, locations: &[Location]) -> io::Result<()> {
        let _reclaiming = lock(&self.reclaiming);
        if self.index().remove_pack_if_empty(name.number) {
            return Pack::delete(&self.disk, name);
        }
        if self.index().pack(name.number).is_none() {
            return Ok(());
        }
        let pack = match Pack::open(&self.disk, name) {
            // The pack has been deleted, so there is nothing to free.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        self.advance_stamp(&pack)?;
        let slots: Vec<u32> = locations.iter().map(|location| location.slot).collect();
        pack.reclaim(&slots, locations.iter().map(Location::extent), || pack.file.sync())
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, Index<D>> {
        lock(&self.index)
    }

    pub(crate) fn error(&self, name: PackName, error: io::Error) -> BlockError {
        BlockError::from_io(self.disk.path(&name.file()), error)
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
