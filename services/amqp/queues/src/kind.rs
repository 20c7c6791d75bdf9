//! A virtual host as a [`Kind`] of group, and the leader's duties: it ends the feeds of silent members,
//! proposes entries while work is pending, and brings the time into the log.
//!
//! While the clock reads 0, no timer fires. So a host pauses a virtual host by withholding the time.

use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_amqp_wire::ShortString;
use quorate_feed::{FeedId, Monitor};
use quorate_group::{Context, Kind};
use quorate_kv::Storage;
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Malformed, Reader, Writer};

use crate::command::Entry;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::output::Output;
use crate::state::{Replies, VirtualHost};

/// A message with at most this TTL could expire before the next tick, so it is dated at once.
const SHORT_TTL_MS: u64 = 1_000;

#[derive(Debug)]
pub struct VirtualHostKind<S> {
    name: ShortString,
    member: NodeId,
    feed_timeout_ticks: u32,
    quota_bytes: u64,
    /// `None` unless this replica is the established leader.
    leader: Option<Leader>,
    storage: PhantomData<fn() -> S>,
}

#[derive(Debug)]
struct Leader {
    monitor: Monitor,
    /// An [`Entry::Continue`] is on its way. One at a time leaves room for the clients' entries between them.
    is_continuing: bool,
    /// The same for an [`Entry::Expire`].
    is_expiring: bool,
    /// The earliest time that this leader has read since the virtual host was last paused or restored.
    since_ms: Option<u64>,
    arrivals: Arrivals,
}

/// When the leader has applied the messages whose TTL has not begun in the state.
#[derive(Debug, Default)]
struct Arrivals {
    /// For the next [`Entry::Arrivals`].
    times: Vec<(u64, u64)>,
    last_id: u64,
    has_short_ttl: bool,
}

impl Arrivals {
    fn note<S: Storage>(&mut self, state: &VirtualHost<S>, now_ms: u64) {
        if !state.has_safeguards() || !state.has_untimed() {
            *self = Arrivals::default();
        } else if let Some(ttl_ms) = state.shortest_untimed_ttl_ms(self.last_id) {
            self.last_id = state.last_id();
            self.has_short_ttl |= ttl_ms <= SHORT_TTL_MS;
            self.times.pop_if(|(_, time)| *time == now_ms);
            self.times.push((self.last_id, now_ms));
        }
    }

    /// Returns the entry that must precede an [`Entry::Expire`] of this time.
    fn take(&mut self, now_ms: u64) -> Option<Entry> {
        self.has_short_ttl = false;
        self.times.pop_if(|(_, time)| *time == now_ms);
        (!self.times.is_empty()).then(|| Entry::Arrivals(core::mem::take(&mut self.times)))
    }
}

impl Leader {
    /// Notes that an entry is no longer on its way.
    fn on_ended(&mut self, entry: &Entry) {
        match entry {
            Entry::Continue | Entry::Resume { .. } => self.is_continuing = false,
            Entry::Expire { .. } => self.is_expiring = false,
            Entry::Feed(_) | Entry::Import { .. } | Entry::Level(_) | Entry::Arrivals(_) => {}
        }
    }
}

/// A member's periodic message to the leader that its feed is in use.
#[derive(Clone, Copy, Debug)]
pub struct Report(pub FeedId);

impl<S: Storage> VirtualHostKind<S> {
    /// Creates the kind for the replica on `member`. `name` appears only in error texts.
    pub fn new(name: ShortString, member: NodeId, feed_timeout_ticks: u32) -> Self {
        VirtualHostKind {
            name,
            member,
            feed_timeout_ticks,
            quota_bytes: DEFAULT_QUOTA_BYTES,
            leader: None,
            storage: PhantomData,
        }
    }

    /// Sets the quota that bounds the copies of dead letters and delayed messages while this replica leads.
    /// It takes effect with the next entry or tick. With 0, only the
    /// [headroom](crate::limits::MIN_HEADROOM_BYTES) is left.
    pub fn set_quota_bytes(&mut self, quota_bytes: u64) {
        self.quota_bytes = quota_bytes;
    }

