//! What the arguments of a queue or a consumer, and a message's `expiration`, ask for.
//!
//! There is one type of queue, so all arguments combine. The type `quorum` only implies the header
//! `x-delivery-count`, and a delivery limit if the queue has dead letters. Without these, the limit would
//! drop messages by a rule that nobody has declared.

use alloc::format;
use alloc::string::String;
use core::fmt::Display;

use quorate_amqp_wire::{Exception, Properties, ShortString, Table, Value};
use quorate_protocol::layout;

use crate::QUEUE_SAFEGUARDS;
use crate::arguments::{check_equal, check_equivalent, precondition_failed, type_name};

/// Ten years, as in RabbitMQ.
const MAX_TTL_MS: u64 = 315_360_000_000;

const QUORUM_DELIVERY_LIMIT: i64 = 20;

/// Replaces [`QUORUM_DELIVERY_LIMIT`]. Unlike `x-delivery-limit`, a redeclaration need not repeat it.
const IMPLIED_DELIVERY_LIMIT: &str = "x-implied-delivery-limit";

/// Among defaults, it says whether a queue's own limits win (`queue`), or the `lower` ones, as with a policy.
pub const PRECEDENCE: &str = "x-precedence";

/// The arguments to which [`PRECEDENCE`] applies.
const LIMITS: [&str; 6] = [
    "x-expires",
    "x-message-ttl",
    "x-max-length",
    "x-max-length-bytes",
    "x-delivery-limit",
    "x-consumer-timeout",
];

/// The arguments that a redeclaration must repeat, besides the type. The first that differs is reported.
const COMPARED: [&str; 11] = [
    "x-expires",
    "x-message-ttl",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-max-length",
    "x-max-length-bytes",
    "x-max-priority",
    "x-overflow",
    "x-single-active-consumer",
    "x-delivery-limit",
];

/// The arguments that can have a default. The others shape a queue, so they cannot change while it exists.
const WITH_DEFAULTS: [&str; 10] = [
    "x-expires",
    "x-message-ttl",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-max-length",
    "x-max-length-bytes",
    "x-overflow",
    "x-delivery-limit",
    "x-consumer-timeout",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueRules {
    pub message_ttl_ms: Option<u64>,
    /// The queue is deleted when it has been unused for this long.
    pub expires_ms: Option<u64>,
    /// Both limits count ready messages but no unacknowledged ones, and only their bodies.
    pub max_length: Option<u64>,
    pub max_bytes: Option<u64>,
    pub overflow: Overflow,
    pub dead_letters: Option<DeadLetterRoute>,
    pub max_priority: u8,
    /// How often a message may return to the queue.
    pub delivery_limit: Option<u64>,
    pub consumer_timeout_ms: Option<u64>,
    pub has_single_active_consumer: bool,
    pub is_quorum: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overflow {
    #[default]
    DropHead,
    RejectPublish,
    /// The refused message also becomes a dead letter.
    RejectPublishDlx,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRoute {
    pub exchange: ShortString,
    /// Replaces the message's own routing keys.
    pub routing_key: Option<ShortString>,
    pub strategy: Strategy,
}

/// Whether a dead letter that no queue takes is kept and tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    AtMostOnce,
    /// The default from level 8 on.
    AtLeastOnce,
}

pub struct ConsumerRules {
    pub priority: i64,
    pub timeout_ms: Option<u64>,
}

layout!(struct QueueRules {
    message_ttl_ms, expires_ms, max_length, max_bytes, overflow, dead_letters, max_priority, delivery_limit,
    consumer_timeout_ms; flags has_single_active_consumer, is_quorum
});
layout!(enum Overflow "virtual host: overflow" { 0 => DropHead, 1 => RejectPublish, 2 => RejectPublishDlx });
layout!(struct DeadLetterRoute { exchange, routing_key, strategy });
layout!(enum Strategy "virtual host: strategy" { 0 => AtMostOnce, 1 => AtLeastOnce });

/// A value, or the end of the error text that refuses it.
type Parsed<T> = Result<T, String>;

struct Arguments<'a> {
    table: &'a Table,
    defaults: &'a Table,
    queue: &'a dyn Display,
    level: u32,
}

/// Returns true if a default has an effect on a queue that declares these arguments.
pub fn is_in_force(name: &str, own: &Table, defaults: &Table, level: u32) -> bool {
    let Some(declared) = own.get(name) else { return name != PRECEDENCE };
    // A negative delivery limit means none.
    let bound = |value: Value| value.as_integer().map(i64::cast_unsigned);
    level >= QUEUE_SAFEGUARDS
        && LIMITS.contains(&name)
        && defaults.get(PRECEDENCE).and_then(Value::as_str) == Some("lower")
        && defaults.get(name).and_then(bound).zip(bound(declared)).is_some_and(|(default, own)| default < own)
}

impl Arguments<'_> {
    fn get<T>(&self, name: &str, parse: impl Fn(Value) -> Parsed<T>) -> Result<Option<T>, Exception> {
        let invalid =
            |why| precondition_failed(format_args!("invalid arg '{name}' for {}: {why}", self.queue));
        let own = self.table.get(name).map(&parse).transpose().map_err(invalid)?;
        if !is_in_force(name, self.table, self.defaults, self.level) {
            return Ok(own);
        }
        self.defaults.get(name).map(parse).transpose().map_err(invalid)
    }

    /// A negative limit means none.
    fn delivery_limit(&self, is_quorum: bool) -> Result<Option<u64>, Exception> {
        let limit = match self.get("x-delivery-limit", integer)? {
            Some(limit) => limit,
            None if !is_quorum => return Ok(None),
            None if self.level < QUEUE_SAFEGUARDS => QUORUM_DELIVERY_LIMIT,
            None if self.get("x-dead-letter-exchange", name)?.is_none() => return Ok(None),
            None => self.get(IMPLIED_DELIVERY_LIMIT, integer)?.unwrap_or(QUORUM_DELIVERY_LIMIT),
        };
        Ok(u64::try_from(limit).ok())
    }
}

