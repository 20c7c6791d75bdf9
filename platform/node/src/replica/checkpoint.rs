//! The checkpoint task: writes applied changes to the checkpoint file, and removes compacted revisions step
//! by step.
//!
//! A checkpoint is written when enough changes have accumulated, enough time has passed, or a compaction is
//! complete. The state is not locked while the file is written. It is locked while the file is shrunk, which
//! happens only if the file is nearly empty. Once a checkpoint is durable, the log entries that it covers may
//! be discarded.
//!
//! The task also moves a large index [into the file](super::paging), and verifies such a file after a start.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_group::catch_up::CompactionDelay;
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

/// While all replicas keep up, a group retains the log entries of this many election timeouts.
pub const RETAINED_TIMEOUTS: u32 = 4;

/// A compaction visits at most this many keys, and removes at most this many records, each time it holds the
/// state's lock.
const COMPACT_STEP: usize = 500;

/// A file that was opened without verification is verified at this many bytes per `CHECK_INTERVAL`.
const VERIFY_STEP_BYTES: u64 = 2 << 20;

/// A group's state file is shrunk only if it has at most this many bytes in use, because the group's clients
/// wait while it is shrunk. A larger file just reuses its free space.
const MAX_SHRUNK_BYTES: u64 = 4 << 20;

/// The minimum number of unused bytes that makes shrinking a group's state file worthwhile.
const MIN_UNUSED_BYTES: u64 = 8 << 20;

/// The progress that a checkpoint saves: the last entry applied, and the last compaction whose removals are
/// complete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) applied: u64,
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
        self.is_index_paged.store(store.is_index_paged(), Ordering::Relaxed);
        self.unsaved.set(store.storage().unsaved_bytes())
    }
}

