//! What must happen at which time.
//!
//! A command knows no time, so it sets a timer by a duration. The next
//! [`Entry::Expire`](crate::Entry::Expire) starts the timer, and a later one fires it.

use alloc::collections::{BTreeMap, BTreeSet};

use quorate_protocol::layout;

use super::keys;
use super::records::{ChannelId, ExchangeId, LetterId, MultiMap, QueueId, Records, TimerId, Writes};
use crate::output::MessageId;

/// What a timer is for. Each purpose has at most one timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The first message of a queue may have to be dropped.
    Head(QueueId),
    /// The queue's `x-expires`.
    Unused(QueueId),
    /// The `x-consumer-timeout` of the delivery with this tag.
    Delivery(ChannelId, u64),
    /// The next attempt to route a dead letter.
    Retry(LetterId),
    /// The end of a message's `x-delay`. The timer counts as a reference to the message.
    Delay(ExchangeId, MessageId),
}

/// In milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    After(u64),
    At {
        time: u64,
        duration: u64,
    },
    /// The timer of a dead letter or a delayed message waits for [room](super::room), and not for a time.
    Stalled {
        lacks: Resource,
        message: MessageId,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Bytes,
    References,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timer {
    pub purpose: Purpose,
    pub deadline: Deadline,
}

layout!(enum Purpose "virtual host: timer" {
    0 => Head(queue), 1 => Unused(queue), 2 => Delivery(channel, tag), 3 => Retry(letter),
    4 => Delay(exchange, message),
});
layout!(enum Deadline "virtual host: deadline" {
    0 => After(duration), 1 => At { time, duration }, 2 => Stalled { lacks, message },
});
layout!(enum Resource "virtual host: resource" { 0 => Bytes, 1 => References });
layout!(struct Timer { purpose, deadline });

impl Deadline {
    pub fn duration(self) -> u64 {
        match self {
            Deadline::After(duration) | Deadline::At { duration, .. } => duration,
            Deadline::Stalled { .. } => 0,
        }
    }

    pub fn is_stalled(self) -> bool {
        matches!(self, Deadline::Stalled { .. })
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Timers {
    timers: Records<TimerId, Timer>,
    by_purpose: BTreeMap<Purpose, TimerId>,
    unstarted: BTreeSet<TimerId>,
    running: BTreeSet<(u64, TimerId)>,
    stalled: MultiMap<Resource, TimerId>,
    delays: u64,
}

impl Timers {
    pub fn is_empty(&self) -> bool {
        self.by_purpose.is_empty()
    }

    /// Returns the number of delayed messages.
    pub fn delays(&self) -> u64 {
        self.delays
    }

    pub fn first_delayed_by(&self, exchange: ExchangeId) -> Option<MessageId> {
        match self.by_purpose.range(Purpose::Delay(exchange, MessageId(0))..).next()? {
            (Purpose::Delay(found, message), _) if *found == exchange => Some(*message),
            _ => None,
        }
    }

    pub fn find(&self, purpose: Purpose) -> Option<TimerId> {
        self.by_purpose.get(&purpose).copied()
    }

    pub fn get(&self, id: TimerId) -> Timer {
        self.timers[id]
    }

    pub fn first_stalled(&self, resource: Resource) -> Option<TimerId> {
        self.stalled.first(resource)
    }

    pub fn deadline(&self, purpose: Purpose) -> Option<Deadline> {
        self.by_purpose.get(&purpose).map(|id| self.timers[*id].deadline)
    }

    /// Returns the oldest timer that has not started, if its id is at most `last_id`.
    pub fn next_unstarted(&self, last_id: u64) -> Option<Timer> {
        self.unstarted.first().filter(|id| id.0 <= last_id).map(|id| self.timers[*id])
    }

    pub fn next_due(&self, now_ms: u64) -> Option<Timer> {
        self.running.first().filter(|(time, _)| *time <= now_ms).map(|(_, id)| self.timers[*id])
    }

    /// Replaces the timer of the same purpose.
    pub fn set(&mut self, id: TimerId, timer: Timer) {
        self.cancel(timer.purpose);
        match timer.deadline {
            Deadline::After(_) => _ = self.unstarted.insert(id),
            Deadline::At { time, .. } => _ = self.running.insert((time, id)),
            Deadline::Stalled { lacks, .. } => self.stalled.insert(lacks, id),
        }
        self.delays += u64::from(matches!(timer.purpose, Purpose::Delay(..)));
        self.by_purpose.insert(timer.purpose, id);
        self.timers.insert(id, timer);
    }

    pub fn cancel(&mut self, purpose: Purpose) {
        let Some(id) = self.by_purpose.remove(&purpose) else { return };
        self.delays -= u64::from(matches!(purpose, Purpose::Delay(..)));
        match self.timers.remove(id).deadline {
            Deadline::After(_) => _ = self.unstarted.remove(&id),
            Deadline::At { time, .. } => _ = self.running.remove(&(time, id)),
            Deadline::Stalled { lacks, .. } => self.stalled.remove(lacks, id),
        }
    }

    pub fn mark_stored(&mut self) {
        self.timers.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.timers.flush(keys::TIMER, writes);
    }
}
