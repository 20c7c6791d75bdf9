//! Whether a write may be proposed: the quota of the store, and the alarms (`docs/etcd.md`, Maintenance).
//!
//! What counts against the quota is the size of the store after the last entry applied, and what this member has proposed
//! since. Other members' proposals count once they are applied.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_kv::{AlarmKind, Command, Load, Op, Record, State, Storage, Txn};
use quorate_storage::Store;
use tokio::sync::Notify;

/// Bytes of changes in memory only above which writes wait for a checkpoint. Without that, clients that write faster than the
/// disk takes checkpoints would fill the memory.
const MAX_UNSAVED_BYTES: u64 = 128 << 20;

/// What a record takes beside its key and value, and what a lease takes, about.
const OVERHEAD_BYTES: u64 = 64;

/// The least size that clients are told. They divide by it, and an empty store is not nothing.
const MIN_SHOWN_BYTES: u64 = 4096;

/// The size of the data as clients and alerts see it, in bytes.
pub fn shown_bytes(state: &State<Store>) -> i64 {
    state.storage().size().in_use.max(MIN_SHOWN_BYTES) as i64
}

#[derive(Debug)]
pub struct Capacity {
    /// In bytes; `u64::MAX` for none.
    quota: AtomicU64,
    /// The size of the store as applied.
    in_use: AtomicU64,
    /// What is not in the state's file yet.
    unsaved: AtomicU64,
    /// Since when writes wait for a checkpoint.
    behind_since: Mutex<Option<Instant>>,
    /// Some member has raised `NOSPACE`.
    is_full: AtomicBool,
    /// Some member has raised `CORRUPT`.
    is_corrupt: AtomicBool,
    /// Something was refused, and no alarm says so yet.
    is_refusing: AtomicBool,
    /// The largest request that was refused since the last alarm has ended, in bytes.
    refused: AtomicU64,
    /// Signals that the quota is reached, or that something was refused for it.
    pub exhausted: Notify,
}

impl Capacity {
    /// `quota`: in bytes, if there is one.
    pub fn new(quota: Option<u64>, state: &State<Store>) -> Self {
        let capacity = Capacity {
            quota: quota.unwrap_or(u64::MAX).into(),
            in_use: 0.into(),
            unsaved: 0.into(),
            behind_since: Mutex::default(),
            is_full: false.into(),
            is_corrupt: false.into(),
            is_refusing: false.into(),
            refused: 0.into(),
            exhausted: Notify::new(),
        };
        capacity.update(state);
        capacity
    }

