//! `Store`, the storage on disk that the state machine reads and writes.
//!
//! The checkpoint file can exist in several versions, called generations. `Store` opens the current
//! generation first, and only then deletes the others.

mod paging;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use quorate_kv::{LeaseId, Meta, PageStore, Record, Revision, Size, Storage, VisitHead};
use quorate_page_cache::{Owner, PageCache};

use crate::backend::StorageBackend;
use crate::checkpoint::{Checkpoint, Committed, Retired};
use crate::database::{self, Db, Options, Reading};
use crate::error::StorageError;
use crate::generation;
use crate::image_file::{Image, ImageReader};
use crate::layer::Layer;
use crate::layout;
use crate::paced::Disk;
use crate::state_file::{ReleaseGuard, Saved, StateFile};
use crate::verification::{Marker, Verifier};

/// Holds records, leases and metadata. Recent changes are in memory, and take precedence over the file. See
/// the crate's documentation.
pub struct Store {
    pending: Layer,
    /// The changes that an unfinished checkpoint has frozen.
    frozen: Option<Arc<Layer>>,
    saved: Saved,
    file: Arc<StateFile>,
    meta: Meta,
    /// The greatest revision that may be in `frozen` or the checkpoint file; later revisions are in `pending`
    /// only.
    below: Option<Revision>,
    page_cache: Option<(Arc<PageCache>, Owner)>,
    /// True while the store has only a part of an incremental image.
    is_partial: bool,
}

/// A read-only view of the state as of one checkpoint, returned by [`Store::view`].
pub struct View {
    db: Arc<Db>,
    reading: Arc<Reading>,
    _release: ReleaseGuard,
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
        let all = self.reading.range(&self.db.path, layout::FIRST)?;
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
    /// the generation that it replaces. All others are kept, because they may belong to images that are still
    /// arriving or await their installation.
    ///
    /// # Errors
    /// Returns a [`StorageError`] if any of these steps fails. After [`StorageError::Missing`], nothing has
    /// changed.
    pub fn install(dir: &Path, image: &Image, options: &Options) -> Result<Store, StorageError> {
        // If the name is unreadable, the next `open` deletes that generation.
        let previous = generation::current(dir).ok().flatten().filter(|it| *it != image.generation);
        generation::activate(dir, image.generation)?;
        let store = Store::open_generation(dir, image.generation, options)?;
        if let Some(previous) = previous {
            generation::remove(&generation::path(dir, previous))?;
        }
        Ok(store)
    }

    fn open_generation(dir: &Path, generation: u64, options: &Options) -> Result<Store, StorageError> {
        let path = generation::path(dir, generation);
        if !path.try_exists().map_err(|error| StorageError::io("open", &path, error))? {
            return Err(StorageError::Missing { current: generation::current_path(dir), path });
        }
        let disk = database::locked(&path, "open", File::options().read(true).write(true).open(&path))?;
        Store::over(StateFile::new(&path, disk, Some(Marker::of(dir)), options), false)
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
        Store::over(StateFile::new(Path::new(name), Arc::new(Disk(Box::new(backend))), None, options), true)
    }

    fn over(file: StateFile, may_be_blank: bool) -> Result<Store, StorageError> {
        let file = Arc::new(file);
        database::guarded(&file.path, || {
            let (saved, meta) = file.load(may_be_blank)?;
            let below = saved.reading().map_or(Ok(saved.copy.last()), |reading| reading.last(&file.path))?;
            let pending = Layer::default();
            let file = Arc::clone(&file);
            Ok(Store { pending, frozen: None, saved, file, meta, below, page_cache: None, is_partial: false })
        })
    }

    pub fn path(&self) -> &Path {
        &self.file.path
    }

    /// Returns the size of the records and pages written since the last `begin_checkpoint`. The host uses
    /// this size to decide when a checkpoint is due.
    pub fn pending_bytes(&self) -> u64 {
        self.pending.all_bytes()
    }

