//! Reading a whole bucket at one revision, for a backup.
//!
//! A bucket keeps its history and its deleted blobs only for a limited time, and a backup can take longer. So
//! the backup first takes a *hold* on the current revision. While the hold lasts, no sweep compacts that
//! revision, and the bucket reports that revision's blobs as still in use, so that no member removes their
//! blocks. A hold ends when it is released, or after [`HOLD_EPOCHS`] sweeps without a renewal. An ended hold
//! cannot be renewed, because its blobs may be gone.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::Reader;

use super::change::{Change, View};
use super::keys;
use crate::backup::Saved;
use crate::error::Error;
use crate::limits::MAX_PAGE;
use crate::query::Answer;

/// A backup's hold on a revision ends after this many sweeps, unless it is renewed.
pub const HOLD_EPOCHS: u32 = 12;

/// The maximum number of revisions that backups may hold at once. Each held revision costs the sweep one more
/// lookup for every blob that it examines.
const MAX_HOLDS: usize = 64;

/// A page of a backup ends before the record that would make it larger than this.
const PAGE_BYTES: usize = 768 << 10;

/// The tables that a backup saves, in key order. A table consists of all keys with the same first byte.
/// The settings are saved separately. All other tables are derived from these, or describe work in progress.
const TABLES: [u8; 4] = [keys::DOCUMENT, keys::LIFECYCLE[0], keys::LATEST, keys::NONCURRENT];

impl Change<'_> {
    /// Places a hold on the current revision, which keeps it readable for a backup. Returns the revision.
    pub fn hold(&mut self) -> Result<i64, Error> {
        if self.before.held().len() >= MAX_HOLDS {
            return Err(Error::Overloaded);
        }
        self.put(keys::hold(self.revision()), &self.settings.epoch.clone());
        Ok(self.revision())
    }

    pub fn renew_hold(&mut self, revision: i64) -> Result<(), Error> {
        self.before.check_held(revision)?;
        self.put(keys::hold(revision), &self.settings.epoch.clone());
        Ok(())
    }

    /// Ends the backups' holds on revisions that were not renewed in time. Returns the oldest revision that
    /// is still held.
    pub fn expire_holds(&mut self) -> Result<Option<i64>, Error> {
        let mut oldest = None;
        for revision in self.before.held() {
            let renewed: u32 = self.get(&keys::hold(revision))?.ok_or(Error::Damaged)?;
            if self.settings.epoch.saturating_sub(renewed) < HOLD_EPOCHS {
                oldest.get_or_insert(revision);
                continue;
            }
            self.remove(keys::hold(revision));
            let expired: u64 = self.get(keys::EXPIRED_HOLDS)?.unwrap_or(0);
            self.put(keys::EXPIRED_HOLDS.into(), &(expired + 1));
        }
        Ok(oldest)
    }
}

impl View<'_> {
    /// Returns the revisions that backups are holding, oldest first.
    pub fn held(&self) -> Vec<i64> {
        self.keys(&[keys::HOLD], &[keys::HOLD], MAX_HOLDS)
            .iter()
            .filter_map(|key| keys::hold_in(key))
            .collect()
    }

    fn check_held(&self, revision: i64) -> Result<(), Error> {
        self.get::<u32>(&keys::hold(revision))?.map(drop).ok_or(Error::HoldExpired)
    }

    /// Returns one page of the bucket's records at `revision`, which a backup must be holding. The page
    /// begins at the store key `from`.
    pub fn export(&self, revision: i64, from: &[u8]) -> Result<Answer, Error> {
        self.check_held(revision)?;
        let held = View { revision, ..*self };
        let mut items = Vec::new();
        if from.is_empty() {
            let keys::Settings { created_ms, versioning, .. } = held.settings()?;
            let base_revision = revision.unsigned_abs().saturating_add(held.base_revision()?);
            items.push(Saved::Settings { created_ms, versioning, base_revision });
        }
        let next = held.fill_page(&TABLES, from, &mut items)?;
        Ok(Answer::Export { items, next })
    }

    /// Reads the page of records that begins at the store key `from`, and returns only the object versions
    /// that have blobs.
    pub fn with_blobs(&self, from: &[u8]) -> Result<Answer, Error> {
        let mut items = Vec::new();
        let next = self.fill_page(&[keys::LATEST, keys::NONCURRENT], from, &mut items)?;
        items.retain(|it| matches!(it, Saved::Version { object, .. } if !object.content.blobs().is_empty()));
        Ok(Answer::Export { items, next })
    }

    /// Adds the records of `tables` to `items`, starting at the store key `from`, until the backup's page is
    /// full. Returns the key at which the next page begins, if there is one.
    fn fill_page(&self, tables: &[u8], from: &[u8], items: &mut Vec<Saved>) -> Result<Option<Bytes>, Error> {
        let mut bytes = 0;
        for &table in tables {
            for key in self.keys(from, &[table], MAX_PAGE as usize + 1) {
                let value = self.store.value(&key, self.revision).ok_or(Error::Damaged)?;
                bytes += key.len() + value.len();
                if !items.is_empty() && (bytes > PAGE_BYTES || items.len() >= MAX_PAGE as usize) {
                    return Ok(Some(key.into()));
                }
                items.push(item(table, &key, value).ok_or(Error::Damaged)?);
            }
        }
        Ok(None)
    }
}

fn item(table: u8, key: &[u8], value: Bytes) -> Option<Saved> {
    let name = if table == keys::NONCURRENT { keys::name_in(key) } else { key.get(1..)?.into() };
    let name = String::from_utf8(name).ok()?;
    Some(match table {
        keys::DOCUMENT => Saved::Document { name, text: Reader::whole(value).ok()? },
        keys::LATEST | keys::NONCURRENT => Saved::Version {
            key: name,
            object: Reader::whole(value).ok()?,
            is_current: table == keys::LATEST,
        },
        _ => Saved::Lifecycle(Reader::whole(value).ok()?),
    })
}
