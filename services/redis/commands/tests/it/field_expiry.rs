//! What happens to the fields of hashes as time passes, which the differential test cannot compare.

use quorate_resp::Frame;
use quorate_table::{BatchWriter, Edit, Mutation};

use crate::common::{Driver, OPERATOR, START_MS, show, show_all};
use crate::consistency::offer;
use crate::scenario::three_clients;

#[track_caller]
fn expect(driver: &mut Driver, script: &str) {
    for line in script.split(';') {
        let (request, expected) = line.split_once(" => ").unwrap();
        assert_eq!(driver.ask(OPERATOR, request), expected, "{request}");
    }
}

/// Returns a cache in which `count` fields of `h`, and all of `gone`, have expired but are not yet deleted.
fn with_expired(count: usize) -> Driver {
    let mut driver = Driver::new();
    let pairs = String::from_iter((0..count).map(|at| format!(" {at} 7")));
    expect(
        &mut driver,
        &format!("HSETEX h PX 5 FIELDS {count}{pairs} => 1; COPY h gone => 1; HSET h kept 1 => 1"),
    );
    driver.set_time(START_MS + 6);
    driver
}

#[test]
fn no_command_sees_expired_fields_however_many_there_are() {
    for count in [3, 3000] {
        let mut driver = with_expired(count);
        expect(
            &mut driver,
            "KEYS * => ['h']; SCAN 0 => ['0' ['h']]; RPUSH l h => 1; SORT l BY nosort GET *->2 => [nil];
            HLEN h => 1; HGETALL h => ['kept' '1']; HSCAN h 0 COUNT 9999 NOVALUES => ['0' ['kept']];
            HRANDFIELD h => 'kept'; HRANDFIELD h -2 => ['kept' 'kept']; HRANDFIELD h 2 => ['kept'];
            HGET h 999 => nil; HDEL h 999 => 0; HPERSIST h FIELDS 1 999 => [-2]; HINCRBY h 999 1 => 1;
            HSET h 998 1 => 1; HSETEX h FNX KEEPTTL FIELDS 1 997 1 => 1;
            HTTL h FIELDS 4 996 997 998 999 => [-2 -1 -1 -1]; TYPE gone => none;
            HDEL h kept 997 998 999 => 4; DBSIZE => 1",
        );
        driver.assert_replicated();
    }
}

#[test]
fn a_follower_hides_expired_fields() {
    for count in [3, 600] {
        let mut driver = with_expired(count);
        assert_eq!(driver.ask(OPERATOR, "CONFIG SET reads any"), "OK");
        let replies = offer(&mut driver, false, "READONLY;HLEN h;HGET h 1;HKEYS h;EXISTS gone");
        assert_eq!(replies, "+OK :1 $-1 *1 $4 kept :0");
    }
}

#[test]
fn fields_are_deleted_in_bounded_rounds_also_by_a_new_leader() {
    let mut driver = with_expired(3000);
    expect(&mut driver, "EXISTS gone => 0");
    driver.change_leader();
    driver.begin_rewrite();
    while driver.engine.wake_ms(driver.conditions).is_some() {
        let before = driver.engine.counters().expired_fields;
        driver.advance(2);
        assert!((1..1000).contains(&(driver.engine.counters().expired_fields - before)));
    }
    assert_eq!(driver.engine.counters().expired_fields, 6000);
    assert!(driver.engine.table().memory() < 2000);
    driver.assert_replicated();
}

#[test]
fn expired_fields_make_room_before_a_write_is_refused() {
    expect(&mut with_expired(3000), "CONFIG SET maxmemory 20000 => OK; SET k v => OK; HLEN h => 1");
}

#[test]
fn expiry_reaches_watchers_subscribers_and_tracking_clients() {
    let (mut driver, [watcher, subscriber, tracker]) = three_clients();
    expect(&mut driver, "HSETEX h PX 5 FIELDS 1 a 1 => 1; HSETEX h PX 99 FIELDS 1 b 1 => 1");
    expect(&mut driver, "CONFIG SET notify-keyspace-events Kgh => OK");
    driver.ask(subscriber, "SUBSCRIBE __keyspace@0__:h");
    _ = ["HELLO 3", "CLIENT TRACKING ON", "HGET h a"].map(|line| driver.ask(tracker, line));
    _ = ["WATCH h", "MULTI"].map(|line| driver.ask(watcher, line));
    driver.set_time(START_MS + 6);
    assert_eq!(driver.ask(watcher, "EXEC"), "*nil");
    assert_eq!(show_all(&driver.pushes(tracker)), ">['invalidate' ['h']]");
    driver.advance(100);
    let events = show_all(&driver.pushes(subscriber)).replace("'message' '__keyspace@0__:h' ", "");
    assert_eq!(events, "['hexpired'] ['hexpired'] ['del']");
}

