//! Tests when `--once` and `--switch` end.

use quorate_kafka_transfer::Failure;
use quorate_kafka_transfer::report::{Goal, Report, TopicLag};

fn report(source_end: i64, copied_end: i64, is_unstable: bool) -> Report {
    Report {
        topics: [("t".into(), TopicLag { id: 1, is_unstable, ..TopicLag::default() })].into(),
        source_ends: [((1, 0), source_end)].into(),
        copied_ends: [((1, 0), copied_end)].into(),
        ..Report::default()
    }
}

#[test]
fn catching_up_does_not_chase_a_busy_source() {
    let mut goal = Goal::default();
    let failures = [Failure { is_permanent: false, message: String::new() }].into();
    let failed = Report { failures, ..report(30, 10, false) };
    let rounds = [report(10, 5, false), report(20, 9, false), failed, report(40, 10, false)];
    assert_eq!(rounds.map(|it| goal.has_caught_up(&it)), [false, false, false, true]);
}

#[test]
fn the_switch_waits_for_producers_consumers_and_transactions() {
    let mut goal = Goal::default();
    let rounds = [
        (report(5, 5, false), "quiet"),
        (report(6, 6, false), "producers"),
        (Report { moving_group: Some("g".into()), ..report(6, 6, false) }, "group g"),
        (report(6, 6, false), "quiet"),
        (report(6, 5, false), "caught up"),
        (report(6, 6, true), "transaction"),
    ];
    for ((report, why), ms) in rounds.into_iter().zip(0..) {
        assert!(goal.obstacle(&report, ms..ms + 1, 1).unwrap().contains(why), "{why}");
    }
    assert_eq!(goal.obstacle(&report(6, 6, false), 6..7, 1), None);
}

#[test]
fn a_remedy_stays_on_the_line_of_its_failure() {
    let error = quorate_client::ClientError::Input("cause\n  remedy".into());
    assert_eq!(quorate_kafka_transfer::failure_of_call(error).message, "cause; remedy");
}