/// Starts the replica's checkpoint task.
pub fn start(replica: &Arc<Replica>, machine: &Arc<dyn AnyMachine>) {
    machine.write(false, |store| {
        store.storage_mut().set_page_cache(&replica.node.accounts.page_cache);
        replica.count_memory(store);
    });
    let saved = machine.read(Progress::of);
    let mut checkpointer = Checkpointer {
        replica: Arc::clone(replica),
        machine: Arc::clone(machine),
        saved,
        saved_at: Instant::now(),
        is_log_retained: false,
        seen: saved,
        is_polling: false,
        delay: CompactionDelay::default(),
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
    /// True while the log may have entries that were too new to be removed at the last checkpoint.
    is_log_retained: bool,
    /// How far the state had advanced when this task last checked whether a checkpoint is due.
    seen: Progress,
    /// True while the task checks the state every `CHECK_INTERVAL`. False once the state has stopped
    /// changing; the next applied entry then wakes the task.
    is_polling: bool,
    delay: CompactionDelay,
}

impl Checkpointer {
    /// Returns the delay until the next call, or `None` if nothing is left to do.
    fn turn(&mut self) -> Option<Duration> {
        let delay = self.save();
        // A failed replica is verified, too, because damage may be the cause.
        let is_verifying = self.replica.is_index_paged.load(Ordering::Relaxed)
            && !self.replica.is_stopping()
            && self.machine.read(|store| store.storage().verifier()).step(VERIFY_STEP_BYTES);
        if is_verifying { Some(CHECK_INTERVAL) } else { delay }
    }

    /// Returns true if compacted records are kept for now, for the sake of a replica that is away, or is
    /// catching up and may need a further snapshot.
    fn delays_compaction(&mut self) -> bool {
        let Checkpointer { replica, delay, .. } = self;
        replica.is_index_paged.load(Ordering::Relaxed)
            && delay.applies(replica.holds_log() || replica.is_any_replica_away(), replica.node.now_ms())
            && !replica.node.peers.detector().is_disk_full()
    }

    /// Continues any compaction, and writes a checkpoint if one is due. Returns the delay until the next
    /// call, or `None` if everything is saved.
    fn save(&mut self) -> Option<Duration> {
        let is_delayed = self.delays_compaction();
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
        let has_more = is_compacting && !is_delayed && continue_compaction(replica, machine);
        let has_paged = page_if_large(replica, machine);
        let (progress, bytes) = machine.read(|store| (Progress::of(store), weighted_bytes(replica, store)));
        let has_changed = std::mem::replace(&mut self.seen, progress) != progress;
        let has_compacted = progress.compacted != self.saved.compacted;
        let remaining = schedule.max_age.saturating_sub(self.saved_at.elapsed());
        let is_due = bytes >= schedule.max_pending_bytes
            || remaining.is_zero()
            || replica.unsaved_log.is_due()
            || has_compacted && schedule.follows_compactions;
        // Pages change without any progress, when the index moves and during a compaction.
        if progress != self.saved && is_due || has_paged || has_more && bytes >= schedule.max_pending_bytes {
            let applied = checkpoint(replica).ok()?;
            self.saved = Progress { applied, ..progress };
            self.saved_at = Instant::now();
            self.is_log_retained = true;
            if has_compacted && machine.shrinks_file() {
                shrink_if_nearly_empty(replica, machine);
            }
        } else if !has_changed && !has_more {
            self.is_polling = false;
            let saving = (progress != self.saved).then_some(remaining.min(QUIET_INTERVAL));
            return saving.or(is_delayed.then_some(QUIET_INTERVAL)).or_else(|| self.release_log());
        }
        Some(CHECK_INTERVAL)
    }

    /// Reports the last checkpoint again once its entries are old enough to be removed, since an idle group
    /// takes no further one. Returns the delay until then.
    fn release_log(&mut self) -> Option<Duration> {
        if self.is_log_retained && self.replica.holds_log() {
            return Some(QUIET_INTERVAL);
        }
        let timeout = Duration::from_millis(self.replica.node.config.election_timeout_ms);
        let remaining = ((RETAINED_TIMEOUTS + 1) * timeout).checked_sub(self.saved_at.elapsed());
        if remaining.is_none() && std::mem::take(&mut self.is_log_retained) {
            self.replica.orderer().checkpointed(Index(self.saved.applied));
        }
        remaining.filter(|_| self.is_log_retained)
    }
}

/// Returns the size of the pending changes, in which pages of the index count a quarter. Each write with a
/// random key changes a whole page, and a larger checkpoint shares more of the file's inner pages among them.
/// They count fully if the member lacks the memory for that.
fn weighted_bytes(replica: &Replica, state: &State<Store>) -> u64 {
    let store = state.storage();
    let discount = if replica.unsaved.is_nearly_paced() { 0 } else { store.pending_page_bytes() / 4 * 3 };
    store.pending_bytes() - discount
}

/// Runs several steps of a compaction, and releases the state's lock between them. Returns true if the
/// compaction is not finished yet.
fn continue_compaction(replica: &Replica, machine: &Arc<dyn AnyMachine>) -> bool {
    let mut has_more = true;
    let max_pending_bytes = machine.checkpoints().max_pending_bytes;
    for _ in 0..100 {
        std::thread::yield_now();
        let has_room = machine.write(false, |store| {
            has_more = replica.contain(|| store.compact_step(COMPACT_STEP)) == Ok(true);
            !store.is_index_paged() || {
                replica.count_memory(store);
                weighted_bytes(replica, store) < max_pending_bytes
            }
        });
        if !has_more || !has_room {
            break;
        }
    }
    replica.changed.notify_waiters();
    has_more
}

/// Moves the index into the file if it is too large for the memory. Returns true if it has done so.
fn page_if_large(replica: &Replica, machine: &Arc<dyn AnyMachine>) -> bool {
    let is_in_memory = !replica.is_index_paged.load(Ordering::Relaxed);
    let began = Instant::now();
    let has_moved = machine.can_page_index()
        && is_in_memory
        && replica.is_index_too_large()
        && machine.move_index_to_file();
    if has_moved {
        tracing::info!(group = replica.name(), taken = ?began.elapsed(), "the index has moved to the disk");
    }
    has_moved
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
    let files = replica.files_lock.lock();
    let began = Instant::now();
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
        let locked = Instant::now();
        let retired = store.storage_mut().finish_checkpoint(committed);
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
