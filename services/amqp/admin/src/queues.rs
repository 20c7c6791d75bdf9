//! Lists, inspects, purges and deletes queues, and publishes and moves messages.

use quorate_admin::{Caller, users};
use quorate_amqp_host::calls::{Peeked, Request, Response};
use quorate_amqp_host::directory::name_for;
use quorate_amqp_host::login::privilege_of;
use quorate_amqp_wire::method::{QueueDelete, QueuePurge};
use quorate_amqp_wire::{Method, Properties, ShortString, Value};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::application::Privilege;
use quorate_queues::{BindingSummary, Message, QueueSummary};
use tonic::Status;

use crate::fields;
use crate::virtual_hosts::{self, unexpected};

/// The headers of a message must fit into one frame, of the smallest size that a consumer may choose.
const MAX_HEADER_BYTES: usize = 4_000;

/// Checks the caller's privilege, and then calls the virtual host.
pub async fn call(
    caller: &Caller<'_>,
    given: &str,
    needed: Privilege,
    request: Request,
) -> Result<Response, Status> {
    // The rights are checked after this linearizable read, but an absent name is reported only with a right.
    let entry = virtual_hosts::find(caller.cluster(), given).await;
    if privilege_of(&*users(caller.cluster())?, caller.principal()?, name_for(given)) < Some(needed) {
        return Err(ApiError::PermissionDenied.into());
    }
    caller.patiently(virtual_hosts::call(caller.cluster(), &entry?, request)).await?
}

pub fn short(what: &str, text: &str) -> Result<ShortString, Status> {
    ShortString::new(text)
        .ok_or_else(|| Status::invalid_argument(format!("quorate: {what} has at most 255 bytes")))
}

fn no_queue(name: &str) -> Status {
    Status::not_found(format!("quorate: there is no queue {name:.255} (see `quorate queue list`)"))
}

fn describe(queue: QueueSummary) -> pb::Queue {
    pb::Queue {
        name: queue.name.to_string(),
        ready: queue.ready,
        unacknowledged: queue.unacknowledged,
        consumers: queue.consumers,
        durable: queue.is_durable,
        exclusive: queue.is_exclusive,
        auto_delete: queue.is_auto_delete,
        arguments: fields::describe(&queue.arguments),
        defaults: fields::describe(&queue.defaults),
        oldest_age_ms: queue.oldest_age_ms,
    }
}

pub async fn list(
    caller: &Caller<'_>,
    request: pb::QueueListRequest,
) -> Result<pb::QueueListResponse, Status> {
    let page = Request::Queues { after: request.after };
    let Response::Queues { queues, has_more } =
        call(caller, &request.virtual_host, Privilege::Read, page).await?
    else {
        return Err(unexpected());
    };
    Ok(pb::QueueListResponse { queues: queues.into_iter().map(describe).collect(), more: has_more })
}

pub async fn get(caller: &Caller<'_>, request: pb::QueueGetRequest) -> Result<pb::QueueGetResponse, Status> {
    let wanted = Request::Queue { name: request.name.clone(), messages: request.messages };
    let Response::Queue(found) = call(caller, &request.virtual_host, Privilege::Read, wanted).await? else {
        return Err(unexpected());
    };
    let details = found.ok_or_else(|| no_queue(&request.name))?;
    let binding = |BindingSummary { exchange, routing_key, arguments }| pb::QueueBinding {
        exchange: exchange.to_string(),
        routing_key: routing_key.to_string(),
        arguments: fields::describe(&arguments),
    };
    let message = |Peeked { message, body_bytes, is_redelivered }| pb::QueueMessage {
        exchange: message.exchange.to_string(),
        routing_key: message.routing_key.to_string(),
        headers: fields::describe(&message.properties.headers()),
        body: message.body,
        size: body_bytes,
        redelivered: is_redelivered,
    };
    Ok(pb::QueueGetResponse {
        queue: Some(describe(details.summary)),
        bindings: details.bindings.into_iter().map(binding).collect(),
        messages: details.messages.into_iter().map(message).collect(),
    })
}

