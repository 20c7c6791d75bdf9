//! What must happen at which time.
//!
//! A command knows no time, so it sets a timer by a duration. The next
//! [`Entry::Expire`](crate::Entry::Expire) starts the timer, and a later one fires it.
//!
//! Timers that route a message can be many and expensive. So they are kept apart from the others,
//! and by their *source*: the exchange of a delayed message, or the queue of a dead letter.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_protocol::layout;

use super::keys;
use super::records::{ChannelId, ExchangeId, LetterId, MultiMap, QueueId, Records, TimerId, Writes};
use crate::output::MessageId;

/// What a timer is for. Each purpose has at most one timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The first message of a queue may have to be dropped.
    Head(QueueId),
    /// The queue's `x-expires`, or the [grace](crate::limits::AUTO_DELETE_GRACE_MS) of an auto-delete queue.
    Unused(QueueId),
    /// The `x-consumer-timeout` of the delivery with this tag.
    Delivery(ChannelId, u64),
    /// The next attempt to route a dead letter.
    Retry(QueueId, LetterId),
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
    0 => Head(queue), 1 => Unused(queue), 2 => Delivery(channel, tag), 3 => Retry(queue, letter),
    4 => Delay(exchange, message),
});
layout!(enum Deadline "virtual host: deadline" {
    0 => After(duration), 1 => At { time, duration }, 2 => Stalled { lacks, message },
});
layout!(enum Resource "virtual host: resource" { 0 => Bytes, 1 => References });
layout!(struct Timer { purpose, deadline });

impl Purpose {
    /// Returns the id of the source, if the timer routes a message.
    fn source(self) -> Option<u64> {
        match self {
            Purpose::Retry(queue, _) => Some(queue.0),
            Purpose::Delay(exchange, _) => Some(exchange.0),
            Purpose::Head(_) | Purpose::Unused(_) | Purpose::Delivery(..) => None,
        }
    }
}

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

/// The timers that have started, by their sources and with their times.
type Running = MultiMap<Option<u64>, (u64, TimerId)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Timers {
    timers: Records<TimerId, Timer>,
    by_purpose: BTreeMap<Purpose, TimerId>,
    /// By whether they have a source.
    unstarted: MultiMap<bool, TimerId>,
    running: Running,
    /// Each source that has running timers, after the earliest of their times.
    sources: BTreeSet<(u64, u64)>,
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

    pub fn has_unstarted(&self) -> bool {
        [false, true].into_iter().any(|has_source| self.unstarted.count(has_source) != 0)
    }

    /// Returns the oldest timer that has not started, if its id is at most `last_id`.
    pub fn next_unstarted(&self, has_source: bool, last_id: u64) -> Option<Timer> {
        self.unstarted.first(has_source).filter(|id| id.0 <= last_id).map(|id| self.timers[id])
    }

    pub fn has_due(&self, now_ms: u64) -> bool {
        self.next_due(None, now_ms).is_some() || self.sources.first().is_some_and(|(time, _)| *time <= now_ms)
    }

    pub fn next_due(&self, source: Option<u64>, now_ms: u64) -> Option<Timer> {
        self.running.first(source).filter(|(time, _)| *time <= now_ms).map(|(_, id)| self.timers[id])
    }

    /// Returns the sources that have due timers, in the cyclic order of their ids that begins after `last`.
    pub fn due_sources(&self, now_ms: u64, last: u64) -> Vec<u64> {
        let mut due = Vec::from_iter(self.sources.range(..=(now_ms, u64::MAX)).map(|(_, source)| *source));
        due.sort_unstable_by_key(|source| (*source <= last, *source));
        due
    }

    /// Replaces the timer of the same purpose.
    pub fn set(&mut self, id: TimerId, timer: Timer) {
        self.cancel(timer.purpose);
        let source = timer.purpose.source();
        match timer.deadline {
            Deadline::After(_) => self.unstarted.insert(source.is_some(), id),
            Deadline::At { time, .. } => self.change_running(source, |it| it.insert(source, (time, id))),
            Deadline::Stalled { lacks, .. } => self.stalled.insert(lacks, id),
        }
        self.delays += u64::from(matches!(timer.purpose, Purpose::Delay(..)));
        self.by_purpose.insert(timer.purpose, id);
        self.timers.insert(id, timer);
    }

    pub fn cancel(&mut self, purpose: Purpose) {
        let Some(id) = self.by_purpose.remove(&purpose) else { return };
        self.delays -= u64::from(matches!(purpose, Purpose::Delay(..)));
        let source = purpose.source();
        match self.timers.remove(id).deadline {
            Deadline::After(_) => self.unstarted.remove(source.is_some(), id),
            Deadline::At { time, .. } => self.change_running(source, |it| it.remove(source, (time, id))),
            Deadline::Stalled { lacks, .. } => self.stalled.remove(lacks, id),
        }
    }

    /// Changes the running timers of one source, and keeps `sources` in agreement with them.
    fn change_running(&mut self, source: Option<u64>, change: impl FnOnce(&mut Running)) {
        let earliest = |running: &Running| running.first(source).map(|(time, _)| time).zip(source);
        if let Some(before) = earliest(&self.running) {
            self.sources.remove(&before);
        }
        change(&mut self.running);
        self.sources.extend(earliest(&self.running));
    }

    pub fn mark_stored(&mut self) {
        self.timers.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.timers.flush(keys::TIMER, writes);
    }
}
