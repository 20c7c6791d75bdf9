//! Clients that wait for an outcome.
//!
//! A request that goes through the log is identified by the member that proposed it and by a number. That
//! member keeps a waiter under the number until it has applied the request's entry, or the client gives up.
//! Reads wait the same way. The number of waiters is bounded: a member refuses requests that it could not
//! answer in time.
//!
//! A task can wait for one request through a [`Waiter`], or for many requests through an [`Inbox`], which
//! collects their outcomes. The inbox wakes its task only once for all outcomes that arrive together.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// A table of requests by their numbers. The member chooses the numbers, so a client cannot cause collisions.
pub type ByNumber<T> = HashMap<u64, T, BuildHasherDefault<NumberHasher>>;

/// A hasher for request numbers. It multiplies by 2^64 divided by the golden ratio (Fibonacci hashing).
#[derive(Default)]
pub struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&byte| self.write_u64(byte.into()));
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// A request's number and its outcome, which is `None` if the member stops first.
pub type Arrival<T> = (u64, Option<T>);

/// Collects the outcomes for a task that waits for many requests.
#[derive(Debug)]
pub struct Inbox<T> {
    arrivals: Mutex<Vec<Arrival<T>>>,
    owner: Arc<Notify>,
}

impl<T> Inbox<T> {
    /// Creates an inbox that notifies `owner` when outcomes of requests arrive in it.
    pub fn new(owner: Arc<Notify>) -> Self {
        Inbox { arrivals: Mutex::default(), owner }
    }

    /// Moves everything that has arrived into `arrivals`, which must be empty. The vector's capacity is
    /// reused.
    pub fn take_all(&self, arrivals: &mut Vec<Arrival<T>>) {
        debug_assert!(arrivals.is_empty(), "the arrivals taken before must be processed first");
        std::mem::swap(&mut *self.arrivals.lock(), arrivals);
    }

    fn put(&self, arrivals: &mut Vec<Arrival<T>>) {
        self.arrivals.lock().append(arrivals);
        self.owner.notify_one();
    }
}

/// An inbox, and the outcomes to deliver to it.
type Delivery<T> = (Arc<Inbox<T>>, Vec<Arrival<T>>);

#[derive(Debug)]
enum Client<T> {
    Task(oneshot::Sender<T>),
    Batched(Arc<Inbox<T>>),
}

/// The data kept about a request while its client waits.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// The leader that the request was sent to; 0 if unknown, or none in particular.
    pub leader: u64,
    /// The number of bytes that the request will count against the quota.
    pub bytes: u64,
}

impl From<u64> for Sent {
    /// Describes a request that is sent to `leader` and uses none of the storage quota.
    fn from(leader: u64) -> Self {
        Sent { leader, bytes: 0 }
    }
}

#[derive(Debug)]
pub struct Waiters<T> {
    next: AtomicU64,
    max: usize,
    closed: AtomicBool,
    /// The waiting requests, by number.
    waiting: Mutex<ByNumber<(Sent, Client<T>)>>,
    /// The total number of bytes that the requests in `waiting` will count against the quota.
    bytes: AtomicU64,
}

/// An entry in [`Waiters`], removed when dropped.
#[derive(Debug)]
pub struct Waiter<'a, T> {
    waiters: &'a Waiters<T>,
    number: u64,
    receiver: oneshot::Receiver<T>,
    done: bool,
}

impl<T> Waiters<T> {
    /// Creates a table for at most `max` waiters. `first` is the first request number, which should differ
    /// between incarnations of a member.
    pub fn new(first: u64, max: usize) -> Self {
        Waiters {
            next: AtomicU64::new(first),
            max,
            closed: AtomicBool::new(false),
            waiting: Mutex::default(),
            bytes: AtomicU64::new(0),
        }
    }