    pub fn set_quota(&self, quota: Option<u64>) {
        self.quota.store(quota.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.exhausted.notify_one();
    }

    /// In bytes, if there is one.
    pub fn quota(&self) -> Option<u64> {
        Some(self.limit()).filter(|&bytes| bytes != u64::MAX)
    }

    fn limit(&self) -> u64 {
        self.quota.load(Ordering::Relaxed)
    }

    /// The state has changed. Call it with the state's lock held.
    pub fn update(&self, state: &State<Store>) {
        self.update_alarms(state);
        self.set_unsaved(state.storage().unsaved_bytes());
        self.set_in_use(state.storage().size().in_use);
    }

    pub fn update_alarms(&self, state: &State<Store>) {
        let maintenance = state.meta().maintenance.as_deref();
        let has = |kind| maintenance.is_some_and(|all| all.alarms.keys().any(|alarm| alarm.kind == kind));
        let is_full = has(AlarmKind::NoSpace);
        if self.is_full.swap(is_full, Ordering::Relaxed) != is_full {
            if !is_full {
                self.refused.store(0, Ordering::Relaxed);
            }
            self.exhausted.notify_one();
        }
        self.is_corrupt.store(has(AlarmKind::Corrupt), Ordering::Relaxed);
    }

    pub fn in_use(&self) -> u64 {
        self.in_use.load(Ordering::Relaxed)
    }

    pub fn set_in_use(&self, bytes: u64) {
        let before = self.in_use.swap(bytes, Ordering::Relaxed);
        let quota = self.limit();
        if bytes >= quota && before < quota {
            self.exhausted.notify_one();
        }
    }

    /// Check that a command may be proposed. Returns what it will take of the quota. `proposed`: the same of what is
    /// proposed already.
    ///
    /// # Errors
    /// [`ApiError::NoSpace`] and [`ApiError::Corrupt`].
    pub fn check(&self, command: &Command, proposed: u64) -> Result<u64, ApiError> {
        if self.is_corrupt() && changes_data(command) {
            return Err(ApiError::Corrupt);
        }
        let bytes = growth(command);
        if bytes == 0 {
            return Ok(0);
        }
        let (is_full, limit) = (self.is_full(), self.limit());
        if !is_full && self.in_use.load(Ordering::Relaxed).saturating_add(proposed + bytes) <= limit {
            return Ok(bytes);
        }
        // Whatever is deleted, a larger one has no room: an alarm would stop all others for nothing.
        if bytes <= limit {
            self.refused.fetch_max(bytes, Ordering::Relaxed);
            if !is_full && !self.is_refusing.swap(true, Ordering::Relaxed) {
                self.exhausted.notify_one();
            }
        }
        Err(ApiError::NoSpace)
    }

    /// Returns true if something was refused for which there is no alarm yet.
    pub fn is_refusing(&self) -> bool {
        self.is_refusing.load(Ordering::Relaxed)
    }

    /// There is an alarm now.
    pub fn set_raised(&self) {
        self.is_refusing.store(false, Ordering::Relaxed);
    }

    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    pub fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Relaxed)
    }

    /// Returns true if there is room for everything that was refused; and for the largest request, or a tenth of a small quota.
    pub fn has_room(&self, max_request_bytes: usize) -> bool {
        let margin = (max_request_bytes as u64).min(self.limit() / 10);
        let needed = margin.max(self.refused.load(Ordering::Relaxed));
        self.in_use.load(Ordering::Relaxed).saturating_add(needed) <= self.limit()
    }

    /// Call it with the state's lock held, or the last call may not know the latest. Returns how long writes have waited for a
    /// checkpoint, if they need not any more.
    pub fn set_unsaved(&self, bytes: u64) -> Option<Duration> {
        let was_behind = self.unsaved.swap(bytes, Ordering::Relaxed) > MAX_UNSAVED_BYTES;
        match (was_behind, self.is_behind()) {
            (false, true) => *self.behind_since.lock() = Some(Instant::now()),
            (true, false) => return self.behind_since.lock().take().map(|since| since.elapsed()),
            _ => {}
        }
        None
    }

    /// Returns true while writes have to wait for a checkpoint.
    pub fn is_behind(&self) -> bool {
        self.unsaved.load(Ordering::Relaxed) > MAX_UNSAVED_BYTES
    }

    pub fn is_exceeded(&self) -> bool {
        self.in_use.load(Ordering::Relaxed) >= self.limit()
    }
}

/// By how much a command can make the store larger, about; 0 if it cannot.
fn growth(command: &Command) -> u64 {
    match command {
        Command::Put(put) => OVERHEAD_BYTES + (put.key.len() + put.value.len()) as u64,
        Command::LeaseGrant { .. } => OVERHEAD_BYTES,
        Command::Txn(txn) => txn_growth(txn),
        Command::Load(load) => load_growth(load),
        _ => 0,
    }
}

fn load_growth(load: &Load) -> u64 {
    let of = |record: &Record| match record {
        Record::Put(kv) => OVERHEAD_BYTES + (kv.key.len() + kv.value.len()) as u64,
        Record::Tombstone { key } => OVERHEAD_BYTES + key.len() as u64,
    };
    match load {
        Load::Records { records, .. } => records.iter().map(|(_, record)| of(record)).sum(),
        Load::Finish(loaded) => OVERHEAD_BYTES * loaded.leases.len() as u64,
    }
}

fn txn_growth(txn: &Txn) -> u64 {
    let of = |op: &Op| match op {
        Op::Put(put) => OVERHEAD_BYTES + (put.key.len() + put.value.len()) as u64,
        Op::Txn(txn) => txn_growth(txn),
        _ => 0,
    };
    let sum = |ops: &[Op]| ops.iter().map(of).sum::<u64>();
    sum(&txn.success).max(sum(&txn.failure))
}

