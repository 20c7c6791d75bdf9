//! Moves messages between queues, for an operator.
//!
//! A message leaves its queue only in the step in which the target keeps it. Nothing is delivered, so a move
//! that fails counts towards no delivery limit.

use quorate_amqp_wire::{Exception, ShortString};

use super::Execution;
use super::publishing::Routed;
use crate::arguments::precondition_failed;
use crate::command::Message;
use crate::limits::{COPY_WORK_BYTES, ENTRY_WORK};
use crate::output::Reply;
use crate::rules;
use crate::state::records::{ChannelId, QueueId};
use crate::state::routing::Reached;
use crate::stored::Stored;

impl Execution<'_> {
    /// Stops after the work of an entry, or at a message that the target would not keep. That is an error if
    /// it is the first.
    pub(super) fn move_messages(
        &mut self,
        channel: ChannelId,
        from: &str,
        to: &str,
        count: u32,
    ) -> Result<(), Exception> {
        let source = self.find_queue(channel, from)?;
        let target = self.find_queue(channel, to)?;
        let ready = self.content.topology.queues[source].ready;
        let max_work = self.work + ENTRY_WORK;
        let mut moved = 0;
        let mut refusal = None;
        while moved < count
            && self.work < max_work
            && self.trim(source)
            && let Some(&head) = self.content.lists.first(ready)
        {
            refusal = self.reason_not_to_keep(target, head.body_bytes.into());
            if refusal.is_some() {
                break;
            }
            let Some(stored) = self.content.messages.read(head.message, self.store) else { break };
            self.work += stored.message.size() / COPY_WORK_BYTES;
            self.content.lists.pop(ready);
            self.content.release(&head);
            self.enqueue(self.readdress(stored.message, target));
            self.dispatch();
            moved += 1;
        }
        self.to_dispatch.push_back(source);
        if let Some(why) = refusal.filter(|_| moved == 0) {
            return Err(precondition_failed(format_args!("{} {why}", self.subject("queue", to))));
        }
        [source, target].into_iter().for_each(|queue| self.renew(queue));
        self.reply(channel, Reply::Moved(moved));
        Ok(())
    }

    fn reason_not_to_keep(&self, queue: QueueId, body_bytes: u64) -> Option<&'static str> {
        if self.content.topology.queues[queue].rules.message_ttl_ms == Some(0) {
            return Some("keeps no messages, because its TTL is 0");
        }
        let is_full = self.would_overflow(queue, 1, body_bytes) || self.refuses(queue, 1, body_bytes);
        is_full.then_some("is full: the next message would exceed its length limit")
    }

    /// The message loses its header `CC`, which would send its dead letter to further queues.
    fn readdress(&self, mut message: Message, queue: QueueId) -> Routed {
        let headers = message.properties.headers();
        if headers.get("CC").is_some() {
            let others = headers.fields().filter(|(name, _)| *name != b"CC").collect();
            message.properties = message.properties.with_headers(&others);
        }
        message.exchange = ShortString::default();
        message.routing_key = self.content.topology.queues[queue].name.clone();
        let ttl_ms = rules::expiration_ms(&message.properties).ok().flatten();
        let headers = message.properties.headers();
        let reached = Reached { queues: [queue].into(), ..Reached::default() };
        Routed { stored: Stored::new(message, &headers), ttl_ms, reached }
    }
}
