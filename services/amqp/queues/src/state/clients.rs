//! Connections, channels and consumers, with their indexes.
//!
//! The consumers of a queue that have the highest priority take turns. One that cannot take a message in its
//! turn is *suspended*: it leaves the rotation until an acknowledgement or credit wakes it. So busy consumers
//! do not slow down a delivery, and those of a lower priority get what they leave.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_amqp_wire::ShortString;
use quorate_protocol::{NodeId, layout};

use super::keys;
use super::records::{ChannelId, ConnectionId, ConsumerId, ListId, MultiMap, QueueId, Records, Writes};
use crate::command::short;
use crate::limits::{CREDIT_BYTES, OVERDRAFT_BYTES, UNACKNOWLEDGED};

#[derive(Debug, PartialEq, Eq)]
pub struct Connection {
    pub member: NodeId,
    /// See [`Command::connection`](crate::Command::connection).
    pub number: u64,
    pub unwritten: ListId,
    /// What the deliveries in `unwritten` take of the credit.
    pub unwritten_bytes: u64,
    pub wants_cancel: bool,
    /// The connection has no channels any more, and remains only for its unwritten deliveries.
    pub is_closing: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Channel {
    pub connection: ConnectionId,
    pub number: u16,
    pub unacknowledged: ListId,
    /// The prefetch of each consumer that is created from now on. A prefetch of 0 is unlimited.
    pub consumer_prefetch: u16,
    /// The prefetch that all its consumers share, and their unacknowledged deliveries.
    pub prefetch: u16,
    pub prefetched: u64,
    /// In confirm mode, the number of the last publish.
    pub confirmed: Option<u64>,
    /// The queue that an empty name stands for.
    pub last_queue: Option<ShortString>,
    /// The hidden queue of the channel's consumer of direct replies.
    pub reply_queue: Option<QueueId>,
    pub is_transactional: bool,
    /// The broker has closed the channel, and ignores its commands until the client confirms that.
    pub is_closing: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Consumer {
    pub channel: ChannelId,
    pub queue: QueueId,
    pub tag: ShortString,
    pub prefetch: u16,
    pub prefetched: u64,
    pub priority: i64,
    pub timeout_ms: Option<u64>,
    /// Among those of a priority, the consumer with the lowest turn is the next of its queue.
    pub turn: u64,
    pub suspended_by: Option<Obstacle>,
    pub is_auto_ack: bool,
    pub is_exclusive: bool,
}

layout!(struct Connection { member, number, unwritten, unwritten_bytes; flags wants_cancel, is_closing });
layout!(struct Channel {
    connection, number in short, unacknowledged, consumer_prefetch in short, prefetch in short, prefetched,
    confirmed, last_queue, reply_queue; flags is_transactional, is_closing
});
layout!(struct Consumer {
    channel, queue, tag, prefetch in short, prefetched, priority, timeout_ms, turn, suspended_by;
    flags is_auto_ack, is_exclusive
});

layout!(enum Obstacle "virtual host: obstacle" {
    0 => Consumer(id), 1 => Channel(id), 2 => Connection(id), 3 => Standby(id), 4 => Overdraft(id),
});

/// Why a consumer cannot take a message: whose credit or prefetch is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Consumer(ConsumerId),
    Channel(ChannelId),
    Connection(ConnectionId),
    /// The connection has also used up its [overdraft](OVERDRAFT_BYTES).
    Overdraft(ConnectionId),
    /// Another consumer is the queue's single active one.
    Standby(QueueId),
}

/// A consumer's priority and turn.
type Rank = (Reverse<i64>, u64, ConsumerId);

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Clients {
    pub connections: Records<ConnectionId, Connection>,
    pub channels: Records<ChannelId, Channel>,
    /// Change `turn` and `suspended_by` only with [`Clients::rotate`] and [`Clients::suspend`].
    pub consumers: Records<ConsumerId, Consumer>,
    connections_by_number: BTreeMap<(NodeId, u64), ConnectionId>,
    channels_by_number: BTreeMap<(ConnectionId, u16), ChannelId>,
    consumers_by_tag: BTreeMap<(ChannelId, ShortString), ConsumerId>,
    consumers_by_queue: MultiMap<QueueId, ConsumerId>,
    rotations: MultiMap<QueueId, Rank>,
    standby: MultiMap<QueueId, Rank>,
    /// The consumers that are suspended by [`Obstacle::Connection`].
    without_credit: MultiMap<QueueId, Rank>,
    suspended: MultiMap<Obstacle, (u64, ConsumerId)>,
}

impl Clients {
    pub fn record_count(&self) -> usize {
        self.connections.count() + self.channels.count() + self.consumers.count()
    }

