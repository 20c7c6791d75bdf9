//! Small requests that would multiply the work.

use quorate_resp::Frame;

use crate::common::{Driver, OPERATOR, show};

#[test]
fn a_long_key_is_slow_and_limits_the_number_of_edits() {
    let mut driver = Driver::new();
    let key = "k".repeat(1 << 20);
    assert_eq!(driver.ask(OPERATOR, &format!("RPUSH l{}", " 1".repeat(1100))), "1100");
    let members = String::from_iter((0..1100).map(|at| format!(" {at}")));
    driver.ask(OPERATOR, &format!("SADD s{members}"));
    let slow_calls = driver.slow_calls;
    assert_eq!(driver.ask(OPERATOR, &format!("SADD {} a", &key[..2000])), "1");
    assert_eq!(driver.slow_calls, slow_calls + 1);
    let Frame::Bulk(payload) = driver.call(OPERATOR, &["DUMP", "l"]) else { panic!("no payload") };
    let replies = [
        show(&driver.call(OPERATOR, &[b"RESTORE", key.as_bytes(), b"0", &payload])),
        driver.ask(OPERATOR, &format!("SORT l STORE {key}")),
        driver.ask(OPERATOR, &format!("BITFIELD {key}{}", " INCRBY u8 0 1".repeat(1100))),
        driver.ask(OPERATOR, &format!("SUNIONSTORE {key} s")),
        driver.ask(OPERATOR, &format!("RPUSH {key}{members}")),
    ];
    assert_eq!(replies, ["-ERR the key is too long for so many elements"; 5]);
    assert_eq!(driver.engine.key_count(), 3);
}

#[test]
fn a_repeated_hyperloglog_is_read_once() {
    let mut driver = Driver::new();
    driver.ask(OPERATOR, "PFADD h a");
    let slow_calls = driver.slow_calls;
    assert_eq!(driver.ask(OPERATOR, &format!("PFCOUNT{}", " h".repeat(1000))), "1");
    assert_eq!(driver.slow_calls, slow_calls);
}

#[test]
fn many_scans_of_a_packed_hash_are_slow() {
    let mut driver = Driver::new();
    driver.ask(OPERATOR, &format!("HSET h{}", String::from_iter((0..512).map(|at| format!(" {at} 1")))));
    assert_eq!(driver.ask(OPERATOR, "HEXPIRE h 99 FIELDS 1 7"), "[1]");
    driver.slow_calls = 0;
    driver.ask(OPERATOR, &format!("HMGET h{}", String::from_iter((0..512).map(|at| format!(" {at}")))));
    assert_eq!(driver.slow_calls, 0, "a follower can read each field once");
    for (count, slow_calls) in [(1, 0), (550, 1)] {
        let fields = " 0".repeat(count);
        for at in 0..count {
            driver.ask(OPERATOR, &format!("COPY h h{at}"));
        }
        driver.ask(OPERATOR, &format!("RPUSH l{fields}"));
        for line in [
            format!("EXISTS{}", " h".repeat(count)),
            format!("HMGET h{fields}{fields}"),
            format!("HSET h{fields}{fields}"),
            format!("HTTL h FIELDS {count}{fields}"),
            format!("HPERSIST h FIELDS {count}{fields}"),
            format!("HSETEX h FIELDS {count}{fields}{fields}"),
            format!("HDEL h{}", " absent".repeat(count)),
            format!("HRANDFIELD h -{count}"),
            "SORT l BY nosort GET h*->0".into(),
            "KEYS absent".into(),
        ] {
            driver.slow_calls = 0;
            assert!(!driver.ask(OPERATOR, &line).starts_with('-'), "{line}");
            assert_eq!(driver.slow_calls, slow_calls, "{line}");
        }
    }
}
