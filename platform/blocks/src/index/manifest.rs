//! The file `manifest`: a format number, a [`Manifest`], and a checksum over both. It is replaced atomically.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use quorate_crc::crc32c;
use quorate_protocol::codec::{Decode, Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_wal::{Disk, DiskFile};

use super::PackContent;
use super::file::{FileInfo, SYNC_BYTES, damaged};
use crate::format::Stamp;

const FILE: &str = "manifest";
pub(super) const TEMPORARY_FILE: &str = "manifest.new";
const FORMAT: u32 = 1;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub file: FileInfo,
    /// The packs whose live slots all have entries in the file, by number.
    pub packs: BTreeMap<u32, SavedPack>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SavedPack {
    pub stamp: Stamp,
    /// False if the pack's table may differ from `content` even while the pack has this stamp.
    pub is_exact: bool,
    pub content: Arc<PackContent>,
}

layout!(struct Manifest { file, packs });
layout!(struct SavedPack { stamp, is_exact, content <- take_content });
layout!(struct PackContent { live, bytes_by_prefix });
layout!(struct Stamp { id, version });

fn take_content(input: &mut Reader) -> Result<Arc<PackContent>, Malformed> {
    PackContent::decode(input).map(Arc::new)
}

impl Manifest {
    /// Returns `None` if there is no manifest.
    pub fn read(disk: &impl Disk) -> io::Result<Option<Manifest>> {
        if !disk.list()?.iter().any(|file| file == FILE) {
            return Ok(None);
        }
        let file = disk.open_read_only(FILE)?;
        let mut bytes = vec![0; file.size()? as usize];
        file.read_at(&mut bytes, 0)?;
        let manifest = Manifest::from_bytes(bytes.into());
        manifest.map(Some).ok_or_else(|| damaged("the manifest is damaged, or has another format".into()))
    }

    fn from_bytes(bytes: Bytes) -> Option<Manifest> {
        let (body, checksum) = bytes.split_last_chunk()?;
        let is_intact = crc32c(body) == u32::from_le_bytes(*checksum);
        let body = body.strip_prefix(&FORMAT.to_le_bytes()).filter(|_| is_intact)?;
        Reader::whole(bytes.slice_ref(body)).ok()
    }

    pub fn write(&self, disk: &impl Disk, has_room: impl Fn(u64) -> bool) -> io::Result<()> {
        let body = Writer::whole(&(FORMAT, self));
        let bytes = Bytes::from([&body[..], &crc32c(&body).to_le_bytes()].concat());
        if !has_room(bytes.len() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = disk.create(TEMPORARY_FILE)?;
        for (piece, offset) in bytes.chunks(SYNC_BYTES).zip((0..).step_by(SYNC_BYTES)) {
            file.write_at(&[bytes.slice_ref(piece)], offset)?;
            file.sync()?;
        }
        // The name of the index file must be durable before a manifest refers to it.
        disk.sync_dir()?;
        disk.rename(TEMPORARY_FILE, FILE)?;
        disk.sync_dir()
    }

    pub fn remove(disk: &impl Disk) -> io::Result<()> {
        disk.remove(FILE)?;
        disk.sync_dir()
    }
}

#[cfg(test)]
mod tests {
    use quorate_wal::MemoryDisk;

    use super::super::file::{FileWriter, IndexFile};
    use super::*;
    use crate::format::Location;

    #[test]
    fn no_manifest_with_a_right_checksum_causes_a_panic() {
        let disk = MemoryDisk::new();
        let mut writer = FileWriter::create(&disk, 7, 2).unwrap();
        let mut content = PackContent::default();
        for slot in 1..6 {
            let location = Location { pack: 1, slot, offset: 4096 * slot, length: 9 };
            writer.push(([slot as u8; 24], location)).unwrap();
            content.add(&[slot as u8; 24], location);
        }
        let pack = SavedPack { stamp: Stamp { id: 3, version: 4 }, is_exact: true, content: content.into() };
        let manifest = Manifest { file: writer.finish().unwrap().info, packs: [(1, pack)].into() };
        manifest.write(&disk, |_| true).unwrap();
        assert_eq!(Manifest::read(&disk).unwrap(), Some(manifest));

        let written = disk.content(FILE).unwrap();
        let body = &written[..written.len() - 4];
        for (at, value) in (0..body.len()).flat_map(|at| (0..=u8::MAX).map(move |value| (at, value))) {
            let mut bytes = body.to_vec();
            bytes[at] = value;
            bytes.extend(crc32c(&bytes).to_le_bytes());
            if let Some(Ok(file)) =
                Manifest::from_bytes(bytes.into()).map(|it| IndexFile::open(&disk, it.file))
            {
                assert!((0..file.page_count()).all(|page| file.read(page).is_ok()), "{value} at {at}");
            }
        }
    }
}