    pub fn connection(&self, member: NodeId, number: u64) -> Option<ConnectionId> {
        self.connections_by_number.get(&(member, number)).copied()
    }

    /// Returns the members that have connections.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.connections_by_number.keys().map(|(member, _)| *member).collect()
    }

    pub fn connections_of(&self, member: NodeId) -> Vec<ConnectionId> {
        self.connections_by_number.range((member, 0)..=(member, u64::MAX)).map(|(_, id)| *id).collect()
    }

    pub fn channel(&self, connection: ConnectionId, number: u16) -> Option<ChannelId> {
        self.channels_by_number.get(&(connection, number)).copied()
    }

    pub fn channels_of(&self, connection: ConnectionId) -> Vec<ChannelId> {
        self.channels_by_number.range((connection, 0)..=(connection, u16::MAX)).map(|(_, id)| *id).collect()
    }

    pub fn consumer(&self, channel: ChannelId, tag: &ShortString) -> Option<ConsumerId> {
        self.consumers_by_tag.get(&(channel, tag.clone())).copied()
    }

    pub fn consumers_of_channel(&self, channel: ChannelId) -> Vec<ConsumerId> {
        let later = self.consumers_by_tag.range((channel, ShortString::default())..);
        later.take_while(|((found, _), _)| *found == channel).map(|(_, id)| *id).collect()
    }

    pub fn consumers_by_queue(&self) -> &MultiMap<QueueId, ConsumerId> {
        &self.consumers_by_queue
    }

    /// Returns the consumer whose turn it is.
    pub fn next_consumer(&self, queue: QueueId) -> Option<ConsumerId> {
        self.rotations.first(queue).map(|(_, _, id)| id)
    }

    /// Returns the consumer that follows the queue's single active one.
    pub fn next_on_standby(&self, queue: QueueId) -> Option<ConsumerId> {
        self.standby.first(queue).map(|(_, _, id)| id)
    }

    pub fn next_without_credit(&self, queue: QueueId) -> Option<ConsumerId> {
        self.without_credit.first(queue).map(|(_, _, id)| id)
    }

    pub fn is_exhausted(&self, obstacle: Obstacle) -> bool {
        let is_reached = |prefetch: u16, prefetched: u64| prefetch != 0 && prefetched >= prefetch.into();
        match obstacle {
            Obstacle::Consumer(id) => is_reached(self.consumers[id].prefetch, self.consumers[id].prefetched),
            Obstacle::Channel(id) => {
                let Channel { prefetch, prefetched, .. } = self.channels[id];
                is_reached(prefetch, prefetched) || prefetched >= UNACKNOWLEDGED.max
            }
            Obstacle::Connection(id) => self.connections[id].unwritten_bytes >= CREDIT_BYTES,
            Obstacle::Overdraft(id) => self.connections[id].unwritten_bytes >= OVERDRAFT_BYTES,
            Obstacle::Standby(_) => true,
        }
    }

    /// Returns what keeps a consumer from taking a message. A shared obstacle goes before the consumer's own,
    /// so that the consumer waits in line with the others.
    ///
    /// `credit` is [`Obstacle::Connection`] or [`Obstacle::Overdraft`].
    pub fn obstacle(&self, id: ConsumerId, credit: fn(ConnectionId) -> Obstacle) -> Option<Obstacle> {
        let Consumer { channel, queue, .. } = self.consumers[id];
        let Channel { connection, reply_queue, .. } = self.channels[channel];
        let all = [credit(connection), Obstacle::Channel(channel), Obstacle::Consumer(id)];
        // No prefetch applies to direct replies: a client may need one before it can acknowledge anything.
        let applying = if reply_queue == Some(queue) { &all[..1] } else { &all[..] };
        applying.iter().copied().find(|obstacle| self.is_exhausted(*obstacle))
    }

