//! A follower's view of its leader and of its session, and the messages that arrived early. A *session*
//! begins each time the leader synchronises the follower.
//!
//! A session's messages must be processed in order, but hosts need not deliver them in order. So early
//! messages are held back, up to `max_inflight` messages and `max_uncommitted_bytes`; beyond that, the ones
//! with the highest indexes are dropped. Entries are ordered by their index. Apart from entries, the only
//! message whose position matters is NEWLEADER, which occurs once in each session. A commit index is valid
//! for the whole epoch, so it does not matter when it arrives.
//!
//! A follower notices that a message is missing when a later one arrives early, or from a heartbeat, which
//! says how far the leader has sent. The follower then waits for a heartbeat interval, and asks to be
//! synchronised again only if no message has arrived in order during that time. Its request names the last
//! session that it has heard of. If the leader has begun a later session since, it ignores the request,
//! because the new synchronisation is already on its way. So a request begins only one session, however often
//! it is repeated and however long answers take.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{Config, Entry, Index, LogId, NodeId};

use crate::message::Vote;

/// The value of [`Following::asked`] before the first request to the leader.
const NEVER: u32 = u32::MAX / 2;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Following {
    pub leader: NodeId,
    /// The vote that elected the leader, if this node took part in the election.
    pub vote: Option<Vote>,
    /// The leader was elected because its predecessor transferred the leadership.
    pub transfer: bool,
    /// This node has accepted the leader's current epoch.
    pub accepted: bool,
    /// This follower's log is a prefix of the leader's history.
    pub synced: bool,
    /// The leader synchronises a follower in numbered *sessions*. This is the last one whose first message
    /// (`Sync` or `Snapshot`) was processed; 0 before the first.
    pub session: u64,
    /// Whether Zab's NEWLEADER message has been processed in `session`.
    pub led: bool,
    /// The latest synchronisation session from which any message has arrived. It is at least `session`.
    pub heard: u64,
    /// The index of the last entry that the leader is known to have sent in session `heard`.
    sent: Index,
    /// Whether the leader has sent Zab's NEWLEADER message in session `heard`.
    sent_led: bool,
    /// Messages of the latest synchronisation session (`heard`) that arrived out of order, and are held back.
    pub early: Early,
    /// The leader's commit index, as last received.
    pub commit: Index,
    /// The number of ticks that the follower has waited. When this reaches a heartbeat interval, the follower
    /// repeats its request to the leader. The count restarts when the follower sends a request, when a
    /// message arrives in order, and when the follower first notices that a message is missing.
    pub asked: u32,
}

impl Following {
    pub fn new(leader: NodeId, vote: Option<Vote>, transfer: bool) -> Self {
        Following {
            leader,
            vote,
            transfer,
            accepted: false,
            synced: false,
            session: 0,
            led: false,
            heard: 0,
            sent: Index(0),
            sent_led: false,
            early: Early::default(),
            commit: Index(0),
            asked: NEVER,
        }
    }

    /// Returns a fresh state, with no synchronisation session yet, for following the same leader in a new
    /// epoch.
    pub fn in_new_epoch(&self) -> Self {
        Following::new(self.leader, self.vote, self.transfer)
    }

    pub fn begin(&mut self, session: u64) {
        (self.synced, self.session, self.led, self.asked) = (true, session, false, 0);
    }

    /// Adds a tick to the timer `asked`. The timer stops at `heartbeat_ticks`, since a longer wait makes no
    /// difference.
    pub fn tick(&mut self, heartbeat_ticks: u32) {
        if self.asked < heartbeat_ticks {
            self.asked += 1;
        }
    }

    /// Returns true if there is no synchronisation session, or a message of the latest session has not
    /// arrived. `last` is the last index of this node's log.
    pub fn is_missing_any(&self, last: Index) -> bool {
        let behind = self.sent > last || (self.sent_led && !self.led);
        self.session == 0 || self.session < self.heard || behind
    }

    /// Records what a message reveals about the leader's progress: in `session`, the leader has sent the
    /// entries up to `sent`, and also NEWLEADER if `led` is true. Returns false if a later session is known.
    /// If this is the first sign of a missing message, the timer `asked` restarts, which gives that message a
    /// heartbeat interval to arrive.
    pub fn observe(&mut self, session: u64, sent: Index, led: bool, last: Index) -> bool {
        let was_complete = !self.is_missing_any(last);
        let newer = session > self.heard;
        if newer {
            (self.heard, self.sent, self.sent_led) = (session, Index(0), false);
            self.early = Early::default();
        }
        if session == self.heard {
            self.sent = self.sent.max(sent);
            self.sent_led |= led;
        }
        if newer && self.asked < NEVER || was_complete && self.is_missing_any(last) {
            self.asked = 0;
        }
        session == self.heard
    }
}

