//! The store of blocks: opening, reading and removing. Writing is in [`crate::append`].
//!
//! Locks are taken in this order: the turn to sync, `tail`, `reclaiming`, `index`.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile};

use crate::append::{SyncTurn, Tail};
use crate::error::{BlockError, is_damage};
use crate::format::{Key, Location, MAX_PACK_BYTES, MAX_SLOTS, PackName};
use crate::index::{Index, Usage};
use crate::pack::Pack;
use crate::recovery::recover;

/// The size of new packs. Existing packs are read whatever these are.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// At most 1 GiB. A pack always takes its first block.
    pub pack_bytes: u32,
    /// From 1 to 65,535.
    pub pack_blocks: u32,
}

impl Default for Options {
    fn default() -> Self {
        Options { pack_bytes: MAX_PACK_BYTES, pack_blocks: 16_383 }
    }
}

/// The blocks on one disk. Methods block, and any number of threads may call them.
pub struct Blocks<D: Disk> {
    pub(crate) disk: D,
    pub(crate) cluster: u64,
    pub(crate) options: Options,
    pub(crate) has_room: Box<dyn Fn() -> bool + Send + Sync>,
    pub(crate) turn: SyncTurn,
    pub(crate) tail: Mutex<Tail<D>>,
    /// Held while a closed pack is synced, so that a failure is reported to the thread whose writes it concerns.
    reclaiming: Mutex<()>,
    index: Mutex<Index>,
}

impl<D: Disk> Blocks<D> {
    /// Creates nothing before the first write. Damage is no reason to refuse; the blocks concerned are dropped.
    pub fn open(disk: D, cluster: u64, options: Options) -> Result<Self, BlockError> {
        let (index, last_pack) = recover(&disk, cluster)?;
        let options = Options {
            pack_bytes: options.pack_bytes.min(MAX_PACK_BYTES),
            pack_blocks: options.pack_blocks.clamp(1, MAX_SLOTS - 1),
        };
        Ok(Blocks {
            disk,
            cluster,
            options,
            has_room: Box::new(|| true),
            turn: SyncTurn::default(),
            tail: Mutex::new(Tail::after(last_pack)),
            reclaiming: Mutex::new(()),
            index: Mutex::new(index),
        })
    }

    /// Never waits for the disk.
    pub fn contains(&self, key: Key) -> bool {
        self.index().get(&key).is_some()
    }

    /// In ascending order, beginning with `from` itself. Never waits for the disk.
    pub fn keys(&self, from: Key, limit: usize) -> Vec<Key> {
        self.index().keys(from, limit)
    }

    /// Never waits for the disk.
    pub fn usage(&self) -> Usage {
        self.index().usage()
    }

    /// The file that holds a block, and the offsets of its bytes there.
    pub fn locate(&self, key: Key) -> Option<(String, Range<u64>)> {
        let (name, location) = self.index().get(&key)?;
        let start = u64::from(location.offset);
        Some((name.file(), start..start + u64::from(location.length)))
    }

    /// Reads a range, clamped to the block. After [`BlockError::Damaged`] the block is no longer held.
    pub fn read(&self, key: Key, offset: u32, length: u32) -> Result<Option<Bytes>, BlockError> {
        let Some((name, location)) = self.index().get(&key) else { return Ok(None) };
        match Pack::open(&self.disk, name).and_then(|pack| pack.read(&key, location, offset, length)) {
            Ok(data) => Ok(Some(data)),
            Err(error) if !is_damage(&error) => Err(self.error(name, error)),
            Err(_) => {
                if !self.index().remove_at(&key, location) {
                    // It was removed during the read.
                    return Ok(None);
                }
                // If this fails, the block is listed again after a restart, until it is read.
                let _ = self.release(name, &[location]);
                Err(BlockError::Damaged { path: self.disk.path(&name.file()) })
            }
        }
    }

    /// Removes those of the keys that are held, and frees their space. After an error they are not held either, but may be
    /// back, whole, after a restart.
    pub fn remove(&self, keys: &[Key]) -> Result<(), BlockError> {
        let mut packs: BTreeMap<u32, (PackName, Vec<Location>)> = BTreeMap::new();
        for key in keys {
            let mut index = self.index();
            if let Some((name, location)) = index.get(key) {
                index.remove(key);
                packs.entry(name.number).or_insert((name, Vec::new())).1.push(location);
            }
        }
        let mut result = Ok(());
        for (name, locations) in packs.into_values() {
            result = result.and(self.release(name, &locations).map_err(|error| self.error(name, error)));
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
        let pack = Pack::open(&self.disk, name)?;
        let slots: Vec<u32> = locations.iter().map(|location| location.slot).collect();
        pack.reclaim(&slots, locations.iter().map(Location::extent), || pack.file.sync())
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }

    pub(crate) fn error(&self, name: PackName, error: io::Error) -> BlockError {
        BlockError::from_io(self.disk.path(&name.file()), error)
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
