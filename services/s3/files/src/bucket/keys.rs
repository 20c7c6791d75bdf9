//! The layout of the keys in a bucket's key-value state. The keys with the same first byte form a *table*.
//! Numbers are big-endian, so that keys sort in numeric order. *Terminated names* are explained below.
//!
//! | key | value |
//! |---|---|
//! | `s` | [`Settings`] |
//! | `o`, name | the latest version of an object, unless that is a delete marker |
//! | `v`, terminated name, inverted sequence number | any other version, newest first |
//! | `n`, name | the sequence number of the version with the id `null`, if it is stored under `v` |
//! | `i` | how far the index `n` has been built; absent until the index is begun |
//! | `c` | the bucket's size in bytes, and how far the counting has come; absent until counting begins |
//! | `u`, terminated name, id | a multipart upload |
//! | `p`, upload's id, number | a part of a multipart upload |
//! | `b`, blob's id, number of blocks | how many records refer to the blob |
//! | `r`, blob's id | the epoch in which a slow upload last renewed its reservation |
//! | `l` | the lifecycle rules |
//! | `d`, name | a [document](super::documents), such as a policy |
//! | `a` | the offset of the bucket's range of sequence numbers |
//! | `t`, token | the [receipt](super::receipts) of a change |
//! | `w`; `w`, slot | the next slot in the ring of receipts; the token in a slot |
//! | `x`, time, token | the token of a receipt that has left the ring at that time |
//! | `g` | the revision before the latest [rename or transaction](super::moments) |
//! | `h`, revision | the epoch in which a backup last renewed its *hold*, which keeps that revision readable |
//! | `e` | how many holds have expired |
//! | `f`, `q` | the restore that is in progress, and the one that has finished |
//! | `m`, blob's id in a backup | during a restore, the newly uploaded copy of that blob |
//!
//! A name may contain any character, even a zero byte. So where another field follows, the key has a
//! *terminated name*: each byte is incremented by one, and a zero byte marks the end. No byte overflows,
//! because UTF-8 never uses 0xff.

use alloc::vec::Vec;

use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId};

use crate::object::Versioning;

pub const SETTINGS: &[u8] = b"s";
pub const LIFECYCLE: &[u8] = b"l";
pub const INDEXED: &[u8] = b"i";
pub const USAGE: &[u8] = b"c";
pub const EXPIRED_HOLDS: &[u8] = b"e";
pub const RESTORING: &[u8] = b"f";
pub const RESTORED: &[u8] = b"q";
pub const BASE_REVISION: &[u8] = b"a";
pub const BEFORE_COMPOUND: &[u8] = b"g";
pub const NEXT_SLOT: &[u8] = b"w";
pub const LATEST: u8 = b'o';
pub const NONCURRENT: u8 = b'v';
pub const UPLOAD: u8 = b'u';
pub const BLOB: u8 = b'b';
pub const RESERVATION: u8 = b'r';
pub const DOCUMENT: u8 = b'd';
pub const HOLD: u8 = b'h';
pub const RESTORED_BLOB: u8 = b'm';
const RECEIPT: u8 = b't';
pub const DISPLACED: u8 = b'x';
const NULL: u8 = b'n';
pub const PART: u8 = b'p';

/// A byte that is greater than any byte in valid UTF-8.
pub const BEYOND: u8 = 0xf8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub created_ms: u64,
    pub versioning: Versioning,
    pub epoch: u32,
    /// The store's revision at each of the most recent sweeps, oldest first. A sweep later compacts the
    /// store's history up to the oldest of these revisions.
    pub swept_at: Vec<i64>,
    pub is_closed: bool,
}

layout!(struct Settings { created_ms, versioning, epoch, swept_at, is_closed });

pub fn latest(name: &[u8]) -> Vec<u8> {
    [&[LATEST], name].concat()
}

/// Returns the key at which a scan must start to find this name and all later names. `table` is the first
/// byte of the keys.
pub fn from_name(table: u8, name: &[u8]) -> Vec<u8> {
    [table].into_iter().chain(name.iter().map(|byte| byte + 1)).collect()
}

