//! Files that end with the SHA-256 of their content, as etcd's snapshots do. In a backup, the manifest and
//! the record files of buckets and topics have this format. A record file is a sequence of pages, each
//! prefixed with its length as a big-endian `u32`.

use std::io::{Read, Take};

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::quorate as pb;
use sha2::{Digest, Sha256};

use super::{Location, NewFile, Result, damaged, failed};

pub const SUM_BYTES: u64 = 32;

/// The maximum size of a page of records in a backup file. No member sends a larger one, so a greater length
/// means that the file is damaged.
const MAX_PAGE_BYTES: usize = 16 << 20;

const BUFFER_BYTES: usize = 256 << 10;

pub struct Writer {
    file: NewFile,
    sum: Sha256,
}

impl Writer {
    pub fn create(path: &Location) -> Result<Writer> {
        Ok(Writer { file: path.create()?, sum: Sha256::new() })
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.sum.update(bytes);
        self.file.write(bytes)
    }

    pub fn write_page(&mut self, page: &pb::SavedPage) -> Result<()> {
        let bytes = page.encode_to_vec();
        self.write(&(bytes.len() as u32).to_be_bytes())?;
        self.write(&bytes)
    }

    /// Appends the checksum, makes the file durable, and returns the checksum.
    pub fn finish(mut self) -> Result<Bytes> {
        let sum = self.sum.finalize();
        self.file.write(&sum)?;
        self.file.finish()?;
        Ok(Bytes::copy_from_slice(&sum))
    }
}

/// Opens a file, and returns a reader that stops before the checksum at the end of the file.
fn content(path: &Location) -> Result<Take<Box<dyn Read>>> {
    let (file, size) = path.open()?;
    Ok(file.take(size.checked_sub(SUM_BYTES).ok_or_else(|| damaged(path))?))
}

/// Reads a whole file, verifies its checksum, and returns the checksum. `on_read` is called with the number
/// of bytes after each read.
pub fn check(path: &Location, mut on_read: impl FnMut(u64)) -> Result<Bytes> {
    let mut content = content(path)?;
    let mut sum = Sha256::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    while let read @ 1.. = content.read(&mut buffer).map_err(failed(path))? {
        sum.update(&buffer[..read]);
        on_read(read as u64);
    }
    let mut stored = [0; SUM_BYTES as usize];
    content.into_inner().read_exact(&mut stored).map_err(failed(path))?;
    if sum.finalize().as_slice() == stored { Ok(Bytes::copy_from_slice(&stored)) } else { Err(damaged(path)) }
}

/// Like [`check`], but the checksum must also equal `expected`, which comes from the manifest.
pub fn check_against(path: &Location, expected: &[u8], on_read: impl FnMut(u64)) -> Result<()> {
    if check(path, on_read)? == expected { Ok(()) } else { Err(damaged(path)) }
}

/// Verifies the checksum of a file that holds one protobuf message, and decodes the message.
pub fn read<M: Message + Default>(path: &Location) -> Result<M> {
    check(path, drop)?;
    let mut bytes = Vec::new();
    content(path)?.read_to_end(&mut bytes).map_err(failed(path))?;
    M::decode(&bytes[..]).map_err(|_| damaged(path))
}

/// Calls `visit` with a file's content, in parts. The file's checksum must have been verified.
pub fn for_each_part(path: &Location, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut content = content(path)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    while let read @ 1.. = content.read(&mut buffer).map_err(failed(path))? {
        visit(&buffer[..read])?;
    }
    Ok(())
}

/// Calls `visit` with the number and content of each page in a file. The file's checksum must have been
/// verified. Returns the number of pages.
pub fn for_each_page(
    path: &Location,
    mut visit: impl FnMut(u64, pb::SavedPage) -> Result<()>,
) -> Result<u64> {
    let mut content = content(path)?;
    let mut count = 0;
    while content.limit() > 0 {
        let mut length = [0; 4];
        content.read_exact(&mut length).map_err(failed(path))?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_PAGE_BYTES {
            return Err(damaged(path));
        }
        let mut bytes = vec![0; length];
        content.read_exact(&mut bytes).map_err(failed(path))?;
        visit(count, pb::SavedPage::decode(Bytes::from(bytes)).map_err(|_| damaged(path))?)?;
        count += 1;
    }
    Ok(count)
}

/// Calls `visit` with each item in a file of pages. The file's checksum must have been verified.
pub fn for_each_item(path: &Location, mut visit: impl FnMut(pb::SavedItem) -> Result<()>) -> Result<()> {
    for_each_page(path, |_, page| page.items.into_iter().try_for_each(&mut visit)).map(drop)
}
