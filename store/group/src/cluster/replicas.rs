//! The replicas that a node has of groups other than the first, kept in line with the directory.
//!
//! A node's directory can be old: the node may lag in the first group, and after a restart it begins with its last checkpoint. An old
//! directory may not name it for a replica that votes by now, or name it for a group that it has deleted. Therefore:
//!
//! 1. No replica is created before the first group has caught up after the start. Those on the disk are resumed at once.
//! 2. A replica that is no longer named is first *suspended*: it answers nobody, so no leader can make it a voter again. It is removed
//!    only if a linearizable read that began after that confirms the directory.
//!
//! A replica that leaves keeps its promises in the log. The member has the same id when it gets a replica again, and the group may
//! still count what it said then. An id for each replica would do, too, but every message would need a translation.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{Directory, GroupKind, Keyspace, KeyspaceChange, Move, Placed};
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId, Recovered};

use crate::GroupId;

/// The log of a deleted group is reset to this entry. Its id is never used again.
pub const DELETED: LogId = LogId { ballot: Ballot { round: 0, node: NodeId(0) }, index: Index(1 << 62) };

/// What a node that starts finds of a group on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// A mark in the log, and perhaps files that are to be removed.
    Deleted,
    /// The promises of a replica that has left.
    Promises,
    /// A state without any promise, from an interrupted start.
    Unused,
    Replica,
}

impl Stored {
    pub fn of(log: &Recovered, has_state: bool) -> Stored {
        let is_empty = log.base == LogId::default() && log.entries.is_empty();
        match has_state {
            _ if log.base == DELETED => Stored::Deleted,
            false if is_empty => Stored::Promises,
            true if is_empty && log.promised == Ballot::default() && log.held == LogId::default() => {
                Stored::Unused
            }
            _ => Stored::Replica,
        }
    }
}

/// What a replica starts with, beside what the log has of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The state on the disk.
    Stored,
    /// The first state of a new group with these members.
    Founding(Membership),
    /// No state: a leader will send one.
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Start(Origin),
    /// The replica's orderer needs its [`Target`](crate::Target) anew.
    Retarget,
    /// Tell its orderer to answer nobody; with `false`, to go on.
    Suspend(bool),
    /// End the replica if it runs, empty its log but for the promises, and then remove its state.
    Leave,
    /// The same, but reset its log to [`DELETED`].
    Delete,
}

#[derive(Debug)]
enum Replica {
    Stopped(Stored),
    /// With its entry in the directory, and the first group's index at which that was first seen.
    Running(Keyspace, Index),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmation {
    Needed,
    InFlight,
    Done,
}

#[derive(Debug)]
pub struct Replicas {
    own: u64,
    groups: BTreeMap<GroupId, Replica>,
    suspended: BTreeMap<GroupId, Confirmation>,
    is_reading: bool,
    has_caught_up: bool,
}

impl Replicas {
    pub fn new(own: NodeId, stored: impl IntoIterator<Item = (GroupId, Stored)>) -> Self {
        let left = stored.into_iter().filter(|(_, stored)| *stored != Stored::Deleted);
        Replicas {
            own: own.0,
            groups: left.map(|(id, stored)| (id, Replica::Stopped(stored))).collect(),
            suspended: BTreeMap::new(),
            is_reading: false,
            has_caught_up: false,
        }
    }

    /// The first group has applied everything that was committed when this node started.
    pub fn set_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// What to do about the directory as of this index of the first group. `is_removed`: this node has been removed from the cluster.
    /// It keeps its replicas then, since their groups may need its vote to go on without it.
    pub fn follow(&mut self, directory: &Directory, at: Index, is_removed: bool) -> Vec<(GroupId, Action)> {
        let groups = directory.iter().filter(|(name, _)| GroupKind::of(name).has_consensus());
        let listed: BTreeMap<GroupId, &Keyspace> = groups.map(|(_, group)| (group.id, group)).collect();
        // However old the directory is, an id that it has given out and no longer lists is deleted.
        let deleted = self.groups.extract_if(..=directory.last_id(), |id, _| !listed.contains_key(id));
        let mut actions: Vec<_> = deleted.map(|(id, _)| (id, Action::Delete)).collect();
        self.suspended.retain(|id, _| listed.contains_key(id));
        for (id, group) in listed {
            let is_held = group.is_held_by(self.own);
            if let Some(action) = self.start(group, is_held && !is_removed) {
                self.groups.insert(id, Replica::Running(group.clone(), at));
                actions.push((id, action));
            }
            actions.extend(self.leave(id, is_held || is_removed).map(|action| (id, action)));
        }
        actions
    }

