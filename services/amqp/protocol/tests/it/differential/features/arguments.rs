//! Invalid arguments, and redeclarations that differ.

use quorate_amqp_wire::Value::{self, Bool, I8, I32, I64};

use super::{Argument, Script, script};
use crate::client::{properties, to};

const fn text(text: &str) -> Value<'_> {
    Value::String(text.as_bytes())
}

const QUORUM: Argument = ("x-queue-type", text("quorum"));
const DLX: Argument = ("x-dead-letter-exchange", text("x0"));

const INVALID: [&[Argument]; 15] = [
    &[("x-message-ttl", I32(-1))],
    &[("x-message-ttl", text("1"))],
    &[("x-message-ttl", I64(315_360_000_001))],
    &[("x-expires", I32(0))],
    &[("x-expires", I32(-1))],
    &[("x-max-length", I32(-1))],
    &[("x-max-length", Bool(true))],
    &[("x-max-length-bytes", I32(-1))],
    &[("x-max-priority", I32(256))],
    &[("x-max-priority", I32(-1))],
    &[("x-overflow", text("spill"))],
    &[("x-overflow", I32(1))],
    &[("x-dead-letter-routing-key", text("k"))],
    &[("x-single-active-consumer", I32(1))],
    &[QUORUM, DLX, ("x-dead-letter-strategy", text("twice"))],
];

/// A declaration, and the one that follows it.
const REDECLARED: [(&[Argument], &[Argument]); 17] = [
    (&[("x-message-ttl", I8(9))], &[("x-message-ttl", I64(9))]),
    (&[("x-message-ttl", I8(9))], &[("x-message-ttl", I64(8))]),
    (&[("x-message-ttl", I32(9))], &[]),
    (&[], &[("x-expires", I32(60_000))]),
    (&[DLX], &[("x-dead-letter-exchange", text("x1"))]),
    (&[DLX], &[DLX, ("x-dead-letter-routing-key", text("k"))]),
    (&[("x-max-length", I32(1))], &[("x-max-length", I32(2))]),
    (&[], &[("x-max-length-bytes", I32(1))]),
    (&[], &[("x-max-priority", I32(1))]),
    (&[], &[("x-overflow", text("drop-head"))]),
    (&[], &[("x-single-active-consumer", Bool(false))]),
    (&[("x-single-active-consumer", Bool(true))], &[("x-single-active-consumer", Bool(false))]),
    (&[("x-consumer-timeout", I32(60_000)), ("x-ha-policy", text("all"))], &[]),
    (&[], &[QUORUM]),
    (&[QUORUM], &[]),
    (&[QUORUM], &[QUORUM, ("x-delivery-limit", I32(20))]),
    (&[QUORUM, DLX], &[QUORUM, DLX, ("x-dead-letter-strategy", text("at-most-once"))]),
];

const EXPIRATIONS: [&str; 6] = ["", "soon", "-1", "1.5", "315360000000", "315360000001"];

pub fn all() -> impl Iterator<Item = (String, Script)> {
    let invalid = INVALID
        .into_iter()
        .enumerate()
        .map(|(number, it)| (format!("invalid argument {number}"), script(|s| s.declare("q1", it))));
    let redeclared = REDECLARED.into_iter().enumerate().map(|(number, (first, second))| {
        (
            format!("redeclaration {number}"),
            script(|s| [first, second].into_iter().for_each(|it| s.declare("q1", it))),
        )
    });
    let expirations = EXPIRATIONS.into_iter().map(|expiration| {
        let write = |s: &mut Script| {
            s.publish_with(to("", "q0"), &properties(None, Some(expiration)), "m");
            s.drain("q0");
        };
        (format!("expiration '{expiration}'"), script(write))
    });
    invalid.chain(redeclared).chain(expirations)
}
