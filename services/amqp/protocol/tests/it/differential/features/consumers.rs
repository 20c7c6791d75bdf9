//! Consumer priorities, single active consumers, timeouts and direct replies.

use quorate_amqp_wire::Properties;
use quorate_amqp_wire::Value::{Bool, I32};
use quorate_amqp_wire::method::*;
use quorate_queues::REPLY_TO;

use super::{Case, Script};
use crate::client::{ack, consume, declare, get, message, method, reject, short, to};

pub const CASES: &[Case] = &[
    ("consumer priorities", |s| {
        s.declare("q1", &[]);
        s.prefetch(0, 1);
        s.consume(0, "low", &[("x-priority", I32(-1))]);
        s.consume(0, "usual", &[]);
        s.consume(0, "high", &[("x-priority", I32(5))]);
        s.publish("q1", &["1", "2"]);
        s.act(ack(1));
        s.act(reject(2, true));
        s.publish("q1", &["3", "4", "5"]);
        s.act(ack(5));
    }),
    ("invalid consumer priority", |s| {
        s.declare("q1", &[]);
        s.consume(0, "c", &[("x-priority", "high".into())]);
    }),
    ("single active consumer", |s| {
        s.declare("q1", &[("x-single-active-consumer", Bool(true))]);
        s.prefetch(0, 2);
        s.consume(0, "first", &[]);
        s.consume(1, "second", &[]);
        s.consume(1, "third", &[("x-priority", I32(1))]);
        s.publish("q1", &["1", "2", "3"]);
        s.poll(0, 1, "q1");
        s.act(ChannelClose::default());
        s.act(ChannelOpen::default());
        s.call(1, 1, BasicCancel { consumer_tag: short("third"), no_wait: false });
        s.publish("q1", &["4"]);
    }),
    ("a single active consumer is not exclusive", |s| {
        s.declare("q1", &[("x-single-active-consumer", Bool(true))]);
        s.act(BasicConsume { exclusive: true, ..consume("q1") });
    }),
    ("consumer timeout", |s| {
        s.declare("q1", &[("x-consumer-timeout", I32(1_000))]);
        s.publish("q1", &["got"]);
        s.take("q1");
        s.call(0, 2, ChannelOpen::default());
        s.declare("q2", &[("x-consumer-timeout", I32(2_000))]);
        s.publish("q2", &["consumed"]);
        s.call(0, 2, BasicConsume { consumer_tag: short("c"), ..consume("q2") });
        // RabbitMQ looks for such deliveries once a minute.
        s.wait(61_000);
    }),
    ("direct reply", |s| {
        s.act(declare(REPLY_TO));
        request(s);
        s.reply(1, |address| method(1, QueueDeclare { passive: true, ..declare(address) }));
        s.call(1, 1, ConfirmSelect::default());
        s.reply(1, mandatory_reply);
    }),
    ("direct reply after the cancel", |s| {
        request(s);
        s.act(BasicCancel { consumer_tag: short("replies"), no_wait: false });
        s.reply(1, |address| message(1, to("", address), &Properties::default(), b"late"));
        s.poll(1, 1, "q0");
        s.reply(1, mandatory_reply);
        s.compares_texts = false;
        s.reply(1, |address| method(1, declare(address)));
        s.publish_with(to("", "q0"), &Properties::default().with_reply_to(&short(REPLY_TO)), "request");
    }),
    ("direct replies are not acknowledged", |s| s.act(consume(REPLY_TO))),
    ("second consumer of direct replies", |s| {
        request(s);
        s.act(BasicConsume { no_ack: true, ..consume(REPLY_TO) });
    }),
];

fn request(s: &mut Script) {
    s.act(BasicConsume { consumer_tag: short("replies"), no_ack: true, ..consume(REPLY_TO) });
    s.publish_with(to("", "q0"), &Properties::default().with_reply_to(&short(REPLY_TO)), "request");
    s.poll(1, 1, "q0");
    s.call(1, 1, get("q0"));
}

fn mandatory_reply(address: &str) -> Vec<u8> {
    message(1, BasicPublish { mandatory: true, ..to("", address) }, &Properties::default(), b"reply")
}
