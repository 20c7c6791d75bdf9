//! What the rest of a group asks of its consensus core, without the type of the core's messages.

use bytes::Bytes;
use quorate_protocol::{Index, LogId, Membership, NodeId, ReadId};

/// None of these waits for the outcome.
pub trait ConsensusClient: Send + Sync {
    /// Replicate a command.
    fn propose(&self, data: Bytes);

    /// Replicate commands. Leaves the vector empty.
    fn propose_all(&self, data: &mut Vec<Bytes>);

    /// Replicate commands if this node is still the leader of this round.
    fn propose_as_leader(&self, round: u64, data: Vec<Bytes>);

    /// Confirm that a read is linearizable.
    fn read(&self, id: ReadId);

    /// The state is durable up to here: the log may be shortened.
    fn checkpointed(&self, index: Index);

    /// Everything up to here is applied, and the members table may have changed.
    fn members_applied(&self, index: Index);

    /// Ticks may be due.
    fn tick(&self);

    fn transfer_leadership(&self, to: NodeId);

    /// An image for this peer is staged; it contains the state at `id`.
    fn snapshot_ready(&self, to: NodeId, id: LogId, membership: Membership);

    /// No image can be sent to this peer now.
    fn snapshot_failed(&self, to: NodeId);
}
