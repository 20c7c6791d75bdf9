//! The inputs of the watch task.

use std::sync::Arc;

use quorate_egress::feed;
use quorate_kv::{Event, StreamId, WatchCreate};

use quorate_etcd_memory::ClientMemory;

pub enum WatchInput {
    /// Events by revision, in order.
    Events(Vec<(i64, Vec<Event>)>),
    /// The whole state was replaced, and is now at this revision.
    Jump(i64),
    /// A watch stream begins; its messages are to be sent on this channel.
    Open(StreamId, feed::Sender),
    /// The watchers of this stream count against this client.
    Owner(StreamId, Arc<ClientMemory>),
    Close(StreamId),
    Create(StreamId, WatchCreate),
    /// Refuse a watch request, with this reason.
    Refuse(StreamId, String),
    /// Cancel the stream's watch with this id.
    Cancel(StreamId, i64),
    /// A client asks for a progress notification.
    Progress(StreamId),
    /// A client has taken this many messages from this watch stream's channel.
    Delivered(StreamId, usize),
}
