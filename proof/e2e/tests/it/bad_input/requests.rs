//! Requests that are too large, are invalid, or are abandoned by their sender.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_harness::{Cluster, raw};
use tonic::{Code, Status};

use super::unharmed;
use crate::common::start;

fn refused<T: std::fmt::Debug>(answer: Result<T, Status>, code: Code, text: &str) {
    let status = answer.expect_err("a refusal");
    assert_eq!((status.code(), status.message()), (code, text));
}

fn put(key: &str, bytes: usize) -> pb::PutRequest {
    raw::put(key, vec![7; bytes])
}

fn range(key: &str) -> pb::RangeRequest {
    raw::range(key, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_and_senseless_requests() {
    let cluster = start(3);
    for at in 0..3 {
        let raw = cluster.raw(at);
        sizes(&raw, at).await;
        senseless(&raw).await;
    }
    unharmed(&cluster, "bad requests").await;
    given_up(&cluster).await;
    unharmed(&cluster, "requests given up").await;
}

async fn sizes(raw: &raw::Raw, at: usize) {
    raw.call(put("large", 1_500_000)).await.expect("1.5 MB pass");
    let large = raw.call(range("large")).await.expect("and are read");
    assert_eq!(large.kvs[0].value.len(), 1_500_000);
    let text = "etcdserver: request is too large";
    refused(raw.call(put("large", 1_572_864)).await, Code::InvalidArgument, text);
    let op = |key: String| pb::RequestOp { request: Some(Request::RequestPut(put(&key, 100_000))) };
    let success = (0..16).map(|n| op(format!("large/{n}"))).collect();
    let txn = pb::TxnRequest { success, ..Default::default() };
    refused(raw.call(txn).await, Code::InvalidArgument, text);
    let huge = raw.call(put("large", 2_100_000)).await.expect_err("a refusal");
    assert_eq!(huge.code(), Code::ResourceExhausted, "{huge:?}");
    let text = huge.message();
    let whole = text.strip_prefix("grpc: received message larger than max (");
    let bytes =
        whole.and_then(|rest| rest.strip_suffix(" vs. 2097152)")).and_then(|bytes| bytes.parse().ok());
    assert!(bytes.is_some_and(|bytes: usize| (2_100_000..2_100_100).contains(&bytes)), "{text}");
    let put = put(&"k".repeat(100_000), at);
    raw.call(put).await.expect("a long key is a key");
}

async fn senseless(raw: &raw::Raw) {
    raw.call(put("a", 1)).await.expect("put");
    let negative = pb::RangeRequest { limit: -5, revision: -5, min_mod_revision: -1, ..range("a") };
    assert_eq!(raw.call(negative).await.expect("etcd takes them for none").count, 1);
    let future = pb::RangeRequest { revision: i64::MAX, ..range("a") };
    let text = "etcdserver: mvcc: required revision is a future revision";
    refused(raw.call(future).await, Code::OutOfRange, text);
    let text = "etcdserver: invalid sort option";
    for (sort_order, sort_target) in [(9, 0), (0, 9), (-1, 0)] {
        let sorted = pb::RangeRequest { sort_order, sort_target, ..range("a") };
        refused(raw.call(sorted).await, Code::InvalidArgument, text);
    }
    // In etcd, each of these comparisons is true.
    let value = Some(pb::compare::TargetUnion::Value("mine".into()));
    for (target, result, target_union) in [(0, 77, None), (-3, 0, None), (0, 0, value)] {
        let compare = pb::Compare { target, result, target_union, key: "none".into(), ..Default::default() };
        let guarded = pb::TxnRequest { compare: vec![compare], ..Default::default() };
        refused(raw.call(guarded).await, Code::InvalidArgument, quorate_api::ApiError::InvalidCompare.text());
    }
    let empty = pb::TxnRequest { success: vec![pb::RequestOp { request: None }], ..Default::default() };
    refused(raw.call(empty).await, Code::InvalidArgument, "etcdserver: key not found");
    let mut deep = pb::TxnRequest::default();
    for _ in 0..60 {
        let op = pb::RequestOp { request: Some(Request::RequestTxn(deep)) };
        deep = pb::TxnRequest { success: vec![op], ..Default::default() };
    }
    // The request is nested as deeply as messages allow. It need not be accepted, but it must be answered.
    let _ = raw.call(deep).await;
    let text = "etcdserver: mvcc: required revision is a future revision";
    let compact = pb::CompactionRequest { revision: i64::MAX, physical: true };
    refused(raw.call(compact).await, Code::OutOfRange, text);
    let hash = pb::HashKvRequest { revision: i64::MAX };
    refused(raw.call(hash).await, Code::OutOfRange, text);
    let granted = raw.call(pb::LeaseGrantRequest { ttl: i64::MIN, id: 0 }).await.expect("grant");
    assert_eq!(granted.ttl, 2);
    let alarm = pb::AlarmRequest { action: 9, ..Default::default() };
    raw.call(alarm).await.expect_err("no such action");
}

/// Abandons requests before their answers arrive. They must not pile up in the members. Each of them may or
/// may not be executed.
async fn given_up(cluster: &Cluster) {
    for round in 0..200u64 {
        let raw = cluster.raw((round % 3) as usize);
        let request = put(&format!("given-up/{round}"), 10_000);
        let patience = Duration::from_micros(round * 50);
        let _ = tokio::time::timeout(patience, raw.call(request)).await;
        let _ = tokio::time::timeout(patience, raw.call(range("given-up/0"))).await;
    }
}
