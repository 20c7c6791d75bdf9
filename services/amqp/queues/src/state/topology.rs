//! Exchanges, queues and the bindings between them, with their indexes; and the default arguments of queues.
//!
//! The default exchange has no record: it routes to the queue that the routing key names.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Bound;

use quorate_amqp_wire::{ShortString, Table};
use quorate_protocol::layout;

use super::keys;
use super::records::{
    BindingId, ConnectionId, DefaultsId, ExchangeId, ListId, MultiMap, QueueId, Records, Writes,
};
use crate::rules::QueueRules;
use crate::{delay, matching};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExchangeType {
    Direct,
    Fanout,
    Topic,
    Headers,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Exchange {
    pub name: ShortString,
    pub kind: ExchangeType,
    /// The exchange that gets the messages which no binding matches. It need not exist.
    pub alternate: Option<ShortString>,
    pub arguments: Table,
    pub is_durable: bool,
    pub is_auto_delete: bool,
    pub is_internal: bool,
    /// The type is `x-delayed-message`, and `kind` is its argument `x-delayed-type`.
    pub is_delaying: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Queue {
    pub name: ShortString,
    /// The connection to which the queue is exclusive.
    pub owner: Option<ConnectionId>,
    pub ready: ListId,
    /// As they were declared. The rules also follow the [`Defaults`].
    pub arguments: Table,
    pub rules: QueueRules,
    pub is_durable: bool,
    pub is_auto_delete: bool,
}

/// The arguments that a queue has unless it declares them, if this is the longest prefix of its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    pub prefix: ShortString,
    pub arguments: Table,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    Queue(QueueId),
    Exchange(ExchangeId),
}

#[derive(Debug, PartialEq, Eq)]
pub struct Binding {
    pub source: ExchangeId,
    pub destination: Destination,
    pub routing_key: ShortString,
    /// Sorted, because their order does not distinguish bindings.
    pub arguments: Table,
}

layout!(enum ExchangeType "virtual host: exchange type" {
    0 => Direct, 1 => Fanout, 2 => Topic, 3 => Headers,
});
layout!(struct Exchange {
    name, kind, alternate, arguments; flags is_durable, is_auto_delete, is_internal, is_delaying
});
layout!(struct Queue { name, owner, ready, arguments, rules; flags is_durable, is_auto_delete });
layout!(struct Defaults { prefix, arguments });
layout!(enum Destination "virtual host: destination" { 0 => Queue(queue), 1 => Exchange(exchange) });
layout!(struct Binding { source, destination, routing_key, arguments });

impl Defaults {
    /// Returns the arguments of the longest prefix of a queue's name.
    pub(crate) fn choose<'a>(all: impl IntoIterator<Item = &'a Defaults>, queue: &str) -> Table {
        let matching = all.into_iter().filter(|it| queue.starts_with(&*it.prefix));
        matching.max_by_key(|it| it.prefix.len()).map(|it| it.arguments.clone()).unwrap_or_default()
    }
}

impl Exchange {
    /// Returns the type as it was declared.
    pub fn type_name(&self) -> &'static str {
        if self.is_delaying { delay::EXCHANGE_TYPE } else { self.kind.name() }
    }
}

impl ExchangeType {
    pub fn from_name(name: &str) -> Option<ExchangeType> {
        use ExchangeType::*;
        [Direct, Fanout, Topic, Headers].into_iter().find(|kind| kind.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            ExchangeType::Direct => "direct",
            ExchangeType::Fanout => "fanout",
            ExchangeType::Topic => "topic",
            ExchangeType::Headers => "headers",
        }
    }
}

impl fmt::Display for ExchangeType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The bindings of one exchange that have the same routing key, by destination and arguments.
pub type Targets = BTreeMap<(Destination, Table), BindingId>;