/// Messages of a synchronisation session that arrived out of order, and are held back until the gap before
/// them is filled.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Early {
    /// The entries of each held-back proposal, keyed by the index just before its first entry.
    proposals: BTreeMap<Index, Vec<Entry>>,
    bytes: usize,
    pub led: Option<LogId>,
}

impl Early {
    /// Holds back entries that arrived out of order. They follow the index `prev`.
    pub fn hold(&mut self, prev: Index, entries: Vec<Entry>, config: &Config) {
        self.bytes += size(&entries);
        if let Some(before) = self.proposals.insert(prev, entries) {
            self.bytes -= size(&before);
        }
        while self.proposals.len() > config.max_inflight || self.bytes > config.max_uncommitted_bytes {
            let Some((_, furthest)) = self.proposals.pop_last() else { break };
            self.bytes -= size(&furthest);
        }
    }

    /// Removes and returns the first held-back proposal, unless it would leave a gap after index `last`.
    pub fn take_next(&mut self, last: Index) -> Option<(Index, Vec<Entry>)> {
        self.proposals.first_key_value().filter(|(prev, _)| **prev <= last)?;
        let first = self.proposals.pop_first();
        self.bytes -= first.as_ref().map_or(0, |(_, entries)| size(entries));
        first
    }
}

fn size(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.data.len()).sum()
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use bytes::Bytes;
    use quorate_protocol::EntryKind;

    fn entries(first: u64) -> Vec<Entry> {
        let id = LogId { index: Index(first), ..LogId::default() };
        vec![Entry { id, kind: EntryKind::Command, data: Bytes::from_static(b"four") }]
    }

    fn held(config: &Config, prevs: &[u64]) -> Vec<u64> {
        let mut early = Early::default();
        prevs.iter().for_each(|&prev| early.hold(Index(prev), entries(prev + 1), config));
        let mut taken = Vec::new();
        while let Some((prev, _)) = early.take_next(Index(u64::MAX)) {
            taken.push(prev.0);
        }
        assert_eq!(early.bytes, 0);
        taken
    }

    #[test]
    fn what_is_furthest_from_its_turn_is_dropped_first() {
        let mut config = Config::new(NodeId(1), vec![NodeId(1)]);
        assert_eq!(held(&config, &[3, 9, 5, 9, 4]), [3, 4, 5, 9]);
        config.max_inflight = 2;
        assert_eq!(held(&config, &[3, 9, 5, 9, 4]), [3, 4]);
        (config.max_inflight, config.max_uncommitted_bytes) = (64, 12);
        assert_eq!(held(&config, &[3, 9, 5, 9, 4]), [3, 4, 5]);
        config.max_uncommitted_bytes = 3;
        assert_eq!(held(&config, &[3]), []);
    }

    #[test]
    fn early_entries_wait_for_their_turn() {
        let config = Config::new(NodeId(1), vec![NodeId(1)]);
        let mut early = Early::default();
        early.hold(Index(3), entries(4), &config);
        assert_eq!(early.take_next(Index(2)), None);
        assert_eq!(early.take_next(Index(3)), Some((Index(3), entries(4))));
        assert_eq!(early.take_next(Index(3)), None);
    }

    #[test]
    fn missing_entries_have_a_heartbeat_interval_to_arrive() {
        let mut following = Following::new(NodeId(1), None, false);
        assert!(following.is_missing_any(Index(0)), "there is no session");
        assert!(following.observe(1, Index(0), false, Index(0)));
        assert!(following.asked >= NEVER, "nothing was ever asked for");
        following.begin(1);
        assert!(!following.is_missing_any(Index(0)));
        following.asked = 100;
        assert!(following.observe(1, Index(2), false, Index(1)));
        assert_eq!(
            (following.asked, following.is_missing_any(Index(1)), following.is_missing_any(Index(2))),
            (0, true, false)
        );
        following.asked = 5;
        assert!(following.observe(1, Index(3), false, Index(1)));
        assert_eq!(following.asked, 5, "it was missing already");
        assert!(following.observe(2, Index(0), true, Index(1)));
        assert_eq!((following.asked, following.heard), (0, 2));
        assert!(!following.observe(1, Index(9), true, Index(1)), "of an earlier session");
        following.begin(2);
        assert!(following.is_missing_any(Index(9)), "NEWLEADER has not arrived");
        following.led = true;
        assert!(!following.is_missing_any(Index(1)));
    }
}
