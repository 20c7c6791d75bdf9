//! A keyspace that `quorate follow --switch` has closed. Its clients write to another cluster now, so its
//! reads would be stale, its watches silent, and a renewal would confirm a lease that expires over there.
//! The same holds for the target of `quorate follow`, until the switch.
//!
//! A check that follows the confirmation of a read sees every alarm that was raised before the read began.

use quorate_api::{ApiError, MOVED};
use quorate_kv::{Alarm, AlarmKind, Meta};

use super::KeyspaceReplica;

const ALARM: Alarm = Alarm { kind: AlarmKind::Corrupt, member: MOVED };

pub(super) fn has_moved(meta: &Meta) -> bool {
    meta.maintenance.as_ref().is_some_and(|it| it.alarms.keys().any(is_of_move))
}

pub fn is_of_move(alarm: &Alarm) -> bool {
    [ALARM, Alarm::FOLLOWING].contains(alarm)
}

impl KeyspaceReplica {
    pub(super) fn follow_move(&self, meta: &Meta) {
        let now = has_moved(meta);
        self.has_moved.send_if_modified(|before| std::mem::replace(before, now) != now);
    }

    pub fn is_following(&self) -> bool {
        self.maintenance().alarms.contains_key(&Alarm::FOLLOWING)
    }

    /// Fails if the keyspace has moved. Serializable reads accept stale data, and so do forced calls, which
    /// `quorate follow` makes.
    pub fn check_not_moved(&self, accepts_stale: bool) -> Result<(), ApiError> {
        if *self.has_moved.borrow() && !accepts_stale { Err(ApiError::Corrupt) } else { Ok(()) }
    }

    /// Waits until the keyspace has moved. Returns the error that ends a waiting call.
    pub async fn moved(&self) -> ApiError {
        let _ = self.has_moved.subscribe().wait_for(|has_moved| *has_moved).await;
        ApiError::Corrupt
    }
}
