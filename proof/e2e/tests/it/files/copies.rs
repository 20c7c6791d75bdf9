//! Tests slow copies of objects. If a copy takes long, the member must begin its answer before the copy is
//! done, so that the client is not left waiting in silence.

use std::thread::{scope, sleep};
use std::time::Duration;

use quorate_harness::Cluster;
use quorate_harness::s3::Request;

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
