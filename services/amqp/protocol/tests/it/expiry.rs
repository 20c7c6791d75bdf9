//! How time reaches a virtual host. What RabbitMQ does at a deadline is in the differential tests.

use quorate_amqp_wire::Method;
use quorate_amqp_wire::Value::{self, I32};
use quorate_amqp_wire::method::*;
use quorate_group::Replicated;
use quorate_protocol::EntryKind;
use quorate_protocol::codec::Writer;
use quorate_queues::limits::ENTRY_WORK;
use quorate_queues::{DropReason, Entry};

use crate::client::{
    ack, consume, declare, declare_with, deliveries, error, get, message, names, properties, reject, table,
    to,
};
use crate::cluster::{Cluster, START_MS, TICK_MS};

/// Two ticks.
const TTL: (&str, Value) = ("x-message-ttl", I32(2 * TICK_MS as i32));

fn expired(cluster: &Cluster) -> u64 {
    cluster.members[cluster.leader].state.dropped(DropReason::Expired)
}

pub fn end_feed(cluster: &mut Cluster) {
    let feed = cluster.members[0].state.feeds().open().next().unwrap();
    cluster.proposals.push(Writer::whole(&Entry::Feed(quorate_feed::Entry::End { feed })));
}

/// Lets time pass without serving sockets, and so without opening a feed.
pub fn tick_alone(cluster: &mut Cluster) {
    cluster.tick(|_| true);
    while let Some(proposal) = cluster.proposals.pop() {
        cluster.commit(EntryKind::Command, proposal);
        cluster.apply_next(0);
    }
}

#[test]
fn only_deadlines_keep_a_group_without_connections_active() {
    let (mut cluster, client) = Cluster::with_queues([
        declare_with("q", [TTL]),
        declare_with("unused", [("x-expires", I32(2_000))]),
        declare("plain"),
    ]);
    ["q", "plain"].into_iter().for_each(|queue| cluster.publish(client, queue, ["m"]));
    end_feed(&mut cluster);
    let activity = [(); 6].map(|()| {
        tick_alone(&mut cluster);
        (cluster.is_active(), expired(&cluster))
    });
    assert_eq!(activity, [(true, 0), (true, 1), (true, 1), (false, 1), (false, 1), (false, 1)]);
}

#[test]
fn a_message_behind_the_head_expires_although_its_group_has_no_connections() {
    let (mut cluster, client) = Cluster::with_queues([declare("q")]);
    cluster.publish(client, "q", ["head"]);
    cluster.exchange(client, &message(1, to("", "q"), &properties(None, Some("1000")), b"expired"));
    end_feed(&mut cluster);
    (0..5).for_each(|_| tick_alone(&mut cluster));
    assert!(!cluster.is_active());
    cluster.abandon_feed(0);
    let client = cluster.connect(0);
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["head"]);
}

#[test]
fn waiting_for_a_deadline_takes_no_entries_and_leaves_no_keys() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [("x-message-ttl", I32(60_000))])]);
    let entries = cluster.log.len();
    let keys = cluster.members[0].state.store().key_count();
    cluster.publish(client, "q", ["a", "b"]);
    cluster.run_for(200);
    // The publishes, their time of arrival, the start of the queue's timer, and its end.
    assert_eq!((cluster.log.len(), expired(&cluster)), (entries + 4, 2));
    assert_eq!(cluster.members[0].state.store().key_count(), keys);
}

#[test]
fn a_slow_entry_does_not_give_its_old_time_to_later_messages() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [TTL])]);
    cluster.publish(client, "q", ["early"]);
    cluster.tick(|_| true);
    let slow = std::mem::take(&mut cluster.proposals);
    cluster.run_for(10);
    cluster.publish(client, "q", ["late"]);
    cluster.proposals.extend(slow);
    cluster.settle();
    cluster.run_for(1);
    assert_eq!(cluster.take_bodies(client, "q"), ["late"]);
}

#[test]
fn a_wrong_clock_is_forgotten_and_an_unknown_one_starts_nothing() {
    for wrong_ms in [0, 2 * START_MS] {
        let (mut cluster, client) = Cluster::with_queues([declare_with("q", [TTL])]);
        cluster.wall_ms = wrong_ms;
        cluster.publish(client, "q", ["first"]);
        cluster.run_for(5);
        assert_eq!(expired(&cluster), u64::from(wrong_ms != 0));
        cluster.wall_ms = START_MS;
        cluster.publish(client, "q", ["second"]);
        cluster.run_for(1);
        assert_eq!(expired(&cluster), u64::from(wrong_ms != 0));
        cluster.run_for(1);
        assert_eq!(expired(&cluster), 2);
    }
}

