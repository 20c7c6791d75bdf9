//! A transaction takes effect whole or not at all, and has limits.

use quorate_amqp::{MAX_MESSAGE_BYTES, MAX_TRANSACTION_OPERATIONS};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Properties, Value};

use crate::client::{ack, bind, declare, declare_with, error, get, message, method, names, properties, to};
use crate::cluster::Cluster;

fn publish(channel: u16, queue: &str, body: &[u8]) -> Vec<u8> {
    message(channel, to("", queue), &Properties::default(), body)
}

fn buffered_bytes(cluster: &mut Cluster, client: usize) -> usize {
    cluster.sockets[client].connection().unwrap().buffered_bytes()
}

#[test]
fn a_transaction_with_a_failing_part_has_no_effect() {
    let all = BasicAck { delivery_tag: 0, multiple: true };
    for (failing, why) in [
        (publish(1, "small", b"").repeat(2), "queue 'small' in vhost '/' is full"),
        (publish(1, "small", b"12345"), "queue 'small' in vhost '/' is full"),
        (message(1, to("absent", ""), &Properties::default(), b""), "no exchange 'absent'"),
        (message(1, to("", "out"), &properties(None, Some("x")), b""), "invalid expiration"),
        (method(1, ack(1)), "unknown delivery tag 1"),
        (method(1, ack(3)), "unknown delivery tag 3"),
        ([method(1, all), method(1, ack(2))].concat(), "unknown delivery tag 2"),
    ] {
        let limits = [
            ("x-max-length", Value::I8(1)),
            ("x-max-length-bytes", Value::I8(4)),
            ("x-overflow", "reject-publish".into()),
        ];
        let (mut cluster, client) =
            Cluster::with_queues([declare("in"), declare("out"), declare_with("small", limits)]);
        cluster.publish(client, "in", ["1", "2"]);
        cluster.exchange(client, &[method(1, get("in")).repeat(2), method(1, TxSelect {})].concat());
        let requests = [publish(1, "out", b""), method(1, ack(1)), failing, method(1, TxCommit {})].concat();
        assert!(error(&cluster.exchange(client, &requests)).1.contains(why), "{why}");
        let other = cluster.connect(0);
        assert_eq!(["in", "out", "small"].map(|queue| cluster.depth(other, queue)), [2, 0, 0]);
        cluster.check_replicas();
    }
}

#[test]
fn a_transaction_has_a_limited_number_of_operations() {
    let (mut cluster, client) = Cluster::with_queues([declare("q")]);
    cluster.call(client, TxSelect {});
    let transaction = |operations| [publish(1, "q", b"").repeat(operations), method(1, TxCommit {})].concat();
    assert_eq!(names(&cluster.exchange(client, &transaction(MAX_TRANSACTION_OPERATIONS))), ["tx.commit_ok"]);
    let answers = cluster.exchange(client, &transaction(MAX_TRANSACTION_OPERATIONS + 2));
    assert!(error(&answers).1.ends_with("at most 10000 operations"));
    let other = cluster.connect(0);
    assert_eq!((cluster.depth(other, "q"), buffered_bytes(&mut cluster, client)), (10_000, 0));
}

#[test]
fn open_transactions_count_as_memory_and_have_limited_sizes() {
    let body = vec![0; MAX_MESSAGE_BYTES];
    for (channels, why) in [
        (&[2, 2][..], "a transaction may have at most 33554432 bytes"),
        (&[2, 3, 4, 5], "of a connection may have at most 67108864 bytes"),
    ] {
        let (mut cluster, client) = Cluster::with_queues([declare("q")]);
        for channel in 2..=5 {
            cluster.exchange(
                client,
                &[method(channel, ChannelOpen::default()), method(channel, TxSelect {})].concat(),
            );
        }
        let (last, fitting) = channels.split_last().unwrap();
        fitting
            .iter()
            .for_each(|channel| assert_eq!(cluster.exchange(client, &publish(*channel, "q", &body)), []));
        assert!(buffered_bytes(&mut cluster, client) > fitting.len() * body.len());
        assert!(error(&cluster.exchange(client, &publish(*last, "q", &body))).1.ends_with(why));
        (2..=5).for_each(|channel| _ = cluster.exchange(client, &method(channel, TxRollback {})));
        assert_eq!(buffered_bytes(&mut cluster, client), 0);
    }
}

#[test]
fn a_transaction_adds_a_limited_number_of_messages_to_queues() {
    let queues = Vec::from_iter((0..100).map(|number| number.to_string()));
    let (mut cluster, client) = Cluster::with_queues(queues.iter().map(|name| declare(name)));
    queues.iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
    cluster.call(client, TxSelect {});
    let fan_out = message(1, to("amq.fanout", ""), &Properties::default(), b"").repeat(1_000);
    let commit = method(1, TxCommit {});
    assert_eq!(names(&cluster.exchange(client, &[&fan_out[..], &commit].concat())), ["tx.commit_ok"]);
    let (code, text) = error(&cluster.exchange(client, &[fan_out, publish(1, "0", b""), commit].concat()));
    assert!(
        code == 406 && text.contains("a transaction may add at most 100000 messages to queues"),
        "{text}"
    );
    assert_eq!(cluster.members[0].state.usage().references, 100_000);
}
