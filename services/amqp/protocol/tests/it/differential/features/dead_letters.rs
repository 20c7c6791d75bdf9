//! The routes and the headers of dead letters.

use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Array, Properties, Table, Value};

use super::{Argument, Case, Script};
use crate::client::{ack, bind, properties, reject, short, strings, table, to};

pub const CASES: &[Case] = &[
    ("a dead letter keeps its routing keys", |s| {
        s.declare("q1", &[("x-dead-letter-exchange", "amq.direct".into())]);
        s.declare("q2", &[]);
        s.act(bind("q0", "amq.direct", "copy"));
        s.act(bind("q2", "amq.direct", "blind"));
        reject_with_copies(s);
    }),
    ("a dead letter gets another routing key", |s| {
        s.declare(
            "q1",
            &[("x-dead-letter-exchange", "amq.direct".into()), ("x-dead-letter-routing-key", "k".into())],
        );
        s.declare("q2", &[]);
        s.act(bind("q0", "amq.direct", "k"));
        s.act(bind("q2", "amq.direct", "copy"));
        s.act(bind("q2", "amq.direct", "blind"));
        reject_with_copies(s);
    }),
    ("replaced routing keys do not come back", |s| {
        s.declare("q1", &to_queue("q2"));
        s.declare("q2", &[("x-dead-letter-exchange", "amq.direct".into()), ("x-message-ttl", I32(0))]);
        s.act(bind("q0", "amq.direct", "q2"));
        s.act(bind("q1", "amq.direct", "copy"));
        s.act(bind("q1", "amq.direct", "blind"));
        reject_with_copies(s);
        s.drain("q1");
    }),
    ("a retry loop counts its rounds", |s| {
        s.declare("q1", &to_queue("q2"));
        s.declare("q2", &[&to_queue("q1")[..], &[("x-message-ttl", I32(0))]].concat());
        s.publish_with(to("", "q1"), &properties(Some(1), Some("60000")), "m");
        for tag in 1..=3 {
            s.take("q1");
            s.act(reject(tag, false));
        }
        s.drain("q1");
    }),
    ("a cycle without a rejection ends", |s| {
        s.declare("q1", &[("x-dead-letter-exchange", "amq.fanout".into()), ("x-message-ttl", I32(0))]);
        s.declare("q2", &[("x-dead-letter-exchange", "amq.fanout".into()), ("x-max-length", I32(0))]);
        ["q0", "q1", "q2"].into_iter().for_each(|queue| s.act(bind(queue, "amq.fanout", "")));
        s.publish("q1", &["m"]);
        s.wait(500);
        s.drain("q0");
    }),
    ("a rejection before a cycle does not keep it alive", |s| {
        s.declare("q1", &to_queue("q2"));
        s.declare("q2", &[("x-dead-letter-exchange", "amq.fanout".into()), ("x-message-ttl", I32(0))]);
        ["q0", "q2"].into_iter().for_each(|queue| s.act(bind(queue, "amq.fanout", "")));
        s.publish("q1", &["m"]);
        s.take("q1");
        s.act(reject(1, false));
        s.wait(500);
        s.drain("q0");
    }),
    ("a published history begins anew", |s| {
        s.declare_source(&[]);
        let death = table([("count", Value::I64(7)), ("reason", "rejected".into()), ("queue", "q1".into())]);
        let deaths = Array::from_iter([Value::Table(death.fields())]);
        let headers = table([
            ("x-death", Value::Array(deaths.items())),
            ("x-first-death-queue", "other".into()),
            ("x-last-death-queue", "other".into()),
        ]);
        s.publish_with(to("", "q1"), &Properties::default().with_headers(&headers), "m");
        s.take("q1");
        s.act(reject(1, false));
        s.drain("q0");
    }),
    ("dead letters are routed by their headers, also by an internal exchange", |s| {
        s.act(ExchangeDeclare {
            exchange: short("x0"),
            kind: short("headers"),
            internal: true,
            ..Default::default()
        });
        let arguments = table([("x-match", "all-with-x".into()), ("x-first-death-reason", "maxlen".into())]);
        s.act(QueueBind { arguments, ..bind("q0", "x0", "") });
        s.declare("q1", &[("x-dead-letter-exchange", "x0".into()), ("x-max-length", I32(1))]);
        s.publish("q1", &["pushed out", "rejected"]);
        s.take("q1");
        s.act(reject(1, false));
        s.drain_both();
    }),
    ("what makes no dead letter", |s| {
        s.declare_source(&[]);
        s.publish("q1", &["acknowledged", "held", "purged"]);
        s.take("q1");
        s.take("q1");
        s.act(ack(1));
        s.act(QueuePurge::default());
        s.publish("q1", &["deleted"]);
        s.act(QueueDelete::default());
        s.act(reject(2, false));
        s.wait(500);
        s.drain("q0");
    }),
    ("the exchange of dead letters is not a name", |s| {
        s.compares_texts = false;
        s.declare("q1", &[("x-dead-letter-exchange", I32(1))]);
    }),
    ("the exchange of dead letters is absent", |s| {
        s.declare("q1", &[("x-dead-letter-exchange", "x0".into()), ("x-max-length", I32(1))]);
        s.publish("q1", &["lost", "kept"]);
        s.drain_both();
    }),
];

fn to_queue(queue: &str) -> [Argument<'_>; 2] {
    [("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", queue.into())]
}

fn reject_with_copies(s: &mut Script) {
    let parts = [strings("BCC", &["blind"]), strings("CC", &["copy"]), table([("a", I32(1)), ("z", I32(2))])];
    let headers: Table = parts.iter().flat_map(Table::fields).collect();
    s.publish_with(to("", "q1"), &Properties::default().with_headers(&headers), "m");
    s.take("q1");
    s.act(reject(1, false));
    s.drain("q0");
    s.drain("q2");
}
