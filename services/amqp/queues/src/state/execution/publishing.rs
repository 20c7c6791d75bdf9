//! Publishes a message. Its confirm is an output of the committed entry, so it follows the majority's fsync.

use alloc::collections::BTreeSet;

use quorate_amqp_wire::method::{BasicAck, BasicNack, ConfirmSelect, ConfirmSelectOk};
use quorate_amqp_wire::{Exception, ReplyCode, Table};

use super::Execution;
use super::direct_replies::is_reply_queue;
use crate::arguments::{self, precondition_failed};
use crate::command::Message;
use crate::drops::DropReason;
use crate::limits;
use crate::matching::Steps;
use crate::output::{MessageId, Reply};
use crate::rules::{self, Overflow};
use crate::state::lists::Reference;
use crate::state::records::{ChannelId, ExchangeId, QueueId};
use crate::state::routing::Reached;
use crate::state::timers::{Deadline, Purpose};
use crate::stored::Stored;

/// A message that has been checked and routed. Nothing has changed yet.
pub(super) struct Routed {
    pub stored: Stored,
    pub ttl_ms: Option<u64>,
    pub reached: Reached,
}

impl Execution<'_> {
    pub(super) fn select_confirms(&mut self, id: ChannelId, select: ConfirmSelect) -> Result<(), Exception> {
        let channel = &mut self.content.clients.channels[id];
        if channel.is_transactional {
            return Err(precondition_failed("cannot switch from tx to confirm mode"));
        }
        channel.confirmed.get_or_insert(0);
        self.answer_unless(select.no_wait, id, ConfirmSelectOk {});
        Ok(())
    }

    /// A message that one queue refuses is nacked, although its other queues have it.
    pub(super) fn publish(
        &mut self,
        channel: ChannelId,
        is_mandatory: bool,
        message: Message,
    ) -> Result<(), Exception> {
        let mut steps = Steps::default();
        let routed = self.prepare(channel, message, &mut steps)?;
        let is_returned = is_mandatory && self.is_unroutable(&routed, &mut steps)?;
        let is_taken = match self.check_references(routed.reached.count()) {
            Ok(()) => self.enqueue_or_return(channel, is_returned, routed),
            Err(_) if self.content.clients.channels[channel].confirmed.is_some() => false,
            Err(full) => return Err(full),
        };
        match self.next_confirm(channel) {
            Some(delivery_tag) if is_taken => {
                self.answer(channel, BasicAck { delivery_tag, multiple: false })
            }
            Some(delivery_tag) => {
                self.answer(channel, BasicNack { delivery_tag, multiple: false, requeue: false })
            }
            None => {}
        }
        Ok(())
    }

    pub(super) fn prepare(
        &mut self,
        channel: ChannelId,
        mut message: Message,
        steps: &mut Steps,
    ) -> Result<Routed, Exception> {
        let exchange = self.publishable_exchange(&message.exchange)?;
        let ttl_ms = rules::expiration_ms(&message.properties)?;
        self.address_replies(channel, &mut message.properties)?;
        let headers = message.properties.headers();
        arguments::check_routing_headers(&headers)?;
        let stored = Stored::new(message, &headers);
        let reached = self.route(exchange, &stored, &headers, steps)?;
        Ok(Routed { stored, ttl_ms, reached })
    }

    pub(super) fn route(
        &mut self,
        exchange: Option<ExchangeId>,
        stored: &Stored,
        headers: &Table,
        steps: &mut Steps,
    ) -> Result<Reached, Exception> {
        let routing_keys: BTreeSet<&str> = stored.visible_keys(headers).chain(stored.hidden_keys()).collect();
        let before = steps.0;
        let reached = self.content.topology.route(exchange, &routing_keys, headers, steps);
        self.work += steps.0 - before + routing_keys.len();
        reached
    }

    pub(super) fn check_references(&self, further: usize) -> Result<(), Exception> {
        if further == 0 {
            Ok(())
        } else {
            limits::REFERENCES.check(self.content.references() as usize + further)
        }
    }

    /// Returns true if a queue refuses further messages whose bodies have this total size.
    ///
    /// Its postponed dead letters take room, too. They cannot with `drop-head`, where each message that gave
    /// way to them would become one more.
    pub(super) fn refuses(&self, id: QueueId, messages: u64, body_bytes: u64) -> bool {
        let queue = &self.content.topology.queues[id];
        let letters = &self.content.letters;
        queue.rules.overflow != Overflow::DropHead
            && self.would_overflow(
                id,
                messages + letters.postponed_count(queue.ready),
                body_bytes + letters.postponed_body_bytes(queue.ready),
            )
    }

    /// Returns true if a queue refuses a dead letter or a delayed message.
    ///
    /// From level 8 on, its postponed letters take no room from these. Otherwise the queues of a retry loop
    /// could be empty, and still refuse each other's letters for ever.
    pub(super) fn refuses_forwarded(&self, id: QueueId, body_bytes: u64) -> bool {
        self.refuses(id, 1, body_bytes)
            && (!self.content.has_safeguards() || self.would_overflow(id, 1, body_bytes))
    }

    /// Returns true if a queue would refuse a dead letter or a delayed message, and make no letter of it.
    pub(super) fn would_drop_forwarded(&self, id: QueueId, body_bytes: u64) -> bool {
        let rules = &self.content.topology.queues[id].rules;
        self.refuses_forwarded(id, body_bytes)
            && !(rules.overflow == Overflow::RejectPublishDlx && rules.dead_letters.is_some())
    }

    /// Returns false if a queue has refused the message. A delayed message that is returned is also kept, as
    /// by RabbitMQ, since a queue may be bound during its delay.
    pub(super) fn enqueue_or_return(
        &mut self,
        channel: ChannelId,
        is_returned: bool,
        routed: Routed,
    ) -> bool {
        if routed.reached.count() != 0 {
            if is_returned {
                self.reply(channel, Reply::Return(routed.stored.message.clone()));
            }
            return self.enqueue(routed);
        }
        let Message { exchange, routing_key, .. } = &routed.stored.message;
        // RabbitMQ does not return a direct reply whose client has gone.
        if is_returned && !(exchange.is_empty() && is_reply_queue(routing_key)) {
            self.reply(channel, Reply::Return(routed.stored.message));
        } else {
            self.content.counters.count_dropped(DropReason::Unroutable, 1);
        }
        true
    }

    /// Returns the number of a new publish, if the channel is in confirm mode.
    fn next_confirm(&mut self, channel: ChannelId) -> Option<u64> {
        let number = self.content.clients.channels[channel].confirmed? + 1;
        self.content.clients.channels[channel].confirmed = Some(number);
        Some(number)
    }

    /// Returns `None` for the default exchange.
    fn publishable_exchange(&self, name: &str) -> Result<Option<ExchangeId>, Exception> {
        if name.is_empty() {
            return Ok(None);
        }
        let id = self.find_exchange(name)?;
        if self.content.topology.exchanges[id].is_internal {
            let why = format_args!("cannot publish to internal {}", self.subject("exchange", name));
            return Err(Exception::new(ReplyCode::AccessRefused, why));
        }
        Ok(Some(id))
    }

    /// Returns false if a queue has refused the message.
    pub(super) fn enqueue(&mut self, routed: Routed) -> bool {
        self.enqueue_unless(routed, |this, queue, body_bytes| this.refuses(queue, 1, body_bytes))
    }

    pub(super) fn enqueue_forwarded(&mut self, routed: Routed) {
        self.enqueue_unless(routed, Self::refuses_forwarded);
    }

    fn enqueue_unless(&mut self, routed: Routed, refuses: fn(&Self, QueueId, u64) -> bool) -> bool {
        let Routed { stored, ttl_ms, reached } = routed;
        self.work += reached.count();
        let message = MessageId(self.content.counters.next_id());
        let priority = stored.message.properties.priority().unwrap_or(0);
        let body_bytes = u32::try_from(stored.message.body.len()).expect("an entry is shorter than 4 GiB");
        self.content.messages.insert(message, stored);
        for (exchange, delay_ms) in reached.delays {
            self.content.messages.retain(message);
            self.set_timer(Purpose::Delay(exchange, message), Deadline::After(delay_ms.into()));
        }
        let mut is_taken = true;
        for queue in reached.queues {
            let is_refused = |this: &Self| refuses(this, queue, body_bytes.into());
            self.avert_loss(queue, message, is_refused);
            if is_refused(self) {
                is_taken = false;
                self.refuse(queue, message, body_bytes);
                continue;
            }
            let record = &self.content.topology.queues[queue];
            let position =
                self.content.lists.next_position_with(record.ready, priority.min(record.rules.max_priority));
            let ttl_ms = ttl_ms.into_iter().chain(record.rules.message_ttl_ms).min();
            self.append(Reference {
                message,
                queue,
                position,
                consumer: None,
                returns: 0,
                body_bytes,
                ttl_ms,
            });
        }
        is_taken
    }

    fn append(&mut self, reference: Reference) {
        let queue = &self.content.topology.queues[reference.queue];
        let ready = queue.ready;
        let may_be_dropped = reference.ttl_ms == Some(0) || queue.rules.has_length_limit();
        self.content.retain(&reference);
        self.content.lists.insert(ready, reference.position, reference);
        // A message that a consumer takes at once has not waited, so neither a TTL of 0 nor a limit applies.
        if may_be_dropped && !(self.content.lists.count(ready) == 1 && self.offer_head(reference.queue)) {
            self.avert_loss(reference.queue, reference.message, |this| {
                this.would_overflow(reference.queue, 0, 0)
                    || reference.ttl_ms == Some(0) && this.content.lists.has(ready, reference.position)
            });
            self.trim(reference.queue);
        }
        self.to_dispatch.push_back(reference.queue);
    }
}
