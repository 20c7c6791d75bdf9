//! What operators see of a virtual host. Looking at a message does not deliver it.

use alloc::vec::Vec;

use quorate_amqp_wire::{ShortString, Table};
use quorate_kv::Storage;
use quorate_protocol::{NodeId, layout};

use super::records::QueueId;
use super::{Defaults, REPLY_TO, VirtualHost};
use crate::command::Message;
use crate::rules;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    pub queues: u64,
    pub connections: u64,
    pub consumers: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueSummary {
    pub name: ShortString,
    pub ready: u64,
    /// Includes the dead letters that wait for another attempt or for room.
    pub unacknowledged: u64,
    pub consumers: u64,
    /// For [about](super::ages) how long the oldest ready message has been in the queue.
    pub oldest_age_ms: u64,
    pub arguments: Table,
    /// The arguments that the queue has from its [`Defaults`].
    pub defaults: Table,
    pub is_durable: bool,
    pub is_exclusive: bool,
    pub is_auto_delete: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BindingSummary {
    pub exchange: ShortString,
    pub routing_key: ShortString,
    pub arguments: Table,
}

layout!(struct Census { queues, connections, consumers });
layout!(struct QueueSummary {
    name, ready, unacknowledged, consumers, oldest_age_ms, arguments, defaults;
    flags is_durable, is_exclusive, is_auto_delete
});
layout!(struct BindingSummary { exchange, routing_key, arguments });

impl<S: Storage> VirtualHost<S> {
    pub fn census(&self) -> Census {
        let clients = &self.content.clients;
        Census {
            queues: self.content.topology.queues.count() as u64,
            connections: clients.connections.count() as u64,
            consumers: clients.consumers.count() as u64,
        }
    }

    /// Returns the number of dead letters and delayed messages that wait for another attempt or for room.
    pub fn waiting_dead_letters(&self) -> u64 {
        self.content.letters.postponed_total()
    }

    /// Returns the queues from this name on, in order, without those of direct replies.
    pub fn queues(&self, from: &str, now_ms: u64) -> impl Iterator<Item = QueueSummary> {
        let is_visible = |id: &QueueId| !self.content.topology.queues[*id].name.starts_with(REPLY_TO);
        self.content.topology.queues_from(from).filter(is_visible).map(move |id| {
            let queue = &self.content.topology.queues[id];
            let oldest = self.content.lists.oldest(queue.ready);
            let defaults = self.content.topology.defaults_for(&queue.name);
            let letters_in_remnant = self.content.letters_in_remnant(id);
            let is_in_force = |name| {
                letters_in_remnant == 0
                    && rules::is_in_force(name, &queue.arguments, &defaults, self.content.level)
            };
            QueueSummary {
                name: queue.name.clone(),
                ready: self.content.lists.count(queue.ready) as u64,
                unacknowledged: self.content.unacknowledged.get(id)
                    + self.content.letters.postponed_count(queue.ready)
                    + letters_in_remnant,
                consumers: self.content.clients.consumers_by_queue().count(id) as u64,
                oldest_age_ms: oldest.map_or(0, |message| self.content.ages.age_ms(message, now_ms)),
                arguments: queue.arguments.clone(),
                defaults: defaults
                    .fields()
                    .filter(|(name, _)| str::from_utf8(name).is_ok_and(is_in_force))
                    .collect(),
                is_durable: queue.is_durable,
                is_exclusive: queue.owner.is_some(),
                is_auto_delete: queue.is_auto_delete,
            }
        })
    }

    /// Returns the defaults in the order of their prefixes.
    pub fn defaults(&self) -> Vec<Defaults> {
        let mut defaults = Vec::from_iter(self.content.topology.defaults.values().cloned());
        defaults.sort_unstable_by(|one, other| one.prefix.cmp(&other.prefix));
        defaults
    }

    pub fn bindings(&self, queue: &str) -> impl Iterator<Item = BindingSummary> {
        let topology = &self.content.topology;
        let bindings =
            Vec::from_iter(topology.queue_named(queue).into_iter().flat_map(|id| topology.bindings_to(id)));
        bindings.into_iter().map(|binding| BindingSummary {
            exchange: topology.exchanges[binding.source].name.clone(),
            routing_key: binding.routing_key.clone(),
            arguments: binding.arguments.clone(),
        })
    }

    /// Returns a queue's ready messages in the order of delivery, and whether each counts as redelivered.
    pub fn peek(&self, queue: &str) -> impl Iterator<Item = (Message, bool)> {
        let topology = &self.content.topology;
        let lists = topology.queue_named(queue).map(|id| topology.queues[id].ready);
        let references = lists.into_iter().flat_map(|list| self.content.lists.iter(list));
        references.filter_map(|it| Some((self.message(it.message)?, self.content.is_redelivered(it))))
    }

    /// Returns the member whose connection has this exclusive queue.
    pub fn member_of_owner(&self, queue: &str) -> Option<NodeId> {
        let topology = &self.content.topology;
        let owner = topology.queues[topology.queue_named(queue)?].owner?;
        Some(self.content.clients.connections[owner].member)
    }
}
