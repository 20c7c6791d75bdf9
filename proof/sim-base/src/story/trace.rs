//! The trace of a run: a hash of everything that happens and, if recording is on, a list of all events.
//!
//! The hash covers every event that the world processes, with its time, its node and its bytes. If two runs
//! have equal hashes, the same events happened in both. The hash depends only on the seed and the other
//! options of the run: not on memory addresses, the order of a hash map, floating point, differences between
//! debug and release builds, or whether events are recorded.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_checker::digest;

use super::event::{Delivery, TraceEntry, TraceEvent};
use super::label::Label;

/// Receives the events of a run in their order.
pub type Sink<'a> = &'a mut dyn FnMut(&TraceEntry);

/// A function that returns the label of the message in a packet, or `None` if it cannot be decoded.
pub type Reader = fn(&Bytes) -> Option<Label>;

/// The numbers of the messages that have not arrived yet, by sender, receiver and digest.
type InFlight = BTreeMap<(usize, usize, u64), VecDeque<u64>>;

/// The hash of a run and, if recording is on, its events. See the [module](self).
pub struct Trace {
    hash: u64,
    events: u64,
    reader: Reader,
    /// Recorded events that the sink has not received yet; `None` if nothing is recorded.
    entries: Option<Vec<TraceEntry>>,
    sent: u64,
    in_flight: InFlight,
}

impl Trace {
    pub fn new(recording: bool, reader: Reader) -> Self {
        Trace {
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            reader,
            entries: recording.then(Vec::new),
            sent: 0,
            in_flight: InFlight::default(),
        }
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Adds an event to the hash: its kind, time and node, and a digest of its content.
    #[inline]
    pub fn event(&mut self, kind: u8, at: u64, node: u64, content: u64) {
        self.events += 1;
        for word in [u64::from(kind), at, node, content] {
            let mixed = (self.hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            self.hash = mixed ^ (mixed >> 29);
        }
    }

    #[inline]
    pub fn is_recording(&self) -> bool {
        self.entries.is_some()
    }

    pub fn record(&mut self, at: u64, event: TraceEvent) {
        if let Some(entries) = &mut self.entries {
            entries.push(TraceEntry { at, event });
        }
    }

    pub fn record_send(&mut self, at: u64, from: usize, to: usize, bytes: &Bytes, delivery: Delivery) {
        if !self.is_recording() {
            return;
        }
        self.sent += 1;
        if let Delivery::Arrives(times) = &delivery {
            let waiting = self.in_flight.entry((from, to, digest(bytes))).or_default();
            waiting.extend(times.iter().map(|_| self.sent));
        }
        let label = (self.reader)(bytes);
        let (id, from, to) = (self.sent, from as u64 + 1, to as u64 + 1);
        self.record(at, TraceEvent::Send { id, from, to, label, delivery });
    }

    /// Records that a message is received, or why it is dropped.
    pub fn record_arrival(
        &mut self,
        at: u64,
        from: usize,
        to: usize,
        bytes: &Bytes,
        dropped: Option<&'static str>,
    ) {
        if !self.is_recording() {
            return;
        }
        let key = (from, to, digest(bytes));
        let id = self.in_flight.get_mut(&key).and_then(VecDeque::pop_front);
        if self.in_flight.get(&key).is_some_and(VecDeque::is_empty) {
            self.in_flight.remove(&key);
        }
        let (from, to) = (from as u64 + 1, to as u64 + 1);
        let event = match dropped {
            Some(why) => TraceEvent::Drop { id, from, to, why },
            None => TraceEvent::Receive { id, from, to, label: (self.reader)(bytes) },
        };
        self.record(at, event);
    }

    /// Passes all recorded events to the sink.
    pub fn flush(&mut self, sink: &mut Option<Sink<'_>>) {
        if let (Some(entries), Some(sink)) = (&mut self.entries, sink) {
            entries.drain(..).for_each(|entry| sink(&entry));
        }
    }
}

/// Records an event: `record!(env, TraceEvent::LinksRepaired)`. The event is only created if the run is
/// recorded.
#[macro_export]
macro_rules! record {
    ($env:expr, $event:expr) => {
        if $env.trace.is_recording() {
            let (now, event) = ($env.now, $event);
            $env.trace.record(now, event);
        }
    };
}
pub use record;

/// Records a remark: `log!(env, "node {id} is slow")`.
#[macro_export]
macro_rules! log {
    ($env:expr, $($text:tt)*) => {
        $crate::story::trace::record!($env, $crate::story::event::TraceEvent::Log { text: format!($($text)*) })
    };
}
pub use log;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_the_order_of_events() {
        let (mut a, mut b) = (Trace::new(false, |_| None), Trace::new(false, |_| None));
        a.event(1, 10, 1, 7);
        a.event(2, 10, 1, 7);
        b.event(2, 10, 1, 7);
        b.event(1, 10, 1, 7);
        assert_ne!(a.hash(), b.hash());
        assert_eq!(a.events(), 2);
    }
}
