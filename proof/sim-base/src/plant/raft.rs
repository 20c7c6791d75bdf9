//! Raft with one broken rule.

use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_protocol::{Ballot, ClientMessage, Index, LogId, Membership, NodeId, Recovered};
use quorate_raft::{Body, Message, Paper, Raft, Rules, Term};

broken_rules! {
    Raft:
    fn is_up_to_date(candidate: LogId, own: LogId) -> bool { VoteWithoutLogCheck => true }
    fn can_vote_for(vote: Option<NodeId>, candidate: NodeId) -> bool { VoteWithoutLeader => true }
    fn may_commit(entry: Term, current: Term) -> bool { CommitOldTermByCounting => true }
    fn is_consistent(known: Option<Ballot>, prev: Ballot) -> bool { AppendWithoutCheck => known.is_some() }
    fn follower_commit(commit: Index, matched: Index) -> Index { ApplyUnmatched => commit }
    fn read_needs_quorum() -> bool { ReadWithoutQuorumRound => false }
    fn first_read_token(drawn: u64) -> u64 { ReadTokensReused => 0 }
    fn may_read(committed: Term, current: Term) -> bool { ReadBeforeNoop => true }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 { LeaseWithoutBound => election_ticks }
    fn revokes_lease_on_transfer() -> bool { LeaseKeptOnTransfer => false }
    fn honors_lease_after_restart() -> bool { VoteUnderLease => false }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership { JointSkipped => target.clone() }
    fn counts_lost_entries() -> bool { DamageForgotten => false }
}

/// Returns the state that a node recovers if it has not stored its vote.
pub fn without_vote(found: Recovered) -> Recovered {
    Recovered { promised: Ballot { node: NodeId(0), ..found.promised }, ..found }
}

/// Returns a copy of a heartbeat with its commit index set to `commit`, the leader's own. Returns `None` for
/// other messages.
///
/// The planted bug `ApplyUnmatched` needs this. A correct leader never sends a commit index beyond the
/// follower's match index, so breaking only the follower's check would have no effect.
pub fn with_commit<M: Encode + Decode>(message: &M, commit: Index) -> Option<M> {
    let mut message: Message = convert(message)?;
    match &mut message.body {
        Body::Heartbeat { commit: sent, .. } => *sent = commit,
        _ => return None,
    }
    convert(&message)
}

/// Returns a copy of a `Forward` message, which carries forwarded proposals, with a new id. The id depends on
/// the sender's commit index `now`, so the leader may fail to recognize a retransmission. Returns `None` for
/// other messages.
pub fn renamed_forward<M: Encode + Decode>(message: &M, now: Index) -> Option<M> {
    let mut message: Message = convert(message)?;
    match &mut message.body {
        Body::Client(ClientMessage::Forward { id, .. }) => {
            id.stream = id.stream.wrapping_add(id.number << 32).wrapping_add(now.0);
            id.number = 1;
        }
        _ => return None,
    }
    convert(&message)
}

/// Converts between a core's generic message type and Raft's concrete one, by encoding and decoding.
fn convert<A: Encode, B: Decode>(message: &A) -> Option<B> {
    let mut out = Writer::new();
    message.encode(&mut out);
    Reader::whole(out.into_bytes()).ok()
}
