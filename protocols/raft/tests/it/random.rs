//! Random runs with faults: every property is checked after every step, and the cluster must recover.
//!
//! `RAFT_SEED=n` runs only seed n, and shows the end of its transcript if it fails. `RAFT_SEEDS=n` runs n
//! seeds.
//!
//! Bugs found this way so far:
//!
//! * A leader's log began at an index at which a follower held an entry of an older term. The leader then
//!   probed that follower endlessly, without a pause (`scripts/conflict_at_base.txt`).
//! * After a lost probe the leader began again at the first entry, or with a snapshot, instead of repeating
//!   the probe (`scripts/lost_probe.txt`).

use crate::common::Adapter;

#[test]
fn the_first_seeds_break_nothing() {
    quorate_golden::chaos::check_seeds::<Adapter>(40);
}

mod long {
    use super::*;

    #[test]
    fn random_faults_break_nothing_and_service_recovers() {
        quorate_golden::chaos::check_seeds::<Adapter>(500);
    }
}
