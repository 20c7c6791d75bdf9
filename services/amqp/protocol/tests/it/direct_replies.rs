//! Direct reply-to beside the other consumers of its channel.

use quorate_amqp_wire::Properties;
use quorate_amqp_wire::method::*;
use quorate_queues::REPLY_TO;

use crate::client::{consume, declare, deliveries, message, short, to};
use crate::cluster::Cluster;

#[test]
fn a_reply_arrives_although_the_prefetch_of_its_channel_is_used_up() {
    let (mut cluster, client) = Cluster::with_queues([declare("tasks"), declare("requests")]);
    let server = cluster.connect(0);
    cluster.call(client, BasicQos { prefetch_count: 1, global: true, ..Default::default() });
    cluster.call(client, BasicConsume { no_ack: true, ..consume(REPLY_TO) });
    cluster.publish(server, "tasks", ["held", "next"]);
    assert_eq!(deliveries(&cluster.call(client, consume("tasks"))), ["held"]);
    let asking = Properties::default().with_reply_to(&short(REPLY_TO));
    cluster.exchange(client, &message(1, to("", "requests"), &asking, b""));
    let (properties, _) = cluster.take_all(server, "requests").remove(0).content.unwrap();
    cluster.publish(server, str::from_utf8(properties.reply_to().unwrap()).unwrap(), ["reply"]);
    assert_eq!(deliveries(&cluster.received(client)), ["reply"]);
}
