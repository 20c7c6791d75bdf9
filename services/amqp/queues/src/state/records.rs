//! Records of one type by their ids, with the ids of those that the current entry has changed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::{Index, IndexMut};

use bytes::Bytes;
use quorate_protocol::codec::{Encode, Writer};

use super::keys;

/// The keys that an entry changes, each once. `None` deletes a key.
pub type Writes = Vec<(Vec<u8>, Option<Bytes>)>;

/// Defines types of ids. All come from one counter, so no id is ever used again.
macro_rules! ids {
    ($($Id:ident),*) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $Id(pub u64);

        quorate_protocol::layout!(struct $Id { 0 });

        impl From<$Id> for u64 {
            fn from(id: $Id) -> u64 {
                id.0
            }
        }
    )*};
}

ids!(
    ExchangeId,
    QueueId,
    BindingId,
    ConnectionId,
    ChannelId,
    ConsumerId,
    ListId,
    DeferredId,
    TimerId,
    LetterId,
    DefaultsId
);

/// Indexing panics for an absent id. Use it only for an id that an index or an owning record has supplied.
#[derive(Debug, PartialEq, Eq)]
pub struct Records<I, T> {
    records: BTreeMap<I, T>,
    changed: BTreeSet<I>,
}

impl<I, T> Default for Records<I, T> {
    fn default() -> Self {
        Records { records: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

impl<I: Copy + Ord + Into<u64>, T: Encode> Records<I, T> {
    pub fn count(&self) -> usize {
        self.records.len()
    }

    pub fn get(&self, id: I) -> Option<&T> {
        self.records.get(&id)
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.records.values()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (I, &T)> {
        self.records.iter().map(|(id, record)| (*id, record))
    }

    /// Returns the first record whose id is at least `id`.
    pub fn first_from(&self, id: I) -> Option<(I, &T)> {
        self.records.range(id..).next().map(|(id, record)| (*id, record))
    }

    pub fn get_mut(&mut self, id: I) -> Option<&mut T> {
        let record = self.records.get_mut(&id)?;
        self.changed.insert(id);
        Some(record)
    }

    pub fn insert(&mut self, id: I, record: T) {
        self.records.insert(id, record);
        self.changed.insert(id);
    }

    pub fn remove(&mut self, id: I) -> T {
        self.changed.insert(id);
        self.records.remove(&id).expect("the record exists")
    }

    /// Appends the changes since the last call, under keys of this `kind`.
    pub fn flush(&mut self, kind: u8, writes: &mut Writes) {
        let write = |id: I| (keys::of(kind, &[id.into()]), self.records.get(&id).map(Writer::whole));
        writes.extend(core::mem::take(&mut self.changed).into_iter().map(write));
    }

    /// Forgets that the records have changed, because they have come from the store.
    pub fn mark_stored(&mut self) {
        self.changed.clear();
    }
}

impl<I: Copy + Ord + Into<u64>, T: Encode> Index<I> for Records<I, T> {
    type Output = T;

    fn index(&self, id: I) -> &T {
        self.get(id).expect("the record exists")
    }
}

impl<I: Copy + Ord + Into<u64>, T: Encode> IndexMut<I> for Records<I, T> {
    fn index_mut(&mut self, id: I) -> &mut T {
        self.get_mut(id).expect("the record exists")
    }
}

/// An index from a key to ordered values. A key without values takes no memory.
#[derive(Debug, PartialEq, Eq)]
pub struct MultiMap<K, V>(BTreeMap<K, BTreeSet<V>>);

impl<K, V> Default for MultiMap<K, V> {
    fn default() -> Self {
        MultiMap(BTreeMap::new())
    }
}

impl<K: Ord, V: Copy + Ord> MultiMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        self.0.entry(key).or_default().insert(value);
    }

    pub fn remove(&mut self, key: K, value: V) {
        if let Some(values) = self.0.get_mut(&key)
            && values.remove(&value)
            && values.is_empty()
        {
            self.0.remove(&key);
        }
    }

    pub fn count(&self, key: K) -> usize {
        self.0.get(&key).map_or(0, BTreeSet::len)
    }

    pub fn first(&self, key: K) -> Option<V> {
        self.0.get(&key)?.first().copied()
    }

    pub fn to_vec(&self, key: K) -> Vec<V> {
        self.0.get(&key).into_iter().flatten().copied().collect()
    }
}

/// A count for each key. Keys whose count is 0 take no memory.
#[derive(Debug, PartialEq, Eq)]
pub struct Tally<K>(BTreeMap<K, u64>);

impl<K> Default for Tally<K> {
    fn default() -> Self {
        Tally(BTreeMap::new())
    }
}

impl<K: Ord> Tally<K> {
    pub fn get(&self, key: K) -> u64 {
        self.0.get(&key).copied().unwrap_or(0)
    }

    pub fn increment(&mut self, key: K) {
        *self.0.entry(key).or_default() += 1;
    }

    pub fn decrement(&mut self, key: K) {
        let count = self.0.get_mut(&key).expect("the key has been counted");
        *count -= 1;
        if *count == 0 {
            self.0.remove(&key);
        }
    }
}
