//! Checksums of records, as etcd's `HashKV` computes them.

use crate::crc::Crc32c;
use crate::record::{KeyValue, Record, Revision};

/// The checksum of a sequence of key-value records.
#[derive(Clone, Copy, Debug)]
pub struct Checksum(Crc32c);

impl Default for Checksum {
    fn default() -> Self {
        Checksum(Crc32c::new())
    }
}

impl Checksum {
    pub fn add(&mut self, revision: Revision, record: &Record) {
        hash_record(&mut self.0, revision, record);
    }

    pub fn finish(self) -> u32 {
        self.0.finish()
    }
}

/// Hashes a record as etcd stores it: the key is the revision, with a `t` appended for a tombstone, and the
/// value is an encoded `mvccpb.KeyValue`.
pub fn hash_record(crc: &mut Crc32c, revision: Revision, record: &Record) {
    crc.update(&revision.main.to_be_bytes());
    crc.update(b"_");
    crc.update(&revision.sub.to_be_bytes());
    match record {
        Record::Put(kv) => hash_key_value(crc, kv),
        Record::Tombstone { key } => {
            crc.update(b"t");
            hash_bytes(crc, 1, key);
        }
    }
}

/// Hashes a record in its protobuf encoding: fields in order, zero and empty ones omitted.
fn hash_key_value(crc: &mut Crc32c, kv: &KeyValue) {
    hash_bytes(crc, 1, &kv.key);
    hash_number(crc, 2, kv.create_revision);
    hash_number(crc, 3, kv.mod_revision);
    hash_number(crc, 4, kv.version);
    hash_bytes(crc, 5, &kv.value);
    hash_number(crc, 6, kv.lease);
}

fn hash_bytes(crc: &mut Crc32c, field: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        crc.update(&[field << 3 | 2]);
        hash_varint(crc, bytes.len() as u64);
        crc.update(bytes);
    }
}

fn hash_number(crc: &mut Crc32c, field: u8, number: i64) {
    if number != 0 {
        crc.update(&[field << 3]);
        hash_varint(crc, number as u64);
    }
}

fn hash_varint(crc: &mut Crc32c, mut number: u64) {
    while number >= 0x80 {
        crc.update(&[number as u8 | 0x80]);
        number >>= 7;
    }
    crc.update(&[number as u8]);
}
