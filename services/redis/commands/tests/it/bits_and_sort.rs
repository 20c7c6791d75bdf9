//! What random commands do not show of bitmaps and `SORT`: limits, rights, events and unspecified orders.

use crate::common::{Driver, OPERATOR};
use crate::scenario::{play, run};

#[test]
fn patterns_need_the_right_to_read_all_keys() {
    play(
        "a ACL SETUSER u on nopass +@all ~l ~by; RPUSH l 2 1; AUTH u x; SORT l BY no => a: OK 2 OK ['2' '1']
        a SORT l BY w* => a: -ERR BY option of SORT denied due to insufficient ACL permissions.
        a SORT_RO l GET w* => a: -ERR GET option of SORT denied due to insufficient ACL permissions.
        a SORT l STORE by STORE secret => a: -NOPERM No permissions to access a key",
    );
}

#[test]
fn sets_are_always_sorted_and_expired_weights_are_absent() {
    play(
        "a SADD s c a b; SORT s BY no LIMIT 1 2 => a: 3 ['b' 'c']
        a MSET wa y wb x; SET wc z PXAT 1; SORT s BY w* ALPHA => a: OK OK ['c' 'b' 'a']",
    );
}

#[test]
fn only_changes_are_announced() {
    play(
        "a CONFIG SET notify-keyspace-events KA; RPUSH l 1 => a: OK 1
        b SUBSCRIBE __keyspace@0__:k => b: ['subscribe' '__keyspace@0__:k' 1]
        a SETBIT k 1 1; SETBIT k 1 1 => a: 0 1 | b: ['message' '__keyspace@0__:k' 'setbit']
        a BITOP NOT k k => a: 1 | b: ['message' '__keyspace@0__:k' 'set']
        a SORT l STORE k => a: 1 | b: ['message' '__keyspace@0__:k' 'sortstore']
        a SORT no STORE k; BITOP OR k no => a: 0 0 | b: ['message' '__keyspace@0__:k' 'del']",
    );
}

#[test]
fn results_are_bounded_and_small_edits_stay_small() {
    let mut driver = Driver::new();
    driver.conditions.memory_limit = 8 << 20;
    assert_eq!(driver.ask(OPERATOR, "SETBIT k1 40000000 1"), "0");
    driver.ask(OPERATOR, &format!("RPUSH l{}", " 1".repeat(100)));
    let position = driver.engine.table().position();
    for (line, reply) in [
        ("SETBIT x 4294967295 1", "-OOM"),
        ("BITFIELD x SET u8 0 1 SET u8 40000000 1", "-OOM"),
        ("BITOP NOT x k1", "-OOM"),
        ("SORT l GET k* LIMIT 0 1 STORE x", "-OOM"),
        ("SORT l GET k*", "-ERR SORT needs more"),
        ("SORT l BY k* ALPHA", "-ERR SORT needs more"),
        ("BITPOS k1 1 3 -1 BIT", "40000000"),
    ] {
        assert!(driver.ask(OPERATOR, line).starts_with(reply), "{line}");
    }
    assert_eq!(driver.engine.table().position(), position);
    run(&mut driver, OPERATOR, "SETBIT k1 9 1; BITFIELD k1 INCRBY i64 30000001 -1", 0);
    assert!((1..64).contains(&driver.engine.table().log_len()));
}
