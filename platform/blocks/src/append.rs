//! Writes blocks, with group commit.
//!
//! Blocks are appended, one at a time, to the only open pack file. The first writer that asks for a sync
//! takes a lock called the *turn*, and syncs for all writers that have appended. Meanwhile other writers
//! append and form the next batch. Every sync of the open pack is done while holding the turn. So if a sync
//! fails, all blocks that it may have affected can be reported as failed. The unsynced data is bounded by the
//! size of a pack.
//!
//! After a failed write or sync, space is freed only for blocks that were never acknowledged. A failed read
//! frees nothing, and only marks the block as [in doubt](crate#nothing-is-freed-on-a-guess). If such a block
//! is written again, its old copy is freed once the new copy is durable.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile};

use crate::blocks::{Blocks, lock};
use crate::error::BlockError;
use crate::format::{
    Checksums, ClosedHeader, Key, Location, MAX_BLOCK_BYTES, PackName, Slot, piece_checksums,
};
use crate::pack::Pack;

/// A pack's header records the first slot of its table of blocks that is not known to be durable. The header
/// is updated each time this many bytes have been written, which bounds the data that must be checked on
/// opening.
const CHECKPOINT_BYTES: u32 = 16 << 20;

/// A block that is written, but perhaps not durable.
#[derive(Clone, Debug, Default)]
#[must_use = "the block is not durable before `Blocks::sync`"]
pub struct Appended(Arc<OnceLock<Result<(), BlockError>>>);

impl Appended {
    fn held() -> Self {
        Appended(Arc::new(OnceLock::from(Ok(()))))
    }
}

pub(crate) struct Tail<D: Disk> {
    open: Option<OpenPack<D>>,
    /// The number of the newest pack. It is `None` until the disk's files have been listed, because before
    /// that it is unknown which numbers are taken.
    last_pack: Option<u32>,
}

struct OpenPack<D: Disk> {
    pack: Arc<Pack<D>>,
    next_slot: u32,
    next_offset: u32,
    /// The value that `next_offset` had when the pack file's header was last written.
    checkpoint: u32,
    pending: BTreeMap<Key, (Location, Appended)>,
}

impl<D: Disk> Tail<D> {
    pub fn after(last_pack: Option<u32>) -> Self {
        Tail { open: None, last_pack }
    }

    pub fn is_open(&self, name: PackName) -> bool {
        self.open.as_ref().is_some_and(|open| open.pack.name == name)
    }
}

impl<D: Disk> OpenPack<D> {
    fn can_take(&self, length: u32, pack_bytes: u32) -> bool {
        let name = self.pack.name;
        let is_empty = self.next_offset == name.data_offset();
        is_empty || (self.next_slot < name.slots && self.next_offset + length <= pack_bytes)
    }

    fn append(&mut self, key: Key, data: Bytes, checksums: Checksums) -> io::Result<Appended> {
        let (slot, offset, length) = (self.next_slot, self.next_offset, data.len() as u32);
        let location = Location { pack: self.pack.name.number, slot, offset, length };
        let written = self.pack.file.write_at(&[data], offset.into()).and_then(|()| {
            // Advance the offset before writing the block's slot in the pack file's table. A write that
            // reports failure may still reach the disk, so no other block may use this space.
            self.next_offset = location.extent().end as u32;
            self.pack.write_slot(slot, Slot::Block { key, offset, length, checksums })
        });
        written.inspect_err(|_| drop(self.pack.file.punch(location.extent())))?;
        self.next_slot += 1;
        let appended = Appended::default();
        self.pending.insert(key, (location, appended.clone()));
        Ok(appended)
    }
}

/// The lock for syncing the open pack. It is not a plain mutex, so that a writer can stop waiting for it once
/// another writer's sync has covered its block.
#[derive(Default)]
pub(crate) struct SyncTurn {
    is_taken: Mutex<bool>,
    released: Condvar,
}

pub(crate) struct Turn<'a>(&'a SyncTurn);

impl SyncTurn {
    pub fn take(&self) -> Turn<'_> {
        let waited = self.released.wait_while(lock(&self.is_taken), |is_taken| *is_taken);
        *waited.unwrap_or_else(PoisonError::into_inner) = true;
        Turn(self)
    }

    fn take_unless(&self, is_done: impl Fn() -> bool) -> Option<Turn<'_>> {
        let waited = self.released.wait_while(lock(&self.is_taken), |is_taken| *is_taken && !is_done());
        let mut is_taken = waited.unwrap_or_else(PoisonError::into_inner);
        if is_done() {
            return None;
        }
        *is_taken = true;
        Some(Turn(self))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *lock(&self.0.is_taken) = false;
        self.0.released.notify_all();
    }
}

