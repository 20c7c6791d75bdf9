//! Executes one entry. A method that fails changes nothing, and then closes its channel or its connection.
//!
//! Messages are dispatched after each command, so the result of a client's commands does not depend on how
//! they were packed into entries. Deferring changes only how the commands of different connections
//! interleave.

mod bindings;
mod channels;
mod consuming;
mod dead_letters;
mod defaults;
mod delays;
mod direct_replies;
mod dispatch;
mod dropping;
mod exchanges;
mod expiry;
mod moving;
mod publishing;
mod queues;
mod settling;
mod transactions;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::vec::Vec;
use core::fmt;

use quorate_amqp_wire::method::{BasicPublish, TxCommit};
use quorate_amqp_wire::{Method, ShortString};
use quorate_feed::Outcome;
use quorate_protocol::codec::Writer;
use quorate_protocol::{NodeId, Random};

use super::backlog::Deferred;
use super::clients::{Connection, Obstacle};
use super::messages::Store;
use super::records::{ChannelId, ConnectionId, DeferredId, ListId, QueueId, Writes};
use super::{Content, keys};
use crate::command::{Action, Command, Entry};
use crate::limits::{CLEANUP_STEP, ENTRY_WORK, MAX_BACKLOG_BYTES};
use crate::output::{Output, Reply};
pub use direct_replies::REPLY_TO;
pub(super) use exchanges::STANDARD_EXCHANGES;

/// What only the replies depend on. It differs between replicas, so it must not influence the state.
pub struct Replies<'a> {
    pub virtual_host: &'a str,
    pub member: NodeId,
    pub outputs: &'a mut Vec<Output>,
}

pub(super) struct Execution<'a> {
    content: &'a mut Content,
    store: Store<'a>,
    replies: Replies<'a>,
    /// The queues that may have both a message and a consumer for it, or whose first message has changed.
    to_dispatch: VecDeque<QueueId>,
    /// The prefetches and credits that have room again.
    to_wake: Vec<Obstacle>,
    /// See [`ENTRY_WORK`].
    work: usize,
    /// The weight of the executed actions of this member's connections, by their numbers.
    executed: BTreeMap<u64, usize>,
    /// The nonce of the command's feed, which makes generated names hard to guess.
    nonce: u64,
    /// Only an [`Entry::Expire`] has a quota, and only it routes dead letters and delayed messages.
    quota_bytes: u64,
    /// When the entry was proposed, by the clock of its member; `u64::MAX` if it does not say.
    proposed_ms: u64,
    /// The connection that is being closed ends for no fault of its client.
    is_dismissing: bool,
}

/// An exchange or a queue, as error texts name it.
#[derive(Clone, Copy)]
struct Subject<'a> {
    kind: &'static str,
    name: &'a str,
    virtual_host: &'a str,
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}' in vhost '{}'", self.kind, self.name, self.virtual_host)
    }
}

impl<'a> Execution<'a> {
    pub fn new(content: &'a mut Content, store: Store<'a>, replies: Replies<'a>) -> Self {
        Execution {
            content,
            store,
            replies,
            to_dispatch: VecDeque::new(),
            to_wake: Vec::new(),
            work: 0,
            executed: BTreeMap::new(),
            nonce: 0,
            quota_bytes: 0,
            proposed_ms: u64::MAX,
            is_dismissing: false,
        }
    }

