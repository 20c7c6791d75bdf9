//! The summary of a run of tests: where the time went, and what has failed.

use std::collections::BTreeMap;

use super::pool::Outcome;

/// The budget of a test outside the long tier. Exceeding it is only a warning, because machines differ.
const BUDGET_PROCESSOR_SECONDS: f64 = 5.0;
const BUDGET_ELAPSED_SECONDS: f64 = 20.0;

/// Returns the processor time of each crate, and the times of all tests or of those that exceed the budget.
pub fn times(outcomes: &[Outcome<'_>], lists_all: bool) -> String {
    let mut by_crate = BTreeMap::<&str, f64>::new();
    for outcome in outcomes {
        *by_crate.entry(&outcome.test.folder).or_default() += outcome.processor_seconds;
    }
    let mut text = format!("\nprocessor seconds: {:.0} in all\n", by_crate.values().sum::<f64>());
    by_crate.retain(|_, seconds| *seconds >= 1.0);
    text.extend(by_crate.iter().map(|(folder, seconds)| format!("{seconds:7.0}  {folder}\n")));

    let mut listed: Vec<_> = outcomes.iter().filter(|outcome| lists_all || is_over_budget(outcome)).collect();
    listed.sort_by(|a, b| b.processor_seconds.total_cmp(&a.processor_seconds));
    if lists_all {
        text += "processor and elapsed seconds:\n";
    } else if !listed.is_empty() {
        text += &format!(
            "above {BUDGET_PROCESSOR_SECONDS} processor or {BUDGET_ELAPSED_SECONDS} elapsed seconds:\n"
        );
    }
    for Outcome { test, processor_seconds, elapsed_seconds, .. } in listed {
        text += &format!("{processor_seconds:7.1} {elapsed_seconds:7.1}  {test}\n");
    }
    text
}

fn is_over_budget(outcome: &Outcome<'_>) -> bool {
    let is_slow = outcome.processor_seconds > BUDGET_PROCESSOR_SECONDS
        || outcome.elapsed_seconds > BUDGET_ELAPSED_SECONDS;
    is_slow && !outcome.test.is_long()
}

/// Prints each failure's panic again, where it is easy to find, and the counts.
///
/// # Errors
/// Fails if a test has failed.
pub fn conclude(outcomes: &[Outcome<'_>]) -> Result<(), String> {
    let mut failed = 0;
    for outcome in outcomes {
        let Some(output) = &outcome.failure else { continue };
        failed += 1;
        println!("\nFAILED {}", outcome.test);
        let panic = output.lines().skip_while(|line| !line.contains(" panicked at "));
        panic.take(4).for_each(|line| println!("  {line:.400}"));
    }
    println!("\n{} passed, {failed} failed", outcomes.len() - failed);
    if failed == 0 { Ok(()) } else { Err(format!("{failed} of {} tests failed", outcomes.len())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::listing::Test;

    fn test(name: &str) -> Test {
        Test { folder: "store/a".into(), binary: "a".into(), name: name.into() }
    }

    fn passed(test: &Test, processor_seconds: f64, elapsed_seconds: f64) -> Outcome<'_> {
        Outcome { test, failure: None, processor_seconds, elapsed_seconds }
    }

    #[test]
    fn a_slow_test_is_named_unless_it_is_in_the_long_tier() {
        let names = ["quick", "computes", "waits", "long::a"];
        let [quick, computes, waits, long] = &names.map(test);
        let outcomes = [
            passed(quick, 1.0, 1.0),
            passed(computes, 6.0, 6.0),
            passed(waits, 1.0, 21.0),
            passed(long, 9.0, 9.0),
        ];
        let named = |lists_all| names.map(|name| times(&outcomes, lists_all).contains(name));
        assert_eq!(named(false), [false, true, true, false]);
        assert_eq!(named(true), [true; 4]);
        assert!(times(&outcomes, false).contains(" 17  store/a\n"));
    }

    #[test]
    fn one_failure_fails_the_run() {
        let test = test("a");
        let failed = Outcome { failure: Some(String::new()), ..passed(&test, 0.0, 0.0) };
        assert_eq!(conclude(&[passed(&test, 0.0, 0.0), failed]), Err("1 of 2 tests failed".into()));
        assert_eq!(conclude(&[passed(&test, 0.0, 0.0)]), Ok(()));
    }
}
