//! Applies a log without consensus, for a member that continues alone (`--force-new-cluster`).

use quorate_group::machine::{UnknownEntry, decode};
use quorate_group::{Kind, Machine, Now, Replicated, applied_id};
use quorate_kv::State;
use quorate_protocol::{Ballot, Index, Levels, Recovered};
use quorate_storage::{StorageError, Store};

use super::StateFiles;
use crate::node::groups::GroupId;

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    State(#[from] StorageError),
    #[error(transparent)]
    Entry(#[from] UnknownEntry),
}

/// Proof that a [`Replay`] has run. Only a replay can create this value, so a service cannot skip the replay.
pub struct Replayed(());

pub type ReplayResult = Result<Replayed, ReplayError>;

/// A callback that receives the state after a replay.
pub type Finish<'a> = &'a mut dyn FnMut(&mut State<Store>);

/// What is needed to apply a group's log to its stored state without consensus, for `--force-new-cluster`.
pub struct Replay<'a> {
    pub group: GroupId,
    pub store: State<Store>,
    pub files: StateFiles,
    pub recovered: Recovered,
    pub finish: Finish<'a>,
}

impl Replay<'_> {
    /// Applies the log to the state, and passes the result to `finish`.
    ///
    /// # Errors
    /// Fails if the state or an entry is not valid for this kind of group, or if the disk fails.
    pub fn run<K: Kind<State: Replicated<Storage = Store>>>(self, kind: K) -> ReplayResult {
        let mut state: K::State = self.files.restore(self.store)?;
        apply_log(kind, &mut state, self.recovered)?;
        (self.finish)(state.store_mut());
        Ok(Replayed(()))
    }
}

/// Applies the log's entries up to its first hole, and then a no-op whose index is above any that the log has
/// ever held.
fn apply_log<K: Kind>(kind: K, state: &mut K::State, recovered: Recovered) -> Result<(), UnknownEntry> {
    let applied = applied_id(state.store().meta());
    let ids = recovered.entries.iter().map(|entry| entry.id).chain([recovered.held, applied]);
    let (ballot, last) = ids.fold((Ballot::default(), Index(0)), |(ballot, index), id| {
        (ballot.max(id.ballot), index.max(id.index))
    });
    let mut machine = Machine::new(kind, state);
    for entry in recovered.entries.into_iter().filter(|entry| entry.id.index > applied.index) {
        let after = state.store().meta().applied_index;
        if entry.id.index.0 != after + 1 {
            tracing::warn!(after, "the log has a hole: what follows is lost");
            break;
        }
        machine.apply(state, [decode::<K>(entry, Levels::OWN.max)?], Now::default(), &mut Vec::new());
    }
    state.store_mut().apply_noop(last.next().0, (ballot.round, ballot.node.0));
    state.save();
    Ok(())
}
