//! Clients that ask for too much cannot lock others out.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Properties, Value};
use quorate_protocol::codec::Writer;
use quorate_protocol::{EntryKind, NodeId};
use quorate_queues::{Action, Command, Entry, limits};

use crate::client::{
    bind, declare, declare_with, error, handshake, message, method, names, parse, short, table, to,
};
use crate::cluster::Cluster;

#[test]
fn huge_header_bindings_are_refused_before_they_stop_their_exchange() {
    let (mut cluster, client) = Cluster::with_queues([declare("q"), declare("huge")]);
    cluster.call(client, bind("q", "amq.match", ""));
    let huge = |number: usize| QueueBind {
        arguments: table([("h", Value::Bytes(&[0; 120_000]))]),
        ..bind("huge", "amq.match", &number.to_string())
    };
    let careless = cluster.connect(0);
    let answers = Vec::from_iter((0..150).flat_map(|number| cluster.call(careless, huge(number))));
    assert_eq!(cluster.exchange(client, &message(1, to("amq.match", ""), &Properties::default(), b"")), []);
    assert_eq!(cluster.depth(client, "q"), 1);
    assert!(error(&answers[52..]).1.ends_with("6291456 bytes in bindings of headers exchanges"));
    cluster.call(client, QueueDelete { queue: short("huge"), ..Default::default() });
    cluster.call(client, declare("huge"));
    assert_eq!(names(&cluster.call(client, huge(0))), ["queue.bind_ok"]);
}

#[test]
fn newer_connections_do_not_take_the_turn_of_one_with_deferred_commands() {
    let (mut cluster, old) = Cluster::with_queues([]);
    cluster.make_expensive(old, "amq.fanout");
    let newer = Vec::from_iter((0..30).map(|_| cluster.connect(0)));
    let expensive = message(1, to("amq.fanout", ""), &Properties::default(), b"");
    cluster.send(old, &[expensive.repeat(4), method(1, declare("q"))].concat());
    for client in newer {
        cluster.send(client, &expensive.repeat(2));
        cluster.run_once();
        cluster.check_replicas();
    }
    assert_ne!(cluster.members[0].state.usage().backlog_bytes, 0);
    assert_eq!(names(&parse(&mut cluster.sockets[old].output)), ["queue.declare_ok"]);
}

#[test]
fn comparing_with_huge_arguments_counts_as_work() {
    let (mut cluster, client) =
        Cluster::with_queues([declare_with("q", [("padding", Value::Bytes(&[0; 120_000]))])]);
    cluster.send(client, &method(1, declare("q")).repeat(10));
    cluster.run_once();
    assert_ne!(cluster.members[0].state.usage().backlog_bytes, 0);
    assert_eq!(names(&cluster.received(client)), ["queue.declare_ok"; 10]);
}

#[test]
fn connections_have_a_limit() {
    let (mut cluster, client) = Cluster::with_queues([]);
    // The other connections belong to a member that is not part of the test.
    let feed = cluster.members[0].state.feeds().next_id(NodeId(9));
    let connect = |connection| Command { connection, action: Action::Connect { wants_cancel: false } };
    let commands = (1..limits::CONNECTIONS.max).map(connect).collect();
    for entry in [
        quorate_feed::Entry::Open { feed, nonce: 0 },
        quorate_feed::Entry::Commands { feed, number: 1, commands },
    ] {
        cluster.commit(EntryKind::Command, Writer::whole(&Entry::Feed(entry)));
    }
    let refused = cluster.accept(0);
    let (code, text) = error(&cluster.exchange(refused, &handshake(0).concat())[2..]);
    assert!(code == 530 && text.ends_with("limit of 100000 connections"), "{code} {text}");
    cluster.hang_up(client);
    let accepted = cluster.accept(0);
    assert_eq!(names(&cluster.exchange(accepted, &handshake(0).concat())[2..]), ["connection.open_ok"]);
}
