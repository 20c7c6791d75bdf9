//! Tests of `Batch`, in which a connection's thread collects KV calls. The tests use no socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Request};
use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use tokio::sync::Notify;
use tonic::Status;
use tower::Service;

use super::{config, free_ports, wait_until};
use crate::start::running::Node;
use quorate_etcd_host::edge::batch::{Batch, CallContext, Method, PREFIX_BYTES, Reply, Rope};
use quorate_etcd_host::grpc;
use quorate_etcd_host::keyspace::KeyspaceReplica;

const TIMEOUT: Duration = Duration::from_secs(20);

type CallResult = Result<Bytes, Status>;

/// A `Reply` that sends a call's answer to the test, together with the call's number.
struct Reported {
    number: usize,
    answers: mpsc::Sender<(usize, CallResult)>,
    cancelled: Arc<AtomicBool>,
    congested: Arc<AtomicBool>,
}

impl Reply for Reported {
    fn is_cancelled(&mut self) -> bool {
        self.cancelled.load(Ordering::SeqCst)
    }

    fn is_congested(&self) -> bool {
        self.congested.load(Ordering::SeqCst)
    }

    fn send(self, answer: Result<Rope, Status>) {
        self.answers.send((self.number, answer.map(Bytes::from))).expect("the test waits");
    }
}

struct Client {
    batch: Batch<Reported>,
    sender: mpsc::Sender<(usize, CallResult)>,
    answers: mpsc::Receiver<(usize, CallResult)>,
    cancelled: Arc<AtomicBool>,
    congested: Arc<AtomicBool>,
}

impl Client {
    fn new(group: &Arc<KeyspaceReplica>) -> Client {
        let (sender, answers) = mpsc::channel();
        let batch = Batch::new(Arc::clone(group), &Arc::new(Notify::new()));
        Client { batch, sender, answers, cancelled: Arc::default(), congested: Arc::default() }
    }

    fn call(&mut self, number: usize, method: Method, headers: &HeaderMap, message: Bytes) {
        let reply = Reported {
            number,
            answers: self.sender.clone(),
            cancelled: Arc::clone(&self.cancelled),
            congested: Arc::clone(&self.congested),
        };
        let context = CallContext { headers, extensions: &http::Extensions::new() };
        assert!(self.batch.call(method, context, message, reply).is_none(), "the message is well-formed");
    }

    /// Runs the batch until a call is answered. Returns the call's number and its answer.
    fn answer(&mut self) -> (usize, CallResult) {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            self.batch.run();
            self.batch.sweep(tokio::time::Instant::now());
            if let Ok(answer) = self.answers.recv_timeout(Duration::from_millis(1)) {
                return answer;
            }
        }
        panic!("no answer");
    }
}

/// Starts one member of a cluster with this many members. The others never start.
fn node(directory: &std::path::Path, members: usize) -> Node {
    let node = Node::start(config(0, &free_ports(2 * members), directory)).expect("a node");
    assert!(members > 1 || node.wait_ready(TIMEOUT));
    node
}

fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.to_owned().into(), range_end: end.to_owned().into(), ..Default::default() }
}

fn put(key: &str, value_bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: vec![7; value_bytes].into(), ..Default::default() }
}

fn txn(success: Vec<pb::request_op::Request>) -> pb::TxnRequest {
    let success = success.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// Returns requests of every kind, valid and invalid. They are independent: no request affects the answer to
/// another, except for the revisions in that answer.
fn requests() -> Vec<(Method, Bytes)> {
    use pb::request_op::Request::{RequestPut, RequestRange};
    let ranges = [
        range("a", ""),
        range("a", "z"),
        range("", ""),
        range("missing", ""),
        pb::RangeRequest { serializable: true, ..range("a", "") },
        pb::RangeRequest { revision: 1 << 40, ..range("a", "") },
        pb::RangeRequest { count_only: true, ..range("a", "\0") },
        pb::RangeRequest { sort_order: 77, ..range("a", "") },
    ];
    let puts = [put("a", 10), put("", 1), put("a", 1_900_000), pb::PutRequest { lease: 77, ..put("a", 1) }];
    let deletions =
        ["missing", ""].map(|key| pb::DeleteRangeRequest { key: key.into(), ..Default::default() });
    let txns = [
        txn(vec![RequestRange(range("a", ""))]),
        txn(vec![RequestPut(put("a", 10)), RequestRange(range("a", ""))]),
        txn(vec![RequestPut(put("a", 1)), RequestPut(put("a", 1))]),
        txn(vec![RequestRange(range("a", "")); 129]),
        txn(Vec::new()),
    ];
    let ranges = ranges.iter().map(|request| (Method::Range, request.encode_to_vec()));
    let puts = puts.iter().map(|request| (Method::Put, request.encode_to_vec()));
    let deletions = deletions.iter().map(|request| (Method::DeleteRange, request.encode_to_vec()));
    let txns = txns.iter().map(|request| (Method::Txn, request.encode_to_vec()));
    let all = ranges.chain(puts).chain(deletions).chain(txns);
    all.map(|(method, message)| (method, message.into())).collect()
}

/// Formats an answer as text, without revisions and versions.
fn text(method: Method, answer: &CallResult) -> String {
    let message = match answer {
        Ok(message) => message,
        Err(status) => return format!("{:?}: {}", status.code(), status.message()),
    };
    assert_eq!(message[0], 0, "it is not compressed");
    let message = &message[PREFIX_BYTES..];
    let text = match method {
        Method::Range => format!("{:?}", pb::RangeResponse::decode(message)),
        Method::Put => format!("{:?}", pb::PutResponse::decode(message)),
        Method::DeleteRange => format!("{:?}", pb::DeleteRangeResponse::decode(message)),
        Method::Txn => format!("{:?}", pb::TxnResponse::decode(message)),
    };
    let mut parts = text.split("ision: ").flat_map(|part| part.split("version: "));
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        text + "_" + part.trim_start_matches(|letter: char| letter.is_ascii_digit())
    })
}

