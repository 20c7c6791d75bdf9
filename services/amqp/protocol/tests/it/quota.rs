//! Dead letters and delayed messages in a virtual host that has reached its quota.

use quorate_amqp_wire::Properties;
use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;
use quorate_queues::limits::MIN_HEADROOM_BYTES;
use quorate_queues::{DropReason, Usage};

use crate::client::{
    bind, declare, declare_delaying, declare_with, declare_with_dead_letters, error, get, message, reject,
    short, table, to,
};
use crate::cluster::Cluster;

const MIB: usize = 1 << 20;

fn usage(cluster: &Cluster) -> Usage {
    cluster.members[0].state.usage()
}

pub fn fan_out(cluster: &mut Cluster, client: usize, properties: &Properties, body: &[u8]) {
    cluster.exchange(client, &message(1, to("amq.fanout", ""), properties, body));
}

fn assert_idle(cluster: &mut Cluster) {
    cluster.run_for(4);
    let entries = cluster.log.len();
    cluster.run_for(10);
    assert_eq!(cluster.log.len(), entries, "the leader proposes entries that can do nothing");
    cluster.check_replicas();
}

/// The queue `ballast` fills the virtual host. `q` and `other` are bound to `amq.fanout`.
pub fn full() -> (Cluster, usize) {
    fill(Cluster::new(1))
}

fn fill(cluster: Cluster) -> (Cluster, usize) {
    let (mut cluster, client) = cluster.and_queues(
        ["ballast", "other", "dead"].map(declare).into_iter().chain([declare_with_dead_letters(
            "q",
            "dead",
            &[],
        )]),
    );
    ["q", "other"].into_iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
    cluster.publish(client, "ballast", [vec![0; MIN_HEADROOM_BYTES as usize]]);
    cluster.set_quota(0);
    (cluster, client)
}

#[test]
fn dead_letters_that_multiply_stop_above_the_quota_and_end_with_their_remnants() {
    let names = ["a", "b", "c", "d", "e"];
    let rules = [
        ("x-message-ttl", I32(0)),
        ("x-dead-letter-exchange", "amq.fanout".into()),
        ("x-dead-letter-strategy", "at-most-once".into()),
    ];
    let (mut cluster, client) = Cluster::with_queues(names.map(|name| declare_with(name, rules)));
    names.into_iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
    cluster.set_quota(MIB as u64);
    cluster.send(client, &message(1, to("amq.fanout", ""), &Properties::default(), &vec![0; MIB]));
    while cluster.run_once() {
        assert!(usage(&cluster).message_bytes < MIN_HEADROOM_BYTES + 3 * MIB as u64);
    }
    assert_idle(&mut cluster);
    for _queues_and_remnants in 0..2 {
        for queue in Vec::from_iter(cluster.members[0].state.queues("", 0).map(|it| it.name)) {
            cluster.call(client, QueueDelete { queue, ..Default::default() });
        }
    }
    cluster.run_for(1);
    assert_eq!(usage(&cluster), Usage::default());
}

#[test]
fn a_virtual_host_that_is_full_of_shared_dead_letters_drains_without_loss() {
    let sources = ["a", "b", "c"];
    let expiring =
        sources.map(|name| declare_with_dead_letters(name, "dead", &[("x-message-ttl", I32(500))]));
    let (mut cluster, client) = Cluster::with_queues(expiring.into_iter().chain([declare("dead")]));
    sources.into_iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
    cluster.set_quota(8 * MIB as u64);
    (0..4).for_each(|_| fan_out(&mut cluster, client, &Properties::default(), &vec![0; 3 * MIB]));
    assert_idle(&mut cluster);
    assert!(cluster.depth(client, "dead") < 12);
    let taken: usize = (0..4).map(|_| cluster.take_all(client, "dead").len()).sum();
    cluster.run_for(1);
    assert_eq!((taken, usage(&cluster)), (12, Usage::default()));
}

