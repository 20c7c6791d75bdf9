//! Random runs with faults: every property is checked after every step, and the cluster must recover.
//!
//! `PAXOS_SEED=n` runs one seed and shows the end of its transcript if it fails; `PAXOS_SEEDS=n` runs as
//! many.
//!
//! Bugs found this way so far:
//!
//! * An acceptor promised, restarted with a damaged disk, and continued its report: half of it was from
//!   before the damage, half from after. It may not continue a promise either.
//! * A node had restarted and held everything without knowing it to be chosen; another, whose promise it
//!   needed, had compacted those slots, and could not lead itself. No node ever led (seed 2475). Now an
//!   acceptor answers `Compacted`, with the ballot.
//! * An acceptance that arrived while a gap before it was being filled was taken for the answer to that, and
//!   everything was sent again.

use crate::common::Adapter;

#[test]
fn random_faults_break_nothing_and_service_recovers() {
    quorate_golden::chaos::check_seeds::<Adapter>(300);
}