    /// Returns the size of the records and pages that are not in the checkpoint file yet, including those
    /// being written.
    pub fn unsaved_bytes(&self) -> u64 {
        self.pending.all_bytes() + self.frozen.as_deref().map_or(0, Layer::all_bytes)
    }

    /// Returns the number of records at the last checkpoint.
    pub fn saved_records(&self) -> u64 {
        self.saved.tallies.data.records
    }

    /// Returns the handle with which the host verifies a file that was opened without verification.
    pub fn verifier(&self) -> Verifier {
        Verifier(Arc::clone(&self.file))
    }

    pub(crate) fn set_partial(&mut self, is_partial: bool) {
        self.is_partial = is_partial;
    }

    /// Begins a checkpoint by freezing the changes made so far, so that they can be written to the file. They
    /// remain readable; later changes are collected separately.
    ///
    /// # Panics
    /// Panics if the previous checkpoint is not finished.
    pub fn begin_checkpoint(&mut self) -> Checkpoint {
        assert!(self.frozen.is_none(), "one checkpoint at a time: finish the one before");
        let layer = Arc::new(std::mem::take(&mut self.pending));
        self.below = self.below.max(layer.last());
        self.frozen = Some(Arc::clone(&layer));
        let file = Arc::clone(&self.file);
        let meta = self.meta.clone();
        Checkpoint { file, meta, layer, tallies: self.saved.tallies, is_partial: self.is_partial }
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
        let saved = std::mem::replace(&mut self.saved, done.saved);
        Retired { _layer: self.frozen.take(), _saved: saved, _release: self.release_guard() }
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
        if self.frozen.is_none() {
            let result = self.file.shrink(&mut self.saved);
            self.or_fatal(result);
        }
    }

    /// Returns a reader of the last committed checkpoint. The reader needs no lock, and sees no later
    /// changes. While it exists, the file cannot reuse the pages of that checkpoint.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn image(&self) -> Result<ImageReader, StorageError> {
        ImageReader::new(self.file.whole_db()?, self.release_guard())
    }

    /// Returns a view of the state as of the last committed checkpoint. The view can be read repeatedly,
    /// never changes, and needs no lock. While it exists, the file cannot reuse the pages of that checkpoint.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn view(&self) -> Result<View, StorageError> {
        let db = self.file.whole_db()?;
        Ok(View { reading: db.reading()?, db, _release: self.release_guard() })
    }

    fn release_guard(&self) -> ReleaseGuard {
        ReleaseGuard(Arc::downgrade(&self.file))
    }

    fn or_fatal<T>(&self, result: Result<T, StorageError>) -> T {
        self.file.or_fatal(result)
    }

    /// Returns the in-memory layers, newest first.
    fn layers(&self) -> impl DoubleEndedIterator<Item = &Layer> {
        [Some(&self.pending), self.frozen.as_deref(), Some(&self.saved.copy)].into_iter().flatten()
    }

    /// Looks up a record in memory. Returns `Some(None)` if it is marked as removed, and `None` if the caller
    /// must look in the file.
    fn in_memory(&self, revision: Revision) -> Option<Option<&Record>> {
        self.layers().find_map(|layer| layer.get(revision))
    }

    /// Returns true if a record of the last checkpoint has been removed since.
    fn is_removed(&self, revision: Revision) -> bool {
        self.layers().any(|layer| layer.removed.contains(&revision))
    }

    /// Returns the records in memory from `from` on, ascending. They come after every record of the file that
    /// has not been removed.
    fn range_in_memory(&self, from: Revision) -> impl Iterator<Item = (Revision, &Record)> {
        let copied = self.saved.copy.range(from).filter(|(revision, _)| !self.is_removed(*revision));
        let frozen = self.frozen.iter().flat_map(move |layer| layer.range(from));
        let frozen = frozen.filter(|(revision, _)| !self.pending.removed.contains(revision));
        copied.chain(frozen).chain(self.pending.range(from))
    }
}

