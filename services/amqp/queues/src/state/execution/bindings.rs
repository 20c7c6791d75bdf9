//! Binds and unbinds. Both are idempotent, and unbinding something absent succeeds.

use quorate_amqp_wire::method::{
    ExchangeBind, ExchangeBindOk, ExchangeUnbind, ExchangeUnbindOk, QueueBind, QueueBindOk, QueueUnbind,
    QueueUnbindOk,
};
use quorate_amqp_wire::{Exception, ShortString, Table};

use super::exchanges::refuse_default;
use super::{Execution, without_line_breaks};
use crate::state::records::{BindingId, ChannelId};
use crate::state::topology::{Binding, Destination, ExchangeType};
use crate::{arguments, limits};

/// A binding as a client names it.
struct Named {
    source: ShortString,
    destination: ShortString,
    is_to_queue: bool,
    routing_key: ShortString,
    arguments: Table,
}

impl Execution<'_> {
    pub(super) fn bind_queue(&mut self, channel: ChannelId, bind: QueueBind) -> Result<(), Exception> {
        let named = self.to_queue(channel, bind.exchange, bind.queue, bind.routing_key, bind.arguments)?;
        self.bind(channel, named)?;
        self.answer_unless(bind.no_wait, channel, QueueBindOk {});
        Ok(())
    }

    pub(super) fn unbind_queue(&mut self, channel: ChannelId, unbind: QueueUnbind) -> Result<(), Exception> {
        let named =
            self.to_queue(channel, unbind.exchange, unbind.queue, unbind.routing_key, unbind.arguments)?;
        self.unbind(channel, named)?;
        self.answer(channel, QueueUnbindOk {});
        Ok(())
    }

    pub(super) fn bind_exchange(&mut self, channel: ChannelId, bind: ExchangeBind) -> Result<(), Exception> {
        self.bind(channel, to_exchange(bind.source, bind.destination, bind.routing_key, bind.arguments)?)?;
        self.answer_unless(bind.no_wait, channel, ExchangeBindOk {});
        Ok(())
    }

    pub(super) fn unbind_exchange(
        &mut self,
        channel: ChannelId,
        unbind: ExchangeUnbind,
    ) -> Result<(), Exception> {
        self.unbind(
            channel,
            to_exchange(unbind.source, unbind.destination, unbind.routing_key, unbind.arguments)?,
        )?;
        self.answer_unless(unbind.no_wait, channel, ExchangeUnbindOk {});
        Ok(())
    }

    /// If both the queue's name and the routing key are empty, both stand for the last declared queue.
    fn to_queue(
        &self,
        channel: ChannelId,
        exchange: ShortString,
        queue: ShortString,
        routing_key: ShortString,
        arguments: Table,
    ) -> Result<Named, Exception> {
        let is_implicit = queue.is_empty() && routing_key.is_empty();
        let destination = self.queue_name(channel, without_line_breaks(queue))?;
        let routing_key = if is_implicit { destination.clone() } else { routing_key };
        let source = without_line_breaks(exchange);
        refuse_default(&source)?;
        Ok(Named { source, destination, is_to_queue: true, routing_key, arguments })
    }

    fn resolve(&self, named: &Named) -> Result<Binding, Exception> {
        let source = self.find_exchange(&named.source)?;
        let destination = match named.is_to_queue {
            true => Destination::Queue(self.find_any_queue(&named.destination)?),
            false => Destination::Exchange(self.find_exchange(&named.destination)?),
        };
        Ok(Binding {
            source,
            destination,
            routing_key: named.routing_key.clone(),
            arguments: named.arguments.sorted(),
        })
    }

    fn check_access(&self, channel: ChannelId, named: &Named) -> Result<(), Exception> {
        if named.is_to_queue {
            self.find_queue(channel, &named.destination)?;
        }
        Ok(())
    }

    fn bind(&mut self, channel: ChannelId, named: Named) -> Result<(), Exception> {
        let binding = self.resolve(&named)?;
        self.check_access(channel, &named)?;
        let topology = &self.content.topology;
        if topology.exchanges[binding.source].kind == ExchangeType::Headers {
            arguments::check_headers_binding(&binding.arguments)?;
        }
        if topology.find_binding(&binding).is_none() {
            limits::BINDINGS.check(topology.binding_count() + 1)?;
            limits::HEADER_BINDING_BYTES
                .check(topology.header_binding_bytes() + topology.compared_bytes(&binding))?;
            self.check_room_for(&binding.arguments)?;
            self.content.topology.add_binding(BindingId(self.content.counters.next_id()), binding);
        }
        Ok(())
    }

    fn unbind(&mut self, channel: ChannelId, named: Named) -> Result<(), Exception> {
        if let Some(id) = self.resolve(&named).ok().and_then(|it| self.content.topology.find_binding(&it)) {
            self.check_access(channel, &named)?;
            self.content.remove_from_topology(|topology, is_busy| topology.remove_binding(id, is_busy));
        }
        Ok(())
    }
}

fn to_exchange(
    source: ShortString,
    destination: ShortString,
    routing_key: ShortString,
    arguments: Table,
) -> Result<Named, Exception> {
    let source = without_line_breaks(source);
    let destination = without_line_breaks(destination);
    refuse_default(&source)?;
    refuse_default(&destination)?;
    Ok(Named { source, destination, is_to_queue: false, routing_key, arguments })
}
