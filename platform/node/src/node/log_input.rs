//! Requests from the groups to the log thread.

use quorate_protocol::{Entry, LogId, NodeId, Recovered, Seq, WriteOp};

use super::groups::GroupId;
use super::peers::registry::GroupMessage;

/// An input of the log thread. The sequence numbers of writes (`Seq`) are counted separately for each group.
pub enum LogInput {
    Write {
        group: GroupId,
        seq: Seq,
        ops: Vec<WriteOp>,
    },
    /// Send `message` once the group's write with the sequence number `after` is durable.
    Send {
        group: GroupId,
        to: NodeId,
        message: GroupMessage,
        after: Seq,
    },
    /// Rewrite an idle group's remaining entries at the end of the log, so that old segments can be reused.
    /// `None` means that the group has too many entries to rewrite; its next checkpoint frees the segments.
    Rewrite {
        group: GroupId,
        entries: Option<Vec<Entry>>,
    },
    /// This member no longer has a replica of the group, but may get one again. The entries are dropped; the
    /// replica's promises (its votes) are kept, also on disk, and are sent to `kept`.
    Leave {
        group: GroupId,
        kept: crossbeam_channel::Sender<Recovered>,
    },
    /// The group's replica has been rebuilt as the only voter, after a loss of quorum. Its log is reset to
    /// `id`, and the sequence numbers of its writes start again.
    Restart {
        group: GroupId,
        id: LogId,
    },
    /// The cluster has reached this level.
    Level(u32),
    /// A group has been deleted permanently.
    Forget(GroupId),
    Stop,
}
