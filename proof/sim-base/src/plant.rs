//! Planted bugs: the proof that the checks find violations.
//!
//! A check that has never failed proves nothing. Each [`Plant`] is a mistake known from textbooks, errata or
//! public issue trackers. A test demands that each is found within a bounded number of seeds.
//!
//! A bug in the rules of a protocol is planted as a type that implements the `Rules` of a core with one
//! method broken. These types exist only in this crate, so the product cannot enable a bug by accident, as it
//! could with a switch in the core. The types are compiled against the core, so they stay up to date, whereas
//! patch files would soon stop applying. Bugs in the host (disk, recovery, watches) are implemented by the
//! simulated host, for all protocols.
//!
//! | bugs in | file |
//! |---|---|
//! | checkpoints and snapshots of the state | `store` |
//! | watches | `watch` |
//! | leases, locks, permissions, quiescence | `keyspace` |
//! | the rules of Raft, Paxos, Zab, atomic commit, Chord | `raft`, `paxos`, `zab`, `commit`, `chord` |
//! | the object store | the host in `quorate-sim-files` |
//! | topics | `shard`, and the hosts in `quorate-sim-files` |
//! | caches | the rules in `quorate-sim-caches` |
//! | queues | the host in `quorate-sim-queues` |
//! | mirrors | the rules and the host in `quorate-sim-mirror` |
//!
//! # Mistakes that are not planted
//!
//! The following mistakes are not planted, because no run is known in which they violate a property:
//!
//! * A Zab follower that keeps an orphan: an entry that the leader's history does not have. In simulated
//!   runs, synchronization always starts early enough in the log to replace any orphan. Only a scripted test
//!   constructs a history in which dropping the orphan matters (`protocols/zab/tests/scripts/orphan.txt`).
//! * A Paxos membership change that is proposed while earlier slots are not chosen yet. To do harm, the
//!   proposal would have to be lost with its leader and be recovered after many other changes. A script shows
//!   that the core waits (`protocols/paxos/tests/scripts/far_membership.txt`).
//! * A membership change that begins too early: before an entry of the leader's own term is committed
//!   (Ongaro's erratum to single-server changes), or before the previous change is committed. Every change of
//!   voters goes through a joint membership, which needs a majority of the previous voters. We know of no
//!   order of events in which an early change does harm. For Zab a script shows the difference
//!   (`protocols/zab/tests/scripts/change_waits.txt`).
//! * A younger transaction that waits for an older one's lock, against the wait-die rule. Coordinators
//!   resolve the resulting deadlocks by timeouts, so this only costs time.
//! * A site that accepts a transaction from a period (*epoch*) whose transaction ids it has already
//!   forgotten. No message in these worlds is delayed that long.
//! * A member that confirms its copies of a volume's blocks to others, although it is leaving that volume and
//!   handing the blocks over. For a block to be lost, four members would have to remove their copies at the
//!   same time, while they disagree on which of them are the volume's replicas. A script checks that rule
//!   (`services/s3/files/tests/it/member.rs`).

use std::cell::Cell;

use quorate_protocol::codec::{Decode, Encode};
use quorate_protocol::{Ballot, Index, Recovered};

use crate::protocol::Protocol;

/// Implements the rules of a consensus core. For each rule, the caller names the bug that breaks it, and the
/// result that the rule has under that bug.
macro_rules! broken_rules {
    ($core:ident: $(fn $rule:ident($($argument:ident: $type:ty),*) -> $result:ty { $bug:ident => $broken:expr })*) => {
        /// The protocol's correct rules, except for the one that the planted bug breaks.
        #[derive(Debug)]
        pub struct Broken;

        impl Rules for Broken {
            $(
                fn $rule($($argument: $type),*) -> $result {
                    match super::is_planted(super::Plant::$bug) {
                        true => $broken,
                        false => Paper::$rule($($argument),*),
                    }
                }
            )*
        }

        /// The core without a planted bug.
        pub type Correct = $core;

        /// The core with the planted bug.
        pub type Planted = $core<Broken>;
    };
}

thread_local! {
    /// The bug that is planted in the run on this thread. It is thread-local because the methods of `Rules`
    /// take no `self` that could hold it.
    static PLANTED: Cell<Option<Plant>> = const { Cell::new(None) };
}

