//! Revisions and records.

use bytes::Bytes;

/// The id of a lease: any value but zero.
pub type LeaseId = i64;

/// A revision: `main` counts write transactions of the whole store, `sub` the changes within one.
///
/// An empty store is at main revision 1, so the first write gets main revision 2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    pub main: i64,
    /// The position of the change within its transaction, from 0.
    pub sub: i64,
}

/// A key's record at one revision: etcd's `mvccpb.KeyValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    /// The main revision at which the key was last created.
    pub create_revision: i64,
    /// The main revision of this change.
    pub mod_revision: i64,
    /// The number of puts since the key was last created, from 1.
    pub version: i64,
    pub value: Bytes,
    /// The attached lease, 0 for none.
    pub lease: LeaseId,
}

/// The change to a key at one [`Revision`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Put(KeyValue),
    /// A deletion.
    Tombstone {
        key: Bytes,
    },
}

impl Record {
    pub fn key(&self) -> &Bytes {
        match self {
            Record::Put(kv) => &kv.key,
            Record::Tombstone { key } => key,
        }
    }
}

/// A change of one key, as watchers receive it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub revision: Revision,
    pub record: Record,
}
