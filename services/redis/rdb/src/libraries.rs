//! The payloads of `FUNCTION DUMP`: the records that libraries have in a file, a version and a checksum.

use alloc::vec::Vec;

use crate::error::{Error, Result};
use crate::format::{FUNCTION, VERSION, crc64, known_version, seal};
use crate::input::{Budget, Input};
use crate::writer::Writer;

pub fn dump_libraries(sources: &mut dyn Iterator<Item = &[u8]>) -> Vec<u8> {
    let mut writer = Writer::new(&mut Vec::new());
    let mut payload = Vec::new();
    sources.for_each(|source| writer.function(source, &mut payload));
    seal(payload, VERSION)
}

/// Returns the libraries' sources from a `FUNCTION DUMP` payload. They may exceed its size by `limit` bytes.
pub fn decode_libraries(payload: &[u8], limit: usize) -> Result<Vec<Vec<u8>>> {
    let (covered, crc) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    let (mut input, version) = covered.split_last_chunk().ok_or(Error::Checksum)?;
    if crc64(0, covered).to_le_bytes() != *crc || known_version(u16::from_le_bytes(*version)).is_err() {
        return Err(Error::Checksum);
    }
    let mut budget = Budget(limit);
    let mut sources = Vec::new();
    while let Ok(tag) = input.byte() {
        if tag != FUNCTION {
            return Err(Error::Unsupported("a record that is no library"));
        }
        budget.spend(size_of::<Vec<u8>>())?;
        sources.push(input.string(&mut budget)?);
    }
    Ok(sources)
}
