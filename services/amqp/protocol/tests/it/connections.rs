//! An open connection: its bounds, its heartbeats, and its end.

use quorate_amqp::{CLOSE_TIMEOUT_MS, MAX_MESSAGE_BYTES};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, frame};

use crate::client::{
    body, consume, declare, deliveries, error, get, handshake, header, message, method, names, to,
};
use crate::cluster::{Cluster, TICK_MS};

/// Returns a cluster with the queue `q`, and a client of it.
fn start() -> (Cluster, usize) {
    let mut cluster = Cluster::new(1);
    let client = cluster.connect(0);
    cluster.call(client, declare("q"));
    (cluster, client)
}

fn buffered_bytes(cluster: &mut Cluster, socket: usize) -> usize {
    cluster.sockets[socket].connection().unwrap().buffered_bytes()
}

#[test]
fn the_frames_of_two_channels_may_alternate() {
    let (mut cluster, client) = start();
    cluster.exchange(client, &method(2, ChannelOpen::default()));
    let start = |channel| [method(channel, to("", "q")), header(channel, 2)].concat();
    cluster.exchange(
        client,
        &[start(1), start(2), body(1, b"a"), body(2, b"b"), body(2, b"2"), body(1, b"1")].concat(),
    );
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["b2", "a1"]);
    assert_eq!(buffered_bytes(&mut cluster, client), 0);
}

#[test]
fn an_oversized_message_is_refused_at_its_header_and_costs_only_its_channel() {
    let (mut cluster, client) = start();
    let answers =
        cluster.exchange(client, &[method(1, to("", "q")), header(1, MAX_MESSAGE_BYTES as u64 + 1)].concat());
    assert_eq!(error(&answers).0, 406);
    let rest = [body(1, &[0; 1_000]), method(1, ChannelCloseOk {}), method(1, ChannelOpen::default())];
    assert_eq!(names(&cluster.exchange(client, &rest.concat())), ["channel.open_ok"]);
    cluster.publish(client, "q", [vec![1; MAX_MESSAGE_BYTES]]);
    assert_eq!(cluster.call(client, get("q"))[0].body().len(), MAX_MESSAGE_BYTES);
}

#[test]
fn unfinished_messages_take_what_has_arrived_up_to_a_limit() {
    let (mut cluster, client) = start();
    let start = |channel| [method(channel, to("", "q")), header(channel, MAX_MESSAGE_BYTES as u64)].concat();
    cluster.exchange(client, &(1..=2_000).flat_map(start).collect::<Vec<_>>());
    assert!(buffered_bytes(&mut cluster, client) < 10_000);
    let refusal = (1..=2_000)
        .map(|channel| cluster.exchange(client, &body(channel, &[0; 100_000])))
        .find(|it| !it.is_empty());
    assert_eq!(error(&refusal.unwrap()).0, 506);
}

#[test]
fn an_error_follows_the_replies_to_earlier_requests() {
    for (bad, code) in [
        (vec![1, 0, 1, 0, 0, 0, 4, 0, 50, 0, 99, 0xce], 501),
        ([method(1, to("", "q")), header(1, 1), body(1, b"ab")].concat(), 501),
        (method(2_048, ChannelOpen::default()), 530),
        (method(1, BasicDeliver::default()), 503),
    ] {
        let (mut cluster, client) = start();
        let answers = cluster.exchange(client, &[method(1, get("q")), bad, method(1, get("q"))].concat());
        assert_eq!((names(&answers[..1]), error(&answers[1..]).0), (vec!["basic.get_empty"], code));
        cluster.exchange(client, &method(0, ConnectionCloseOk {}));
        assert!(cluster.sockets[client].is_closed());
    }
}

#[test]
fn a_client_that_does_not_confirm_the_close_is_dropped() {
    let (mut cluster, client) = start();
    assert_eq!(error(&cluster.exchange(client, &body(1, b""))).0, 505);
    cluster.run_for((CLOSE_TIMEOUT_MS / TICK_MS) as u32 - 1);
    assert!(!cluster.sockets[client].is_closed());
    cluster.run_for(1);
    assert!(cluster.sockets[client].is_closed());
}

#[test]
fn both_sides_may_close_at_once() {
    let (mut cluster, client) = start();
    let answers =
        cluster.exchange(client, &[method(7, get("q")), method(0, ConnectionClose::default())].concat());
    assert_eq!(names(&answers), ["connection.close", "connection.close_ok"]);
    assert!(cluster.sockets[client].is_closed());
}

#[test]
fn close_ok_waits_for_earlier_publishes_and_their_deliveries() {
    let (mut cluster, client) = start();
    cluster.call(client, BasicConsume { no_ack: true, ..consume("q") });
    let publish = message(1, to("", "q"), &Properties::default(), b"last");
    cluster.send(client, &[publish, method(0, ConnectionClose::default())].concat());
    cluster.serve(client);
    assert!(cluster.sockets[client].output.is_empty());
    assert_eq!(names(&cluster.received(client)), ["basic.deliver", "connection.close_ok"]);
}

