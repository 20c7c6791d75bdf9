//! Operations on one pack file: reading blocks with their checksums verified, and freeing space in a
//! crash-safe order.
//!
//! Only the pack that receives new blocks stays open. The others are opened for each use. That costs only
//! microseconds, and keeps the process within its limit of file descriptors even with thousands of packs.
//!
//! Nothing here decides what may be freed: see [the rules](crate#nothing-is-freed-on-a-guess) that the
//! callers follow.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile};

use crate::buffer::Buffer;
use crate::format::{Key, Location, PIECE_BYTES, PackName, SLOT_BYTES, Slot, piece_checksums};

pub(crate) struct Pack<D: Disk> {
    pub name: PackName,
    pub file: D::File,
}

impl<D: Disk> Pack<D> {
    pub fn open(disk: &D, name: PackName) -> io::Result<Self> {
        Ok(Pack { name, file: disk.open(&name.file())? })
    }

    pub fn open_read_only(disk: &D, name: PackName) -> io::Result<Self> {
        Ok(Pack { name, file: disk.open_read_only(&name.file())? })
    }

    /// Creates a pack. The header is synced before any data is written. So if a pack has data but its slot
    /// table (which includes the header) is all zeros, the pack is known to be damaged, and is never mistaken
    /// for an empty one.
    pub fn create(disk: &D, name: PackName) -> io::Result<Self> {
        let pack = Pack::<D> { name, file: disk.create(&name.file())? };
        pack.write_slot(0, Slot::Header { durable: 1, closed: false, stamp: None })
            .and_then(|()| pack.file.sync())
            .and_then(|()| disk.sync_dir())
            .inspect_err(|_| drop(disk.remove(&name.file())))?;
        Ok(pack)
    }

    pub fn delete(disk: &D, name: PackName) -> io::Result<()> {
        match disk.remove(&name.file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk.sync_dir()),
        }
    }

    pub fn read_slot(&self, slot: u32) -> io::Result<Option<Slot>> {
        let mut bytes = [0; SLOT_BYTES];
        self.file.read_at(&mut bytes, slot_offset(slot))?;
        Ok(Slot::decode(&bytes, &self.name, slot))
    }

    pub fn write_slot(&self, slot: u32, content: Slot) -> io::Result<()> {
        self.file.write_at(&[Bytes::copy_from_slice(&content.encode(&self.name, slot))], slot_offset(slot))
    }

    /// Reads a byte range of a block, cut off at the block's end, and verifies the checksum of each 64 KiB
    /// piece that it touches. A mismatch is returned as an `InvalidData` error.
    pub fn read(&self, key: &Key, location: Location, offset: u32, length: u32) -> io::Result<Bytes> {
        self.read_with(D::File::read_at, key, location, offset, length)
    }

    /// Like [`read`](Self::read), with the function that reads the block's bytes from the file.
    pub fn read_with(
        &self,
        read_at: fn(&D::File, &mut [u8], u64) -> io::Result<()>,
        key: &Key,
        location: Location,
        offset: u32,
        length: u32,
    ) -> io::Result<Bytes> {
        let end = offset.saturating_add(length).min(location.length) as usize;
        let start = offset as usize;
        if start >= end {
            return Ok(Bytes::new());
        }
        let Some(Slot::Block { checksums, .. }) = self.read_slot(location.slot)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let first = start / PIECE_BYTES;
        let from = first * PIECE_BYTES;
        let mut data = Buffer::new(end.next_multiple_of(PIECE_BYTES).min(location.length as usize) - from);
        read_at(&self.file, data.as_mut(), u64::from(location.offset) + from as u64)?;
        if !piece_checksums(key, first, data.as_ref())
            .zip(&checksums[first..])
            .all(|(found, stored)| found == *stored)
        {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Bytes::from_owner(data).slice(start - from..end - from))
    }

    /// Writes a verified block and its entry in the slot table again, in place. After a failed sync, they may
    /// be in the page cache only, and the next sync would skip them unless they are written again.
    pub fn rewrite(&self, location: Location, data: Bytes) -> io::Result<()> {
        let slot = self.read_slot(location.slot)?.ok_or(io::ErrorKind::InvalidData)?;
        let written = self.file.write_at(&[data], location.offset.into());
        match written.and_then(|()| self.write_slot(location.slot, slot)) {
            // On a full copy-on-write file system, even overwriting fails. Ignore the error, so that the
            // member can still start and delete blocks.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written,
        }
    }

    /// Frees entries of the pack's slot table, and the space of their blocks. `sync` must make the file
    /// durable.
    pub fn reclaim(
        &self,
        slots: &[u32],
        extents: impl IntoIterator<Item = Range<u64>>,
        sync: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        slots.iter().try_for_each(|slot| self.write_slot(*slot, Slot::Removed))?;
        sync()?;
        extents.into_iter().try_for_each(|extent| self.file.punch(extent))?;
        sync()?;
        slots.iter().try_for_each(|slot| self.write_slot(*slot, Slot::Free))
    }
}

pub(crate) fn slot_offset(slot: u32) -> u64 {
    u64::from(slot) * SLOT_BYTES as u64
}
