//! Notices that the simulated nodes and the nemesis (the fault injector) send to the simulated object store.
//! The object store's tasks receive them before the simulator processes its next event.

use std::sync::Arc;

use bytes::Bytes;
use quorate_files::{Answer, Error, Outcome, Proposal};
use quorate_group::GroupId;
use quorate_kv::{Directory, Members, MemoryStorage};
use quorate_protocol::Random;
use quorate_streams as streams;

use super::env::Env;
use crate::faults::FaultClass;

/// The members table and the directory, as of `index` in the first group's log.
#[derive(Clone)]
pub struct View {
    pub index: u64,
    pub members: Arc<Members>,
    pub directory: Arc<Directory>,
}

pub enum Notice {
    /// The node's process has ended.
    Ended {
        power: bool,
    },
    /// The node has restored the state of the first group, or has applied an entry to it.
    View(View),
    /// The node installs a snapshot of a group, and so skips the entries that it covers.
    Snapshot(GroupId),
    Role {
        group: GroupId,
        is_leader: bool,
    },
    /// This node is the first to apply one of a bucket's commands. `state` is the bucket's state after the
    /// command.
    Committed {
        group: GroupId,
        proposal: Box<Proposal>,
        is_ok: bool,
        state: Box<MemoryStorage>,
    },
    /// The outcome of a command that this node has proposed.
    Executed {
        request: u64,
        outcome: Result<Outcome, Error>,
    },
    Answered {
        request: u64,
        answer: Box<Result<Answer, Error>>,
    },
    Shard {
        group: GroupId,
        notice: Box<ShardNotice>,
    },
    /// A call or a reply has arrived from the node with the index `from`.
    Message {
        from: usize,
        body: Bytes,
    },
    /// The nemesis (the fault injector) has chosen a fault for the object store.
    Fault {
        class: FaultClass,
        random: Random,
    },
}

/// A notice from the node's replica of a shard or of the catalog.
pub enum ShardNotice {
    /// The replica's new state, after a restore or after applying entries.
    State(MemoryStorage),
    /// The id of the member that the replica believes to be the leader, if any.
    Leader(Option<u64>),
    /// This node is the first to apply a command. `state` is the shard's state after the command.
    Committed {
        command: streams::Command,
        state: MemoryStorage,
    },
    Served {
        request: u64,
        response: Result<streams::Response, streams::Error>,
    },
    Stopped,
}

impl Env {
    /// Queues a notice from the node with the index `place`, if the world has an object store.
    pub fn notify(&mut self, place: usize, notice: impl FnOnce() -> Notice) {
        if self.swarm.has_files() {
            self.notices.push((place, notice()));
        }
    }
}

impl View {
    pub fn of(meta: &quorate_kv::Meta) -> Self {
        let directory = meta.directory.clone().unwrap_or_default();
        View { index: meta.applied_index, members: meta.members.clone(), directory }
    }

    pub fn group(&self, id: GroupId) -> Option<&quorate_kv::DirectoryEntry> {
        self.groups().find(|group| group.id == id)
    }

    /// Returns the entries of the directory: the buckets, shards and volumes.
    pub fn groups(&self) -> impl Iterator<Item = &quorate_kv::DirectoryEntry> {
        self.directory.iter().map(|(_, group)| group)
    }
}