/// Returns the answer of the regular gRPC handlers to a request, for comparison with the batch's.
async fn served(group: &Arc<KeyspaceReplica>, method: Method, message: &Bytes) -> CallResult {
    let mut body = vec![0];
    body.extend((message.len() as u32).to_be_bytes());
    body.extend_from_slice(message);
    let request = Request::post(format!("http://node/etcdserverpb.KV/{method:?}"));
    let request =
        request.header("content-type", "application/grpc").body(Body::from(body)).expect("a request");
    let mut routes = grpc::routes(group);
    let response = routes.call(request).await.expect("infallible");
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status),
        None => Ok(axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body")),
    }
}

#[test]
fn answers_are_those_of_the_services() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), 1);
    let group = &node.first();
    let mut client = Client::new(group);
    // Complete one put first, so that all reads below see it, in whatever order they run.
    client.call(0, Method::Put, &HeaderMap::new(), put("a", 10).encode_to_vec().into());
    assert!(client.answer().1.is_ok());
    let requests = requests();
    for (number, (method, message)) in requests.iter().enumerate() {
        client.call(number, *method, &HeaderMap::new(), message.clone());
    }
    let (mut good, mut bad) = (0, 0);
    for _ in &requests {
        let (number, answer) = client.answer();
        let (method, message) = &requests[number];
        let wanted = node.node.runtime.block_on(served(group, *method, message));
        assert_eq!(text(*method, &answer), text(*method, &wanted), "request {number}, {method:?}");
        *if answer.is_ok() { &mut good } else { &mut bad } += 1;
    }
    assert!(good >= 8 && bad >= 8, "{good} succeeded, {bad} failed");
    assert!(!client.batch.is_waiting());
    drop(client);
    node.shutdown();
}

#[test]
fn all_reads_of_a_batch_share_one_confirmation() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), 1);
    let group = &node.first();
    let mut client = Client::new(group);
    let before = group.replica.reads.next();
    for number in 0..500 {
        client.call(number, Method::Range, &HeaderMap::new(), range("a", "").encode_to_vec().into());
    }
    let mut numbers: Vec<usize> = (0..500).map(|_| client.answer()).map(|(number, _)| number).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..500).collect::<Vec<_>>(), "each is answered once");
    assert!(group.replica.reads.next() - before < 5, "{} confirmations", group.replica.reads.next() - before);
    drop(client);
    node.shutdown();
}

#[test]
fn a_client_that_does_not_read_is_answered_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), 1);
    let mut client = Client::new(&node.first());
    client.congested.store(true, Ordering::SeqCst);
    client.call(0, Method::Range, &HeaderMap::new(), range("a", "").encode_to_vec().into());
    let until = Instant::now() + Duration::from_millis(200);
    while Instant::now() < until {
        client.batch.run();
        assert!(client.answers.recv_timeout(Duration::from_millis(5)).is_err());
    }
    client.congested.store(false, Ordering::SeqCst);
    assert!(client.answer().1.is_ok());
    drop(client);
    node.shutdown();
}

