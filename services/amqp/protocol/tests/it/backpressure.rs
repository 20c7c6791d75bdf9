//! Connections whose member is short of memory, or whose virtual host is full.

use quorate_amqp::Lookup;
use quorate_amqp_wire::method::ConfirmSelect;

use crate::client::{body, consume, declare, header, method, names, parse, to};
use crate::cluster::Cluster;

fn block(cluster: &mut Cluster, client: usize) {
    cluster.sockets[client].connection().expect("it is open").set_block_reason(Some("full"));
}

#[test]
fn a_message_that_was_begun_before_the_block_is_the_last() {
    let mut cluster = Cluster::new(1);
    let client = cluster.connect(0);
    cluster.call(client, declare("q"));
    cluster.exchange(client, &method(2, quorate_amqp_wire::method::ChannelOpen::default()));
    cluster.exchange(client, &[method(1, to("", "q")), method(2, to("", "q"))].concat());
    block(&mut cluster, client);
    let contents = [1, 2].map(|channel| [header(channel, 1), body(channel, b"x")].concat());
    assert_eq!(names(&cluster.exchange(client, &contents.concat())), ["connection.blocked"]);
    assert_eq!(cluster.members[0].state.usage().messages, 1);
}

#[test]
fn a_blocked_client_without_heartbeats_is_probed() {
    let mut cluster = Cluster::new(1);
    let client = cluster.connect(0);
    cluster.call(client, ConfirmSelect::default());
    cluster.run_for(10);
    assert!(cluster.sockets[client].output.is_empty());
    block(&mut cluster, client);
    assert_eq!(names(&cluster.exchange(client, &method(1, to("", "q")))), ["connection.blocked"]);
    cluster.run_for(10);
    assert!(cluster.sockets[client].output.starts_with(&[8, 0, 0]), "a heartbeat");
}

#[test]
fn a_released_body_is_read_again_and_arrives_whole() {
    let mut cluster = Cluster::new(1);
    let client = cluster.connect(0);
    let sent = Vec::from_iter((0..1_000_000_u32).map(|at| (at % 251) as u8));
    cluster.call(client, declare("q"));
    cluster.publish(client, "q", [&sent]);
    cluster.sockets[client].is_stalled = true;
    cluster.call(client, consume("q"));
    let state = &cluster.members[0].state;
    let connection = cluster.sockets[client].connection().expect("it is open");
    let mut out = Vec::new();
    let mut reads = 0;
    for _ in 0..10 {
        connection.write(&mut out, |_| Lookup::Later);
        assert!(connection.buffered_bytes() < 1_000);
        connection.write(&mut out, |id| state.message(id).inspect(|_| reads += 1));
        connection.on_flushed();
        connection.release_body();
    }
    let received = parse(&mut out[..].into());
    assert_eq!(names(&received), ["basic.consume_ok", "basic.deliver"]);
    assert!(received[1].body() == sent && reads == 4, "{reads} reads");
}