fn properties(headers: &[pb::QueueField]) -> Result<Properties, Status> {
    if headers.is_empty() {
        return Ok(Properties::default());
    }
    headers.iter().try_for_each(|header| short("the name of a header", &header.name).map(drop))?;
    let table = headers.iter().map(|header| (&header.name, Value::String(header.value.as_bytes()))).collect();
    let properties = Properties::default().with_headers(&table);
    if properties.as_bytes().len() > MAX_HEADER_BYTES {
        return Err(Status::invalid_argument(format!(
            "quorate: the headers exceed {MAX_HEADER_BYTES} bytes"
        )));
    }
    Ok(properties)
}

pub async fn publish(
    caller: &Caller<'_>,
    request: pb::QueuePublishRequest,
) -> Result<pb::QueuePublishResponse, Status> {
    let message = Message {
        exchange: short("the name of an exchange", &request.exchange)?,
        routing_key: short("a routing key", &request.routing_key)?,
        properties: properties(&request.headers)?,
        body: request.body,
    };
    call(caller, &request.virtual_host, Privilege::Write, Request::Publish(message)).await?;
    Ok(pb::QueuePublishResponse {})
}

pub async fn move_messages(
    caller: &Caller<'_>,
    request: pb::QueueMoveRequest,
) -> Result<pb::QueueMoveResponse, Status> {
    let pb::QueueMoveRequest { virtual_host, from, to, count } = request;
    let wanted = Request::Move {
        from: short("the name of a queue", &from)?,
        to: short("the name of a queue", &to)?,
        count,
    };
    require_queue(caller, &virtual_host, Privilege::Write, &from).await?;
    if from == to {
        return Err(Status::invalid_argument("quorate: name two different queues"));
    }
    let Response::Moved(messages) = call(caller, &virtual_host, Privilege::Write, wanted).await? else {
        return Err(unexpected());
    };
    Ok(pb::QueueMoveResponse { messages })
}

async fn require_queue(
    caller: &Caller<'_>,
    given: &str,
    needed: Privilege,
    name: &str,
) -> Result<(), Status> {
    match call(caller, given, needed, Request::Queue { name: name.into(), messages: 0 }).await? {
        Response::Queue(found) => found.map(drop).ok_or_else(|| no_queue(name)),
        _ => Err(unexpected()),
    }
}

pub async fn purge(
    caller: &Caller<'_>,
    request: pb::QueuePurgeRequest,
) -> Result<pb::QueuePurgeResponse, Status> {
    let purge = QueuePurge { queue: short("the name of a queue", &request.name)?, ..QueuePurge::default() };
    match call(caller, &request.virtual_host, Privilege::Admin, Request::Method(purge.into())).await? {
        Response::Method(Method::QueuePurgeOk(done)) => {
            Ok(pb::QueuePurgeResponse { messages: done.message_count.into() })
        }
        _ => Err(unexpected()),
    }
}

pub async fn delete(
    caller: &Caller<'_>,
    request: pb::QueueDeleteRequest,
) -> Result<pb::QueueDeleteResponse, Status> {
    let pb::QueueDeleteRequest { virtual_host, name, force } = request;
    // AMQP reports no error for an absent queue, but an operator must learn of a mistyped name.
    require_queue(caller, &virtual_host, Privilege::Admin, &name).await?;
    let queue = short("the name of a queue", &name)?;
    let delete = QueueDelete { queue, if_unused: !force, if_empty: !force, ..QueueDelete::default() };
    match call(caller, &virtual_host, Privilege::Admin, Request::Method(delete.into())).await? {
        Response::Method(Method::QueueDeleteOk(done)) => {
            Ok(pb::QueueDeleteResponse { messages: done.message_count.into() })
        }
        _ => Err(unexpected()),
    }
}
