//! A keyspace's [`Quota`], shared by the threads that admit writes and the one that applies them.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_keyspace::{Quota, Refusal};
use quorate_kv::{Command, State, Storage};
use quorate_storage::Store;
use tokio::sync::Notify;

/// The smallest size reported to clients. Clients divide by the size, and even an empty store takes space.
const MIN_SHOWN_BYTES: u64 = 4096;

/// Returns the size of the keyspace's data as clients and alerts see it, in bytes.
pub fn shown_bytes(state: &State<Store>) -> i64 {
    state.storage().size().in_use.max(MIN_SHOWN_BYTES) as i64
}

#[derive(Debug, Default)]
pub struct Capacity {
    quota: Mutex<Quota>,
    /// The size of the store after the last applied entry. `count_staged` copies it to the quota's `in_use`
    /// at the moment when the applied writes stop counting as proposed. The quota adds up stored and proposed
    /// bytes, so an earlier update would count those writes twice.
    staged: AtomicU64,
    /// Notified when an alarm needs to be raised, and when one has been raised or cleared.
    pub changed: Notify,
}

impl Capacity {
    pub fn get(&self) -> Quota {
        *self.quota.lock()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Quota) -> T) -> T {
        let mut quota = self.quota.lock();
        let before = (quota.needs_alarm(), quota.is_full(), quota.limit);
        let result = change(&mut quota);
        if before != (quota.needs_alarm(), quota.is_full(), quota.limit) {
            self.changed.notify_one();
        }
        result
    }

    pub fn set_limit(&self, bytes: Option<u64>) {
        self.change(|quota| quota.limit = bytes);
    }

    /// Updates the quota's size in use and the alarms after a change of the state. Call it with the state's
    /// lock held.
    pub fn update(&self, state: &State<Store>) {
        self.stage(state);
        self.count_staged();
    }

    /// Updates the alarms from `state`, and notes its size. That size counts against the quota only after
    /// [`count_staged`](Self::count_staged).
    pub fn stage(&self, state: &State<Store>) {
        self.staged.store(state.storage().size().in_use, Ordering::Relaxed);
        self.change(|quota| quota.set_alarms(state.meta()));
    }

    pub fn count_staged(&self) {
        self.change(|quota| quota.in_use = self.staged.load(Ordering::Relaxed));
    }

    /// Checks that a command may be proposed. See [`Quota::admit`].
    ///
    /// # Errors
    /// Returns [`ApiError::NoSpace`] if the quota forbids the command, and [`ApiError::Corrupt`] if the alarm
    /// `CORRUPT` forbids it.
    pub fn check(&self, command: &Command, proposed: u64) -> Result<u64, ApiError> {
        self.change(|quota| quota.admit(command, proposed)).map_err(|refusal| match refusal {
            Refusal::NoSpace => ApiError::NoSpace,
            Refusal::Corrupt => ApiError::Corrupt,
            Refusal::Loading => ApiError::KeyspaceLoading,
        })
    }
}