impl<D: Disk> Blocks<D> {
    /// Stores a block durably. A block that is stored already and passes its check is not written again.
    /// After an error the block does not count as stored, but it may appear after a restart.
    pub fn write(&self, key: Key, data: &[u8]) -> Result<(), BlockError> {
        self.write_bytes(key, Bytes::copy_from_slice(data))
    }

    /// Like [`Blocks::write`], without copying the data.
    pub fn write_bytes(&self, key: Key, data: Bytes) -> Result<(), BlockError> {
        self.sync(self.append(key, data)?)
    }

    /// Like [`Blocks::write_bytes`], but `has_room` says whether the disk may take a new block.
    pub fn write_if(&self, key: Key, data: Bytes, has_room: impl Fn() -> bool) -> Result<(), BlockError> {
        self.sync(self.append_if(key, data, &has_room)?)
    }

    /// Appends a block, which is the first half of a write. The block is not visible before a sync.
    pub fn append(&self, key: Key, data: Bytes) -> Result<Appended, BlockError> {
        self.append_if(key, data, &*self.has_room)
    }

    fn append_if(&self, key: Key, data: Bytes, has_room: &dyn Fn() -> bool) -> Result<Appended, BlockError> {
        if !(1..=MAX_BLOCK_BYTES).contains(&data.len()) {
            return Err(BlockError::Length { bytes: data.len() });
        }
        let checked = self.read(key, 0, u32::MAX);
        if self.try_contains(key)? {
            return checked.map(|_| Appended::held());
        }
        if !has_room() {
            return Err(BlockError::Full);
        }
        let mut checksums = Checksums::default();
        checksums.iter_mut().zip(piece_checksums(&key, 0, &data)).for_each(|(place, sum)| *place = sum);
        loop {
            let mut tail = lock(&self.tail);
            if self.contains(key) {
                return Ok(Appended::held());
            }
            let open = self.open_pack(&mut tail)?;
            let name = open.pack.name;
            if let Some((_, appended)) = open.pending.get(&key) {
                return Ok(appended.clone());
            }
            if open.can_take(data.len() as u32, self.options.pack_bytes) {
                return open.append(key, data, checksums).map_err(|error| {
                    let _ = self.delete_if_empty(&mut tail);
                    self.error(name, error)
                });
            }
            drop(tail);
            self.close(name);
        }
    }

    /// Syncs an appended block, which is the second half of a write. This also makes all other appended
    /// blocks durable.
    pub fn sync(&self, appended: Appended) -> Result<(), BlockError> {
        loop {
            if let Some(result) = appended.0.get() {
                self.release_replaced();
                return result.clone();
            }
            if let Some(turn) = self.turn.take_unless(|| appended.0.get().is_some()) {
                // The result can be ignored here: `commit` stores it in each writer's `Appended`, including
                // ours.
                let _ = self.commit(&turn);
            }
        }
    }

