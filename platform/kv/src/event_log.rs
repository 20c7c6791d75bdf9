//! The event log: the administrative changes of a cluster, and what the cluster has done by itself.
//!
//! The log is bounded. When it is full, the user with the most events loses the oldest of them, so no user
//! can push another's events out.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterEvent {
    /// A random number, by which a repeated proposal of the event is recognized.
    pub nonce: u64,
    /// The time on the reporting member, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The name of the reporting member.
    pub member: String,
    /// Who has made the change; empty for the cluster itself.
    pub user: String,
    /// The user's IP address, if known.
    pub address: String,
    /// What was done, such as `topic delete`.
    pub action: String,
    /// To what it was done, and how. It never has a secret.
    pub detail: String,
    /// True if the call was interrupted, so that the change may not have been made.
    pub is_uncertain: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventLog {
    /// The events with their numbers, which ascend from 1.
    events: VecDeque<(u64, Arc<ClusterEvent>)>,
}

impl EventLog {
    /// The number of events that are kept.
    pub const CAPACITY: usize = 2_000;

    /// Returns the events with their numbers, the oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &ClusterEvent)> + ExactSizeIterator {
        self.events.iter().map(|(number, event)| (*number, &**event))
    }

    pub(crate) fn append(&mut self, events: &[ClusterEvent]) {
        for event in events {
            if self.iter().all(|(_, known)| known.nonce != event.nonce) {
                let number = self.events.back().map_or(1, |(last, _)| last.saturating_add(1));
                if self.events.len() >= Self::CAPACITY {
                    self.evict();
                }
                self.events.push_back((number, Arc::new(event.clone())));
            }
        }
    }

    fn evict(&mut self) {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        self.iter().for_each(|(_, event)| *counts.entry(&event.user).or_default() += 1);
        let most = counts.values().max();
        let oldest = self.iter().position(|(_, event)| counts.get(&*event.user) == most);
        self.events.remove(oldest.unwrap_or(0));
    }
}

layout!(struct ClusterEvent { nonce, time_ms, member, user, address, action, detail, is_uncertain });

impl Encode for EventLog {
    fn encode(&self, out: &mut Writer) {
        out.items(self.iter());
    }
}

impl Decode for EventLog {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let events = input.list::<(u64, ClusterEvent)>()?.into_iter();
        Ok(EventLog { events: events.map(|(number, event)| (number, Arc::new(event))).collect() })
    }
}
