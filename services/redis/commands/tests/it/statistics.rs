//! The figures of `INFO`, `LATENCY` and `COMMANDLOG` after a known load.

use quorate_resp::Frame;

use crate::common::{Driver, OPERATOR};

fn run(driver: &mut Driver, lines: &str) {
    lines.split(';').for_each(|line| _ = driver.ask(OPERATOR, line));
}

#[track_caller]
fn assert_reports(driver: &mut Driver, expected: &[&str]) {
    let Frame::Bulk(text) = driver.call(OPERATOR, &["INFO", "all"]) else { panic!("INFO has failed") };
    let text = String::from_utf8_lossy(&text);
    for line in expected {
        assert!(text.lines().any(|other| other == *line), "{line} is not in {text}");
    }
}

#[test]
fn calls_and_errors_are_counted_exactly() {
    let mut driver = Driver::new();
    run(&mut driver, "CONFIG RESETSTAT; SET a b PX 1000; SET c d PX 3000; GET; LLEN a; NOSUCH; AUTH x y");
    run(&mut driver, "EVAL 'redis.call([[llen]], [[a]])' 0; EVAL 'return {err = [[MY:OWN x]]}' 0");
    (0..500).for_each(|_| run(&mut driver, "GET a"));
    assert_reports(
        &mut driver,
        &[
            "cmdstat_get:calls=500,usec=1000,usec_per_call=2.00,rejected_calls=1,failed_calls=0",
            "cmdstat_llen:calls=2,usec=4,usec_per_call=2.00,rejected_calls=0,failed_calls=2",
            "cmdstat_eval:calls=2,usec=8,usec_per_call=4.00,rejected_calls=0,failed_calls=2",
            "latency_percentiles_usec_get:p50=2.047,p99=2.047,p99.9=2.047",
            "errorstat_ERR:count=2",
            "errorstat_WRONGTYPE:count=2",
            "errorstat_MY_OWN:count=1",
            "total_error_replies:6",
            "total_commands_processed:508",
            "instantaneous_ops_per_sec:338",
            "acl_access_denied_auth:1",
            "db0:keys=2,expires=2,avg_ttl=2000",
        ],
    );
    assert_eq!(
        driver.ask(OPERATOR, "LATENCY HISTOGRAM get"),
        "['get' ['calls' 500 'histogram_usec' [2 500]]]"
    );
    assert!(!driver.ask(OPERATOR, "INFO").contains("cmdstat"));
    driver.advance(2_000);
    assert_reports(&mut driver, &["instantaneous_ops_per_sec:0", "db0:keys=1,expires=1,avg_ttl=1000"]);
    driver.change_leader();
    assert_reports(&mut driver, &["total_error_replies:0", "keyspace_hits:0"]);
}

#[test]
fn a_script_that_is_run_again_counts_once() {
    let mut driver = Driver::new();
    run(&mut driver, "EVAL 'redis.pcall([[incrby]], 1, [[x]]) collectgarbage()' 0");
    assert_eq!(driver.slow_calls, 1);
    let calls = "cmdstat_incrby:calls=1,usec=2,usec_per_call=2.00,rejected_calls=0,failed_calls=1";
    assert_reports(&mut driver, &[calls, "errorstat_ERR:count=1"]);
}

#[test]
fn scripts_cannot_add_codes_of_errors_without_a_bound() {
    let mut driver = Driver::new();
    (0..200).for_each(|at| run(&mut driver, &format!("EVAL 'return {{err = ARGV[1]}}' 0 'E{at} x'")));
    run(&mut driver, "GET");
    assert_reports(&mut driver, &["errorstat_ERRORSTATS_OVERFLOW:count=72", "errorstat_ERR:count=1"]);
}

#[test]
fn the_monitor_and_the_logs_follow_their_thresholds() {
    let mut driver = Driver::with_stopwatch(3_000);
    run(&mut driver, "CONFIG SET latency-monitor-threshold 2 commandlog-reply-larger-than 100");
    run(&mut driver, &format!("ECHO a; ECHO {}", "a".repeat(100)));
    for (line, expected) in [
        ("LATENCY LATEST", "[['fast-command' 1800000000 3 3]]"),
        ("LATENCY HISTORY fast-command", "[[1800000000 3]]"),
        ("LATENCY RESET fast-command other", "1"),
        ("COMMANDLOG LEN large-request", "0"),
        ("COMMANDLOG GET -1 large-reply", "[[0 1800000000 108 ['ECHO'"),
        ("COMMANDLOG RESET large-reply", "OK"),
        ("COMMANDLOG LEN large-reply", "0"),
        ("COMMANDLOG LEN other", "-ERR type"),
    ] {
        let reply = driver.ask(OPERATOR, line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
}

#[test]
fn rewrites_and_batches_are_reported() {
    let mut driver = Driver::new();
    driver.advance(9_000);
    run(&mut driver, "CONFIG RESETSTAT; PING");
    for (bytes, is_rewriting, now_ms) in [(90, true, 1_000), (20, false, 4_000), (30, false, 5_000)] {
        driver.engine.observe_journal(bytes, is_rewriting, now_ms);
    }
    assert_reports(&mut driver, &["total_reads_processed:2", "client_recent_max_input_buffer:31"]);
    assert_reports(&mut driver, &["aof_base_size:20", "aof_current_size:30", "aof_last_rewrite_time_sec:3"]);
}
