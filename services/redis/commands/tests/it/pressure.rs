//! What an engine does when its memory or its log is full.

use quorate_commands::Conditions;
use quorate_resp::encode_request;

use crate::common::{Driver, OPERATOR, START_MS};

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