    /// An entry that only tells the time waits for a tick, so that messages with a long TTL do not double the
    /// number of entries.
    fn propose(&mut self, state: &VirtualHost<S>, is_tick: bool, context: &mut Context<Output>) {
        let Some(leader) = &mut self.leader else { return };
        // The clock reads 0 until the member has learned the time of a majority.
        let now_ms = context.now.wall_us / 1_000;
        if now_ms == 0 || state.is_restoring() {
            leader.since_ms = None;
            leader.arrivals = Arrivals::default();
        } else {
            let leading_since_ms = leader.since_ms.map_or(now_ms, |since_ms| since_ms.min(now_ms));
            leader.since_ms = Some(leading_since_ms);
            let quota_bytes = self.quota_bytes;
            leader.arrivals.note(state, now_ms);
            let is_urgent = leader.arrivals.has_short_ttl || state.is_due(now_ms, quota_bytes);
            if !leader.is_expiring && (is_urgent || is_tick && state.needs_time(now_ms)) {
                leader.is_expiring = true;
                context.proposals.extend(leader.arrivals.take(now_ms).as_ref().map(Writer::whole));
                let entry = Entry::Expire { now_ms, last_id: state.last_id(), quota_bytes, leading_since_ms };
                context.proposals.push(Writer::whole(&entry));
            }
        }
        if !leader.is_continuing && state.has_pending_work() {
            let entry = match (state.has_safeguards(), now_ms) {
                (true, 1..) => Entry::Resume { now_ms },
                // A deferred command may wait for the time, and would make these entries follow without end.
                (true, 0) if !is_tick => return,
                _ => Entry::Continue,
            };
            leader.is_continuing = true;
            context.proposals.push(Writer::whole(&entry));
        }
    }
}

impl<S: Storage> Kind for VirtualHostKind<S> {
    type State = VirtualHost<S>;
    type Command = Entry;
    type Input = Report;
    type Output = Output;

    fn decode(entry: Bytes, max_level: u32) -> Result<Entry, Malformed> {
        let entry: Entry = Reader::whole(entry)?;
        if entry.level() <= max_level { Ok(entry) } else { Err(Malformed("virtual host: level of an entry")) }
    }

    fn apply(&mut self, state: &mut Self::State, index: u64, entry: Entry, context: &mut Context<Output>) {
        if let Some(leader) = &mut self.leader {
            leader.on_ended(&entry);
        }
        let mut replies =
            Replies { virtual_host: &self.name, member: self.member, outputs: &mut context.outputs };
        // The entry that was to raise the level may have been lost.
        state.raise_level(entry.level(), replies.reborrow());
        match entry {
            Entry::Import { member, request, step } => {
                let outcome = state.import(index, step, replies);
                context
                    .outputs
                    .extend((member == self.member.0).then_some(Output::Imported { request, outcome }));
            }
            Entry::Level(_) => {}
            entry => state.apply(entry, replies),
        }
        self.propose(state, false, context);
    }

    fn step(&mut self, _state: &Self::State, Report(feed): Report, _context: &mut Context<Output>) {
        if let Some(leader) = &mut self.leader {
            leader.monitor.on_report(feed);
        }
    }

    fn on_role(&mut self, state: &Self::State, context: &mut Context<Output>) {
        let leader = Leader {
            monitor: Monitor::new(self.feed_timeout_ticks),
            is_continuing: false,
            is_expiring: false,
            since_ms: None,
            arrivals: Arrivals::default(),
        };
        self.leader = context.is_established.then_some(leader);
        self.propose(state, true, context);
    }

    fn on_dropped(&mut self, _state: &Self::State, proposal: Bytes) {
        if let Some(leader) = &mut self.leader
            && let Ok(entry) = Reader::whole(proposal)
        {
            leader.on_ended(&entry);
        }
    }

    fn tick(&mut self, state: &Self::State, context: &mut Context<Output>) {
        let Some(leader) = &mut self.leader else { return };
        let end = |feed| Writer::whole(&Entry::Feed(quorate_feed::Entry::End { feed }));
        context.proposals.extend(leader.monitor.tick(state.feeds()).into_iter().map(end));
        self.propose(state, true, context);
    }

    fn is_active(&self, state: &Self::State) -> bool {
        self.leader.is_some()
            && (state.has_pending_work() || state.has_deadlines() || state.feeds().open().next().is_some())
    }
}
