//! The checkpoint task: writes applied changes to the checkpoint file, and removes compacted revisions step
//! by step.
//!
//! A checkpoint is written when enough changes have accumulated, enough time has passed, or a compaction is
//! complete. The state is not locked while the file is written. It is locked while the file is shrunk, which
//! happens only if the file is nearly empty. Once a checkpoint is durable, the log entries that it covers may
//! be discarded.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::{Meta, Size, State, Storage};
use quorate_protocol::Index;
use quorate_storage::{StorageError, Store};

use super::Replica;
use super::handles::AnyMachine;

/// The conditions under which a checkpoint is due. Each kind of group has its own.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// A checkpoint is due once this many bytes of key-value records are not yet in the group's state file.
    pub max_pending_bytes: u64,
    /// A checkpoint is due once this much time has passed since the last one.
    pub max_age: Duration,
    /// A checkpoint is due after each compaction, because removed records take space until the file is
    /// written.
    pub follows_compactions: bool,
}

impl Schedule {
    pub const DEFAULT: Schedule =
        Schedule { max_pending_bytes: 4 << 20, max_age: Duration::from_secs(5), follows_compactions: true };
}

/// How often to check whether a checkpoint is due, while the state keeps changing.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often to check whether a checkpoint is due, once the state has stopped changing but is not saved yet.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// A compaction visits at most this many keys, and removes at most this many records, each time it holds the
/// state's lock.
const COMPACT_STEP: usize = 500;

/// A group's state file is shrunk only if it has at most this many bytes in use, because the group's clients
/// wait while it is shrunk. A larger file just reuses its free space.
const MAX_SHRUNK_BYTES: u64 = 4 << 20;

/// The minimum number of unused bytes that makes shrinking a group's state file worthwhile.
const MIN_UNUSED_BYTES: u64 = 8 << 20;

/// The progress that a checkpoint saves: the last entry applied, and the last compaction whose removals are
/// complete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    applied: u64,
    compacted: i64,
}

impl Progress {
    fn of(store: &State<Store>) -> Progress {
        Progress::of_meta(store.meta())
    }

    pub(super) fn of_meta(meta: &Meta) -> Progress {
        Progress { applied: meta.applied_index, compacted: meta.finished_compaction }
    }
}

impl Replica {
    /// Counts the memory of the state, whose lock must be held. Returns how long its unsaved changes were at
    /// their limit, if that has just ended.
    pub(super) fn count_memory(&self, store: &State<Store>) -> Option<Duration> {
        let bytes = store.index_bytes(store.storage().saved_records());
        let compacted = store.meta().finished_compaction;
        let stuck_bytes = if compacted == store.revision() { store.deleted_index_bytes() } else { 0 };
        self.index.set(bytes, compacted, stuck_bytes);
        self.unsaved.set(store.storage().unsaved_bytes())
    }
}

/// Starts the replica's checkpoint task.
pub fn start(replica: &Arc<Replica>, machine: &Arc<dyn AnyMachine>) {
    machine.read(|store| replica.count_memory(store));
    let saved = machine.read(Progress::of);
    let mut checkpointer = Checkpointer {
        replica: Arc::clone(replica),
        machine: Arc::clone(machine),
        saved,
        saved_at: Instant::now(),
        seen: saved,
        is_polling: false,
    };
    let meter = Arc::clone(&replica.meter);
    replica
        .checkpointer
        .start(move || meter.measure(1, || checkpointer.turn()).map(|delay| Instant::now() + delay));
}

struct Checkpointer {
    replica: Arc<Replica>,
    machine: Arc<dyn AnyMachine>,
    saved: Progress,
    saved_at: Instant,
    /// How far the state had advanced when this task last checked whether a checkpoint is due.
    seen: Progress,
    /// True while the task checks the state every `CHECK_INTERVAL`. False once the state has stopped
    /// changing; the next applied entry then wakes the task.
    is_polling: bool,
}