/// Returns the bug of the run on this thread.
pub fn planted() -> Option<Plant> {
    PLANTED.get()
}

/// Returns true if the run on this thread has this bug.
pub fn is_planted(plant: Plant) -> bool {
    planted() == Some(plant)
}

/// Calls `run` with a bug planted.
pub fn with<T>(plant: Plant, run: impl FnOnce() -> T) -> T {
    let before = PLANTED.replace(Some(plant));
    let result = run();
    PLANTED.set(before);
    result
}

pub mod chord;
mod commit;
mod definition;
mod keyspace;
pub mod paxos;
pub mod raft;
mod scopes;
mod service_table;
mod shard;
mod store;
mod table;
mod watch;
pub mod zab;

pub use commit::Broken as CommitRules;
pub use keyspace::{alter_command, ignores_reset, overtake_locks, shorten_leases};
pub use shard::forget_sequences;
pub use store::{begin_checkpoint, outdated_image, persists_image};
pub use table::Plant;
pub use watch::{resume_from, serve_from};

impl Plant {
    /// Returns the bug's name in `--plant`.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Returns the protocols that can have the bug.
    pub fn protocols(self) -> &'static [Protocol] {
        self.row().1
    }

    /// Returns the source, such as a paper, of the rule that the bug breaks.
    pub fn origin(self) -> &'static str {
        self.row().2
    }

    /// Returns a description of the bug's effect.
    pub fn breaks(self) -> &'static str {
        self.row().3
    }

    pub fn named(name: &str) -> Option<Plant> {
        Plant::ALL.iter().copied().find(|plant| plant.name() == name)
    }

    /// Returns true if the core's own invariants would detect the bug at once. The invariants are not checked
    /// for such a bug, to show that the other checks find it too.
    pub fn violates_core_invariant(self) -> bool {
        matches!(
            self,
            Plant::RangeUnlocked | Plant::LocksReleasedEarly | Plant::BelowClosed | Plant::AttemptJoinedLate
        )
    }

    /// Returns true if the bug can occur only in a world where a simulated operator gives random commands.
    /// These bugs must stay adjacent in the table.
    pub fn needs_operations(self) -> bool {
        (Plant::GuardSeesDefaultOnly..=Plant::RecoveredFromStaleReplica).contains(&self)
    }

    pub fn needs_observers(self) -> bool {
        matches!(self, Plant::GuardCountsObservers | Plant::VoterDemotedEarly)
    }

    /// Returns true if the bug shows only under a lasting fault.
    pub fn needs_sickness(self) -> bool {
        (Plant::SickLeaderStays..=Plant::NeededReplicaWithdraws).contains(&self)
    }

    /// Returns true if the bug can occur only in the world of placement. These bugs must stay adjacent in the
    /// table.
    pub fn needs_placement(self) -> bool {
        (Plant::RecallDropsSource..=Plant::SpaceCountedTwice).contains(&self)
    }

    /// Returns true if the bug can occur only in a world with keyspaces. These bugs must stay adjacent in the
    /// table.
    pub fn needs_keyspaces(self) -> bool {
        (Plant::LockOvertaken..=Plant::RestsThroughCampaign).contains(&self)
    }
}

/// Returns the state that a node recovers from its log. This is `found`, unless the planted bug makes the
/// node forget its vote or its promise.
pub fn recovered(plant: Option<Plant>, found: Recovered) -> Recovered {
    match plant {
        Some(Plant::ForgetVoteOnRestart) => raft::without_vote(found),
        Some(Plant::ForgetPromiseOnRestart) => Recovered { promised: Ballot::default(), ..found },
        _ => found,
    }
}

/// Returns the message that the planted bug sends instead of `message`, or `None` to send it unchanged.
pub fn altered_message<M: Encode + Decode>(
    plant: Option<Plant>,
    message: &M,
    commit: impl FnOnce() -> Index,
) -> Option<M> {
    match plant {
        Some(Plant::ApplyUnmatched) => raft::with_commit(message, commit()),
        Some(Plant::ForwardRenamed) => raft::renamed_forward(message, commit()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique() {
        for (at, plant) in Plant::ALL.iter().enumerate() {
            assert_eq!(*plant as usize, at);
            assert_eq!(Plant::named(plant.name()), Some(*plant));
            assert!(!plant.protocols().is_empty(), "{}", plant.name());
        }
    }
}
