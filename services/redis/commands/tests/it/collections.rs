//! What a comparison with Redis does not show of hashes, sets and sorted sets: limits, chance and waiting.

use std::collections::BTreeMap;

use crate::common::{Driver, OPERATOR, show_all};

/// Returns a cache with the hash `h`, the set `s` and the sorted set `z`.
fn filled(len: usize) -> Driver {
    let mut driver = Driver::new();
    let members: String = (0..len).map(|at| format!(" {at}")).collect();
    let pairs: String = (0..len).map(|at| format!(" {at} {at}")).collect();
    for line in [format!("HSET h{pairs}"), format!("SADD s{members}"), format!("ZADD z{pairs}")] {
        assert_eq!(driver.ask(OPERATOR, &line), len.to_string());
    }
    driver.slow_calls = 0;
    driver
}

#[test]
fn only_long_work_is_postponed_and_it_is_done_once() {
    let mut driver = filled(17_000);
    let quick = "HSCAN h 0, SRANDMEMBER s 5, ZCOUNT z -inf inf, SINTERCARD 2 s s LIMIT 5, SINTER s absent, \
        ZDIFF 2 absent z, ZRANGE z 0 inf BYSCORE LIMIT 16900 5";
    let slow = "HGETALL h, SSCAN s 0 COUNT 99999, ZRANGE z 0 -1, HRANDFIELD h -5000, SUNION s, ZDIFF 2 z s, \
        ZINTERCARD 2 z s, ZRANGESTORE copy z 0 2999, SPOP s 3000, ZPOPMAX z 3000, ZREMRANGEBYRANK z 0 2999";
    for (lines, slow_calls) in [(quick, 0), (slow, 1)] {
        for line in lines.split(", ") {
            assert!(!driver.ask(OPERATOR, line).starts_with('-'), "{line}");
            assert_eq!(std::mem::take(&mut driver.slow_calls), slow_calls, "{line}");
        }
    }
    let lens = ["SCARD s", "ZCARD z", "ZCARD copy"].map(|line| driver.ask(OPERATOR, line));
    assert_eq!(lens, ["14000", "11000", "3000"]);
    driver.assert_replicated();
}

#[test]
fn huge_counts_are_cut_to_the_collection_or_refused() {
    let mut driver = filled(1);
    for (line, expected) in [
        ("SRANDMEMBER s -#", "-ERR value is out of range, the count must be at least -1000000"),
        ("HRANDFIELD h -# WITHVALUES", "-ERR value is out of range"),
        ("ZRANDMEMBER absent -#", "[]"),
        ("ZRANDMEMBER z #", "['0']"),
        ("HSCAN h 0 COUNT #", "['0' ['0' '0']]"),
        ("ZRANGE z + - BYLEX REV LIMIT # #", "[]"),
        ("ZUNION # z", "-ERR syntax error"),
        ("SPOP s #", "['0']"),
        ("ZMPOP 1 z MAX COUNT #", "['z' [['0' '0']]]"),
    ] {
        assert_eq!(driver.ask(OPERATOR, &line.replace('#', &i64::MAX.to_string())), expected, "{line}");
    }
    assert_eq!(driver.slow_calls, 0);
}

#[test]
fn a_result_without_room_leaves_its_target_alone() {
    let mut driver = filled(1000);
    driver.ask(OPERATOR, "CONFIG SET maxmemory-policy noeviction");
    driver.ask(OPERATOR, "HSET t f v");
    driver.conditions.memory_limit = driver.engine.table().memory() as u64 + 10_000;
    for line in ["SUNIONSTORE t s", "ZINTERSTORE t 2 z s", "ZRANGESTORE t z 0 -1"] {
        assert!(driver.ask(OPERATOR, line).starts_with("-OOM"), "{line}");
    }
    assert_eq!(driver.ask(OPERATOR, "HLEN t"), "1");
    assert_eq!(driver.ask(OPERATOR, "ZRANGESTORE t z 0 9"), "10");
}

#[test]
fn all_picks_are_equally_likely() {
    let mut driver = filled(4);
    for (line, outcomes) in [("ZRANDMEMBER z", 4), ("SRANDMEMBER s 2", 6), ("HRANDFIELD h -2", 16)] {
        let mut seen = BTreeMap::new();
        (0..100 * outcomes).for_each(|_| *seen.entry(driver.ask(OPERATOR, line)).or_insert(0) += 1);
        assert!(seen.len() == outcomes && seen.values().all(|it| (60..140).contains(it)), "{seen:?}");
    }
}

#[test]
fn blocked_pops_are_served_in_order_or_time_out() {
    let mut driver = filled(4);
    let clients =
        ["BZPOPMAX a b 0", "BZMPOP 0 2 a b MIN COUNT 2", "BZPOPMIN b 0", "BZPOPMIN b 1"].map(|line| {
            let client = driver.connect();
            assert_eq!(driver.ask(client, line), "");
            client
        });
    driver.ask(OPERATOR, "SADD b other-type");
    assert_eq!(driver.ask(OPERATOR, "ZUNIONSTORE b 1 z"), "4");
    driver.advance(1001);
    let replies = clients.map(|client| show_all(&driver.replies(client)));
    assert_eq!(replies, ["['b' '3' '3']", "['b' [['0' '0'] ['1' '1']]]", "['b' '2' '2']", "*nil"]);
    driver.assert_replicated();
}

#[test]
fn negative_zero_is_computed_but_never_stored() {
    let mut driver = filled(1);
    assert_eq!(driver.ask(OPERATOR, "ZUNION 1 z WEIGHTS -1 WITHSCORES"), "['0' '-0']");
    let mut driver = filled(200);
    assert_eq!(driver.ask(OPERATOR, "ZUNIONSTORE z 1 z WEIGHTS -1"), "200");
    assert_eq!(driver.ask(OPERATOR, "ZSCORE z 0"), "'0'");
}
