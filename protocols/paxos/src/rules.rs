//! The rules on which safety depends, one method each.
//!
//! They are separate from the core for two reasons. Each rule stands next to the quotation from the paper
//! that it implements. And a simulator can run the same core with one rule broken, to prove that its checkers
//! notice. Production uses [`Paper`], which overrides nothing.
//!
//! PMS is Lamport's "Paxos Made Simple" (2001), PMMC is van Renesse and Altinbuken's "Paxos Made Moderately
//! Complex" (2015).

use quorate_protocol::{Ballot, Entry, Index, Membership, NodeId, Random};

/// The maximum number of extra rounds that [`Rules::next_round`] skips to overtake another proposer. Other
/// nodes begin fewer rounds than this within an election timeout, so the skip is large enough. The limit
/// keeps the round numbers from running out.
const MAX_ROUNDS_LEFT_OUT: u64 = 64;

/// The safety rules of Paxos. The default methods follow the papers; overriding a method plants a bug.
pub trait Rules {
    /// "If an acceptor receives a prepare request with number n greater than that of any prepare request to
    /// which it has already responded, then it responds to the request with a promise" ("Paxos Made Simple",
    /// §2.2, phase 1b).
    fn may_promise(promised: Ballot, asked: Ballot) -> bool {
        asked > promised
    }

    /// "If an acceptor receives an accept request for a proposal numbered n, it accepts the proposal unless
    /// it has already responded to a prepare request having a number greater than n" ("Paxos Made Simple",
    /// §2.2, phase 2b).
    fn may_accept(promised: Ballot, proposed: Ballot) -> bool {
        proposed >= promised
    }

    /// Returns true if an acceptor's promise reports "the highest-numbered proposal (if any) that it has
    /// accepted", as "Paxos Made Simple" requires (§2.2, phase 1b).
    fn reports_accepted() -> bool {
        true
    }

    /// Returns true if `other` takes precedence over `known`, where both were reported for the same slot. The
    /// leader must propose "the value of the highest-numbered proposal among the responses" ("Paxos Made
    /// Simple", §2.2, phase 2a).
    fn outranks(other: &Entry, known: &Entry) -> bool {
        other.id.ballot > known.id.ballot
    }

    /// Returns whether a new leader closes a gap in the log by moving later values down. It must not, because
    /// those values may already be chosen in their slots. A slot without a reported value gets a no-op
    /// instead ("Paxos Made Simple", §3).
    fn closes_gaps() -> bool {
        false
    }

    /// Returns the round of this node's next ballot. "Different proposers choose their numbers from disjoint
    /// sets", and each "remembers (in stable storage) the highest-numbered proposal it has tried to issue"
    /// ("Paxos Made Simple", §2.5). `promised` serves as that stored record, because a proposer first
    /// promises each ballot to itself. `seen`, the greatest round in any message received, is only in memory.
    ///
    /// If `seen` is far ahead of `promised`, another proposer keeps starting new rounds without getting this
    /// node's promise. That proposer may start still more rounds before this node campaigns. So this node
    /// skips a few extra rounds; otherwise it might never overtake the other proposer.
    fn next_round(promised: Ballot, seen: u64) -> Option<u64> {
        let missed = seen.saturating_sub(promised.round);
        promised.round.max(seen).checked_add(1 + (missed / 4).min(MAX_ROUNDS_LEFT_OUT))
    }

    /// Returns true if the nodes for which `promised` is true can elect a leader. They must intersect every
    /// quorum that may have chosen a value ("Paxos Made Simple", §2.1; Howard and others, "Flexible Paxos",
    /// 2016).
    fn has_election_quorum(membership: &Membership, promised: impl Fn(NodeId) -> bool) -> bool {
        membership.has_election_quorum(promised)
    }

    /// Returns the commit index that a follower may adopt from its leader. It is capped at `matched`, because
    /// only the slots up to there are known to hold this leader's proposals. Later slots may hold other
    /// values, accepted under a lower ballot.
    fn follower_commit(commit: Index, matched: Index) -> Index {
        commit.min(matched)
    }

    /// Returns whether an acceptor stops making promises after its disk has lost entries. It must stop until
    /// all lost entries are chosen or accepted anew, because a promise must report what was accepted, and the
    /// acceptor no longer knows that. Until then it "participates in Paxos as a non-voting member" ("Paxos
    /// Made Live", 2007, §5.1).
    fn counts_lost_entries() -> bool {
        true
    }

    /// Returns whether a new leader may serve reads. `caught_up` is the slot of its no-op, which follows
    /// the values that it found in phase 1. Once the commit index reaches that slot, the leader knows
    /// all chosen values.
    fn may_read(commit: Index, caught_up: Index) -> bool {
        commit >= caught_up
    }

    /// Before a leader answers a read, it exchanges heartbeats with a write quorum to confirm that it still
    /// leads. A leader elected meanwhile would have needed a promise from one of those acceptors.
    fn read_needs_quorum() -> bool {
        true
    }

    /// Returns the first token (request id) for a follower's reads: `drawn`, a random number that is new at
    /// each start. With a fixed first token, a reply to a request from before a restart could match a new
    /// request (etcd issue 20418).
    fn first_read_token(drawn: u64) -> u64 {
        drawn
    }

    /// Returns the length of a lease in the leader's ticks, counted from when it sent the heartbeat. An
    /// acceptor that answered refuses other candidates for `election_ticks` of its own ticks. The lease is
    /// shorter, because the first of those ticks may be nearly over, and the acceptor's clock may be faster
    /// ("Paxos Made Live", §5.2; Ongaro's dissertation §6.4.1).
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        election_ticks.saturating_sub(1) * 100 / (100 + u32::from(drift_percent))
    }

    /// Just before a restart, an acceptor may have granted a lease by answering a heartbeat. It has no record
    /// of that. So after a restart it refuses all candidates for as long as such a lease could last.
    fn honors_lease_after_restart() -> bool {
        true
    }

    /// Returns true if a leader gives up its lease when it transfers its leadership. It must, because
    /// acceptors let the chosen successor campaign even during the lease.
    fn revokes_lease_on_transfer() -> bool {
        true
    }

    /// Returns the intermediate membership on the way from `current` to `target`. It is joint, so that both
    /// the old and the new voters must agree.
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        current.enter_joint(target)
    }

    /// Returns true if the leader may propose a new membership, which requires that all earlier slots are
    /// chosen. Otherwise a membership that was accepted far ahead in the log, but not chosen, could reappear
    /// after later changes (see module `change`). `last` is the last slot proposed, and `caught_up` is the
    /// slot of the leader's first no-op.
    fn may_change(commit: Index, last: Index, caught_up: Index) -> bool {
        commit == last && commit >= caught_up
    }

    /// Returns whether a node sends a PreVote before it begins a ballot. Safety does not depend on it.
    fn pre_vote() -> bool {
        true
    }

    /// Returns a node's election timeout in ticks. It is random, so that two competing candidates do not
    /// preempt each other for ever. Safety does not depend on it.
    fn timeout(election_ticks: u32, random: &mut Random) -> u32 {
        random.between(u64::from(election_ticks), 2 * u64::from(election_ticks)) as u32
    }
}

/// The rules of Paxos as published, with no planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paper;

impl Rules for Paper {}
