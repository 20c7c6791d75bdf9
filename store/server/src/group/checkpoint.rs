//! The checkpoint thread: writes what has been applied to the state's file, and advances compactions.
//!
//! A checkpoint is written when enough has gathered, enough time has passed, or a compaction is complete. Writing it needs no
//! lock on the state. Once it is durable, the log may be shortened.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_protocol::Index;
use quorate_storage::StorageError;

use super::Group;

/// Bytes of records not yet in the file that make a checkpoint due.
const MAX_PENDING_BYTES: u64 = 8 << 20;

/// The age of the last checkpoint that makes another one due.
const MAX_PENDING_AGE: Duration = Duration::from_secs(5);

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Index steps of a compaction under one hold of the state's lock.
const COMPACT_STEP: usize = 500;

/// What a checkpoint has to save: the last entry applied, and the last compaction whose removals are complete.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Progress {
    applied: u64,
    compacted: i64,
}

impl Progress {
    fn of(group: &Group) -> Progress {
        let state = group.state.read();
        let meta = state.meta();
        Progress { applied: meta.applied_index, compacted: meta.finished_compaction }
    }
}

/// Run until the node stops.
pub fn run(group: &Arc<Group>) {
    let (mut saved, mut last) = (Progress::of(group), Instant::now());
    let has_ended = || group.is_stopping() || group.node.stop_signal.has_failed();
    // The last life may have left a compaction unfinished.
    let mut has_more = true;
    while !has_ended() {
        let is_saved = || group.applied.load(Ordering::SeqCst) == saved.applied;
        group.checkpointer.wait_while(|| is_saved() && !has_more && !has_ended());
        std::thread::sleep(CHECK_INTERVAL);
        has_more = group.state.write().compact_step(COMPACT_STEP) && continue_compaction(group);
        let (progress, bytes) = (Progress::of(group), group.state.read().storage().pending_bytes());
        // What a compaction has removed takes space until the file is written.
        let is_due = bytes >= MAX_PENDING_BYTES
            || last.elapsed() >= MAX_PENDING_AGE
            || progress.compacted != saved.compacted;
        if progress != saved && is_due {
            match checkpoint(group) {
                Ok(applied) => (saved, last) = (Progress { applied, ..progress }, Instant::now()),
                Err(error) => return group.node.stop_signal.fail(error.to_string()),
            }
            // The last entry in it may be a compaction, which has yet to begin.
            has_more = true;
        }
    }
}

/// Several steps of a compaction, with the lock released in between. Returns true if there are more.
fn continue_compaction(group: &Group) -> bool {
    for _ in 0..100 {
        if !group.state.write().compact_step(COMPACT_STEP) {
            return false;
        }
        std::thread::yield_now();
    }
    true
}

/// Write everything applied so far to the state's file, durably. Returns the index of the last entry in it.
///
/// # Errors
/// The disk's; the node must end.
pub fn checkpoint(group: &Group) -> Result<u64, StorageError> {
    let applied = write(group)?;
    // Without any lock held: the core may be about to replace the state's files.
    group.consensus().checkpointed(Index(applied));
    Ok(applied)
}

fn write(group: &Group) -> Result<u64, StorageError> {
    let _files = group.files_lock.lock();
    let began = Instant::now();
    let mut state = group.state.write();
    let locked = Instant::now();
    state.save();
    let checkpoint = state.storage_mut().begin_checkpoint();
    drop(state);
    let mut held_up = locked.elapsed();
    let applied = checkpoint.meta().applied_index;
    let committed = checkpoint.commit(true)?;
    let mut state = group.state.write();
    let locked = Instant::now();
    let retired = state.storage_mut().finish_checkpoint(committed);
    let waited = group.capacity.set_unsaved(state.storage().unsaved_bytes());
    drop(state);
    held_up += locked.elapsed() + waited.unwrap_or_default();
    drop(retired);
    let metrics = &group.node.metrics;
    metrics.backend_commit.observe(held_up.as_secs_f64());
    metrics.checkpoint.observe(began.elapsed().as_secs_f64());
    Ok(applied)
}
