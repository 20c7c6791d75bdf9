//! Declares, purges and deletes queues.

use quorate_amqp_wire::method::{
    BasicCancel, QueueDeclare, QueueDeclareOk, QueueDelete, QueueDeleteOk, QueuePurge, QueuePurgeOk,
};
use quorate_amqp_wire::{Exception, ReplyCode, ShortString};

use super::direct_replies::is_reply_queue;
use super::exchanges::refuse_reserved;
use super::{Execution, without_line_breaks};
use crate::arguments::{check_equal, precondition_failed};
use crate::drops::DropReason;
use crate::limits;
use crate::rules::{self, QueueRules, Strategy};
use crate::state::records::{ChannelId, ListId, QueueId};
use crate::state::timers::Purpose;
use crate::state::topology::Queue;

pub(super) const GENERATED_PREFIX: &str = "amq.gen-";

impl Execution<'_> {
    /// Replaces an empty name by that of the queue which the channel has declared last.
    pub(super) fn queue_name(&self, channel: ChannelId, name: ShortString) -> Result<ShortString, Exception> {
        if !name.is_empty() {
            return Ok(name);
        }
        let last = self.content.clients.channels[channel].last_queue.clone();
        last.ok_or_else(|| Exception::new(ReplyCode::NotFound, "no previously declared queue"))
    }

    /// The queues of direct replies are hidden.
    pub(super) fn find_any_queue(&self, name: &str) -> Result<QueueId, Exception> {
        self.content
            .topology
            .queue_named(name)
            .filter(|_| !is_reply_queue(name))
            .ok_or_else(|| self.no_queue(name))
    }

    pub(super) fn no_queue(&self, name: &str) -> Exception {
        Exception::new(ReplyCode::NotFound, format_args!("no {}", self.subject("queue", name)))
    }

    /// Also fails if the queue is exclusive to another connection.
    pub(super) fn find_queue(&self, channel: ChannelId, name: &str) -> Result<QueueId, Exception> {
        let id = self.find_any_queue(name)?;
        let connection = self.content.clients.channels[channel].connection;
        match self.content.topology.queues[id].owner {
            Some(owner) if owner != connection => Err(self.locked(name)),
            _ => Ok(id),
        }
    }

    pub(super) fn ready_count(&self, queue: QueueId) -> u32 {
        let count = self.content.lists.count(self.content.topology.queues[queue].ready);
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Returns true if the queue has letters that wait, or below level 8 some in line that it could lose.
    fn keeps_dead_letters(&self, id: QueueId) -> bool {
        let queue = &self.content.topology.queues[id];
        let letters = &self.content.letters;
        let is_at_least_once =
            queue.rules.dead_letters.as_ref().is_some_and(|it| it.strategy == Strategy::AtLeastOnce);
        letters.postponed_count(queue.ready) + self.content.letters_in_remnant(id) != 0
            || !self.content.has_safeguards() && is_at_least_once && letters.turns.has(id)
    }

    fn consumer_count(&self, queue: QueueId) -> u32 {
        u32::try_from(self.content.clients.consumers_by_queue().count(queue)).unwrap_or(u32::MAX)
    }

    fn locked(&self, queue: &str) -> Exception {
        let why = format_args!(
            "cannot obtain exclusive access to locked {}. It could be originally declared on another connection or \
             the exclusive property value does not match that of the original declaration.",
            self.subject("queue", queue)
        );
        Exception::new(ReplyCode::ResourceLocked, why)
    }

    pub(super) fn declare_queue(
        &mut self,
        channel: ChannelId,
        declare: QueueDeclare,
    ) -> Result<(), Exception> {
        if is_reply_queue(&declare.queue) {
            return self.declare_reply_queue(channel, declare);
        }
        let name = without_line_breaks(declare.queue.clone());
        let no_wait = declare.no_wait;
        let id = if declare.passive {
            self.find_queue(channel, &name)?
        } else {
            self.create_or_compare_queue(channel, name, declare)?
        };
        self.renew(id);
        let queue = self.content.topology.queues[id].name.clone();
        self.content.clients.channels[channel].last_queue = Some(queue.clone());
        let answer = QueueDeclareOk {
            queue,
            message_count: self.ready_count(id),
            consumer_count: self.consumer_count(id),
        };
        self.answer_unless(no_wait, channel, answer);
        Ok(())
    }

    fn create_or_compare_queue(
        &mut self,
        channel: ChannelId,
        name: ShortString,
        declare: QueueDeclare,
    ) -> Result<QueueId, Exception> {
        refuse_reserved("queue", &name)?;
        let name = if name.is_empty() { self.generate_name(GENERATED_PREFIX) } else { name };
        let subject = self.subject("queue", &name);
        let owner = declare.exclusive.then_some(self.content.clients.channels[channel].connection);
        // An exclusive queue ends with its connection, whatever the client asks for.
        let is_durable = declare.durable && !declare.exclusive;
        let defaults = self.content.topology.defaults_for(&name);
        let rules = QueueRules::parse(&declare.arguments, &defaults, subject, self.content.level)?;
        if let Some(id) = self.content.topology.queue_named(&name) {
            let current = &self.content.topology.queues[id];
            if owner != current.owner {
                return Err(self.locked(&name));
            }
            check_equal("durable", subject, is_durable, current.is_durable)?;
            check_equal("auto_delete", subject, declare.auto_delete, current.is_auto_delete)?;
            self.work += current.arguments.as_bytes().len() / limits::HEADER_STEP_BYTES;
            rules::check_redeclaration(&declare.arguments, &current.arguments, subject)?;
            self.end_grace(id);
            return Ok(id);
        }
        limits::QUEUES.check(self.content.topology.queues.count() + 1)?;
        self.check_room_for(&declare.arguments)?;
        let id = QueueId(self.content.counters.next_id());
        let ready = self.create_list();
        let QueueDeclare { arguments, auto_delete: is_auto_delete, .. } = declare;
        self.content
            .topology
            .add_queue(id, Queue { name, owner, ready, arguments, rules, is_durable, is_auto_delete });
        Ok(id)
    }

    /// Discards the ready messages. Unacknowledged ones can still return to the queue.
    pub(super) fn purge_queue(&mut self, channel: ChannelId, purge: QueuePurge) -> Result<(), Exception> {
        let id = self.find_queue(channel, &self.queue_name(channel, purge.queue)?)?;
        if let letters @ 1.. = self.content.letters_in_remnant(id) {
            self.remove_queue(id);
            let message_count = u32::try_from(letters).unwrap_or(u32::MAX);
            self.answer_unless(purge.no_wait, channel, QueuePurgeOk { message_count });
            return Ok(());
        }
        self.dead_letter_expired(id);
        let message_count = self.ready_count(id);
        let empty = ListId(self.content.counters.next_id());
        let purged = core::mem::replace(&mut self.content.topology.queues[id].ready, empty);
        self.content.lists.replace(purged, empty);
        self.leave_letters(purged, &self.content.topology.queues[id].name.clone());
        self.content.timers.cancel(Purpose::Head(id));
        self.content.counters.count_dropped(DropReason::Purged, message_count.into());
        self.answer_unless(purge.no_wait, channel, QueuePurgeOk { message_count });
        Ok(())
    }

    pub(super) fn delete_queue(&mut self, channel: ChannelId, delete: QueueDelete) -> Result<(), Exception> {
        let name = self.queue_name(channel, without_line_breaks(delete.queue))?;
        let mut message_count = 0;
        if self.find_any_queue(&name).is_ok() {
            let id = self.find_queue(channel, &name)?;
            let subject = self.subject("queue", &name);
            let letters = u32::try_from(self.content.letters_in_remnant(id)).unwrap_or(u32::MAX);
            message_count = self.ready_count(id).saturating_add(letters);
            if delete.if_empty && (message_count != 0 || self.keeps_dead_letters(id)) {
                return Err(precondition_failed(format_args!("{subject} not empty")));
            }
            if delete.if_unused && self.consumer_count(id) != 0 {
                return Err(precondition_failed(format_args!("{subject} in use")));
            }
            self.remove_queue(id);
        }
        self.answer_unless(delete.no_wait, channel, QueueDeleteOk { message_count });
        Ok(())
    }

    pub(super) fn delete_idle(&mut self, channel: ChannelId, queue: ShortString) -> Result<(), Exception> {
        if let count @ 1.. = self.content.unacknowledged.get(self.find_queue(channel, &queue)?) {
            let subject = self.subject("queue", &queue);
            return Err(precondition_failed(format_args!("{subject} not empty: {count} unacknowledged")));
        }
        self.delete_queue(
            channel,
            QueueDelete { queue, if_unused: true, if_empty: true, ..Default::default() },
        )
    }

    /// Removes a queue with its consumers. The tags of its unacknowledged deliveries stay valid.
    pub(super) fn remove_queue(&mut self, id: QueueId) {
        for consumer in self.content.clients.consumers_by_queue().to_vec(id) {
            let clients = &mut self.content.clients;
            let consumer = clients.remove_consumer(consumer);
            if clients.connections[clients.channels[consumer.channel].connection].wants_cancel {
                self.answer(consumer.channel, BasicCancel { consumer_tag: consumer.tag, no_wait: true });
            }
        }
        self.dead_letter_expired(id);
        self.content.counters.count_dropped(DropReason::QueueDeleted, self.ready_count(id).into());
        self.content.timers.cancel(Purpose::Head(id));
        self.content.timers.cancel(Purpose::Unused(id));
        let queue = self.content.remove_from_topology(|topology, is_busy| topology.remove_queue(id, is_busy));
        self.content.lists.orphan(queue.ready);
        self.leave_letters(queue.ready, &queue.name);
        // The letters of a remnant.
        self.content.letters.abandon(ListId(id.0));
    }
}
