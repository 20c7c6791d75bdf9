//! Tests the consistency that a client can request for a read. It checks which reads a member serves while it
//! can reach a majority, and which it still serves when it cannot (the trade-off of the CAP theorem).

use std::time::{Duration, Instant};

use prost::Message;
use quorate_api::proto::etcdserverpb::request_op::Request::{RequestRange, RequestTxn};
use quorate_api::proto::{etcdserverpb as pb, quorate};
use quorate_harness::raw;
use tonic::{Code, Response, Status};

use crate::common::{ok, refused, start};

async fn read(
    endpoint: &str,
    consistency: &str,
    timeout: Duration,
) -> Result<Response<pb::RangeResponse>, Status> {
    let raw = raw::at(endpoint).with("quorate-consistency", consistency).with_timeout(timeout);
    let request = raw::range("k", "");
    let answer = raw.call_at("/etcdserverpb.KV/Range", request.encode_to_vec().into()).await?;
    Ok(answer.map(|message| Message::decode(message).expect("an answer")))
}

/// Performs a read. Returns the consistency level at which the member says it served the read, and the
/// milliseconds since the member's state was last known to be current.
async fn served(endpoint: &str, consistency: &str) -> (String, Option<u64>) {
    // The timeout is shorter than the member's request timeout. So the test fails if the member answers only
    // after it has waited in vain for a majority.
    let answer = read(endpoint, consistency, Duration::from_secs(5)).await;
    let answer = answer.unwrap_or_else(|error| panic!("{consistency}: {error}"));
    assert_eq!(answer.get_ref().kvs[0].value, "v".as_bytes(), "{consistency}");
    let text = |name| Some(answer.metadata().get(name)?.to_str().expect("text").to_owned());
    (
        text("quorate-served").expect("it says so"),
        text("quorate-lag-ms").map(|ms| ms.parse().expect("a number")),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_answers_what_it_can() {
    let mut cluster = start(3);
    let endpoint = cluster.endpoint(0);
    ok(&["put", "k", "v", "--endpoints", &endpoint]);
    for level in ["linearizable", "bounded=60000", "session=2", "any"] {
        let (said, lag) = served(&endpoint, level).await;
        assert_eq!(said, level.split('=').next().expect("a name"));
        assert!(lag.is_some_and(|lag| lag < 10_000), "{level}: {lag:?}");
    }
    assert_eq!(served(&endpoint, "lease").await.0, "linearizable", "no leases were configured");

    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    let begun = Instant::now();
    for level in ["linearizable", "lease", "bounded=0", "session=1000"] {
        let error = read(&endpoint, level, Duration::from_millis(500)).await.expect_err(level);
        // The client's own deadline may expire first.
        let is_late = matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled | Code::Unavailable);
        assert!(is_late, "{level}: {error}");
    }
    let without_majority = begun.elapsed();
    let (_, lag) = served(&endpoint, "bounded=60000").await;
    assert!(Duration::from_millis(lag.expect("it was current once")) >= without_majority, "{lag:?}");
    served(&endpoint, "session=2").await;
    served(&endpoint, "any").await;
    let get = |level| ["get", "k", "--consistency", level, "--endpoints", &endpoint].map(str::to_owned);
    let words = get("any");
    assert_eq!(ok(&words.each_ref().map(String::as_str)), "k\nv\n");
    let words = get("strong");
    let error = refused(&words.each_ref().map(String::as_str), 1);
    assert!(error.contains("quorate: the consistency is linearizable, lease,"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_answers_a_transaction_only_if_each_branch_asks_for_that() {
    let mut cluster = start(3);
    cluster.ok(0, &["put", "k", "v"]);
    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    let range = |serializable| pb::RequestOp {
        request: Some(RequestRange(pb::RangeRequest { serializable, ..raw::range("k", "") })),
    };
    let txn = |compare: &[pb::Compare], success: &[bool], failure: &[bool]| pb::TxnRequest {
        compare: compare.to_vec(),
        success: success.iter().copied().map(range).collect(),
        failure: failure.iter().copied().map(range).collect(),
    };
    let is_missing = [pb::Compare { key: "k".into(), ..Default::default() }];
    let member = cluster.raw(0);
    for asks in [txn(&[], &[true], &[]), txn(&is_missing, &[true], &[true, true])] {
        member.call(asks).await.expect("it is serializable");
    }

    let member = member.with_timeout(Duration::from_millis(300));
    let is_late =
        |error: &Status| matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled | Code::Unavailable);
    let nested = pb::RequestOp { request: Some(RequestTxn(txn(&is_missing, &[], &[]))) };
    for request in [
        txn(&is_missing, &[], &[]),
        txn(&is_missing, &[true], &[]),
        txn(&is_missing, &[], &[true]),
        txn(&is_missing, &[true], &[true, false]),
        txn(&[], &[], &[]),
        txn(&[], &[], &[true]),
        pb::TxnRequest { success: vec![nested], ..Default::default() },
    ] {
        let answer = member.call(request.clone()).await;
        assert!(answer.as_ref().is_err_and(is_late), "{request:?}: {answer:?}");
    }
    let part = quorate::TransactionPart { compare: is_missing.to_vec(), ..Default::default() };
    let answer =
        member.call(quorate::TransactionCommitRequest { parts: vec![part], ..Default::default() }).await;
    assert!(answer.as_ref().is_err_and(is_late), "{answer:?}");
}
