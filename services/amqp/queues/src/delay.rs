//! The header `x-delay`, by which an exchange of the type `x-delayed-message` holds a message back.

use quorate_amqp_wire::{Properties, Table, Value};

pub const EXCHANGE_TYPE: &str = "x-delayed-message";

const HEADER: &str = "x-delay";

/// Returns the delay in milliseconds. As with RabbitMQ's plugin, it may be a string or a fraction, and one
/// outside 1 to 2³² − 1 means none.
pub fn requested(headers: &Table) -> Option<u32> {
    let ms = match headers.get(HEADER)? {
        Value::F32(ms) => ms as i64,
        Value::F64(ms) => ms as i64,
        value => value.as_integer().or_else(|| value.as_str()?.parse().ok())?,
    };
    u32::try_from(ms).ok().filter(|ms| *ms != 0)
}

/// Negates the delay, so that no further exchange applies it, and consumers can still read it.
pub fn mark_as_served(properties: &Properties) -> Properties {
    let headers = properties.headers();
    let ms = -i64::from(requested(&headers).unwrap_or(0));
    let negated = i32::try_from(ms).map_or(Value::I64(ms), Value::I32);
    let replace = |(name, value)| (name, if name == HEADER.as_bytes() { negated } else { value });
    properties.with_headers(&headers.fields().map(replace).collect())
}