#[test]
fn deadlines_and_cancellation_end_waiting() {
    let directory = tempfile::tempdir().expect("a directory");
    // There is no leader, so a call is answered only when it times out.
    let node = node(directory.path(), 2);
    let group = &node.first();
    let mut client = Client::new(group);
    let calls = [(Method::Range, range("a", "").encode_to_vec()), (Method::Put, put("a", 1).encode_to_vec())];
    let hurried =
        HeaderMap::from_iter([(http::HeaderName::from_static("grpc-timeout"), "50m".parse().expect("text"))]);
    for (number, (method, message)) in calls.iter().enumerate() {
        client.call(number, *method, &hurried, message.clone().into());
    }
    for _ in &calls {
        let status = client.answer().1.expect_err("there is no leader");
        assert_eq!(
            (status.code(), status.message()),
            (tonic::Code::DeadlineExceeded, "context deadline exceeded")
        );
    }
    assert!(!client.batch.is_waiting());

    for (number, (method, message)) in calls.iter().enumerate() {
        client.call(number, *method, &HeaderMap::new(), message.clone().into());
    }
    client.batch.run();
    assert!(client.batch.is_waiting());
    client.cancelled.store(true, Ordering::SeqCst);
    client.batch.sweep(tokio::time::Instant::now());
    assert!(!client.batch.is_waiting() && client.answers.try_recv().is_err());
    // The only proposal that may still be pending is the member's announcement of its name and URLs.
    assert!(group.node.metrics.pending.get() <= 1);
    drop(client);
    node.shutdown();
}

#[test]
fn a_long_read_does_not_stop_the_log() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), 1);
    let group = &node.first();
    let mut client = Client::new(group);
    wait_until("the level rises", || node.node.level.get() == node.cluster.levels().max);
    let reading = group.state.read();
    for number in 0..3 {
        let committed = group.replica.committed.load(Ordering::Relaxed);
        client.call(number, Method::Put, &HeaderMap::new(), put("a", 1).encode_to_vec().into());
        client.batch.run();
        wait_until("the put is committed", || group.replica.committed.load(Ordering::Relaxed) > committed);
    }
    drop(reading);
    assert!((0..3).all(|_| client.answer().1.is_ok()));
    drop(client);
    node.shutdown();
}

#[test]
fn writes_wait_for_a_checkpoint_that_is_behind() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path(), 1);
    let group = &node.first();
    let mut client = Client::new(group);
    let message: Bytes = put("a", 1).encode_to_vec().into();
    // The test fakes the number of unsaved bytes, but any applied entry or checkpoint would overwrite that
    // number. So wait until the entries that raise the cluster's level are applied, and then block
    // checkpoints.
    wait_until("the level rises", || node.node.level.get() == node.cluster.levels().max);
    wait_until("the cluster has an identity", || node.cluster.directory().lineage().cluster != 0);
    wait_until("the event of the new level is applied", || {
        let log = node.cluster.read_meta(|meta| meta.events.clone()).flatten().unwrap_or_default();
        log.iter().any(|(_, event)| event.action == "level raised")
            && node.node.events.waiting.lock().is_empty()
    });
    let no_checkpoint = group.replica.files_lock.lock();
    group.replica.unsaved.set(1 << 40);
    client.call(0, Method::Put, &HeaderMap::new(), message.clone());
    client.call(1, Method::Range, &HeaderMap::new(), range("a", "").encode_to_vec().into());
    assert_eq!(client.answer().0, 1, "reads go on");
    let other = Arc::clone(group);
    let served = node.node.runtime.spawn(async move { served(&other, Method::Put, &message).await });
    std::thread::sleep(Duration::from_millis(100));
    client.batch.run();
    assert!(client.answers.try_recv().is_err() && !served.is_finished());
    // End the back pressure in the way that installing a snapshot does: by leaving no unsaved bytes.
    group.replica.unsaved.set(0);
    drop(no_checkpoint);
    assert_eq!(client.answer().0, 0);
    assert!(node.node.runtime.block_on(served).expect("it ends").is_ok());
    drop(client);
    node.shutdown();
}

/// A batch that is dropped must answer all its waiting calls with an error. That happens when a keyspace's
/// replica is removed from the member.
#[test]
fn a_batch_that_ends_answers_its_calls() {
    let directory = tempfile::tempdir().expect("a directory");
    // There is no leader, so the calls stay pending.
    let node = node(directory.path(), 2);
    let group = &node.first();
    let mut client = Client::new(group);
    let calls = [(Method::Range, range("a", "").encode_to_vec()), (Method::Put, put("a", 1).encode_to_vec())];
    // Run the batch only once, after the second of four calls. When the batch is dropped, two calls are then
    // in flight, and two are only queued.
    for number in 0..4 {
        let (method, message) = &calls[number % 2];
        client.call(number, *method, &HeaderMap::new(), message.clone().into());
        if number == 1 {
            client.batch.run();
        }
    }
    let Client { batch, answers, .. } = client;
    drop(batch);
    let mut numbers = Vec::new();
    for (number, answer) in answers.try_iter() {
        let status = answer.expect_err("there is no leader");
        assert_eq!(
            (status.code(), status.message()),
            (tonic::Code::Unavailable, "etcdserver: server stopped")
        );
        numbers.push(number);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, [0, 1, 2, 3]);
    // The only proposal that may still be pending is the member's announcement of its name and URLs.
    assert!(group.node.metrics.pending.get() <= 1);
    node.shutdown();
}
