//! Reads a bucket's key-value store at a given revision, and collects the writes of a command.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::{self as kv, DeleteRange, KeyRange, Op, Put, State, Storage, Txn};
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_volumes::{Blob, BlobId};

use super::keys::{self, Settings};
use crate::error::Error;
use crate::limits::MAX_OPERATIONS;

/// Read access to a bucket's store, independent of its storage type.
pub trait Store {
    fn value(&self, key: &[u8], revision: i64) -> Option<Bytes>;

    fn scan(&self, from: &[u8], prefix: &[u8], revision: i64, visit: &mut dyn FnMut(&[u8]) -> bool);

    fn count_present(&self, range: &KeyRange) -> u64;
}

impl<S: Storage> Store for State<S> {
    fn value(&self, key: &[u8], revision: i64) -> Option<Bytes> {
        self.at(key, revision).map(|record| record.value)
    }

    fn scan(&self, from: &[u8], prefix: &[u8], revision: i64, visit: &mut dyn FnMut(&[u8]) -> bool) {
        self.scan_keys(from, prefix, revision, visit);
    }

    fn count_present(&self, range: &KeyRange) -> u64 {
        self.count(range)
    }
}

/// A bucket's key-value store at one revision.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub store: &'a dyn Store,
    pub revision: i64,
}

pub fn decode<T: Decode>(value: Option<Bytes>) -> Result<Option<T>, Error> {
    value.map(|value| T::decode(&mut Reader::new(value))).transpose().map_err(|_| Error::Damaged)
}

impl<'a> View<'a> {
    /// Returns a view at `revision`, or at the current revision if `revision` is 0, compacted or in the
    /// future.
    pub fn new<S: Storage>(state: &'a State<S>, revision: i64) -> Self {
        let is_readable = (state.compact_revision().max(1)..=state.revision()).contains(&revision);
        View { store: state, revision: if is_readable { revision } else { state.revision() } }
    }

    /// Returns the decoded value of a key. `T` may decode only the first fields of the value, such as the
    /// summary of an object.
    pub fn get<T: Decode>(&self, key: &[u8]) -> Result<Option<T>, Error> {
        decode(self.value(key))
    }

    pub fn value(&self, key: &[u8]) -> Option<Bytes> {
        self.store.value(key, self.revision)
    }

    /// Visits the keys that begin with `prefix`, starting at the key `from`, until `visit` returns false.
    pub fn scan(&self, from: &[u8], prefix: &[u8], mut visit: impl FnMut(&[u8]) -> bool) {
        self.store.scan(from, prefix, self.revision, &mut visit);
    }

    pub fn keys(&self, from: &[u8], prefix: &[u8], limit: usize) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        self.scan(from, prefix, |key| {
            found.extend((found.len() < limit).then(|| key.to_vec()));
            found.len() < limit
        });
        found
    }

    pub fn first(&self, from: &[u8], prefix: &[u8]) -> Option<Vec<u8>> {
        self.keys(from, prefix, 1).pop()
    }

    /// Counts the keys from `from` up to `end` without visiting them. The count is taken at the store's
    /// newest revision, not at this view's revision.
    pub fn count_present(&self, from: &[u8], end: &[u8]) -> u64 {
        self.store.count_present(&KeyRange { key: from.to_vec().into(), end: end.to_vec().into() })
    }

    /// Returns the bucket's settings.
    ///
    /// # Errors
    /// Returns [`Error::NoSuchBucket`] if the bucket is closed.
    pub fn settings(&self) -> Result<Settings, Error> {
        let settings: Settings = self.get(keys::SETTINGS)?.unwrap_or_default();
        if settings.is_closed { Err(Error::NoSuchBucket) } else { Ok(settings) }
    }

    /// Returns true if a record of the bucket names the blob, or an upload has reserved it.
    pub fn is_listed(&self, id: BlobId) -> bool {
        [keys::blob_prefix(id), keys::reservation(id)].iter().any(|key| self.first(key, key).is_some())
    }
}

/// A command in progress. It reads its own writes, which are invisible to others until it has succeeded.
pub struct Change<'a> {
    pub before: View<'a>,
    /// The pending writes; `None` removes a key.
    writes: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// For each blob, the change in the number of records that refer to it.
    references: BTreeMap<Blob, i64>,
    /// Caches the sequence number of each object's noncurrent null version (S3's version with the id `null`),
    /// by object name. `None` means that the object has no such version. An object is cached once this
    /// command has looked up or written that number.
    pub nulls: BTreeMap<Vec<u8>, Option<u64>>,
    stored_settings: Settings,
    base_revision: u64,
    pub settings: Settings,
    pub time_ms: u64,
    /// The index of the current operation within the command.
    pub position: u64,
    /// The number of objects that the command has renamed so far.
    pub moved: usize,
    pub compaction: Option<i64>,
}

