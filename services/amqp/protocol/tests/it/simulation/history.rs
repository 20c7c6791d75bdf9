//! The promises, as checks of what clients see. A violation begins with one of these names.
//!
//! | name | promise |
//! |---|---|
//! | `lost` | Every queue delivers every confirmed message, and a worker acknowledges it. |
//! | `misnumbered confirm` | Confirms cover the publishes in order, each once. |
//! | `unconfirmed` | A publisher whose connection lives gets all its confirms. |
//! | `unmarked repeat` | Every delivery of a message but the first is marked as redelivered. |
//! | `out of order` | A worker's first deliveries from one publisher are in the order of their publishing. |
//! | `second holder` | A message is delivered again only if its holder has rejected it, or loses its connection. |
//! | `prefetch` | A worker holds no more than its prefetch. |

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_amqp_wire::method::{BasicAck, BasicDeliver};

pub const PREFETCH: u16 = 3;

pub type Verdict = Result<(), String>;

/// The publisher's socket, and the message's number there.
pub type Message = (usize, u64);

/// A message in one queue.
type Queued = (usize, Message);

#[derive(Default)]
pub struct History {
    /// By socket.
    published: BTreeMap<usize, u64>,
    confirmed: BTreeMap<usize, u64>,
    held: BTreeMap<usize, VecDeque<(u64, Queued)>>,
    /// The number of the last first delivery, by worker and publisher.
    latest: BTreeMap<(usize, usize), u64>,
    unmarked: BTreeSet<Queued>,
    acknowledged: BTreeSet<Queued>,
    /// The socket and the time of each delivery that has not been rejected.
    holders: BTreeMap<Queued, Vec<(usize, u64)>>,
    /// The number of publishes so far, which serves as the clock.
    time: u64,
    /// When the newest message that a worker has got was published. The virtual host still had its connection
    /// then.
    connected_until: BTreeMap<usize, u64>,
}

/// Returns the message that has this body, and the time of its publish.
pub fn identify(body: &[u8]) -> (Message, u64) {
    let mut numbers =
        body.split(|byte| *byte == b' ').map(|it| str::from_utf8(it).unwrap().parse::<u64>().unwrap());
    let [publisher, number, time] = std::array::from_fn(|_| numbers.next().unwrap());
    ((publisher as usize, number), time)
}

impl History {
    pub fn confirmed(&self) -> Vec<Message> {
        self.confirmed.iter().flat_map(|(socket, last)| (1..=*last).map(|it| (*socket, it))).collect()
    }

    /// Returns the body of a publisher's next message.
    pub fn publish(&mut self, socket: usize, padding: usize) -> Vec<u8> {
        let number = self.published.entry(socket).or_default();
        *number += 1;
        self.time += 1;
        [format!("{socket} {number} {} ", self.time).into_bytes(), vec![b'.'; padding]].concat()
    }

    pub fn on_confirm(&mut self, socket: usize, ack: &BasicAck) -> Verdict {
        let next = self.confirmed.insert(socket, ack.delivery_tag).unwrap_or(0) + 1;
        let highest = if ack.multiple { self.published[&socket] } else { next };
        if (next..=highest).contains(&ack.delivery_tag) {
            Ok(())
        } else {
            Err(format!("misnumbered confirm: {ack:?}"))
        }
    }

    pub fn on_delivery(
        &mut self,
        socket: usize,
        queue: usize,
        deliver: &BasicDeliver,
        body: &[u8],
    ) -> Verdict {
        let ((publisher, number), time) = identify(body);
        let queued = (queue, (publisher, number));
        if !deliver.redelivered {
            if !self.unmarked.insert(queued) {
                return Err(format!("unmarked repeat of {queued:?}"));
            }
            if self.latest.insert((socket, publisher), number) > Some(number) {
                return Err(format!("out of order: {queued:?}"));
            }
        }
        self.holders.entry(queued).or_default().push((socket, self.time));
        let connected_until = self.connected_until.entry(socket).or_default();
        *connected_until = time.max(*connected_until);
        let held = self.held.entry(socket).or_default();
        held.push_back((deliver.delivery_tag, queued));
        if held.len() > PREFETCH.into() { Err(format!("prefetch exceeded: {held:?}")) } else { Ok(()) }
    }

    /// Returns the tag of the oldest delivery that a worker holds, which it then acknowledges or rejects.
    pub fn settle(&mut self, socket: usize, requeue: bool) -> Option<u64> {
        let (tag, queued) = self.held.get_mut(&socket)?.pop_front()?;
        if requeue {
            self.holders.get_mut(&queued)?.retain(|(holder, _)| *holder != socket);
        } else {
            self.acknowledged.insert(queued);
        }
        Some(tag)
    }

    /// Checks the end of a run in which workers have emptied the queues. Returns the number of confirmed
    /// messages.
    pub fn finish(&self, queues: usize, is_open: impl Fn(usize) -> bool) -> Result<usize, String> {
        let confirmed = self.confirmed();
        let mut expected =
            (0..queues).flat_map(|queue| confirmed.iter().map(move |message| (queue, *message)));
        if let Some(queued) = expected.find(|queued| !self.acknowledged.contains(queued)) {
            return Err(format!("lost: {queued:?}"));
        }
        let is_waiting =
            |(socket, last): &(&usize, &u64)| is_open(**socket) && self.confirmed.get(socket) != Some(last);
        if let Some(publisher) = self.published.iter().find(is_waiting) {
            return Err(format!("unconfirmed: {publisher:?}"));
        }
        // Workers on lagging members can see deliveries in another order than they were made, so either may
        // be gone.
        let is_shared = |holders: &[(usize, u64)]| {
            let outlives = |socket: usize, time| is_open(socket) || self.connected_until[&socket] > time;
            holders.iter().enumerate().any(|(at, (second, time))| {
                outlives(*second, *time) && holders[..at].iter().any(|(first, _)| outlives(*first, *time))
            })
        };
        match self.holders.iter().find(|(_, holders)| is_shared(holders)) {
            Some(found) => Err(format!("second holder: {found:?}")),
            None => Ok(confirmed.len()),
        }
    }
}