#[test]
fn confirms_that_wait_together_become_one() {
    let (mut cluster, client) = start();
    cluster.call(client, ConfirmSelect::default());
    cluster.publish(client, "q", ["1", "2", "3"]);
    let answers = cluster.received(client);
    assert_eq!(
        (answers.len(), &answers[0].method),
        (1, &Method::from(BasicAck { delivery_tag: 3, multiple: true }))
    );
}

#[test]
fn a_client_is_not_read_beyond_what_the_log_takes() {
    let (mut cluster, client) = start();
    cluster.send(client, &message(1, to("", "q"), &Properties::default(), &[0; 10_000]).repeat(1_000));
    while cluster.serve(client) {}
    assert!((1 << 20..1 << 21).contains(&buffered_bytes(&mut cluster, client)));
    assert_eq!(cluster.depth(client, "q"), 1_000);
}

#[test]
fn a_client_that_does_not_read_its_replies_is_not_read() {
    let returned =
        message(1, BasicPublish { mandatory: true, ..to("", "none") }, &Properties::default(), &[0; 1_000]);
    for (request, count) in [(returned, 5_000), (method(1, get("q")), 30_000)] {
        let (mut cluster, client) = start();
        cluster.sockets[client].is_stalled = true;
        cluster.exchange(client, &request.repeat(count));
        assert!(!cluster.sockets[client].input.is_empty() && buffered_bytes(&mut cluster, client) < 4 << 20);
        cluster.sockets[client].is_stalled = false;
        assert_eq!(cluster.received(client).len(), count);
    }
}

#[test]
fn heartbeats_are_sent_and_a_silent_client_loses_its_deliveries() {
    let (mut cluster, other) = start();
    cluster.publish(other, "q", ["held"]);
    let client = cluster.connect_with_heartbeat(0, 2);
    cluster.call(client, get("q"));
    let mut heartbeat = Vec::new();
    frame::put_heartbeat(&mut heartbeat);
    for _ in 0..3 {
        cluster.run_for(12);
        assert_eq!(cluster.sockets[client].output, heartbeat.repeat(6));
        cluster.exchange(client, &heartbeat);
    }
    cluster.run_for(13);
    assert!(cluster.sockets[client].is_closed());
    assert_eq!(deliveries(&cluster.call(other, consume("q"))), ["held*"]);
}

#[test]
fn no_heartbeat_precedes_open_ok() {
    let mut cluster = Cluster::new(1);
    let client = cluster.accept(0);
    cluster.send(client, &handshake(1).concat());
    while cluster.serve(client) {}
    cluster.sockets[client].output.clear();
    (0..3).for_each(|_| cluster.tick(|_| true));
    assert!(!cluster.serve(client));
    assert_eq!(names(&cluster.received(client)), ["connection.open_ok"]);
}

#[test]
fn a_large_body_is_written_in_parts_and_counted_until_it_is_written() {
    let (mut cluster, client) = start();
    cluster.publish(client, "q", [vec![1; 4 << 20]]);
    cluster.send(client, &method(1, BasicGet { no_ack: true, ..get("q") }));
    cluster.run_once();
    cluster.serve(client);
    cluster.sockets[client].is_stalled = true;
    cluster.run_for(1);
    assert_eq!(cluster.members[0].state.usage().messages, 1, "credit is given only for the whole body");
    cluster.sockets[client].is_stalled = false;
    assert!(
        cluster.sockets[client].output.len() < 400_000 && buffered_bytes(&mut cluster, client) >= 4 << 20
    );
    assert_eq!(cluster.received(client)[0].body(), vec![1; 4 << 20]);
    assert_eq!(buffered_bytes(&mut cluster, client), 0);
}

#[test]
fn a_connection_of_an_ended_feed_does_not_touch_those_of_the_next() {
    let (mut cluster, old) = start();
    cluster.abandon_feed(0);
    let new = cluster.connect(0);
    assert!(!cluster.sockets[old].is_closed());
    cluster.hang_up(old);
    assert_eq!(cluster.depth(new, "q"), 0);
}

#[test]
fn a_blocked_publisher_waits_without_timing_out_while_others_consume() {
    let (mut cluster, consumer) = start();
    cluster.publish(consumer, "q", ["first"]);
    let publisher = cluster.connect_with_heartbeat(0, 1);
    let block = |cluster: &mut Cluster| {
        let reason = cluster.members[0].state.usage().reason_to_block(5);
        cluster.sockets.iter_mut().for_each(|it| it.connection().unwrap().set_block_reason(reason));
    };
    block(&mut cluster);
    cluster.publish(publisher, "q", ["second"]);
    cluster.run_for(100);
    assert_eq!(names(&cluster.received(publisher)), ["connection.blocked"]);
    assert_eq!(deliveries(&cluster.call(consumer, BasicConsume { no_ack: true, ..consume("q") })), ["first"]);
    cluster.run_for(1);
    block(&mut cluster);
    assert_eq!(names(&cluster.received(publisher)), ["connection.unblocked"]);
    assert_eq!(deliveries(&cluster.received(consumer)), ["second"]);
}
