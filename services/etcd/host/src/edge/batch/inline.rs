//! Decides which reads are so small that they run within a batch, on the thread of all connections.

use quorate_kv::{Meter, Op, Range, State};
use quorate_storage::Store;

use crate::grpc::operation::Read;

const MAX_KEYS: u64 = 64;

/// A read that has taken this much reads no further record within the batch.
const MAX_BYTES: usize = 1 << 20;

pub fn is_small_range(range: &Range, state: &State<Store>) -> bool {
    let is_single = range.range.end.is_empty();
    is_single || (range.revision <= 0 && state.count(&range.range) <= MAX_KEYS)
}

pub fn is_small(read: &Read, state: &State<Store>) -> bool {
    match read {
        Read::Range(range) => is_small_range(range, state),
        Read::Txn(txn) => txn.success.iter().chain(&txn.failure).all(|op| match op {
            Op::Range(range) => is_small_range(range, state),
            _ => false,
        }),
    }
}

/// Ends a read of few keys whose values turn out to be large.
pub struct Inline<'a> {
    meter: &'a mut dyn Meter,
    taken: usize,
}

impl<'a> Inline<'a> {
    pub fn new(meter: &'a mut dyn Meter) -> Self {
        Inline { meter, taken: 0 }
    }
}

impl Meter for Inline<'_> {
    fn take(&mut self, bytes: usize, estimated_rest: usize) -> bool {
        let is_small = self.taken <= MAX_BYTES;
        self.taken += bytes;
        is_small && self.meter.take(bytes, estimated_rest)
    }
}
