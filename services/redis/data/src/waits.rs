//! The queues of blocked clients, their deadlines, and the keys whose queues must be looked at.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use quorate_table::{Db, SYSTEM};

use crate::conditions::ClientId;
use crate::watches::DbKey;

const MAP_ENTRY_BYTES: usize = 400;

/// The clients that compete for the same elements of a key. If the first gets nothing, neither do the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lane {
    pub kind: u8,
    pub wakes_on_delete: bool,
    pub rivals: Rivals,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rivals {
    All,
    ConsumerGroup(Bytes),
    Alone(ClientId),
}

/// A client's place in a key's queue: its `Lane`, and a ticket number that gives the order of arrival.
type Place = (Lane, u64);

/// The request of a blocked client.
#[derive(Debug)]
pub struct Wait {
    pub request: Bytes,
    /// The length of the request as the client has sent it.
    pub consumed: usize,
    pub keys: Vec<DbKey>,
    pub place: Place,
    pub deadline_ms: Option<u64>,
    /// Set if the connection was asked to resubmit the request. The clients queued behind it in its `Lane`
    /// wait for it until this time.
    pub recalled_until_ms: Option<u64>,
}

impl Wait {
    pub fn memory(&self) -> usize {
        3 * self.request.len() + self.keys.len() * MAP_ENTRY_BYTES
    }

    fn alarm_ms(&self) -> Option<u64> {
        self.recalled_until_ms.or(self.deadline_ms)
    }
}

#[derive(Debug, Default)]
struct Queue {
    clients: BTreeMap<Place, ClientId>,
    is_ready: bool,
}

#[derive(Debug, Default)]
pub struct Waits {
    queues: [BTreeMap<Vec<u8>, Queue>; SYSTEM as usize + 1],
    alarms: BTreeSet<(u64, ClientId)>,
    ready: VecDeque<DbKey>,
    /// The last place that has been visited in the queue of the first ready key.
    visited: Option<Place>,
    tickets: u64,
}

impl Waits {
    pub fn next_ticket(&mut self) -> u64 {
        self.tickets += 1;
        self.tickets
    }

    pub fn add(&mut self, id: ClientId, wait: &Wait) {
        self.alarms.extend(wait.alarm_ms().map(|ms| (ms, id)));
        for (db, key) in &wait.keys {
            let queue = self.queues[usize::from(*db)].entry(key.clone()).or_default();
            queue.clients.insert(wait.place.clone(), id);
        }
    }

    pub fn remove(&mut self, id: ClientId, wait: &Wait) {
        self.remove_alarm(id, wait);
        for key in &wait.keys {
            let queues = &mut self.queues[usize::from(key.0)];
            let Some(queue) = queues.get_mut(&key.1) else { continue };
            queue.clients.remove(&wait.place);
            if queue.clients.is_empty() {
                queues.remove(&key.1);
            } else if wait.recalled_until_ms.is_some() {
                self.on_changed(key);
            }
        }
    }

    pub fn remove_alarm(&mut self, id: ClientId, wait: &Wait) {
        if let Some(ms) = wait.alarm_ms() {
            self.alarms.remove(&(ms, id));
        }
    }

    pub fn first_alarm(&self) -> Option<(u64, ClientId)> {
        self.alarms.first().copied()
    }

    pub fn contains(&self, db: Db, key: &[u8]) -> bool {
        self.queues[usize::from(db)].contains_key(key)
    }

    pub fn keys(&self, db: Db) -> impl Iterator<Item = &Vec<u8>> {
        self.queues[usize::from(db)].keys()
    }

    pub fn key_count(&self) -> usize {
        self.queues.iter().map(BTreeMap::len).sum()
    }

    pub fn on_changed(&mut self, key: &DbKey) {
        if let Some(queue) = self.queues[usize::from(key.0)].get_mut(&key.1)
            && !core::mem::replace(&mut queue.is_ready, true)
        {
            self.ready.push_back(key.clone());
        }
    }

    #[inline]
    pub fn has_ready_key(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the next client that is blocked on a ready key. If the key changes while its queue is being
    /// visited, the queue is visited again.
    pub fn visit_next(&mut self) -> Option<(&DbKey, &Lane, ClientId)> {
        loop {
            let (db, key) = self.ready.front()?;
            let visited = self.visited.take();
            if let Some(queue) = self.queues[usize::from(*db)].get_mut(key) {
                queue.is_ready &= visited.is_some();
                let mut later = queue.clients.range((visited.map_or(Unbounded, Excluded), Unbounded));
                if let Some((place, id)) = later.next() {
                    return Some((self.ready.front()?, &self.visited.insert(place.clone()).0, *id));
                }
            }
            self.ready.pop_front();
        }
    }

    /// Makes `visit_next` skip the remaining clients in the `Lane` of the client that it returned last.
    pub fn skip_lane(&mut self) {
        if let Some((_, ticket)) = &mut self.visited {
            *ticket = u64::MAX;
        }
    }
}
