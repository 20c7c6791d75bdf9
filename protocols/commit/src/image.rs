//! Encodes a site's durable state as an *image*. An image is a snapshot, which is written to disk or sent to
//! a replica that lags behind.
//!
//! An image includes the prepared transactions: they must still be prepared on a replica that is restored
//! from it.

use alloc::collections::{BTreeMap, BTreeSet};

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::ids::{Timestamp, TxnId};
use crate::locks::Locks;
use crate::record::{decode_answers, decode_sites};
use crate::rules::Rules;
use crate::state::{CoordinatorDecision, Prepared, Ready, Resolution, State, locked};
use crate::work::Resource;

impl<S: Resource> State<S> {
    /// Encodes the resource (the site's multi-version store), then the rest of the state.
    pub fn encode(&self, out: &mut Writer) {
        self.resource.encode(out);
        map(&self.prepared, out);
        map(&self.finished, out);
        map(&self.ready, out);
        map(&self.verdicts, out);
        out.u32(self.open.len() as u32);
        self.open.iter().for_each(|txn| txn.encode(out));
        self.closed.encode(out);
        self.high.encode(out);
        out.u64(self.floor);
    }

    /// Reads the rest of an image. The caller has already decoded the first part, which is `resource`.
    ///
    /// # Errors
    /// Fails if the bytes are not the rest of a valid image.
    pub fn decode_with<R: Rules>(resource: S, input: &mut Reader) -> Result<Self, Malformed> {
        let mut state = State {
            resource,
            prepared: unmap(input)?,
            finished: unmap(input)?,
            ready: unmap(input)?,
            verdicts: unmap(input)?,
            open: BTreeSet::from_iter(input.list::<TxnId>()?),
            locks: Locks::new(),
            closed: Timestamp::decode(input)?,
            high: Timestamp::decode(input)?,
            floor: input.u64()?,
        };
        for (txn, prepared) in &state.prepared {
            if R::holds_until_decided() {
                state.locks.hold((prepared.age, *txn), &locked::<R>(&prepared.work));
            }
        }
        Ok(state)
    }
}

fn map<V: Encode>(map: &BTreeMap<TxnId, V>, out: &mut Writer) {
    out.u32(map.len() as u32);
    for (txn, value) in map {
        txn.encode(out);
        value.encode(out);
    }
}

fn unmap<V: Decode>(input: &mut Reader) -> Result<BTreeMap<TxnId, V>, Malformed> {
    let mut map = BTreeMap::new();
    for _ in 0..input.u32()? {
        map.insert(TxnId::decode(input)?, V::decode(input)?);
    }
    Ok(map)
}

layout!(struct Prepared {
    age, protocol, participants <- decode_sites, work, ts, holds, answer, promised, accepted,
});
layout!(struct Resolution { decision, reason, result, held });
layout!(struct Ready { protocol, decision, participants <- decode_sites, answers <- decode_answers });
layout!(struct CoordinatorDecision { decision, reason, participants <- decode_sites, answers <- decode_answers });
