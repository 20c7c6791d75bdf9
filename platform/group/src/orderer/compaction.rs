//! Decides how far the log is compacted, from the limits of its [retention](super::retention) and from what
//! the other replicas lack.

use quorate_protocol::{Consensus, Index, Status};

use super::Orderer;

impl<C: Consensus> Orderer<C> {
    /// While a replica is away, all others retain entries for it, since any of them may lead when it returns.
    pub fn set_any_replica_away(&mut self, is_away: bool) {
        self.is_any_replica_away = is_away;
    }

    /// Sets whether the member has the memory for `Limits::retain_extra_bytes`.
    pub fn set_may_retain_extra(&mut self, may_retain: bool) {
        self.may_retain_extra = may_retain;
    }

    /// Returns how much of `Limits::retain_extra_bytes` is in use.
    pub fn extra_retained_bytes(&self) -> usize {
        self.retention.extra_bytes_after(self.core.status().base.index)
    }

    /// Returns the index up to which the log need not be retained.
    pub(super) fn retention_floor(&mut self) -> Index {
        let floor = self.retention.floor();
        let Some(ticks) = self.limits.retain_unneeded_ticks else { return floor };
        // A group quiesces only when its replicas have all entries, and then counts no ticks.
        let unneeded =
            self.retention.unneeded_up_to(self.now, self.applied, if self.is_resting() { 0 } else { ticks });
        if self.is_any_replica_away {
            return floor;
        }
        let Status { peers, base, .. } = self.core.status();
        // A follower that is further behind needs a snapshot anyway.
        let reach = if self.may_retain_extra { self.retention.lowest_floor().max(base.index) } else { floor };
        let needed_after = |matched: Index| if matched >= reach { matched } else { matched.max(floor) };
        peers.iter().map(|peer| needed_after(peer.matched)).fold(unneeded, Index::min)
    }
}
