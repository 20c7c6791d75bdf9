//! The queues that carry encoded messages from a [`Hub`] to its streams. The hub's capacity bounds them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use quorate_api::convert::{Answering, watch};
use quorate_kv::{Hub, StreamId};

use crate::encode::SharedResponse;

/// An empty queue keeps memory for at most this many messages.
const IDLE_CAPACITY: usize = 256;

/// A watch id, and the response for that watcher.
pub type Delivery = (i64, Arc<SharedResponse>);

#[derive(Default)]
struct Queue {
    messages: VecDeque<Delivery>,
    reader: Option<Waker>,
    is_closed: bool,
}

/// The writing end of a queue. Dropping it closes the queue.
pub struct Sender(Arc<Mutex<Queue>>);

/// The reading end of a queue. Only one of its clones may be polled.
#[derive(Clone)]
pub struct Receiver(Arc<Mutex<Queue>>);

pub fn queue() -> (Sender, Receiver) {
    let queue = Arc::default();
    (Sender(Arc::clone(&queue)), Receiver(queue))
}

/// Moves the hub's outbox to the streams' queues. Encodes each distinct message once, and wakes the readers
/// only at the end.
pub fn distribute(hub: &mut Hub, streams: &BTreeMap<StreamId, Sender>, answering: Answering) {
    // The encoded responses, by the address of their message. All messages are allocated before the loop
    // begins, so a freed address cannot reappear as that of another message.
    let mut encoded = BTreeMap::new();
    let mut readers = Vec::new();
    for (to, message) in hub.drain_shared() {
        let Some(Sender(queue)) = streams.get(&to.stream) else { continue };
        let response = encoded
            .entry(Arc::as_ptr(&message))
            .or_insert_with(|| Arc::new(SharedResponse::new(&watch::response(answering, to.id, &message))));
        let mut queue = queue.lock();
        queue.messages.push_back((to.id, Arc::clone(response)));
        readers.extend(queue.reader.take());
    }
    readers.into_iter().for_each(Waker::wake);
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.is_closed = true;
        if let Some(reader) = queue.reader.take() {
            drop(queue);
            reader.wake();
        }
    }
}

impl Receiver {
    /// Returns the next message; `None` once the queue is closed and empty.
    pub fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Delivery>> {
        let mut queue = self.0.lock();
        let next = queue.messages.pop_front();
        if next.is_some() || queue.is_closed {
            return Poll::Ready(next);
        }
        queue.messages.shrink_to(IDLE_CAPACITY);
        queue.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Returns the number of queued messages.
    pub fn unread(&self) -> usize {
        self.0.lock().messages.len()
    }
}
