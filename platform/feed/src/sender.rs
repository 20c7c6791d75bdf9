//! A member's end of its feed. It packs commands into numbered entries, and keeps these until they are
//! applied.
//!
//! After a loss the group ignores all later entries, so all unapplied ones are repeated (go-back-N). The
//! sender does not bound the commands that wait for the window: each connection must bound its own.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Encode, Writer};

use crate::entry::{Entry, FeedId};
use crate::fair::FairQueue;
use crate::feeds::{Feed, Feeds};

/// The commands in unapplied entries take at most this much, unless there is only one. A new command waits
/// for all of these, but passes those of busy connections that are in no entry yet.
pub const MAX_IN_FLIGHT_BYTES: usize = 1 << 20;

/// The commands of an entry take at most this much, unless there is only one.
pub const MAX_ENTRY_BYTES: usize = 256 << 10;

/// Each repetition without progress doubles the timeout, at most this many times. So a slow group is not
/// slowed further by copies.
const MAX_DOUBLINGS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Opening,
    Open,
    Ended,
}

#[derive(Debug)]
struct InFlight {
    entry: Bytes,
    command_bytes: usize,
}

#[derive(Debug)]
pub struct Sender<C> {
    id: FeedId,
    nonce: u64,
    phase: Phase,
    /// The commands that are in no entry yet.
    waiting: FairQueue<C>,
    preamble: Option<C>,
    /// The entries after number `applied`.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    applied: u64,
    must_repeat: bool,
    timeout_ticks: u32,
    ticks_without_progress: u32,
    doublings: u32,
}

impl<C: Clone + Encode> Sender<C> {
    /// `nonce` must be random, because it must differ from those of the member's earlier senders. `feeds` may
    /// be outdated. Entries are repeated after `timeout_ticks` without progress.
    pub fn new(member: NodeId, nonce: u64, feeds: &Feeds, timeout_ticks: u32) -> Self {
        Sender {
            id: feeds.next_id(member),
            nonce,
            phase: Phase::Opening,
            waiting: FairQueue::default(),
            preamble: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            applied: 0,
            must_repeat: true,
            timeout_ticks,
            ticks_without_progress: 0,
            doublings: 0,
        }
    }

    /// Returns the feed while it is open. The member must then report it to the leader's
    /// [`Monitor`](crate::Monitor) at intervals.
    pub fn open_feed(&self) -> Option<FeedId> {
        (self.phase == Phase::Open).then_some(self.id)
    }

    /// If true, no further command will be applied. The connections must close, and new ones need a new
    /// sender.
    pub fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Must directly precede a connection's first [`push`](Self::push), whose command then passes no other.
    /// So the group receives the end of a client's former connection before the new one, and short
    /// connections neither starve the others nor add to their backlog without bound.
    pub fn begin_connection(&mut self, connection: u64) {
        self.waiting.start_last(connection);
    }

    /// Queues a command of a connection, whose encoding takes about `bytes`.
    pub fn push(&mut self, connection: u64, command: C, bytes: usize) {
        if self.phase != Phase::Ended {
            self.waiting.push(connection, command, bytes);
        }
    }

    /// Sets a small command with which each new entry begins, such as the present time.
    pub fn set_preamble(&mut self, command: Option<C>) {
        self.preamble = command;
    }

    /// Returns the encoded entries that the member must now propose, in this order.
    pub fn poll(&mut self) -> Vec<Bytes> {
        let must_repeat = core::mem::take(&mut self.must_repeat);
        match self.phase {
            Phase::Opening if must_repeat => {
                [Writer::whole(&Entry::<C>::Open { feed: self.id, nonce: self.nonce })].into()
            }
            Phase::Opening | Phase::Ended => Vec::new(),
            Phase::Open => {
                let first = if must_repeat { 0 } else { self.in_flight.len() };
                while let Some(entry) = self.next_entry() {
                    self.in_flight_bytes += entry.command_bytes;
                    self.in_flight.push_back(entry);
                }
                self.in_flight.range(first..).map(|it| it.entry.clone()).collect()
            }
        }
    }

    /// Takes the record that [`Feeds::apply`] has returned on this member's replica.
    pub fn on_applied(&mut self, feed: &Feed) {
        if feed.id.member != self.id.member || feed.id.generation < self.id.generation {
            return;
        }
        let is_own = feed.id == self.id && feed.nonce == self.nonce;
        self.ticks_without_progress = 0;
        self.doublings = 0;
        if self.phase == Phase::Opening && !is_own {
            // An earlier sender's request has taken this generation.
            self.id.generation = feed.id.generation + 1;
            self.must_repeat = true;
            return;
        }
        if self.phase == Phase::Ended || !is_own || !feed.is_open {
            self.phase = Phase::Ended;
            self.waiting = FairQueue::default();
            self.in_flight.clear();
            return;
        }
        self.phase = Phase::Open;
        while self.applied < feed.applied
            && let Some(entry) = self.in_flight.pop_front()
        {
            self.applied += 1;
            self.in_flight_bytes -= entry.command_bytes;
        }
    }

    /// Makes the next [`poll`](Self::poll) repeat all unapplied entries. Call it when the leader has changed.
    pub fn repeat(&mut self) {
        self.must_repeat = true;
        self.ticks_without_progress = 0;
    }

    pub fn tick(&mut self) {
        if self.phase != Phase::Opening && self.in_flight.is_empty() {
            return;
        }
        self.ticks_without_progress += 1;
        if self.ticks_without_progress >= self.timeout_ticks.saturating_mul(1 << self.doublings) {
            self.doublings = MAX_DOUBLINGS.min(self.doublings + 1);
            self.repeat();
        }
    }

    /// Gives the feed up, and returns the entry that ends it sooner than the leader's timeout would.
    pub fn end(self) -> Option<Bytes> {
        self.open_feed().map(|feed| Writer::whole(&Entry::<C>::End { feed }))
    }

    /// Moves waiting commands into one more entry. Returns `None` if none waits or fits.
    fn next_entry(&mut self) -> Option<InFlight> {
        let mut commands = Vec::new();
        let mut command_bytes = 0;
        while let Some((command, bytes)) = self.waiting.pop_if(|bytes| {
            let total = command_bytes + bytes;
            let fits_window = self.in_flight_bytes + total <= MAX_IN_FLIGHT_BYTES;
            match commands.is_empty() {
                true => fits_window || self.in_flight.is_empty(),
                false => fits_window && total <= MAX_ENTRY_BYTES,
            }
        }) {
            commands.push(command);
            command_bytes += bytes;
        }
        if commands.is_empty() {
            return None;
        }
        if let Some(preamble) = &self.preamble {
            commands.insert(0, preamble.clone());
        }
        let number = self.applied + self.in_flight.len() as u64 + 1;
        let entry = Writer::whole(&Entry::Commands { feed: self.id, number, commands });
        // The log retains the entry, and would keep the spare room of the encoder's buffer with it.
        let entry = if command_bytes <= MAX_ENTRY_BYTES { Bytes::copy_from_slice(&entry) } else { entry };
        Some(InFlight { entry, command_bytes })
    }
}
