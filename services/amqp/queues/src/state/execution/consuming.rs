//! Starts and cancels consumers, sets their prefetch, and gets single messages.

use quorate_amqp_wire::method::{
    BasicCancel, BasicCancelOk, BasicConsume, BasicConsumeOk, BasicGet, BasicGetEmpty, BasicQos, BasicQosOk,
};
use quorate_amqp_wire::{Exception, Method, ReplyCode};

use super::queues::GENERATED_PREFIX;
use super::{Execution, REPLY_TO};
use crate::command::Action;
use crate::limits::{self, AUTO_DELETE_GRACE_MS};
use crate::output::Request;
use crate::rules::ConsumerRules;
use crate::state::clients::{Consumer, Obstacle};
use crate::state::records::{ChannelId, ConnectionId, ConsumerId, QueueId};
use crate::state::timers::{Deadline, Purpose};

impl Execution<'_> {
    pub(super) fn consume(&mut self, channel: ChannelId, consume: BasicConsume) -> Result<(), Exception> {
        let clients = &self.content.clients;
        if clients.consumer(channel, &consume.consumer_tag).is_some() {
            let why = format_args!("attempt to reuse consumer tag '{}'", consume.consumer_tag);
            return Err(Exception::new(ReplyCode::NotAllowed, why));
        }
        let name = self.queue_name(channel, consume.queue.clone())?;
        if &*name == REPLY_TO {
            return self.consume_replies(channel, consume);
        }
        let queue = self.find_queue(channel, &name)?;
        let subject = self.subject("queue", &name);
        let rules = ConsumerRules::parse(&consume.arguments, subject)?;
        let other = clients.consumers_by_queue().first(queue);
        let is_shared =
            other.is_some() || self.content.topology.queues[queue].rules.has_single_active_consumer;
        if consume.exclusive && is_shared || other.is_some_and(|other| clients.consumers[other].is_exclusive)
        {
            return Err(Exception::new(ReplyCode::AccessRefused, format_args!("{subject} in exclusive use")));
        }
        limits::CONSUMERS.check(clients.consumers.count() + 1)?;
        self.add_consumer(channel, queue, consume, rules);
        Ok(())
    }

    pub(super) fn add_consumer(
        &mut self,
        channel: ChannelId,
        queue: QueueId,
        consume: BasicConsume,
        rules: ConsumerRules,
    ) {
        let clients = &self.content.clients;
        let prefetch = if consume.no_ack { 0 } else { clients.channels[channel].consumer_prefetch };
        let is_on_standby = self.content.topology.queues[queue].rules.has_single_active_consumer
            && clients.consumers_by_queue().count(queue) != 0;
        let mut tag = consume.consumer_tag;
        while tag.is_empty() || self.content.clients.consumer(channel, &tag).is_some() {
            tag = self.generate_name("amq.ctag-");
        }
        self.answer_unless(consume.no_wait, channel, BasicConsumeOk { consumer_tag: tag.clone() });
        let id = self.content.counters.next_id();
        let consumer = Consumer {
            channel,
            queue,
            tag,
            prefetch,
            prefetched: 0,
            priority: rules.priority,
            timeout_ms: rules.timeout_ms,
            turn: id,
            suspended_by: is_on_standby.then_some(Obstacle::Standby(queue)),
            is_auto_ack: consume.no_ack,
            is_exclusive: consume.exclusive,
        };
        self.content.clients.add_consumer(ConsumerId(id), consumer);
        self.end_grace(queue);
        self.renew(queue);
        self.to_dispatch.push_back(queue);
    }

    /// The consumer's deliveries stay with its channel.
    pub(super) fn cancel(&mut self, channel: ChannelId, BasicCancel { consumer_tag, no_wait }: BasicCancel) {
        if let Some(id) = self.content.clients.consumer(channel, &consumer_tag) {
            self.remove_consumer(id);
        }
        self.answer_unless(no_wait, channel, BasicCancelOk { consumer_tag });
    }

    /// Removes a consumer, and its queue if that is auto-delete and has no other.
    pub(super) fn remove_consumer(&mut self, id: ConsumerId) {
        let clients = &mut self.content.clients;
        let Consumer { channel, queue, suspended_by, .. } = clients.remove_consumer(id);
        if clients.channels[channel].reply_queue == Some(queue) {
            clients.channels[channel].reply_queue = None;
        }
        if suspended_by != Some(Obstacle::Standby(queue))
            && let Some(next) = clients.next_on_standby(queue)
        {
            clients.rotate(next, self.content.counters.next_id());
            self.to_dispatch.push_back(queue);
        }
        let record = &self.content.topology.queues[queue];
        if clients.consumers_by_queue().count(queue) != 0 || !record.is_auto_delete {
            self.renew(queue);
        } else if self.is_dismissing && !record.name.starts_with(GENERATED_PREFIX) {
            // A client that comes back cannot declare a generated name again.
            let grace_ms = record.rules.expires_ms.unwrap_or(u64::MAX).min(AUTO_DELETE_GRACE_MS);
            self.set_timer(Purpose::Unused(queue), Deadline::After(grace_ms));
        } else {
            self.remove_queue(queue);
        }
    }

    pub(super) fn set_prefetch(&mut self, id: ChannelId, qos: BasicQos) -> Result<(), Exception> {
        if qos.prefetch_size != 0 {
            let why = format_args!("prefetch_size!=0 ({})", qos.prefetch_size);
            return Err(Exception::new(ReplyCode::NotImplemented, why));
        }
        let channel = &mut self.content.clients.channels[id];
        if qos.global {
            channel.prefetch = qos.prefetch_count;
        } else {
            channel.consumer_prefetch = qos.prefetch_count;
            channel.prefetch = 0;
        }
        self.answer(id, BasicQosOk {});
        self.to_wake.push(Obstacle::Channel(id));
        Ok(())
    }

    /// Returns the queue whose first message an action takes, if it is one that would report an empty queue.
    pub(super) fn source_of(&self, connection: ConnectionId, action: &Action) -> Option<QueueId> {
        let (number, name) = match action {
            Action::Method { channel, method: Method::BasicGet(get) } => (channel, &get.queue),
            Action::Move { channel, from, .. } => (channel, from),
            _ => return None,
        };
        let channel = self.open_channel(connection, *number).ok()??;
        self.find_queue(channel, &self.queue_name(channel, name.clone()).ok()?).ok()
    }

    /// Trims the [source](Self::source_of) of an action. Returns true if that must be deferred, because the
    /// queue has messages but cannot deliver one yet.
    pub(super) fn must_wait(&mut self, source: Option<QueueId>) -> bool {
        let Some(queue) = source.filter(|_| self.content.has_safeguards()) else { return false };
        let must_wait = !self.trim(queue) && self.ready_count(queue) != 0;
        self.to_dispatch.push_back(queue);
        if must_wait {
            self.dispatch();
        }
        must_wait
    }

    /// Neither prefetch nor credit applies: the member bounds the requests that it reads from a client.
    pub(super) fn get(&mut self, channel: ChannelId, get: BasicGet) -> Result<(), Exception> {
        let queue = self.find_queue(channel, &self.queue_name(channel, get.queue)?)?;
        if !get.no_ack {
            limits::UNACKNOWLEDGED
                .check(self.content.lists.count(self.content.clients.channels[channel].unacknowledged) + 1)?;
        }
        self.renew(queue);
        self.to_dispatch.push_back(queue);
        let ready = self.content.topology.queues[queue].ready;
        match self.trim(queue).then(|| self.content.lists.pop(ready)).flatten() {
            Some(reference) => {
                // The count leaves out the expired messages that follow.
                self.trim(queue);
                let request = Request::Get { messages_left: self.ready_count(queue) };
                self.deliver(channel, reference, request, get.no_ack);
            }
            None => self.answer(channel, BasicGetEmpty::default()),
        }
        Ok(())
    }
}
