//! Declares and deletes exchanges.

use quorate_amqp_wire::method::{ExchangeDeclare, ExchangeDeclareOk, ExchangeDelete, ExchangeDeleteOk};
use quorate_amqp_wire::{Exception, ReplyCode, ShortString, Table, Value};

use super::{Execution, without_line_breaks};
use crate::arguments::{self, check_equal, precondition_failed};
use crate::state::records::{ChannelId, ExchangeId};
use crate::state::topology::{Exchange, ExchangeType};
use crate::{delay, limits};

/// Clients can neither create nor delete exchanges whose names begin like this, and cannot create such
/// queues.
const RESERVED_PREFIX: &str = "amq.";

pub const STANDARD_EXCHANGES: [(&str, ExchangeType); 5] = [
    ("amq.direct", ExchangeType::Direct),
    ("amq.fanout", ExchangeType::Fanout),
    ("amq.topic", ExchangeType::Topic),
    ("amq.headers", ExchangeType::Headers),
    ("amq.match", ExchangeType::Headers),
];

impl Execution<'_> {
    pub(super) fn declare_standard_exchanges(&mut self) {
        for (name, kind) in STANDARD_EXCHANGES {
            let exchange = Exchange {
                name: ShortString::truncated(name),
                kind,
                alternate: None,
                arguments: Table::default(),
                is_durable: true,
                is_auto_delete: false,
                is_internal: false,
                is_delaying: false,
            };
            self.content.topology.add_exchange(ExchangeId(self.content.counters.next_id()), exchange);
        }
    }

    pub(super) fn find_exchange(&self, name: &str) -> Result<ExchangeId, Exception> {
        self.content.topology.exchange_named(name).ok_or_else(|| {
            Exception::new(ReplyCode::NotFound, format_args!("no {}", self.subject("exchange", name)))
        })
    }

    pub(super) fn declare_exchange(
        &mut self,
        channel: ChannelId,
        declare: ExchangeDeclare,
    ) -> Result<(), Exception> {
        let name = without_line_breaks(declare.exchange.clone());
        let no_wait = declare.no_wait;
        if declare.passive {
            refuse_default(&name)?;
            self.find_exchange(&name)?;
        } else {
            self.create_or_compare_exchange(name, declare)?;
        }
        self.answer_unless(no_wait, channel, ExchangeDeclareOk {});
        Ok(())
    }

    fn create_or_compare_exchange(
        &mut self,
        name: ShortString,
        declare: ExchangeDeclare,
    ) -> Result<(), Exception> {
        let is_delaying = &*declare.kind == delay::EXCHANGE_TYPE;
        let kind = routing_type(&declare, is_delaying)?;
        refuse_default(&name)?;
        let subject = self.subject("exchange", &name);
        let topology = &self.content.topology;
        if let Some(id) = topology.exchange_named(&name) {
            let current = &topology.exchanges[id];
            check_equal("type", subject, &*declare.kind, current.type_name())?;
            check_equal("x-delayed-type", subject, kind, current.kind)?;
            check_equal("durable", subject, declare.durable, current.is_durable)?;
            check_equal("auto_delete", subject, declare.auto_delete, current.is_auto_delete)?;
            check_equal("internal", subject, declare.internal, current.is_internal)?;
            let argument = arguments::ALTERNATE_EXCHANGE;
            return arguments::check_equivalent(argument, subject, &declare.arguments, &current.arguments);
        }
        refuse_reserved("exchange", &name)?;
        let alternate = arguments::alternate_exchange(&declare.arguments, subject)?;
        limits::EXCHANGES.check(topology.exchanges.count() + 1)?;
        self.check_room_for(&declare.arguments)?;
        let exchange = Exchange {
            name,
            kind,
            alternate,
            arguments: declare.arguments,
            is_durable: declare.durable,
            is_auto_delete: declare.auto_delete,
            is_internal: declare.internal,
            is_delaying,
        };
        self.content.topology.add_exchange(ExchangeId(self.content.counters.next_id()), exchange);
        Ok(())
    }

    pub(super) fn delete_exchange(
        &mut self,
        channel: ChannelId,
        delete: ExchangeDelete,
    ) -> Result<(), Exception> {
        let name = without_line_breaks(delete.exchange);
        let subject = self.subject("exchange", &name);
        refuse_default(&name)?;
        if name.starts_with(RESERVED_PREFIX) {
            let why = format_args!("deletion of system {subject} not allowed");
            return Err(Exception::new(ReplyCode::AccessRefused, why));
        }
        if let Some(id) = self.content.topology.exchange_named(&name) {
            let content = &self.content;
            let has_delays = content.has_safeguards() && content.timers.first_delayed_by(id).is_some();
            if delete.if_unused && (has_delays || content.topology.routes(id).is_some()) {
                return Err(precondition_failed(format_args!("{subject} in use")));
            }
            self.content.remove_from_topology(|topology, is_busy| topology.remove_exchange(id, is_busy));
        }
        self.answer_unless(delete.no_wait, channel, ExchangeDeleteOk {});
        Ok(())
    }

    pub(super) fn check_room_for(&self, arguments: &Table) -> Result<(), Exception> {
        limits::ARGUMENT_BYTES.check(self.content.topology.argument_bytes() + arguments.as_bytes().len())
    }
}

fn routing_type(declare: &ExchangeDeclare, is_delaying: bool) -> Result<ExchangeType, Exception> {
    if is_delaying {
        let name = declare.arguments.get("x-delayed-type").and_then(Value::as_str);
        let why = "Invalid argument, 'x-delayed-type' must be an existing exchange type";
        return name.and_then(ExchangeType::from_name).ok_or_else(|| precondition_failed(why));
    }
    ExchangeType::from_name(&declare.kind)
        .ok_or_else(|| precondition_failed(format_args!("unknown exchange type '{}'", declare.kind)))
}

pub(super) fn refuse_default(exchange: &str) -> Result<(), Exception> {
    if exchange.is_empty() {
        return Err(Exception::new(
            ReplyCode::AccessRefused,
            "operation not permitted on the default exchange",
        ));
    }
    Ok(())
}

pub(super) fn refuse_reserved(kind: &str, name: &str) -> Result<(), Exception> {
    if name.starts_with(RESERVED_PREFIX) {
        let why = format_args!("{kind} name '{name}' contains reserved prefix 'amq.*'");
        return Err(Exception::new(ReplyCode::AccessRefused, why));
    }
    Ok(())
}
