//! A virtual host as a [`Kind`] of group, and the leader's duties: it ends the feeds of silent members,
//! proposes entries while work is pending, and brings the time into the log.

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
    /// The earliest time that this leader has read.
    since_ms: Option<u64>,
}

impl Leader {
    /// Notes that an entry is no longer on its way.
    fn on_ended(&mut self, entry: &Entry) {
        match entry {
            Entry::Continue => self.is_continuing = false,
            Entry::Expire { .. } => self.is_expiring = false,
            Entry::Feed(_) | Entry::Import { .. } => {}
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

    /// An entry that only tells the time waits for a tick, so that messages with a TTL do not double the
    /// number of entries.
    fn propose(&mut self, state: &VirtualHost<S>, is_tick: bool, context: &mut Context<Output>) {
        let Some(leader) = &mut self.leader else { return };
        // The clock reads 0 until the member has learned the time of a majority.
        let now_ms = context.now.wall_us / 1_000;
        if now_ms != 0 {
            let leading_since_ms = leader.since_ms.map_or(now_ms, |since_ms| since_ms.min(now_ms));
            leader.since_ms = Some(leading_since_ms);
            let quota_bytes = self.quota_bytes;
            if !leader.is_expiring
                && (state.is_due(now_ms, quota_bytes) || is_tick && state.needs_time(now_ms))
            {
                leader.is_expiring = true;
                let entry = Entry::Expire { now_ms, last_id: state.last_id(), quota_bytes, leading_since_ms };
                context.proposals.push(Writer::whole(&entry));
            }
        }
        if !leader.is_continuing && state.has_pending_work() {
            leader.is_continuing = true;
            context.proposals.push(Writer::whole(&Entry::Continue));
        }
    }
}

impl<S: Storage> Kind for VirtualHostKind<S> {
    type State = VirtualHost<S>;
    type Command = Entry;
    type Input = Report;
    type Output = Output;

    fn decode(entry: Bytes, _max_level: u32) -> Result<Entry, Malformed> {
        Reader::whole(entry)
    }

    fn apply(&mut self, state: &mut Self::State, index: u64, entry: Entry, context: &mut Context<Output>) {
        if let Some(leader) = &mut self.leader {
            leader.on_ended(&entry);
        }
        let replies =
            Replies { virtual_host: &self.name, member: self.member, outputs: &mut context.outputs };
        if let Entry::Import { member, request, step } = entry {
            let outcome = state.import(index, step, replies);
            context
                .outputs
                .extend((member == self.member.0).then_some(Output::Imported { request, outcome }));
        } else {
            state.apply(entry, replies);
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
