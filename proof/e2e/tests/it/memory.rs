//! What clients may make a member hold.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Raw, Watching};
use quorate_harness::{Cluster, TIMEOUT, cluster, wait_until};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::common::setup;

const LIMIT_BYTES: u64 = 256 << 20;

/// The keys that `fill` stores, which have 5 MB in all.
const KEYS: usize = 50;

/// Starts members, and a runtime whose clients read their sockets only while the test blocks on it.
fn start(members: usize) -> (Cluster, Runtime) {
    let cluster = Cluster::start(setup(members).flag(&format!("--memory-limit={LIMIT_BYTES}")));
    (cluster, Builder::new_current_thread().enable_all().build().expect("a runtime"))
}

async fn fill(client: &Raw) {
    for key in 0..KEYS {
        client.call(raw::put(format!("k{key}"), vec![7; 100_000])).await.expect("a put");
    }
}

fn everything() -> pb::RangeRequest {
    raw::range("k", "l")
}

fn metric(cluster: &Cluster, at: usize, name: &str, budget: &str) -> u64 {
    let text = cluster::metrics(&cluster.endpoint(at)).expect("metrics");
    let prefix = format!("quorate_budget_{name}{{budget=\"{budget}\"}} ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect("the metric")
}

/// Returns a client that lets each call receive only a few bytes before it is read.
fn with_small_windows(cluster: &Cluster, at: usize) -> Raw {
    let endpoint = Endpoint::from_shared(cluster.endpoint(at)).expect("a URL");
    Raw::new(endpoint.initial_stream_window_size(16 << 10).connect_lazy())
}

/// Asks for a range, and reads only the headers of the response.
async fn ask_without_reading(client: &Raw, range: pb::RangeRequest) -> impl Sized + use<> {
    client.converse_at::<pb::RangeResponse>("/etcdserverpb.KV/Range".parse().expect("a path"), &range).await
}

#[track_caller]
fn assert_names_the_limit(status: &Status) {
    assert!(
        status.code() == Code::ResourceExhausted && status.message().contains("--memory-limit"),
        "{status}"
    );
}

#[test]
fn a_response_beyond_the_share_is_served_alone_and_one_beyond_the_memory_changes_nothing() {
    use pb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange};
    let (cluster, runtime) = start(1);
    runtime.block_on(async {
        let client = cluster.raw(0);
        fill(&client).await;
        let txn = |ranges: usize, deletes: bool| {
            let delete = deletes.then(|| {
                RequestDeleteRange(pb::DeleteRangeRequest { key: "k0".into(), ..Default::default() })
            });
            let ops = vec![RequestRange(everything()); ranges].into_iter().chain(delete);
            pb::TxnRequest {
                success: ops.map(|op| pb::RequestOp { request: Some(op) }).collect(),
                ..Default::default()
            }
        };
        for client in [&client, &client.with("quorate-consistency", "any")] {
            assert_eq!(client.call(txn(4, false)).await.expect("an oversize response").responses.len(), 4);
            for deletes in [false, true] {
                assert_names_the_limit(
                    &client.call(txn(100, deletes)).await.map(drop).expect_err("too large"),
                );
            }
        }
        let put_and_read = |key: &str| {
            let put = RequestPut(raw::put("new", vec![7; 1 << 20]));
            let ops = [put].into_iter().chain(vec![RequestRange(raw::range(key, "")); 127]);
            let success = ops.map(|op| pb::RequestOp { request: Some(op) }).collect();
            client.call(pb::TxnRequest { success, ..Default::default() })
        };
        assert_names_the_limit(&put_and_read("new").await.map(drop).expect_err("too large"));
        put_and_read("other").await.expect("a small response");
        assert_eq!(client.call(everything()).await.expect("a range").kvs.len(), KEYS);
    });
}

#[test]
fn a_flood_of_writes_is_refused_only_to_its_sender() {
    let (cluster, runtime) = start(3);
    runtime.block_on(async {
        let at = cluster.leader().await;
        let careless = cluster.raw(at);
        let modest = cluster.raw(at);
        // Without a majority, every write stays in memory.
        let hang_others = |hang| [1, 2].into_iter().for_each(|offset| cluster.hang((at + offset) % 3, hang));
        hang_others(true);
        let mut puts = JoinSet::from_iter((0..60).map(|_| careless.call(raw::put("a", vec![7; 1 << 20]))));
        assert_names_the_limit(
            &puts.join_next().await.expect("a put").expect("no panic").expect_err("refused"),
        );
        let large = pb::RangeRequest { serializable: true, ..raw::range(vec![7; 500_000], "") };
        modest.call(large).await.expect("another connection has room");
        hang_others(false);
    });
}

