//! Dead letters that wait when their queue is purged or deleted.

use quorate_amqp_wire::Properties;
use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;
use quorate_queues::limits::ENTRY_WORK;
use quorate_queues::{DropReason, Usage};

use crate::client::{
    bind, consume, declare, declare_with_dead_letters, get, message, method, names, properties, reject, to,
};
use crate::cluster::Cluster;
use crate::expiry::end_feed;
use crate::quota::{fan_out, full};

/// Returns the name and the number of letters of each remnant.
fn remnants(cluster: &Cluster) -> Vec<(String, u64)> {
    cluster.check_replicas();
    let all = cluster.members[0].state.queues("", 0).filter(|it| it.name.starts_with("amq.dead-letters."));
    all.map(|it| (it.name.to_string(), it.unacknowledged)).collect()
}

#[test]
fn a_letter_that_waits_for_room_outlives_every_end_of_its_queue() {
    for end in ["exclusive", "auto-delete", "delete", "purge"] {
        for is_in_line in [false, true] {
            let (mut cluster, client) = full();
            let owner = cluster.connect(0);
            let request = declare_with_dead_letters("own", "dead", &[]);
            let [exclusive, auto_delete] = ["exclusive", "auto-delete"].map(|it| it == end);
            cluster.call(owner, QueueDeclare { exclusive, auto_delete, ..request });
            cluster.call(owner, bind("own", "amq.fanout", ""));
            cluster.call(owner, consume("own"));
            fan_out(&mut cluster, client, &Properties::default(), b"shared");
            cluster.send(owner, &method(1, reject(1, false)));
            if !is_in_line {
                cluster.settle();
            }
            let ending = match end {
                "delete" => method(1, QueueDelete::default()),
                "purge" => method(1, QueuePurge::default()),
                _ => method(0, ConnectionClose::default()),
            };
            cluster.exchange(owner, &ending);
            cluster.run_for(4);
            let found = remnants(&cluster);
            assert!(matches!(&found[..], [(name, 1)] if name.ends_with(".own")), "{end}: {found:?}");
            cluster.set_quota(1 << 20);
            assert_eq!(cluster.take_bodies(client, "dead"), ["shared"], "{end}");
            assert_eq!(remnants(&cluster), []);
        }
    }
}

#[test]
fn a_letter_at_least_once_waits_in_a_remnant_that_takes_no_messages() {
    let rules = [("x-message-ttl", I32(0)), ("x-dead-letter-strategy", "at-least-once".into())];
    let (mut cluster, client) = Cluster::with_queues([declare_with_dead_letters("q", "dead", &rules)]);
    cluster.publish(client, "q", ["1", "2"]);
    cluster.call(client, QueueDelete::default());
    cluster.run_for(10);
    let [(name, 2)] = &remnants(&cluster)[..] else { panic!("{:?}", remnants(&cluster)) };
    cluster.call(client, ConfirmSelect::default());
    let refused = cluster.exchange(client, &message(1, to("", name), &Properties::default(), b"m"));
    assert_eq!(names(&refused), ["basic.nack"]);
    cluster.call(client, declare("dead"));
    cluster.run_for(20);
    assert_eq!(cluster.take_bodies(client, "dead"), ["1", "2"]);
    cluster.run_for(1);
    assert_eq!((remnants(&cluster), cluster.members[0].state.usage()), (vec![], Usage::default()));
}

#[test]
fn the_rest_of_a_mass_expiry_is_dead_lettered_when_its_queue_ends() {
    let count = 2 * ENTRY_WORK + 100;
    let rules = [("x-dead-letter-strategy", "at-most-once".into())];
    let request = QueueDeclare { exclusive: true, ..declare_with_dead_letters("q", "absent", &rules) };
    let (mut cluster, client) = Cluster::with_queues([request]);
    cluster.publish(client, "q", ["head"]);
    cluster.exchange(client, &message(1, to("", "q"), &properties(None, Some("500")), b"").repeat(count));
    cluster.run_for(2);
    cluster.send(client, &method(1, BasicGet { no_ack: true, ..get("q") }));
    cluster.serve(client);
    cluster.propose(0);
    end_feed(&mut cluster);
    cluster.run_once();
    let state = &cluster.members[0].state;
    assert_eq!((state.census().queues, state.dead_lettered(DropReason::Expired)), (0, count as u64));
}