/// Returns the prefix of the store keys for this object name. `table` is their first byte.
pub fn of_name(table: u8, name: &[u8]) -> Vec<u8> {
    let mut key = from_name(table, name);
    key.push(0);
    key
}

/// Extracts the object's name from a store key. The key must begin with a prefix from [`of_name`].
pub fn name_in(key: &[u8]) -> Vec<u8> {
    key.iter().skip(1).map_while(|byte| byte.checked_sub(1)).collect()
}

pub fn null(name: &[u8]) -> Vec<u8> {
    [&[NULL], name].concat()
}

pub fn noncurrent(name: &[u8], sequence: u64) -> Vec<u8> {
    [&of_name(NONCURRENT, name)[..], &(!sequence).to_be_bytes()].concat()
}

pub fn upload(name: &[u8], id: u64) -> Vec<u8> {
    [&of_name(UPLOAD, name)[..], &id.to_be_bytes()].concat()
}

pub fn parts(upload: u64) -> Vec<u8> {
    [&[PART][..], &upload.to_be_bytes()].concat()
}

pub fn part(upload: u64, number: u32) -> Vec<u8> {
    [&parts(upload)[..], &number.to_be_bytes()].concat()
}

pub fn document(name: &str) -> Vec<u8> {
    [&[DOCUMENT], name.as_bytes()].concat()
}

pub fn receipt(token: &[u8]) -> Vec<u8> {
    [&[RECEIPT], token].concat()
}

pub fn displaced(time_ms: u64, token: &[u8]) -> Vec<u8> {
    [&[DISPLACED][..], &time_ms.to_be_bytes(), token].concat()
}

pub fn slot(number: u32) -> Vec<u8> {
    [NEXT_SLOT, &number.to_be_bytes()].concat()
}

fn with_id(table: u8, id: BlobId) -> Vec<u8> {
    [&[table][..], &id.volume.to_be_bytes(), &id.epoch.to_be_bytes(), &id.nonce.to_be_bytes()].concat()
}

pub fn reservation(id: BlobId) -> Vec<u8> {
    with_id(RESERVATION, id)
}

pub fn restored_blob(saved: BlobId) -> Vec<u8> {
    with_id(RESTORED_BLOB, saved)
}

pub fn hold(revision: i64) -> Vec<u8> {
    [&[HOLD][..], &revision.to_be_bytes()].concat()
}

/// Extracts the revision from the key of a *hold*, by which a backup protects that revision from compaction.
pub fn hold_in(key: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(key.get(1..)?.try_into().ok()?))
}

/// Returns the key prefix of the blobs of a volume.
pub fn blobs_in(volume: u32) -> Vec<u8> {
    [&[BLOB][..], &volume.to_be_bytes()].concat()
}

pub fn blob_prefix(id: BlobId) -> Vec<u8> {
    with_id(BLOB, id)
}

/// Returns the key of a blob. The key includes the number of blocks, so that repair needs only the index of
/// keys, and reads no values.
pub fn blob(blob: &Blob) -> Vec<u8> {
    [&blob_prefix(blob.id)[..], &blob.block_count().to_be_bytes()].concat()
}

/// Returns the id and the number of blocks from the key of a blob.
pub fn blob_in(key: &[u8]) -> Option<(BlobId, u32)> {
    let (volume, rest) = key.get(1..)?.split_first_chunk()?;
    let (epoch, rest) = rest.split_first_chunk()?;
    let (nonce, count) = rest.split_first_chunk()?;
    let (volume, epoch) = (u32::from_be_bytes(*volume), u32::from_be_bytes(*epoch));
    Some((
        BlobId { volume, epoch, nonce: u64::from_be_bytes(*nonce) },
        u32::from_be_bytes(count.try_into().ok()?),
    ))
}

/// Returns the smallest key that is greater than `key`.
pub fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
