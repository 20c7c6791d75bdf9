//! Inner join of two datasets: pairs each value in the first with each value that has the same key in the
//! second.
//!
//! The second dataset is loaded into a hash table. If the table does not fit into memory, both datasets go
//! through DataFusion's sort, which spills to disk, and are then merged. DataFusion's own hash join is not
//! used, for two reasons. It fails when its table does not fit, and its results would have to be decoded for
//! the closures of the following steps.

use std::hint::black_box;

use ahash::RandomState;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::StreamExt;
use futures::stream::iter;
use hashbrown::HashMap;

use crate::encode::{Batches, decode, show};
use crate::groups::{Groups, sorted};
use crate::row::{Key, Reader, Row};
use crate::stage::{Input, Task};
use crate::step::{Flow, with_record};

/// The memory reservation includes this many spare bytes when it grows, so that it is seldom resized.
const GRANT_BYTES: usize = 1 << 20;

/// Marks the end of a key's list of values.
const END: u32 = u32::MAX;

/// The join's hash table. The values of each key form a linked list within one shared vector, so a key needs
/// no allocation of its own. Most keys have only one value.
struct Matches<K, W> {
    /// For each key, the index in `values` of the value that was added last.
    latest: HashMap<K, u32, RandomState>,
    /// The values of all keys. Each is paired with the index of the previous value of the same key, or `END`.
    values: Vec<(W, u32)>,
    heap_bytes: usize,
    granted_bytes: usize,
    memory: MemoryReservation,
}

impl<K: Key, W: Row> Matches<K, W> {
    fn new(task: &Task) -> Self {
        let memory = MemoryConsumer::new("join").with_can_spill(true).register(task.context.memory_pool());
        Matches { latest: HashMap::default(), values: vec![], heap_bytes: 0, granted_bytes: 0, memory }
    }

    fn add(&mut self, key: K, value: W) {
        let at = self.values.len() as u32;
        self.heap_bytes += key.heap_bytes() + value.heap_bytes();
        let before = self.latest.insert(key, at).unwrap_or(END);
        self.values.push((value, before));
    }

    /// Returns true if the join's hash table needs more memory than it can get, or has run out of indexes.
    fn is_full(&mut self) -> bool {
        let values = self.values.capacity() * size_of::<(W, u32)>();
        let bytes = self.heap_bytes + self.latest.allocation_size() + values;
        if bytes <= self.granted_bytes {
            return self.values.len() >= END as usize;
        }
        let granted = self.memory.try_resize(bytes + GRANT_BYTES).is_ok();
        if granted {
            self.granted_bytes = bytes + GRANT_BYTES;
        }
        !granted
    }

    fn latest(&self, key: &K) -> u32 {
        self.latest.get(key).copied().unwrap_or(END)
    }

    /// Prefetches the values at these indexes into the processor's cache, by reading the list pointer that is
    /// stored beside each value.
    fn fetch(&self, places: impl Iterator<Item = u32>) {
        let before = |at: u32| self.values.get(at as usize).map_or(0, |(_, before)| *before);
        black_box(places.map(before).fold(0, u32::wrapping_add));
    }

    /// Iterates over a key's values, from index `at` back to its first value.
    fn up_to(&self, mut at: u32) -> impl Iterator<Item = &W> {
        std::iter::from_fn(move || {
            let (value, before) = self.values.get(at as usize)?;
            at = *before;
            Some(value)
        })
    }

    fn into_rows(self) -> impl Iterator<Item = (K, W)> + Send {
        let Matches { latest, mut values, memory, .. } = self;
        latest.into_iter().flat_map(move |(key, mut at)| {
            // Move the reservation into this closure, so that the memory stays reserved until all rows are
            // emitted.
            let _ = &memory;
            let mut rows = vec![];
            while let Some((value, before)) = values.get_mut(at as usize) {
                rows.push((key.clone(), std::mem::take(value)));
                at = *before;
            }
            rows
        })
    }
}

pub fn join<K: Key, V: Row + Clone, W: Row + Clone>(
    task: &Task,
    left: &mut Input,
    right: &mut Input,
    sink: &mut dyn FnMut((K, (V, W))) -> Flow,
) -> Flow {
    let mut matches = Matches::<K, W>::new(task);
    let mut fits = true;
    while fits && let Some(batch) = right.next()? {
        decode(&batch, 0, &mut |(key, value)| {
            matches.add(key, value);
            fits = fits && !matches.is_full();
            Ok(())
        })?;
    }
    if fits {
        return probe(&matches, left, sink);
    }
    let batches = iter(Batches::new(matches.into_rows())).chain(right.take());
    let mut right = sorted(task, <(K, W)>::schema(), K::width(), batches)?;
    let mut left = sorted(task, <(K, V)>::schema(), K::width(), left.take())?;
    merge(Groups::<K, V>::new(&mut left, 0), Groups::<K, W>::new(&mut right, 0), sink)
}

/// Joins `left` with the hash table. All keys of a batch are looked up before any match is processed, so that
/// the processor can overlap their cache misses.
fn probe<K: Key, V: Row + Clone, W: Row + Clone>(
    matches: &Matches<K, W>,
    left: &mut Input,
    sink: &mut dyn FnMut((K, (V, W))) -> Flow,
) -> Flow {
    let mut found: Vec<(K, u32)> = vec![];
    while let Some(batch) = left.next()? {
        let mut at = 0;
        let keys = K::Reader::open(batch.columns(), &mut at)?;
        let values = V::Reader::open(batch.columns(), &mut at)?;
        found.clear();
        found.extend((0..batch.num_rows()).map(|row| {
            let key = keys.get(row);
            let latest = matches.latest(&key);
            (key, latest)
        }));
        matches.fetch(found.iter().map(|(_, latest)| *latest));
        for (row, (key, latest)) in found.iter().enumerate() {
            if *latest == END {
                continue;
            }
            let value = values.get(row);
            let pairs = matches.up_to(*latest).map(|other| (key.clone(), (value.clone(), other.clone())));
            with_record(|| show(&batch, row), || pairs.into_iter().try_for_each(&mut *sink))?;
        }
    }
    Ok(())
}

/// Joins two inputs that are sorted by key.
fn merge<K: Key, V: Row + Clone, W: Row + Clone>(
    mut left: Groups<K, V>,
    mut right: Groups<K, W>,
    sink: &mut dyn FnMut((K, (V, W))) -> Flow,
) -> Flow {
    let (mut next_left, mut next_right) = (left.next_key()?, right.next_key()?);
    while let (Some(a), Some(b)) = (&next_left, &next_right) {
        if a < b {
            next_left = left.next_key()?;
        } else if b < a {
            next_right = right.next_key()?;
        } else {
            let others = right.values()?;
            while let Some(value) = left.next_value()? {
                others
                    .iter()
                    .map(|other| (a.clone(), (value.clone(), other.clone())))
                    .try_for_each(&mut *sink)?;
            }
            (next_left, next_right) = (left.next_key()?, right.next_key()?);
        }
    }
    Ok(())
}
