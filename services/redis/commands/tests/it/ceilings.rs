//! Small requests must neither multiply memory or work, nor consume what they cannot return.

use crate::common::{Driver, OPERATOR};

fn after(lines: &[&str]) -> Driver {
    let mut driver = Driver::new();
    lines.iter().for_each(|line| assert!(!driver.ask(OPERATOR, line).starts_with('-')));
    driver
}

#[track_caller]
fn assert_refused(driver: &mut Driver, line: &str, error: &str) {
    let position = driver.engine.table().position();
    let reply = driver.ask(OPERATOR, line);
    assert!(reply.starts_with(error), "{reply:.200}");
    assert_eq!(driver.engine.table().position(), position);
}

#[test]
fn names_of_groups_and_consumers_are_limited() {
    let mut driver = after(&["XADD s 1 f v", "XGROUP CREATE s g 0"]);
    for line in [
        "XGROUP CREATE s ? 0",
        "XGROUP CREATECONSUMER s g ?",
        "XREADGROUP GROUP g ? STREAMS s >",
        "XCLAIM s g ? 0 1",
        "XAUTOCLAIM s g ? 0 0",
    ] {
        assert_refused(&mut driver, &line.replace('?', &"n".repeat(1025)), "-ERR the name");
        assert!(!driver.ask(OPERATOR, &line.replace('?', &"n".repeat(1024))).starts_with('-'));
    }
}

#[test]
fn pending_entries_end_at_twice_the_memory() {
    let mut driver = after(&["XADD s * f v"; 1000]);
    for line in ["XGROUP CREATE s g 0", "XADD t 1 f v", "XGROUP CREATE t g 0"] {
        driver.ask(OPERATOR, line);
    }
    driver.conditions.memory_limit = driver.engine.table().memory() as u64 / 2 + 5_000;
    assert_refused(&mut driver, "XREADGROUP GROUP g c STREAMS t s > >", "-OOM");
    assert!(driver.ask(OPERATOR, "XREADGROUP GROUP g c COUNT 1 STREAMS s >").starts_with('['));
    driver.conditions.memory_limit = 1;
    assert_refused(&mut driver, "XCLAIM t g c 0 1 FORCE", "-OOM");
    assert!(driver.ask(OPERATOR, "XAUTOCLAIM s g c 0 0").starts_with('['));
}

#[test]
fn a_reply_that_overflows_consumes_nothing() {
    let mut driver =
        after(&["XADD s 1 f v", "XGROUP CREATE s g 0", "XGROUP CREATE t g 0 MKSTREAM", "SADD u a"]);
    driver.call(OPERATOR, &["XADD", "t", "1", "f", &"x".repeat(1 << 20)]);
    driver.ask(OPERATOR, "XCLAIM t g c 0 1 FORCE JUSTID");
    driver.conditions.memory_limit = 8 << 20;
    let error = "-ERR the reply is too large";
    let read = format!("XREADGROUP GROUP g c STREAMS s {}> {}", "t ".repeat(70), "0 ".repeat(70));
    assert_refused(&mut driver, &read, error);
    assert_refused(&mut driver, &format!("XCLAIM t g d 0 {}", "1 ".repeat(70)), error);
    for line in ["MULTI", "SPOP u"].into_iter().chain(["XRANGE t - +"; 70]) {
        driver.ask(OPERATOR, line);
    }
    assert_refused(&mut driver, "EXEC", error);
    assert_eq!(driver.ask(OPERATOR, "SCARD u"), "1");
}

#[test]
fn a_repeated_source_is_read_once() {
    let members: String = (0..200).map(|at| format!(" {at}")).collect();
    let mut driver = after(&[&format!("SADD u{members}"), "SADD v 1"]);
    for head in ["SINTERCARD 300", "ZINTERCARD 300", "SUNIONSTORE w", "SINTERSTORE w"] {
        assert_eq!(driver.ask(OPERATOR, &format!("{head}{}", " u".repeat(300))), "200");
    }
    assert_eq!(driver.slow_calls, 0);
    assert_eq!(driver.ask(OPERATOR, "SDIFF v v"), "[]");
    assert_eq!(driver.ask(OPERATOR, "ZUNION 3 v v v WITHSCORES"), "['1' '3']");
}