#[test]
fn a_dead_letter_that_only_moves_goes_on_and_a_copy_waits_until_it_is_one() {
    let (mut cluster, client) = full();
    fan_out(&mut cluster, client, &Properties::default(), b"shared");
    cluster.publish(client, "q", ["own"]);
    for tag in [1, 2] {
        cluster.call(client, get("q"));
        cluster.call(client, reject(tag, false));
    }
    assert_idle(&mut cluster);
    assert_eq!(cluster.take_bodies(client, "dead"), ["own"]);
    assert_eq!(cluster.take_bodies(client, "other"), ["shared"]);
    cluster.run_for(1);
    assert_eq!(cluster.take_bodies(client, "dead"), ["shared"]);
}

#[test]
fn a_queue_that_expires_loses_no_dead_letters() {
    let (mut cluster, client) = full();
    let rules = [("x-message-ttl", I32(500)), ("x-expires", I32(1_500))];
    cluster.call(client, declare_with_dead_letters("delay", "dead", &rules));
    cluster.call(client, bind("delay", "amq.fanout", ""));
    fan_out(&mut cluster, client, &Properties::default(), b"shared");
    cluster.run_for(20);
    assert_eq!(cluster.depth(client, "dead"), 0);
    cluster.set_quota(MIB as u64);
    assert_eq!(cluster.take_bodies(client, "dead"), ["shared"]);
    cluster.run_for(8);
    assert_eq!(error(&cluster.call(client, get("delay"))).0, 404);
}

#[test]
fn copies_of_delayed_messages_wait_in_order_for_room_and_outlive_their_exchange() {
    assert_eq!(fate_of_stalled_copies(Cluster::new(1)), (0, 2));
    assert_eq!(fate_of_stalled_copies(Cluster::at_level_7(1)), (2, 0));
}

/// Returns how many copies have ended with their exchange, and how many wait for it.
fn fate_of_stalled_copies(cluster: Cluster) -> (u64, u64) {
    let (mut cluster, client) = fill(cluster);
    for exchange in ["kept", "deleted"] {
        cluster.call(client, declare_delaying(exchange, "fanout"));
        cluster.call(client, bind("dead", exchange, ""));
        let source = short("amq.fanout");
        let destination = short(exchange);
        cluster.call(client, ExchangeBind { source, destination, ..Default::default() });
    }
    let delayed = Properties::default().with_headers(&table([("x-delay", I32(500))]));
    [b"1", b"2"].into_iter().for_each(|body| fan_out(&mut cluster, client, &delayed, body));
    assert_idle(&mut cluster);
    assert_eq!(cluster.depth(client, "dead"), 0);
    cluster.call(client, ExchangeDelete { exchange: short("deleted"), ..Default::default() });
    cluster.check_replicas();
    cluster.set_quota(MIB as u64);
    assert_eq!(cluster.take_bodies(client, "dead"), ["1", "2"]);
    let state = &cluster.members[0].state;
    (state.dropped(DropReason::ExchangeDeleted), state.waiting_dead_letters())
}

mod long {
    use quorate_queues::limits::{HEADROOM_FRACTION, MAX_REFERENCES};

    use super::*;

    #[test]
    fn a_dead_letter_for_many_queues_waits_above_the_limit_of_references() {
        let queues = Vec::from_iter((0..1_000).map(|number| number.to_string()));
        let (mut cluster, client) = Cluster::with_queues(queues.iter().map(|name| declare(name)));
        queues.iter().for_each(|queue| _ = cluster.call(client, bind(queue, "amq.fanout", "")));
        let no_room = ("x-max-length", I32(0));
        cluster
            .call(client, declare_with("many", [no_room, ("x-dead-letter-exchange", "amq.fanout".into())]));
        cluster.call(client, declare_with_dead_letters("one", "1", &[no_room]));
        let depth = ((MAX_REFERENCES + MAX_REFERENCES / HEADROOM_FRACTION) / 1_000) as u32;
        (0..depth).for_each(|_| fan_out(&mut cluster, client, &Properties::default(), b""));
        ["many", "one"].into_iter().for_each(|queue| cluster.publish(client, queue, ["m"]));
        assert_idle(&mut cluster);
        assert_eq!(["0", "1"].map(|queue| cluster.depth(client, queue)), [depth, depth + 1]);
        cluster.call(client, QueuePurge { queue: short("2"), ..Default::default() });
        assert_eq!(cluster.depth(client, "0"), depth + 1);
    }
}
