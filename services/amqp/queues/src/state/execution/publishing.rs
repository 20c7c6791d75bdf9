//! Publishes a message. Its confirm is an output of the committed entry, so it follows the majority's fsync.

use alloc::collections::BTreeSet;

use quorate_amqp_wire::method::{BasicAck, BasicNack};
use quorate_amqp_wire::{Exception, ReplyCode};

use super::Execution;
use crate::command::Message;
use crate::matching::Steps;
use crate::output::{MessageId, Reply};
use crate::state::lists::Reference;
use crate::state::records::{ChannelId, ExchangeId, QueueId};
use crate::{arguments, limits};

impl Execution<'_> {
    pub(super) fn publish(
        &mut self,
        channel: ChannelId,
        is_mandatory: bool,
        mut message: Message,
    ) -> Result<(), Exception> {
        let exchange = self.publishable_exchange(&message.exchange)?;
        arguments::check_properties(&message.properties)?;
        let headers = message.properties.headers();
        let mut routing_keys: BTreeSet<&str> =
            arguments::further_routing_keys(&headers)?.into_iter().collect();
        routing_keys.insert(&message.routing_key);
        let mut steps = Steps::default();
        let queues = self.content.topology.route(exchange, &routing_keys, &headers, &mut steps);
        self.work += steps.0 + routing_keys.len();
        let queues = queues?;
        if !queues.is_empty()
            && let Err(full) =
                limits::REFERENCES.check(self.content.lists.references() as usize + queues.len())
        {
            let delivery_tag = self.next_confirm(channel).ok_or(full)?;
            self.answer(channel, BasicNack { delivery_tag, multiple: false, requeue: false });
            return Ok(());
        }
        if headers.get("BCC").is_some() {
            let visible = headers.fields().filter(|(name, _)| *name != b"BCC").collect();
            message.properties = message.properties.with_headers(&visible);
        }
        if !queues.is_empty() {
            self.enqueue(message, queues);
        } else if is_mandatory {
            self.reply(channel, Reply::Return(message));
        }
        if let Some(delivery_tag) = self.next_confirm(channel) {
            self.answer(channel, BasicAck { delivery_tag, multiple: false });
        }
        Ok(())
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

    fn enqueue(&mut self, message: Message, queues: BTreeSet<QueueId>) {
        self.work += queues.len();
        let content = &mut *self.content;
        let id = MessageId(content.counters.next_id());
        content.messages.insert(id, message);
        for queue in queues {
            let ready = content.topology.queues[queue].ready;
            let position = content.lists.next_position(ready);
            let reference = Reference { message: id, queue, position, consumer: None, is_redelivered: false };
            content.lists.insert(ready, position, reference);
            content.messages.retain(id);
            self.to_dispatch.push_back(queue);
        }
    }
}
