//! A keyspace that `quorate follow --switch` has closed. Its clients write to another cluster now, so its
//! reads would be stale, its watches silent, and a renewal would confirm a lease that expires over there.
//! The same holds for the target of `quorate follow`, until the switch, and for a keyspace that awaits the
//! end of a load.
//!
//! A check that follows the confirmation of a read sees every alarm that was raised before the read began.

use quorate_api::{ApiError, MOVED};
use quorate_kv::{Alarm, AlarmKind, Meta};

use super::KeyspaceReplica;

const ALARM: Alarm = Alarm { kind: AlarmKind::Corrupt, member: MOVED };

/// Returns the error with which the keyspace refuses reads, if it does.
pub(super) fn refusal(meta: &Meta) -> Option<ApiError> {
    let has_moved = meta.has_alarm(ALARM) || meta.has_alarm(Alarm::FOLLOWING);
    meta.has_alarm(Alarm::LOADING)
        .then_some(ApiError::KeyspaceLoading)
        .or(has_moved.then_some(ApiError::Corrupt))
}

pub fn is_of_move(alarm: &Alarm) -> bool {
    [ALARM, Alarm::FOLLOWING].contains(alarm)
}

pub fn is_of_import(alarm: &Alarm) -> bool {
    [Alarm::FOLLOWING, Alarm::LOADING].contains(alarm)
}

impl KeyspaceReplica {
    pub(super) fn follow_move(&self, meta: &Meta) {
        let now = refusal(meta);
        self.read_refusal.send_if_modified(|before| std::mem::replace(before, now) != now);
    }

    pub fn is_following(&self) -> bool {
        self.maintenance().alarms.contains_key(&Alarm::FOLLOWING)
    }

    /// Fails if the keyspace has moved. Serializable reads accept stale data, and so do forced calls, which
    /// `quorate follow` makes. A keyspace that is being loaded has no data at all, so it refuses these too.
    pub fn check_not_moved(&self, accepts_stale: bool) -> Result<(), ApiError> {
        let refusal = *self.read_refusal.borrow();
        refusal.filter(|error| !accepts_stale || *error == ApiError::KeyspaceLoading).map_or(Ok(()), Err)
    }

    /// Waits until the keyspace has moved. Returns the error that ends a waiting call.
    pub async fn moved(&self) -> ApiError {
        let mut refusals = self.read_refusal.subscribe();
        refusals.wait_for(Option::is_some).await.ok().and_then(|it| *it).unwrap_or(ApiError::Corrupt)
    }
}
