//! A watch stream carries events from the keyspace's watch thread to a gRPC call. The call is either a
//! client's `Watch`, or a call of the Lock or Election service that waits for other clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use quorate_kv::{StreamId, WatchCreate, WatchMessage};
use tokio::sync::mpsc::UnboundedReceiver;

use super::KeyspaceReplica;
use super::inputs::WatchInput;

/// Ids of watch streams, unique within the process.
static NEXT_STREAM: AtomicU64 = AtomicU64::new(1);

/// A stream of watch messages. Its watchers end when it is dropped.
pub struct WatchStream {
    pub group: Arc<KeyspaceReplica>,
    pub id: StreamId,
    messages: UnboundedReceiver<WatchMessage>,
}

impl WatchStream {
    pub fn open(group: &Arc<KeyspaceReplica>) -> Self {
        let id = StreamId(NEXT_STREAM.fetch_add(1, Ordering::Relaxed));
        let (sender, messages) = tokio::sync::mpsc::unbounded_channel();
        // The watch thread gets events only while the count is above 0. So increment the count before opening
        // the stream, or the stream could miss an event.
        group.watch_streams.fetch_add(1, Ordering::SeqCst);
        group.watches.send(WatchInput::Open(id, sender));
        WatchStream { group: Arc::clone(group), id, messages }
    }

    /// Opens a stream with one watcher.
    pub fn with_watcher(group: &Arc<KeyspaceReplica>, create: WatchCreate) -> Self {
        let stream = WatchStream::open(group);
        group.watches.send(WatchInput::Create(stream.id, create));
        stream
    }

    /// Returns the next message; `None` once the member stops.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<WatchMessage>> {
        let message = std::task::ready!(self.messages.poll_recv(context));
        if message.is_some() {
            self.group.watches.send(WatchInput::Delivered(self.id));
        }
        Poll::Ready(message)
    }

    pub async fn next(&mut self) -> Option<WatchMessage> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// Returns the number of unread messages.
    pub fn unread(&self) -> usize {
        self.messages.len()
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.group.watches.send(WatchInput::Close(self.id));
        self.group.watch_streams.fetch_sub(1, Ordering::SeqCst);
    }
}