/// Returns true for an exchange that is in use even without bindings.
pub type IsBusy<'a> = &'a dyn Fn(ExchangeId) -> bool;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub exchanges: Records<ExchangeId, Exchange>,
    pub queues: Records<QueueId, Queue>,
    bindings: Records<BindingId, Binding>,
    pub defaults: Records<DefaultsId, Defaults>,
    /// The deleted exchanges whose delayed messages await cleanup. The values have no meaning.
    pub abandoned: Records<ExchangeId, bool>,
    exchanges_by_name: BTreeMap<ShortString, ExchangeId>,
    queues_by_name: BTreeMap<ShortString, QueueId>,
    queues_by_owner: MultiMap<ConnectionId, QueueId>,
    /// The bindings of each exchange that has any, by routing key. Topic patterns are in their indexed form.
    routes: BTreeMap<ExchangeId, BTreeMap<String, Targets>>,
    bindings_by_destination: MultiMap<Destination, BindingId>,
    argument_bytes: usize,
    header_binding_bytes: usize,
}

impl Topology {
    pub fn exchange_named(&self, name: &str) -> Option<ExchangeId> {
        self.exchanges_by_name.get(name).copied()
    }

    pub fn queue_named(&self, name: &str) -> Option<QueueId> {
        self.queues_by_name.get(name).copied()
    }

    /// Returns the queues from this name on, in order.
    pub fn queues_from(&self, name: &str) -> impl Iterator<Item = QueueId> {
        self.queues_by_name.range::<str, _>((Bound::Included(name), Bound::Unbounded)).map(|(_, id)| *id)
    }

    /// Returns the default arguments of the queue with this name.
    pub fn defaults_for(&self, queue: &str) -> Table {
        Defaults::choose(self.defaults.values(), queue)
    }

    pub fn bindings_to(&self, queue: QueueId) -> impl Iterator<Item = &Binding> {
        self.bindings_by_destination
            .to_vec(Destination::Queue(queue))
            .into_iter()
            .map(|id| &self.bindings[id])
    }

    pub fn exclusive_queues(&self, owner: ConnectionId) -> Vec<QueueId> {
        self.queues_by_owner.to_vec(owner)
    }

    pub fn routes(&self, source: ExchangeId) -> Option<&BTreeMap<String, Targets>> {
        self.routes.get(&source)
    }

    pub fn binding_count(&self) -> usize {
        self.bindings.count()
    }

    pub fn record_count(&self) -> usize {
        self.exchanges.count() + self.queues.count() + self.bindings.count() + self.defaults.count()
    }

    pub fn argument_bytes(&self) -> usize {
        self.argument_bytes
    }

    pub fn header_binding_bytes(&self) -> usize {
        self.header_binding_bytes
    }

    /// Returns how much of a binding's arguments routing compares with the headers of messages.
    pub fn compared_bytes(&self, binding: &Binding) -> usize {
        let has_conditions = self.exchanges[binding.source].kind == ExchangeType::Headers;
        if has_conditions { binding.arguments.as_bytes().len() } else { 0 }
    }

    pub fn has(&self, destination: Destination) -> bool {
        match destination {
            Destination::Queue(id) => self.queues.get(id).is_some(),
            Destination::Exchange(id) => self.exchanges.get(id).is_some(),
        }
    }

    pub fn find_binding(&self, binding: &Binding) -> Option<BindingId> {
        let targets = self.routes.get(&binding.source)?.get(&self.route_key(binding))?;
        targets.get(&(binding.destination, binding.arguments.clone())).copied()
    }

    pub fn add_exchange(&mut self, id: ExchangeId, exchange: Exchange) {
        self.argument_bytes += exchange.arguments.as_bytes().len();
        self.exchanges_by_name.insert(exchange.name.clone(), id);
        self.exchanges.insert(id, exchange);
    }

    pub fn add_queue(&mut self, id: QueueId, queue: Queue) {
        self.argument_bytes += queue.arguments.as_bytes().len();
        self.queues_by_name.insert(queue.name.clone(), id);
        if let Some(owner) = queue.owner {
            self.queues_by_owner.insert(owner, id);
        }
        self.queues.insert(id, queue);
    }

    pub fn add_binding(&mut self, id: BindingId, binding: Binding) {
        self.argument_bytes += binding.arguments.as_bytes().len();
        self.header_binding_bytes += self.compared_bytes(&binding);
        let key = self.route_key(&binding);
        let targets = self.routes.entry(binding.source).or_default().entry(key).or_default();
        targets.insert((binding.destination, binding.arguments.clone()), id);
        self.bindings_by_destination.insert(binding.destination, id);
        self.bindings.insert(id, binding);
    }

