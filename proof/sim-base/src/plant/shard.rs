//! The planted bug in the restore of a shard.

use quorate_group::Replicated;
use quorate_kv::{Command, MemoryStorage, Op, Principal, Put, State, Txn};
use quorate_streams::ShardState;
use quorate_streams::batch::Header;

use super::Plant;

/// A shard's store keeps the batches of all tails under keys with this prefix.
const BATCHES: &[u8] = b"r";

/// A stored batch is preceded by a timestamp of this size.
const TIME_BYTES: usize = 8;

/// The byte range of the producer id in a batch as a shard stores it, that is, with a timestamp in front.
const PRODUCER: std::ops::Range<usize> = 51..59;

/// Implements [`Plant::SequencesForgotten`] on a state that was just restored. Copies the store, and erases
/// the producer ids from the non-transactional batches in the copy's tails. Then rebuilds the in-memory state
/// from that copy. The original store is kept unchanged.
pub fn forget_sequences(plant: Option<Plant>, state: &mut ShardState<MemoryStorage>) {
    if plant != Some(Plant::SequencesForgotten) {
        return;
    }
    let store = state.store();
    let mut success = Vec::new();
    store.scan_keys(BATCHES, BATCHES, store.revision(), &mut |key| {
        let mut value = store.at(key, store.revision()).expect("the key was listed").value.to_vec();
        if Header::parse(&value[TIME_BYTES..]).is_some_and(|header| !header.is_transactional()) {
            value[PRODUCER].fill(0xff);
        }
        success.push(Op::Put(Put { key: key.to_vec().into(), value: value.into(), ..Put::default() }));
        true
    });
    let mut copy = State::restore(store.storage().clone());
    let txn = Command::Txn(Box::new(Txn { success, ..Txn::default() }));
    copy.execute_by(&Principal::Node, store.meta().applied_index + 1, &txn);
    let mut forgetful = ShardState::restore(copy).expect("only the ids of producers differ");
    std::mem::swap(forgetful.store_mut(), state.store_mut());
    *state = forgetful;
}
