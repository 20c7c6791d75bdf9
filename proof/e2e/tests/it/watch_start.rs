//! Tests of the moment at which a watch takes effect. Some client libraries return from `watch` as soon as
//! they have the response headers, and their users then expect to see every later write.

use ::etcd_client::Client;
use quorate_api::rpc::{Outgoing, Untyped};
use quorate_harness::TIMEOUT;
use quorate_harness::etcd::{self, Etcd};
use tokio::time::timeout;
use tonic::codegen::tokio_stream::pending;
use tonic::transport::Endpoint;

use crate::common::start;

/// Opens a watch and writes at once, without waiting for the confirmation that the watcher exists.
async fn watch_and_write(endpoint: String, key: String) {
    let mut client = Client::connect([endpoint], None).await.expect("a client");
    for round in 0..100 {
        let mut watch = client.watch(key.as_str(), None).await.expect("a watch");
        let put = client.put(key.as_str(), "", None).await.expect("a put");
        let created = timeout(TIMEOUT, watch.message()).await.expect("in time").expect("no error");
        let created = created.expect("a response");
        assert!(created.created());
        let watches_after = created.header().expect("a header").revision();
        let written_at = put.header().expect("a header").revision();
        assert!(watches_after < written_at, "the watch of round {round} has missed the write");
    }
}

/// A client may wait for the response headers before it sends its first request. With etcd such a client
/// would hang, but earlier releases of Quorate serve it, so this release must, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_may_wait_for_the_headers_before_its_first_request() {
    let cluster = start(1);
    let channel = Endpoint::from_shared(cluster.endpoint(0)).expect("an endpoint").connect().await;
    let mut grpc = tonic::client::Grpc::new(channel.expect("a connection"));
    grpc.ready().await.expect("a connection");
    let path = "/etcdserverpb.Watch/Watch".parse().expect("a path");
    let headers = grpc.streaming(tonic::Request::new(pending::<Outgoing>()), path, Untyped);
    timeout(TIMEOUT, headers).await.expect("in time").expect("a stream");
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_watch_sees_every_write_after_its_headers_as_in_etcd() {
        let ours = start(1);
        let genuine: Vec<Etcd> = etcd::find().iter().map(|binary| Etcd::start(binary)).collect();
        for endpoint in genuine.iter().map(Etcd::endpoint).chain([ours.endpoint(0)]) {
            let clients = (0..8).map(|key| tokio::spawn(watch_and_write(endpoint.clone(), key.to_string())));
            for client in clients.collect::<Vec<_>>() {
                client.await.expect("no write is missed");
            }
        }
    }
}
