//! `Store`, the storage on disk that the state machine reads and writes.
//!
//! The checkpoint file can exist in several versions, called generations. `Store` opens the current
//! generation first, and only then deletes the others.

use std::iter::Peekable;
use std::path::Path;
use std::sync::Arc;

use quorate_kv::{LeaseId, Meta, Record, Revision, Size, Storage};
use redb::backends::InMemoryBackend;
use redb::{CompactionError, StorageBackend};

use crate::checkpoint::{Checkpoint, Committed, Retired};
use crate::database::{self, Db, Options, Reading};
use crate::error::StorageError;
use crate::generation;
use crate::image_file::{Image, ImageReader};
use crate::layer::Layer;

/// Holds records, leases and metadata. Recent changes are in memory, and take precedence over the file. See
/// the crate's documentation.
pub struct Store {
    pending: Layer,
    /// The changes that an unfinished checkpoint has frozen.
    frozen: Option<Arc<Layer>>,
    reading: Reading,
    db: Arc<Db>,
    meta: Meta,
    /// The greatest revision that may be in `frozen` or the checkpoint file; later revisions are in `pending`
    /// only.
    below: Option<Revision>,
    options: Options,
}

/// A read-only view of the state as of one checkpoint, returned by [`Store::view`].
pub struct View {
    db: Arc<Db>,
    reading: Reading,
}

impl View {
    pub fn meta(&self) -> &Meta {
        &self.reading.meta
    }

    /// Returns all records in ascending order. Records beyond the state's revision are left out: they belong
    /// to a snapshot that is still being loaded.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or a record is damaged.
    pub fn records(
        &self,
    ) -> Result<impl Iterator<Item = Result<(Revision, Record), StorageError>>, StorageError> {
        let revision = self.reading.meta.revision;
        let all = self.reading.range(&self.db.path, Revision { main: i64::MIN, sub: i64::MIN })?;
        Ok(all.filter(move |item| item.as_ref().map_or(true, |(at, _)| at.main <= revision)))
    }

    /// Returns all leases with their granted TTLs in seconds, in ascending order of id.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or a lease is damaged.
    pub fn leases(&self) -> Result<Vec<(LeaseId, i64)>, StorageError> {
        self.reading.leases(&self.db.path)
    }
}

impl Store {
    /// Opens the current generation (version) of the checkpoint file in `dir`, or creates the first
    /// generation. Deletes the remains of a partly received snapshot, so no
    /// [`ImageWriter`](crate::ImageWriter) may be active.
    ///
    /// # Errors
    /// Returns a [`StorageError`] if the file cannot be created or opened. Nothing has been deleted in that
    /// case.
    pub fn open(dir: &Path, options: &Options) -> Result<Store, StorageError> {
        let created = crate::private::create_directory(dir);
        created.map_err(|error| StorageError::io("create", dir, error))?;
        let generation = match generation::current(dir)? {
            Some(generation) => generation,
            None => Store::without_current(dir, options)?,
        };
        let store = Store::open_generation(dir, generation, options)?;
        generation::remove_others(dir, generation)?;
        Ok(store)
    }

    /// Makes a received image the current generation (version) of the checkpoint file, and opens it. Deletes
    /// older generations. Newer ones are kept, because they may belong to another image that is still
    /// arriving.
    ///
    /// # Errors
    /// Returns a [`StorageError`] if any of these steps fails. After [`StorageError::Missing`], nothing has
    /// changed.
    pub fn install(dir: &Path, image: &Image, options: &Options) -> Result<Store, StorageError> {
        generation::activate(dir, image.generation)?;
        let store = Store::open_generation(dir, image.generation, options)?;
        generation::remove_older(dir, image.generation)?;
        Ok(store)
    }

    fn open_generation(dir: &Path, generation: u64, options: &Options) -> Result<Store, StorageError> {
        let path = generation::path(dir, generation);
        if !path.try_exists().map_err(|error| StorageError::io("open", &path, error))? {
            return Err(StorageError::Missing { current: generation::current_path(dir), path });
        }
        database::guarded(&path, || Store::over(Db::open(&path, options)?, options))
    }

    /// Handles a missing `CURRENT` file, which normally names the generation (version) of the state's file in
    /// use. Activates and returns the only existing generation, or a new one if there is none.
    fn without_current(dir: &Path, options: &Options) -> Result<u64, StorageError> {
        let generation = match generation::complete(dir)?[..] {
            [] => {
                let staging = generation::staging_path(dir, 1);
                generation::remove(&staging)?;
                let db = Db::create(&staging, options)?;
                db.close()?;
                generation::complete_staged(dir, 1)?;
                1
            }
            [only] => only,
            ref found => {
                let current = generation::current_path(dir);
                return Err(StorageError::Ambiguous { current, found: found.to_vec() });
            }
        };
        generation::activate(dir, generation)?;
        Ok(generation)
    }