#[test]
fn unread_watch_streams_are_ended_without_a_gap_and_others_go_on() {
    let (cluster, runtime) = start(1);
    let history = || pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: 2,
        ..Default::default()
    };
    let read_all = async |mut watch: Watching| {
        let mut next = 2;
        while next < 2 + KEYS as i64 {
            for event in watch.next().await?.events {
                assert_eq!(event.kv.expect("a record").mod_revision, next);
                next += 1;
            }
        }
        Ok::<_, Status>(())
    };
    runtime.block_on(async {
        fill(&cluster.raw(0)).await;
        let mut unread = Vec::new();
        for _ in 0..60 {
            unread.push(Watching::open(&with_small_windows(&cluster, 0), history()).await.expect("a stream"));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        read_all(Watching::open(&cluster.raw(0), history()).await.expect("a stream"))
            .await
            .expect("all events");
        assert!(cluster.member(0).peak_memory_bytes() < LIMIT_BYTES);
        let ended = read_all(unread.swap_remove(0)).await.expect_err("it was not read");
        assert_eq!(ended.code(), Code::Unavailable, "{ended}");
    });
}

#[test]
fn relayed_calls_that_are_not_read_hold_up_no_others() {
    let (cluster, runtime) = start(2);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas", "1"]);
    runtime.block_on(async {
        fill(&cluster.raw(0).with_keyspace("t")).await;
        // One of the two members relays.
        for at in 0..2 {
            let careless = with_small_windows(&cluster, at).with_keyspace("t");
            let ask = |client: Raw| async move { ask_without_reading(&client, raw::range("k1", "k2")).await };
            let _unread = JoinSet::from_iter(vec![careless; 40].into_iter().map(ask)).join_all().await;
            let answer =
                tokio::time::timeout(TIMEOUT, cluster.raw(at).with_keyspace("t").call(everything())).await;
            assert_eq!(answer.expect("in time").expect("a range").kvs.len(), KEYS);
        }
    });
}

#[test]
fn paused_uploads_stay_within_their_share() {
    let (cluster, _) = start(1);
    let post =
        |path| format!("POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1900000\r\n\r\n{{");
    let websocket = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                     Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a\r\n\r\n";
    let text_frame = [&[0x81, 0xff][..], &1_900_000_u64.to_be_bytes(), &[0; 4]].concat();
    let grpc = "POST /etcdserverpb.Watch/Watch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/grpc\r\n\
                Content-Length: 1900005\r\n\r\n\0";
    for head in [
        post("kv/put").into_bytes(),
        post("watch").into_bytes(),
        [websocket.as_bytes(), &text_frame].concat(),
        [grpc.as_bytes(), &1_900_000_u32.to_be_bytes()].concat(),
    ] {
        let of = |name| metric(&cluster, 0, name, "keyspace_request_bytes");
        let refusals = of("refusals_total");
        let request = [head, vec![b' '; 1_800_000]].concat();
        let uploads = Vec::from_iter((0..150).map(|_| {
            let mut socket = TcpStream::connect(("127.0.0.1", cluster.client_port(0))).expect("a connection");
            // A refused upload is closed.
            _ = socket.write_all(&request);
            socket
        }));
        let path = request[..20].escape_ascii();
        wait_until!(of("refusals_total") >= refusals + 100, TIMEOUT, "{path} does not count");
        assert!(cluster.member(0).peak_memory_bytes() < LIMIT_BYTES, "{path}");
        drop(uploads);
        wait_until!(of("used") == 0, TIMEOUT, "{path} still counts");
    }
}

#[test]
fn paused_watches_stay_within_their_share() {
    let (cluster, runtime) = start(1);
    runtime.block_on(async {
        let careless = with_small_windows(&cluster, 0);
        let mut unread = Vec::new();
        for _ in 0..30 {
            unread.push(
                Watching::open(&careless, pb::WatchCreateRequest { key: "k".into(), ..Default::default() })
                    .await,
            );
        }
        let modest = cluster.raw(0);
        modest.call(raw::put("k", vec![7; 1 << 20])).await.expect("a put");
        let of = |name| metric(&cluster, 0, name, "keyspace_response_bytes");
        wait_until!(of("used") > of("limit") / 2, TIMEOUT, "the events do not count");
        modest.call(everything()).await.expect("a large value");
        assert!(of("used") < of("limit") * 3 / 4);
        let request = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
        let mut healthy = Watching::open(&careless, request).await.expect("a stream");
        assert!(healthy.next().await.expect("stalled streams make room on their connection").created);
    });
}

fn findings(cluster: &Cluster) -> String {
    String::from_utf8_lossy(&cluster.run(&[0], &["status"]).stderr).into_owned()
}

