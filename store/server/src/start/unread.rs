//! The states of caches that are read only while the member runs, so that they do not delay its keyspaces.
//!
//! Opening a state verifies all of it, which takes seconds for each gigabyte. One thread reads one state at a
//! time. Until then the replica waits, and its group sees a member that is down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

use crossbeam_channel::{Receiver, bounded};
use quorate_node::groups::GroupId;
use quorate_node::{ManagerInput, NodeContext};
use quorate_protocol::Recovered;

use super::data_dir::{self, OpenedGroup};
use super::error::{StartError, io};

/// A group whose state has been read, or `None` if that state was unusable and has been set aside.
type Outcome = Result<Option<OpenedGroup>, StartError>;

struct Reading {
    id: GroupId,
    outcome: Receiver<Outcome>,
    thread: JoinHandle<()>,
}

pub struct Unread {
    /// The logs of the groups whose states nobody has begun to read.
    logs: BTreeMap<GroupId, Recovered>,
    reading: Option<Reading>,
}

impl Unread {
    pub fn new(logs: BTreeMap<GroupId, Recovered>) -> Self {
        Unread { logs, reading: None }
    }

    pub fn contains(&self, id: GroupId) -> bool {
        self.logs.contains_key(&id) || self.reading.as_ref().is_some_and(|reading| reading.id == id)
    }

    pub fn count(&self) -> usize {
        self.logs.len() + usize::from(self.reading.is_some())
    }

    /// Begins to read the next state, unless one is being read. The manager is woken when it is done.
    pub fn read_next(&mut self, node: &Arc<NodeContext>) -> Result<(), StartError> {
        if self.reading.is_none()
            && let Some((id, log)) = self.logs.pop_first()
        {
            let (done, outcome) = bounded(1);
            let node = Arc::clone(node);
            let thread =
                std::thread::Builder::new().name(format!("read {}", node.config.name)).spawn(move || {
                    tracing::info!(id, "reading the state of a cache");
                    _ = done.send(data_dir::open_cache(&node.config, id, log));
                    node.manager.send(ManagerInput::Directory);
                });
            self.reading =
                Some(Reading { id, outcome, thread: thread.map_err(io("cannot start a thread"))? });
        }
        Ok(())
    }

    pub fn take_finished(&mut self) -> Option<(GroupId, Outcome)> {
        let outcome = self.reading.as_ref()?.outcome.try_recv().ok()?;
        Some((self.reading.take()?.id, outcome))
    }

    /// Forgets a group, and waits until its files are closed.
    pub fn remove(&mut self, id: GroupId) {
        self.logs.remove(&id);
        _ = self.reading.take_if(|reading| reading.id == id).map(|reading| reading.thread.join());
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        _ = self.reading.take().map(|reading| reading.thread.join());
    }
}
