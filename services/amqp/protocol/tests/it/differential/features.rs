//! Scripts for the arguments of queues and consumers, for transactions and for direct replies. Those that
//! wait leave at least half a second around each deadline.
//!
//! Connection 0 acts, and connection 1 watches. `q1` is the queue under test, and `q0` takes its dead
//! letters.

mod arguments;
mod consumers;
mod dead_letters;
mod limits;
mod transactions;

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, Value};

use super::script::Script;
use crate::client::{self, declare, get, short, to};

type Case = (&'static str, fn(&mut Script));
type Argument<'a> = (&'a str, Value<'a>);

const TO_Q0: [Argument; 2] =
    [("x-dead-letter-exchange", Value::String(b"")), ("x-dead-letter-routing-key", Value::String(b"q0"))];

pub fn all() -> impl Iterator<Item = (String, Script)> {
    let cases = [consumers::CASES, dead_letters::CASES, limits::CASES, transactions::CASES].concat();
    let scripts = cases.into_iter().map(|(name, write)| (name.into(), script(write)));
    scripts.chain(arguments::all())
}

fn script(write: impl FnOnce(&mut Script)) -> Script {
    let mut script = Script::new();
    script.declare("q0", &[]);
    write(&mut script);
    script.cluster.check_replicas();
    script
}

impl Script {
    fn act(&mut self, method: impl Into<Method>) {
        self.call(0, 1, method);
    }

    fn declare(&mut self, queue: &str, arguments: &[Argument]) {
        self.act(QueueDeclare {
            durable: true,
            arguments: arguments.iter().copied().collect(),
            ..declare(queue)
        });
    }

    /// Declares `q1` with dead letters, and with these further arguments.
    fn declare_source(&mut self, arguments: &[Argument]) {
        self.declare("q1", &[&TO_Q0, arguments].concat());
    }

    fn publish_with(&mut self, publish: BasicPublish, properties: &Properties, body: &str) {
        self.send(0, format!("publish {body}"), client::message(1, publish, properties, body.as_bytes()));
    }

    fn publish(&mut self, queue: &str, bodies: &[&str]) {
        bodies.iter().for_each(|body| self.publish_with(to("", queue), &Properties::default(), body));
    }

    fn consume(&mut self, connection: usize, tag: &str, arguments: &[Argument]) {
        let arguments = arguments.iter().copied().collect();
        self.call(
            connection,
            1,
            BasicConsume { consumer_tag: short(tag), arguments, ..client::consume("q1") },
        );
    }

    fn prefetch(&mut self, connection: usize, prefetch_count: u16) {
        self.call(connection, 1, BasicQos { prefetch_count, ..Default::default() });
    }

    /// Waits for a queue to have its messages, and then gets one.
    fn take(&mut self, queue: &str) {
        self.poll(0, 1, queue);
        self.act(get(queue));
    }

    /// Gets all messages of a queue, on connection 1.
    fn drain(&mut self, queue: &str) {
        self.poll(1, 1, queue);
        while client::names(&self.call(1, 1, BasicGet { no_ack: true, ..get(queue) }).answers[1])
            == ["basic.get_ok"]
        {}
    }

    /// Drains the queue under test, and then its dead letters.
    fn drain_both(&mut self) {
        self.poll(0, 1, "q1");
        ["q1", "q0"].into_iter().for_each(|queue| self.drain(queue));
    }
}
