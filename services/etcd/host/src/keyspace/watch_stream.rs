//! A watch stream carries events from the keyspace's watch task to a gRPC call. The call is either a
//! client's `Watch`, or a call of the Lock or Election service that waits for other clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use quorate_api::proto::etcdserverpb::WatchResponse;
use quorate_egress::feed::{self, Delivery};
use quorate_kv::{StreamId, WatchCreate};

use super::KeyspaceReplica;
use super::inputs::WatchInput;

/// The id for the next watch stream. Ids are unique within the process.
static NEXT_STREAM: AtomicU64 = AtomicU64::new(1);

/// Deliveries are reported to the watch task once they amount to this many messages or bytes. Both limits
/// must be well below half of a stream's capacity, because blocked watchers resume only when the task sees
/// that the stream is at most half full.
const REPORT_MESSAGES: usize = 256;
const REPORT_BYTES: usize = 1 << 20;

/// A stream of watch messages. Its watchers end when it is dropped.
pub struct WatchStream {
    pub group: Arc<KeyspaceReplica>,
    pub id: StreamId,
    pub messages: feed::Receiver,
    unreported: usize,
    unreported_bytes: usize,
}

impl WatchStream {
    pub fn open(group: &Arc<KeyspaceReplica>) -> Self {
        let id = StreamId(NEXT_STREAM.fetch_add(1, Ordering::Relaxed));
        let (sender, messages) = feed::queue();
        // The watch task gets events only while the count is above 0. So increment the count before opening
        // the stream, or the stream could miss an event.
        group.watch_streams.fetch_add(1, Ordering::SeqCst);
        group.watches.send(WatchInput::Open(id, sender));
        WatchStream { group: Arc::clone(group), id, messages, unreported: 0, unreported_bytes: 0 }
    }

    /// Opens a stream with one watcher.
    pub fn with_watcher(group: &Arc<KeyspaceReplica>, create: WatchCreate) -> Self {
        let stream = WatchStream::open(group);
        group.watches.send(WatchInput::Create(stream.id, create));
        stream
    }

    /// Returns the next message; `None` once the member stops.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        let delivery = std::task::ready!(self.messages.poll_next(context));
        if let Some((_, response)) = &delivery {
            self.unreported += 1;
            self.unreported_bytes += response.size();
            if self.unreported >= REPORT_MESSAGES || self.unreported_bytes >= REPORT_BYTES {
                self.unreported_bytes = 0;
                self.group.watches.send(WatchInput::Delivered(self.id, std::mem::take(&mut self.unreported)));
            }
        }
        Poll::Ready(delivery)
    }

    pub async fn next(&mut self) -> Option<WatchResponse> {
        let (watch_id, response) = std::future::poll_fn(|context| self.poll_next(context)).await?;
        Some(response.decode(watch_id))
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.group.watches.send(WatchInput::Close(self.id));
        self.group.watch_streams.fetch_sub(1, Ordering::SeqCst);
    }
}
