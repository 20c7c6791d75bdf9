//! Sets and lists the default arguments of queues, and declares exchanges, queues and bindings.

use quorate_admin::Caller;
use quorate_amqp_host::calls::{Definition, Request, Response};
use quorate_amqp_wire::method::{ExchangeBind, ExchangeDeclare, QueueBind, QueueDeclare};
use quorate_amqp_wire::{ShortString, Table};
use quorate_api::proto::quorate as pb;
use quorate_kv::application::Privilege;
use quorate_queues::{Defaults, DefaultsChange};
use tonic::Status;

use crate::fields;
use crate::queues::{call, short};
use crate::virtual_hosts::unexpected;

const MAX_DEFINITIONS: usize = 1_000;

/// What a client can send in a frame.
const MAX_ARGUMENT_BYTES: usize = 128 << 10;

pub async fn list_defaults(
    caller: &Caller<'_>,
    request: pb::QueueDefaultsListRequest,
) -> Result<pb::QueueDefaultsListResponse, Status> {
    let Response::Defaults(defaults) =
        call(caller, &request.virtual_host, Privilege::Read, Request::Defaults).await?
    else {
        return Err(unexpected());
    };
    let describe = |Defaults { prefix, arguments }| pb::QueueDefaults {
        prefix: prefix.to_string(),
        arguments: fields::describe(&arguments),
    };
    Ok(pb::QueueDefaultsListResponse { defaults: defaults.into_iter().map(describe).collect() })
}

pub async fn define(
    caller: &Caller<'_>,
    request: pb::QueueDefineRequest,
) -> Result<pb::QueueDefineResponse, Status> {
    let pb::QueueDefineRequest { virtual_host, defaults, exchanges, queues, bindings } = request;
    if defaults.len() + exchanges.len() + queues.len() + bindings.len() > MAX_DEFINITIONS {
        return Err(Status::invalid_argument(format!(
            "quorate: one call takes at most {MAX_DEFINITIONS} definitions"
        )));
    }
    let definitions = (exchanges.iter().map(declare_exchange))
        .chain(queues.iter().map(declare_queue))
        .chain(defaults.iter().map(set_defaults))
        .chain(bindings.iter().map(bind));
    let request = Request::Define(definitions.collect::<Result<_, _>>()?);
    call(caller, &virtual_host, Privilege::Admin, request).await?;
    Ok(pb::QueueDefineResponse {})
}

/// AMQP would give an empty name a meaning of its own.
fn name_of(what: &str, name: &str) -> Result<ShortString, Status> {
    if name.is_empty() {
        return Err(Status::invalid_argument(format!("quorate: {what} needs a name")));
    }
    short(&format!("the name of {what}"), name)
}

fn arguments_of(owner: &str, text: &str) -> Result<Table, Status> {
    let checked = fields::parse(text).and_then(|table| match table.as_bytes().len() {
        ..=MAX_ARGUMENT_BYTES => Ok(table),
        _ => Err(format!("they exceed {MAX_ARGUMENT_BYTES} bytes")),
    });
    checked.map_err(|why| {
        Status::invalid_argument(format!("quorate: invalid arguments for '{owner:.255}': {why:.200}"))
    })
}

fn set_defaults(given: &pb::QueueDefaultsDefinition) -> Result<Definition, Status> {
    let arguments = (!given.remove).then(|| arguments_of(&given.prefix, &given.arguments)).transpose()?;
    Ok(Definition::Defaults(DefaultsChange {
        prefix: short("a prefix", &given.prefix)?,
        arguments,
        is_forced: given.force,
    }))
}

fn declare_exchange(given: &pb::ExchangeDefinition) -> Result<Definition, Status> {
    let declare = ExchangeDeclare {
        exchange: name_of("an exchange", &given.name)?,
        kind: short("the type of an exchange", &given.kind)?,
        durable: given.durable,
        auto_delete: given.auto_delete,
        internal: given.internal,
        no_wait: true,
        arguments: arguments_of(&given.name, &given.arguments)?,
        ..Default::default()
    };
    Ok(Definition::Method(declare.into()))
}

fn declare_queue(given: &pb::QueueDefinition) -> Result<Definition, Status> {
    let declare = QueueDeclare {
        queue: name_of("a queue", &given.name)?,
        durable: given.durable,
        auto_delete: given.auto_delete,
        no_wait: true,
        arguments: arguments_of(&given.name, &given.arguments)?,
        ..Default::default()
    };
    Ok(Definition::Method(declare.into()))
}

fn bind(given: &pb::BindingDefinition) -> Result<Definition, Status> {
    let source = name_of("the source of a binding", &given.source)?;
    let destination = name_of("the destination of a binding", &given.destination)?;
    let routing_key = short("a routing key", &given.routing_key)?;
    let arguments = arguments_of(&given.destination, &given.arguments)?;
    let no_wait = true;
    Ok(Definition::Method(if given.to_exchange {
        ExchangeBind { source, destination, routing_key, arguments, no_wait, ..Default::default() }.into()
    } else {
        QueueBind {
            exchange: source,
            queue: destination,
            routing_key,
            arguments,
            no_wait,
            ..Default::default()
        }
        .into()
    }))
}