    /// Returns the consumer that has waited longest for `obstacle`, if that has room now.
    pub fn next_to_wake(&self, obstacle: Obstacle) -> Option<ConsumerId> {
        self.suspended.first(obstacle).filter(|_| !self.is_exhausted(obstacle)).map(|(_, id)| id)
    }

    pub fn add_connection(&mut self, id: ConnectionId, connection: Connection) {
        self.connections_by_number.insert((connection.member, connection.number), id);
        self.connections.insert(id, connection);
    }

    /// The connection must have no channels.
    pub fn remove_connection(&mut self, id: ConnectionId) -> Connection {
        let connection = self.connections.remove(id);
        self.connections_by_number.remove(&(connection.member, connection.number));
        connection
    }

    pub fn add_channel(&mut self, id: ChannelId, channel: Channel) {
        self.channels_by_number.insert((channel.connection, channel.number), id);
        self.channels.insert(id, channel);
    }

    /// The channel must have no consumers.
    pub fn remove_channel(&mut self, id: ChannelId) -> Channel {
        let channel = self.channels.remove(id);
        self.channels_by_number.remove(&(channel.connection, channel.number));
        channel
    }

    pub fn add_consumer(&mut self, id: ConsumerId, consumer: Consumer) {
        self.consumers_by_tag.insert((consumer.channel, consumer.tag.clone()), id);
        self.consumers_by_queue.insert(consumer.queue, id);
        self.consumers.insert(id, consumer);
        self.index_turn(id);
    }

    pub fn remove_consumer(&mut self, id: ConsumerId) -> Consumer {
        self.unindex_turn(id);
        let consumer = self.consumers.remove(id);
        self.consumers_by_tag.remove(&(consumer.channel, consumer.tag.clone()));
        self.consumers_by_queue.remove(consumer.queue, id);
        consumer
    }

    /// Puts a consumer at the end of its queue's rotation. `turn` must be higher than any before.
    pub fn rotate(&mut self, id: ConsumerId, turn: u64) {
        self.unindex_turn(id);
        let consumer = &mut self.consumers[id];
        consumer.turn = turn;
        consumer.suspended_by = None;
        self.index_turn(id);
    }

    pub fn suspend(&mut self, id: ConsumerId, obstacle: Obstacle) {
        self.unindex_turn(id);
        self.consumers[id].suspended_by = Some(obstacle);
        self.index_turn(id);
    }

    fn index_turn(&mut self, id: ConsumerId) {
        let consumer = &self.consumers[id];
        let rank = (Reverse(consumer.priority), consumer.turn, id);
        match consumer.suspended_by {
            None => self.rotations.insert(consumer.queue, rank),
            Some(Obstacle::Standby(queue)) => self.standby.insert(queue, rank),
            Some(obstacle) => self.suspended.insert(obstacle, (consumer.turn, id)),
        }
        if let Some(Obstacle::Connection(_)) = consumer.suspended_by {
            self.without_credit.insert(consumer.queue, rank);
        }
    }

    fn unindex_turn(&mut self, id: ConsumerId) {
        let consumer = &self.consumers[id];
        let rank = (Reverse(consumer.priority), consumer.turn, id);
        match consumer.suspended_by {
            None => self.rotations.remove(consumer.queue, rank),
            Some(Obstacle::Standby(queue)) => self.standby.remove(queue, rank),
            Some(obstacle) => self.suspended.remove(obstacle, (consumer.turn, id)),
        }
        if let Some(Obstacle::Connection(_)) = consumer.suspended_by {
            self.without_credit.remove(consumer.queue, rank);
        }
    }

    pub fn mark_stored(&mut self) {
        self.connections.mark_stored();
        self.channels.mark_stored();
        self.consumers.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.connections.flush(keys::CONNECTION, writes);
        self.channels.flush(keys::CHANNEL, writes);
        self.consumers.flush(keys::CONSUMER, writes);
    }
}
