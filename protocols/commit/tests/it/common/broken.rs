//! An implementation of `Rules` in which one rule is broken.
//!
//! The broken rule is chosen at run time. With one type per rule, the generic code of the whole crate would
//! be compiled once per rule.

use std::cell::Cell;

use quorate_commit::{Paper, Rules};

thread_local! {
    /// The name of the rule that is broken on this thread.
    static RULE: Cell<&'static str> = const { Cell::new("") };
}

pub struct Broken;

/// Makes [`Broken`] break the rule of this name, and no other, on the current thread.
pub fn break_rule(name: &'static str) {
    RULE.set(name);
}

macro_rules! rules {
    ($($rule:ident)*) => {
        impl Rules for Broken {
            $(
                fn $rule() -> bool {
                    RULE.get() != stringify!($rule) && Paper::$rule()
                }
            )*
        }
    };
}

rules! {
    records_its_yes
    fences_before_answering
    decides_before_telling
    needs_all_votes
    decision_is_final
    asks_when_in_doubt
    locks_ranges
    holds_until_decided
    younger_dies
    prepares_above_closed
    commits_at_latest
    refuses_below_floor
    tells_once_staged
    staged_waits_for_a_no
    third_round_commits
    joins_later_attempts_only
    takes_up_latest_attempt
}
