//! Tests that a range with a sort target but no order is sorted before its limit applies, on every route.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::range_request::SortTarget;
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::quorate::{TransactionCommitRequest, TransactionPart};
use quorate_harness::raw;

use crate::common::start;

fn first_range(mut answer: pb::TxnResponse) -> pb::RangeResponse {
    match answer.responses.swap_remove(0).response {
        Some(Response::ResponseRange(range)) => range,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_is_sorted_before_its_limit_applies() {
    let cluster = start(1);
    cluster.ok(0, &["keyspace", "create", "other"]);
    let client = cluster.raw(0);
    // The last key is the first by each target.
    for (key, value) in [("k4", "1"), ("k3", "2"), ("k2", "3"), ("k1", "4")] {
        for _ in 0..if key == "k4" { 1 } else { 2 } {
            client.call(raw::put(key, value)).await.expect("a put");
        }
    }
    let op = |request| pb::RequestOp { request: Some(request) };
    let part = |name: &str, success| TransactionPart { keyspace: name.into(), success, ..Default::default() };
    let put = op(Request::RequestPut(raw::put("a", "1")));
    for target in [SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value] {
        let range = pb::RangeRequest { limit: 1, sort_target: target.into(), ..raw::range("k", "l") };
        let read = op(Request::RequestRange(range.clone()));
        let mut answers = vec![client.call(range).await.expect("a range")];
        for success in [vec![read.clone()], vec![read.clone(), put.clone()]] {
            let txn = pb::TxnRequest { success, ..Default::default() };
            answers.push(first_range(client.call(txn).await.expect("a transaction")));
        }
        let parts = vec![part("default", vec![read]), part("other", vec![put.clone()])];
        let commit = client.call(TransactionCommitRequest { parts, ..Default::default() }).await;
        answers
            .push(first_range(commit.expect("a commit").results.swap_remove(0).response.expect("a result")));
        let found = Vec::from_iter(answers.iter().map(|it| (&it.kvs[0].key[..], it.kvs.len(), it.more)));
        assert_eq!(found, [(&b"k4"[..], 1, true); 4], "{target:?}");
    }
}
