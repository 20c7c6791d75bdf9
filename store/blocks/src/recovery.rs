//! Opening: the index is rebuilt from the packs' tables, and what a crash has interrupted is finished.
//!
//! Of a closed pack only the used part of the table is read, and nothing is written. Every other pack is closed here.

use std::io;
use std::ops::Range;

use quorate_wal::{Disk, DiskFile};

use crate::error::{BlockError, is_damage};
use crate::format::{Key, Location, PREFIX, PackName, SLOT_BYTES, Slot};
use crate::index::Index;
use crate::pack::{Pack, slot_offset};

/// Returns the index and the greatest pack number in use.
pub(crate) fn recover<D: Disk>(disk: &D, cluster: u64) -> Result<(Index, u32), BlockError> {
    let names = pack_names(disk, cluster)?;
    let mut index = Index::default();
    // Newest first: if a removal failed and the key was written again, the new copy counts.
    for name in names.iter().rev() {
        recover_pack(disk, *name, &mut index)
            .map_err(|error| BlockError::from_io(disk.path(&name.file()), error))?;
    }
    Ok((index, names.last().map_or(0, |name| name.number)))
}

/// In ascending order. Files that are not packs are left alone.
fn pack_names<D: Disk>(disk: &D, expected: u64) -> Result<Vec<PackName>, BlockError> {
    let files = disk.list().map_err(|error| BlockError::from_io(disk.path(""), error))?;
    let parse = |file: &String| match PackName::parse(file) {
        Some(name) if name.cluster == expected => Ok(name),
        Some(name) => Err(BlockError::Foreign { path: disk.path(file), found: name.cluster, expected }),
        None => Err(BlockError::Format { path: disk.path(file) }),
    };
    files.iter().filter(|file| file.starts_with(PREFIX)).map(parse).collect()
}

fn recover_pack<D: Disk>(disk: &D, name: PackName, index: &mut Index) -> io::Result<()> {
    let pack = Pack::open(disk, name)?;
    let size = pack.file.size()?;
    let (durable, closed) = match unless_damaged(pack.read_slot(0))?.flatten() {
        Some(Slot::Header { durable, closed }) => (durable, closed),
        _ => (1, false),
    };
    let slots = if closed { durable.min(name.slots) } else { name.slots };
    let table = read_table(&pack, slots.min(u32::try_from(size / SLOT_BYTES as u64).unwrap_or(u32::MAX)))?;
    index.add_pack(name);
    let (mut used, mut dead, mut end) = (Vec::new(), Vec::new(), 1);
    for (slot, bytes) in table.iter().enumerate().skip(1).rev() {
        let slot = slot as u32;
        if slot >= durable && *bytes == [0; SLOT_BYTES] {
            continue;
        }
        end = end.max(slot + 1);
        match Slot::decode(bytes, &name, slot) {
            Some(Slot::Free) => {}
            Some(Slot::Block { key, offset, length, .. }) if index.get(&key).is_none() => {
                let location = Location { pack: name.number, slot, offset, length };
                if slot < durable || rewrite(&pack, &key, location, bytes)? {
                    index.insert(key, location);
                    used.push(location.extent());
                } else {
                    dead.push(slot);
                }
            }
            _ => dead.push(slot),
        }
    }
    if index.remove_pack_if_empty(name.number) {
        return Pack::delete(disk, name);
    }
    if !closed {
        pack.file.sync()?;
    }
    if !closed || !dead.is_empty() {
        // The blocks are usable without this, and the next start tries again.
        let _ = pack
            .reclaim(&dead, gaps(used, name.data_offset().into()..size), || pack.file.sync())
            .and_then(|()| pack.write_slot(0, Slot::Header { durable: end, closed: true }));
    }
    Ok(())
}

/// A slot that cannot be read is returned as bytes that fail the checksum.
fn read_table<D: Disk>(pack: &Pack<D>, slots: u32) -> io::Result<Vec<[u8; SLOT_BYTES]>> {
    let mut table = vec![[0; SLOT_BYTES]; slots as usize];
    if unless_damaged(pack.file.read_at(table.as_flattened_mut(), 0))?.is_none() {
        for (bytes, slot) in table.iter_mut().zip(0..) {
            if unless_damaged(pack.file.read_at(bytes, slot_offset(slot)))?.is_none() {
                bytes.fill(0xff);
            }
        }
    }
    Ok(table)
}

/// Returns true if a block that may be torn is whole. It is then written again, since after a failed sync the page cache
/// can hold what the disk does not.
fn rewrite<D: Disk>(pack: &Pack<D>, key: &Key, location: Location, slot: &[u8]) -> io::Result<bool> {
    let Some(data) = unless_damaged(pack.read(key, location, 0, location.length))? else { return Ok(false) };
    let written = pack.file.write_at(&[data], location.offset.into());
    match written.and_then(|()| pack.file.write_at(&[slot.to_vec().into()], slot_offset(location.slot))) {
        // A full copy-on-write file system cannot overwrite. It must still be possible to start and to delete.
        Err(error) if error.kind() != io::ErrorKind::StorageFull => Err(error),
        _ => Ok(true),
    }
}

fn unless_damaged<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    read.map(Some).or_else(|error| if is_damage(&error) { Ok(None) } else { Err(error) })
}

/// The parts of `all` that are not used.
fn gaps(mut used: Vec<Range<u64>>, all: Range<u64>) -> Vec<Range<u64>> {
    used.sort_unstable_by_key(|extent| extent.start);
    let (mut gaps, mut from) = (Vec::new(), all.start);
    for extent in used {
        gaps.push(from..extent.start);
        from = from.max(extent.end);
    }
    gaps.push(from..all.end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}
