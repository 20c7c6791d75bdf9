//! What clients see when members fail.

use quorate_amqp_wire::method::*;
use quorate_queues::Usage;

use crate::client::{consume, declare, deliveries, error, get, message, method, names, parse, to};
use crate::cluster::{Cluster, FEED_TIMEOUT_TICKS, REPEAT_TICKS};

/// Returns three members, of which 0 leads. A client of member 1 has the exclusive queue `own`, and holds the
/// message `held` of the queue `q`.
fn start() -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    let client = cluster.connect(1);
    cluster.call(client, QueueDeclare { exclusive: true, ..declare("own") });
    cluster.call(client, declare("q"));
    cluster.publish(client, "q", ["held", "ready"]);
    cluster.call(client, get("q"));
    (cluster, client)
}

fn assert_released(cluster: &mut Cluster) {
    let other = cluster.connect(2);
    assert_eq!(deliveries(&cluster.call(other, consume("q"))), ["held*", "ready"]);
    assert_eq!(error(&cluster.call(other, get("own"))).0, 404);
    cluster.check_replicas();
}

#[test]
fn the_death_of_the_leader_is_only_a_pause() {
    for is_committed in [false, true] {
        let (mut cluster, client) = start();
        cluster.call(client, ConfirmSelect::default());
        cluster.send(client, &message(1, to("", "q"), &Default::default(), b"once"));
        cluster.serve(client);
        cluster.propose(1);
        cluster.proposals.retain(|_| is_committed);
        cluster.kill(0);
        cluster.elect(2);
        assert_eq!(names(&cluster.received(client)), ["basic.ack"]);
        assert_eq!(cluster.call(client, BasicAck { delivery_tag: 1, multiple: false }), []);
        assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["ready", "once"]);
    }
}

#[test]
fn a_lost_proposal_is_repeated_without_a_change_of_leader() {
    let (mut cluster, client) = start();
    cluster.send(client, &method(1, get("q")));
    cluster.serve(client);
    cluster.propose(1);
    cluster.proposals.clear();
    assert_eq!(cluster.received(client), []);
    cluster.run_for(REPEAT_TICKS);
    assert_eq!(names(&cluster.received(client)), ["basic.get_ok"]);
}

#[test]
fn the_feed_of_a_dead_member_ends_and_a_new_leader_counts_anew() {
    let (mut cluster, _) = start();
    cluster.kill(1);
    cluster.run_for(FEED_TIMEOUT_TICKS - 1);
    cluster.elect(2);
    cluster.settle();
    cluster.run_for(FEED_TIMEOUT_TICKS - 1);
    assert_eq!(cluster.members[0].state.feeds().open().count(), 3);
    cluster.run_for(1);
    assert_released(&mut cluster);
}

#[test]
fn a_member_that_restarts_ends_its_own_feed() {
    let (mut cluster, _) = start();
    cluster.restart(1, &Default::default());
    cluster.settle();
    assert_released(&mut cluster);
    let client = cluster.connect(1);
    assert_eq!(cluster.depth(client, "q"), 2);
}

#[test]
fn a_member_that_was_not_heard_closes_its_connections_and_its_late_commands_do_nothing() {
    let (mut cluster, client) = start();
    (0..FEED_TIMEOUT_TICKS).for_each(|_| cluster.tick(|member| member != 1));
    assert_eq!(error(&cluster.call(client, BasicAck { delivery_tag: 1, multiple: false })).0, 320);
    assert_released(&mut cluster);
}

#[test]
fn a_delivery_whose_message_has_gone_with_the_feed_closes_the_connection() {
    let (mut cluster, client) = start();
    cluster.sockets[client].is_stalled = true;
    cluster.call(client, BasicGet { no_ack: true, ..get("q") });
    cluster.call(client, declare("q"));
    (0..FEED_TIMEOUT_TICKS).for_each(|_| cluster.tick(|member| member != 1));
    cluster.sockets[client].is_stalled = false;
    let end = cluster.proposals.pop().unwrap();
    cluster.commit(quorate_protocol::EntryKind::Command, end);
    // The connection writes before it hears of the end.
    cluster.apply_next(1);
    cluster.serve(client);
    assert_eq!(error(&parse(&mut cluster.sockets[client].output)).0, 320);
}

#[test]
fn everything_confirmed_survives_the_restart_of_all_members() {
    let (mut cluster, client) = start();
    cluster.call(client, QueueDeclare { auto_delete: true, ..declare("temporary") });
    cluster.call(client, consume("temporary"));
    cluster.publish(client, "temporary", ["kept"]);
    for member in 0..3 {
        let checkpoint = cluster.members[member].checkpoint();
        cluster.restart(member, &checkpoint);
    }
    cluster.elect(1);
    cluster.settle();
    assert_eq!(
        cluster.members[0].state.usage(),
        Usage { messages: 3, message_bytes: 30, references: 3, backlog_bytes: 0 }
    );
    assert_released(&mut cluster);
}
