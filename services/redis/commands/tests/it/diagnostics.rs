//! The slow log and monitors.

use crate::common::{Driver, show_all};

#[test]
fn quick_calls_are_timed_only_under_a_low_threshold() {
    let mut driver = Driver::with_stopwatch(20_000);
    let client = driver.connect();
    driver.ask(client, "SLOWLOG RESET");
    driver.ask(client, "SET k v");
    assert_eq!(driver.ask(client, "SLOWLOG LEN"), "0");
    driver.ask(client, &format!("RPUSH list{}", " x".repeat(20_000)));
    let log = driver.ask(client, "SLOWLOG GET");
    assert!(log.contains("20000 ['RPUSH'") && log.contains("(19971 more arguments)"), "{log}");
    driver.ask(client, "CONFIG SET slowlog-log-slower-than 9999 slowlog-max-len 3");
    for line in ["AUTH secret", "HELLO 2 AUTH nobody secret", "CONFIG SET maxmemory 0 requirepass secret"] {
        driver.ask(client, line);
    }
    let log = driver.ask(client, "SLOWLOG GET -1");
    assert!(log.contains("['AUTH' '(redacted)']") && !log.contains("secret"), "{log}");
    assert_eq!(driver.ask(client, "SLOWLOG LEN"), "3");
}

#[test]
fn a_monitor_sees_each_command_once_and_no_secret() {
    let mut driver = Driver::new();
    let [monitor, client] = [driver.connect(), driver.connect()];
    assert_eq!(driver.ask(monitor, "MONITOR"), "OK");
    driver.call(client, &["ECHO", "\r\n"]);
    let long = format!("RPUSH list{}", " x".repeat(9_000));
    for line in ["AUTH secret", "CONFIG GET port", "MULTI", &long, &long, "EXEC"] {
        driver.ask(client, line);
    }
    let lines = driver.pushes(monitor);
    let text = show_all(&lines);
    assert!(lines.len() == 6 && text.contains("(redacted)") && !text.contains("secret"), "{text}");
    driver.ask(monitor, "RESET");
    driver.ask(client, "PING");
    assert!(driver.pushes(monitor).is_empty());
}

#[test]
fn a_monitor_that_may_have_missed_a_command_is_closed() {
    let mut driver = Driver::new();
    let monitor = driver.connect();
    driver.ask(monitor, "MONITOR");
    driver.change_leader_after(2, "SET x 1");
    driver.ask(monitor, "PING");
    assert!(driver.is_closed(monitor));
}
