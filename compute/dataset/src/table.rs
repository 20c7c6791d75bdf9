//! A hash table that combines the values of each key, within the engine's memory limit.

use ahash::RandomState;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use hashbrown::HashMap;
use hashbrown::hash_map::{Entry, IntoIter};

use crate::row::{Key, Row};
use crate::stage::Task;

/// The memory reservation grows by this much, so that it is seldom resized.
const GRANT_BYTES: usize = 256 << 10;

pub struct Table<K, V> {
    entries: HashMap<K, V, RandomState>,
    heap_bytes: usize,
    granted_bytes: usize,
    memory: MemoryReservation,
}

impl<K: Key, V: Row> Table<K, V> {
    pub fn new(task: &Task, name: &str) -> Self {
        let memory = MemoryConsumer::new(name).with_can_spill(true).register(task.context.memory_pool());
        Table { entries: HashMap::default(), heap_bytes: 0, granted_bytes: 0, memory }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Adds a value for a key. If the key already has a value, the two are combined.
    #[inline]
    pub fn add(&mut self, key: K, value: V, combine: impl FnOnce(V, V) -> V) {
        self.merge(key, value, |total, value| {
            *total = combine(std::mem::take(total), value);
            None
        });
    }

    /// Like `add`, but `combine` may hand back a value that it cannot merge. That value is returned with its
    /// key.
    #[inline]
    pub fn merge(
        &mut self,
        key: K,
        value: V,
        combine: impl FnOnce(&mut V, V) -> Option<V>,
    ) -> Option<(K, V)> {
        match self.entries.entry(key) {
            Entry::Occupied(mut entry) => {
                let total = entry.get_mut();
                let before = total.heap_bytes();
                let rest = combine(total, value);
                // The subtraction cannot underflow: `self.heap_bytes` already includes `before`.
                self.heap_bytes = (self.heap_bytes + total.heap_bytes()).saturating_sub(before);
                rest.map(|rest| (entry.key().clone(), rest))
            }
            Entry::Vacant(entry) => {
                self.heap_bytes += entry.key().heap_bytes() + value.heap_bytes();
                entry.insert(value);
                None
            }
        }
    }

    /// Returns true if the hash table needs more memory than it can get.
    #[inline]
    pub fn is_full(&mut self) -> bool {
        let bytes = self.heap_bytes + self.entries.allocation_size();
        bytes > self.granted_bytes && !self.reserve(bytes)
    }

    #[cold]
    fn reserve(&mut self, bytes: usize) -> bool {
        let wanted = bytes + GRANT_BYTES;
        let granted = self.memory.try_resize(wanted).is_ok();
        if granted {
            self.granted_bytes = wanted;
        }
        granted
    }

    /// Empties the hash table. The memory stays reserved until the iterator is dropped.
    pub fn into_rows(self) -> Rows<K, V> {
        Rows { entries: self.entries.into_iter(), _memory: self.memory }
    }

    /// Empties the hash table and gives its memory back.
    pub fn drain(&mut self) -> IntoIter<K, V> {
        self.heap_bytes = 0;
        self.granted_bytes = 0;
        self.memory.free();
        std::mem::take(&mut self.entries).into_iter()
    }
}

pub struct Rows<K, V> {
    entries: IntoIter<K, V>,
    _memory: MemoryReservation,
}

impl<K, V> Iterator for Rows<K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        self.entries.next()
    }
}