    /// Adds a waiter. Returns `None` if there are too many.
    pub fn register(&self, sent: impl Into<Sent>) -> Option<Waiter<'_, T>> {
        let (sender, receiver) = oneshot::channel();
        let number = self.insert(sent.into(), Client::Task(sender))?;
        Some(Waiter { waiters: self, number, receiver, done: false })
    }

    /// Like `register`, for a request whose outcome goes to `inbox`. Returns its number.
    pub fn register_batched(&self, sent: impl Into<Sent>, inbox: &Arc<Inbox<T>>) -> Option<u64> {
        self.insert(sent.into(), Client::Batched(Arc::clone(inbox)))
    }

    fn insert(&self, sent: Sent, client: Client<T>) -> Option<u64> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut waiting = self.waiting.lock();
        if waiting.len() >= self.max {
            return None;
        }
        if !self.closed.load(Ordering::SeqCst) {
            self.bytes.fetch_add(sent.bytes, Ordering::Relaxed);
            waiting.insert(number, (sent, client));
            return Some(number);
        }
        drop(waiting);
        client.stop(number);
        Some(number)
    }

    /// Fails all current and future waiters. Called when the member stops.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.into_iter().for_each(|(number, (_, client))| client.stop(number));
    }

    /// Removes a request that no client waits for any more.
    pub fn forget(&self, number: u64) {
        self.remove(&mut self.waiting.lock(), number);
    }

    fn remove(&self, waiting: &mut ByNumber<(Sent, Client<T>)>, number: u64) -> Option<Client<T>> {
        let (sent, client) = waiting.remove(&number)?;
        self.bytes.fetch_sub(sent.bytes, Ordering::Relaxed);
        Some(client)
    }

    /// Returns the number of bytes that the requests in progress will count against the storage quota.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number that the next request will get.
    pub fn next(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// Returns the numbers of the waiting requests that were sent to a leader other than `leader`. Only
    /// numbers below `before` are included.
    pub fn sent_to_others(&self, before: u64, leader: u64) -> Vec<u64> {
        let waiting = self.waiting.lock();
        let is_sent_to_other = |(&number, (sent, _)): (&u64, &(Sent, _))| {
            (number < before && sent.leader != 0 && sent.leader != leader).then_some(number)
        };
        waiting.iter().filter_map(is_sent_to_other).collect()
    }

    /// Records that these requests are sent to a leader now.
    pub fn set_leader(&self, numbers: impl Iterator<Item = u64>, leader: u64) {
        let mut waiting = self.waiting.lock();
        for number in numbers {
            if let Some((sent, _)) = waiting.get_mut(&number) {
                sent.leader = leader;
            }
        }
    }

    /// Delivers outcomes, given as pairs of request number and outcome. Those that nobody waits for are
    /// dropped.
    pub fn complete(&self, values: impl IntoIterator<Item = (u64, T)>) {
        self.complete_after(values, || {});
    }

    /// Like [`complete`](Self::complete), but calls `act` in between: after the sizes of the completed
    /// requests have been subtracted from [`bytes`](Self::bytes), and before any client is answered.
    pub fn complete_after(&self, values: impl IntoIterator<Item = (u64, T)>, act: impl FnOnce()) {
        let values = values.into_iter();
        let expected = values.size_hint().1.unwrap_or(0);
        let mut tasks = Vec::new();
        // Consecutive outcomes for the same inbox are delivered together. Usually all go to one inbox.
        let mut deliveries: Vec<Delivery<T>> = Vec::new();
        let mut waiting = self.waiting.lock();
        for (number, value) in values {
            match self.remove(&mut waiting, number) {
                Some(Client::Task(sender)) => tasks.push((sender, value)),
                Some(Client::Batched(inbox)) => {
                    if !deliveries.last().is_some_and(|(last, _)| Arc::ptr_eq(last, &inbox)) {
                        let capacity = if deliveries.is_empty() { expected } else { 0 };
                        deliveries.push((inbox, Vec::with_capacity(capacity)));
                    }
                    deliveries.last_mut().expect("there is one for this inbox").1.push((number, Some(value)));
                }
                None => {}
            }
        }
        drop(waiting);
        act();
        // An error means that the client has given up meanwhile.
        tasks.into_iter().for_each(|(sender, value)| drop(sender.send(value)));
        deliveries.into_iter().for_each(|(inbox, mut arrivals)| inbox.put(&mut arrivals));
    }
}

