//! Tests copies of objects. If a copy takes long, the member must begin its answer before the copy is
//! done, so that the client is not left waiting in silence.

use std::thread::{scope, sleep};
use std::time::Duration;

use quorate_harness::Cluster;
use quorate_harness::s3::{Failure, Request};

use super::store::{BLOCK_BYTES, BUCKET, Store, content};

/// How long the test pauses the member. It exceeds the time after which a member begins to answer an
/// unfinished copy request.
const PAUSE: Duration = Duration::from_millis(2_200);

#[test]
fn a_long_copy_begins_its_answer_before_it_has_a_result() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    store.create_bucket("other");
    let data = content("source", 16 * BLOCK_BYTES);
    store.cluster.s3(0).put(BUCKET, "source", &data).expect("a put");
    let request = Request::new("PUT", "/other/copy").header("x-amz-copy-source", &format!("{BUCKET}/source"));
    // Pause the member during the copy, so that it begins its answer early, without `Content-Length`. If the
    // answer has that header, the pause has missed the copy, and the next delay is tried.
    let mut answers = [20, 5, 80, 10, 40, 160, 320, 640].into_iter().map(|delay_ms| {
        scope(|scope| {
            let copy = scope.spawn(|| store.cluster.s3(0).send(&request).expect("a copy"));
            sleep(Duration::from_millis(delay_ms));
            store.cluster.hang(0, true);
            sleep(PAUSE);
            store.cluster.hang(0, false);
            copy.join().expect("an answer")
        })
    });
    let answer = answers.find(|answer| answer.header("content-length").is_none()).expect("an early answer");
    assert!(answer.element("ETag").is_some(), "{}", answer.text());
    assert!(store.cluster.s3(0).get("other", "copy").expect("a get").is_some_and(|copy| copy.body == data));
}

#[test]
fn a_plus_in_a_source_never_names_the_object_with_the_plus() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let mut s3 = store.cluster.s3(0);
    s3.put(BUCKET, "a+b", b"plus").expect("a put");
    let mut code = |header: &str, name: &str| {
        let mut request = Request::new("PUT", &format!("/{BUCKET}/new"));
        if header == "x-amz-rename-source" {
            request = request.query("renameObject", "");
        }
        match s3.send(&request.header(header, &format!("/{BUCKET}/{name}"))) {
            Ok(_) => None,
            Err(Failure::Refused(answer)) => answer.element("Code"),
            Err(other) => panic!("{other:?}"),
        }
    };
    assert_eq!(code("x-amz-copy-source", "a+b").as_deref(), Some("NoSuchKey"));
    assert_eq!(code("x-amz-rename-source", "a+b").as_deref(), Some("InvalidArgument"));
    assert_eq!(code("x-amz-copy-source", "a%2Bb"), None);
    assert_eq!(code("x-amz-rename-source", "a%2Bb"), None);
}