    /// Opens a store on any kind of disk, such as a simulated one, or creates an empty store if the disk is
    /// empty. Error messages refer to the disk as `name`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Store::open`].
    pub fn with_backend(
        name: &str,
        backend: impl StorageBackend,
        options: &Options,
    ) -> Result<Store, StorageError> {
        let path = Path::new(name);
        database::guarded(path, || Store::over(Db::with_backend(path, backend, options)?, options))
    }

    fn over(db: Db, options: &Options) -> Result<Store, StorageError> {
        let reading = db.reading()?;
        if options.verify {
            reading.verify(&db.path)?;
        }
        let below = reading.last(&db.path)?;
        let meta = reading.meta.clone();
        let (pending, db, options) = (Layer::default(), Arc::new(db), *options);
        Ok(Store { pending, frozen: None, reading, db, meta, below, options })
    }

    pub fn path(&self) -> &Path {
        &self.db.path
    }

    /// Returns the size of the records added since the last `begin_checkpoint`. The host uses this size to
    /// decide when a checkpoint is due.
    pub fn pending_bytes(&self) -> u64 {
        self.pending.bytes
    }

    /// Returns the size of the records that are not in the checkpoint file yet, including those being
    /// written.
    pub fn unsaved_bytes(&self) -> u64 {
        self.layers().map(|layer| layer.bytes).sum()
    }

    /// Begins a checkpoint by freezing the changes made so far, so that they can be written to the file. They
    /// remain readable; later changes are collected separately.
    ///
    /// # Panics
    /// Panics if the previous checkpoint is not finished.
    pub fn begin_checkpoint(&mut self) -> Checkpoint {
        assert!(self.frozen.is_none(), "one checkpoint at a time: finish the one before");
        let mut layer = std::mem::take(&mut self.pending);
        layer.meta = self.meta.clone();
        if let Some((last, _)) = layer.records.last_key_value() {
            self.below = self.below.max(Some(*last));
        }
        let layer = Arc::new(layer);
        self.frozen = Some(Arc::clone(&layer));
        Checkpoint { db: Arc::clone(&self.db), layer, tally: self.reading.tally }
    }

    /// Finishes a checkpoint that has been written to the file: its changes are read from the file from now
    /// on. Drop the returned value only after the store's lock is released, because freeing its records can
    /// take long.
    ///
    /// # Panics
    /// Panics if `done` is not the checkpoint in progress.
    pub fn finish_checkpoint(&mut self, done: Committed) -> Retired {
        let ours = self.frozen.as_ref().is_some_and(|layer| Arc::ptr_eq(layer, &done.layer));
        assert!(ours, "a checkpoint is finished on the store it was begun on, once");
        let reading = std::mem::replace(&mut self.reading, done.reading);
        Retired { _layer: self.frozen.take(), _reading: reading }
    }

    /// Begins, commits and finishes a checkpoint in one call, for callers that do not share the store through
    /// a lock.
    ///
    /// # Errors
    /// Fails if [`Checkpoint::commit`] fails.
    pub fn checkpoint(&mut self, durable: bool) -> Result<(), StorageError> {
        let done = self.begin_checkpoint().commit(durable)?;
        drop(self.finish_checkpoint(done));
        Ok(())
    }

    /// Gives the file's unused space back to the file system. Takes several fsyncs, and reads every page that
    /// is in use. Does nothing while a checkpoint, an image or a view is open. A disk error is
    /// [fatal](Options::fatal).
    pub fn shrink(&mut self) {
        let Some(db) = Arc::get_mut(&mut self.db) else { return };
        let (options, reading) = (&self.options, &mut self.reading);
        let mut shrink = || {
            // redb can move pages only while the file has no readers. So point the read handle to an empty
            // database in memory until the file is compacted.
            let empty = Db::with_backend(&db.path, InMemoryBackend::new(), options)?;
            *reading = empty.reading()?;
            match db.engine.compact() {
                Ok(_) | Err(CompactionError::TransactionInProgress) => {}
                Err(error) => return Err(db.failed("shrink", error)),
            }
            *reading = db.reading()?;
            Ok(())
        };
        let result = shrink();
        self.or_fatal(result);
    }

