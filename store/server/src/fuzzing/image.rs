//! Fuzzes the decoder of snapshots from peers.
//!
//! A snapshot is encoded as a sequence of checksummed blocks (unrelated to the blocks of blobs). For each
//! block, the fuzzer's input gives the kind, the length in two bytes, and the payload. This fuzz target adds
//! the block's sequence number and a valid checksum.

use bytes::Bytes;
use quorate_kv::{KeyValue, MemoryStorage, Meta, Record, Revision, Storage};
use quorate_storage::image::{decode, encode};

/// The first bytes of a snapshot, as defined in `platform/storage/src/image.rs`.
const MAGIC_AND_VERSION: [u8; 3] = [b'Q', b'i', 2];
const HEADER_BYTES: usize = 16;

pub fn run(data: &[u8]) {
    let _ = decode(&blocks(data), &mut MemoryStorage::default());
}

fn blocks(mut rest: &[u8]) -> Vec<Bytes> {
    let mut blocks = Vec::new();
    while let Some((&[kind, high, low], more)) = rest.split_first_chunk() {
        let (payload, later) = more.split_at(usize::from(u16::from_be_bytes([high, low])).min(more.len()));
        rest = later;
        let mut block = [&MAGIC_AND_VERSION[..], &[kind]].concat();
        block.extend((payload.len() as u32).to_le_bytes());
        block.extend((blocks.len() as u32).to_le_bytes());
        block.extend(crc32c::crc32c_append(crc32c::crc32c(&block), payload).to_le_bytes());
        block.extend(payload);
        blocks.push(block.into());
    }
    blocks
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut storage = MemoryStorage::default();
    let value = KeyValue {
        key: "a".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: "1".into(),
        lease: 1,
    };
    storage.insert(Revision { main: 2, sub: 0 }, Record::Put(value));
    storage.insert(Revision { main: 3, sub: 0 }, Record::Tombstone { key: "a".into() });
    storage.put_lease(1, 60);
    storage.set_meta(&Meta { revision: 3, ..Meta::default() });
    let input = |block: &Bytes| {
        let payload = &block[HEADER_BYTES..];
        [&[block[3]], &(payload.len() as u16).to_be_bytes()[..], payload].concat()
    };
    vec![encode(&storage).iter().flat_map(input).collect()]
}
