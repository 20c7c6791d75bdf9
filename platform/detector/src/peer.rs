//! What a member knows about one peer.

use quorate_protocol::NodeId;

use crate::condition::Condition;
use crate::timing::Timing;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Liveness {
    #[default]
    Alive,
    Suspected,
    Down,
}

/// All times are those of the detector's clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peer {
    pub liveness: Liveness,
    /// When this member's connection to the peer was made; `None` while there is none.
    pub connected_ms: Option<u64>,
    /// The peer fell silent while it was connected, and has not recovered. A new connection then proves
    /// nothing, since the link may be broken in the other direction.
    pub has_timed_out: bool,
    /// When anything last arrived from the peer.
    pub heard_ms: u64,
    /// When the peer last answered a ping.
    pub answered_ms: u64,
    /// When any member was last known to reach the peer.
    pub seen_ms: u64,
    /// `None` until the cluster has reached the level at which members send it.
    pub condition: Option<Condition>,
}

impl Peer {
    /// A ping can wait behind megabytes of entries. So a missing answer counts only if the peer does not
    /// confirm that it hears this member.
    pub fn judge(&self, own: NodeId, now_ms: u64, timing: Timing) -> Liveness {
        let after = |since_ms: u64| match now_ms - since_ms {
            silence_ms if silence_ms > timing.failure_ms() => Liveness::Down,
            silence_ms if silence_ms > timing.suspicion_ms => Liveness::Suspected,
            _ => Liveness::Alive,
        };
        let outbound = match &self.condition {
            Some(condition) if condition.heard.contains(&own) => Liveness::Alive,
            Some(_) => after(self.answered_ms),
            None => after(self.answered_ms).min(Liveness::Suspected),
        };
        after(self.heard_ms).max(outbound)
    }

    pub fn is_connected(&self) -> bool {
        self.connected_ms.is_some() && self.liveness != Liveness::Down
    }

    pub fn is_reachable(&self) -> bool {
        self.connected_ms.is_some() && self.liveness == Liveness::Alive
    }

    pub fn has_dropped_out(&self) -> bool {
        self.condition.as_ref().is_some_and(|condition| condition.dropout.is_some())
    }
}
