//! Reads large states in the background after the member has started, so that they do not delay its other
//! groups.
//!
//! Opening a state verifies all of it, which takes seconds for each gigabyte. A few states are read at a
//! time. A replica does not start until its state has been read; to its group, it looks like a member that is
//! down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

use crossbeam_channel::{Receiver, bounded};
use quorate_kv::GroupKind;
use quorate_node::groups::GroupId;
use quorate_node::{ManagerInput, NodeContext};
use quorate_protocol::Recovered;

use super::data_dir::{self, OpenedGroup};
use super::error::{StartError, io};

const MAX_READINGS: usize = 4;

/// A group whose state has been read, or `None` if that state was unusable and has been set aside.
type Outcome = Result<Option<OpenedGroup>, StartError>;

/// Why a replica is removed from this member.
#[derive(Clone, Copy)]
pub enum Removal {
    Moved,
    Deleted,
}

struct Reading {
    /// Set if the replica was removed during the read. Its data is deleted once the state's files are closed.
    removal: Option<Removal>,
    kind: GroupKind,
    outcome: Receiver<Outcome>,
    thread: JoinHandle<()>,
}

pub struct Unread {
    /// The logs of the groups whose states nobody has begun to read.
    logs: BTreeMap<GroupId, (GroupKind, Recovered)>,
    readings: BTreeMap<GroupId, Reading>,
}

impl Unread {
    pub fn new(logs: BTreeMap<GroupId, (GroupKind, Recovered)>) -> Self {
        Unread { logs, readings: BTreeMap::new() }
    }

    pub fn contains(&self, id: GroupId) -> bool {
        self.logs.contains_key(&id) || self.readings.contains_key(&id)
    }

    pub fn count(&self) -> usize {
        self.logs.len() + self.readings.len()
    }

    /// Returns the number of groups, other than caches, whose states are not read yet. The member is not
    /// ready until they are.
    pub fn count_without_caches(&self) -> usize {
        let begun = self.readings.values().filter(|it| it.removal.is_none()).map(|it| it.kind);
        self.logs.values().map(|(kind, _)| *kind).chain(begun).filter(|it| !it.is_in_memory()).count()
    }

    /// Starts threads that read further groups' states, up to `MAX_READINGS` at a time. Each wakes the
    /// replica manager when it is done.
    pub fn read_next(&mut self, node: &Arc<NodeContext>) -> Result<(), StartError> {
        while self.readings.len() < MAX_READINGS
            && let Some((id, (kind, log))) = self.logs.pop_first()
        {
            let (done, outcome) = bounded(1);
            let node = Arc::clone(node);
            let thread =
                std::thread::Builder::new().name(format!("read {}", node.config.name)).spawn(move || {
                    tracing::info!(id, "reading the state of a {}", kind.noun());
                    _ = done.send(data_dir::open_unread(&node.config, id, kind, log));
                    node.manager.send(ManagerInput::Directory);
                });
            let thread = thread.map_err(io("cannot start a thread"))?;
            self.readings.insert(id, Reading { removal: None, kind, outcome, thread });
        }
        Ok(())
    }

    pub fn take_finished(&mut self) -> Option<(GroupId, Outcome, Option<Removal>)> {
        let (id, outcome) =
            self.readings.iter().find_map(|(id, it)| Some((*id, it.outcome.try_recv().ok()?)))?;
        Some((id, outcome, self.readings.remove(&id)?.removal))
    }

    /// Forgets a group whose replica is being removed. Returns true if its state is being read. The caller
    /// must then keep the files until [`take_finished`](Self::take_finished) returns `removal`.
    pub fn postpone(&mut self, id: GroupId, removal: Removal) -> bool {
        self.logs.remove(&id);
        self.readings.get_mut(&id).map(|reading| reading.removal = Some(removal)).is_some()
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        std::mem::take(&mut self.readings).into_values().for_each(|reading| _ = reading.thread.join());
    }
}
