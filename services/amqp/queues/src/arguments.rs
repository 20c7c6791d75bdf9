//! Checks of the optional arguments of methods, and of the headers that ask the broker for something. An
//! unknown argument is ignored, as by RabbitMQ. The arguments of queues and consumers are in
//! [`rules`](crate::rules).

use alloc::format;
use alloc::string::String;
use core::fmt::Display;

use quorate_amqp_wire::{Exception, ReplyCode, ShortString, Table, Value};

use crate::matching::MATCH_MODES;

pub const ALTERNATE_EXCHANGE: &str = "alternate-exchange";

pub fn precondition_failed(explanation: impl Display) -> Exception {
    Exception::new(ReplyCode::PreconditionFailed, explanation)
}

/// Refuses the arguments of a queue that ask for a protection which a virtual host with this many `replicas`
/// does not give. A member checks this before it proposes a declaration.
///
/// # Errors
/// Names the first such argument.
pub fn check_protections(queue: &str, arguments: &Table, replicas: usize) -> Result<(), Exception> {
    let refuse = |name: &str, why: &dyn Display| {
        Err(precondition_failed(format_args!("invalid arg '{name}' for queue '{queue}': {why}")))
    };
    let name = "x-delayed-retry-type";
    if arguments.get(name).is_some_and(|it| it.as_str() != Some("disabled")) {
        return refuse(name, &"delayed retries are not supported");
    }
    let name = "x-message-deduplication";
    if arguments.get(name).is_some_and(|it| it == Value::Bool(true) || it.as_str() == Some("true")) {
        return refuse(name, &"deduplication is not supported");
    }
    for name in ["x-quorum-initial-group-size", "x-quorum-target-group-size"] {
        let wanted = arguments.get(name).and_then(Value::as_integer).and_then(|it| usize::try_from(it).ok());
        if wanted > Some(replicas) {
            return refuse(name, &format_args!("it exceeds the virtual host's replicas ({replicas})"));
        }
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

/// Returns the further routing keys in the header `CC` or `BCC`. Items that are not strings are ignored.
pub fn routing_keys_in<'a>(headers: &'a Table, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let items = if let Some(Value::Array(items)) = headers.get(name) { Some(items) } else { None };
    items.into_iter().flatten().filter_map(Value::as_str)
}

pub fn check_routing_headers(headers: &Table) -> Result<(), Exception> {
    for name in ["CC", "BCC"] {
        if let Some(other) = headers.get(name).filter(|value| !matches!(value, Value::Array(_))) {
            let why = format_args!(
                "invalid message: {{unacceptable_type_in_header,\"{name}\",{}}}",
                type_name(other)
            );
            return Err(precondition_failed(why));
        }
    }
    Ok(())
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

/// Refuses a declaration that differs from the existing one in an argument. The widths of integers do not
/// matter.
pub fn check_equivalent(
    name: &str,
    subject: impl Display,
    received: &Table,
    current: &Table,
) -> Result<(), Exception> {
    let received = received.get(name);
    let current = current.get(name);
    if let Some((received, current)) =
        received.and_then(Value::as_integer).zip(current.and_then(Value::as_integer))
    {
        return check_equal(name, subject, received, current);
    }
    match (received, current) {
        (received, current) if received == current => Ok(()),
        (Some(Value::String(received)), Some(Value::String(current))) => {
            check_equal(name, subject, String::from_utf8_lossy(received), String::from_utf8_lossy(current))
        }
        (Some(Value::Bool(received)), Some(Value::Bool(current))) => {
            check_equal(name, subject, received, current)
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
        _ if let Value::Bool(flag) = value => format!("the value '{flag}' of type '{kind}'"),
        _ => format!("a value of type '{kind}'"),
    }
}

/// Returns RabbitMQ's name of a value's type.
pub fn type_name(value: Value) -> &'static str {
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
