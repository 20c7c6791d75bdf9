//! The summary of skipped tests. `proof/harness/src/skip.rs` records them, one line for each.

use std::collections::{BTreeMap, BTreeSet};

/// The environment variable that tells the tests where to record a skip.
pub const FILE_VARIABLE: &str = "QUORATE_TEST_SKIPS";

/// The maximum number of test names that the summary lists under each reason for skipping.
const NAMED_TESTS: usize = 5;

/// The start of the only reason that is always accepted. The programs and data of earlier releases are not in
/// the repository, and no script can install them.
const RELEASES_ABSENT: &str = "the files of earlier releases are absent";

/// Returns true if a test was skipped for lack of a program or a privilege.
pub fn has_avoidable(records: &str) -> bool {
    let is_accepted = |(_, reason): (&str, &str)| reason.starts_with(RELEASES_ABSENT);
    !records.lines().all(|line| line.split_once('\t').is_some_and(is_accepted))
}

/// Returns the skipped tests grouped by reason. Each line of `records` has a test, a tab and a reason.
pub fn summary(records: &str) -> String {
    let mut by_reason: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in records.lines() {
        let (test, reason) = line.split_once('\t').unwrap_or((line, "no reason was given"));
        by_reason.entry(reason).or_default().insert(test);
    }
    let count = by_reason.values().flatten().collect::<BTreeSet<_>>().len();
    let mut text = format!("tests skipped, wholly or in part: {count}\n");
    for (reason, tests) in by_reason {
        text += &format!("  {reason}:\n");
        text.extend(tests.iter().take(NAMED_TESTS).map(|test| format!("    {test}\n")));
        if tests.len() > NAMED_TESTS {
            text += &format!("    and {} more\n", tests.len() - NAMED_TESTS);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absent_releases_are_unavoidable() {
        let releases = format!("a\t{RELEASES_ABSENT}: set a variable\n");
        assert!(!has_avoidable("") && !has_avoidable(&releases));
        assert!(has_avoidable(&format!("{releases}b\tno etcd\n")));
    }

    #[test]
    fn a_test_counts_once_and_is_listed_under_each_reason() {
        let records = "b\tno etcd\na\tno etcd\na\tno etcd\na\tno IPv6\n";
        let expected = "tests skipped, wholly or in part: 2\n  no IPv6:\n    a\n  no etcd:\n    a\n    b\n";
        assert_eq!(summary(records), expected);
        assert_eq!(summary(""), "tests skipped, wholly or in part: 0\n");
    }

    #[test]
    fn a_long_list_is_shortened() {
        let records: String = (0..8).map(|number| format!("t{number}\tnot Raft\n")).collect();
        let summary = summary(&records);
        assert!(summary.contains(": 8\n") && summary.ends_with("    t4\n    and 3 more\n"), "{summary}");
    }

    #[test]
    fn the_harness_reads_the_same_variable() {
        let harness = include_str!("../../../proof/harness/src/skip.rs");
        assert!(harness.contains(&format!("{FILE_VARIABLE:?}")));
    }
}
