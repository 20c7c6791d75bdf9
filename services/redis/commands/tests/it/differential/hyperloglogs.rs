//! Compares HyperLogLogs that drawn commands do not produce: dense ones and corrupt ones.

use super::servers::Process;
use crate::common::{Driver, OPERATOR, words};

fn assert_agree(driver: &mut Driver, oracle: &mut Process, lines: &str) {
    for line in lines.split(", ") {
        let request = words(line);
        assert!(Some(driver.call(OPERATOR, &request)) == oracle.exchange(0, &request), "{line:.60}");
    }
}

#[test]
fn counts_and_bytes_are_those_of_redis_up_to_100_000_elements() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut driver = Driver::new();
    let mut both = |lines: &str| assert_agree(&mut driver, &mut oracle, lines);
    both("PFADD small x y z, PFADD log, EXPIREAT log 9000000000");
    let sizes = [0, 1, 500].into_iter().chain((1600..1800).step_by(10)).chain([10_000, 99_990, 100_000]);
    for (from, to) in sizes.clone().zip(sizes.skip(1)) {
        let elements: String = (from..to).map(|at| format!(" user:{at}")).collect();
        both(&format!("PFADD log{elements}, GET log, PFCOUNT log, GET log, EXPIRETIME log"));
        both("PFCOUNT log small, DEL union, PFMERGE union log small, GET union");
    }
    driver.assert_replicated();
}

#[test]
fn corrupt_values_give_the_errors_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut driver = Driver::new();
    for damage in
        ["APPEND log hello", "SETRANGE log 0 x", "SETRANGE log 4 \0", "SETRANGE log 16 00", "SET log HYLL"]
    {
        let lines =
            format!("DEL log, PFADD log a b, {damage}, PFCOUNT log, PFCOUNT log x, PFMERGE x log, GET x");
        assert_agree(&mut driver, &mut oracle, &lines);
    }
}
