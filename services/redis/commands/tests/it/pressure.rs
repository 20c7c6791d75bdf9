//! What an engine does when its memory or its log is full.

use quorate_commands::{Conditions, Response};
use quorate_resp::encode_request;

use crate::common::{Driver, OPERATOR, START_MS, words};

#[test]
fn only_a_large_write_waits_for_its_commit_under_async() {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET durability async"), "OK");
    let conditions = Conditions { may_take_long: false, ..driver.conditions };
    let needs = [1 << 20, 3 << 20].map(|len| {
        let mut request = Vec::new();
        encode_request(&["SET", "a", &"x".repeat(len)], &mut request);
        driver.engine.run(OPERATOR, &request, 0, conditions).unwrap();
        driver.engine.responses().next().unwrap().needs
    });
    assert_eq!(needs, [0, driver.engine.table().position()]);
}

#[test]
fn expired_keys_make_room_before_any_eviction_or_refusal() {
    for policy in ["noeviction", "allkeys-lru"] {
        let mut driver = Driver::new();
        assert_eq!(driver.ask(OPERATOR, &format!("CONFIG SET maxmemory-policy {policy}")), "OK");
        driver.call(OPERATOR, &["SET", "old", &"x".repeat(100_000), "PX", "5"]);
        driver.conditions.memory_limit = driver.engine.table().memory() as u64 - 1;
        driver.set_time(START_MS + 10);
        assert_eq!(driver.ask(OPERATOR, "SET new 1"), "OK");
        assert_eq!([driver.engine.counters().expired, driver.engine.counters().evicted], [1, 0]);
    }
}

/// Sends the requests 2,000 times without a commit. Returns whether all were executed, and the memory of the
/// before-images.
fn repeat_uncommitted(first: &str, repeated: &str, last: &str) -> (bool, usize) {
    let mut driver = Driver::new();
    for key in ["a", "b"] {
        driver.ask(OPERATOR, &format!("SETBIT {key} 500000 1"));
    }
    let mut requests = Vec::new();
    let lines = format!("{first};{}{last}", repeated.repeat(2000));
    lines.split(';').for_each(|line| encode_request(&words(line), &mut requests));
    let conditions = Conditions { may_take_long: true, ..driver.conditions };
    while !requests.is_empty() && driver.engine.run(OPERATOR, &requests, 0, conditions).is_ok() {
        let Response::Answer(answer) = driver.engine.responses().next().unwrap().response else { panic!() };
        assert!(!answer.replies.contains(&b'-'));
        requests.drain(..answer.consumed as usize);
    }
    (requests.is_empty(), driver.engine.table().undo_memory())
}

#[test]
fn a_key_has_one_before_image_in_a_pipeline_or_transaction() {
    let script = r#"EVAL 'return redis.call("setrange", "a", 1, 1)' 0;"#;
    for [first, repeated, last] in [
        ["PING", "SETRANGE a 1 1;SETRANGE b 1 1;", "PING"],
        ["MULTI", "SETRANGE a 1 1;SETRANGE b 1 1;SPOP none 2;", "EXEC"],
        ["MULTI", script, "EXEC"],
    ] {
        let outcome = repeat_uncommitted(first, repeated, last);
        assert!(matches!(outcome, (true, ..200_000)), "{repeated}: {outcome:?}");
    }
}

#[test]
fn writes_wait_while_before_images_fill_their_budget() {
    let (is_done, bytes) = repeat_uncommitted("PING", "MULTI;SETRANGE a 1 1;EXEC;", "PING");
    assert!(!is_done && bytes < 17 << 20, "{bytes}");
}
