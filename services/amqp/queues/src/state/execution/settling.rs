//! Acknowledges, rejects and requeues deliveries.

use core::ops::RangeInclusive;

use quorate_amqp_wire::{Exception, ReplyCode};

use super::Execution;
use crate::arguments::precondition_failed;
use crate::command::Settlement;
use crate::drops::DropReason;
use crate::state::clients::Obstacle;
use crate::state::lists::Reference;
use crate::state::records::ChannelId;
use crate::state::timers::Purpose;

impl Execution<'_> {
    /// With `multiple`, settles all deliveries up to `tag`, where 0 stands for the latest.
    pub(super) fn settle(
        &mut self,
        id: ChannelId,
        tag: u64,
        multiple: bool,
        settlement: Settlement,
    ) -> Result<(), Exception> {
        let tags = match (tag, multiple) {
            (0, true) => 0..=u64::MAX,
            _ if !self.holds(id, tag) => return Err(unknown_tag(tag)),
            (_, true) => 0..=tag,
            (_, false) => tag..=tag,
        };
        self.settle_range(id, tags, settlement);
        self.to_wake.push(Obstacle::Channel(id));
        Ok(())
    }

    pub(super) fn holds(&self, id: ChannelId, tag: u64) -> bool {
        self.content.lists.has(self.content.clients.channels[id].unacknowledged, tag)
    }

    pub(super) fn recover(&mut self, id: ChannelId, requeue: bool) -> Result<(), Exception> {
        if !requeue {
            return Err(Exception::new(ReplyCode::NotImplemented, "requeue=false"));
        }
        self.settle(id, 0, true, Settlement::Requeue)
    }

    pub(super) fn settle_range(&mut self, id: ChannelId, tags: RangeInclusive<u64>, settlement: Settlement) {
        let list = self.content.clients.channels[id].unacknowledged;
        while let Some((tag, reference)) = self.content.lists.take(list, tags.clone()) {
            self.work += 1;
            self.content.unacknowledged.decrement(reference.queue);
            self.content.timers.cancel(Purpose::Delivery(id, tag));
            if let Some(consumer) = reference.consumer {
                self.content.clients.channels[id].prefetched -= 1;
                if let Some(record) = self.content.clients.consumers.get_mut(consumer) {
                    record.prefetched -= 1;
                    self.wake(consumer);
                }
            }
            match settlement {
                Settlement::Acknowledge => self.content.release(&reference),
                Settlement::Requeue => self.requeue(reference),
                Settlement::Reject => self.discard(reference, DropReason::Rejected),
            }
        }
    }

    fn requeue(&mut self, reference: Reference) {
        let Some(queue) = self.content.topology.queues.get(reference.queue) else {
            return self.discard(reference, DropReason::QueueDeleted);
        };
        // After a dismissal, the count only marks the message as redelivered.
        let returns =
            if self.is_dismissing { reference.returns.max(1) } else { reference.returns.saturating_add(1) };
        if !self.is_dismissing && queue.rules.delivery_limit.is_some_and(|limit| u64::from(returns) > limit) {
            return self.discard(reference, DropReason::DeliveryLimit);
        }
        self.content.lists.insert(
            queue.ready,
            reference.position,
            Reference { consumer: None, returns, ..reference },
        );
        self.to_dispatch.push_back(reference.queue);
    }
}

pub(super) fn unknown_tag(tag: u64) -> Exception {
    precondition_failed(format_args!("unknown delivery tag {tag}"))
}
