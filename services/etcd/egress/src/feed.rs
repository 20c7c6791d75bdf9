//! The queues that carry encoded messages from a [`Hub`] to its streams. The hub's capacity bounds them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use quorate_api::convert::{Answering, watch};
use quorate_budget::Account;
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
    account: Option<Account>,
    /// The queue had messages at the last call of [`Sender::evict_if_unread`], and none was taken since.
    is_unread: bool,
    is_evicted: bool,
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
        let mut queue = queue.lock();
        let response = encoded.entry(Arc::as_ptr(&message)).or_insert_with(|| {
            let response = SharedResponse::new(&watch::response(answering, to.id, &message));
            Arc::new(response.charged_to(queue.account.as_ref()))
        });
        queue.messages.push_back((to.id, Arc::clone(response)));
        readers.extend(queue.reader.take());
    }
    readers.into_iter().for_each(Waker::wake);
}

impl Sender {
    /// Has the messages counted until all their streams have taken them.
    pub fn charge_to(&self, account: &Account) {
        self.0.lock().account = Some(account.clone());
    }

    /// Discards the messages if none has been taken since the last call, and then returns true. The caller
    /// must drop this sender before it distributes more, or the stream would have a gap.
    pub fn evict_if_unread(&self) -> bool {
        let mut queue = self.0.lock();
        if queue.is_unread {
            queue.is_evicted = true;
            queue.messages = VecDeque::new();
        }
        queue.is_unread = !queue.messages.is_empty();
        queue.is_evicted
    }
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
        queue.is_unread = false;
        if next.is_some() || queue.is_closed {
            return Poll::Ready(next);
        }
        queue.messages.shrink_to(IDLE_CAPACITY);
        queue.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub fn is_evicted(&self) -> bool {
        self.0.lock().is_evicted
    }

    /// Returns the number of queued messages.
    pub fn unread(&self) -> usize {
        self.0.lock().messages.len()
    }
}
