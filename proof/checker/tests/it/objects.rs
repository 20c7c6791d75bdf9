//! Tests the check of a bucket's histories. It must accept linearizable histories, and reject variants of
//! them in which one answer is wrong.

use quorate_checker::objects::{Change, Condition, Operation, Step, check};

fn put(key: &str, value: u64, condition: Condition) -> Vec<Change> {
    vec![Change::Put { key: key.into(), value, condition }]
}

fn listed(has_folders: bool, entries: &[(&str, Option<u64>)]) -> Step {
    let entries = entries.iter().map(|(key, value)| (key.to_string(), *value)).collect();
    Step::Listed { prefix: String::new(), has_folders, entries }
}

fn is_linearizable(steps: impl IntoIterator<Item = (u64, u64, Step)>) -> bool {
    let operation = |(invoked, answered, step)| Operation { invoked, answered, step };
    check(&steps.into_iter().map(operation).collect::<Vec<_>>()).is_ok()
}

#[test]
fn a_read_may_miss_a_put_only_while_they_overlap() {
    let history = |invoked| {
        [
            (1, 3, Step::Changed(put("a", 1, Condition::Always))),
            (invoked, 5, Step::Read { key: "a".into(), value: None }),
        ]
    };
    assert!(is_linearizable(history(2)) && !is_linearizable(history(4)));
}

#[test]
fn overlapping_puts_have_either_order() {
    for (value, expected) in [(1, true), (2, true), (3, false)] {
        let puts = [1, 2].map(|value| (value, 4, Step::Changed(put("a", value, Condition::Always))));
        let read = (5, 6, Step::Read { key: "a".into(), value: Some(value) });
        assert_eq!(is_linearizable(puts.into_iter().chain([read])), expected);
    }
}

#[test]
fn exactly_one_of_two_conditional_puts_wins() {
    type Outcome = fn(Vec<Change>) -> Step;
    let race = |first: Outcome, second: Outcome| {
        is_linearizable([
            (1, 3, first(put("a", 1, Condition::Absent))),
            (2, 4, second(put("a", 2, Condition::Absent))),
        ])
    };
    assert!(race(Step::Changed, Step::Refused) && race(Step::Refused, Step::Changed));
    assert!(!race(Step::Changed, Step::Changed) && !race(Step::Refused, Step::Refused));
}

#[test]
fn a_listing_shows_a_renamed_folder_whole() {
    let sees = |listing| {
        let filled = [put("a/1", 1, Condition::Always), put("a/2", 2, Condition::Always)].concat();
        let rename = vec![Change::RenameFolder { from: "a/".into(), to: "b/".into() }];
        is_linearizable([(1, 2, Step::Changed(filled)), (3, 6, Step::Changed(rename)), (4, 5, listing)])
    };
    assert!(sees(listed(false, &[("a/1", Some(1)), ("a/2", Some(2))])));
    assert!(sees(listed(false, &[("b/1", Some(1)), ("b/2", Some(2))])));
    assert!(!sees(listed(false, &[("a/2", Some(2)), ("b/1", Some(1))])));
    assert!(sees(listed(true, &[("b/", None)])) && !sees(listed(true, &[("a/", None), ("b/", None)])));
}
