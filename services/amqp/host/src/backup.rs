//! The file of a virtual host in a backup: a sequence of [records](SavedRecord), each preceded by its length
//! as a big-endian `u32`.

use bytes::{Buf, BytesMut};
use quorate_node::cluster::export::{Format, PART_BYTES, Written};
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_queues::{Export, SavedRecord};
use quorate_storage::View;

use crate::feed::RESTORING;

/// A deferred transaction is the largest record.
const MAX_RECORD_BYTES: usize = 48 << 20;

pub struct FileFormat;

impl Format for FileFormat {
    const PREFIX: &'static [u8] = b"\0virtual-host-export";
    const NOUN: &'static str = "virtual host";

    fn write(view: &View, write: &mut dyn FnMut(&[u8]) -> Written) -> Written {
        let mut export = Export::default();
        for record in view.records()? {
            if let Some(saved) = export.save(record?.1) {
                let bytes = Writer::whole(&saved);
                write(&u32::try_from(bytes.len())?.to_be_bytes())?;
                bytes.chunks(PART_BYTES).try_for_each(&mut *write)?;
            }
        }
        if export.is_partial() { Err(RESTORING.into()) } else { Ok(()) }
    }
}

/// Removes the first record from `input`, if all its bytes are there.
///
/// # Errors
/// Fails if the bytes are not those of a record.
pub fn take_record(input: &mut BytesMut) -> Result<Option<SavedRecord>, Malformed> {
    let Some((length, rest)) = input.split_first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > MAX_RECORD_BYTES {
        return Err(Malformed("virtual host: length of a record"));
    }
    if rest.len() < length {
        return Ok(None);
    }
    input.advance(size_of::<u32>());
    Reader::whole(input.split_to(length).freeze()).map(Some)
}