impl Checkpointer {
    /// Continues any compaction, and writes a checkpoint if one is due. Returns the delay until the next
    /// call, or `None` if everything is saved.
    fn turn(&mut self) -> Option<Duration> {
        let Checkpointer { replica, machine, .. } = self;
        if replica.is_stopping() || replica.has_failed() || replica.node.stop_signal.has_failed() {
            return None;
        }
        // Resume polling, but wait one interval before the first check: the entry that has woken the task is
        // usually followed by more entries.
        if !std::mem::replace(&mut self.is_polling, true) {
            return Some(CHECK_INTERVAL);
        }
        let schedule = machine.checkpoints();
        let is_compacting = machine.read(|store| store.meta().finished_compaction < store.compact_revision());
        let has_more = is_compacting && continue_compaction(replica, machine);
        let (progress, bytes) = machine.read(|store| (Progress::of(store), store.storage().pending_bytes()));
        let has_changed = std::mem::replace(&mut self.seen, progress) != progress;
        let has_compacted = progress.compacted != self.saved.compacted;
        let remaining = schedule.max_age.saturating_sub(self.saved_at.elapsed());
        let is_due = bytes >= schedule.max_pending_bytes
            || remaining.is_zero()
            || replica.unsaved_log.is_due()
            || has_compacted && schedule.follows_compactions;
        if progress != self.saved && is_due {
            let applied = checkpoint(replica).ok()?;
            self.saved = Progress { applied, ..progress };
            self.saved_at = Instant::now();
            if has_compacted && machine.shrinks_file() {
                shrink_if_nearly_empty(replica, machine);
            }
        } else if !has_changed && !has_more {
            self.is_polling = false;
            return (progress != self.saved).then_some(remaining.min(QUIET_INTERVAL));
        }
        Some(CHECK_INTERVAL)
    }
}

/// Runs several steps of a compaction, and releases the state's lock between them. Returns true if the
/// compaction is not finished yet.
fn continue_compaction(replica: &Replica, machine: &Arc<dyn AnyMachine>) -> bool {
    let has_more = (0..100).all(|_| {
        std::thread::yield_now();
        machine.write(false, |store| replica.contain(|| store.compact_step(COMPACT_STEP)) == Ok(true))
    });
    replica.changed.notify_waiters();
    has_more
}

fn shrink_if_nearly_empty(replica: &Replica, machine: &Arc<dyn AnyMachine>) {
    let Size { total, in_use } = machine.read(|store| store.storage().size());
    // The factor 4 allows for normal overhead: the storage engine's pages may be half empty, and the engine
    // grows the file by doubling its size.
    if in_use <= MAX_SHRUNK_BYTES && total >= 4 * in_use + MIN_UNUSED_BYTES {
        let _files = replica.files_lock.lock();
        machine.write(false, |store| store.storage_mut().shrink());
    }
}

/// Returns true if the state has changed since its last checkpoint.
pub fn has_unsaved_changes(replica: &Replica) -> bool {
    let saved = *replica.checkpointed.lock();
    replica.machine().is_some_and(|machine| machine.read(Progress::of) != saved)
}

/// Writes everything applied so far to the checkpoint file, durably. Returns the index of the last entry that
/// the checkpoint covers, or 0 if the replica has ended.
///
/// # Errors
/// Fails on a disk error, which also stops the member. Fails too if the member or the replica has failed.
pub fn checkpoint(replica: &Replica) -> Result<u64, StorageError> {
    let Some(machine) = replica.machine() else { return Ok(0) };
    let (files, began) = (replica.files_lock.lock(), Instant::now());
    // No checkpoint may be written after a failed one. A failed checkpoint raises the stop signal while it
    // still holds `files_lock`, so this check cannot miss the failure.
    let stop_signal = &replica.node.stop_signal;
    let refusal = |reason: &str| StorageError::Io {
        action: "write to",
        path: replica.files.directory.clone(),
        source: io::Error::other(reason),
    };
    if stop_signal.has_failed() {
        return Err(refusal("the member is stopping after a failure"));
    }
    let begun = machine.write(true, |store| {
        let storage = store.storage_mut();
        let log_bytes = replica.unsaved_log.applied_bytes();
        (!replica.has_failed())
            .then(|| (Instant::now(), log_bytes, storage.pending_bytes(), storage.begin_checkpoint()))
    });
    let (locked, log_bytes, frozen_bytes, checkpoint) =
        begun.ok_or_else(|| refusal("the replica has failed"))?;
    let report = |done| replica.unsaved.set_progress(frozen_bytes, done);
    report(0.0);
    let mut held_up = locked.elapsed();
    let applied = checkpoint.meta().applied_index;
    let committed = checkpoint
        .commit_with_progress(true, &report)
        .inspect_err(|error| stop_signal.fail(error.to_string()))?;
    *replica.checkpointed.lock() = Progress::of_meta(committed.meta());
    let retired = machine.write(false, |store| {
        let (locked, retired) = (Instant::now(), store.storage_mut().finish_checkpoint(committed));
        held_up += replica.count_memory(store).unwrap_or_default() + locked.elapsed();
        replica.unsaved.set_progress(0, 1.0);
        retired
    });
    replica.changed.notify_waiters();
    drop((retired, files));
    replica.node.metrics.backend_commit.observe(held_up.as_secs_f64());
    replica.node.metrics.checkpoint.observe(began.elapsed().as_secs_f64());
    // No lock may be held here: this call may run the core, which may install a snapshot, and installing
    // takes the same locks.
    replica.orderer().checkpointed(Index(applied));
    replica.unsaved_log.set_saved(log_bytes);
    Ok(applied)
}