#[test]
fn indexes_get_a_third_of_the_memory_by_default() {
    let (cluster, _) = start(1);
    assert_eq!(metric(&cluster, 0, "limit", "index_bytes"), LIMIT_BYTES / 3);
}

#[tokio::test]
async fn ever_new_keys_stop_only_their_keyspace_and_only_until_it_is_compacted() {
    let cluster = Cluster::start(setup(1).flag("--index-memory=4MiB"));
    cluster.ok(0, &["keyspace", "create", "t"]);
    let careless = cluster.raw(0).with_keyspace("t");
    let put = |number| careless.call(raw::put(format!("k{number}") + &".".repeat(100_000), ""));
    for short in 0..200 {
        careless.call(raw::put(format!("a{short}"), "")).await.expect("a put");
    }
    for number in 0..32 {
        put(number).await.expect("there is room");
        if number == 25 {
            wait_until!(findings(&cluster).contains("the index on m0: keyspace t"), TIMEOUT, "no warning");
        }
    }
    let refusal = put(32).await.expect_err("the index is full");
    assert!(refusal.message().contains("--index-memory"), "{refusal}");
    wait_until!(findings(&cluster).contains("The keyspace t holds most memory"), TIMEOUT, "no holder");
    wait_until!(!cluster.run(&[0], &["status"]).status.success(), TIMEOUT, "the status sees no refusal");
    cluster.raw(0).call(raw::put("a", "1")).await.expect("another keyspace has room");
    cluster.ok(0, &["del", "k", "--prefix", "--keyspace=t"]);
    cluster.ok(0, &["compact", "234", "--keyspace=t"]);
    wait_until!(put(32).await.is_ok(), TIMEOUT, "the compaction has made no room");
    put(33).await.expect("room until the next compaction");
}

#[test]
fn the_connections_follow_the_memory_or_their_flag_and_the_status_warns_of_them() {
    let (cluster, _) = start(1);
    assert!(metric(&cluster, 0, "limit", "client_connections") <= 1_024);
    let cluster = Cluster::start(setup(1).flag("--max-connections=40"));
    let _idle = [(); 30].map(|()| TcpStream::connect(("127.0.0.1", cluster.client_port(0))).expect("room"));
    wait_until!(findings(&cluster).contains("of 40 (client_connections)"), TIMEOUT, "no warning");
}

mod long {
    use super::*;

    #[tokio::test]
    async fn new_leases_do_not_keep_out_the_put_that_an_emptied_keyspace_needs() {
        let cluster = Cluster::start(setup(1).flag("--index-memory=4MiB"));
        let client = cluster.raw(0);
        for number in 0..32 {
            client
                .call(raw::put(format!("k{number}") + &".".repeat(100_000), ""))
                .await
                .expect("there is room");
        }
        cluster.ok(0, &["del", "k", "--prefix"]);
        cluster.ok(0, &["compact", "34"]);
        let grant = pb::LeaseGrantRequest { ttl: 600, id: 0 };
        wait_until!(client.call(grant).await.is_ok(), TIMEOUT, "the compaction has made no room");
        let granting = JoinSet::from_iter(vec![client.clone(); 50].into_iter().map(|client| async move {
            for _ in 0..1_000 {
                client.call(grant).await?;
            }
            Ok::<(), Status>(())
        }));
        for result in granting.join_all().await {
            assert!(result.expect_err("leases are limited").message().contains("--index-memory"));
        }
        client.call(raw::put("a", "")).await.expect("the put that lets the next compaction free the keys");
    }

    #[test]
    fn clients_that_do_not_read_make_room_for_one_that_does() {
        let (cluster, runtime) = start(1);
        runtime.block_on(async {
            let modest = cluster.raw(0);
            fill(&modest).await;
            for consistency in ["", "any"] {
                let careless =
                    (0..60).map(|_| with_small_windows(&cluster, 0).with("quorate-consistency", consistency));
                let asked = JoinSet::from_iter(
                    careless.map(|it| async move { ask_without_reading(&it, everything()).await }),
                );
                modest.call(raw::put("a", "1")).await.expect("a small request");
                let _unread = asked.join_all().await;
                assert_eq!(modest.call(everything()).await.expect("a large request").kvs.len(), KEYS);
            }
        });
        assert!(cluster.member(0).peak_memory_bytes() < LIMIT_BYTES);
        let status = cluster.run(&[0], &["status"]);
        assert!(
            String::from_utf8_lossy(&status.stderr)
                .contains("Short of memory for clients on m0: keyspace default"),
            "{status:?}"
        );
        drop(runtime);
        for budget in ["keyspace_request_bytes", "keyspace_response_bytes"] {
            wait_until!(metric(&cluster, 0, "used", budget) == 0, TIMEOUT, "{budget} is not given back");
        }
    }
}