impl Storage for Store {
    fn get(&self, revision: Revision) -> Option<Record> {
        if let Some(found) = self.in_memory(revision) {
            return found.cloned();
        }
        let reading = self.saved.reading()?;
        if reading.pages.is_none() {
            return self.or_fatal(reading.get(self.path(), revision));
        }
        // The file may be unverified, and the state machine asks only for records that are in its index.
        let get =
            || reading.get(self.path(), revision)?.ok_or_else(|| StorageError::record(self.path(), revision));
        Some(self.or_fatal(database::guarded(self.path(), get)))
    }

    fn get_many(&self, revisions: &[Revision], visit: &mut dyn FnMut(usize, Record)) {
        let mut at = 0;
        // Records of consecutive transactions are probably adjacent, so one search finds them all.
        for run in revisions.chunk_by(|one, next| one.main.abs_diff(next.main) <= 1) {
            let end = at + run.len();
            if run.len() > 2 {
                self.scan(run[0], &mut |revision, record| {
                    let is_wanted = revision == revisions[at];
                    if is_wanted {
                        visit(at, record);
                        at += 1;
                    }
                    is_wanted && at < end
                });
            }
            for revision in &revisions[at..end] {
                if let Some(record) = self.get(*revision) {
                    visit(at, record);
                }
                at += 1;
            }
        }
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
        if let Some(reading) = self.saved.reading().filter(|_| Some(from) <= self.below) {
            let mut range = self.or_fatal(reading.guarded(self.path(), || reading.range(self.path(), from)));
            while let Some((revision, record)) =
                self.or_fatal(reading.guarded(self.path(), || range.next().transpose()))
            {
                if !self.is_removed(revision) && !visit(revision, record) {
                    return;
                }
            }
        }
        self.range_in_memory(from).all(|(revision, record)| visit(revision, record.clone()));
    }

    fn scan_heads(&self, visit: &mut VisitHead) {
        if let Some(reading) = self.saved.reading() {
            self.or_fatal(reading.each(self.path(), |revision, fields| {
                if !self.is_removed(revision) {
                    let head = fields.numbers.map(|[created, _, version, lease]| (created, version, lease));
                    visit(revision, fields.key, head);
                }
            }));
        }
        for (revision, record) in self.range_in_memory(layout::FIRST) {
            match record {
                Record::Put(kv) => visit(revision, &kv.key, Some((kv.create_revision, kv.version, kv.lease))),
                Record::Tombstone { key } => visit(revision, key, None),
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
        let file = self.saved.reading().into_iter().flat_map(|file| self.or_fatal(file.leases(self.path())));
        let mut all: BTreeMap<_, _> = file.map(|(id, ttl)| (id, Some(ttl))).collect();
        self.layers().rev().for_each(|layer| all.extend(&layer.leases));
        all.into_iter().filter_map(|(id, ttl)| Some((id, ttl?))).collect()
    }

    fn meta(&self) -> Meta {
        self.meta.clone()
    }

    fn set_meta(&mut self, meta: &Meta) {
        self.meta.clone_from(meta);
    }

    fn set_applied(&mut self, meta: &Meta) {
        self.meta.applied_index = meta.applied_index;
        self.meta.applied_ballot = meta.applied_ballot;
        self.meta.revision = meta.revision;
    }

    fn size(&self) -> Size {
        let unsaved = self.pending.bytes + self.frozen.as_ref().map_or(0, |layer| layer.bytes);
        let saved = self.saved.tallies.data.in_use + self.saved.tallies.pages.in_use;
        Size { total: self.saved.total, in_use: saved + unsaved }
    }

    fn pages(&self) -> Option<&dyn PageStore> {
        Some(self)
    }

    fn pages_mut(&mut self) -> Option<&mut dyn PageStore> {
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
