//! Finds a key's null version (the one written while versioning was off or suspended) among its noncurrent
//! versions. Unlike other version ids, `null` does not tell the version's position, so an index is needed to
//! find it.
//!
//! Release 0.3 keeps no such index, and all replicas must have the same state. So all replicas of a bucket
//! start the index at the same point in the log: at the bucket's first
//! [`Command::BuildIndexes`](crate::Command::BuildIndexes). From then on every command maintains the index,
//! and each `BuildIndexes` adds the next batch (*section*) of the older versions. A lookup scans only the
//! versions that no section has covered yet.

use bytes::Bytes;
use quorate_protocol::layout;

use super::change::{Change, View};
use super::keys;
use crate::command::Outcome;
use crate::error::Error;
use crate::object::{Object, Summary};

/// The number of versions that one command reads to build the index of null versions.
const SECTION: usize = 1000;

/// The range of noncurrent versions that the index of null versions covers so far.
enum Indexed {
    /// The index of null versions covers the versions whose store key is less than this one.
    Before(Bytes),
    All,
}

layout!(enum Indexed "index of null versions: unknown state" { 1 => Before(key), 2 => All });

impl View<'_> {
    /// Returns the sequence number of an object's null version (S3's version with the id `null`), if that
    /// version is among the noncurrent ones.
    pub fn noncurrent_null(&self, name: &[u8]) -> Result<Option<u64>, Error> {
        if let Some(sequence) = self.get(&keys::null(name))? {
            return Ok(Some(sequence));
        }
        let Some(from) = self.first_unindexed()? else { return Ok(None) };
        let mut found = Ok(None);
        self.scan(&from, &keys::of_name(keys::NONCURRENT, name), |key| {
            found = self.sequence_if_null(key);
            found == Ok(None)
        });
        found
    }

    /// Returns the first key that the index of null versions does not cover yet, or `None` if the index is
    /// complete.
    fn first_unindexed(&self) -> Result<Option<Bytes>, Error> {
        Ok(match self.get(keys::INDEXED)? {
            None => Some(Bytes::new()),
            Some(Indexed::Before(key)) => Some(key),
            Some(Indexed::All) => None,
        })
    }

    fn sequence_if_null(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        Ok(self.get::<Summary>(key)?.filter(|version| version.is_null).map(|version| version.sequence))
    }
}

impl Change<'_> {
    /// Like [`View::noncurrent_null`], but sees the command's own writes. The result is cached for each key.
    pub fn noncurrent_null(&mut self, name: &[u8]) -> Result<Option<u64>, Error> {
        if let Some(known) = self.nulls.get(name) {
            return Ok(*known);
        }
        let found = self.before.noncurrent_null(name)?;
        self.nulls.insert(name.into(), found);
        Ok(found)
    }

    /// Stores a noncurrent version or a delete marker. A marker is stored among the noncurrent versions even
    /// if it is the latest version.
    pub fn put_noncurrent(&mut self, name: &[u8], version: &Object) -> Result<(), Error> {
        let Summary { sequence, is_null, .. } = version.summary;
        self.put(keys::noncurrent(name, sequence), version);
        if is_null { self.set_null(name, Some(sequence)) } else { Ok(()) }
    }

    pub fn remove_noncurrent(&mut self, name: &[u8], version: &Summary) -> Result<(), Error> {
        self.remove(keys::noncurrent(name, version.sequence));
        if version.is_null { self.set_null(name, None) } else { Ok(()) }
    }

    fn set_null(&mut self, name: &[u8], sequence: Option<u64>) -> Result<(), Error> {
        self.nulls.insert(name.into(), sequence);
        if self.get::<Indexed>(keys::INDEXED)?.is_some() {
            match sequence {
                Some(sequence) => self.put(keys::null(name), &sequence),
                None => self.remove(keys::null(name)),
            }
        }
        Ok(())
    }

    pub fn index_null_versions(&mut self) -> Result<Outcome, Error> {
        let Some(from) = self.before.first_unindexed()? else { return Ok(Outcome::Done) };
        let section = self.before.keys(&from, &[keys::NONCURRENT], SECTION);
        for key in &section {
            if let Some(sequence) = self.before.sequence_if_null(key)? {
                self.put(keys::null(&keys::name_in(key)), &sequence);
            }
        }
        let (indexed, outcome) = match section.get(SECTION - 1) {
            Some(last) => (Indexed::Before(keys::after(last).into()), Outcome::Unfinished),
            None => (Indexed::All, Outcome::Done),
        };
        self.put(keys::INDEXED.into(), &indexed);
        Ok(outcome)
    }
}
