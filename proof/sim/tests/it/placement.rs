//! Tests the balancer on random histories of members, zones and disks.

use quorate_sim::{Options, Plan, run};

use crate::common::assert_passes;

fn options() -> Options {
    let mut plan = Plan::default();
    plan.set("placement=20").expect("a valid setting");
    Options { plan, ..Options::default() }
}

#[test]
fn the_first_histories_violate_no_property() {
    assert!(assert_passes(0..15, options()).moves > 0);
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(), None), run(&options(), None));
}

#[test]
fn a_volume_is_repaired_from_a_member_that_is_still_listed_as_joining() {
    assert_passes(421..422, options());
    assert_passes(793..794, options());
}

mod long {
    use super::*;

    #[test]
    fn a_thousand_histories_end_with_the_best_spread() {
        assert_passes(0..1_000, options());
    }
}
