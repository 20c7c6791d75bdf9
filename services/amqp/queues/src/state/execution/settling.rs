//! Acknowledges, rejects and requeues deliveries.

use core::ops::RangeInclusive;

use quorate_amqp_wire::{Exception, ReplyCode};

use super::Execution;
use crate::arguments::precondition_failed;
use crate::state::clients::Obstacle;
use crate::state::lists::Reference;
use crate::state::records::ChannelId;

impl Execution<'_> {
    /// With `multiple`, settles all deliveries up to `tag`, where 0 stands for the latest.
    pub(super) fn settle(
        &mut self,
        id: ChannelId,
        tag: u64,
        multiple: bool,
        requeue: bool,
    ) -> Result<(), Exception> {
        let tags = match (tag, multiple) {
            (0, true) => 0..=u64::MAX,
            _ if !self.content.lists.has(self.content.clients.channels[id].unacknowledged, tag) => {
                return Err(precondition_failed(format_args!("unknown delivery tag {tag}")));
            }
            (_, true) => 0..=tag,
            (_, false) => tag..=tag,
        };
        self.settle_range(id, tags, requeue);
        self.to_wake.push(Obstacle::Channel(id));
        Ok(())
    }

    pub(super) fn recover(&mut self, id: ChannelId, requeue: bool) -> Result<(), Exception> {
        if !requeue {
            return Err(Exception::new(ReplyCode::NotImplemented, "requeue=false"));
        }
        self.settle(id, 0, true, true)
    }

    pub(super) fn settle_range(&mut self, id: ChannelId, tags: RangeInclusive<u64>, requeue: bool) {
        let list = self.content.clients.channels[id].unacknowledged;
        while let Some(reference) = self.content.lists.take(list, tags.clone()) {
            self.work += 1;
            if let Some(consumer) = reference.consumer {
                self.content.clients.channels[id].prefetched -= 1;
                if let Some(record) = self.content.clients.consumers.get_mut(consumer) {
                    record.prefetched -= 1;
                    self.wake(consumer);
                }
            }
            match self.content.topology.queues.get(reference.queue).filter(|_| requeue) {
                Some(queue) => {
                    let requeued = Reference { consumer: None, is_redelivered: true, ..reference };
                    self.content.lists.insert(queue.ready, reference.position, requeued);
                    self.to_dispatch.push_back(reference.queue);
                }
                None => self.content.messages.release(reference.message),
            }
        }
    }
}
