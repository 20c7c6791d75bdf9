//! What a group asks of the log thread.

use quorate_protocol::{Entry, NodeId, Recovered, Seq, WriteOp};

use super::groups::GroupId;
use super::peers::registry::GroupMessage;

/// Each group numbers its writes itself.
pub enum LogInput {
    Write {
        group: GroupId,
        seq: Seq,
        ops: Vec<WriteOp>,
    },
    /// Send this once the group's write `after` is durable.
    Send {
        group: GroupId,
        to: NodeId,
        message: GroupMessage,
        after: Seq,
    },
    /// All entries after the base of an idle group's log: write them again, so that old segments can be reused. `None`: the group
    /// has too many, and its next checkpoint frees the segments.
    Rewrite {
        group: GroupId,
        entries: Option<Vec<Entry>>,
    },
    /// This node has no replica of the group any more, but may get one again: its entries are dropped, and what the replica has
    /// promised is kept, also on disk. Answers with that.
    Leave {
        group: GroupId,
        kept: crossbeam_channel::Sender<Recovered>,
    },
    /// The cluster has reached this level.
    Level(u32),
    /// A group has ended for ever.
    Forget(GroupId),
    Stop,
}
