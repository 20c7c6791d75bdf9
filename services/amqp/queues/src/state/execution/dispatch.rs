//! Gives ready messages to consumers, within their prefetch and their connection's credit.

use super::Execution;
use crate::limits::DELIVERY_OVERHEAD_BYTES;
use crate::output::{Delivery, MessageId, Reply, Request};
use crate::state::clients::Obstacle;
use crate::state::lists::Reference;
use crate::state::records::{ChannelId, ConnectionId, ConsumerId, QueueId};

impl Execution<'_> {
    /// The queues take turns message by message, so that a long one does not take all of a connection's
    /// credit.
    pub(super) fn dispatch(&mut self) {
        // Consumers are woken one at a time. Those for which no room is left are not visited.
        while let Some(obstacle) = self.to_wake.pop() {
            while let Some(consumer) = self.content.clients.next_to_wake(obstacle) {
                self.offer(consumer);
            }
        }
        while let Some(queue) = self.to_dispatch.pop_front() {
            while self.has_ready(queue)
                && let Some(consumer) = self.content.clients.next_consumer(queue)
                && self.offer(consumer).is_none()
            {}
        }
    }

    fn has_ready(&self, queue: QueueId) -> bool {
        self.content
            .topology
            .queues
            .get(queue)
            .is_some_and(|queue| self.content.lists.count(queue.ready) != 0)
    }

    /// Gives a consumer its turn, and returns the message that it has got. Afterwards it is either suspended,
    /// or the last of its rotation.
    fn offer(&mut self, id: ConsumerId) -> Option<MessageId> {
        self.work += 1;
        let content = &mut *self.content;
        if let Some(obstacle) = content.clients.obstacle(id) {
            content.clients.suspend(id, obstacle);
            return None;
        }
        content.clients.rotate(id, content.counters.next_id());
        let consumer = &mut content.clients.consumers[id];
        let reference = content.lists.pop(content.topology.queues[consumer.queue].ready)?;
        let request = Request::Consume { consumer_tag: consumer.tag.clone() };
        let channel = consumer.channel;
        let is_auto_ack = consumer.is_auto_ack;
        if !is_auto_ack {
            consumer.prefetched += 1;
            content.clients.channels[channel].prefetched += 1;
        }
        self.deliver(channel, Reference { consumer: Some(id), ..reference }, request, is_auto_ack);
        self.to_dispatch.push_back(reference.queue);
        Some(reference.message)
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
        let channel = &content.clients.channels[id];
        let tag = content.lists.next_position(channel.unacknowledged);
        if !is_auto_ack {
            content.lists.insert(channel.unacknowledged, tag, reference);
            content.messages.retain(reference.message);
        }
        let connection = &mut content.clients.connections[channel.connection];
        connection.unwritten_bytes += cost;
        let position = content.lists.next_position(connection.unwritten);
        content.lists.insert(connection.unwritten, position, reference);
        let Reference { message, is_redelivered, .. } = reference;
        self.reply(id, Reply::Delivery(Delivery { request, tag, is_redelivered, message }));
    }

    pub(super) fn credit(&mut self, id: ConnectionId, deliveries: u32) {
        let unwritten = self.content.clients.connections[id].unwritten;
        for _ in 0..deliveries {
            let Some(reference) = self.content.lists.pop(unwritten) else { break };
            self.content.clients.connections[id].unwritten_bytes -= self.credit_for(reference.message);
            self.content.messages.release(reference.message);
            self.work += 1;
        }
        self.to_wake.push(Obstacle::Connection(id));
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
