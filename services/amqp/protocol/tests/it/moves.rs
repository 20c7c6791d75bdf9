//! An operator's move of messages between queues.

use quorate_amqp_wire::Value::I32;
use quorate_queues::{Action, DropReason};

use crate::client::{consume, declare, declare_with, deliveries, message, properties, short, to};
use crate::cluster::Cluster;

fn move_all(cluster: &mut Cluster, to: &str) -> Result<u32, String> {
    cluster.operate(Action::Move { channel: 1, from: short("source"), to: short(to), count: 1_000 })?;
    cluster.check_replicas();
    Ok(cluster.moved.take().expect("an answer"))
}

#[test]
fn a_move_takes_only_what_the_target_keeps_and_leaves_the_rest_unchanged() {
    for overflow in ["drop-head", "reject-publish", "reject-publish-dlx"] {
        for limit in ["x-max-length", "x-max-length-bytes"] {
            let (mut cluster, client) = Cluster::with_queues([
                declare_with("source", [("x-delivery-limit", I32(0))]),
                declare_with("target", [(limit, I32(3)), ("x-overflow", overflow.into())]),
                declare_with("instant", [("x-message-ttl", I32(0))]),
            ]);
            cluster.publish(client, "target", ["0"]);
            cluster.publish(client, "source", ["1", "2", "3", "4"]);
            assert_eq!(move_all(&mut cluster, "target"), Ok(2));
            for (target, why) in [("target", "is full"), ("instant", "TTL is 0"), ("absent", "no queue")] {
                let refusal = move_all(&mut cluster, target).unwrap_err();
                assert!(refusal.contains(why), "{refusal}");
            }
            assert_eq!(cluster.take_bodies(client, "target"), ["0", "1", "2"]);
            assert_eq!(deliveries(&cluster.call(client, consume("source"))), ["3", "4"]);
            assert_eq!(DropReason::ALL.map(|it| cluster.members[0].state.dropped(it)), [0; 10]);
        }
    }
}

#[test]
fn consumers_make_room_and_an_expired_message_is_not_revived() {
    let (mut cluster, client) =
        Cluster::with_queues([declare("source"), declare_with("target", [("x-max-length", I32(1))])]);
    cluster.call(client, consume("target"));
    cluster.exchange(client, &message(1, to("", "source"), &properties(None, Some("100")), b"expired"));
    cluster.publish(client, "source", ["1", "2", "3"]);
    cluster.wall_ms += 100;
    assert_eq!(move_all(&mut cluster, "target"), Ok(3));
    assert_eq!(deliveries(&cluster.received(client)), ["1", "2", "3"]);
}
