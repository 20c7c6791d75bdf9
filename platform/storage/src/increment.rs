//! Applies an [incremental image](crate::image) to a state that is in use.
//!
//! The changes can exceed the memory, so they are written in several checkpoints. Only the last is durable,
//! and only it has the new applied index. After a crash or an error, the file has the state from before.

use std::fs::File;

use quorate_kv::{Position, Record, Revision, State};
use quorate_protocol::codec::Malformed;

use crate::database::{self, Db, Options};
use crate::error::StorageError;
use crate::image_file::Image;
use crate::layout;
use crate::paced::Access;
use crate::store::Store;

/// About this many records are added each time that the state is locked.
const BATCH_RECORDS: usize = 64;

/// Changes are written to the file once they take this much memory.
const MAX_PENDING_BYTES: u64 = 8 << 20;

/// Calls its argument with exclusive access to a state.
pub type LockState<'a> = dyn FnMut(&mut dyn FnMut(&mut State<Store>)) + 'a;

fn with<T>(lock: &mut LockState<'_>, work: impl FnOnce(&mut State<Store>) -> T) -> T {
    let mut work = Some(work);
    let mut result = None;
    lock(&mut |state| result = work.take().map(|work| work(state)));
    result.expect("it is called once")
}

/// Writes a checkpoint, without holding the lock meanwhile.
fn checkpoint(lock: &mut LockState<'_>, durable: bool) -> Result<(), StorageError> {
    let committed = with(lock, |state| state.storage_mut().begin_checkpoint()).commit(durable)?;
    drop(with(lock, |state| state.storage_mut().finish_checkpoint(committed)));
    Ok(())
}

impl Image {
    /// Brings a state up to date with this incremental image, durably, and deletes the image. Readers of the
    /// state see it advance by whole revisions. The caller must neither apply commands nor write checkpoints
    /// meanwhile.
    ///
    /// # Errors
    /// Fails if the state [cannot catch up](State::can_catch_up) with this image, and on a disk error. The
    /// process must then end. If the state has changed, its store takes no durable checkpoint any more.
    pub fn apply_to(&self, lock: &mut LockState<'_>, options: &Options) -> Result<(), StorageError> {
        if self.base.is_none() || !with(lock, |state| self.fits(state)) {
            let source = Malformed("image: it does not continue this state").into();
            return Err(StorageError::Image { path: self.path.clone(), source });
        }
        let path = &self.path;
        let disk = database::locked(path, "open", File::options().read(true).write(true).open(path))?;
        let db = Db::open(path, disk, Access::Write, options)?;
        let reading = db.reading()?;
        reading.verify(path)?;
        with(lock, |state| state.storage_mut().set_partial(true));
        let mut batch: Vec<(Revision, Record)> = Vec::new();
        for item in reading.range(path, layout::FIRST)? {
            let (revision, record) = item?;
            if batch.len() >= BATCH_RECORDS && revision.sub == 0 {
                let pending_bytes = with(lock, |state| {
                    state.catch_up(batch.drain(..));
                    state.storage().pending_bytes()
                });
                if pending_bytes >= MAX_PENDING_BYTES {
                    checkpoint(lock, false)?;
                }
            }
            batch.push((revision, record));
        }
        let leases = reading.leases(path)?;
        with(lock, |state| {
            state.catch_up(batch);
            state.finish_catch_up(self.meta.clone(), leases);
            state.storage_mut().set_partial(false);
        });
        checkpoint(lock, true)?;
        drop((reading, db));
        // If this fails, the next start deletes the file.
        _ = self.clone().discard();
        Ok(())
    }

    /// Returns true if this image is complete, or has all that `state` lacks.
    pub fn fits(&self, state: &State<Store>) -> bool {
        self.base.is_none_or(|base| state.can_catch_up(base, Position::of(&self.meta)))
    }
}
