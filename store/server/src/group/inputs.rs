//! What comes to the threads and combiners of a group.

use bytes::Bytes;
use quorate_commit::Record;
use quorate_kv::{Event, StreamId, WatchCreate, WatchMessage};
use quorate_protocol::{Entry, Index, LogId, Membership, NodeId, ReadId, Role, Seq};
use quorate_storage::Image;
use tokio::sync::mpsc::UnboundedSender;

use super::transactions::TxnMessage;

/// To the consensus core, whose messages are `M`.
pub enum ConsensusInput<M> {
    /// Ticks may be due.
    Clock,
    /// A command to replicate.
    Propose(Bytes),
    /// A command that is replicated only if this node is still the leader of this round.
    LeaderCommand {
        round: u64,
        data: Bytes,
    },
    /// A read to confirm.
    Read(ReadId),
    Message(NodeId, M),
    /// A peer's message with the image that came before it.
    Snapshot(NodeId, M, Image),
    /// The connection to a peer began or ended.
    LinkReset(NodeId),
    /// Writes up to here are on disk.
    Durable(Seq),
    /// The log thread needs all entries of this group again.
    RewriteLog,
    /// An image for a peer is staged.
    SnapshotReady(NodeId, LogId, Membership),
    /// An image was handed over, or not.
    SnapshotSent(NodeId, bool),
    /// A durable checkpoint of the state covers the log up to here.
    Checkpointed(Index),
    /// The state machine has applied everything up to here, a leader's first entry or a change of the members included.
    MembersApplied(Index),
    /// Transfer the leadership to this voter.
    Transfer(NodeId),
    /// The leader of this round lets the group rest after this entry.
    Rest {
        leader: NodeId,
        round: u64,
        last: u64,
    },
    Stop,
}

/// To the state machine.
pub enum ApplyInput {
    Entries(Vec<Entry>),
    /// Complete these reads once everything up to the index is applied.
    Reads(Vec<ReadId>, Index),
    /// The node's role changed.
    Role(Role),
    /// Of a transaction across keyspaces.
    TxnMessage(TxnMessage),
    /// The log has refused this record of one.
    RecordLost(Record),
    /// Time has passed for them.
    Ticks(u32),
    /// Replace the state by this image, then answer.
    Install(Image, crossbeam_channel::Sender<()>),
    Stop,
}

/// To the watch thread.
pub enum WatchInput {
    /// Events by revision, in order.
    Events(Vec<(i64, Vec<Event>)>),
    /// The state was replaced by one at this revision.
    Jump(i64),
    /// A stream begins; its messages go to the sender.
    Open(StreamId, UnboundedSender<WatchMessage>),
    Close(StreamId),
    Create(StreamId, WatchCreate),
    /// Answer a request to watch with the reason why it is refused.
    Refuse(StreamId, String),
    /// Cancel the stream's watch with this id.
    Cancel(StreamId, i64),
    /// A client asks for a progress notification.
    Progress(StreamId),
    /// A client has taken a message.
    Delivered(StreamId),
    Stop,
}