#[test]
fn a_script_that_is_rolled_back_leaves_the_times_as_they_were() {
    let mut driver = Driver::with_stopwatch(100_000);
    expect(&mut driver, "HSET h a 1 b 2 => 2; HPEXPIRE h 5 FIELDS 1 a => [1]");
    let script = "redis.call('hset', 'h', 'a', 3) redis.call('hpexpire', 'h', 1, 'fields', 1, 'b') \
        while true do end";
    assert!(show(&driver.call(OPERATOR, &["EVAL", script, "0"])).contains("rolled back"));
    driver.advance(6);
    assert_eq!(driver.engine.counters().expired_fields, 1);
    expect(&mut driver, "HGETALL h => ['b' '2']");
    driver.assert_replicated();
}

#[test]
fn no_field_gets_a_time_below_level_7() {
    let mut driver = Driver::new();
    expect(&mut driver, "HSETEX h EX 9 FIELDS 1 a 1 => 1");
    let Frame::Bulk(payload) = driver.call(OPERATOR, &["DUMP", "h"]) else { panic!("there is no payload") };
    let mut driver = Driver::locked();
    driver.conditions.has_field_expiry = false;
    expect(&mut driver, "HSETEX h KEEPTTL FIELDS 1 a 1 => 1; HPERSIST h FIELDS 1 a => [-1]");
    for line in ["HEXPIRE h 9 FIELDS 1 a", "HGETEX h EX 9 FIELDS 1 a", "HSETEX h EX 9 FIELDS 1 a 2"] {
        assert!(driver.ask(OPERATOR, line).contains("level 7"), "{line}");
    }
    assert!(show(&driver.call(OPERATOR, &[&b"RESTORE"[..], b"k", b"0", &payload])).contains("level 7"));
    expect(&mut driver, "HGETDEL h FIELDS 1 a => ['1']; TRANSFER BEGIN origin a => 1");
    let mut batch = BatchWriter::default();
    batch.push(Mutation::Edit {
        db: 0,
        key: b"h",
        edit: Edit::ExpireField { field: b"a", expires_ms: Some(1) },
    });
    let reply = driver.call(OPERATOR, &[&b"TRANSFER"[..], b"APPLY", b"a", b"1", &batch.take()]);
    assert!(show(&reply).contains("level 7"));
}

#[test]
fn a_hash_of_512_short_fields_keeps_their_order() {
    let pairs = String::from_iter((0..512).map(|at| format!(" field{at} value{at}")));
    let names = Vec::from_iter((0..512).map(|at| format!("'field{at}'"))).join(" ");
    expect(
        &mut Driver::new(),
        &format!("HSET h{pairs} => 512; HEXPIRE h 9 FIELDS 1 field7 => [1]; HKEYS h => [{names}]"),
    );
}

#[test]
fn a_watch_notices_only_the_fields_that_expire_after_it() {
    let mut driver = with_expired(1000);
    expect(&mut driver, "WATCH h => OK; MULTI => OK; HSETEX h PX 5 FIELDS 1 late 1 => QUEUED; EXEC => [1]");
    expect(&mut driver, "WATCH h => OK; HSET h kept 2 => 0; MULTI => OK; EXEC => *nil");
    expect(&mut driver, "WATCH h => OK; MULTI => OK");
    driver.set_time(START_MS + 12);
    expect(&mut driver, "EXEC => *nil");
    assert!(driver.engine.counters().expired_fields < 1000);
}

#[test]
fn random_fields_are_found_without_listing_the_hash() {
    let mut driver = with_expired(3000);
    let pairs = String::from_iter((0..2000).map(|at| format!(" kept{at} 1")));
    expect(&mut driver, &format!("HSET h{pairs} => 2000"));
    driver.slow_calls = 0;
    for (line, count) in [("HRANDFIELD h", 1), ("HRANDFIELD h 50", 50), ("HRANDFIELD h -50", 50)] {
        assert_eq!(driver.ask(OPERATOR, line).matches("kept").count(), count, "{line}");
        assert_eq!(driver.slow_calls, 0, "{line}");
    }
}
