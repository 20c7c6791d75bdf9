//! The tags, versions and checksum of the format.

use alloc::vec::Vec;

use crate::error::{Error, Result};

/// The RDB version that Redis 7.2 writes, which all later servers can load.
pub const VERSION: u16 = 11;
/// The RDB version of Redis 7.4, its first with expiring fields.
pub const REDIS_EXPIRING_VERSION: u16 = 12;
const NEWEST_REDIS_VERSION: u16 = 15;
/// The RDB version of Valkey 9, its successor to version 11. Tags added after 11 do not mean the same as in
/// Redis.
pub const VALKEY_VERSION: u16 = 80;
pub const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;

// The tags of values.
pub const STRING: u8 = 0;
pub const LIST: u8 = 1;
pub const SET: u8 = 2;
pub const SORTED_SET_TEXT: u8 = 3;
pub const HASH: u8 = 4;
pub const SORTED_SET: u8 = 5;
pub const MODULE_1: u8 = 6;
pub const MODULE_2: u8 = 7;
pub const HASH_ZIPMAP: u8 = 9;
pub const LIST_ZIPLIST: u8 = 10;
pub const INTSET: u8 = 11;
pub const SORTED_SET_ZIPLIST: u8 = 12;
pub const HASH_ZIPLIST: u8 = 13;
pub const QUICKLIST_1: u8 = 14;
pub const STREAM_1: u8 = 15;
pub const HASH_LISTPACK: u8 = 16;
pub const SORTED_SET_LISTPACK: u8 = 17;
pub const QUICKLIST_2: u8 = 18;
pub const STREAM_2: u8 = 19;
pub const SET_LISTPACK: u8 = 20;
pub const STREAM_3: u8 = 21;
pub const EXPIRING_HASH_1: u8 = 22;
pub const EXPIRING_LISTPACK_1: u8 = 23;
pub const EXPIRING_HASH_2: u8 = 24;
pub const EXPIRING_LISTPACK_2: u8 = 25;
pub const STREAM_4: u8 = 26;
pub const STREAM_5: u8 = 27;

// The tags of a file's other records.
pub const FIRST_OPCODE: u8 = 128;
pub const SLOT_SIZES: u8 = 244;
pub const FUNCTION: u8 = 245;
pub const MODULE_AUX: u8 = 247;
pub const IDLE_TIME: u8 = 248;
pub const FREQUENCY: u8 = 249;
pub const AUX: u8 = 250;
pub const DATABASE_SIZES: u8 = 251;
pub const EXPIRY_MS: u8 = 252;
pub const EXPIRY_SECONDS: u8 = 253;
pub const SELECT: u8 = 254;
pub const END: u8 = 255;

// The flags of a stream's entry.
pub const DELETED: u64 = 1;
pub const SHARED_FIELDS: u64 = 2;

/// This stands for a counter or a time that a stream or a field does not have.
pub const ABSENT: u64 = u64::MAX;

pub const NACKED_ENTRIES: &str = "a cache has no stream entries that XNACK has released";
pub const IDEMPOTENT_PRODUCERS: &str = "a cache has no streams with idempotent producers";

/// Returns why a cache cannot hold values with this type tag, or `None` if it can.
pub fn refusal(tag: u8, version: u16) -> Option<&'static str> {
    match (tag, version == VALKEY_VERSION) {
        (STRING..=SORTED_SET | HASH_ZIPMAP..=EXPIRING_HASH_1, _)
        | (EXPIRING_LISTPACK_1..=STREAM_5, false) => None,
        (MODULE_1 | MODULE_2, _) => Some("a cache has no values of modules"),
        _ => Some("the type of the value is unknown"),
    }
}

pub fn known_version(version: u16) -> Result<u16> {
    match version {
        1..=NEWEST_REDIS_VERSION | VALKEY_VERSION => Ok(version),
        _ => Err(Error::Version(version)),
    }
}

/// Appends the RDB version and the checksum to a type tag and a value, which makes them a `DUMP` payload.
pub fn seal(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend(version.to_le_bytes());
    payload.extend(crc64(0, &payload).to_le_bytes());
    payload
}

/// Verifies the checksum of a payload, and returns its tag, value and version.
pub fn unseal(payload: &[u8]) -> Result<(u8, &[u8], u16)> {
    match payload.split_last_chunk() {
        Some((covered @ [tag, value @ .., low, high], crc)) if crc64(0, covered).to_le_bytes() == *crc => {
            Ok((*tag, value, known_version(u16::from_le_bytes([*low, *high]))?))
        }
        _ => Err(Error::Checksum),
    }
}

const REFLECTED_JONES_POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// Table `n` has the checksum of each byte followed by `n` zeros.
static CRC_TABLES: [[u64; 256]; 8] = {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u64;
        let mut bit = 0;
        while bit < 64 {
            crc = (crc >> 1) ^ ((crc & 1) * REFLECTED_JONES_POLYNOMIAL);
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

pub fn crc64(mut crc: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mixed = (crc ^ u64::from_le_bytes(*word)).to_be_bytes();
        crc = (0..8).fold(0, |crc, at| crc ^ CRC_TABLES[at][usize::from(mixed[at])]);
    }
    rest.iter().fold(crc, |crc, byte| CRC_TABLES[0][usize::from(crc as u8 ^ byte)] ^ (crc >> 8))
}
