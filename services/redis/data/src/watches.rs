//! Counts the changes of the keys that clients `WATCH`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_table::Db;

pub type DbKey = (Db, Vec<u8>);

/// The state of a watched key. A transaction runs only if this is the same as at its `WATCH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub(crate) version: Option<u64>,
    /// The number of a hash's unexpired fields. It falls when a field expires, however late that is deleted.
    pub(crate) fields: usize,
}

#[derive(Debug, Default)]
struct Watched {
    clients: usize,
    version: u64,
}

#[derive(Debug, Default)]
pub struct Watches(BTreeMap<DbKey, Watched>);

impl Watches {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts one more client that watches `key`.
    pub fn add(&mut self, key: DbKey) {
        self.0.entry(key).or_default().clients += 1;
    }

    pub fn remove(&mut self, key: &DbKey) {
        match self.0.get_mut(key) {
            Some(watched) if watched.clients > 1 => watched.clients -= 1,
            _ => drop(self.0.remove(key)),
        }
    }

    pub fn version(&self, key: &DbKey) -> Option<u64> {
        self.0.get(key).map(|watched| watched.version)
    }

    pub fn on_changed(&mut self, key: &DbKey) {
        if let Some(watched) = self.0.get_mut(key) {
            watched.version += 1;
        }
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &DbKey> {
        self.0.keys()
    }
}
