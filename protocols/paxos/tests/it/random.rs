//! Random runs with faults: every property is checked after every step, and the cluster must recover.
//!
//! `PAXOS_SEED=n` runs only seed n, and shows the end of its transcript if it fails. `PAXOS_SEEDS=n` runs n
//! seeds.
//!
//! Bugs found this way so far:
//!
//! * With its promise, an acceptor sends a report of the entries that it has accepted, possibly in several
//!   parts. An acceptor sent the first part, restarted with a damaged disk, and then sent the rest, which
//!   lacked the lost entries. A damaged acceptor must not continue a report.
//! * A restarted node held all entries, but did not know that they were chosen. To lead, it needed the
//!   promise of another node, which had compacted those slots and was itself unable to lead. No node ever led
//!   (seed 2475). That is why an acceptor answers `Compacted`, with the ballot of its last compacted slot.
//! * The leader had probed an acceptor because of a gap in the acceptor's log. The leader mistook an
//!   acceptance of later slots for the answer to that probe, and sent everything again.

use crate::common::Adapter;

#[test]
fn the_first_seeds_break_nothing() {
    quorate_golden::chaos::check_seeds::<Adapter>(40);
}

mod long {
    use super::*;

    #[test]
    fn random_faults_break_nothing_and_service_recovers() {
        quorate_golden::chaos::check_seeds::<Adapter>(1_000);
    }
}
