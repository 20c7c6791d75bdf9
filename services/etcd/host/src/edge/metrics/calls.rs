//! The metrics that count RPCs. They have the same names as in Go's gRPC middleware.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Histogram};
use quorate_api::schema::Method;
use tonic::Code;

use crate::metrics::rpcs::{Rpc, Rpcs};
use quorate_node::metrics::family::{Family, Labels, Value};

/// Returns the RPC metrics. RPCs that were never called are left out, as in Go's middleware.
pub fn families(rpcs: &Rpcs) -> Vec<Family> {
    let each = |name, help, count: fn(&Rpc) -> &AtomicU64| {
        let called = rpcs.all().filter(|rpc| read(count(rpc)) > 0);
        let samples = called.map(|rpc| (labels(rpc.method), Value::Number(read(count(rpc))))).collect();
        Family { name, help, kind: Counter, samples }
    };
    let sum = |name, help, count: fn(&Rpc) -> &AtomicU64| {
        let sum = rpcs.all().map(|rpc| read(count(rpc))).sum();
        Family { name, help, kind: Counter, samples: vec![(Labels::new(), Value::Number(sum))] }
    };
    let handling = rpcs
        .all()
        .filter(|rpc| read(&rpc.started) > 0)
        .filter_map(|rpc| Some((labels(rpc.method), Value::Histogram(rpc.handling.clone()?))));
    let handled = rpcs.all().flat_map(|rpc| {
        let labelled = |(code, count)| {
            let mut labels = labels(rpc.method);
            labels.push(("grpc_code", name(code)));
            (labels, Value::Number(count as i64))
        };
        rpc.handled().map(labelled)
    });
    vec![
        each("grpc_server_started", "Calls begun", |rpc| &rpc.started),
        Family {
            name: "grpc_server_handled",
            help: "Calls ended, by outcome",
            kind: Counter,
            samples: handled.collect(),
        },
        Family {
            name: "grpc_server_handling_seconds",
            help: "Duration of calls, with --metrics=extensive",
            kind: Histogram,
            samples: handling.collect(),
        },
        each("grpc_server_msg_received", "Messages received", |rpc| &rpc.received.count),
        each("grpc_server_msg_sent", "Messages sent", |rpc| &rpc.sent.count),
        sum("etcd_network_client_grpc_received_bytes", "Bytes received from clients", |rpc| {
            &rpc.received.bytes
        }),
        sum("etcd_network_client_grpc_sent_bytes", "Bytes sent to clients", |rpc| &rpc.sent.bytes),
    ]
}

fn read(count: &AtomicU64) -> i64 {
    count.load(Ordering::Relaxed) as i64
}

fn labels(method: &Method) -> Labels {
    let kind = match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_stream",
        (true, false) => "client_stream",
        (true, true) => "bidi_stream",
    };
    vec![
        ("grpc_service", method.service.clone()),
        ("grpc_method", method.name.clone()),
        ("grpc_type", kind.to_owned()),
    ]
}

/// Returns the name of a status code as Go spells it.
fn name(code: Code) -> String {
    match code {
        Code::Ok => "OK".into(),
        Code::Cancelled => "Canceled".into(),
        code => format!("{code:?}"),
    }
}
