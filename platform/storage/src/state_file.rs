//! A store's checkpoint file, on which redb is open only while it is needed.
//!
//! An open redb database takes about 100 KB, and opening and closing it take several fsyncs each. A member
//! may have thousands of groups that hold almost nothing. So the content of a [small](Options::is_small) file
//! is copied into memory, and redb is opened only for a checkpoint, an image or a view.
//!
//! The database is *released* (dropped) only when all its commits are durable. The extra commit that redb
//! normally makes on closing a file is suppressed. That commit would save the state of redb's page allocator,
//! so the checkpoint of a small file saves that state instead.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use quorate_kv::Meta;

use crate::database::{self, Db, Options, Reading};
use crate::error::StorageError;
use crate::layer::Layer;
use crate::layout;
use crate::paced::{Access, Disk, lock};
use crate::tally::Tallies;
use crate::verification::{Marker, Progress};

/// A file of up to this length is first opened in a *dry run*, which writes nothing, to see whether its
/// content is small enough to copy into memory. A longer file is not expected to qualify.
const MAX_DRY_RUN_BYTES: u64 = 2 << 20;

/// How many bytes at the start of the file contain redb's header: one sector.
const HEADER_BYTES: usize = 512;

pub(crate) struct StateFile {
    pub(crate) path: PathBuf,
    pub(crate) options: Options,
    db: Mutex<Option<Arc<Db>>>,
    disk: Arc<Disk>,
    /// `None` if the file is on a simulated disk, without a directory.
    marker: Option<Marker>,
    /// Set while the file is being verified after its opening. Locked while a checkpoint is written.
    pub(crate) verification: Mutex<Option<Progress>>,
}

/// A guard that calls [`StateFile::release`] when dropped. In a struct, declare it after the fields that use
/// redb, so that they are dropped first.
pub(crate) struct ReleaseGuard(pub(crate) Weak<StateFile>);

impl Drop for ReleaseGuard {
    fn drop(&mut self) {
        if let Some(file) = self.0.upgrade() {
            file.release();
        }
    }
}

/// The records and leases of one checkpoint. Either `copy` or `file` has all of them.
#[derive(Default)]
pub(crate) struct Saved {
    pub(crate) copy: Layer,
    file: Option<(Arc<Reading>, Arc<Db>)>,
    pub(crate) tallies: Tallies,
    /// The file's length.
    pub(crate) total: u64,
}

impl Saved {
    /// Returns the last checkpoint of `db`. If `is_copied` is true, the content is copied into memory, and
    /// the result holds no reference to `db`.
    pub(crate) fn of(db: &Arc<Db>, is_copied: bool) -> Result<Saved, StorageError> {
        let reading = db.reading()?;
        let mut saved = Saved { tallies: reading.tallies, total: reading.total, ..Saved::default() };
        if !is_copied {
            return Ok(Saved { file: Some((reading, Arc::clone(db))), ..saved });
        }
        reading.verify(&db.path)?;
        for item in reading.range(&db.path, layout::FIRST)? {
            let (revision, record) = item?;
            saved.copy.insert(revision, record);
        }
        saved.copy.leases.extend(reading.leases(&db.path)?.into_iter().map(|(id, ttl)| (id, Some(ttl))));
        Ok(saved)
    }

    pub(crate) fn reading(&self) -> Option<&Reading> {
        self.file.as_ref().map(|(reading, _)| &**reading)
    }
}

impl StateFile {
    pub(crate) fn new(path: &Path, disk: Arc<Disk>, marker: Option<Marker>, options: &Options) -> StateFile {
        let (db, verification) = Default::default();
        StateFile { path: path.to_owned(), options: *options, db, disk, marker, verification }
    }

    /// Lets the next start skip the verification of a file with a paged index.
    pub(crate) fn allow_later_verification(&self) {
        self.marker.iter().for_each(Marker::create);
    }

    /// Makes the next start verify the whole file.
    pub(crate) fn require_verification(&self) {
        self.marker.iter().for_each(Marker::remove);
    }

    pub(crate) fn or_fatal<T>(&self, result: Result<T, StorageError>) -> T {
        result.unwrap_or_else(|error| {
            self.require_verification();
            (self.options.fatal)(error)
        })
    }