    /// Returns `None` if the entry has changed nothing, and otherwise the write of its feed.
    pub fn run(mut self, entry: Entry) -> Option<Writes> {
        let feed = match entry {
            Entry::Continue => {
                self.resume();
                None
            }
            Entry::Expire { now_ms, last_id, quota_bytes, leading_since_ms } => {
                self.quota_bytes = quota_bytes;
                self.expire(now_ms, last_id, leading_since_ms);
                None
            }
            Entry::Resume { now_ms } => {
                self.set_time(now_ms);
                self.resume();
                None
            }
            Entry::Arrivals(times) => {
                times.into_iter().for_each(|(last_id, time)| self.set_arrival(last_id, time));
                None
            }
            Entry::Level(_) => {
                self.run_and_dispatch(Self::follow_level);
                None
            }
            Entry::Import { .. } => return None,
            Entry::Feed(entry) => {
                let (feed, outcome) = self.content.feeds.apply(entry)?;
                match outcome {
                    Outcome::Reset => self.reset(feed.id.member),
                    Outcome::Execute(commands) => {
                        commands.into_iter().for_each(|it| self.accept(feed.id.member, it))
                    }
                }
                Some(feed)
            }
        };
        self.clean();
        let Replies { member, outputs, .. } = self.replies;
        outputs.extend(
            self.executed.into_iter().map(|(connection, weight)| Output::Executed { connection, weight }),
        );
        outputs.extend(feed.filter(|feed| feed.id.member == member).map(Output::Feed));
        Some(
            feed.iter()
                .map(|feed| (keys::of(keys::FEED, &[feed.id.member.0]), Some(Writer::whole(feed))))
                .collect(),
        )
    }

    fn reset(&mut self, member: NodeId) {
        if self.content.topology.exchanges.count() == 0 {
            self.declare_standard_exchanges();
        }
        for connection in self.content.clients.connections_of(member) {
            self.dismiss(connection);
        }
        self.dispatch();
    }

    /// Executes or defers a command.
    fn accept(&mut self, member: NodeId, Command { connection: number, action }: Command) {
        if let Action::Time { now_ms } = action {
            self.proposed_ms = now_ms;
            return;
        }
        let Some(connection) = self.content.clients.connection(member, number) else {
            self.note_executed(member, number, &action);
            if let Action::Connect { wants_cancel } = action {
                self.connect(member, number, wants_cancel);
            }
            return;
        };
        // Clients that reconnect again and again could fill the backlog without end. So when it is far beyond
        // its limit, a client that has gone loses its deferred commands, none of which has been answered.
        let is_abandoned = action.is_last() && self.content.backlog.bytes() >= 4 * MAX_BACKLOG_BYTES;
        let is_behind = self.work >= ENTRY_WORK || self.content.backlog.turns.has(connection);
        if !is_abandoned && (is_behind || self.must_wait(self.source_of(connection, &action))) {
            let id = DeferredId(self.content.counters.next_id());
            return self.content.backlog.push(id, Deferred { connection, action });
        }
        self.execute_and_dispatch(connection, action);
    }

    /// Executes deferred commands, in an entry of their own. A connection's turn lasts until its work is
    /// done. A command that must wait ends the entry.
    fn resume(&mut self) {
        let mut is_waiting = false;
        while self.work < ENTRY_WORK
            && !is_waiting
            && let Some(connection) = self.content.backlog.turns.next()
        {
            while self.work < ENTRY_WORK
                && let Some(action) = self.content.backlog.first(connection)
            {
                is_waiting = self.must_wait(self.source_of(connection, action));
                if is_waiting {
                    break;
                }
                let Some(action) = self.content.backlog.pop(connection) else { break };
                self.execute_and_dispatch(connection, action);
            }
            self.content.backlog.turns.end_turn(connection, self.content.counters.next_id());
        }
    }

    /// Frees messages of purged and deleted queues, and of deleted exchanges.
    fn clean(&mut self) {
        self.drop_abandoned_delays();
        self.drop_abandoned_letters();
        for _ in 0..CLEANUP_STEP + self.content.messages.new_count() {
            let Some(reference) = self.content.lists.pop_orphaned() else { break };
            self.content.release(&reference);
        }
    }

    fn note_executed(&mut self, member: NodeId, number: u64, action: &Action) {
        if member == self.replies.member && !action.is_last() {
            *self.executed.entry(number).or_default() += action.weight();
        }
    }

    fn execute_and_dispatch(&mut self, connection: ConnectionId, action: Action) {
        let Connection { member, number, .. } = self.content.clients.connections[connection];
        self.note_executed(member, number, &action);
        self.nonce = self.content.feeds.latest(member).map_or(0, |feed| feed.nonce);
        self.run_and_dispatch(|this| this.execute(connection, action));
    }

    /// Runs a step, dispatches what it has made ready, and counts its work.
    fn run_and_dispatch(&mut self, step: impl FnOnce(&mut Self)) {
        let records = |content: &Content| content.topology.record_count() + content.clients.record_count();
        let before = records(self.content);
        step(self);
        self.dispatch();
        self.work += 1 + before.abs_diff(records(self.content));
    }