impl<T> Client<T> {
    /// Tells the client that the member is stopping. A `Client::Task` learns this when its sender is dropped.
    fn stop(self, number: u64) {
        if let Client::Batched(inbox) = self {
            inbox.put(&mut vec![(number, None)]);
        }
    }
}

impl<T> Waiter<'_, T> {
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Waits for the request's outcome. Returns `None` if the member stops first.
    pub async fn wait(mut self) -> Option<T> {
        let value = (&mut self.receiver).await.ok();
        self.done = true;
        value
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        if !self.done {
            self.waiters.forget(self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_to_another_leader_are_found() {
        let waiters: Waiters<()> = Waiters::new(10, 10);
        let waiting = [1, 2, 0, 1].map(|leader| waiters.register(leader).expect("room"));
        let before = waiting[3].number();
        assert_eq!(waiters.sent_to_others(before, 2), [waiting[0].number()], "the last came later");
        waiters.complete([(waiting[0].number(), ())]);
        assert_eq!(waiters.sent_to_others(before, 2), [0; 0], "it is completed");
        assert_eq!(waiters.sent_to_others(waiters.next(), 2), [before]);
    }

    /// Checks that `complete_after` runs its callback before it answers the client. A keyspace uses the
    /// callback to count a write's size against the quota. If the answer came first, the client could send
    /// its next write before the previous one is counted.
    #[test]
    fn what_is_done_before_an_answer_comes_before_it() {
        let waiters: Waiters<()> = Waiters::new(1, 1);
        let mut waiter = waiters.register(Sent { leader: 0, bytes: 7 }).expect("room");
        let number = waiter.number();
        let mut is_first = false;
        waiters.complete_after([(number, ())], || {
            is_first = waiters.bytes() == 0 && waiter.receiver.try_recv().is_err();
        });
        assert!(is_first && waiter.receiver.try_recv().is_ok());
    }

    #[test]
    fn outcomes_of_a_batch_arrive_together() {
        let waiters: Waiters<u8> = Waiters::new(1, 3);
        let owner = Arc::new(Notify::new());
        let inboxes = [(); 2].map(|()| Arc::new(Inbox::new(Arc::clone(&owner))));
        let register = |at: usize| waiters.register_batched(0, &inboxes[at]);
        let numbers = [0, 1, 0].map(|at| register(at).expect("room"));
        assert_eq!(register(0), None, "there is no more room");
        waiters.complete(numbers.map(|number| (number, 7)));
        let arrived = |at: usize| {
            let mut arrivals = Vec::new();
            inboxes[at].take_all(&mut arrivals);
            arrivals
        };
        assert_eq!(arrived(0), [(numbers[0], Some(7)), (numbers[2], Some(7))]);
        assert_eq!(arrived(1), [(numbers[1], Some(7))]);

        let [forgotten, running] = [0, 0].map(|at| register(at).expect("room"));
        waiters.forget(forgotten);
        waiters.close();
        let late = register(0).expect("it fails by its outcome");
        assert_eq!(arrived(0), [(running, None), (late, None)]);
    }

    #[test]
    fn a_request_that_was_only_queued_is_not_lost_with_a_former_leader() {
        let waiters = Waiters::<()>::new(1, 10);
        let inbox = Arc::new(Inbox::new(Arc::default()));
        let [early, late, _queued] = [(); 3].map(|()| waiters.register_batched(0, &inbox).expect("room"));
        waiters.set_leader([early].into_iter(), 7);
        waiters.set_leader([late].into_iter(), 8);
        assert_eq!(waiters.sent_to_others(waiters.next(), 8), [early]);
    }
}
