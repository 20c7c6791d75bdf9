//! HTTP/2 connections to a running member.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use http::{Request, StatusCode};
use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use tokio::net::TcpStream;

use super::{await_founding, config, free_ports};
use crate::start::running::Node;
use quorate_config::Config;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Starts a single-member cluster with this limit of concurrent streams. Returns the member and
/// its client port.
fn node(directory: &std::path::Path, max_concurrent_streams: u32) -> (Node, u16) {
    let ports = free_ports(2);
    let config = Config { max_concurrent_streams, ..config(0, &ports, directory) };
    let node = Node::start(config).expect("a node");
    await_founding([&node]);
    (node, ports[0])
}

type Ended = tokio::task::JoinHandle<Result<(), h2::Error>>;

async fn connect(port: u16) -> (SendRequest<Bytes>, Ended) {
    let socket = TcpStream::connect(("127.0.0.1", port)).await.expect("the node listens");
    let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
    (client.ready().await.expect("a connection"), tokio::spawn(connection))
}

/// Sends the first bytes of a put. Returns its future response, its stream, and the bytes still to be sent.
fn begin_put(client: &mut SendRequest<Bytes>) -> (ResponseFuture, h2::SendStream<Bytes>, Bytes) {
    let message = pb::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() }.encode_to_vec();
    let frame = Bytes::from([&[0, 0, 0, 0, message.len() as u8][..], &message].concat());
    let request = Request::post("http://node/etcdserverpb.KV/Put").header("content-type", "application/grpc");
    let (response, mut stream) =
        client.send_request(request.body(()).expect("a request"), false).expect("an open connection");
    stream.send_data(frame.slice(..3), false).expect("an open stream");
    (response, stream, frame.slice(3..))
}

async fn is_answered(response: ResponseFuture) -> bool {
    let mut body = response.await.expect("an answer").into_body();
    while let Some(data) = body.data().await {
        data.expect("the body is complete");
    }
    body.trailers().await.expect("trailers").is_some_and(|trailers| trailers["grpc-status"] == "0")
}

#[test]
fn running_calls_finish_before_the_ports_are_closed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut node, port) = node(directory.path(), 0);
    let mut ports = node.clients.take().expect("open ports");
    node.node.runtime.clone().block_on(async {
        let (mut client, ended) = connect(port).await;
        let (idle, idle_ended) = connect(port).await;
        let (response, mut stream, rest) = begin_put(&mut client);
        // Calls are sent in order, so once the next call is answered, the member has seen the put's start.
        assert_eq!(get_version(&mut client).await.expect("an answer"), StatusCode::OK);
        let closed = tokio::spawn(async move { ports.close(TIMEOUT).await });
        idle_ended.await.expect("no panic").expect("a graceful end");
        drop(idle);
        assert!(TcpStream::connect(("127.0.0.1", port)).await.is_err(), "no new connections");
        let refused = async {
            loop {
                match client.clone().ready().await {
                    Ok(_) => tokio::time::sleep(Duration::from_millis(1)).await,
                    Err(error) => return error,
                }
            }
        };
        let refused = tokio::time::timeout(TIMEOUT, refused).await.expect("no new calls");
        assert!(is_gone_away(&refused), "{refused}");

        stream.send_data(rest, true).expect("the call goes on");
        assert!(is_answered(response).await);
        ended.await.expect("no panic").expect("a graceful end");
        assert!(closed.await.expect("no panic"));
    });
    node.shutdown();
}

/// Returns true for a graceful GOAWAY. A call that fails like this was not processed, and can safely be
/// retried at another member.
fn is_gone_away(error: &h2::Error) -> bool {
    error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR)
}

async fn get_version(client: &mut SendRequest<Bytes>) -> Result<StatusCode, h2::Error> {
    let request = Request::get("http://node/version").body(()).expect("a request");
    Ok(client.send_request(request, true)?.0.await?.status())
}

/// Connects and makes a call, repeatedly until the port is closed.
async fn connect_until_refused(port: u16, connected: Arc<AtomicUsize>) {
    while let Ok(socket) = TcpStream::connect(("127.0.0.1", port)).await {
        let (client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
        let ended = tokio::spawn(connection);
        match async { get_version(&mut client.ready().await?).await }.await {
            Ok(status) => assert_eq!(status, StatusCode::OK),
            Err(error) => assert!(is_gone_away(&error), "{error}"),
        }
        ended.await.expect("no panic").expect("a graceful end");
        connected.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_connection_that_is_new_when_the_ports_are_closed_is_served() {
    let directory = tempfile::tempdir().expect("a directory");
    let clients = tokio::runtime::Runtime::new().expect("a runtime");
    for _ in 0..2 {
        let (node, port) = node(directory.path(), 0);
        let connected = Arc::new(AtomicUsize::new(0));
        let running: Vec<_> =
            (0..16).map(|_| clients.spawn(connect_until_refused(port, Arc::clone(&connected)))).collect();
        while connected.load(Ordering::Relaxed) < 100 {
            std::thread::sleep(Duration::from_millis(1));
        }
        node.shutdown();
        for client in running {
            clients.block_on(client).expect("no call failed");
        }
    }
}

#[test]
fn a_connection_has_as_many_calls_as_allowed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (node, port) = node(directory.path(), 2);
    node.node.runtime.clone().block_on(async {
        let (mut client, _ended) = connect(port).await;
        // Complete one call first. By the time of its answer, the member's HTTP/2 settings have arrived, with
        // the stream limit that is checked below.
        let (response, mut stream, rest) = begin_put(&mut client);
        stream.send_data(rest, true).expect("an open stream");
        assert!(is_answered(response).await);
        assert_eq!(client.current_max_send_streams(), 2);
    });
    node.shutdown();
}
