//! Planted bugs of a group. They are implemented by altering the inputs of the product's orderer and machine.

use quorate_commit::{Decision, Record};
use quorate_group::machine::{Content, Decoded, Output};
use quorate_group::{GroupId, Replicated, position};
use quorate_keyspace::{self as keyspace, Executed, Keyspace, Lessor, Proposal};
use quorate_kv::{Command, MemoryStorage, Principal};

use super::Plant;

pub fn alter_command(plant: Option<Plant>, place: usize, group: GroupId, entry: &mut Decoded<Proposal>) {
    if plant == Some(Plant::BranchChosenAlone)
        && group.is_multiple_of(2)
        && let Content::Command(Proposal::Record(Record::Resolve { decision, .. })) = &mut entry.content
        && let Decision::Commit { first, .. } = decision
    {
        *first = !*first;
    }
    let Content::Command(Proposal::Request(request, _)) = &mut entry.content else { return };
    match (plant, &mut request.command) {
        (Some(Plant::RevokeOnOneNode), Command::LeaseRevoke { id }) if place == 0 => *id = 0,
        (Some(Plant::RightUnchecked), Command::DeleteRange(_)) => request.principal = Principal::Node,
        _ => {}
    }
}

/// If the bug `LockOvertaken` is planted, applies a put directly to the store without checking the locks, and
/// returns its output. The machine then skips the entry, which is already applied.
pub fn overtake_locks(
    plant: Option<Plant>,
    state: &mut Keyspace<MemoryStorage>,
    entry: &Decoded<Proposal>,
) -> Vec<Output<keyspace::Output>> {
    let (Some(Plant::LockOvertaken), Content::Command(Proposal::Request(request, _))) =
        (plant, &entry.content)
    else {
        return Vec::new();
    };
    let Command::Put(_) = request.command else { return Vec::new() };
    let (index, ballot) = position(entry.id);
    let applied = state.store_mut().apply_by(&request.principal, index, ballot, &request.command);
    vec![Output::Kind(vec![keyspace::Output::Executed(Executed { request: request.clone(), applied }, None)])]
}

/// If the bug `LeaseCutShort` is planted, makes a new leader measure each lease's time to live from the start
/// of its process instead of from its election.
pub fn shorten_leases(plant: Option<Plant>, lessor: &mut Lessor, state: &Keyspace<MemoryStorage>) {
    if plant == Some(Plant::LeaseCutShort) && lessor.is_leading() {
        lessor.lead(state.leases(), 0, 0);
    }
}

pub fn ignores_reset(plant: Option<Plant>, is_resting: bool) -> bool {
    plant == Some(Plant::RestsThroughReset) && is_resting
}