impl QueueRules {
    pub fn parse(
        table: &Table,
        defaults: &Table,
        queue: impl Display,
        level: u32,
    ) -> Result<QueueRules, Exception> {
        let arguments = Arguments { table, defaults, queue: &queue, level };
        let types = [("classic", false), ("quorum", true)];
        let unsupported = "only the types 'classic' and 'quorum' are supported";
        let is_quorum = arguments.get("x-queue-type", |it| choice(it, &types, unsupported))? == Some(true);
        let modes = [
            ("drop-head", Overflow::DropHead),
            ("reject-publish", Overflow::RejectPublish),
            ("reject-publish-dlx", Overflow::RejectPublishDlx),
        ];
        Ok(QueueRules {
            expires_ms: arguments.get("x-expires", positive_duration)?,
            message_ttl_ms: arguments.get("x-message-ttl", |it| duration(integer(it)?))?,
            dead_letters: DeadLetterRoute::parse(&arguments)?,
            max_length: arguments.get("x-max-length", |it| non_negative(integer(it)?))?,
            max_bytes: arguments.get("x-max-length-bytes", |it| non_negative(integer(it)?))?,
            max_priority: arguments.get("x-max-priority", priority)?.unwrap_or(0),
            overflow: arguments
                .get("x-overflow", |it| choice(it, &modes, "invalid_overflow"))?
                .unwrap_or_default(),
            has_single_active_consumer: arguments.get("x-single-active-consumer", flag)? == Some(true),
            delivery_limit: arguments.delivery_limit(is_quorum)?,
            consumer_timeout_ms: arguments.get("x-consumer-timeout", positive_duration)?,
            is_quorum,
        })
    }

    pub fn has_length_limit(&self) -> bool {
        self.max_length.is_some() || self.max_bytes.is_some()
    }

    pub fn is_exceeded_by(&self, length: u64, bytes: u64) -> bool {
        self.max_length.is_some_and(|max| length > max) || self.max_bytes.is_some_and(|max| bytes > max)
    }
}

impl DeadLetterRoute {
    fn parse(arguments: &Arguments) -> Result<Option<DeadLetterRoute>, Exception> {
        let exchange = arguments.get("x-dead-letter-exchange", name)?;
        let routing_key = arguments.get("x-dead-letter-routing-key", |value| {
            let key = name(value)?;
            // A queue's own key must stay valid when the defaults are removed.
            let is_own = |name| arguments.table.get(name).is_some();
            let has_exchange = exchange.is_some()
                && (is_own("x-dead-letter-exchange") || !is_own("x-dead-letter-routing-key"));
            has_exchange.then_some(key).ok_or_else(|| "routing_key_but_no_dlx_defined".into())
        })?;
        let strategies = [("at-most-once", Strategy::AtMostOnce), ("at-least-once", Strategy::AtLeastOnce)];
        let strategy =
            arguments.get("x-dead-letter-strategy", |it| choice(it, &strategies, "invalid_dlx_strategy"))?;
        let default =
            if arguments.level < QUEUE_SAFEGUARDS { Strategy::AtMostOnce } else { Strategy::AtLeastOnce };
        let strategy = strategy.unwrap_or(default);
        Ok(exchange.map(|exchange| DeadLetterRoute { exchange, routing_key, strategy }))
    }
}

