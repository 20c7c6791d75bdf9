//! Metrics of the traffic with each peer. They have the same names as etcd's metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Gauge, Histogram};
use quorate_protocol::NodeId;

use crate::node::NodeContext;
use crate::node::metrics::family::{Family, Labels, Value};
use crate::node::peers::link::Link;
use crate::node::peers::traffic::Traffic;

/// Returns the peer metrics. A member without peers has none, as in etcd.
pub fn families(node: &NodeContext) -> Vec<Family> {
    let links = node.peers.links();
    if links.is_empty() {
        return Vec::new();
    }
    let id = |id: u64| format!("{id:x}");
    let both = |peer: NodeId| vec![("Local", id(node.identity.member)), ("Remote", id(peer.0))];
    let one = |label| move |peer: NodeId| vec![(label, id(peer.0))];
    let each = |labels: &dyn Fn(NodeId) -> Labels, value: &dyn Fn(&Link) -> Value| {
        links.iter().map(|(peer, link): &(NodeId, Arc<Link>)| (labels(*peer), value(link))).collect()
    };
    let counter = |name, help, labels: &dyn Fn(NodeId) -> Labels, count: fn(&Traffic) -> &AtomicU64| {
        let read = |link: &Link| Value::Number(count(&link.traffic).load(Ordering::Relaxed) as i64);
        Family { name, help, kind: Counter, samples: each(labels, &read) }
    };
    let is_active = |peer| Value::Number(node.peers.is_connected(peer).into());
    vec![
        counter("etcd_network_peer_sent_bytes", "Bytes sent to a peer", &one("To"), |of| &of.sent_bytes),
        counter("etcd_network_peer_received_bytes", "Bytes received from a peer", &one("From"), |of| {
            &of.received_bytes
        }),
        counter(
            "etcd_network_peer_sent_failures",
            "Messages to a peer that were dropped",
            &one("To"),
            |of| &of.dropped,
        ),
        counter("etcd_network_disconnected_peers", "Connections to a peer that ended", &both, |of| {
            &of.disconnects
        }),
        Family {
            name: "etcd_network_active_peers",
            help: "Whether a peer is connected and answers",
            kind: Gauge,
            samples: links.iter().map(|(peer, _)| (both(*peer), is_active(*peer))).collect(),
        },
        Family {
            name: "etcd_network_peer_round_trip_time_seconds",
            help: "Time until a peer has answered a ping",
            kind: Histogram,
            samples: each(&one("To"), &|link| Value::Histogram(link.traffic.round_trip.clone())),
        },
    ]
}