impl<'a> Change<'a> {
    pub fn new<S: Storage>(state: &'a State<S>, time_ms: u64) -> Result<Self, Error> {
        let before = View::new(state, 0);
        let settings = before.settings()?;
        Ok(Change {
            before,
            writes: BTreeMap::new(),
            references: BTreeMap::new(),
            nulls: BTreeMap::new(),
            stored_settings: settings.clone(),
            base_revision: before.base_revision()?,
            settings,
            time_ms,
            position: 0,
            moved: 0,
            compaction: None,
        })
    }

    /// Returns the store's revision before the command.
    pub fn revision(&self) -> i64 {
        self.before.revision
    }

    /// Returns the current operation's sequence number, which is greater than that of every earlier
    /// operation.
    pub fn sequence(&self) -> u64 {
        let revision = self.revision().unsigned_abs().saturating_add(self.base_revision);
        revision.saturating_mul(MAX_OPERATIONS as u64).saturating_add(self.position)
    }

    pub fn get<T: Decode>(&self, key: &[u8]) -> Result<Option<T>, Error> {
        decode(self.value(key))
    }

    /// Returns the first `limit` keys with a prefix.
    pub fn keys(&self, prefix: &[u8], limit: usize) -> Vec<Vec<u8>> {
        let written = self.writes.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        let mut found: Vec<_> =
            written.filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()).take(limit).collect();
        let most = found.len().saturating_add(limit);
        self.before.scan(prefix, prefix, |key| {
            found.extend((!self.writes.contains_key(key)).then(|| key.to_vec()));
            found.len() < most
        });
        found.sort_unstable();
        found.truncate(limit);
        found
    }

    pub fn has_any(&self, prefix: &[u8]) -> bool {
        !self.keys(prefix, 1).is_empty()
    }

    /// Returns true if the command has put or removed this store key.
    pub fn is_written(&self, key: &[u8]) -> bool {
        self.writes.contains_key(key)
    }

    pub fn put(&mut self, key: Vec<u8>, value: &impl Encode) {
        self.writes.insert(key, Some(Writer::whole(value)));
    }

    pub fn remove(&mut self, key: Vec<u8>) {
        self.writes.insert(key, None);
    }

    /// Changes the reference counts of these blobs. `by` is 1 when a record starts referring to
    /// them, and -1 when it stops.
    pub fn refer(&mut self, blobs: &[Blob], by: i64) {
        for blob in blobs.iter().filter(|blob| blob.size > 0) {
            *self.references.entry(*blob).or_default() += by;
        }
    }

    /// Checks that a blob may still be committed.
    ///
    /// # Errors
    /// Fails if the blob is *fenced*, that is, if its upload began too many epochs ago. Members may then have
    /// removed its blocks. A blob is exempt if a record names it, or if an upload has reserved it.
    pub fn check_fence(&self, id: BlobId) -> Result<(), Error> {
        match id.is_fenced(self.settings.epoch) && !self.before.is_listed(id) {
            true => Err(Error::UploadExpired),
            false => Ok(()),
        }
    }

    /// Returns the store keys that the command has put or removed.
    pub fn written(&self) -> impl Iterator<Item = &[u8]> {
        self.writes.keys().map(|key| &key[..])
    }

    /// Returns the value of a key without decoding it.
    pub fn value(&self, key: &[u8]) -> Option<Bytes> {
        self.writes.get(key).cloned().unwrap_or_else(|| self.before.value(key))
    }

    /// Returns the commands that apply this change to the store.
    pub fn finish(mut self) -> Result<Vec<kv::Command>, Error> {
        self.count_writes()?;
        for (blob, by) in core::mem::take(&mut self.references).into_iter().filter(|(_, by)| *by != 0) {
            let key = keys::blob(&blob);
            let before: i64 = self.get(&key)?.unwrap_or(0);
            if before == 0 {
                self.check_fence(blob.id)?;
                self.remove(keys::reservation(blob.id));
            }
            match before + by {
                ..=0 => self.remove(key),
                count => self.put(key, &count),
            }
        }
        if self.settings != self.stored_settings {
            self.put(keys::SETTINGS.into(), &self.settings.clone());
        }
        let write = |(key, value): (Vec<u8>, Option<Bytes>)| match value {
            Some(value) => Op::Put(Put { key: key.into(), value, ..Put::default() }),
            None => Op::DeleteRange(DeleteRange { range: KeyRange::single(key), prev_kv: false }),
        };
        let txn = Txn { success: self.writes.into_iter().map(write).collect(), ..Txn::default() };
        let compaction = self.compaction.map(|revision| kv::Command::Compact { revision });
        Ok([kv::Command::Txn(Box::new(txn))].into_iter().chain(compaction).collect())
    }
}