    /// Returns a reader of the last committed checkpoint. The reader needs no lock, and sees no later
    /// changes. While it exists, the file cannot reuse the pages of that checkpoint.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn image(&self) -> Result<ImageReader, StorageError> {
        ImageReader::new(Arc::clone(&self.db))
    }

    /// Returns a view of the state as of the last committed checkpoint. The view can be read repeatedly,
    /// never changes, and needs no lock. While it exists, the file cannot reuse the pages of that checkpoint.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn view(&self) -> Result<View, StorageError> {
        Ok(View { reading: self.db.reading()?, db: Arc::clone(&self.db) })
    }

    fn or_fatal<T>(&self, result: Result<T, StorageError>) -> T {
        result.unwrap_or_else(|error| (self.options.fatal)(error))
    }

    fn layers(&self) -> impl Iterator<Item = &Layer> {
        std::iter::once(&self.pending).chain(self.frozen.as_deref())
    }
}

impl Storage for Store {
    fn get(&self, revision: Revision) -> Option<Record> {
        for layer in self.layers() {
            if let Some(found) = layer.records.get(&revision) {
                return found.clone();
            }
        }
        self.or_fatal(self.reading.get(&self.db.path, revision))
    }

    fn insert(&mut self, revision: Revision, record: Record) {
        self.pending.insert(revision, record);
    }

    fn remove(&mut self, revisions: &[Revision]) {
        for revision in revisions {
            self.pending.remove(*revision, Some(*revision) <= self.below);
        }
    }

    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        let frozen = self.frozen.as_deref();
        let file = self.or_fatal(self.reading.range(&self.db.path, from));
        let file = file.map(|item| self.or_fatal(item)).map(|(revision, record)| (revision, Some(record)));
        let cloned = |(revision, record): (&Revision, &Option<Record>)| (*revision, record.clone());
        let frozen = frozen.into_iter().flat_map(|layer| layer.records.range(from..)).map(cloned);
        let pending = self.pending.records.range(from..).map(cloned);
        for (revision, record) in overlay(pending, overlay(frozen, file)) {
            if let Some(record) = record
                && !visit(revision, record)
            {
                return;
            }
        }
    }

    fn put_lease(&mut self, id: LeaseId, ttl: i64) {
        self.pending.leases.insert(id, Some(ttl));
    }

    fn remove_lease(&mut self, id: LeaseId) {
        self.pending.leases.insert(id, None);
    }

    fn leases(&self) -> Vec<(LeaseId, i64)> {
        let file = self.or_fatal(self.reading.leases(&self.db.path)).into_iter();
        let file = file.map(|(id, ttl)| (id, Some(ttl)));
        let frozen = self.frozen.iter().flat_map(|layer| layer.leases.iter().map(|(id, ttl)| (*id, *ttl)));
        let pending = self.pending.leases.iter().map(|(id, ttl)| (*id, *ttl));
        let all = overlay(pending, overlay(frozen, file));
        all.filter_map(|(id, ttl)| Some((id, ttl?))).collect()
    }

    fn meta(&self) -> Meta {
        self.meta.clone()
    }

    fn set_meta(&mut self, meta: &Meta) {
        self.meta.clone_from(meta);
    }

    fn size(&self) -> Size {
        Size { total: self.reading.total, in_use: self.reading.tally.in_use + self.unsaved_bytes() }
    }
}

/// Merges two ascending sequences. If both have the same key, the item from `upper` wins.
fn overlay<K: Ord, V>(
    upper: impl Iterator<Item = (K, V)>,
    lower: impl Iterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, V)> {
    let (mut upper, mut lower): (Peekable<_>, Peekable<_>) = (upper.peekable(), lower.peekable());
    std::iter::from_fn(move || match (upper.peek(), lower.peek()) {
        (Some((above, _)), Some((below, _))) if above > below => lower.next(),
        (Some((above, _)), Some((below, _))) => {
            if above == below {
                lower.next();
            }
            upper.next()
        }
        (Some(_), None) => upper.next(),
        (None, _) => lower.next(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upper_sequence_counts() {
        let upper = [(1, 'u'), (3, 'u'), (4, 'u'), (9, 'u')];
        let lower = [(0, 'l'), (3, 'l'), (5, 'l')];
        let all: Vec<_> = overlay(upper.into_iter(), lower.into_iter()).collect();
        assert_eq!(all, [(0, 'l'), (1, 'u'), (3, 'u'), (4, 'u'), (5, 'l'), (9, 'u')]);
    }

    /// These types cross threads: many threads read the store while another thread commits a checkpoint.
    #[test]
    fn the_store_is_send_and_sync() {
        fn shared<T: Send + Sync>() {}
        fn sent<T: Send>() {}
        shared::<Store>();
        sent::<Checkpoint>();
        sent::<Committed>();
        sent::<Retired>();
        sent::<ImageReader>();
        sent::<crate::ImageWriter>();
    }
}
