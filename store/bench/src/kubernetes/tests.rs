//! Tests the requests, the scanner and the checks against messages that prost encodes and decodes.

use std::time::Instant;

use clap::Parser;
use prost::Message;
use quorate_api::proto::etcdserverpb::{self as pb, compare, request_op::Request, response_op::Response};
use quorate_api::proto::mvccpb::{Event, KeyValue};

use super::audit::Audit;
use super::pods::{Pods, after};
use super::scan::{Answer, Record, Scanner, Shape};
use super::{ApiServer, Kubernetes};
use crate::load::{Random, frame};
use crate::run::{Step, Workload};

fn server(line: &str) -> ApiServer {
    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        load: Kubernetes,
    }
    let mut server = ApiServer::new(&Cli::parse_from(line.split(' ')).load);
    server.begin(0);
    server
}

/// Lets `server` make its next call, and replies with `answer`. Returns the request, and how `server` judged
/// the reply.
fn call<Q: quorate_api::rpc::Rpc>(server: &mut ApiServer, answer: Q::Response) -> (Q, Step) {
    let (path, request) = server.request(0, Instant::now());
    assert_eq!(path, Q::PATH);
    let request = Q::decode(&request[5..]).expect("a request");
    server.receive(0, &framed(&answer));
    (request, server.answered(0))
}

fn framed(message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame(message, &mut bytes);
    bytes
}

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { revision, cluster_id: u64::MAX, ..Default::default() })
}

fn record(pod: usize, mod_revision: i64) -> KeyValue {
    let key = Pods::new("/quorate-bench", pod + 1).key(pod);
    KeyValue { key, mod_revision, value: vec![pod as u8; 200].into(), ..Default::default() }
}

fn page(pods: &[usize], revision: i64, more: bool) -> pb::RangeResponse {
    let kvs = pods.iter().map(|&pod| record(pod, revision)).collect();
    pb::RangeResponse { header: header(revision), kvs, more, ..Default::default() }
}

#[test]
fn names_ascend_and_are_told_from_foreign_keys() {
    let pods = Pods::new("/registry", 1234);
    assert!((0..1234).map(|pod| pods.key(pod)).is_sorted());
    assert!(
        (0..1234).all(|pod| pods.number(&pods.key(pod)) == Some(pod) && pods.is_event(&pods.event(pod, 7)))
    );
    assert_eq!(pods.namespace(1210), 1200..1234);
    for key in
        ["/registry/pods/tenant-00001/checkout-7d9f8b6c5d-g2k4p", "/registry/events/a/b.1", "/registry/"]
    {
        assert!(pods.number(key.as_bytes()).is_none() && !pods.is_event(key.as_bytes()), "{key}");
    }
}

#[test]
fn an_update_compares_with_the_revision_that_it_learned_last() {
    let mut server = server("k update --key-space 1");
    let responses = vec![pb::ResponseOp { response: Some(Response::ResponseRange(page(&[0], 7, false))) }];
    let lost = pb::TxnResponse { header: header(8), succeeded: false, responses };
    let won = pb::TxnResponse { header: header(9), succeeded: true, responses: Vec::new() };
    for (answer, revision, expected) in
        [(lost, 0, Step::Conflict), (won.clone(), 7, Step::Done), (won, 9, Step::Done)]
    {
        let (txn, step) = call::<pb::TxnRequest>(&mut server, answer);
        assert_eq!(step, expected);
        assert_eq!(txn.compare[0].target_union, Some(compare::TargetUnion::ModRevision(revision)));
        assert!(matches!(&txn.success[0].request, Some(Request::RequestPut(put)) if put.value.len() == 2048));
        assert!(
            matches!(&txn.failure[0].request, Some(Request::RequestRange(get)) if get.key == record(0, 0).key)
        );
    }
}