#[test]
fn deadlines_survive_a_restart_and_a_new_leader() {
    let mut cluster = Cluster::new(2);
    let client = cluster.connect(0);
    cluster.call(client, declare_with("q", [TTL]));
    cluster.publish(client, "q", ["m"]);
    cluster.run_for(1);
    let checkpoint = cluster.members[1].checkpoint();
    cluster.restart(1, &checkpoint);
    cluster.kill(0);
    cluster.elect(1);
    cluster.settle();
    assert_eq!(expired(&cluster), 0);
    cluster.run_for(1);
    assert_eq!(expired(&cluster), 1);
}

#[test]
fn a_mass_expiry_takes_steps_and_neither_delivers_its_messages_nor_delays_other_queues() {
    let count = 6 * ENTRY_WORK as u64;
    let (mut cluster, client) = Cluster::with_queues([declare("q"), declare_with("other", [TTL])]);
    let expiring = message(1, to("", "q"), &properties(None, Some("500")), b"");
    cluster.publish(client, "q", ["first"]);
    cluster.exchange(client, &expiring.repeat(count as usize));
    cluster.publish(client, "q", ["last"]);
    cluster.publish(client, "other", ["m"]);
    cluster.run_for(2);
    assert_eq!(deliveries(&cluster.call(client, consume("q"))), ["first"]);
    assert!((1..count / 2).contains(&expired(&cluster)));
    cluster.check_replicas();
    cluster.run_for(1);
    assert_eq!(cluster.depth(client, "other"), 0);
    assert!(expired(&cluster) < count);
    cluster.run_for(3);
    assert_eq!((deliveries(&cluster.received(client)), expired(&cluster)), (vec!["last".into()], count + 1));
}

#[test]
fn a_delivery_that_is_held_too_long_closes_its_channel() {
    let timeout = |ms| [("x-consumer-timeout", I32(ms))];
    let own = BasicConsume { arguments: table(timeout(1_000)), ..consume("q") };
    for (queue_ms, request) in
        [(1_000, Method::from(get("q"))), (1_000, consume("q").into()), (9_000, own.into())]
    {
        let (mut cluster, client) = Cluster::with_queues([declare_with("q", timeout(queue_ms))]);
        cluster.publish(client, "q", ["m"]);
        cluster.call(client, request);
        cluster.run_for(2);
        cluster.check_replicas();
        assert_eq!(cluster.received(client), []);
        cluster.run_for(1);
        assert!(error(&cluster.received(client)).1.contains("timed out. Timeout value used: 1000 ms"));
        let other = cluster.connect(0);
        assert_eq!(deliveries(&cluster.call(other, consume("q"))), ["m*"]);
        // Each delivery has its own time, which ends with its settlement.
        cluster.run_for(2);
        assert_eq!(names(&cluster.call(other, reject(1, true))), ["basic.deliver"]);
        cluster.run_for(2);
        cluster.call(other, ack(2));
        cluster.run_for(30);
        assert_eq!(names(&cluster.call(other, get("q"))), ["basic.get_empty"]);
    }
}

#[test]
fn an_outage_counts_neither_as_disuse_of_a_queue_nor_against_a_consumer() {
    let (mut cluster, client) = Cluster::with_queues([
        declare_with("unused", [("x-expires", I32(2_000))]),
        declare_with("q", [("x-consumer-timeout", I32(2_000))]),
    ]);
    cluster.publish(client, "q", ["m"]);
    cluster.call(client, get("q"));
    cluster.run_for(2);
    // The new leader learns the time only later, and its first entry is lost.
    cluster.wall_ms = 0;
    cluster.elect(0);
    cluster.run_for(1);
    cluster.wall_ms = START_MS + 60_000;
    cluster.tick(|_| true);
    let lost = std::mem::take(&mut cluster.proposals);
    cluster.step(0, quorate_group::machine::Input::Dropped(lost));
    cluster.run_for(3);
    cluster.check_replicas();
    assert_eq!((cluster.members[0].state.census().queues, cluster.received(client)), (2, vec![]));
    cluster.run_for(1);
    assert_eq!((cluster.members[0].state.census().queues, error(&cluster.received(client)).0), (1, 406));
}
