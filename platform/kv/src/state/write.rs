//! Puts and removals (`docs/etcd/reference.md`, Put and DeleteRange).

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use super::State;
use crate::Error;
use crate::command::{DeleteRange, Put};
use crate::record::{Event, KeyValue, Record, Revision};
use crate::span::Span;
use crate::storage::Storage;
use crate::versions::{Head, LATEST};

/// Collects the changes that one command makes while it is executed. They all get the same main revision (the
/// revision that clients see).
pub struct Change {
    /// The main revision of the changes, if there are any.
    pub main: i64,
    /// The changes, in order.
    pub events: Vec<Event>,
}

impl Change {
    /// Creates an empty set of changes that follows main revision `revision`.
    pub fn after(revision: i64) -> Self {
        Change { main: revision + 1, events: Vec::new() }
    }

    /// Returns the revision of the next change.
    fn next(&self) -> Revision {
        Revision { main: self.main, sub: self.events.len() as i64 }
    }

    /// Returns the store's main revision as this command sees it: the old one until its first change, and the
    /// new one after that.
    pub fn seen(&self) -> i64 {
        if self.events.is_empty() { self.main - 1 } else { self.main }
    }
}

impl<S: Storage> State<S> {
    /// Checks a put outside a transaction: the lease first, then the key, as in etcd.
    pub(super) fn check_put(&self, put: &Put) -> Result<(), Error> {
        self.check_lease(put)?;
        self.check_ignore(put)
    }

    pub(super) fn check_lease(&self, put: &Put) -> Result<(), Error> {
        if put.lease != 0 && !self.leases.contains_key(&put.lease) {
            return Err(Error::LeaseNotFound);
        }
        Ok(())
    }

    pub(super) fn check_ignore(&self, put: &Put) -> Result<(), Error> {
        if (put.ignore_value || put.ignore_lease) && self.head(&put.key).is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    /// Returns the newest record of a key, without its value. Returns `None` if the key does not exist now.
    pub(super) fn head(&self, key: &[u8]) -> Option<Head> {
        self.index.find(&self.storage, key, LATEST)?.head
    }

    /// Writes one key, after all checks. Returns the previous record if requested.
    pub(super) fn put(&mut self, put: &Put, change: &mut Change) -> Option<KeyValue> {
        let revision = change.next();
        let next = |before: Option<Head>| {
            let lease = if put.ignore_lease { before.map_or(0, |head| head.lease) } else { put.lease };
            Head::after(before, revision, lease)
        };
        let before = self.index.append(&mut self.storage, &put.key, revision, |before| Some(next(before)));
        let after = next(before);
        let previous = match before {
            Some(head) if put.prev_kv || put.ignore_value => Some(self.record(head.revision)),
            _ => None,
        };
        let value = match &previous {
            Some(kv) if put.ignore_value => kv.value.clone(),
            _ => put.value.clone(),
        };
        self.move_lease(&put.key, before.map_or(0, |head| head.lease), after.lease);
        self.log(change, Record::Put(after.with(put.key.clone(), value)));
        previous.filter(|_| put.prev_kv)
    }

    /// Deletes keys. Returns their number, and their records if requested.
    pub(super) fn delete_range(&mut self, delete: &DeleteRange, change: &mut Change) -> (i64, Vec<KeyValue>) {
        let mut doomed: Vec<(Box<[u8]>, Revision)> = Vec::new();
        self.each_live(Span::from(&delete.range), |key, head| {
            doomed.push((key.into(), head.revision));
            true
        });
        let previous = match delete.prev_kv {
            true => doomed.iter().map(|(_, revision)| self.record(*revision)).collect(),
            false => Vec::new(),
        };
        let deleted = doomed.len() as i64;
        for (key, _) in doomed {
            self.delete(key.into(), change);
        }
        (deleted, previous)
    }

    /// Deletes a live key.
    pub(super) fn delete(&mut self, key: Bytes, change: &mut Change) {
        let tombstone = self.index_deletion(key, change.next());
        self.log(change, tombstone);
    }

    /// Removes a live key from the index and from its lease. Returns the record that must be stored.
    pub(super) fn index_deletion(&mut self, key: Bytes, revision: Revision) -> Record {
        let before = self.index.append(&mut self.storage, &key, revision, |_| None);
        self.move_lease(&key, before.map_or(0, |head| head.lease), 0);
        Record::Tombstone { key }
    }

    /// Writes a key's record to the storage, and adds the event for watchers to `change`.
    fn log(&mut self, change: &mut Change, record: Record) {
        self.discard_load();
        let revision = change.next();
        self.storage.insert(revision, record.clone());
        if change.events.is_empty() {
            // Most commands change only one key, but a first `push` would allocate space for four events.
            change.events.reserve_exact(1);
        }
        change.events.push(Event { revision, record });
    }
}