    fn open_pack<'a>(&self, tail: &'a mut Tail<D>) -> Result<&'a mut OpenPack<D>, BlockError> {
        if let Some(open) = tail.open.take() {
            return Ok(tail.open.insert(open));
        }
        let unlisted =
            || BlockError::from_io(self.disk.path(""), io::Error::other("its packs are not loaded"));
        let number = tail.last_pack.ok_or_else(unlisted)?.checked_add(1).ok_or(BlockError::Full)?;
        let name = PackName { cluster: self.cluster, number, slots: self.options.pack_blocks + 1 };
        let created = Pack::create(&self.disk, name);
        // The pack number is used up if the pack was created or exists already. After any other failure, the
        // next attempt uses the same name.
        if created.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::AlreadyExists) {
            tail.last_pack = Some(number);
        }
        let pack = Arc::new(created.map_err(|error| self.error(name, error))?);
        self.index().add_pack(name);
        let (next_offset, pending) = (name.data_offset(), BTreeMap::new());
        Ok(tail.open.insert(OpenPack { pack, next_slot: 1, next_offset, checkpoint: next_offset, pending }))
    }

    /// Syncs the open pack (the file that takes new blocks). Appends go on meanwhile.
    fn commit(&self, turn: &Turn<'_>) -> io::Result<()> {
        let open = lock(&self.tail).open.as_ref().map(|open| (open.pack.clone(), open.next_slot));
        let Some((pack, durable)) = open else { return Ok(()) };
        let synced = pack.file.sync();
        let mut tail = lock(&self.tail);
        if tail.is_open(pack.name) {
            self.complete(turn, &mut tail, durable, synced.as_ref().err());
        }
        synced
    }

    /// Completes a sync that covered all slots of the open pack's table before slot number `durable`. Adds
    /// their blocks to the index, and reports success to their writers. If there is a `failure`, abandons the
    /// pack instead.
    fn complete(&self, _: &Turn<'_>, tail: &mut Tail<D>, durable: u32, failure: Option<&io::Error>) {
        if let Some(error) = failure {
            return self.abandon(tail, error);
        }
        let Some(open) = &mut tail.open else { return };
        for (key, (location, appended)) in
            open.pending.extract_if(.., |_, (location, _)| location.slot < durable)
        {
            // The append has just looked the key up, so its page is normally cached.
            let listed = self.lookup(&key).map(|mut lookup| lookup.index.insert(key, location, lookup.found));
            let _ = appended.0.set(listed.inspect_err(|_| self.index().discard(open.pack.name, location)));
        }
        if open.next_offset - open.checkpoint >= CHECKPOINT_BYTES {
            open.checkpoint = open.next_offset;
            // An error is harmless: with an outdated header, the next start only checks more blocks.
            let _ = open.pack.write_slot(0, Slot::Header { durable, closed: false, stamp: None });
        }
    }

    /// Handles a failed sync: fails all pending blocks, including those appended since the sync began, and
    /// writes no more to the pack.
    fn abandon(&self, tail: &mut Tail<D>, error: &io::Error) {
        let Some(open) = tail.open.take() else { return };
        let error = self.error(open.pack.name, io::Error::new(error.kind(), error.to_string()));
        let mut locations = Vec::new();
        for (location, appended) in open.pending.into_values() {
            let _ = appended.0.set(Err(error.clone()));
            locations.push(location);
        }
        // An error is harmless: the header still marks the pack as open, so the next start
        // checks these blocks.
        let _ = self.release_in_closed_pack(open.pack.name, &locations);
    }

    /// Syncs and closes a pack that is full, unless another writer has closed it already.
    fn close(&self, name: PackName) {
        let turn = self.turn.take();
        let mut tail = lock(&self.tail);
        let Some(open) = tail.open.as_ref().filter(|open| open.pack.name == name) else { return };
        let (durable, synced) = (open.next_slot, open.pack.file.sync());
        self.complete(&turn, &mut tail, durable, synced.as_ref().err());
        if let Some(open) = tail.open.take() {
            let header = ClosedHeader { end: durable, stamp: None };
            let _ = open.pack.write_slot(0, header.into());
            self.index().close_pack(name.number, header);
        }
    }

    /// Deletes the open pack (the file that takes new blocks) if it is empty. Returns `None` if it has
    /// blocks, durable or pending.
    fn delete_if_empty(&self, tail: &mut Tail<D>) -> Option<io::Result<()>> {
        let is_empty = |open: &mut OpenPack<D>| {
            open.pending.is_empty() && self.index().remove_pack_if_empty(open.pack.name.number)
        };
        tail.open.take_if(is_empty).map(|open| Pack::delete(&self.disk, open.pack.name))
    }

    /// Frees blocks in the open pack (the file that takes new blocks). Returns `None`, and does nothing, if
    /// the pack has been closed.
    pub(crate) fn release_in_open_pack(
        &self,
        turn: &Turn<'_>,
        name: PackName,
        locations: &[Location],
    ) -> Option<io::Result<()>> {
        let mut tail = lock(&self.tail);
        let pack = tail.open.as_ref().filter(|open| open.pack.name == name)?.pack.clone();
        if let Some(deleted) = self.delete_if_empty(&mut tail) {
            return Some(deleted);
        }
        drop(tail);
        let slots: Vec<u32> = locations.iter().map(|location| location.slot).collect();
        Some(pack.reclaim(&slots, locations.iter().map(Location::extent), || self.commit(turn)))
    }
}