impl ConsumerRules {
    pub fn parse(table: &Table, queue: impl Display) -> Result<ConsumerRules, Exception> {
        let arguments = Arguments { table, defaults: &Table::default(), queue: &queue, level: 0 };
        arguments.get::<()>("x-stream-offset", |_| Err("not supported".into()))?;
        Ok(ConsumerRules {
            priority: arguments.get("x-priority", integer)?.unwrap_or(0),
            timeout_ms: arguments.get("x-consumer-timeout", positive_duration)?,
        })
    }
}

/// Refuses default arguments that are invalid, or that cannot have a default.
pub fn check_defaults(defaults: &Table, subject: impl Display, level: u32) -> Result<(), Exception> {
    let known = || WITH_DEFAULTS.into_iter().chain((level >= QUEUE_SAFEGUARDS).then_some(PRECEDENCE));
    let is_unknown = |name: &&[u8]| !known().any(|known| known.as_bytes() == *name);
    if let Some(name) = defaults.fields().map(|(name, _)| name).find(is_unknown) {
        let name = String::from_utf8_lossy(name);
        return Err(precondition_failed(format_args!(
            "the argument '{name:.40}' cannot have a default; these can: {}",
            WITH_DEFAULTS.map(|known| &known["x-".len()..]).join(", ")
        )));
    }
    let arguments = Arguments { table: defaults, defaults: &Table::default(), queue: &subject, level };
    let choices = [("queue", ()), ("lower", ())];
    arguments.get(PRECEDENCE, |it| choice(it, &choices, "expected 'queue' or 'lower'"))?;
    QueueRules::parse(defaults, &Table::default(), &subject, level).map(drop)
}

/// Refuses a declaration whose known arguments differ from those of the existing queue.
pub fn check_redeclaration(received: &Table, current: &Table, queue: impl Display) -> Result<(), Exception> {
    COMPARED.into_iter().try_for_each(|name| check_equivalent(name, &queue, received, current))?;
    let [received, current] = [received, current]
        .map(|table| table.get("x-queue-type").and_then(Value::as_str).unwrap_or("classic"));
    check_equal("x-queue-type", queue, received, current)
}

/// Returns a message's own TTL.
pub fn expiration_ms(properties: &Properties) -> Result<Option<u64>, Exception> {
    let Some(text) = properties.expiration().map(String::from_utf8_lossy) else { return Ok(None) };
    let rest =
        text.strip_prefix(['+', '-']).unwrap_or(&text).trim_start_matches(|it: char| it.is_ascii_digit());
    let parsed = match text[..text.len() - rest.len()].parse() {
        Ok(number) if rest.is_empty() => duration(number),
        Ok(_) => Err(format!("{{leftover_string,\"{rest}\"}}")),
        Err(_) => Err("no_integer".into()),
    };
    parsed.map(Some).map_err(|why| precondition_failed(format_args!("invalid expiration '{text}': {why}")))
}

fn unacceptable(value: Value) -> String {
    format!("{{unacceptable_type,{}}}", type_name(value))
}

fn integer(value: Value) -> Parsed<i64> {
    value.as_integer().ok_or_else(|| format!("\"expected integer, got {}\"", type_name(value)))
}

fn non_negative(number: i64) -> Parsed<u64> {
    u64::try_from(number).map_err(|_| format!("{{value_negative,{number}}}"))
}

fn duration(number: i64) -> Parsed<u64> {
    match non_negative(number)? {
        ms @ ..=MAX_TTL_MS => Ok(ms),
        ms => Err(format!("{{value_too_large,{ms}}}")),
    }
}

fn positive_duration(value: Value) -> Parsed<u64> {
    match integer(value)? {
        0 => Err("{value_zero,0}".into()),
        number => duration(number),
    }
}

fn priority(value: Value) -> Parsed<u8> {
    let number = non_negative(integer(value)?)?;
    u8::try_from(number).map_err(|_| format!("{{max_value_exceeded,{number}}}"))
}

fn flag(value: Value) -> Parsed<bool> {
    if let Value::Bool(flag) = value { Ok(flag) } else { Err(unacceptable(value)) }
}

fn name(value: Value) -> Parsed<ShortString> {
    let text = value.as_str().ok_or_else(|| unacceptable(value))?;
    ShortString::new(text).ok_or_else(|| "it is longer than 255 bytes".into())
}

fn choice<T: Copy>(value: Value, choices: &[(&str, T)], otherwise: &str) -> Parsed<T> {
    let text = value.as_str().ok_or_else(|| unacceptable(value))?;
    choices.iter().find(|(name, _)| *name == text).map(|(_, it)| *it).ok_or_else(|| otherwise.into())
}
