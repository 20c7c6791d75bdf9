//! Gives ready messages to consumers, within their prefetch and their connection's credit.

use super::Execution;
use crate::limits::DELIVERY_OVERHEAD_BYTES;
use crate::output::{Delivery, MessageId, Reply, Request};
use crate::state::clients::{Channel, Obstacle};
use crate::state::lists::Reference;
use crate::state::records::{ChannelId, ConnectionId, ConsumerId, QueueId};
use crate::state::timers::{Deadline, Purpose};

impl Execution<'_> {
    /// The queues take turns message by message, so that a long one does not take all of a connection's
    /// credit.
    pub(super) fn dispatch(&mut self) {
        // Consumers are woken one at a time. Those for which no room is left are not visited.
        while let Some(obstacle) = self.to_wake.pop() {
            while let Some(consumer) = self.content.clients.next_to_wake(obstacle) {
                self.offer_after_wait(consumer);
            }
        }
        while let Some(queue) = self.to_dispatch.pop_front() {
            if self.content.topology.queues.get(queue).is_some()
                && !(self.trim(queue) && self.offer_head(queue))
            {
                self.watch_head(queue);
            }
        }
    }

    /// Gives the first message of a queue to the next consumer that can take it. Returns false if none can.
    pub(super) fn offer_head(&mut self, queue: QueueId) -> bool {
        while let Some(consumer) = self.content.clients.next_consumer(queue) {
            if self.take_turn(consumer, Obstacle::Connection) {
                self.give_head(consumer);
                return true;
            }
        }
        false
    }

    /// Delivers from a queue, if necessary on [overdraft](crate::limits::OVERDRAFT_BYTES), for as long as the
    /// arrival of a message would otherwise cause a loss.
    pub(super) fn avert_loss(
        &mut self,
        queue: QueueId,
        arriving: MessageId,
        is_at_risk: impl Fn(&Self) -> bool,
    ) {
        while is_at_risk(self)
            && let Some(head) = self.content.lists.first(self.content.topology.queues[queue].ready)
            && (head.message == arriving || !self.has_expired(head) && !self.is_doubtful(head))
            && (self.offer_head(queue) || self.offer_head_on_overdraft(queue))
        {}
    }

    fn offer_head_on_overdraft(&mut self, queue: QueueId) -> bool {
        while let Some(consumer) = self.content.clients.next_without_credit(queue) {
            if self.take_turn(consumer, Obstacle::Overdraft) {
                self.give_head(consumer);
                return true;
            }
        }
        false
    }

    /// A consumer that has waited goes before the others of its priority.
    fn offer_after_wait(&mut self, id: ConsumerId) {
        if !self.take_turn(id, Obstacle::Connection) {
            return;
        }
        let clients = &self.content.clients;
        let queue = clients.consumers[id].queue;
        let priority = clients.consumers[id].priority;
        let is_outranked =
            clients.next_consumer(queue).is_some_and(|next| clients.consumers[next].priority > priority);
        if !is_outranked && self.trim(queue) {
            self.give_head(id);
        } else {
            self.to_dispatch.push_back(queue);
        }
    }

    /// Returns true if a consumer can take a message, and makes it the last of its rotation. Otherwise it is
    /// suspended.
    fn take_turn(&mut self, id: ConsumerId, credit: fn(ConnectionId) -> Obstacle) -> bool {
        self.work += 1;
        let content = &mut *self.content;
        let obstacle = content.clients.obstacle(id, credit);
        match obstacle {
            Some(obstacle) => content.clients.suspend(id, obstacle),
            None => content.clients.rotate(id, content.counters.next_id()),
        }
        obstacle.is_none()
    }

    fn give_head(&mut self, id: ConsumerId) {
        let content = &mut *self.content;
        let consumer = &mut content.clients.consumers[id];
        let Some(reference) = content.lists.pop(content.topology.queues[consumer.queue].ready) else {
            return;
        };
        let request = Request::Consume { consumer_tag: consumer.tag.clone() };
        let channel = consumer.channel;
        let is_auto_ack = consumer.is_auto_ack;
        if !is_auto_ack {
            consumer.prefetched += 1;
            content.clients.channels[channel].prefetched += 1;
        }
        self.deliver(channel, Reference { consumer: Some(id), ..reference }, request, is_auto_ack);
    }

    /// Delivers a reference that has been taken from its queue.
    pub(super) fn deliver(
        &mut self,
        id: ChannelId,
        reference: Reference,
        request: Request,
        is_auto_ack: bool,
    ) {
        let cost = self.credit_for(reference.message);
        let content = &mut *self.content;
        let rules = &content.topology.queues[reference.queue].rules;
        let Reference { message, returns, .. } = reference;
        let delivery_count = (rules.is_quorum && returns != 0).then_some(returns);
        let own_timeout_ms = reference.consumer.and_then(|it| content.clients.consumers[it].timeout_ms);
        let timeout_ms = own_timeout_ms.or(rules.consumer_timeout_ms).filter(|_| !is_auto_ack);
        let Channel { connection, unacknowledged, .. } = content.clients.channels[id];
        let connection = &mut content.clients.connections[connection];
        connection.unwritten_bytes += cost;
        let position = content.lists.next_position(connection.unwritten);
        let unwritten = Reference { ttl_ms: None, ..reference };
        content.lists.insert(connection.unwritten, position, unwritten);
        content.retain(&unwritten);
        let tag = content.lists.next_position(unacknowledged);
        if is_auto_ack {
            content.release(&reference);
        } else {
            content.lists.insert(unacknowledged, tag, reference);
            content.unacknowledged.increment(reference.queue);
        }
        if let Some(timeout_ms) = timeout_ms {
            self.set_timer(Purpose::Delivery(id, tag), Deadline::After(timeout_ms));
        }
        let is_redelivered = self.content.is_redelivered(&reference);
        self.reply(id, Reply::Delivery(Delivery { request, tag, is_redelivered, message, delivery_count }));
        self.to_dispatch.push_back(reference.queue);
    }

    pub(super) fn credit(&mut self, id: ConnectionId, deliveries: u32) {
        let unwritten = self.content.clients.connections[id].unwritten;
        for _ in 0..deliveries {
            let Some(reference) = self.content.lists.pop(unwritten) else { break };
            self.content.clients.connections[id].unwritten_bytes -= self.credit_for(reference.message);
            self.content.release(&reference);
            self.work += 1;
        }
        self.to_wake.extend([Obstacle::Overdraft(id), Obstacle::Connection(id)]);
    }

    /// Returns a consumer to its rotation if its own prefetch has suspended it, and has room now.
    pub(super) fn wake(&mut self, id: ConsumerId) {
        let clients = &mut self.content.clients;
        if clients.next_to_wake(Obstacle::Consumer(id)).is_some() {
            clients.rotate(id, self.content.counters.next_id());
            self.to_dispatch.push_back(clients.consumers[id].queue);
        }
    }

    fn credit_for(&self, message: MessageId) -> u64 {
        DELIVERY_OVERHEAD_BYTES
            + u64::from(self.content.messages.size(message).expect("a referenced message exists"))
    }
}
