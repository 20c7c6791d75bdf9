//! TTLs, length limits, priorities and delivery limits.

use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;

use super::{Case, Script};
use crate::client::{ack, get, properties, reject, short, to};

pub const CASES: &[Case] = &[
    ("TTL of a queue", |s| {
        s.declare_source(&[("x-message-ttl", I32(2_000))]);
        s.publish("q1", &["old"]);
        s.wait(1_500);
        s.publish("q1", &["young"]);
        s.poll(0, 1, "q1");
        s.wait(1_000);
        s.drain_both();
    }),
    ("the lower TTL counts", |s| {
        s.declare_source(&[("x-message-ttl", I32(1_000))]);
        publish_expiring(s, &["100", "60000"]);
        s.wait(1_500);
        s.drain_both();
    }),
    ("a message expires only at the head", |s| {
        s.declare_source(&[]);
        publish_expiring(s, &["60000", "100", "0", "50000"]);
        s.wait(1_000);
        s.poll(0, 1, "q0");
        s.poll(0, 1, "q1");
        s.consume(0, "c", &[]);
        s.drain_both();
    }),
    ("a held message expires when it returns", |s| {
        s.declare_source(&[("x-message-ttl", I32(500))]);
        s.consume(0, "c", &[]);
        s.publish("q1", &["returned", "acknowledged"]);
        s.wait(1_000);
        s.poll(0, 1, "q0");
        s.act(reject(1, true));
        s.act(ack(2));
        s.drain_both();
    }),
    ("TTL of 0", |s| {
        s.declare_source(&[("x-message-ttl", I32(0))]);
        deliver_only_at_once(s);
    }),
    ("length of 0", |s| {
        s.declare_source(&[("x-max-length", I32(0))]);
        deliver_only_at_once(s);
    }),
    ("a use renews a queue", |s| {
        s.declare_source(&[("x-expires", I32(1_500))]);
        s.wait(1_000);
        s.declare_source(&[("x-expires", I32(1_500))]);
        s.wait(1_000);
        s.act(get("q1"));
        s.wait(1_000);
        s.poll(0, 1, "q1");
        s.wait(1_000);
        s.act(get("q1"));
        s.wait(1_000);
        s.publish("q1", &["publishing is no use"]);
        s.wait(1_000);
        s.drain("q0");
        s.act(get("q1"));
    }),
    ("a queue with a consumer does not expire", |s| {
        s.declare("q1", &[("x-expires", I32(500))]);
        s.consume(0, "c", &[]);
        s.wait(1_000);
        s.publish("q1", &["m"]);
        s.act(BasicCancel { consumer_tag: short("c"), no_wait: false });
        s.wait(1_000);
        s.act(get("q1"));
    }),
    ("drop-head", |s| overflow(s, "drop-head")),
    ("reject-publish", |s| overflow(s, "reject-publish")),
    ("reject-publish-dlx", |s| overflow(s, "reject-publish-dlx")),
    ("priorities", |s| {
        s.declare_source(&[("x-max-priority", I32(3))]);
        publish_priorities(s);
        s.take("q1");
        s.act(reject(1, true));
        s.drain_both();
    }),
    ("priorities and a length limit", |s| {
        s.declare_source(&[("x-max-priority", I32(255)), ("x-max-length", I32(3))]);
        publish_priorities(s);
        s.drain_both();
    }),
    ("default delivery limit", |s| {
        s.declare_source(&[("x-queue-type", "quorum".into())]);
        requeue(s, 21);
    }),
    ("no delivery limit", |s| {
        s.declare_source(&[("x-queue-type", "quorum".into()), ("x-delivery-limit", I32(-1))]);
        requeue(s, 22);
    }),
    ("a closed channel counts towards the delivery limit", |s| {
        s.declare_source(&[("x-queue-type", "quorum".into()), ("x-delivery-limit", I32(1))]);
        s.publish("q1", &["m"]);
        for _ in 0..2 {
            s.take("q1");
            s.act(ChannelClose::default());
            s.act(ChannelOpen::default());
        }
        s.drain_both();
    }),
];

fn publish_expiring(s: &mut Script, expirations: &[&str]) {
    expirations.iter().for_each(|it| s.publish_with(to("", "q1"), &properties(None, Some(it)), it));
}

fn publish_priorities(s: &mut Script) {
    for priority in [Some(1), None, Some(3), Some(255), Some(0), Some(2), Some(1)] {
        s.publish_with(to("", "q1"), &properties(priority, None), "m");
    }
}

fn deliver_only_at_once(s: &mut Script) {
    s.publish("q1", &["no consumer"]);
    s.poll(0, 1, "q0");
    s.prefetch(0, 1);
    s.consume(0, "c", &[]);
    s.publish("q1", &["taken", "busy"]);
    s.poll(0, 1, "q0");
    s.act(reject(1, true));
    s.drain_both();
}

fn overflow(s: &mut Script, mode: &str) {
    s.declare_source(&[
        ("x-max-length", I32(2)),
        ("x-max-length-bytes", I32(5)),
        ("x-overflow", mode.into()),
    ]);
    s.act(ConfirmSelect::default());
    s.publish("q1", &["1", "2", "3"]);
    s.take("q1");
    s.publish("q1", &["4"]);
    s.act(reject(1, true));
    s.take("q1");
    s.take("q1");
    s.publish("q1", &["4444", "55555", "666666", ""]);
    s.drain_both();
}

fn requeue(s: &mut Script, times: u64) {
    s.publish("q1", &["m"]);
    s.consume(0, "c", &[]);
    (1..=times).for_each(|tag| s.act(reject(tag, true)));
    s.drain("q0");
}