/// Returns true for what the alarm `CORRUPT` forbids.
fn changes_data(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::Load(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_kv::Put;

    fn capacity(quota: u64) -> Capacity {
        let directory = tempfile::tempdir().expect("a directory");
        let store = Store::open(directory.path(), &Default::default()).expect("a store");
        Capacity::new(Some(quota), &State::restore(store))
    }

    fn put(bytes: usize) -> Command {
        Command::Put(Put { key: "k".into(), value: vec![0; bytes].into(), ..Put::default() })
    }

    #[test]
    fn what_is_proposed_counts_and_alarms_refuse() {
        let capacity = capacity(1000);
        let taken = capacity.check(&put(600), 0).expect("room");
        assert_eq!(taken, OVERHEAD_BYTES + 601);
        assert!(!capacity.is_refusing());
        assert_eq!(capacity.check(&put(600), taken), Err(ApiError::NoSpace));
        assert!(capacity.is_refusing(), "an alarm is due");
        assert!(capacity.check(&put(200), taken).is_ok(), "a smaller one has room");
        let delete = Command::DeleteRange(Default::default());
        capacity.is_full.store(true, Ordering::Relaxed);
        assert_eq!(capacity.check(&put(1), 0), Err(ApiError::NoSpace));
        assert_eq!(capacity.check(&delete, 0), Ok(0));
        capacity.is_corrupt.store(true, Ordering::Relaxed);
        assert_eq!(capacity.check(&delete, 0), Err(ApiError::Corrupt));
        assert_eq!(capacity.check(&Command::Downgrade(None), 0), Ok(0));
    }

    #[test]
    fn an_alarm_stays_until_what_was_refused_has_room() {
        let capacity = capacity(5120);
        let update = |is_full: bool, in_use: u64| {
            capacity.is_full.store(is_full, Ordering::Relaxed);
            capacity.set_in_use(in_use);
        };
        update(false, 4400);
        assert!(capacity.has_room(1 << 20), "nothing was refused");
        assert_eq!(capacity.check(&put(1024), 0), Err(ApiError::NoSpace));
        assert!(capacity.is_refusing() && !capacity.has_room(1 << 20));
        capacity.set_raised();
        update(true, 3100);
        assert!(capacity.has_room(1 << 20));
        assert_eq!(capacity.check(&put(2048), 0), Err(ApiError::NoSpace));
        assert!(!capacity.is_refusing() && !capacity.has_room(1 << 20), "it counts during an alarm, too");
        update(false, 0);
        capacity.refused.store(0, Ordering::Relaxed);
        assert_eq!(capacity.check(&put(5120), 0), Err(ApiError::NoSpace));
        assert!(!capacity.is_refusing() && capacity.has_room(1 << 20), "it has no room in an empty store");
    }

    #[test]
    fn the_time_that_writes_wait_is_measured() {
        let capacity = capacity(1000);
        assert_eq!(capacity.set_unsaved(MAX_UNSAVED_BYTES), None);
        assert_eq!(capacity.set_unsaved(MAX_UNSAVED_BYTES + 1), None);
        assert_eq!(capacity.set_unsaved(MAX_UNSAVED_BYTES + 2), None);
        assert!(capacity.set_unsaved(0).is_some_and(|waited| waited < Duration::from_secs(60)));
        assert_eq!(capacity.set_unsaved(0), None);
    }

    #[test]
    fn the_larger_branch_of_a_transaction_counts() {
        let op = |bytes| match put(bytes) {
            Command::Put(put) => Op::Put(put),
            _ => Op::Empty,
        };
        let nested = Txn { failure: vec![op(10), op(20)], ..Txn::default() };
        let txn = Txn { success: vec![op(1), Op::Txn(nested)], failure: vec![op(5)], ..Txn::default() };
        let expected = 3 * (OVERHEAD_BYTES + 1) + 31;
        assert_eq!(growth(&Command::Txn(Box::new(txn))), expected);
    }
}