    fn execute(&mut self, connection: ConnectionId, action: Action) {
        let (channel, result) = match action {
            Action::Credit { deliveries } => return self.credit(connection, deliveries),
            Action::Disconnect => return self.disconnect(connection),
            Action::Dismiss => return self.dismiss(connection),
            Action::Connect { .. } | Action::Time { .. } => return,
            _ if self.content.clients.connections[connection].is_closing => return,
            Action::Raise { channel, exception } => (channel, Err(exception)),
            Action::Method { channel, method } => {
                let id = method.id();
                (channel, self.call(connection, channel, method).map_err(|it| it.caused_by(id)))
            }
            Action::Publish { channel, is_mandatory, message } => {
                let result = self.open_channel(connection, channel).and_then(|open| {
                    open.map_or(Ok(()), |channel| self.publish(channel, is_mandatory, message))
                });
                (channel, result.map_err(|it| it.caused_by(BasicPublish::ID)))
            }
            Action::SetDefaults { channel, change } => {
                let open = self.open_channel(connection, channel);
                (channel, open.and_then(|open| open.map_or(Ok(()), |_| self.set_defaults(change))))
            }
            Action::Move { channel, from, to, count } => {
                let open = self.open_channel(connection, channel);
                let run = |open| self.move_messages(open, &from, &to, count);
                (channel, open.and_then(|open| open.map_or(Ok(()), run)))
            }
            Action::DeleteIdle { channel, queue } => {
                let open = self.open_channel(connection, channel);
                (channel, open.and_then(|open| open.map_or(Ok(()), |open| self.delete_idle(open, queue))))
            }
            Action::Commit { channel, operations } => {
                let result = self
                    .open_channel(connection, channel)
                    .and_then(|open| open.map_or(Ok(()), |channel| self.commit(channel, operations)));
                (channel, result.map_err(|it| it.caused_by(TxCommit::ID)))
            }
        };
        if let Err(exception) = result {
            self.raise(connection, channel, exception);
        }
    }

    fn subject<'n>(&self, kind: &'static str, name: &'n str) -> Subject<'n>
    where
        'a: 'n,
    {
        Subject { kind, name, virtual_host: self.replies.virtual_host }
    }

    /// Returns a name that has never been generated before.
    fn generate_name(&mut self, prefix: &str) -> ShortString {
        let id = self.content.counters.next_id();
        let random = Random::new(self.nonce ^ id).next_u64();
        ShortString::truncated(&format!("{prefix}{random:016x}{id:06x}"))
    }

    fn create_list(&mut self) -> ListId {
        let list = ListId(self.content.counters.next_id());
        self.content.lists.create(list);
        list
    }

    fn answer(&mut self, channel: ChannelId, method: impl Into<Method>) {
        self.reply(channel, Reply::Method(method.into()));
    }

    fn answer_unless(&mut self, no_wait: bool, channel: ChannelId, method: impl Into<Method>) {
        if !no_wait {
            self.answer(channel, method);
        }
    }

    fn reply(&mut self, channel: ChannelId, reply: Reply) {
        let channel = &self.content.clients.channels[channel];
        self.send(channel.connection, channel.number, reply);
    }

    fn send(&mut self, connection: ConnectionId, channel: u16, reply: Reply) {
        let connection = &self.content.clients.connections[connection];
        self.replies.send(connection.member, connection.number, channel, reply);
    }
}

impl Replies<'_> {
    pub(crate) fn reborrow(&mut self) -> Replies<'_> {
        Replies { virtual_host: self.virtual_host, member: self.member, outputs: self.outputs }
    }

    fn send(&mut self, member: NodeId, connection: u64, channel: u16, reply: Reply) {
        if member == self.member {
            self.outputs.push(Output::Reply { connection, channel, reply });
        }
    }
}

/// RabbitMQ removes line breaks from the names that a client declares, binds and deletes.
fn without_line_breaks(name: ShortString) -> ShortString {
    if name.contains(['\r', '\n']) { ShortString::truncated(&name.replace(['\r', '\n'], "")) } else { name }
}
