//! The queues of a run, which every client declares when it connects.
//!
//! Each message enters the [`PLAIN`] queues. In half of the runs after a delay, it also enters [`SOURCE`],
//! which has dead letters, and [`LOSSY`], which has neither these nor workers. Transactions move it from
//! `SOURCE` to both [`TARGETS`], of which the second refuses publishes when it is full.

use quorate_amqp_wire::method::{ExchangeBind, ExchangeDeclare, QueueBind, QueueDeclare};
use quorate_amqp_wire::{Properties, Table, Value};
use quorate_checker::queues::fates::Reason;
use quorate_protocol::Random;
use quorate_sim_base::draw::one_of;

use crate::frames::{Requests, name};

pub const EXCHANGE: &str = "amq.fanout";
pub const PLAIN: [&str; 2] = ["a", "b"];
pub const SOURCE: &str = "source";
pub const LOSSY: &str = "lossy";
pub const TARGETS: [&str; 2] = ["left", "right"];
pub const DEAD: &str = "dead";
pub const CONSUMER_TAG: &str = "worker";
const DELAYING: &str = "delaying";
const BULKY: &str = "bulky";

pub const TTL_MS: u64 = 1_000;
pub const DELAY_MS: i32 = 200;

/// Declaring a queue again takes work in proportion to its arguments. With these, a few declarations use up
/// the work of an entry.
const BULKY_ARGUMENT_BYTES: usize = 20_000;
const BULKY_DECLARATIONS: usize = 17;

#[derive(Debug)]
pub struct Topology {
    /// The rules of `SOURCE`.
    pub rules: Vec<Reason>,
    has_single_active_consumer: bool,
    pub has_delay: bool,
    target_length: i32,
}

fn declare<'a>(queue: &str, arguments: impl IntoIterator<Item = (&'a str, Value<'a>)>) -> QueueDeclare {
    QueueDeclare {
        queue: name(queue),
        arguments: Table::from_iter(arguments),
        no_wait: true,
        ..Default::default()
    }
}

fn argument_for(rule: &Reason) -> Option<(&'static str, Value<'static>)> {
    match rule {
        Reason::Expired => Some(("x-message-ttl", Value::I64(TTL_MS as i64))),
        Reason::Length => Some(("x-max-length", Value::I32(8))),
        Reason::DeliveryLimit => Some(("x-delivery-limit", Value::I32(1))),
        Reason::Rejected => None,
    }
}

impl Topology {
    pub fn draw(random: &mut Random) -> Topology {
        // Without one of these, a full target would make the workers try for ever.
        let certain = if random.percent(50) { Reason::Expired } else { Reason::DeliveryLimit };
        let rules = [Reason::Expired, Reason::Length, Reason::DeliveryLimit];
        Topology {
            rules: rules.into_iter().filter(|rule| *rule == certain || random.percent(50)).collect(),
            has_single_active_consumer: random.percent(30),
            has_delay: random.percent(50),
            target_length: one_of(random, &[5, 30, 1_000, 1_000]),
        }
    }

    pub fn declare(&self, requests: &mut Requests) {
        let of_source = [
            ("x-dead-letter-exchange", "".into()),
            ("x-dead-letter-routing-key", DEAD.into()),
            ("x-max-priority", Value::I32(1)),
            ("x-single-active-consumer", Value::Bool(self.has_single_active_consumer)),
        ];
        requests.call(declare(SOURCE, self.rules.iter().filter_map(argument_for).chain(of_source)));
        requests.call(declare(LOSSY, [Reason::Expired, Reason::Length].iter().filter_map(argument_for)));
        let limit =
            [("x-max-length", Value::I32(self.target_length)), ("x-overflow", "reject-publish".into())];
        requests.call(declare(TARGETS[1], limit));
        PLAIN.into_iter().chain([TARGETS[0], DEAD]).for_each(|queue| requests.call(declare(queue, [])));
        if self.has_delay {
            declare_delay(requests);
        }
        let with_rules = if self.has_delay { DELAYING } else { EXCHANGE };
        for (exchange, queues) in [(EXCHANGE, PLAIN), (with_rules, [SOURCE, LOSSY])] {
            for queue in queues.map(name) {
                requests.call(QueueBind {
                    queue,
                    exchange: name(exchange),
                    no_wait: true,
                    ..Default::default()
                });
            }
        }
    }
}

fn declare_delay(requests: &mut Requests) {
    requests.call(ExchangeDeclare {
        exchange: name(DELAYING),
        kind: name("x-delayed-message"),
        arguments: Table::from_iter([("x-delayed-type", "fanout".into())]),
        no_wait: true,
        ..Default::default()
    });
    let [source, destination] = [EXCHANGE, DELAYING].map(name);
    requests.call(ExchangeBind { source, destination, no_wait: true, ..Default::default() });
}

/// Makes the virtual host defer the commands that follow in the same entry.
pub fn waste_work(requests: &mut Requests) {
    requests.call(declare(BULKY, [("ballast", Value::Bytes(&[0; BULKY_ARGUMENT_BYTES]))]));
    (0..BULKY_DECLARATIONS).for_each(|_| requests.call(declare(BULKY, [])));
}

/// Returns the properties of a message that asks for a delay, and has the priority 0 or 1.
pub fn properties(has_priority: bool) -> Properties {
    let with_priority = Properties::decode(vec![0x08, 0, has_priority.into()].into()).expect("a priority");
    with_delay(&with_priority, DELAY_MS)
}

pub fn with_delay(properties: &Properties, delay_ms: i32) -> Properties {
    properties.with_headers(&Table::from_iter([("x-delay", Value::I32(delay_ms))]))
}
