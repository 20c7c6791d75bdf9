//! The state's invariants, for tests and the simulator.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use super::State;
use crate::index::MemoryIndex;
use crate::record::Revision;
use crate::span::Span;
use crate::storage::Storage;

impl<S: Storage> State<S> {
    /// Checks the invariants. Reads every record.
    ///
    /// # Errors
    /// Returns a description of the broken invariant, if there is one.
    pub fn check(&self) -> Result<(), &'static str> {
        let mut last = Revision::default();
        let mut ordered = true;
        let mut index = MemoryIndex::new();
        self.storage.scan(Revision::default(), &mut |revision, record| {
            ordered &= last < revision;
            last = revision;
            index.upsert(record.key(), |versions| versions.add(revision, &record));
            ordered
        });
        if !ordered {
            return Err("the storage's records do not ascend");
        }
        if last.main > self.meta.revision && self.loading.is_none() {
            return Err("there is a record newer than the newest revision");
        }
        if self.storage.meta() != self.meta {
            return Err("the storage has other metadata than the state");
        }
        match &self.loading {
            Some(loading) => loading.index.check(&index)?,
            None => self.index.check(&self.storage, &index)?,
        }
        self.check_leases()
    }

    fn check_leases(&self) -> Result<(), &'static str> {
        if !self.leases().eq(self.storage.leases()) {
            return Err("the storage has other leases than the state");
        }
        let mut attached: BTreeMap<Box<[u8]>, i64> = BTreeMap::new();
        for (id, lease) in &self.leases {
            for key in lease.keys() {
                if attached.insert(key.clone(), *id).is_some() {
                    return Err("a key is attached to two leases");
                }
            }
        }
        let mut equal = true;
        self.each_live(Span::ALL, |key, head| {
            equal &= attached.remove(key).unwrap_or(0) == head.lease;
            equal
        });
        if equal && attached.is_empty() {
            Ok(())
        } else {
            Err("the leases' keys are not those whose records say so")
        }
    }
}
