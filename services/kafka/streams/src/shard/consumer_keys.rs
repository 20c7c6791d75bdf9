//! The keys of a group in the consumer protocol. They begin with [`keys::consumers`]. The head has just that
//! key; a member adds `m` and its id, and a subscription `s` and its number.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_consumers::{GroupSettings, Head, Member, Resolved};
use quorate_protocol::codec::{Malformed, Reader};

use super::keys;

pub const MEMBER: u8 = b'm';
pub const SUBSCRIPTION: u8 = b's';

pub fn key_of(group: &str, kind: u8, suffix: &[u8]) -> Vec<u8> {
    [&keys::consumers(group)[..], &[kind], suffix].concat()
}

/// Checks that the value of a key that begins with `CONSUMERS` or `GROUP_SETTINGS` can be decoded.
pub fn check(key: &[u8], value: Bytes) -> Result<(), Malformed> {
    let Some((&keys::CONSUMERS, rest)) = key.split_first() else {
        return Reader::whole::<GroupSettings>(value).map(drop);
    };
    match rest.split_first_chunk().and_then(|(length, rest)| rest.get(u32::from_be_bytes(*length) as usize..))
    {
        Some([]) => Reader::whole::<Head>(value).map(drop),
        Some([MEMBER, ..]) => Reader::whole::<Member>(value).map(drop),
        Some([SUBSCRIPTION, ..]) => Reader::whole::<Resolved>(value).map(drop),
        _ => Err(Malformed("shard: key")),
    }
}