    /// Removes an exchange, its bindings in both directions, and the auto-delete exchanges that are unused
    /// then.
    pub fn remove_exchange(&mut self, id: ExchangeId, is_busy: IsBusy) {
        self.remove_exchanges(Vec::from([id]), is_busy);
    }

    /// Removes a queue, its bindings, and the auto-delete exchanges that are unused then.
    pub fn remove_queue(&mut self, id: QueueId, is_busy: IsBusy) -> Queue {
        let unused = self.unbind_all(self.bindings_by_destination.to_vec(Destination::Queue(id)), is_busy);
        self.remove_exchanges(unused, is_busy);
        let queue = self.queues.remove(id);
        self.argument_bytes -= queue.arguments.as_bytes().len();
        self.queues_by_name.remove(&queue.name);
        if let Some(owner) = queue.owner {
            self.queues_by_owner.remove(owner, id);
        }
        queue
    }

    /// Removes a binding, and the auto-delete exchanges that are unused then.
    pub fn remove_binding(&mut self, id: BindingId, is_busy: IsBusy) {
        let unused = self.unbind_all(Vec::from([id]), is_busy);
        self.remove_exchanges(unused, is_busy);
    }

    /// A chain of auto-delete exchanges can be long, so this does not recurse.
    fn remove_exchanges(&mut self, mut pending: Vec<ExchangeId>, is_busy: IsBusy) {
        while let Some(id) = pending.pop() {
            if self.exchanges.get(id).is_none() {
                continue;
            }
            let outgoing =
                self.routes.get(&id).into_iter().flat_map(BTreeMap::values).flat_map(Targets::values);
            self.unbind_all(outgoing.copied().collect(), is_busy);
            let incoming = self.bindings_by_destination.to_vec(Destination::Exchange(id));
            pending.extend(self.unbind_all(incoming, is_busy));
            let exchange = self.exchanges.remove(id);
            self.argument_bytes -= exchange.arguments.as_bytes().len();
            self.exchanges_by_name.remove(&exchange.name);
            if exchange.is_delaying {
                self.abandoned.insert(id, true);
            }
        }
    }

    /// Removes bindings, and returns the auto-delete exchanges that are unused then.
    fn unbind_all(&mut self, bindings: Vec<BindingId>, is_busy: IsBusy) -> Vec<ExchangeId> {
        let mut unused = Vec::new();
        for id in bindings {
            let binding = self.bindings.remove(id);
            let key = self.route_key(&binding);
            self.argument_bytes -= binding.arguments.as_bytes().len();
            self.header_binding_bytes -= self.compared_bytes(&binding);
            self.bindings_by_destination.remove(binding.destination, id);
            let routes = self.routes.get_mut(&binding.source).expect("a binding is indexed");
            let targets = routes.get_mut(&key).expect("a binding is indexed");
            targets.remove(&(binding.destination, binding.arguments));
            if targets.is_empty() {
                routes.remove(&key);
            }
            if routes.is_empty() {
                self.routes.remove(&binding.source);
                let is_unused = self.exchanges[binding.source].is_auto_delete && !is_busy(binding.source);
                unused.extend(is_unused.then_some(binding.source));
            }
        }
        unused
    }

    fn route_key(&self, binding: &Binding) -> String {
        match self.exchanges[binding.source].kind {
            ExchangeType::Topic => matching::index_key(&binding.routing_key),
            _ => String::from(&*binding.routing_key),
        }
    }

    pub fn mark_stored(&mut self) {
        self.exchanges.mark_stored();
        self.queues.mark_stored();
        self.bindings.mark_stored();
        self.defaults.mark_stored();
        self.abandoned.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.exchanges.flush(keys::EXCHANGE, writes);
        self.queues.flush(keys::QUEUE, writes);
        self.bindings.flush(keys::BINDING, writes);
        self.defaults.flush(keys::DEFAULTS, writes);
        self.abandoned.flush(keys::ABANDONED, writes);
    }
}