    fn start(&self, group: &Keyspace, is_wanted: bool) -> Option<Action> {
        let origin = match self.groups.get(&group.id) {
            Some(Replica::Running(known, _)) => return (known != group).then_some(Action::Retarget),
            Some(Replica::Stopped(Stored::Replica)) => Origin::Stored,
            _ if !is_wanted || !self.has_caught_up => return None,
            None | Some(Replica::Stopped(Stored::Unused)) if group.founders.contains(&self.own) => {
                let founders = Membership::new(group.founders.iter().copied().map(NodeId), []);
                Origin::Founding(founders.with_write_quorum(group.write_quorum))
            }
            _ => Origin::Empty,
        };
        Some(Action::Start(origin))
    }

    fn leave(&mut self, id: GroupId, stays: bool) -> Option<Action> {
        if stays {
            return self.suspended.remove(&id).map(|_| Action::Suspend(false));
        }
        match (self.groups.get(&id)?, self.suspended.get(&id)) {
            (Replica::Stopped(Stored::Promises), _) => None,
            // A suspended voter would be missed while the first group has no quorum.
            _ if !self.has_caught_up => None,
            (_, None) => {
                self.suspended.insert(id, Confirmation::Needed);
                Some(Action::Suspend(true))
            }
            (_, Some(Confirmation::Done)) => {
                self.suspended.remove(&id);
                self.groups.insert(id, Replica::Stopped(Stored::Promises));
                Some(Action::Leave)
            }
            (_, Some(_)) => None,
        }
    }

    /// Returns true if the host is to begin a linearizable read of the first group now.
    pub fn begin_read(&mut self) -> bool {
        let begins = !self.is_reading && self.advance(Confirmation::Needed, Confirmation::InFlight);
        self.is_reading |= begins;
        begins
    }

    /// That read has ended. The next [`follow`](Self::follow) gets a directory from after it.
    pub fn end_read(&mut self, is_confirmed: bool) {
        self.is_reading = false;
        self.advance(
            Confirmation::InFlight,
            if is_confirmed { Confirmation::Done } else { Confirmation::Needed },
        );
    }

    fn advance(&mut self, from: Confirmation, to: Confirmation) -> bool {
        self.suspended.values_mut().filter(|state| **state == from).map(|state| *state = to).count() > 0
    }

    /// The report to the directory of the moves that are complete, if any are. It may arrive late, and more than once. `settled`:
    /// [`Orderer::settled`](crate::Orderer::settled) of a group.
    pub fn settled(&self, settled: impl Fn(GroupId) -> Option<u64>) -> Option<KeyspaceChange> {
        let complete = self.groups.iter().filter_map(|(&id, replica)| match replica {
            Replica::Running(group, since) if !group.is_settled() && settled(id)? >= since.0 => Some(group),
            _ => None,
        });
        let complete: Vec<&Keyspace> = complete.collect();
        let by_members = |group: &&Keyspace| Placed { id: group.id, replicas: group.replicas.clone() };
        let by_generation = |group: &&Keyspace| Move { id: group.id, generation: group.generation };
        // All groups of a directory have generations, or none has.
        Some(match complete.first()?.generation {
            0 => KeyspaceChange::Settle(complete.iter().map(by_members).collect()),
            _ => KeyspaceChange::SettleMoves(complete.iter().map(by_generation).collect()),
        })
    }
}
