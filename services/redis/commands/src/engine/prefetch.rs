//! Fetches the keys of pipelined requests into the processor's cache ahead of their execution. Most of the
//! time of a simple command is otherwise spent waiting for memory.

use alloc::vec::Vec;

use quorate_resp::split_request;
use quorate_table::{Db, PREFETCHED_KEYS, Table};

/// Longer arguments are not prefetched: they are unlikely to be keys, and costly to hash.
const MAX_KEY_BYTES: usize = 256;

/// Prefetches the first argument of each of the next requests, which is usually a key. Returns the length of
/// the requests after them.
pub(super) fn prefetch(table: &Table, db: Db, mut requests: &[u8]) -> usize {
    let mut keys: [&[u8]; PREFETCHED_KEYS] = Default::default();
    let mut args = Vec::new();
    let mut count = 0;
    while count < keys.len()
        && let Some(rest) = split_request(requests, &mut args)
    {
        keys[count] = args.get(1).copied().filter(|key| key.len() <= MAX_KEY_BYTES).unwrap_or_default();
        count += 1;
        requests = rest;
    }
    table.prefetch(db, &keys[..count]);
    requests.len()
}
