//! Checks of the optional arguments of methods, and of the properties that ask the broker for something.
//!
//! An unknown argument is ignored, as by RabbitMQ. One that RabbitMQ knows and that has no effect here is
//! refused, because the client relies on its effect.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Display;

use quorate_amqp_wire::{Exception, Properties, ReplyCode, ShortString, Table, Value};

use crate::matching::MATCH_MODES;

const UNSUPPORTED_FOR_QUEUES: [&str; 12] = [
    "x-message-ttl",
    "x-expires",
    "x-max-length",
    "x-max-length-bytes",
    "x-overflow",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-max-priority",
    "x-delivery-limit",
    "x-single-active-consumer",
    "x-consumer-timeout",
];

const UNSUPPORTED_FOR_CONSUMERS: [&str; 3] = ["x-priority", "x-consumer-timeout", "x-stream-offset"];

pub const ALTERNATE_EXCHANGE: &str = "alternate-exchange";

pub fn precondition_failed(explanation: impl Display) -> Exception {
    Exception::new(ReplyCode::PreconditionFailed, explanation)
}

fn refuse_any(arguments: &Table, unsupported: &[&str], subject: impl Display) -> Result<(), Exception> {
    match unsupported.iter().find(|name| arguments.get(name).is_some()) {
        Some(name) => {
            Err(precondition_failed(format_args!("invalid arg '{name}' for {subject}: not supported")))
        }
        None => Ok(()),
    }
}

pub fn check_queue(arguments: &Table, queue: impl Display) -> Result<(), Exception> {
    if arguments.get("x-queue-type").is_some_and(|kind| kind.as_str() != Some("classic")) {
        let why = "only the type 'classic' is supported, and it is replicated";
        return Err(precondition_failed(format_args!("invalid arg 'x-queue-type' for {queue}: {why}")));
    }
    refuse_any(arguments, &UNSUPPORTED_FOR_QUEUES, queue)
}

pub fn check_consumer(arguments: &Table, queue: impl Display) -> Result<(), Exception> {
    refuse_any(arguments, &UNSUPPORTED_FOR_CONSUMERS, queue)
}

pub fn check_properties(properties: &Properties) -> Result<(), Exception> {
    if properties.expiration().is_some() {
        return Err(precondition_failed("the property 'expiration' is not supported"));
    }
    if properties.reply_to() == Some(b"amq.rabbitmq.reply-to") {
        return Err(precondition_failed("fast reply consumer does not exist"));
    }
    Ok(())
}

pub fn check_headers_binding(arguments: &Table) -> Result<(), Exception> {
    let expected = "expected all, any, all-with-x, or any-with-x";
    match arguments.get("x-match") {
        None => Ok(()),
        Some(mode) if mode.as_str().is_some_and(|mode| MATCH_MODES.contains(&mode)) => Ok(()),
        Some(mode) => {
            Err(precondition_failed(format_args!("Invalid x-match: {}; {expected}", describe(Some(mode)))))
        }
    }
}

pub fn alternate_exchange(
    arguments: &Table,
    exchange: impl Display,
) -> Result<Option<ShortString>, Exception> {
    let Some(value) = arguments.get(ALTERNATE_EXCHANGE) else { return Ok(None) };
    let why =
        format_args!("invalid arg '{ALTERNATE_EXCHANGE}' for {exchange}: it is not the name of an exchange");
    value.as_str().and_then(ShortString::new).map(Some).ok_or_else(|| precondition_failed(why))
}

/// Returns the further routing keys of a message, from its headers `CC` and `BCC`. Items that are not strings
/// are ignored.
pub fn further_routing_keys(headers: &Table) -> Result<Vec<&str>, Exception> {
    let mut keys = Vec::new();
    for name in ["CC", "BCC"] {
        match headers.get(name) {
            None => {}
            Some(Value::Array(items)) => keys.extend(items.filter_map(Value::as_str)),
            Some(other) => {
                let why = format_args!(
                    "invalid message: {{unacceptable_type_in_header,\"{name}\",{}}}",
                    type_name(other)
                );
                return Err(precondition_failed(why));
            }
        }
    }
    Ok(keys)
}

/// Refuses a declaration that differs from the existing one in a flag or in the type.
pub fn check_equal<T: Display + PartialEq>(
    name: &str,
    subject: impl Display,
    received: T,
    current: T,
) -> Result<(), Exception> {
    if received == current {
        return Ok(());
    }
    Err(inequivalent(name, subject, &format!("'{received}'"), &format!("'{current}'")))
}

/// Refuses a declaration that differs from the existing one in an argument.
pub fn check_equivalent(
    name: &str,
    subject: impl Display,
    received: &Table,
    current: &Table,
) -> Result<(), Exception> {
    match (received.get(name), current.get(name)) {
        (received, current) if received == current => Ok(()),
        (Some(Value::String(received)), Some(Value::String(current))) => {
            check_equal(name, subject, String::from_utf8_lossy(received), String::from_utf8_lossy(current))
        }
        (received, current) => Err(inequivalent(name, subject, &describe(received), &describe(current))),
    }
}

fn inequivalent(name: &str, subject: impl Display, received: &str, current: &str) -> Exception {
    precondition_failed(format_args!(
        "inequivalent arg '{name}' for {subject}: received {received} but current is {current}"
    ))
}

fn describe(value: Option<Value>) -> String {
    let Some(value) = value else { return "none".into() };
    let kind = type_name(value);
    match (value.as_str(), value.as_integer()) {
        (Some(text), _) => format!("the value '{text}' of type '{kind}'"),
        (_, Some(number)) => format!("the value '{number}' of type '{kind}'"),
        _ => format!("a value of type '{kind}'"),
    }
}

/// Returns RabbitMQ's name of a value's type.
fn type_name(value: Value) -> &'static str {
    match value {
        Value::Bool(_) => "bool",
        Value::I8(_) => "byte",
        Value::U8(_) => "unsignedbyte",
        Value::I16(_) => "short",
        Value::U16(_) => "unsignedshort",
        Value::I32(_) => "signedint",
        Value::U32(_) => "unsignedint",
        Value::I64(_) => "long",
        Value::F32(_) => "float",
        Value::F64(_) => "double",
        Value::Decimal { .. } => "decimal",
        Value::String(_) => "longstr",
        Value::Bytes(_) => "binary",
        Value::Timestamp(_) => "timestamp",
        Value::Array(_) => "array",
        Value::Table(_) => "table",
        Value::Void => "void",
    }
}