    /// Reads the last checkpoint, and makes sure that it is durable. With `may_be_blank`, a disk without a
    /// state gets an empty one.
    pub(crate) fn load(&self, may_be_blank: bool) -> Result<(Saved, Meta), StorageError> {
        let failed = |error| StorageError::io("open", &self.path, error);
        let disk = &self.disk.0;
        let len = disk.len().map_err(failed)?;
        if len == 0 && !may_be_blank {
            return Err(StorageError::damaged(&self.path, "it is empty"));
        }
        // Ignore an error of the dry run (`copy_if_small`): the regular open below reports the cause.
        if len <= MAX_DRY_RUN_BYTES
            && let Ok(Some(loaded)) = self.copy_if_small()
        {
            // Write redb's header again, and sync it. The previous process may have ended before its last
            // sync, or because that sync failed. The header is then only in the page cache, and may be marked
            // as clean, so a sync alone would skip it.
            let mut header = [0; HEADER_BYTES];
            disk.read(0, &mut header).map_err(failed)?;
            disk.write(0, &header).and_then(|()| disk.sync_data()).map_err(failed)?;
            return Ok(loaded);
        }
        if self.marker.as_ref().is_some_and(Marker::exists) {
            // The regular open below verifies the file, and so decides whether an error is damage.
            match database::guarded(&self.path, || self.open_unverified()) {
                Ok(Some(loaded)) => return Ok(loaded),
                Ok(None) | Err(_) => self.require_verification(),
            }
        }
        let db = self.open(Access::Write, self.options.verify && len > 0)?;
        // Test for missing tables, not for an empty file: a crash may have come after redb set up a new file,
        // but before the tables were created.
        match may_be_blank && db.is_blank()? {
            true => db.initialise()?,
            false => db.check_format()?,
        }
        let reading = db.reading()?;
        if self.options.verify {
            reading.verify(&self.path)?;
            if reading.tallies.has_pages() {
                self.allow_later_verification();
            }
        }
        Ok((Saved::of(lock(&self.db).insert(db), false)?, reading.meta.clone()))
    }

    /// Opens a file with a paged index, and verifies only the summaries. Returns `None` for another file.
    fn open_unverified(&self) -> Result<Option<(Saved, Meta)>, StorageError> {
        let db = self.open(Access::Write, false)?;
        let check = || {
            db.check_format()?;
            let reading = db.reading()?;
            reading.verify_summaries(&self.path)?;
            Ok(reading.tallies.has_pages().then(|| reading.meta.clone()))
        };
        // Unless it is fenced, redb commits to a file when it closes it.
        let checked = database::guarded(&self.path, check);
        let Ok(Some(meta)) = checked else {
            db.file.fence();
            return checked.map(|_| None);
        };
        *lock(&self.verification) = self.options.verify.then(Progress::default);
        Ok(Some((Saved::of(lock(&self.db).insert(db), false)?, meta)))
    }

    /// Lets redb verify the file without changing it, and returns its content if that is small.
    fn copy_if_small(&self) -> Result<Option<(Saved, Meta)>, StorageError> {
        let db = self.open(Access::DryRun, true)?;
        db.file.fence();
        db.check_format()?;
        let reading = db.reading()?;
        match self.options.is_small(&reading.tallies) {
            true => Ok(Some((Saved::of(&db, true)?, reading.meta.clone()))),
            false => Ok(None),
        }
    }

    fn open(&self, access: Access, verify: bool) -> Result<Arc<Db>, StorageError> {
        Db::open(&self.path, Arc::clone(&self.disk), access, &Options { verify, ..self.options })
            .map(Arc::new)
    }

    /// Returns the database, which is opened if necessary.
    pub(crate) fn db(&self) -> Result<Arc<Db>, StorageError> {
        let mut slot = lock(&self.db);
        let db = slot.take().map_or_else(|| self.reopen(), Ok)?;
        Ok(Arc::clone(slot.insert(db)))
    }

    /// Like [`StateFile::db`], for a reader that needs a state which agrees with its applied index.
    pub(crate) fn whole_db(&self) -> Result<Arc<Db>, StorageError> {
        Some(self.db()?)
            .filter(|db| !db.is_partial())
            .ok_or_else(|| StorageError::partial("read", &self.path))
    }

    fn reopen(&self) -> Result<Arc<Db>, StorageError> {
        database::guarded(&self.path, || {
            // redb trusts the allocator state that is saved in the file. If that state was damaged while redb
            // was closed, redb would overwrite pages that are in use. So verify the file first, in a dry run,
            // which avoids the fsyncs of a repair.
            if self.options.verify {
                self.open(Access::DryRun, true)?.file.fence();
            }
            self.open(Access::Write, false)
        })
    }

    /// Drops the open redb database, unless it is in use. `db` reopens it when it is needed again.
    pub(crate) fn release(&self) {
        let mut slot = lock(&self.db);
        if let Some(db) = slot.take_if(|db| Arc::get_mut(db).is_some()) {
            db.file.fence();
        }
    }

    /// Compacts the file, unless anything but `saved` uses it.
    pub(crate) fn shrink(&self, saved: &mut Saved) -> Result<(), StorageError> {
        // The lock keeps other threads from releasing redb, which may have commits that are not durable.
        let mut slot = lock(&self.db);
        let db = slot.take().map_or_else(|| self.reopen(), Ok)?;
        let db = slot.insert(db);
        if db.is_partial() {
            return Ok(());
        }
        // redb can move pages only while the file has no readers.
        let is_copied = saved.file.take().is_none();
        if let Some(db) = Arc::get_mut(db) {
            db.compact()?;
        }
        *saved = Saved::of(db, is_copied)?;
        drop(slot);
        self.release();
        Ok(())
    }
}
