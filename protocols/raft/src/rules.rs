//! The rules on which safety depends, one method each.
//!
//! The rules are separate from the core for two reasons. First, each rule can be written next to the sentence
//! of the paper that it implements. Second, a simulator can run the same core with one rule broken, to prove
//! that the simulator's checkers notice. Production runs [`Paper`], which overrides nothing.

use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId, Random};

use crate::message::Term;

/// The safety rules of Raft. The default methods follow the paper; overriding a method plants a bug.
pub trait Rules {
    /// "Each server will vote for at most one candidate in a given term, on a first-come-first-served basis"
    /// (§5.2).
    fn can_vote_for(vote: Option<NodeId>, candidate: NodeId) -> bool {
        vote.is_none_or(|chosen| chosen == candidate)
    }

    /// "If the logs have last entries with different terms, then the log with the later term is more
    /// up-to-date. If the logs end with the same term, then whichever log is longer is more up-to-date."
    /// A voter denies its vote if its own log is more up to date (§5.4.1).
    fn is_up_to_date(candidate: LogId, own: LogId) -> bool {
        (candidate.ballot.round, candidate.index) >= (own.ballot.round, own.index)
    }

    /// The consistency check: a follower appends entries only if it has the entry that precedes them. In the
    /// paper's words: "if the follower does not find an entry in its log with the same index and term, then
    /// it refuses the new entries" (§5.3).
    fn is_consistent(known: Option<Ballot>, prev: Ballot) -> bool {
        known == Some(prev)
    }

    /// "Raft never commits log entries from previous terms by counting replicas. Only log entries from the
    /// leader's current term are committed by counting replicas" (§5.4.2).
    fn may_commit(entry: Term, current: Term) -> bool {
        entry == current
    }

    /// Returns the commit index that a follower may adopt from its leader: "min(leaderCommit, index of last
    /// new entry)" (figure 2). `matched` is the index up to which the follower's log is known to agree with
    /// this leader's log.
    fn follower_commit(commit: Index, matched: Index) -> Index {
        commit.min(matched)
    }

    /// Returns whether a replica whose disk has lost entries votes as if it still had them, and does not
    /// campaign. This is necessary because the replica may have been part of the quorum that committed those
    /// entries (Alagappan and others, "Protocol-Aware Recovery", FAST 2018).
    fn counts_lost_entries() -> bool {
        true
    }

    /// "A leader must have the latest information on which entries are committed" (§8). The leader has this
    /// information once an entry of its own term is committed.
    fn may_read(committed: Term, current: Term) -> bool {
        committed == current
    }

    /// "A leader must check whether it has been deposed before processing a read-only request", by an
    /// exchange of heartbeats with a majority (§8).
    fn read_needs_quorum() -> bool {
        true
    }

    /// Returns the first token (request id) for a follower's reads: `drawn`, a random number that is new at
    /// each start. With a fixed first token, a reply to a request from before a restart could match a new
    /// request (etcd issue 20418).
    fn first_read_token(drawn: u64) -> u64 {
        drawn
    }

    /// Returns the length of a lease in the leader's ticks, counted from when it sent the heartbeat. A voter
    /// keeps its promise to refuse other candidates for `election_ticks` of its own ticks. The lease is
    /// shorter, because the first of those ticks may be nearly over, and the voter's clock may be faster (§8;
    /// dissertation §6.4.1).
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        election_ticks.saturating_sub(1) * 100 / (100 + u32::from(drift_percent))
    }

    /// Just before a restart, a voter may have granted a lease by answering a heartbeat. It has no record of
    /// that. So after a restart it refuses all candidates for as long as such a lease could last.
    fn honors_lease_after_restart() -> bool {
        true
    }

    /// A leader loses its lease when it transfers its leadership. The lease relies on voters refusing other
    /// candidates, but they do not refuse the target of a transfer.
    fn revokes_lease_on_transfer() -> bool {
        true
    }

    /// Returns the intermediate membership on the way from `current` to `target`. It is joint, so that
    /// "separate majorities from both the old and new configurations" are needed (§6).
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        current.enter_joint(target)
    }

    /// A membership change may begin once two entries are committed. One is an entry of the leader's own term
    /// (Ongaro's correction of 2015 to dissertation §4.1). The other is the entry of the current membership,
    /// at index `since`. `committed` holds the index and the term of the last committed entry.
    fn may_change(committed: (Index, Term), since: Index, current: Term) -> bool {
        committed.1 == current && since <= committed.0
    }

    /// Returns whether a node sends a PreVote before it begins a term (dissertation §9.6). Safety does not
    /// depend on it; the papers' figures describe Raft without PreVote.
    fn pre_vote() -> bool {
        true
    }

    /// A node may adopt a candidate's later term and still refuse to vote for that candidate. Returns whether
    /// the node then restarts its election timer, as it does by default. This differs from the paper, where a
    /// follower campaigns once the timeout elapses "without receiving AppendEntries RPC from current leader
    /// or granting vote to candidate" (figure 2).
    ///
    /// Safety does not depend on this rule. With PreVote the case is rare, because a candidate that a quorum
    /// would refuse does not begin a term.
    fn resets_timeout_on_refusal() -> bool {
        true
    }

    /// Returns the ticks that a node waits for a leader: "election timeouts are chosen randomly from a fixed
    /// interval" (§5.2). Safety does not depend on it. It is a rule so that it can be overridden: the
    /// experiments that reproduce the papers' figures use several intervals, and an exhaustive search needs a
    /// timeout without randomness.
    fn timeout(election_ticks: u32, random: &mut Random) -> u32 {
        random.between(u64::from(election_ticks), 2 * u64::from(election_ticks)) as u32
    }
}

/// The rules of Raft as published, with no planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paper;

impl Rules for Paper {}
