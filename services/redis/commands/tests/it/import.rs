//! The import mode.

use quorate_resp::encode_request;

use crate::common::{Driver, OPERATOR, show, words};

fn step(driver: &mut Driver, head: &str, lines: &str) -> String {
    let mut batch = Vec::new();
    lines.split_terminator("; ").for_each(|line| encode_request(&words(line), &mut batch));
    show(
        &driver
            .call(OPERATOR, &[&["TRANSFER"], &words(head)[..], &[str::from_utf8(&batch).unwrap()]].concat()),
    )
}

fn importing(settings: &str) -> Driver {
    let mut driver = Driver::locked();
    assert_eq!(driver.ask(OPERATOR, &format!("CONFIG SET {settings}")), "OK");
    assert_eq!(driver.ask(OPERATOR, "TRANSFER OPEN a empty"), "OK");
    driver
}

#[test]
fn nothing_expires_and_no_client_is_served_until_the_end() {
    let mut driver = importing("requirepass ''");
    let client = driver.connect();
    for epoch in [2, 3] {
        assert_eq!(step(&mut driver, "RUN a 1", "SET kept 1 PXAT 5; SET gone 1 PXAT 5; INCR n"), "OK");
        driver.change_leader_after(epoch, "TRANSFER OPEN a empty");
        driver.advance(60_000);
    }
    for line in ["GET n", "INCR n", "DBSIZE", "FLUSHALL", "EVAL_RO return 0", "BLPOP list 0"] {
        assert!(driver.ask(client, line).contains("LOADING"), "{line}");
    }
    assert!(step(&mut driver, "RUN a 2", "INCR n; LPOP n").contains("REFUSED 21 WRONGTYPE"));
    assert!(step(&mut driver, "RUN b 2", "INCR n").contains("another import"));
    assert_eq!(step(&mut driver, "CLOSE a 2", "PERSIST kept"), "OK");
    assert!(driver.ask(client, "TRANSFER OPEN b any").contains("NOPERM"));
    assert_eq!(
        ["EXISTS kept", "EXISTS gone", "INCR n"].map(|line| driver.ask(client, line)),
        ["1", "0", "2"]
    );
    driver.assert_replicated();
}

#[test]
fn nothing_is_evicted_even_if_a_flush_follows() {
    let mut driver = importing("maxmemory-policy allkeys-lru maxmemory 1mb");
    assert!(
        step(&mut driver, "RUN a 1", "SETRANGE a 600000 x; SETRANGE b 600000 x; FLUSHDB").contains("OOM")
    );
    assert_eq!(driver.engine.counters().evicted, 0);
}

#[test]
fn the_end_waits_for_its_commit_under_async() {
    let mut driver = importing("durability async");
    driver.conditions.may_take_long = true;
    let mut request = Vec::new();
    encode_request(&["TRANSFER", "CLOSE", "a", "1", ""], &mut request);
    driver.engine.run(OPERATOR, &request, 0, driver.conditions).unwrap();
    let needs = driver.engine.responses().next().unwrap().needs;
    assert_eq!(needs, driver.engine.table().position());
}

#[test]
fn a_failover_ends_the_import_into_a_volatile_cache() {
    let mut driver = importing("durability none");
    driver.change_leader_after(2, "PING");
    assert!(step(&mut driver, "CLOSE a 1", "").contains("lost its keys"));
}

#[test]
fn only_one_creation_sets_the_password() {
    let mut driver = importing("slowlog-log-slower-than 0");
    assert!(driver.ask(OPERATOR, "CONFIG SET first-requirepass other").contains("in use"));
    assert_eq!(step(&mut driver, "RUN a 1", "SET old 1"), "OK");
    assert_eq!(driver.ask(OPERATOR, "TRANSFER OPEN b new"), "OK");
    assert_eq!(step(&mut driver, "CLOSE b 1", "SET new 1; CONFIG SET requirepass secret"), "OK");
    assert!(driver.ask(OPERATOR, "TRANSFER OPEN c new").contains("in use"));
    assert_eq!(driver.engine.key_count(), 1);
    assert!(!driver.ask(OPERATOR, "SLOWLOG GET").contains("secret"));
}

#[test]
fn replacing_invalidates_everything_and_removes_the_libraries() {
    let load =
        |name| format!("FUNCTION LOAD '#!lua name={name}\nredis.register_function([[f]], function() end)'");
    let mut driver = Driver::new();
    let client = driver.connect();
    for line in ["HELLO 3", "CLIENT TRACKING ON", &load("old")] {
        driver.ask(client, line);
    }
    assert!(driver.ask(OPERATOR, "TRANSFER OPEN a empty").contains("not empty"));
    assert_eq!(driver.ask(OPERATOR, "TRANSFER OPEN a any"), "OK");
    assert_eq!(show(&driver.pushes(client)[0]), ">['invalidate' nil]");
    assert_eq!(step(&mut driver, "CLOSE a 1", &load("new")), "OK");
    driver.assert_replicated();
}

#[test]
fn a_group_that_reads_at_the_source_has_no_lag_for_what_it_has_read() {
    let mut driver = importing("requirepass ''");
    let copy = "XADD s 1-1 f v; XADD s 2-1 f v; XGROUP CREATE s g 1-1 ENTRIESREAD 1";
    assert_eq!(step(&mut driver, "RUN a 1", copy), "OK");
    assert_eq!(step(&mut driver, "CLOSE a 2", "XCLAIM s g c 0 2-1 FORCE JUSTID LASTID 2-1"), "OK");
    let groups = driver.ask(OPERATOR, "XINFO GROUPS s");
    assert!(groups.contains("'lag' 0"), "{groups}");
}
