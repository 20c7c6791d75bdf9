//! Verifies a file with a paged index after it has been opened, because it is too large to be read first.
//!
//! The file `VERIFY-LATER` beside the state lets a start skip the verification. A thread that finds damage
//! removes that marker and ends the process. The next start then verifies everything before it opens the
//! state, and reports the damage in the usual way. Until then, no damaged record or page is returned, since
//! each has its own checksum.
//!
//! redb has no way to verify its own pages on an open file. So its map of free space is trusted, and damage
//! there shows only once a record or a page has been overwritten.
//!
//! Each step reads the newest checkpoint. A reader that kept one checkpoint for the whole time would make the
//! file grow by everything that is written meanwhile.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::database::{self, Reading};
use crate::error::StorageError;
use crate::layout;
use crate::paced::lock;
use crate::state_file::StateFile;
use crate::tally::{Kind, Tally};

/// The file that lets the state in its directory be opened without verifying it first.
#[derive(Debug)]
pub(crate) struct Marker(PathBuf);

impl Marker {
    pub(crate) fn of(dir: &Path) -> Marker {
        Marker(dir.join("VERIFY-LATER"))
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// A failure only makes the next start slower.
    pub(crate) fn create(&self) {
        _ = crate::private::file().create(true).open(&self.0);
    }

    /// After a failure, the next process finds the same damage and tries again.
    pub(crate) fn remove(&self) {
        _ = fs::remove_file(&self.0);
    }
}

/// Makes the next opening of the state in `dir` verify all of it first.
pub fn require_verification(dir: &Path) {
    Marker::of(dir).remove();
}

thread_local! {
    /// The file with pages to which this thread is writing a checkpoint.
    static WRITTEN: RefCell<Option<Arc<StateFile>>> = const { RefCell::new(None) };
}

/// Runs a write to a file that may be unverified. redb can panic on damage, which becomes an error.
pub(crate) fn guard_write<T>(
    file: &Arc<StateFile>,
    write: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    WRITTEN.set(Some(Arc::clone(file)));
    let written = database::guarded(&file.path, write);
    WRITTEN.set(None);
    if written.as_ref().is_err_and(StorageError::is_damage) {
        file.require_verification();
    }
    written
}

/// A panic hook must call this. While a write unwinds, redb can panic again, which aborts the process. The
/// next start would then skip the verification, and abort at the same place.
pub fn before_unwinding() {
    WRITTEN.with_borrow(|file| file.iter().for_each(|file| file.require_verification()));
}

/// How far a verification has come. The records are first.
#[derive(Debug)]
pub(crate) enum Progress {
    /// `seen` is the tally of the records before the key `next`.
    Records {
        next: u128,
        seen: Tally,
    },
    Pages {
        next: u64,
    },
}

impl Default for Progress {
    fn default() -> Self {
        Progress::Records { next: 0, seen: Tally::default() }
    }
}

impl Progress {
    /// Takes note that a checkpoint removes a record. Added records need no note, because they come last.
    pub(crate) fn forget(&mut self, key: u128, value: &[u8]) {
        if let Progress::Records { next, seen } = self
            && key < *next
        {
            seen.remove(Kind::Record, key, layout::seal_of(value), layout::stored_bytes(value));
        }
    }

    /// Verifies about `bytes`. Returns `None` when all is done.
    pub(crate) fn step(
        self,
        reading: &Reading,
        path: &Path,
        bytes: u64,
    ) -> Result<Option<Self>, StorageError> {
        match (self, &reading.pages) {
            (Progress::Records { next, mut seen }, _) => {
                if let Some(next) = reading.verify_records(path, next, bytes, &mut seen)? {
                    return Ok(Some(Progress::Records { next, seen }));
                }
                reading.verify_complete(path, seen)?;
                Ok(Some(Progress::Pages { next: 0 }))
            }
            (Progress::Pages { next }, Some(pages)) => {
                let mut read = 0;
                let mut last = next;
                pages.each_summary(path, next, &mut Tally::default(), |page, _| {
                    (read, last) = (read + pages.content(path, page)?.len() as u64, page.id);
                    Ok(read < bytes)
                })?;
                Ok((read >= bytes).then_some(Progress::Pages { next: last + 1 }))
            }
            (Progress::Pages { .. }, None) => Ok(None),
        }
    }
}

/// Continues the verification of a store, without a lock on it. Made by
/// [`Store::verifier`](crate::Store::verifier).
pub struct Verifier(pub(crate) Arc<StateFile>);

impl Verifier {
    /// Verifies about `bytes` of the file, and returns true if more is left. It waits for a checkpoint that
    /// is being written. Damage and disk errors are [fatal](crate::Options::fatal).
    pub fn step(&self, bytes: u64) -> bool {
        let file = &self.0;
        let mut slot = lock(&file.verification);
        let Some(progress) = slot.take() else { return false };
        let step = || progress.step(&*file.db()?.reading()?, &file.path, bytes.max(1));
        *slot = file.or_fatal(database::guarded(&file.path, step));
        slot.is_some()
    }
}
