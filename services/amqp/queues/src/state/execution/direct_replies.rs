//! Direct reply-to. A channel that consumes from [`REPLY_TO`] gets a hidden exclusive queue, which ends with
//! that consumer. The queue's name replaces `REPLY_TO` in the property `reply-to` of the channel's messages.

use quorate_amqp_wire::method::{BasicConsume, QueueDeclare, QueueDeclareOk};
use quorate_amqp_wire::{Exception, Properties, Table};

use super::Execution;
use crate::arguments::precondition_failed;
use crate::limits;
use crate::rules::{ConsumerRules, QueueRules};
use crate::state::records::{ChannelId, QueueId};
use crate::state::topology::Queue;

/// The name under which a channel consumes its direct replies. The names of the hidden queues continue it
/// with a dot.
pub const REPLY_TO: &str = "amq.rabbitmq.reply-to";

pub(super) fn is_reply_queue(name: &str) -> bool {
    name.strip_prefix(REPLY_TO).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl Execution<'_> {
    pub(super) fn consume_replies(&mut self, id: ChannelId, consume: BasicConsume) -> Result<(), Exception> {
        let channel = &self.content.clients.channels[id];
        if channel.reply_queue.is_some() {
            return Err(precondition_failed("reply consumer already set"));
        }
        if !consume.no_ack {
            return Err(precondition_failed("reply consumer cannot acknowledge"));
        }
        limits::QUEUES.check(self.content.topology.queues.count() + 1)?;
        limits::CONSUMERS.check(self.content.clients.consumers.count() + 1)?;
        let record = Queue {
            owner: Some(channel.connection),
            name: self.generate_name(&[REPLY_TO, "."].concat()),
            ready: self.create_list(),
            arguments: Table::default(),
            rules: QueueRules::default(),
            is_durable: false,
            is_auto_delete: true,
        };
        let queue = QueueId(self.content.counters.next_id());
        self.content.topology.add_queue(queue, record);
        self.content.clients.channels[id].reply_queue = Some(queue);
        self.add_consumer(id, queue, consume, ConsumerRules { priority: 0, timeout_ms: None });
        Ok(())
    }

    /// Declaring creates nothing. It tells a server whether its client still waits for the reply.
    pub(super) fn declare_reply_queue(
        &mut self,
        channel: ChannelId,
        declare: QueueDeclare,
    ) -> Result<(), Exception> {
        let QueueDeclare { queue, no_wait, .. } = declare;
        if &*queue != REPLY_TO && self.content.topology.queue_named(&queue).is_none() {
            return Err(self.no_queue(&queue));
        }
        self.answer_unless(no_wait, channel, QueueDeclareOk { queue, message_count: 0, consumer_count: 1 });
        Ok(())
    }

    pub(super) fn address_replies(
        &self,
        channel: ChannelId,
        properties: &mut Properties,
    ) -> Result<(), Exception> {
        if properties.reply_to() == Some(REPLY_TO.as_bytes()) {
            let queue = self.content.clients.channels[channel].reply_queue;
            let queue = queue.and_then(|queue| self.content.topology.queues.get(queue));
            let queue = queue.ok_or_else(|| precondition_failed("fast reply consumer does not exist"))?;
            *properties = properties.with_reply_to(&queue.name);
        }
        Ok(())
    }
}