#[test]
fn a_list_keeps_its_revision_and_finds_a_planted_gap() {
    let list = |second| {
        let mut server = server("k list --key-space 5 --limit 2");
        let (request, step) = call::<pb::RangeRequest>(&mut server, page(&[0, 1], 7, true));
        assert_eq!((request.revision, request.limit, step), (0, 2, Step::Continue));
        if let (_, Step::Wrong(why)) = call::<pb::RangeRequest>(&mut server, second) {
            return why;
        }
        let (request, step) = call::<pb::RangeRequest>(&mut server, page(&[4], 7, false));
        assert_eq!((request.revision, request.key, step), (7, after(&record(3, 0).key), Step::Done));
        format!("{} pods", server.listed.keys)
    };
    assert_eq!(list(pb::RangeResponse { header: header(9), ..page(&[2, 3], 7, true) }), "5 pods");
    for pods in [&[2, 4][..], &[2], &[3, 2], &[1, 2], &[]] {
        assert!(list(page(pods, 7, true)).contains("lacks pods"), "{pods:?}");
    }
    assert!(list(page(&[2, 3], 7, false)).contains("more pages"));
    assert!(list(page(&[2, 3], 8, true)).contains("newer"));
}

#[test]
fn a_lease_is_granted_used_and_renewed() {
    for ttl in [60, 0] {
        let mut server = server("k lease --key-space 1");
        call::<pb::LeaseGrantRequest>(
            &mut server,
            pb::LeaseGrantResponse { id: -5, ttl: 60, ..Default::default() },
        );
        let (txn, _) =
            call::<pb::TxnRequest>(&mut server, pb::TxnResponse { succeeded: true, ..Default::default() });
        assert!(matches!(&txn.success[0].request, Some(Request::RequestPut(put)) if put.lease == -5));
        let renewed = pb::LeaseKeepAliveResponse { header: None, id: -5, ttl };
        let (request, step) = call::<pb::LeaseKeepAliveRequest>(&mut server, renewed);
        assert_eq!((request.id, step == Step::Done), (-5, ttl > 0));
    }
}

#[test]
fn the_audit_of_watchers_finds_a_planted_gap() {
    let behind = |watchers: [&[i64]; 2]| {
        let mut audit = Audit::default();
        for events in watchers {
            let watcher = audit.add();
            events.iter().try_for_each(|&revision| audit.event(watcher, revision)).ok()?;
        }
        audit.covers(&[5, 2, 9]).ok().map(|()| audit.behind(9))
    };
    let all = &[2, 5, 9][..];
    assert_eq!(behind([all, all]), Some(0));
    assert_eq!(behind([&[2, 3, 5, 9]; 2]), Some(0), "the answer to a put may be lost");
    assert_eq!(behind([all, &[2, 5]]), Some(1));
    for wrong in [&[2, 9][..], &[5, 9], &[5, 2, 9], &[2, 5, 5, 9], &[2, 5, 9, 9]] {
        assert_eq!([[all, wrong], [wrong, all], [wrong, wrong]].map(behind), [None; 3], "{wrong:?}");
    }
}

#[test]
fn events_are_read_in_pieces_of_any_size_and_damage_never_panics() {
    let scan = |bytes: &[u8], shape, size| {
        let mut scanner = Scanner::default();
        scanner.expect(shape);
        let mut answers = Vec::new();
        for mut piece in bytes.chunks(size) {
            answers.extend(std::iter::from_fn(|| scanner.next(&mut piece).cloned()));
        }
        answers
    };
    let event = Event { kv: Some(record(1, 300)), prev_kv: Some(record(2, 4)), ..Default::default() };
    let events =
        pb::WatchResponse { header: header(9), watch_id: 3, events: vec![event; 2], ..Default::default() };
    let bytes = [framed(&events), framed(&pb::WatchResponse::default())].concat();
    let records = vec![Record { mod_revision: 300, stamp: 0x0101_0101_0101_0101 }; 2];
    let expected = [Answer { id: 3, records, ..Answer::default() }, Answer::default()];
    for size in 1..=bytes.len() {
        assert_eq!(scan(&bytes, Shape::Watch, size), expected, "{size}");
    }
    let mut random = Random(1);
    for (shape, bytes) in [(Shape::Watch, bytes), (Shape::Range, framed(&page(&[0, 1], 7, true)))] {
        for _ in 0..5_000 {
            let mut damaged = bytes.clone();
            for _ in 0..4 {
                damaged[random.below(120) as usize] = random.next() as u8;
            }
            assert_eq!(scan(&damaged, shape, 7), scan(&damaged, shape, 1000));
        }
    }
}
