//! The rules on which safety depends, one method each.
//!
//! They are separate from the core for two reasons. First, each rule can be read next to its source in the
//! Zab paper. Second, a simulator can run the same core with one rule broken, to prove that its checkers
//! notice. Production runs [`Paper`], which overrides nothing. If ZooKeeper once broke a rule, the rule's
//! comment cites the ZooKeeper issue.

use quorate_protocol::{Ballot, Index, Membership, Random};

use crate::message::History;

/// The safety rules of Zab. The default methods follow the paper; overriding a method plants a bug.
pub trait Rules {
    /// Returns whether a node with the history `leader` may lead a node with the history `own`. The leader's
    /// history must be the most recent in its quorum. In the paper's words (§V-A, phase 1), it is the history
    /// of a node f such that "either f'.a < f.a, or f'.a = f.a and f'.zxid <= f.zxid" for every other node f'
    /// in the quorum, where `a` is currentEpoch. The rule is checked twice. The first check is in the leader
    /// election, where an error would be harmless. The second is made when a follower acknowledges the new
    /// epoch (ACK-E), and safety depends on it.
    fn may_lead(leader: History, own: History) -> bool {
        leader.rank() >= own.rank()
    }

    /// A follower promises not to follow earlier leaders. It writes that promise to disk before it sends it
    /// (§V-A, phase 1: acceptedEpoch is persistent).
    fn promise_is_durable() -> bool {
        true
    }

    /// A follower appends entries only if it has the entry that precedes them: its history is synchronised
    /// from the last entry that it shares with the leader. The follower truncates any entry that the leader
    /// does not have (an orphan), even at an index where the leader's log has another entry (ZOOKEEPER-1154).
    fn may_extend(known: Option<Ballot>, prev: Ballot) -> bool {
        known == Some(prev)
    }

    /// Returns whether a follower writes currentEpoch only after the leader's history (§V-A, phase 2;
    /// ZOOKEEPER-4643). In the other order, a server that crashes in between could win the next election with
    /// a history that it does not have.
    fn history_before_epoch() -> bool {
        true
    }

    /// A follower acknowledges NEWLEADER only when the history and currentEpoch are on disk (ZOOKEEPER-4646,
    /// 4785), because a quorum of these acknowledgements commits the history.
    fn acknowledges_when_durable() -> bool {
        true
    }

    /// The new leader's initial history (its log when it was elected) is committed, and the leader begins to
    /// propose, when a quorum has acknowledged NEWLEADER (§V-A, phase 2).
    fn may_establish(acknowledged: bool) -> bool {
        acknowledged
    }

    /// Returns the index at which to store a proposal whose first entry has index `told`. `next` is the index
    /// after the end of the log. Returns `None` if entries are missing before `told`. A channel is
    /// "prefix-preserving": if m' follows m and m' is delivered, so was m (§III). Ignoring the gap would
    /// leave a hole in the history, which later leaders would pass on (ZOOKEEPER-4925).
    fn place(next: Index, told: Index) -> Option<Index> {
        (told <= next).then_some(told)
    }

    /// Returns the leader's commit index. A quorum has stored the log durably up to the index `quorum`, and
    /// the leader itself up to `own`. A leader commits "upon receiving acknowledgements from a quorum" (§V-A,
    /// phase 3).
    fn may_commit(quorum: Index, _own: Index) -> Index {
        quorum
    }

    /// Returns the commit index that a follower may adopt from its leader. It is capped at `matched`, the
    /// index up to which their logs agree.
    fn follower_commit(commit: Index, matched: Index) -> Index {
        commit.min(matched)
    }

    /// Returns whether a replica that has lost entries from its disk must vote as if it still had them, and
    /// must not campaign. This is necessary because the replica may have been part of the quorum that
    /// committed those entries (Alagappan and others, "Protocol-Aware Recovery", FAST 2018).
    fn counts_lost_entries() -> bool {
        true
    }

    /// A leader serves reads once an entry of its own epoch is committed. (It already knows what is committed
    /// when its epoch is established. It waits for that entry only so that Zab behaves like Raft and Paxos.)
    fn may_read(committed: u64, current: u64) -> bool {
        committed == current
    }

    /// A leader confirms with a quorum that it has not been deposed before it serves a read. ZooKeeper skips
    /// this check, so its reads may be stale; a client that needs a fresh read calls ZooKeeper's `sync`
    /// first.
    fn read_needs_quorum() -> bool {
        true
    }

    /// Returns the first token (request id) for a follower's reads. This is `drawn`, a random number that is
    /// new at each start. If the first token were fixed, a reply to a request from before a restart could
    /// match a new request.
    fn first_read_token(drawn: u64) -> u64 {
        drawn
    }

    /// Returns the length of a lease in the leader's ticks, counted from when it sent the heartbeat. A voter
    /// keeps its promise to refuse other candidates for `election_ticks` of its own ticks. The lease is
    /// shorter, because the first of those ticks may be nearly over, and the voter's clock may be faster.
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        election_ticks.saturating_sub(1) * 100 / (100 + u32::from(drift_percent))
    }

    /// Just before a restart, a voter may have granted a lease by answering a heartbeat. It has no record of
    /// that. So after a restart it refuses all candidates for as long as such a lease could last.
    fn honors_lease_after_restart() -> bool {
        true
    }

    /// A leader that transfers its leadership gives up its lease, because voters vote for the transfer's
    /// target even while the lease lasts.
    fn revokes_lease_on_transfer() -> bool {
        true
    }

    /// Returns the intermediate membership on the way from `current` to `target`. It is a joint membership,
    /// so decisions need a quorum of `current` and a quorum of `target`.
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        current.enter_joint(target)
    }

    /// A membership change may begin once two entries are committed: an entry of the leader's own epoch
    /// (`current`), and the entry of the current membership, at index `since`. `committed` holds the index
    /// and the epoch of the last committed entry.
    fn may_change(committed: (Index, u64), since: Index, current: u64) -> bool {
        committed.1 == current && since <= committed.0
    }

    /// Returns whether a node asks for votes (phase 0) before it asks others to accept its epoch. Safety does
    /// not depend on this rule, because the later phases detect a wrong result of the election.
    fn pre_vote() -> bool {
        true
    }

    /// Returns the ticks that a node waits for a leader, drawn anew each time. Safety does not depend on it.
    fn timeout(election_ticks: u32, random: &mut Random) -> u32 {
        random.between(u64::from(election_ticks), 2 * u64::from(election_ticks)) as u32
    }
}

/// The rules of Zab as published, with no planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paper;

impl Rules for Paper {}
