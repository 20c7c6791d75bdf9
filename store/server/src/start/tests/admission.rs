//! Tests that every RPC of the proto files goes through the admission check, and is implemented.

use std::time::Duration;

use axum::body::Body;
use http::{Request, Response};
use quorate_api::schema::Schema;
use tower::Service;

use super::{config, free_ports};
use crate::start::running::Node;
use quorate_etcd_host::grpc;

/// Returns all RPCs as (service, method), except those of gRPC's standard services (`grpc.*`).
pub(super) fn rpcs() -> Vec<(String, String)> {
    let methods = Schema::get().methods().iter().filter(|method| !method.service.starts_with("grpc."));
    methods.map(|method| (method.service.clone(), method.name.clone())).collect()
}

/// Returns a call with an empty message and this header.
fn call(service: &str, method: &str, header: (&str, &str)) -> Request<Body> {
    let request = Request::post(format!("http://node/{service}/{method}"));
    let request = request.header("content-type", "application/grpc").header(header.0, header.1);
    request.body(Body::from(vec![0; 5])).expect("a request")
}

/// Returns the gRPC code and text of a response.
fn status(response: &Response<Body>) -> (&str, String) {
    let header = |name| response.headers().get(name).map_or("", |value| value.to_str().expect("text"));
    (header("grpc-status"), header("grpc-message").replace("%20", " "))
}

#[test]
fn every_rpc_is_admitted_first() {
    let rpcs = rpcs();
    assert!(rpcs.len() > 30, "{rpcs:?}");
    // The other member never starts, so there is no leader: the admission check refuses every call that
    // requires one.
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(config(0, &free_ports(4), directory.path())).expect("a node");
    let group = &node.first();
    // Without the admin token, some calls would be refused even earlier.
    let token = std::fs::read_to_string(node.node.config.data_dir.join("admin.token")).expect("a token");
    for (service, method) in &rpcs {
        let mut call = call(service, method, ("hasleader", "true"));
        call.headers_mut().insert(quorate_api::metadata::ADMIN_TOKEN, token.trim().parse().expect("text"));
        let response = node.node.runtime.block_on(grpc::routes(group).call(call)).expect("infallible");
        let (code, text) = status(&response);
        assert_eq!((code, text.as_str()), ("14", "etcdserver: no leader"), "{service}/{method}");
    }
    node.shutdown();
}

/// Runs on a member that is the leader, so that every call reaches its handler.
#[test]
fn no_rpc_is_unimplemented() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(config(0, &free_ports(2), directory.path())).expect("a node");
    let group = &node.first();
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    while !group.replica.leadership.is_leader() {
        assert!(std::time::Instant::now() < deadline, "it does not lead");
        std::thread::sleep(Duration::from_millis(10));
    }
    for (service, method) in &rpcs() {
        let mut routes = grpc::routes(group);
        // Set a timeout of 300 ms, because some calls would otherwise wait for ever.
        let call = call(service, method, ("grpc-timeout", "300m"));
        let response = node.node.runtime.block_on(routes.call(call)).expect("infallible");
        let (code, text) = status(&response);
        assert_ne!(code, "12", "{service}/{method}: {text}");
    }
    node.shutdown();
}
